//! The preference center, which people open through a short-lived link.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use refrain::{
    clock::{Clock, Millis, SystemClock},
    node::{
        auth::Permission::{Check, OptIn, OptOut},
        storage::{log::MemoryLog, memory::MemoryFiles},
    },
    proto::v1::{CreatePageLinkRequest, LinkIdentifiersRequest, ListEventsRequest, Reason},
};
use serde_json::{Value, json};
use test_support::{
    builders::{self, with_token},
    http::{Response, json as call, send},
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};

use super::{
    principals::{ADA, grant, with_principals},
    rest::lookups::{email, revision},
    support::Node,
};

const BROWSER: [(&str, &str); 3] = [
    ("accept", "text/html"),
    ("content-type", "application/x-www-form-urlencoded"),
    ("user-agent", "A browser"),
];

/// Returns `on` or `off` for a switch, and `both` if the page has two buttons instead.
pub fn position(page: &str, purpose: &str) -> &'static str {
    let has = |start: &str| page.contains(&format!("{start} value=\"{purpose}\""));
    if has(r#"aria-checked="true" name="off""#) {
        "on"
    } else if has(r#"aria-checked="false" name="on""#) {
        "off"
    } else {
        assert!(has(r#"name="on""#) && has(r#"name="off""#), "{purpose}: {page}");
        "both"
    }
}

/// A preference center link and its most recent response.
struct Page<'a> {
    node: &'a Node,
    path: String,
    response: Response,
}

impl<'a> Page<'a> {
    async fn open(node: &'a Node, mut request: Value) -> Self {
        if request["identifiers"].is_null() {
            request["identifiers"] = json!([email(ADA)]);
        }
        let created = call(node, "POST", "/v1/default/page-links", &request).await.ok();
        let path = created["path"].as_str().expect("a path").to_owned();
        let response = send(node, "GET", &path, &BROWSER, "").await;
        response.assert_status(200);
        Self { node, path, response }
    }

    /// Returns the form body that a button submits.
    fn form(&self, button: &str) -> String {
        let field = |name| {
            let value = self.response.body.split(&format!("name=\"{name}\" value=\"")).nth(1);
            value.and_then(|rest| rest.split('"').next()).unwrap_or_default()
        };
        format!(
            "{button}&last_revision={}&shown={}&request_id={}",
            field("last_revision"),
            field("shown"),
            field("request_id")
        )
    }

    async fn send(&mut self, form: String) -> u16 {
        self.response = send(self.node, "POST", &self.path, &BROWSER, form).await;
        self.response.status
    }

    async fn press(&mut self, button: &str) -> u16 {
        self.send(self.form(button)).await
    }

    /// Returns the purposes that have a switch, in display order.
    fn switches(&self) -> Vec<&str> {
        let buttons = self.response.body.split("role=\"switch\"").skip(1);
        buttons.filter_map(|button| button.split("value=\"").nth(1)?.split('"').next()).collect()
    }

    fn is_on(&self, purpose: &str) -> bool {
        self.response
            .body
            .contains(&format!("aria-checked=\"true\" name=\"off\" value=\"{purpose}\""))
    }

    /// Returns the first event of a site link's stream.
    async fn first_event(&self) -> Value {
        let mut stream = TcpStream::connect(self.node.running.client_address).await.unwrap();
        let request = format!("GET {}?follow=1 HTTP/1.0\r\nHost: localhost\r\n\r\n", self.path);
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut lines = BufReader::new(stream).lines();
        loop {
            let line = lines.next_line().await.unwrap().expect("an event");
            if let Some(data) = line.strip_prefix("data: ") {
                return serde_json::from_str(data).unwrap();
            }
        }
    }

    fn position(&self, purpose: &str) -> &'static str {
        position(&self.response.body, purpose)
    }

    async fn reason(&self, purpose: &str) -> Reason {
        self.node.check(ADA, purpose).await.reason()
    }
}

