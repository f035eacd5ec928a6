//! The console's pages, forms and access control.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use refrain::{
    node::{
        auth::{Grant, Permission, Permissions},
        limits,
        storage::{log::MemoryLog, memory::MemoryFiles},
    },
    proto::v1::Decision,
};
use serde_json::json;
use test_support::{
    assert_contains, binary,
    builders::{check_request, new_purpose, purpose_request, with_token},
    eventually,
    http::{Response, json as call, send, send_raw},
};

use super::{
    preference_center::OffsetClock,
    principals::{ADA, entry, grant, with_principals},
    rest::lookups::email,
    support::Node,
};

/// All pages in the navigation menu.
const PAGES: [&str; 13] = [
    "/console/reports",
    "/console/lists",
    "/console/namespaces",
    "/console",
    "/console/person",
    "/console/approvals",
    "/console/overrides",
    "/console/purposes",
    "/console/services",
    "/console/connectors",
    "/console/anomalies",
    "/console/audit",
    "/console/cluster",
];

/// A minimal browser that keeps the session cookie.
pub struct Browser<'a> {
    node: &'a Node,
    pub cookie: String,
}

impl<'a> Browser<'a> {
    pub fn new(node: &'a Node) -> Self {
        let cookie = String::new();
        Self { node, cookie }
    }

    pub async fn signed_in(node: &'a Node, token: &str) -> Self {
        let mut browser = Self::new(node);
        let form = format!("token={token}&next=/console/person");
        let response = browser.post("/console/sign-in", &form).await;
        response.assert_status(303);
        response.assert_header("location", "/console/person");
        let cookie = response.header("set-cookie");
        assert!(cookie.contains("; HttpOnly") && cookie.contains("; SameSite=Lax"));
        cookie.split(';').next().expect("a value").clone_into(&mut browser.cookie);
        browser
    }

    pub async fn get(&self, path: &str) -> Response {
        send_raw(self.node, "GET", path, &self.headers(), &[]).await
    }

    /// Submits a same-origin form.
    pub async fn post(&self, path: &str, form: &str) -> Response {
        let origin = format!("Origin: http://{}\r\n", self.node.running.client_address);
        let headers = self.headers() + &origin;
        send_raw(self.node, "POST", path, &headers, form.as_bytes()).await
    }

    pub fn headers(&self) -> String {
        let kind = "Content-Type: application/x-www-form-urlencoded\r\n";
        format!("Cookie: {}\r\n{kind}", self.cookie)
    }
}

fn all_grants() -> Vec<Grant> {
    vec![Grant::unlimited(Permissions::of(&Permission::ALL))]
}

pub async fn with_two_admins() -> Node {
    let mailer = vec![Grant::unlimited(Permissions::of(&[Permission::Check]))];
    let names = [("ida", all_grants()), ("ole", all_grants()), ("mailer", mailer)];
    with_principals(names.map(|(name, grants)| (name.to_owned(), grants))).await
}

#[tokio::test]
async fn pages_require_session() {
    let node = with_two_admins().await;
    let anonymous = Browser::new(&node);
    for page in PAGES {
        let response = anonymous.get(page).await;
        assert_eq!(response.status, 401, "{page}");
        assert!(response.body.contains("name=\"token\"") && !response.body.contains("<nav"));
        assert!(
            response.body.contains(&format!("value=\"{page}\"")),
            "the sign-in form should redirect back to the page"
        );
    }
    let response = anonymous.post("/console/sign-in", "token=guessed").await;
    assert!(
        response.status == 401 && response.body.contains("Sign-in failed: unknown access token")
            || response.body.contains("unknown access token"),
        "{}",
        response.body
    );
    let forged = Browser { node: &node, cookie: "refrain_session=AAAA".to_owned() };
    let response = forged.get("/console/person").await;
    assert!(response.status == 401 && response.body.contains("session has expired"));
    let form = format!("who={ADA}&what=all");
    assert_eq!(anonymous.post("/console/person/opt-out", &form).await.status, 401);
}

