//! The People page: staff entries, address changes, other namespaces and signed documents.

use std::{
    collections::BTreeMap,
    fs,
    io::{Cursor, Read as _, Write as _},
};

use http_body_util::BodyExt as _;
use refrain::{
    node::auth::Permission,
    proto::v1::{AddNamespaceRequest, Decision, ListPurposesRequest},
};
use serde_json::json;
use test_support::{
    builders::{new_purpose, purpose_request, with_token},
    http::{Response, get, json as call, open},
};

use super::{
    cli::{refrain_command, run},
    console::Browser,
    console_lists::post_file,
    parent_namespace::add_company_and_brand,
    principals::{ADA, grant, with_principals},
    rest::lookups::email,
    support::Node,
};

const ADA_FORM: &str = "who=ada%40example.com";

async fn set(node: &Node, purpose: &str, choice: &str) {
    let mut body = json!({ "identifiers": [email(ADA)], "preferences": { purpose: choice } });
    if choice == "in" {
        body["evidence"] = json!({ "statement": "ticked the box" });
    }
    call(node, "PATCH", "/v1/default/preferences", &body).await.ok();
}

async fn confirmation(node: &Node) -> String {
    let form = format!("{ADA_FORM}&company=Shop");
    let response = Browser::new(node).post("/console/person/confirmation", &form).await;
    response.assert_status(200);
    response.body
}

/// Returns the purpose and the choice in each row of Ada's confirmation.
async fn choices(node: &Node) -> Vec<(String, bool)> {
    let page = confirmation(node).await;
    let rows = page.split("<tr").skip(2).map(|row| {
        let title = row.split_once("<strong>").unwrap().1.split('<').next();
        (title.unwrap().to_owned(), row.contains("Opted out"))
    });
    rows.collect()
}

#[tokio::test]
async fn confirmation_lists_only_the_choices_that_the_person_made() {
    let node = Node::start().await;
    let put = purpose_request(new_purpose("analytics.heatmaps", true));
    node.registry().put_purpose(put).await.unwrap();
    let row = |title: &str, opted_out| (title.to_owned(), opted_out);
    set(&node, "analytics.heatmaps", "out").await;
    assert_eq!(choices(&node).await, [row("Heatmaps", true)]);
    set(&node, "analytics", "out").await;
    set(&node, "analytics.heatmaps", "in").await;
    assert_eq!(choices(&node).await, [row("Analytics", true), row("Heatmaps", false)]);
    set(&node, "analytics", "in").await;
    set(&node, "analytics.heatmaps", "out").await;
    assert_eq!(choices(&node).await, [row("Heatmaps", true)]);
    // An opt-in to the parent does not revoke the opt-out of the child.
    set(&node, "analytics", "in").await;
    assert_eq!(choices(&node).await, [row("Heatmaps", true)]);
}

#[tokio::test]
async fn confirmation_states_its_scope_and_marks_an_entered_company() {
    let node = Node::start().await;
    let scope = "Records that we keep separately";
    assert!(!confirmation(&node).await.contains(scope));
    add_company_and_brand(&node).await;
    assert!(confirmation(&node).await.contains(scope));
    let form = format!("{ADA_FORM}&company=Shop&namespace=brand");
    let page = Browser::new(&node).post("/console/person/confirmation", &form).await.body;
    for text in ["Shop (name entered by staff)", scope, "<code>/u/verify</code>", ADA] {
        assert!(page.contains(text), "{text}: {page}");
    }
    let unnamed = Browser::new(&node).post("/console/person/confirmation", ADA_FORM).await;
    assert_eq!(unnamed.status, 400);
}

fn assert_no_internal_names(document: &str) {
    let (_, rest) = document.split_once("<body>").unwrap();
    let (body, _) = rest.split_once("</body>").unwrap();
    for name in ["marketing.email", "default", "local", "Namespace", "Refrain"] {
        assert!(!body.contains(name), "{name}: {body}");
    }
}

#[tokio::test]
async fn confirmation_uses_the_chosen_language_and_no_internal_names() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    set(&node, "marketing.email", "out").await;
    let browser = Browser::new(&node);
    for (language, choice) in [("de", "Widersprochen"), ("xx", "Opted out")] {
        let form = format!("{ADA_FORM}&company=Shop&language={language}");
        let page = browser.post("/console/person/confirmation", &form).await;
        page.assert_contains(choice);
        assert_no_internal_names(&page.body);
        let verified = post_file(&node, ("/u/verify?lang=de", ""), &[], page.body.as_bytes()).await;
        assert!(verified.body.contains("Bearbeitet von"), "{}", verified.body);
    }
}