#[tokio::test]
async fn opt_in_records_displayed_text_as_evidence() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({})).await;
    page.path += "?lang=de";
    assert_eq!(page.press("off=*").await, 200);
    assert_eq!(page.press("on=marketing.email").await, 200);
    assert_eq!(page.reason("marketing.email").await, Reason::OptedIn);
    assert_eq!(page.reason("marketing.sms").await, Reason::OptedOut);
    let read = json!({
        "identifiers": [email(ADA)],
        "revision": revision(&node).await,
        "reason": "an audit"
    });
    let read = call(&node, "POST", "/v1/default/evidence:read", &read).await.ok();
    let statement = read["evidence"]["statement"].as_str().unwrap();
    assert!(
        statement.contains("willigen Sie ein")
            && statement.ends_with("marketing.email (Werbe-E-Mails): Werbung per E-Mail."),
        "{statement}"
    );
    assert_eq!(read["evidence"]["ip_address"], "127.0.0.1");
    assert_eq!(read["evidence"]["user_agent"], "A browser");
}

#[tokio::test]
async fn parent_switch_reflects_and_controls_child_purposes() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({})).await;
    page.press("off=marketing.sms").await;
    assert_eq!((page.position("marketing"), page.position("marketing.sms")), ("both", "off"));
    page.response.assert_contains("Partly on");
    page.press("off=marketing").await;
    assert_eq!((page.position("marketing"), page.position("marketing.email")), ("off", "off"));
    page.press("on=marketing").await;
    assert_eq!(page.reason("marketing.sms").await, Reason::OptedIn);
    for unseen in ["on=*", "on=service", "on=market"] {
        assert_eq!(page.press(unseen).await, 409, "{unseen}");
    }
}

#[tokio::test]
async fn uuid_account_can_opt_out_whichever_types_are_declared() {
    const UUID: &str = "6BA7B810-9DAD-11D1-80B4-00C04FD430C8";
    let account = |value: &str| json!([{ "type": "account", "value": value }]);
    for declared in ["account", "crm_id"] {
        let node = node_with_pages("forms.stop.purposes = ['sale']").await;
        let declare = async |name: &str| {
            let body = json!({ "identifier_types": [name], "type_aliases": ["user_id=account"] });
            call(&node, "PUT", "/admin/v1/namespaces/default", &body).await.ok();
        };
        declare(declared).await;
        let mut page = Page::open(&node, json!({ "identifiers": account(UUID) })).await;
        assert_eq!(page.press("off=marketing").await, 200);
        assert!(!page.is_on("marketing.sms"));
        let status = page.press("on=marketing.sms").await;
        let expected = if declared == "account" { (200, true) } else { (400, false) };
        assert_eq!((status, page.is_on("marketing.sms")), expected);

        let request = json!({ "identifiers": account(UUID), "for_site": true });
        let mut site = Page::open(&node, request).await;
        assert_eq!(site.send("gpc=1".into()).await, 200);
        assert_eq!(site.send("opted_out=analytics-1&now=1".into()).await, 200);
        let form = send(&node, "POST", "/u/form/stop", &BROWSER, format!("email={ADA}")).await;
        form.assert_status(200);

        declare("any").await;
        assert_eq!(page.reason("sale").await, Reason::OptedOut);
        for purpose in ["marketing.email", "sale", "analytics"] {
            let check = json!({ "identifiers": account(&UUID.to_lowercase()), "purpose": purpose });
            let response = call(&node, "POST", "/v1/default/check", &check).await.ok();
            assert_eq!(response["decision"], "deny", "{declared} {purpose}");
        }
    }
}

async fn node_with_pages(text: &str) -> Node {
    let dir = tempfile::tempdir().expect("a directory");
    let pages = dir.path().join("pages.toml");
    std::fs::write(&pages, text).expect("a file");
    Node::start_with(|config| config.pages = Some(pages)).await
}