#[tokio::test]
async fn cluster_page_reports_unready_node_and_skipped_check() {
    let node = Node::start_with(|config| config.join = true).await;
    let page = Browser::new(&node).get("/console/cluster").await.body;
    assert!(page.contains("cannot answer checks"), "{page}");
    assert!(!page.contains("No other problems"), "{page}");

    let operator = vec![grant(&[Permission::Cluster], None, None)];
    let names = [("ida", all_grants()), ("operator", operator)];
    let node = with_principals(names.map(|(name, grants)| (name.to_owned(), grants))).await;
    for (name, is_skipped) in [("ida", false), ("operator", true)] {
        let browser = Browser::signed_in(&node, name).await;
        let page = browser.get("/console/cluster").await.body;
        assert_eq!(page.contains("trial check"), is_skipped, "{page}");
    }
}

#[tokio::test]
async fn menu_shows_only_permitted_pages() {
    let node = with_two_admins().await;
    let ida = Browser::signed_in(&node, "ida").await;
    for page in PAGES {
        let response = ida.get(page).await;
        assert_eq!(response.status, 200, "{page}: {}", response.body);
        assert_eq!(response.header("cache-control"), "no-store", "{page}");
        for other in PAGES {
            assert!(response.body.contains(&format!("href=\"{other}\"")), "{page}");
        }
        assert!(response.body.len() < 100_000, "{page}");
    }
    let mailer = Browser::signed_in(&node, "mailer").await;
    let home = mailer.get("/console").await;
    assert!(home.status == 200 && !home.body.contains("/console/cluster"));
    for page in ["/console/cluster", "/console/audit", "/console/approvals", "/console/overrides"] {
        let response = mailer.get(page).await;
        assert!(response.status == 403 || response.body.contains("No pending approvals"), "{page}");
    }
    let left = mailer.post("/console/sign-out", "").await;
    assert!(left.head.contains("refrain_session=; Path=/console; Max-Age=0"));
}

#[tokio::test]
async fn person_page_explains_decisions_and_records_opt_out() {
    let node = with_two_admins().await;
    let ida = Browser::signed_in(&node, "ida").await;
    let person_form = "who=+Ada%40Example.com&namespace=&type=";
    let before = ida.post("/console/person", person_form).await;
    before.assert_status(200);
    assert!(before.body.contains("No preference is recorded"));
    let out = ida.post("/console/person/opt-out", &format!("{person_form}&what=all")).await;
    out.assert_contains("Opted out of all non-essential purposes");
    assert!(out.body.contains("The person opted out"));
    let addresses = out.body.split("href=\"").chain(out.body.split("action=\""));
    for address in addresses.skip(1) {
        let address = address.split('"').next().unwrap_or_default();
        assert!(!address.to_lowercase().contains("example.com"), "{address}");
    }

    let receipt = out.body.split("/console/receipts/").nth(1).expect("a receipt");
    let receipt = receipt.split('"').next().expect("receipt path");
    let receipt = ida.get(&format!("/console/receipts/{receipt}")).await;
    assert_eq!(receipt.status, 200);
    let receipt: serde_json::Value = serde_json::from_str(&receipt.body).expect("a receipt");
    assert!(receipt.get("refrain:event").is_some(), "{receipt:#}");
    let mut request = with_token("ida", check_request(ADA, "marketing"));
    request.set_timeout(Duration::from_secs(5));
    let response = node.decisions().check(request).await.expect("check");
    assert_eq!(response.into_inner().decision(), Decision::Deny);
}

