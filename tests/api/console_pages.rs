//! The console's filters, rejected forms, violations, sidebar and import preview.

use refrain::node::auth::Permission;
use test_support::{assert_contains, http::get};

use super::{
    console::Browser,
    console_lists::post_file,
    principals::{ADA, grant, with_principals},
    rest::lookups::email,
    support::Node,
    violated_requests::Shop,
};

const IMPORT_PATH: &str = "/console/lists/import";

#[tokio::test]
async fn report_buttons_submit_the_filter_form() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    let page = browser.get("/console/reports?since=2001-01-01&preset=Last+year").await.body;
    assert!(!page.contains("2001-01-01"), "{page}");
    let (_, after_apply) = page.split_once(">Apply<").unwrap();
    assert_contains(after_apply, &[r#"formaction="/console/reports/compliance""#, "Last year"]);
    let report = browser.get("/console/reports/compliance?purpose=&source=&namespace=").await;
    report.assert_contains("--keys keys --since checkpoint");
}

#[tokio::test]
async fn rejected_period_stays_in_the_form() {
    let node = Node::start().await;
    for path in ["/console/reports", "/console/reports/compliance", "/console/audit/export"] {
        let page = Browser::new(&node).get(&format!("{path}?since=2020-01-01&until=x")).await;
        page.assert_status(400);
        page.assert_contains(r#"name="since" value="2020-01-01""#);
    }
}

#[tokio::test]
async fn undo_keeps_a_rejected_reason_and_needs_no_approver_without_principals() {
    let node = Node::start().await;
    let fields = [("purpose", "sale"), ("what", "import")];
    post_file(&node, (IMPORT_PATH, ""), &fields, b"email\nada@example.com\n").await;
    let imports = get(&node, "/v1/default/imports").await.ok();
    let id = imports["imports"][0]["import_id"].as_str().unwrap();
    let browser = Browser::new(&node);
    let reason = "Wrong file. ".repeat(200);
    let page = browser.post("/console/lists", &format!("id={id}&reason={reason}")).await;
    assert_contains(&page.body, &["<details open>", r#"value="Wrong file. Wrong"#]);
    let page = browser.post("/console/lists", &format!("id={id}&reason=Wrong+file")).await;
    page.assert_contains("The change was applied");
}

#[tokio::test]
async fn violation_leads_to_its_person() {
    let shop = Shop::start().await;
    shop.set("default", ADA, "sale", "out").await;
    shop.sell("default", email(ADA)).await;
    let browser = Browser::new(&shop.node);
    let page = browser.get("/console/services").await.body;
    assert_contains(&page, &["View person", "a local user"]);
    let (_, rest) = page.split_once(r#"name="who" value=""#).unwrap();
    let (token, _) = rest.split_once('"').unwrap();
    let person = browser.post("/console/person", &format!("type=email&who={token}")).await;
    person.assert_contains("The person opted out");
}

#[tokio::test]
async fn sidebar_counts_only_visible_proposals() {
    let principal = |name: &str, permissions: &[Permission]| {
        (name.to_owned(), vec![grant(permissions, None, None)])
    };
    let principals = [
        principal("ida", &Permission::ALL),
        principal("ole", &[Permission::Registry]),
        principal("eve", &[Permission::Override]),
    ];
    let node = with_principals(principals).await;
    let ida = Browser::signed_in(&node, "ida").await;
    ida.get("/console").await.assert_contains("Approvals</a>");
    let form = "what=propose&purposes=sale&services=shop&reason=Recall&hours=1";
    let page = ida.post("/console/overrides", form).await;
    page.assert_contains(r#"Approvals <span class="badge">1</span>"#);
    let ole = Browser::signed_in(&node, "ole").await;
    ole.get("/console").await.assert_contains("Approvals</a>");
}

#[tokio::test]
async fn purpose_list_shows_names_in_code() {
    let node = Node::start().await;
    let page = Browser::new(&node).get("/console/purposes").await.body;
    let (list, _) = page.split_once("</table>").unwrap();
    assert_contains(list, &["<code>ai_training</code>"]);
}

#[tokio::test]
async fn import_preview_counts_older_consents() {
    let shop = Shop::start().await;
    shop.set("default", ADA, "marketing.email", "in").await;
    let undated = "email\nada@example.com\nbob@example.com\n";
    let dated = "email,unsubscribed_at\nada@example.com,2020-07-01\n";
    for (purpose, file, expected) in [
        ("marketing", undated, "Up to 1 row could revoke a consent"),
        ("sale", undated, "No row revokes a consent"),
        ("marketing", dated, "No row revokes a consent"),
    ] {
        let fields = [("purpose", purpose)];
        let page = post_file(&shop.node, (IMPORT_PATH, ""), &fields, file.as_bytes()).await;
        page.assert_contains(expected);
    }
}

#[tokio::test]
async fn import_preview_without_check_permission_has_no_count() {
    let grants = vec![grant(&[Permission::Import], None, None)];
    let node = with_principals([("importer".to_owned(), grants)]).await;
    let cookie = Browser::signed_in(&node, "importer").await.cookie;
    let file = b"email\nada@example.com\n";
    let page = post_file(&node, (IMPORT_PATH, &cookie), &[("purpose", "sale")], file).await;
    page.assert_contains("could not be counted");
}