#[tokio::test]
async fn hidden_purposes_change_only_with_everything_off() {
    let node = node_with_pages("shown.default = ['marketing', 'marketing.email']").await;
    let mut page = Page::open(&node, json!({})).await;
    assert_eq!(page.switches(), ["marketing.email"]);
    for (button, expected) in
        [("off=marketing.email", Reason::DefaultAllow), ("off=*", Reason::OptedOut)]
    {
        assert_eq!(page.press(button).await, 200);
        assert_eq!(page.press("on=marketing.email").await, 200);
        for hidden in ["marketing", "marketing.sms", "sale"] {
            assert_eq!(page.press(&format!("on={hidden}")).await, 409, "{hidden}");
            assert_eq!(page.reason(hidden).await, expected, "{hidden}");
        }
    }
}

#[tokio::test]
async fn hidden_setting_removes_only_the_named_purposes() {
    let hidden =
        ["sale", "marketing.sms", "advertising.contextual", "advertising.targeted", "service"];
    let node = node_with_pages(&format!("hidden.default = {hidden:?}")).await;
    let mut page = Page::open(&node, json!({})).await;
    assert!(!page.response.body.contains("Legal notices"));
    assert!(page.switches().contains(&"advertising"));
    assert_eq!(page.press("off=*").await, 200);
    assert!(page.response.body.contains("All non-essential purposes"));
    for (name, status, reason) in [
        ("sharing", 200, Reason::OptedIn),
        ("marketing.email", 200, Reason::OptedIn),
        ("advertising", 409, Reason::OptedOut),
        ("marketing", 409, Reason::OptedOut),
        ("marketing.sms", 409, Reason::OptedOut),
        ("sale", 409, Reason::OptedOut),
    ] {
        assert_eq!(page.press(&format!("on={name}")).await, status, "{name}");
        assert_eq!(page.reason(name).await, reason, "{name}");
    }
}

#[tokio::test]
async fn shown_purposes_keep_their_order_after_rename() {
    let listed = ["marketing.sms", "advertising", "typo", "marketing.email", "service.legal"];
    let node = node_with_pages(&format!("shown.default = {listed:?}")).await;
    let rename = json!({ "new_name": "news" });
    call(&node, "POST", "/admin/v1/purposes/marketing/rename", &rename).await.ok();
    let mut page = Page::open(&node, json!({})).await;
    assert_eq!(
        page.switches().join(" "),
        "news.sms advertising advertising.contextual advertising.targeted news.email"
    );
    assert!(page.response.body.contains("Legal notices"));
    assert!(!page.response.body.contains("invoices"));
    assert_eq!(page.press("on=advertising").await, 200);
    assert_eq!(page.reason("advertising.targeted").await, Reason::OptedIn);
    assert_eq!(page.reason("news.email").await, Reason::DefaultAllow);
}

#[tokio::test]
async fn path_without_link_shows_page_and_rejects_unsubscribe() {
    let node = Node::start().await;
    let home = send(&node, "GET", "/u/", &BROWSER, "").await;
    home.assert_status(200);
    assert!(home.body.contains("Manage your privacy choices"));
    let posted = send(&node, "POST", "/u/", &BROWSER, "List-Unsubscribe=One-Click").await;
    posted.assert_status(404);
}

#[tokio::test]
async fn resubmitted_form_keeps_newer_opt_out() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({})).await;
    let agree = page.form("on=ai_training");
    assert_eq!(page.send(agree.clone()).await, 200);
    node.opt_out(ADA, "ai_training").await;
    assert_eq!(page.send(agree).await, 409);
    assert_eq!(page.reason("ai_training").await, Reason::OptedOut);
}

#[tokio::test]
async fn double_click_on_a_switch_reports_no_failure() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({})).await;
    let agree = page.form("on=ai_training");
    for _ in 0..2 {
        assert_eq!(page.send(agree.clone()).await, 200);
        assert!(page.is_on("ai_training") && !page.response.body.contains("role=\"alert\""));
    }
}