#[tokio::test]
async fn resubmitted_opt_in_keeps_newer_opt_out() {
    let node = with_two_admins().await;
    let ida = Browser::signed_in(&node, "ida").await;
    let person_form = format!("who={ADA}");
    ida.post("/console/person/opt-out", &format!("{person_form}&purpose=marketing.email")).await;
    let page = ida.post("/console/person", &person_form).await.body;
    let last = page.split("name=\"last_revision\" value=\"").nth(1).expect("a revision");
    let last = last.split('"').next().expect("a revision");
    let agree = format!(
        "{person_form}&purpose=marketing.email&statement=by+telephone&last_revision={last}"
    );
    let undated = ida.post("/console/person/opt-in", &agree).await;
    assert_eq!(undated.status, 409, "the time of consent should be required");
    let now = page.split("name=\"shown_at\" value=\"").nth(1).unwrap();
    let agree = format!("{agree}&shown_at={}", now.split('"').next().unwrap());
    let agreed = ida.post("/console/person/opt-in", &agree).await;
    agreed.assert_contains("Opted in to");
    ida.post("/console/person/opt-out", &format!("{person_form}&purpose=marketing.email")).await;
    let again = ida.post("/console/person/opt-in", &agree).await;
    again.assert_status(412);
    assert!(!again.body.contains("notice good"), "{}", again.body);
}

#[tokio::test]
async fn cross_origin_form_is_rejected() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    let form = format!("who={ADA}&what=all");
    for origin in
        ["", "Origin: http://example.org\r\n", "Origin: null\r\n", "Sec-Fetch-Site: cross-site\r\n"]
    {
        let headers = browser.headers() + origin;
        let response =
            send_raw(&node, "POST", "/console/person/opt-out", &headers, form.as_bytes()).await;
        assert_eq!(response.status, 403, "{origin}");
    }
    let current = node.check(ADA, "marketing.email").await;
    assert_eq!(current.event_id, "");
    // If no principals are configured, local requests need no access token.
    let done = browser.post("/console/person/opt-out", &form).await;
    assert!(
        done.status == 200 && done.body.contains("Opted out of all non-essential purposes"),
        "{}",
        done.body
    );
}

#[tokio::test]
async fn override_requires_second_approver() {
    let node = with_two_admins().await;
    let (ida, ole) =
        (Browser::signed_in(&node, "ida").await, Browser::signed_in(&node, "ole").await);
    let form =
        "purposes=marketing&services=newsletter&reason=<b>The+flood</b>&hours=2&what=propose";
    let proposed = ida.post("/console/overrides", form).await;
    proposed.assert_contains("Approval requested.");
    let waiting = ida.get("/console/approvals").await.body;
    assert!(
        waiting.contains("someone else must approve it") && !waiting.contains("value=\"approve")
    );
    let waiting = ole.get("/console/approvals").await.body;
    assert!(waiting.contains("&lt;b&gt;The flood&lt;/b&gt;") && !waiting.contains("<b>"));
    let id = waiting.split("name=\"id\" value=\"").nth(1).expect("an id");
    let id = id.split('"').next().expect("an id");
    let own = ida.post("/console/approvals", &format!("id={id}&what=approve-override")).await;
    own.assert_status(409);
    let approved = ole.post("/console/approvals", &format!("id={id}&what=approve-override")).await;
    approved.assert_contains("Override approved and active");
    let current = ida.get("/console/overrides").await.body;
    assert!(current.contains("Checks allowed"), "{current}");
    let person_form = format!("who={ADA}&what=all");
    let person = ida.post("/console/person/opt-out", &person_form).await.body;
    assert!(person.contains("An override allows"), "{person}");
    let ended = ida.post("/console/overrides", &format!("id={id}&what=end")).await;
    ended.assert_contains("Opt-outs apply again");
    let person = ida.post("/console/person", &person_form).await.body;
    assert!(!person.contains("An override allows"), "{person}");
    for kind in ["OVERRIDE_BEGAN", "OVERRIDE_REVOKED"] {
        let table = ida.get(&format!("/console/audit/export?kind={kind}")).await.body;
        assert!(
            [",newsletter,", "The flood", "applies to everyone until"]
                .iter()
                .all(|text| table.contains(text)),
            "{table}"
        );
    }
}