#[tokio::test]
async fn erasure_preview_and_confirmation_use_plain_words() {
    let node = Node::start().await;
    let account = json!({ "type": "account", "value": "1" });
    let body = json!({ "identifiers": [email(ADA), account, email("b@example.com")] });
    (call(&node, "POST", "/v1/default/identifiers:link", &body).await).ok();
    let (browser, form) = (Browser::new(&node), format!("{ADA_FORM}&linked=yes"));
    let preview = browser.post("/console/person/erasure", &form).await;
    let counts = "1 account ID, 2 email addresses";
    preview.assert_contains(counts);
    let erased = (call(&node, "POST", "/v1/default/people:erase", &body).await).ok();
    let page = erased["confirmation"].as_str().unwrap();
    assert!(page.contains("covered</dt><dd>3<") && page.contains("Reference number"));
    assert_no_internal_names(page);
    assert!(!page.contains("Revision") && !page.contains("keyed hash"));
}

#[tokio::test]
async fn resubmitted_form_counts_once_unless_the_person_opted_in_again() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    let form = format!("{ADA_FORM}&nonce=1&channel=PHONE&reference=SUP-1&what=all");
    let requests =
        async || get(&node, "/admin/v1/statistics").await.ok()["total"]["opt_outs"].clone();
    for _ in 0..3 {
        assert_eq!(browser.post("/console/person/opt-out", &form).await.status, 200);
    }
    assert_eq!(requests().await, 1);
    set(&node, "sale", "in").await;
    assert_eq!(browser.post("/console/person/opt-out", &form).await.status, 200);
    assert_eq!(node.check(ADA, "sale").await.decision(), Decision::Deny);
    assert_eq!(requests().await, 2);
}

#[tokio::test]
async fn control_and_bidirectional_characters_do_not_reach_pages_or_documents() {
    const HOSTILE: [char; 5] = ['\u{1b}', '\u{9b}', '\u{202e}', '\u{2066}', '\u{200f}'];
    let (node, text) = (Node::start().await, String::from_iter(HOSTILE));
    let purpose =
        json!({ "description": format!("a{text}z"), "default_deny": false, "essential": false });
    (call(&node, "PUT", "/admin/v1/purposes/sale", &purpose).await).ok();
    set(&node, "sale", "out").await;
    let subject = json!({ "identifiers": [email(ADA)] });
    let link = call(&node, "POST", "/v1/default/page-links", &subject).await;
    let (browser, encoded) = (Browser::new(&node), "%1B%C2%9B%E2%80%AE%E2%81%A6%E2%80%8F");
    let document = format!("{ADA_FORM}&company=a{encoded}z");
    let audit = format!("/console/audit?principal=a{encoded}z");
    for page in [
        browser.get(link.ok()["path"].as_str().unwrap()).await,
        browser.get("/console/purposes?name=sale").await,
        browser.get(&audit).await,
        (browser.post("/console/person", &format!("who=a{encoded}z"))).await,
        (browser.post("/console/person/confirmation", &document)).await,
    ] {
        page.assert_contains("a\\u001b\\u009b\\u202e\\u2066");
        assert!(!page.body.contains(HOSTILE), "{}", page.body);
    }
    // Saving the form does not replace the description with its displayed form.
    let form = "name=sale&rule=deny&what=save&description=a%5Cu001b%5Cu009b%5Cu202e%5Cu2066z";
    browser.post("/console/purposes", form).await;
    let purposes = node.registry().list_purposes(ListPurposesRequest {}).await;
    let mut purposes = purposes.unwrap().into_inner().purposes.into_iter();
    let sale = purposes.find(|purpose| purpose.name == "sale").unwrap();
    assert_eq!((sale.default_deny, sale.description), (Some(true), format!("a{text}z")));
}

async fn change_address(node: &Node, new: &str, extra: &str) -> Response {
    let form = format!("{ADA_FORM}&new_type=email&new={new}&{extra}");
    Browser::new(node).post("/console/person/address", &form).await
}

#[tokio::test]
async fn new_address_inherits_opt_outs_but_not_consent() {
    let (node, new) = (Node::start().await, "new@example.com");
    set(&node, "sale", "out").await;
    set(&node, "analytics", "in").await;
    (change_address(&node, new, "").await).assert_contains("Nothing has changed yet");
    assert_eq!(node.check(new, "sale").await.event_id, "");
    for (address, text) in [
        ("invalid", "Invalid identifier"),
        ("ADA@example.com", "the address that you looked up"),
        (new, "opt-outs apply to the new address"),
        (new, "was already linked"),
    ] {
        (change_address(&node, address, "confirmed=yes").await).assert_contains(text);
    }
    assert_eq!(node.check(new, "sale").await.decision(), Decision::Deny);
    assert_eq!(node.check(new, "analytics").await.event_id, "");
}