#[tokio::test]
async fn outdated_consent_text_is_rejected_but_floor_is_ignored() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({})).await;
    let definition = json!({
        "default_deny": true,
        "essential": false,
        "description": "<b>Partners</b> too",
        "consent_text": "2"
    });
    call(&node, "PUT", "/admin/v1/purposes/ai_training", &definition).await.ok();
    assert_eq!(page.press("on=ai_training").await, 409);
    assert_eq!(page.reason("ai_training").await, Reason::DefaultDeny);
    assert!(page.response.body.contains("&lt;b&gt;Partners"));
    call(&node, "PUT", "/admin/v1/schema-floors", &json!({ "version": 1 })).await.ok();
    assert_eq!(page.press("on=ai_training").await, 200);
    assert!(page.is_on("ai_training"));
}

#[tokio::test]
async fn site_link_cannot_opt_in() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({ "for_site": true })).await;
    assert_eq!(page.press("off=sale").await, 200);
    assert_eq!(page.press("on=sale").await, 403);
    assert_eq!(page.reason("sale").await, Reason::OptedOut);
}

/// A clock that runs ahead of the system clock by an adjustable number of milliseconds.
#[derive(Debug, Default)]
pub struct OffsetClock(pub AtomicU64);

impl Clock for OffsetClock {
    fn now(&self) -> Millis {
        Millis(SystemClock.now().0 + self.0.load(Relaxed))
    }
}

#[tokio::test]
async fn expired_link_hides_preferences_and_only_opts_out() {
    let clock = Arc::new(OffsetClock::default());
    let node =
        Node::start_with_clock(clock.clone(), MemoryLog::new(), MemoryFiles::new(), |_| {}).await;
    let mut page = Page::open(&node, json!({ "minutes": 5 })).await;
    let site = Page::open(&node, json!({ "minutes": 5, "for_site": true })).await;
    clock.0.store(5 * 60_000, Relaxed);
    assert_eq!(page.press("on=ai_training").await, 410);
    assert_eq!(page.reason("ai_training").await, Reason::DefaultDeny);
    assert_eq!(send(&node, "GET", &page.path, &BROWSER, "").await.status, 410);
    let followed = send(&node, "GET", &format!("{}?follow=1", site.path), &[], "").await;
    followed.assert_contains("\"allowed\":[]");
    assert_eq!(page.press("off=sale").await, 200);
    assert!(!page.is_on("analytics") && !page.response.body.contains("receipt"));
    assert_eq!(page.reason("sale").await, Reason::OptedOut);
}

#[tokio::test]
async fn creating_link_requires_all_its_permissions() {
    let grants = [
        ("all", grant(&[Check, OptOut, OptIn], None, None), [true, true]),
        ("site", grant(&[Check, OptOut], None, None), [false, true]),
        ("blind", grant(&[OptOut, OptIn], None, None), [false, false]),
        ("mailer", grant(&[Check, OptOut, OptIn], None, Some(&["marketing"])), [false, false]),
        ("other", grant(&[Check, OptOut, OptIn], Some(&["other"]), None), [false, false]),
    ];
    let node =
        with_principals(grants.clone().map(|(name, grant, _)| (name.to_owned(), vec![grant])))
            .await;
    for (name, _, allowed) in grants {
        for (for_site, allowed) in [false, true].into_iter().zip(allowed) {
            let request = CreatePageLinkRequest {
                identifiers: vec![builders::email(ADA)],
                for_site,
                ..Default::default()
            };
            let created = node.preferences().create_page_link(with_token(name, request)).await;
            assert_eq!(created.is_ok(), allowed, "{name} {for_site}: {created:?}");
        }
    }
}

#[tokio::test]
async fn link_lifetime_is_capped_and_forms_default_off() {
    let node = Node::start().await;
    let request = json!({ "identifiers": [email(ADA)], "minutes": 1_441 });
    call(&node, "POST", "/v1/default/page-links", &request)
        .await
        .assert_rejected(400, "MINUTES_INVALID");
    let sent = send(&node, "POST", "/u/form/all", &BROWSER, format!("email={ADA}")).await;
    assert_eq!(sent.status, 404);
}