#[tokio::test]
async fn purpose_is_previewed_and_html_escaped() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    let form = "name=marketing.fax&description=<script>alert(1)</script>&rule=deny";
    let preview = browser.post("/console/purposes", &format!("{form}&what=preview")).await;
    preview.assert_contains("Preview only");
    let saved = browser.post("/console/purposes", &format!("{form}&what=save")).await;
    saved.assert_contains("was saved");
    for page in ["/console/purposes", "/console/audit"] {
        let page = browser.get(page).await.body;
        assert!(!page.contains("<script>alert"), "{page}");
    }
    assert!(browser.get("/console/audit").await.body.contains("denied by default"));
    let table = browser.get("/console/audit/export").await.body;
    assert!(table.contains("denied by default"), "{table}");
    let widens = "name=marketing.fax&rule=allow&what=save";
    let rejected = browser.post("/console/purposes", widens).await;
    assert_contains(&rejected.body, &["Nothing has changed yet", "Request approval"]);
    let purpose = new_purpose("marketing.fax", true);
    let request = purpose_request(purpose);
    let put = node.registry().put_purpose(request).await.expect("put");
    assert_eq!(put.into_inner().purpose.map(|purpose| purpose.default_deny()), Some(true));
}

#[tokio::test]
async fn proposal_without_principals_links_to_setup_steps() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    let form = "name=sale&rule=essential&what=propose&reason=test";
    let page = browser.post("/console/purposes", form).await;
    page.assert_status(409);
    page.assert_contains("Approval needs two users");
    page.assert_contains("href=\"/console/approvals#setup\"");
    let page = browser.get("/console/approvals").await.body;
    assert_contains(&page, &["id=\"setup\"", "refrain principal new"]);
}

#[tokio::test]
async fn ordinary_node_has_no_demo_roles() {
    let local = Node::start_with(|_| {}).await;
    let secured = with_principals([("support".to_owned(), all_grants())]).await;
    for (node, status) in [(&local, 200), (&secured, 401)] {
        let cookie = "refrain_demo_role=support".to_owned();
        let browser = Browser { node, cookie };
        let response = browser.post("/console/sign-in", "role=support").await;
        response.assert_status(401);
        let page = browser.get("/console/approvals").await;
        page.assert_status(status);
        assert!(!page.body.contains("name=\"role\"") && !page.body.contains(">support<"));
    }
}

#[tokio::test]
async fn purpose_form_confirms_new_consent_text_and_rejects_ineffective_input() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    for (form, expected) in [
        ("rule=deny&allowed_in=us&consent_text=v1", "was saved"),
        ("rule=deny", "is unchanged"),
        ("rule=deny&adding=yes&denied_in=EU", "already in use"),
        ("rule=deny&editing=sharing&denied_in=EU", "renamed or removed"),
        ("rule=deny&editing=sale&allowed_in=US", "version cannot be removed"),
        ("rule=deny&editing=sale&consent_text=v1", "default cannot be removed"),
        ("rule=deny&denied_in=Europe", "Unknown region"),
        ("rule=deny&denied_in=US&allowed_in=US", "list each region once"),
        ("rule=essential&denied_in=EU", "leave the regional defaults"),
        ("rule=deny&consent_text=v2", "invalidates every consent to version"),
        ("rule=deny&consent_text=v3&confirmed_text=v2", "Nothing has changed yet"),
    ] {
        let form = format!("name=sale&what=save&{form}");
        let page = browser.post("/console/purposes", &form).await.body;
        assert_contains(&page, &[expected, "Denied, allowed in US<small> (consent text v1)"]);
    }
    let form = "name=sale&what=save&rule=deny&consent_text=v2&confirmed_text=v2";
    let page = browser.post("/console/purposes", form).await.body;
    assert_contains(&page, &["was saved", "(consent text v2)"]);
}

#[tokio::test]
async fn saving_allowed_purpose_names_siblings_with_opt_outs() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "marketing.email").await;
    node.opt_out("bob@example.com", "marketing").await;
    for (name, rule, warns) in
        [("fax", "allow", true), ("post", "deny", false), ("chat", "parent", true)]
    {
        let form = format!("name=marketing.{name}&rule={rule}&adding=yes&what=save");
        let page = Browser::new(&node).post("/console/purposes", &form).await;
        page.assert_contains("was saved");
        let remedy = format!("put marketing.{name} --also-denied-by marketing.email</code>");
        assert_eq!(page.body.contains(&remedy), warns, "{}", page.body);
    }
}