#[tokio::test]
async fn address_in_use_needs_acknowledgment_and_keeps_newer_consent() {
    let (node, old) = (Node::start().await, "old@example.com");
    node.opt_out(old, "sale").await;
    set(&node, "analytics", "out").await;
    set(&node, "sale", "in").await;
    let (browser, path) = (Browser::new(&node), "/console/person/address");
    let form = format!("who={old}&new_type=email&new={ADA}&confirmed=yes");
    (browser.post(path, &form).await).assert_contains("already has a record");
    assert_eq!(node.check(old, "analytics").await.event_id, "");
    let linked = browser.post(path, &format!("{form}&same_person=yes")).await;
    linked.assert_contains("did not carry over");
    assert_ne!(node.check(old, "analytics").await.event_id, "");
}

#[tokio::test]
async fn lookup_reveals_only_permitted_namespaces() {
    let clerk = vec![
        grant(&[Permission::Check], Some(&["default", "shop"]), None),
        grant(&[Permission::Check], Some(&["clinic"]), Some(&["sale"])),
    ];
    let root = vec![grant(&Permission::ALL, None, None)];
    let node = with_principals([("root".to_owned(), root), ("clerk".to_owned(), clerk)]).await;
    let root = Browser::signed_in(&node, "root").await;
    for name in ["shop", "clinic", "bank"] {
        let add = AddNamespaceRequest { namespace: name.to_owned(), ..Default::default() };
        node.registry().add_namespace(with_token("root", add)).await.unwrap();
        let form = format!("{ADA_FORM}&namespace={name}&what=all");
        (root.post("/console/person/opt-out", &form).await).assert_status(200);
    }
    let lookup = format!("{ADA_FORM}&namespace=default");
    (root.post("/console/person", &lookup).await).assert_contains("3 other namespaces");
    let clerk = Browser::signed_in(&node, "clerk").await;
    let page = clerk.post("/console/person", &lookup).await;
    page.assert_contains("View in shop");
    for hidden in ["clinic", "bank", "did not search", "Add or replace"] {
        assert!(!page.body.contains(hidden), "{hidden}");
    }
    let form = format!("{lookup}&new_type=account&new=7&confirmed=yes");
    (clerk.post("/console/person/address", &form).await).assert_status(403);
}

#[tokio::test]
async fn address_preview_warns_about_type_ended_consent_and_erasure() {
    let node = Node::start().await;
    let (browser, path) = (Browser::new(&node), "/console/person/address");
    for (new, text) in [
        ("new=a@example.com", "The email address <strong>"),
        ("new=a@example.com&new_type=account", "type may be wrong"),
        ("new=8&confirmed=yes", "Select the address type"),
    ] {
        let form = format!("who=7&type=account&{new}");
        browser.post(path, &form).await.assert_contains(text);
    }
    let set_consent_text = async |text: &str| {
        let rule = json!({ "default_deny": false, "essential": false, "consent_text": text });
        (call(&node, "PUT", "/admin/v1/purposes/surveys", &rule).await).ok();
    };
    set_consent_text("v1").await;
    let form = format!("{ADA_FORM}&purpose=surveys&statement=call&consent_text=v1");
    (browser.post("/console/person/opt-in", &form).await).assert_status(200);
    set_consent_text("v2").await;
    let preview = change_address(&node, "b@example.com", "").await;
    preview.assert_contains("Blocked for the old");
    preview.assert_contains("Region to carry over: none");
    preview.assert_contains("A future opt-out recorded in <code>default</code>");
    let subject = json!({ "identifiers": [email(ADA)] });
    (call(&node, "POST", "/v1/default/people:erase", &subject).await).ok();
    let preview = change_address(&node, "b@example.com", "").await;
    preview.assert_contains("This person was erased");
    assert!(!preview.body.contains("Opt-outs to carry over"));
}

#[tokio::test]
async fn address_change_considers_child_and_unrelated_namespaces() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let (browser, opt_out) = (Browser::new(&node), "/console/person/opt-out");
    for purpose in ["sale", "sharing"] {
        let form = format!("{ADA_FORM}&namespace=company&purpose={purpose}");
        let page = browser.post(opt_out, &form).await;
        assert!(page.status == 200 && !page.body.contains("View in brand"));
    }
    set(&node, "analytics", "out").await;
    let form = "who=b@example.com&namespace=brand&what=all";
    browser.post(opt_out, form).await.assert_status(200);
    let page = browser.post("/console/person", "who=b@example.com&namespace=company");
    page.await.assert_contains("View in brand");
    for (extra, text) in [
        ("", "It has a record in <code>brand</code>"),
        ("same_person=yes", "Repeat this change in <code>default</code>,"),
    ] {
        let form = format!("namespace=company&confirmed=yes&{extra}");
        (change_address(&node, "b@example.com", &form).await).assert_contains(text);
    }
}

