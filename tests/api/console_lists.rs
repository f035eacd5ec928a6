//! Importing and scrubbing lists in the console.

use std::io::{Cursor, Write as _};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use refrain::{
    node::{
        auth::{Permission, Principals},
        limits,
    },
    proto::v1::Decision,
};
use test_support::{
    assert_contains,
    builders::{check_request, new_namespace, request_id, with_token},
    http::{Response, get, send},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::{
    console::Browser,
    principals::{entry, grant, with_principals},
    reload::reload,
    rest::lookups::revision,
    support::Node,
};

/// Posts a multipart form with a file.
pub async fn post_file(
    node: &Node,
    (path, cookie): (&str, &str),
    fields: &[(&str, &str)],
    file: &[u8],
) -> Response {
    let part = "--cut\r\nContent-Disposition: form-data; name=";
    let fields: Vec<_> =
        fields.iter().map(|(name, value)| format!("{part}\"{name}\"\r\n\r\n{value}\r\n")).collect();
    let head = format!("{}{part}\"file\"; filename=\"left 2026.csv\"\r\n\r\n", fields.concat());
    let body = [head.as_bytes(), file, b"\r\n--cut--\r\n"].concat();
    let headers = [
        ("content-type", "multipart/form-data; boundary=cut"),
        ("sec-fetch-site", "same-origin"),
        ("cookie", cookie),
    ];
    send(node, "POST", path, &headers, body).await
}

async fn upload(node: &Node, action: &str, fields: &[(&str, &str)], file: &[u8]) -> String {
    let path = format!("/console/lists/{action}");
    post_file(node, (&path, ""), fields, file).await.body
}

fn downloaded(page: &str, name: &str) -> Option<Vec<u8>> {
    let (_, rest) = page.split_once(&format!("download=\"{name}\""))?;
    STANDARD.decode(rest.split_once("base64,")?.1.split('"').next()?).ok()
}

const IMPORT: [(&str, &str); 2] = [("purpose", "sale"), ("what", "import")];

#[tokio::test]
async fn rejected_rows_can_be_downloaded_and_reimported() {
    let node = Node::start().await;
    let rows: Vec<_> = (0..1_500).map(|n| format!("{n}@example.com;x;\r\n")).collect();
    let file = format!(
        "E-Mail;Name;purposes\r\n{}bob at example.com;=1+1;\r\neve@example.com;<b>;slae\r\n",
        rows.concat()
    );
    let before = revision(&node).await;
    let page = upload(&node, "import", &IMPORT[..1], file.as_bytes()).await;
    assert!(page.contains("Nothing has changed yet") && revision(&node).await == before);
    // The whole file is imported only once its count is confirmed.
    let confirmed = |rows| [IMPORT[0], ("confirmed", rows)];
    for fields in [IMPORT, confirmed("2")] {
        let page = upload(&node, "import", &fields, file.as_bytes()).await;
        assert_contains(&page, &["Opt out all 1,501 rows"]);
        assert_eq!(revision(&node).await, before);
    }
    let page = upload(&node, "import", &confirmed("1501"), file.as_bytes()).await;
    assert_contains(&page, &["Imported 1,500 rows: 1,500 new", "<progress"]);
    let imports = get(&node, "/v1/default/imports").await.ok();
    assert_eq!(imports["imports"][0]["list"], "left");
    let rejected = String::from_utf8(downloaded(&page, "refused.csv").unwrap()).unwrap();
    assert_contains(&rejected, &["\n1503,", "'=1+1"]);
    let corrected = rejected.replace("bob at ", "bob@").replace("slae", "sale");
    upload(&node, "import", &confirmed("2"), corrected.as_bytes()).await;
    for address in ["1499@example.com", "bob@example.com", "eve@example.com"] {
        assert_eq!(node.check(address, "sale").await.decision(), Decision::Deny, "{address}");
    }
}

#[tokio::test]
async fn ambiguous_file_is_imported_once_the_question_is_answered() {
    let node = Node::start().await;
    let file = b"email,status\nada@example.com,gone\nbob@example.com,here\n";
    let before = revision(&node).await;
    let fields = [("purpose", "marketing"), ("what", "import")];
    let page = upload(&node, "import", &fields, file).await;
    assert!(page.contains(r#"value="status=gone""#), "{page}");
    assert_eq!(revision(&node).await, before);
    let answered = [fields[0], fields[1], ("answer_value", "status=gone")];
    upload(&node, "import", &answered, file).await;
    for (address, decision) in
        [("ada@example.com", Decision::Deny), ("bob@example.com", Decision::Allow)]
    {
        assert_eq!(node.check(address, "marketing").await.decision(), decision);
    }
}

#[tokio::test]
async fn all_questions_and_the_date_column_are_asked_before_importing() {
    let node = Node::start().await;
    let file = b"email,Zgoda,Backup,Date\nada@example.com,nie,a@example.org,2020-07-01\n\
                 bob@example.com,tak,b@example.org,2020-07-02\n";
    let before = revision(&node).await;
    let page = upload(&node, "import", &IMPORT, file).await;
    assert_contains(&page, &["Zgoda=nie", "email=Backup"]);
    let mut fields = IMPORT.to_vec();
    fields.extend([("answer_value", "Zgoda=nie"), ("answer_column", "email=Backup")]);
    let dated = b"email,Left\ncy@example.com,2020-07-01\n";
    let page = upload(&node, "import", &IMPORT, dated).await;
    assert_contains(&page, &[r#"name="time_column" value="Left""#]);
    assert_eq!(revision(&node).await, before);
    let page = upload(&node, "import", &fields, file).await;
    assert_contains(&page, &["Imported 1 row"]);
    for answer in ["Left", ""] {
        let answers = [("time_column", answer), ("date_column", "Left")];
        let page = upload(&node, "import", &[&IMPORT[..], &answers].concat(), dated).await;
        assert_contains(&page, &["Imported 1 row"]);
    }
    assert_eq!(node.check("a@example.org", "sale").await.decision(), Decision::Deny);
    assert_eq!(node.check("bob@example.com", "sale").await.decision(), Decision::Allow);
}

#[tokio::test]
async fn counts_are_rows_of_the_file() {
    let node = Node::start().await;
    let file = b"email,phone\nunknown@example.com,+12025550101\n";
    assert_contains(&upload(&node, "import", &IMPORT[..1], file).await, &["1 row will be"]);
    assert_contains(&upload(&node, "import", &IMPORT, file).await, &["Imported 1 row: 1 new"]);
}

#[tokio::test]
async fn scrub_asks_for_the_country_and_offers_the_rejected_rows() {
    let node = Node::start().await;
    let file = b"email;phone\nada@example.com;(202) 555-0101\nbob at example.com;(202) 555-0102\n";
    let page = upload(&node, "scrub", &[("purpose", "marketing.email")], file).await;
    assert_contains(&page, &["1 of 2 rows can be used", "1 row with a phone"]);
    let fields = [("purpose", "marketing.sms"), ("answer_country", "us")];
    let page = upload(&node, "scrub", &fields[..1], file).await;
    assert!(page.contains("answer_country") && !page.contains("can be used"), "{page}");
    let page = upload(&node, "scrub", &fields, file).await;
    assert_contains(&page, &["1 of 2 rows can be used"]);
    let rejected = String::from_utf8(downloaded(&page, "left 2026.rejected.csv").unwrap()).unwrap();
    assert_contains(&rejected, &["email;phone;refrain_reason;refrain_line\nbob at "]);
    let corrected = rejected.replace("bob at ", "bob@");
    let page = upload(&node, "scrub", &fields, corrected.as_bytes()).await;
    assert_contains(&page, &["1 of 1 row can be used"]);
}

#[tokio::test]
async fn scrub_preserves_bytes_and_offers_no_download_on_error() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "sale").await;
    let file = b"email;name\r\nAda@example.com;A\r\nbob@example.com;B\xe4r\r\nnobody;C\r\n";
    let page = upload(&node, "scrub", &[("purpose", "sale")], file).await;
    let allowed = downloaded(&page, "left 2026.allowed.csv").unwrap();
    assert_eq!(allowed, b"email;name\r\nbob@example.com;B\xe4r\r\n");
    assert!(
        page.contains("1 of 3 rows can be used")
            && page.contains("omitted from both the file of allowed rows")
    );
    let page = upload(&node, "scrub", &[("purpose", "slae")], file).await;
    assert!(page.contains("slae") && !page.contains("download="), "{page}");
}

#[tokio::test]
async fn spreadsheet_is_imported_and_unusable_files_are_rejected() {
    let node = Node::start().await;
    let mut book = rust_xlsxwriter::Workbook::new();
    book.add_worksheet().write_column(0, 0, ["Email", "ada@example.com"]).unwrap();
    let page = upload(&node, "import", &IMPORT, &book.save_to_buffer().unwrap()).await;
    assert!(page.contains("Imported 1 row"), "{page}");
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    archive.start_file("xl/sharedStrings.xml", zip::write::SimpleFileOptions::default()).unwrap();
    archive.write_all(&vec![b' '; limits::MAX_UNPACKED_UPLOAD_BYTES + 1]).unwrap();
    for (file, expected) in [
        (&archive.finish().unwrap().into_inner()[..], "expands to more than 128 MiB"),
        (b"%PDF-1.7", "PDF document"),
        (b"a,b\nc,d\n", "under Options"),
    ] {
        let page = upload(&node, "import", &IMPORT, file).await;
        assert!(page.contains(expected), "{page}");
    }
}

const LIST: &[u8] = b"email\nada@example.com\n";
const IMPORT_PATH: &str = "/console/lists/import";

#[tokio::test]
async fn oversized_mapping_and_too_many_fields_are_rejected() {
    let node = Node::start().await;
    let mapping = format!("#{}", "x".repeat(limits::MAX_MAPPING_BYTES));
    for (fields, expected) in [
        (vec![("mapping", &*mapping)], "larger than 1 MiB"),
        (vec![("answer_value", "a=b"); 2_000], "too large"),
    ] {
        let page = upload(&node, "scrub", &[&IMPORT[..1], &fields].concat(), LIST).await;
        assert!(page.contains(expected) && !page.contains("download="), "{page}");
    }
}

/// Starts a node with `root` and `staff`. The latter can import and check `marketing` in `shop`
/// and has the `registry` permission in `other`.
async fn with_staff() -> Node {
    let lists = [Permission::Import, Permission::Check];
    let staff = vec![
        grant(&lists, Some(&["shop"]), Some(&["marketing"])),
        grant(&[Permission::Registry], Some(&["other"]), None),
    ];
    let root = vec![grant(&Permission::ALL, None, None)];
    let node = with_principals([("staff".to_owned(), staff), ("root".to_owned(), root)]).await;
    let added = node.registry().add_namespace(with_token("root", new_namespace("shop"))).await;
    added.unwrap();
    node
}

#[tokio::test]
async fn list_actions_require_the_permission_for_their_namespace_and_purpose() {
    let node = with_staff().await;
    let staff = Browser::signed_in(&node, "staff").await;
    for path in [IMPORT_PATH, "/console/lists/scrub"] {
        for (namespace, purpose, status) in [
            ("shop", "marketing", 200),
            ("shop", "sale", 403),
            ("default", "marketing", 403),
            ("missing", "marketing", 403),
        ] {
            let fields = [("namespace", namespace), ("purpose", purpose)];
            let response = post_file(&node, (path, &staff.cookie), &fields, LIST).await;
            assert_eq!(response.status, status, "{path} {namespace} {purpose}");
        }
    }
    let target = (IMPORT_PATH, &*staff.cookie);
    let fields = [("namespace", "shop"), ("purpose", "marketing"), IMPORT[1]];
    let other_purpose = b"email,purposes\nada@example.com,sale\n";
    let preview = post_file(&node, target, &fields[..2], other_purpose).await.body;
    assert!(preview.contains("role=\"alert\"") && !preview.contains("will be opted out"));
    post_file(&node, target, &fields, LIST).await;
    let page = staff.get("/console/lists?namespace=shop").await.body;
    assert!(page.contains("Imported by") && !page.contains("Undo import"), "{page}");
    let page = staff.get("/console/lists?namespace=default").await.body;
    assert!(page.contains("permission to view imports"), "{page}");
    for namespace in ["shop", "missing"] {
        let id = request_id();
        let form = format!("namespace={namespace}&id={id}&reason=test");
        assert_eq!(staff.post("/console/lists", &form).await.status, 403);
    }
}

/// Starts an upload whose body never arrives. Returns once the node waits for the body.
async fn stalled_upload(node: &Node, cookie: &str) -> TcpStream {
    let mut stream = TcpStream::connect(node.running.client_address).await.unwrap();
    let head = format!(
        "POST {IMPORT_PATH} HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}\r\n\
         Sec-Fetch-Site: same-origin\r\nContent-Type: multipart/form-data; boundary=cut\r\n\
         Content-Length: 1000\r\nExpect: 100-continue\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut response = [0; 25];
    stream.read_exact(&mut response).await.unwrap();
    assert_eq!(&response, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream
}

fn revoke_staff(node: &Node) {
    let mut principals = Principals::default();
    let root = entry("root", vec![grant(&Permission::ALL, None, None)]);
    principals.add(root).unwrap();
    reload(node, principals);
}

#[tokio::test]
async fn stalled_uploads_leave_a_slot_for_others_and_end_on_revocation() {
    let node = with_staff().await;
    let staff = Browser::signed_in(&node, "staff").await.cookie;
    let root = Browser::signed_in(&node, "root").await.cookie;
    let mut stalled = Vec::new();
    for _ in 0..limits::MAX_UPLOADS_PER_PRINCIPAL {
        stalled.push(stalled_upload(&node, &staff).await);
    }
    let fields = [("namespace", "shop"), ("purpose", "marketing")];
    let own = post_file(&node, (IMPORT_PATH, &staff), &fields, LIST).await;
    assert!(!(200..300).contains(&own.status));
    let other = post_file(&node, (IMPORT_PATH, &root), &fields, LIST).await;
    other.assert_contains("will be opted out");
    revoke_staff(&node);
    for mut stream in stalled {
        let mut page = String::new();
        stream.read_to_string(&mut page).await.unwrap();
        assert!(page.contains("Your access has changed"), "{page}");
    }
}

#[tokio::test]
async fn running_import_ends_on_revocation() {
    let node = with_staff().await;
    let staff = Browser::signed_in(&node, "staff").await.cookie;
    let rows: Vec<_> = (0..10_000).map(|n| format!("p{n}@example.com\n")).collect();
    let fields = [("namespace", "shop"), ("purpose", "marketing"), ("confirmed", "10000")];
    let is_denied = async |address: &str| {
        let mut request = check_request(address, "marketing");
        "shop".clone_into(&mut request.namespace);
        let response = node.decisions().check(with_token("root", request)).await;
        response.unwrap().into_inner().reason() == refrain::proto::v1::Reason::OptedOut
    };
    let revoke = async {
        while !is_denied("p0@example.com").await {}
        revoke_staff(&node);
    };
    let file = rows.concat();
    let import = post_file(&node, (IMPORT_PATH, &staff), &fields, file.as_bytes());
    let (response, ()) = tokio::join!(import, revoke);
    response.assert_contains("The import did not finish");
    assert!(!is_denied("p9999@example.com").await);
}