#[tokio::test]
async fn stale_purpose_form_is_rejected() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    let page = browser.get("/console/purposes?name=sale").await.body;
    let shown = &page.split_once("name=\"fingerprint\" value=\"").unwrap().1[..64];
    for (edit, expected) in [
        ("description=First&what=preview", shown),
        ("description=First&what=save", "was saved"),
        ("description=Second&what=preview", shown),
        ("description=Second&what=save", "has changed since"),
        ("description=Second&what=propose", "has changed since"),
    ] {
        let form = format!("name=sale&rule=deny&fingerprint={shown}&{edit}");
        (browser.post("/console/purposes", &form).await).assert_contains(expected);
    }
    (browser.get("/console/purposes").await).assert_contains(">First<");
}

#[tokio::test]
async fn stricter_parent_lists_children_that_remain_allowed() {
    let node = Node::start().await;
    let own = "name=marketing.email&rule=allow&what=save";
    Browser::new(&node).post("/console/purposes", own).await.assert_contains("was saved");
    for action in ["preview", "save"] {
        let form = format!("name=marketing&rule=allow&denied_in=EU&what={action}");
        let page = Browser::new(&node).post("/console/purposes", &form).await;
        page.assert_contains("of Marketing do not apply to Marketing email;");
    }
}

#[tokio::test]
async fn purposes_with_same_title_are_distinguished() {
    let node = Node::start().await;
    for name in ["sale.partners", "sharing.partners"] {
        let request = purpose_request(new_purpose(name, true));
        node.registry().put_purpose(request).await.unwrap();
    }
    for page in ["purposes", "lists", "reports", "audit"] {
        let page = Browser::new(&node).get(&format!("/console/{page}")).await;
        assert_contains(&page.body, &[">AI training<", ">Partners (sale.partners)<"]);
    }
}

#[tokio::test]
async fn override_warns_until_service_is_seen() {
    let node = Node::start_with(|config| {
        config.usage_report = Duration::from_millis(100);
        config.principals.add(entry("ida", all_grants())).unwrap();
        let approver = vec![grant(&[Permission::Override], None, None)];
        config.principals.add(entry("ole", approver)).unwrap();
    })
    .await;
    let ida = Browser::signed_in(&node, "ida").await;
    let ole = Browser::signed_in(&node, "ole").await;
    let form = "purposes=sale&purposes=ai_training&services=shop+shpo&reason=recall&hours=1";
    let proposed = ida.post("/console/overrides", form).await;
    proposed.assert_contains("No service named <code>shop</code> or <code>shpo</code>");
    let mut check = check_request(ADA, "sale");
    check.service = "shop".to_owned();
    node.decisions().check(with_token("ida", check)).await.unwrap();
    let page = eventually("the node reports its callers", || async {
        let page = ole.get("/console/approvals").await.body;
        page.contains("No service named <code>shpo</code> has").then_some(page)
    });
    assert_contains(&page.await, &["Sale of data", "AI training"]);
}

#[tokio::test]
async fn session_expires() {
    let clock = Arc::new(OffsetClock::default());
    let node =
        Node::start_with_clock(clock.clone(), MemoryLog::new(), MemoryFiles::new(), |config| {
            config.principals.add(entry("ida", all_grants())).unwrap();
        })
        .await;
    let ida = Browser::signed_in(&node, "ida").await;
    clock.0.store(limits::SESSION_TTL_MS, Relaxed);
    let response = ida.get("/console").await;
    assert!(response.status == 401 && response.body.contains("session has expired"));
}