type Files = BTreeMap<String, Vec<u8>>;

async fn dossier(node: &Node, who: &str) -> (Vec<u8>, Files) {
    let (form, headers) = (format!("{who}&company=Shop"), [("sec-fetch-site", "same-origin")]);
    let response = open(node, "POST", "/console/person/dossier", &headers, form).await;
    let bytes = response.into_body().collect().await.unwrap().to_bytes();
    let mut archive = zip::ZipArchive::new(Cursor::new(&bytes)).unwrap();
    let files = (0..archive.len()).map(|index| {
        let (mut member, mut contents) = (archive.by_index(index).unwrap(), Vec::new());
        member.read_to_end(&mut contents).unwrap();
        (member.name().unwrap().into_owned(), contents)
    });
    (bytes.to_vec(), files.collect())
}

fn pack(directory: &str, files: &Files) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, contents) in files {
        let options = zip::write::SimpleFileOptions::default();
        archive.start_file(format!("{directory}{name}"), options).unwrap();
        archive.write_all(contents).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

#[tokio::test]
async fn verifiers_distinguish_genuine_modified_and_unsupported_files() {
    let node = Node::start().await;
    set(&node, "sale", "out").await;
    node.opt_out("bob@example.com", "sale").await;
    let (genuine, files) = dossier(&node, ADA_FORM).await;
    let receipt = |files: &Files| files.last_key_value().map(|(a, b)| (a.clone(), b.clone()));
    let (name, _) = receipt(&files).unwrap();
    let (other_name, other) = receipt(&dossier(&node, "who=bob%40example.com").await.1).unwrap();
    let changed = |name: &str, contents: Option<&[u8]>| {
        let mut files = files.clone();
        files.remove(name);
        files.extend(contents.map(|contents| (name.to_owned(), contents.to_vec())));
        pack("", &files)
    };
    let page = String::from_utf8_lossy(&files["dossier.html"]).replace("ada@", "eve@");
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("keys"), &files["keys.txt"]).unwrap();
    let (unsigned, modified, unsupported) =
        ("history.csv, keys.txt", "has been modified", "type of file");
    for (file, status, on_page, in_cli) in [
        (genuine, 0, unsigned, unsigned),
        (pack("dossier/", &files), 0, unsigned, "and 1 receipt"),
        (files[&name].clone(), 0, "is genuine", "opted out of sale"),
        (changed("dossier.html", Some(page.as_bytes())), 1, modified, "was modified"),
        (changed(&name, Some(&other)), 1, modified, "another event"),
        (changed(&name, None), 1, modified, "is missing"),
        (changed(&other_name, Some(&other)), 1, modified, "not part of"),
        (changed("dossier.html", None), 1, unsupported, "not a supported file"),
        (b"%PDF-1.7".to_vec(), 1, unsupported, "not a supported file"),
        (b"<html>".to_vec(), 1, unsupported, "not a supported file"),
        (changed("history.csv", Some(&vec![0; 5 << 20])), 0, "too large", unsigned),
    ] {
        let page = post_file(&node, ("/u/verify", ""), &[], &file).await.body;
        assert!(page.contains(on_page), "{on_page}, {in_cli}: {page}");
        fs::write(dir.path().join("file"), file).unwrap();
        let (code, out, err) =
            run(refrain_command("verify file --keys keys").current_dir(&dir)).await;
        assert!(code == status && (out + &err).contains(in_cli), "{in_cli}: {err}");
    }
}

#[tokio::test]
async fn address_change_reports_opt_outs_left_behind_in_a_child() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let out = json!({ "identifiers": [email(ADA)], "preferences": { "sale": "out" } });
    let newer = json!({
        "identifiers": [email("b@example.com")],
        "preferences": { "sale": "in" },
        "evidence": { "statement": "ticked the box" },
    });
    for body in [out, newer] {
        (call(&node, "PATCH", "/v1/brand/preferences", &body).await).ok();
    }
    let form = "namespace=company&new=b%40example.com&confirmed=yes&same_person=yes";
    let (browser, form) = (Browser::new(&node), format!("{ADA_FORM}&{form}"));
    let page = browser.post("/console/person/address", &form).await;
    page.assert_contains("Some opt-outs did not carry over in <code>brand</code>");
}