#[tokio::test]
async fn stale_page_keeps_repeated_opt_out() {
    let clock = Arc::new(OffsetClock::default());
    let node =
        Node::start_with_clock(clock.clone(), MemoryLog::new(), MemoryFiles::new(), |_| {}).await;
    node.opt_out(ADA, "sale").await;
    let mut page = Page::open(&node, json!({})).await;
    clock.0.store(1_000, Relaxed);
    assert!(!node.opt_out(ADA, "sale").await.changed);
    assert_eq!(page.press("on=sale").await, 409);
    assert_eq!(
        page.press("on=sale").await,
        200,
        "the opt-in should succeed from the refreshed page"
    );
}

#[tokio::test]
async fn partially_allowed_purpose_can_be_turned_off() {
    let node = Node::start().await;
    Page::open(&node, json!({})).await.press("on=ai_training").await;
    let definition = json!({
        "default_deny": false,
        "essential": false,
        "regions": [{ "region": "EU", "deny": true }]
    });
    call(&node, "PUT", "/admin/v1/purposes/sale", &definition).await.ok();
    let both = json!({ "identifiers": [email(ADA), { "type": "phone", "value": "+14155550123" }] });
    let mut page = Page::open(&node, both).await;
    assert_eq!((page.position("ai_training"), page.position("sale")), ("both", "both"));
    page.press("off=sale").await;
    assert!(!page.response.body.contains("where you live"));
    assert_eq!(page.press("on=sale").await, 200);
}

#[tokio::test]
async fn page_and_stream_use_the_link_region_and_stored_regions() {
    let node = Node::start().await;
    let regions = json!([{ "region": "EU", "deny": true }]);
    let definition = json!({ "default_deny": false, "essential": false, "regions": regions });
    call(&node, "PUT", "/admin/v1/purposes/sale", &definition).await.ok();
    let open = async |region: &str| Page::open(&node, json!({ "region": region })).await;
    for (region, expected) in [("", "both"), ("US", "on"), ("DE", "off")] {
        assert_eq!(open(region).await.position("sale"), expected, "{region}");
        let site = Page::open(&node, json!({ "region": region, "for_site": true })).await;
        let allowed = site.first_event().await["allowed"].clone();
        assert_eq!(allowed.as_array().unwrap().contains(&json!("sale")), expected == "on");
    }
    assert_eq!(open("US").await.press("on=profiling").await, 200);
    assert_eq!(open("").await.position("sale"), "both", "an opt-in must not store the region");
    let link = LinkIdentifiersRequest {
        identifiers: vec![builders::email(ADA)],
        region: "US".to_owned(),
        ..Default::default()
    };
    node.preferences().link_identifiers(link).await.unwrap();
    assert_eq!(open("DE").await.press("on=ai_training").await, 200);
    assert_eq!(open("").await.position("sale"), "on");
    assert_eq!(open("DE").await.position("sale"), "off");
}