#[tokio::test]
async fn schema_floor_exempts_console_and_lowering_records_reason() {
    let node = with_two_admins().await;
    let ida = Browser::signed_in(&node, "ida").await;
    assert_eq!(ida.post("/console/purposes", "version=one&what=save").await.status, 400);
    assert!(
        ida.post("/console/purposes", "version=1&what=save")
            .await
            .body
            .contains("Schema floor saved")
    );
    let page = ida.post("/console/person", &format!("who={ADA}")).await;
    assert!(page.status == 200 && page.body.contains(">Timeline<"), "{}", page.body);
    assert!(
        ida.get("/console/audit")
            .await
            .body
            .contains("Minimum purpose list version set: version 1")
    );
    let lower = "version=0&what=propose&reason=";
    assert_eq!(
        ida.post("/console/purposes", &format!("{lower}{}", "x".repeat(1_025))).await.status,
        400
    );
    ida.post("/console/purposes", &format!("{lower}Set+too+early")).await;
    for page in ["/console/approvals", "/console/audit", "/console/audit/export"] {
        assert!(ida.get(page).await.body.contains("Set too early"), "{page}");
    }
}

#[tokio::test]
async fn audit_pages_list_each_event_once_newest_first() {
    let node = Node::start().await;
    node.opt_out_many(600).await;
    let browser = Browser::new(&node);
    let (mut next, mut seen) = (Some("fold=no".to_owned()), Vec::<u64>::new());
    while let Some(query) = next {
        let page = browser.get(&format!("/console/audit?{query}")).await.body;
        let page = page.replace("&amp;", "&");
        let receipts = page.split("/console/receipts/").skip(1);
        seen.extend(receipts.map(|rest| rest.split('?').next().unwrap().parse::<u64>().unwrap()));
        next = page
            .split_once(r#"name="before" value=""#)
            .map(|parts| format!("fold=no&before={}", parts.1.split('"').next().unwrap()));
    }
    assert_eq!(seen, (1..=601).rev().collect::<Vec<_>>());
    let folded = browser.get("/console/audit").await.body;
    assert!(folded.contains(": 600 events") && !folded.contains("Older events"));
    assert!(browser.get("/console/audit?kind=CREATED").await.body.contains("/console/receipts/1?"));
    assert!(
        browser.get("/console/audit?until=2001-01-01").await.body.contains("No matching events")
    );
}

#[tokio::test]
async fn export_and_erasure_cover_only_linked_identifiers() {
    let node = Node::start().await;
    let post = async |route: &str, body| {
        call(&node, "POST", &format!("/v1/default/{route}"), &body).await.ok()
    };
    let [account, device] =
        ["account", "device"].map(|kind| json!({ "type": kind, "value": "4155550123" }));
    post("identifiers:link", json!({ "identifiers": [email(ADA), account] })).await;
    let body = json!({
        "identifiers": [account],
        "preferences": { "sale": "in" },
        "evidence": { "statement": "yes" }
    });
    call(&node, "PATCH", "/v1/default/preferences", &body).await.ok();
    let bob = json!([email("bob@example.com")]);
    let reports = [&bob, &json!([device, email(ADA)])].map(|identifiers| json!({ "identifiers": identifiers, "purpose": "sale", "processed_at": "2026-01-31T12:00:00Z" }));
    post("processing", json!({ "service": "shop", "reports": reports })).await;
    let bob = post("tokens", json!({ "identifiers": bob })).await;
    let (browser, person_form) = (Browser::new(&node), format!("who={ADA}"));
    let table = browser.post("/console/audit/export", &person_form).await.body;
    assert_contains(&table, &[",OPT_IN,", ",VIOLATION,"]);
    assert!(!table.contains(bob["tokens"][0]["token"].as_str().unwrap()));
    assert!(
        browser
            .post("/console/person/erase", &person_form)
            .await
            .body
            .contains("erased the evidence for 1 request")
    );
    let ambiguous = browser.post("/console/person", "who=4155550123").await.body;
    assert!(
        ambiguous.contains("Which type of identifier is this?")
            && !ambiguous.contains("Opt out of")
    );
}

#[tokio::test]
async fn namespace_auditor_sees_no_violation_summary() {
    let node = with_principals([(
        "ida".to_owned(),
        vec![grant(&[Permission::Audit], Some(&["default"]), None)],
    )])
    .await;
    let home = Browser::signed_in(&node, "ida").await.get("/console").await;
    assert!(home.status == 200 && !home.body.contains("Recent violations"));
}

#[tokio::test]
async fn sign_in_does_not_redirect_to_unfiltered_export() {
    let node = with_two_admins().await;
    let (anonymous, export) = (Browser::new(&node), "/console/audit/export");
    let response = anonymous.post(export, &format!("who={ADA}")).await;
    assert_eq!(response.status, 401);
    let form = format!("token=ida&next={export}");
    let signed_in = anonymous.post("/console/sign-in", &form).await;
    signed_in.assert_header("location", "/console/audit");
    assert!(!signed_in.head.contains(export), "{}", signed_in.head);
}

#[tokio::test]
async fn approvals_page_describes_affected_import_and_namespace() {
    let node = with_two_admins().await;
    let ida = Browser::signed_in(&node, "ida").await;
    let headers = [("authorization", "Bearer ida"), ("content-type", "application/json")];
    let dir = tempfile::tempdir().unwrap();
    let list = dir.path().join("bounces.csv");
    std::fs::write(&list, format!("email\n{ADA}\n")).unwrap();
    let mut import = tokio::process::Command::new(binary());
    import.args(["import", "--purpose=sale", "--list=bounces"]).arg(list);
    import.env("REFRAIN_TOKEN", "ida");
    import.env("REFRAIN_ENDPOINT", node.running.client_address.to_string());
    assert!(import.output().await.unwrap().status.success());
    let imports = send(&node, "GET", "/v1/default/imports", &headers, "").await.ok();
    let id = imports["imports"][0]["import_id"].as_str().unwrap();
    for (page, form) in [
        ("lists", &*format!("id={id}&reason=wrong")),
        ("namespaces", "new=company"),
        ("namespaces", "name=default&parent=company&what=save"),
        ("namespaces", "name=default&what=propose&reason=sold"),
    ] {
        let done = ida.post(&format!("/console/{page}"), form).await;
        assert_eq!(done.status, 200, "{form}: {}", done.body);
    }
    let page = ida.get("/console/approvals").await.body;
    assert_contains(
        &page,
        &[
            "<h2>Undo import into <code>bounces</code> (namespace default)</h2>",
            "Imported by ida: 1 row into the list <code>bounces</code>",
            "<code>company</code> would no longer apply to this namespace",
        ],
    );
    assert!(!page.contains("id=\"setup\""));
}

#[tokio::test]
async fn auditor_sees_overrides_but_cannot_act_on_them() {
    let audit = vec![grant(&[Permission::Audit], None, None)];
    let principals = [("ida", all_grants()), ("ole", all_grants()), ("auditor", audit)];
    let node = with_principals(principals.map(|(name, grants)| (name.to_owned(), grants))).await;
    let form = "purposes=sale&services=shop&reason=Recall&hours=1&what=propose";
    let ida = Browser::signed_in(&node, "ida").await;
    assert_eq!(ida.post("/console/overrides", form).await.status, 200);
    let auditor = Browser::signed_in(&node, "auditor").await;
    let page = auditor.get("/console/approvals").await.body;
    assert!(page.contains("Recall") && !page.contains("-override\""), "{page}");
    let page = auditor.get("/console/overrides").await;
    assert!(page.status == 200 && !page.body.contains("Request an override"));
    assert_eq!(auditor.post("/console/overrides", form).await.status, 403);
}

#[tokio::test]
async fn namespace_grant_proposes_overrides_but_cannot_list_them() {
    let limited = vec![grant(&[Permission::Override], Some(&["default"]), None)];
    let node =
        with_principals([("ida".to_owned(), limited), ("ole".to_owned(), all_grants())]).await;
    let ida = Browser::signed_in(&node, "ida").await;
    let form = "purposes=marketing&services=newsletter&reason=flood&hours=2&what=propose";
    let proposed = ida.post("/console/overrides", form).await;
    proposed.assert_contains("No service named <code>newsletter</code>");
    assert!(
        proposed.status == 200 && proposed.body.contains("Request an override"),
        "{}",
        proposed.body
    );
    let page = ida.get("/console/approvals").await.body;
    assert!(
        !page.contains("No pending approvals") && page.contains("To view overrides, you need"),
        "{page}"
    );
}