#[tokio::test]
async fn confirmation_offers_only_plain_topics_left_before_the_sign_up() {
    let node = node_with_pages("hidden.default = ['marketing.email.secret']").await;
    let topic = |name: &str| format!("marketing.email.{name}");
    for (name, definition) in [
        ("news", json!({ "essential": false, "description": "Every Friday." })),
        ("later", json!({ "essential": false })),
        ("repeated", json!({ "essential": false })),
        ("secret", json!({ "essential": false })),
        ("partners", json!({ "essential": false, "default_deny": true })),
        ("lottery", json!({ "essential": false, "consent_text": "1" })),
    ] {
        call(&node, "PUT", &format!("/admin/v1/purposes/{}", topic(name)), &definition).await.ok();
        if name != "later" {
            node.opt_out(ADA, &topic(name)).await;
        }
    }
    let sign_up = json!({
        "identifiers": [email(ADA)],
        "preferences": { "marketing.email": "in" },
        "evidence": { "statement": "a form" },
        "confirm": true
    });
    let created = call(&node, "PATCH", "/v1/default/preferences", &sign_up).await.ok();
    let path = created["confirmation_path"].as_str().unwrap().to_owned();
    tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    node.opt_out(ADA, &topic("later")).await;
    node.opt_out(ADA, &topic("repeated")).await;

    let response = send(&node, "POST", &path, &BROWSER, "Confirm=Yes").await;
    let mut page = Page { node: &node, path, response };
    let (offered, others) = page.response.body.split_once("These stay off").unwrap();
    assert!(offered.contains("Every Friday.") && !page.response.body.contains("Secret"));
    for title in ["Later", "Repeated", "Partners", "Lottery"] {
        assert!(others.contains(title) && !offered.contains(title), "{title}");
    }
    assert_eq!(page.send("Confirm=Yes&shown=other".into()).await, 200);
    assert_eq!(page.reason(&topic("news")).await, Reason::OptedOut);

    assert_eq!(page.press("Confirm=Yes").await, 200);
    let (agreed, _) = page.response.body.split_once("These stay off").unwrap();
    assert!(agreed.contains("Every Friday.") && !agreed.contains("<form"), "{agreed}");
    assert_eq!(page.reason(&topic("news")).await, Reason::OptedIn);
    for name in ["later", "repeated", "secret", "partners", "lottery"] {
        assert_eq!(page.reason(&topic(name)).await, Reason::OptedOut, "{name}");
    }
    let revision = revision(&node).await;
    let read = json!({ "identifiers": [email(ADA)], "revision": revision, "reason": "an audit" });
    let read = call(&node, "POST", "/v1/default/evidence:read", &read).await.ok();
    let statement = read["evidence"]["statement"].as_str().unwrap();
    assert!(statement.ends_with("marketing.email.news (News): Every Friday."), "{statement}");
}

#[tokio::test]
async fn parent_namespace_form_records_event_in_child() {
    let dir = tempfile::tempdir().unwrap();
    let pages = dir.path().join("pages.toml");
    let form = "[forms.all]\nnamespace = \"company\"\npurposes = [\"sale\"]\n";
    std::fs::write(&pages, form).unwrap();
    let node = Node::start_with(|config| config.pages = Some(pages)).await;
    super::parent_namespace::add_company_and_brand(&node).await;
    let sent = send(&node, "POST", "/u/form/all", &BROWSER, format!("email={ADA}")).await;
    sent.assert_status(200);
    let request = ListEventsRequest {
        namespace: "brand".to_owned(),
        identifiers: vec![builders::email(ADA)],
        ..Default::default()
    };
    let history = node.preferences().list_events(request).await.unwrap();
    assert_eq!(history.into_inner().events.len(), 1);
}

#[tokio::test]
async fn form_result_matches_purposes_and_links_to_contact() {
    let dir = tempfile::tempdir().unwrap();
    let pages = dir.path().join("pages.toml");
    let settings = r#"
        company.contact_url = "mailto:privacy@example.com"
        forms.sale.purposes = ["sale", "marketing.sms"]
        forms.news.purposes = ["marketing.email"]
    "#;
    std::fs::write(&pages, settings).unwrap();
    let node = Node::start_with(|config| config.pages = Some(pages)).await;
    for (form, title) in [("sale", "You have opted out"), ("news", "You are unsubscribed")] {
        let path = format!("/u/form/{form}");
        let sent = send(&node, "POST", &path, &BROWSER, format!("email={ADA}")).await;
        sent.assert_contains(title);
        sent.assert_contains(r#"href="mailto:privacy@example.com" target="_blank">Contact us"#);
        for phrase in ["unsubscribed", "sign up again"] {
            assert_eq!(sent.body.contains(phrase), form == "news", "{}", sent.body);
        }
    }
}
