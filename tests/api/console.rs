//! The console: its pages, what they do, and whom they let in.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use refrain::{
    node::{
        admission::{Grant, Permission, Permissions},
        limits,
        storage::{log::MemoryLog, memory::MemoryFiles},
    },
    proto::v1::{Decision, Purpose, PutPurposeRequest},
};
use serde_json::json;

use super::{
    http::{Answer, ask},
    people::Ahead,
    principals::{ADA, entry, grant, with_principals},
    rest::wire::{email, json as call, send},
    support::Node,
};

/// Every page of the menu.
const PAGES: [&str; 11] = [
    "/console/lists",
    "/console/namespaces",
    "/console",
    "/console/person",
    "/console/approvals",
    "/console/overrides",
    "/console/purposes",
    "/console/services",
    "/console/anomalies",
    "/console/audit",
    "/console/cluster",
];

/// A browser that has pages of a node open.
struct Browser<'a> {
    node: &'a Node,
    cookie: String,
}

impl<'a> Browser<'a> {
    fn new(node: &'a Node) -> Self {
        let cookie = String::new();
        Self { node, cookie }
    }

    async fn signed_in(node: &'a Node, token: &str) -> Self {
        let mut browser = Self::new(node);
        let form = format!("token={token}&next=/console/person");
        let answer = browser.post("/console/sign-in", &form).await;
        assert_eq!(answer.code, 303, "{}", answer.body);
        assert!(answer.has("location: /console/person"), "{}", answer.head);
        let cookie = answer
            .head
            .lines()
            .find_map(|line| line.strip_prefix("set-cookie: "));
        let cookie = cookie.expect("a cookie");
        assert!(cookie.contains("; HttpOnly") && cookie.contains("; SameSite=Lax"));
        cookie
            .split(';')
            .next()
            .expect("a value")
            .clone_into(&mut browser.cookie);
        browser
    }

    async fn get(&self, path: &str) -> Answer {
        ask(self.node, "GET", path, &self.headers(), &[]).await
    }

    /// Sends a form of one of the pages.
    async fn post(&self, path: &str, form: &str) -> Answer {
        let origin = format!("Origin: http://{}\r\n", self.node.running.client_address);
        let headers = self.headers() + &origin;
        ask(self.node, "POST", path, &headers, form.as_bytes()).await
    }

    fn headers(&self) -> String {
        let kind = "Content-Type: application/x-www-form-urlencoded\r\n";
        format!("Cookie: {}\r\n{kind}", self.cookie)
    }
}

fn all() -> Vec<Grant> {
    vec![Grant::unlimited(Permissions::of(&Permission::ALL))]
}

async fn with_two() -> Node {
    let mailer = vec![Grant::unlimited(Permissions::of(&[Permission::Check]))];
    let names = [("ida", all()), ("ole", all()), ("mailer", mailer)];
    with_principals(names.map(|(name, grants)| (name.to_owned(), grants))).await
}

#[tokio::test]
async fn who_has_no_session_is_asked_for_a_token_and_shown_nothing() {
    let node = with_two().await;
    let stranger = Browser::new(&node);
    for page in PAGES {
        let answer = stranger.get(page).await;
        assert_eq!(answer.code, 401, "{page}");
        assert!(answer.body.contains("name=\"token\"") && !answer.body.contains("<nav"));
        assert!(
            answer.body.contains(&format!("value=\"{page}\"")),
            "it leads back"
        );
    }
    let answer = stranger.post("/console/sign-in", "token=guessed").await;
    assert!(
        answer.code == 401 && answer.body.contains("isn&#39;t known")
            || answer.body.contains("not known"),
        "{}",
        answer.body
    );
    let forged = Browser {
        node: &node,
        cookie: "refrain_session=AAAA".to_owned(),
    };
    let answer = forged.get("/console/person").await;
    assert!(answer.code == 401 && answer.body.contains("has ended"));
    let form = format!("who={ADA}&what=all");
    assert_eq!(
        stranger.post("/console/person/opt-out", &form).await.code,
        401
    );
}

#[tokio::test]
async fn each_sees_the_pages_that_its_principal_may_use() {
    let node = with_two().await;
    let ida = Browser::signed_in(&node, "ida").await;
    for page in PAGES {
        let answer = ida.get(page).await;
        assert_eq!(answer.code, 200, "{page}: {}", answer.body);
        assert!(answer.has("cache-control: no-store"), "{page}");
        for other in PAGES {
            assert!(answer.body.contains(&format!("href=\"{other}\"")), "{page}");
        }
        assert!(answer.body.len() < 100_000, "{page}");
    }
    let mailer = Browser::signed_in(&node, "mailer").await;
    let home = mailer.get("/console").await;
    assert!(home.code == 200 && !home.body.contains("/console/cluster"));
    for page in [
        "/console/cluster",
        "/console/audit",
        "/console/approvals",
        "/console/overrides",
    ] {
        let answer = mailer.get(page).await;
        assert!(
            answer.code == 403 || answer.body.contains("Nothing waits"),
            "{page}"
        );
    }
    let left = mailer.post("/console/sign-out", "").await;
    assert!(
        left.head
            .contains("refrain_session=; Path=/console; Max-Age=0")
    );
}

#[tokio::test]
async fn support_sees_why_and_opts_a_person_out_everywhere() {
    let node = with_two().await;
    let ida = Browser::signed_in(&node, "ida").await;
    let who = "who=+Ada%40Example.com&namespace=&type=";
    let before = ida.post("/console/person", who).await;
    assert_eq!(before.code, 200, "{}", before.body);
    assert!(before.body.contains("The person said nothing"));
    let out = ida
        .post("/console/person/opt-out", &format!("{who}&what=all"))
        .await;
    assert!(out.body.contains("Opted out of everything"), "{}", out.body);
    assert!(out.body.contains("The person opted out"));
    let addresses = out.body.split("href=\"").chain(out.body.split("action=\""));
    for address in addresses.skip(1) {
        let address = address.split('"').next().unwrap_or_default();
        assert!(!address.to_lowercase().contains("ada"), "{address}");
    }

    let receipt = out
        .body
        .split("/console/receipts/")
        .nth(1)
        .expect("a receipt");
    let receipt = receipt.split('"').next().expect("an address");
    let receipt = ida.get(&format!("/console/receipts/{receipt}")).await;
    assert_eq!(receipt.code, 200);
    let receipt: serde_json::Value = serde_json::from_str(&receipt.body).expect("a receipt");
    assert!(receipt.get("refrain:event").is_some(), "{receipt:#}");
    let mut question = super::principals::by("ida", super::support::question(ADA, "marketing"));
    question.set_timeout(std::time::Duration::from_secs(5));
    let answer = node.decisions().check(question).await.expect("an answer");
    assert_eq!(answer.into_inner().decision(), Decision::Deny);
}

#[tokio::test]
async fn an_opt_in_that_a_browser_sends_again_lifts_no_newer_opt_out() {
    let node = with_two().await;
    let ida = Browser::signed_in(&node, "ida").await;
    let who = format!("who={ADA}");
    ida.post(
        "/console/person/opt-out",
        &format!("{who}&purpose=marketing.email"),
    )
    .await;
    let page = ida.post("/console/person", &who).await.body;
    let last = page
        .split("name=\"last_revision\" value=\"")
        .nth(1)
        .expect("a revision");
    let last = last.split('"').next().expect("a revision");
    let agree =
        format!("{who}&purpose=marketing.email&statement=by+telephone&last_revision={last}");
    let undated = ida.post("/console/person/opt-in", &agree).await;
    assert_eq!(undated.code, 409, "staff has to say when she said it");
    let now = page.split("name=\"shown_at\" value=\"").nth(1).unwrap();
    let agree = format!("{agree}&shown_at={}", now.split('"').next().unwrap());
    let agreed = ida.post("/console/person/opt-in", &agree).await;
    assert!(agreed.body.contains("Opted in to"), "{}", agreed.body);
    ida.post(
        "/console/person/opt-out",
        &format!("{who}&purpose=marketing.email"),
    )
    .await;
    let again = ida.post("/console/person/opt-in", &agree).await;
    assert_eq!(again.code, 412, "{}", again.body);
    assert!(!again.body.contains("notice good"), "{}", again.body);
}

#[tokio::test]
async fn what_another_site_has_a_browser_send_changes_nothing() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    let form = format!("who={ADA}&what=all");
    for origin in [
        "",
        "Origin: http://example.org\r\n",
        "Origin: null\r\n",
        "Sec-Fetch-Site: cross-site\r\n",
    ] {
        let headers = browser.headers() + origin;
        let answer = ask(
            &node,
            "POST",
            "/console/person/opt-out",
            &headers,
            form.as_bytes(),
        )
        .await;
        assert_eq!(answer.code, 403, "{origin}");
    }
    let standing = node.check(ADA, "marketing.email").await;
    assert_eq!(standing.event_id, "");
    // Without principals, whoever is on this machine needs no token.
    let done = browser.post("/console/person/opt-out", &form).await;
    assert!(
        done.code == 200 && done.body.contains("Opted out of everything"),
        "{}",
        done.body
    );
}

#[tokio::test]
async fn what_takes_two_is_proposed_by_one_and_approved_by_the_other() {
    let node = with_two().await;
    let (ida, ole) = (
        Browser::signed_in(&node, "ida").await,
        Browser::signed_in(&node, "ole").await,
    );
    let form =
        "purposes=marketing&services=newsletter&reason=<b>The+flood</b>&hours=2&what=propose";
    let proposed = ida.post("/console/overrides", form).await;
    assert!(proposed.body.contains("Proposed."), "{}", proposed.body);
    let waiting = ida.get("/console/approvals").await.body;
    assert!(
        waiting.contains("somebody else has to approve it") && !waiting.contains("value=\"approve")
    );
    let waiting = ole.get("/console/approvals").await.body;
    assert!(waiting.contains("&lt;b&gt;The flood&lt;/b&gt;") && !waiting.contains("<b>"));
    let id = waiting.split("name=\"id\" value=\"").nth(1).expect("an id");
    let id = id.split('"').next().expect("an id");
    let own = ida
        .post(
            "/console/approvals",
            &format!("id={id}&what=approve-override"),
        )
        .await;
    assert_eq!(own.code, 409, "{}", own.body);
    let approved = ole
        .post(
            "/console/approvals",
            &format!("id={id}&what=approve-override"),
        )
        .await;
    assert!(approved.body.contains("in force"), "{}", approved.body);
    let standing = ida.get("/console/overrides").await.body;
    assert!(standing.contains("Let through so far"), "{standing}");
    let who = format!("who={ADA}&what=all");
    let person = ida.post("/console/person/opt-out", &who).await.body;
    assert!(person.contains("An override lets"), "{person}");
    let ended = ida
        .post("/console/overrides", &format!("id={id}&what=end"))
        .await;
    assert!(
        ended.body.contains("the opt-outs hold again"),
        "{}",
        ended.body
    );
    let person = ida.post("/console/person", &who).await.body;
    assert!(!person.contains("An override lets"), "{person}");
    for kind in ["OVERRIDE_BEGAN", "OVERRIDE_REVOKED"] {
        let table = ida
            .get(&format!("/console/audit/export?kind={kind}"))
            .await
            .body;
        assert!(
            [",newsletter,", "The flood", "expires_at"]
                .iter()
                .all(|it| table.contains(it)),
            "{table}"
        );
    }
}

#[tokio::test]
async fn a_purpose_is_shown_before_it_is_saved_and_its_text_stays_text() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    let form = "name=marketing.fax&description=<script>alert(1)</script>&rule=deny";
    let shown = browser
        .post("/console/purposes", &format!("{form}&what=preview"))
        .await;
    assert!(
        shown.body.contains("Nothing is changed yet"),
        "{}",
        shown.body
    );
    let saved = browser
        .post("/console/purposes", &format!("{form}&what=save"))
        .await;
    assert!(saved.body.contains("is saved"), "{}", saved.body);
    for page in ["/console/purposes", "/console/audit"] {
        let page = browser.get(page).await.body;
        assert!(!page.contains("<script>alert"), "{page}");
    }
    assert!(
        browser
            .get("/console/audit")
            .await
            .body
            .contains("denied by default")
    );
    let table = browser.get("/console/audit/export").await.body;
    assert!(table.contains("purpose_rule"), "{table}");
    let widens = "name=marketing.fax&rule=allow&what=save";
    let refused = browser.post("/console/purposes", widens).await;
    assert!(
        refused.body.contains("Nothing is changed yet")
            && refused.body.contains("Propose it to somebody else"),
        "{}",
        refused.body
    );
    let purpose = Purpose {
        name: "marketing.fax".to_owned(),
        default_deny: Some(true),
        ..Purpose::default()
    };
    let request = PutPurposeRequest {
        purpose: Some(purpose),
        ..PutPurposeRequest::default()
    };
    let put = node.registry().put_purpose(request).await.expect("put");
    assert_eq!(
        put.into_inner().purpose.map(|it| it.default_deny()),
        Some(true)
    );
}

#[tokio::test]
async fn a_session_ends_by_itself() {
    let clock = Arc::new(Ahead::default());
    let node = Node::start_by(
        clock.clone(),
        MemoryLog::new(),
        MemoryFiles::new(),
        |config| {
            config.principals.add(entry("ida", all())).unwrap();
        },
    )
    .await;
    let ida = Browser::signed_in(&node, "ida").await;
    clock.0.store(limits::SESSION_MS, Relaxed);
    let answer = ida.get("/console").await;
    assert!(answer.code == 401 && answer.body.contains("has ended"));
}

#[tokio::test]
async fn a_schema_floor_refuses_no_page_and_is_lowered_with_a_reason_on_record() {
    let node = with_two().await;
    let ida = Browser::signed_in(&node, "ida").await;
    assert_eq!(
        ida.post("/console/purposes", "version=one&what=save")
            .await
            .code,
        400
    );
    assert!(
        ida.post("/console/purposes", "version=1&what=save")
            .await
            .body
            .contains("The floor is set")
    );
    let page = ida.post("/console/person", &format!("who={ADA}")).await;
    assert!(
        page.code == 200 && page.body.contains("How this came about"),
        "{}",
        page.body
    );
    assert!(
        ida.get("/console/audit")
            .await
            .body
            .contains("floor set: version 1")
    );
    let lower = "version=0&what=propose&reason=";
    assert_eq!(
        ida.post(
            "/console/purposes",
            &format!("{lower}{}", "x".repeat(1_025))
        )
        .await
        .code,
        400
    );
    ida.post("/console/purposes", &format!("{lower}Set+too+early"))
        .await;
    for page in [
        "/console/approvals",
        "/console/audit",
        "/console/audit/export",
    ] {
        assert!(ida.get(page).await.body.contains("Set too early"), "{page}");
    }
}

#[tokio::test]
async fn the_pages_of_the_audit_have_every_event_once_from_the_newest_on() {
    let node = Node::start().await;
    node.opt_out_many(600).await;
    let browser = Browser::new(&node);
    let (mut next, mut seen) = (Some(String::new()), Vec::<u64>::new());
    while let Some(query) = next {
        let page = browser.get(&format!("/console/audit?{query}")).await.body;
        let receipts = page.split("/console/receipts/").skip(1);
        seen.extend(receipts.map(|it| it.split('?').next().unwrap().parse::<u64>().unwrap()));
        next = page
            .split_once("/console/audit?")
            .map(|it| it.1.split('"').next().unwrap().to_owned());
    }
    assert_eq!(seen, (1..=601).rev().collect::<Vec<_>>());
    assert!(
        browser
            .get("/console/audit?kind=CREATED")
            .await
            .body
            .contains("/console/receipts/1?")
    );
    assert!(
        browser
            .get("/console/audit?until=2001-01-01")
            .await
            .body
            .contains("Nothing matches.")
    );
}

#[tokio::test]
async fn an_export_and_an_erasure_cover_all_her_identifiers_and_nobody_else() {
    let node = Node::start().await;
    let post = async |route: &str, body| {
        call(&node, "POST", &format!("/v1/default/{route}"), &body)
            .await
            .ok()
    };
    let [account, device] =
        ["account", "device"].map(|it| json!({ "type": it, "value": "4155550123" }));
    post(
        "identifiers:link",
        json!({ "identifiers": [email(ADA), account] }),
    )
    .await;
    let wish = json!({ "identifiers": [account], "preferences": { "sale": "in" }, "evidence": { "statement": "yes" } });
    call(&node, "PATCH", "/v1/default/preferences", &wish)
        .await
        .ok();
    let bob = json!([email("bob@example.com")]);
    let reports = [&bob, &json!([device, email(ADA)])].map(|it| json!({ "identifiers": it, "purpose": "sale", "processed_at": "2026-01-31T12:00:00Z" }));
    post(
        "processing",
        json!({ "service": "shop", "reports": reports }),
    )
    .await;
    let bob = post("tokens", json!({ "identifiers": bob })).await;
    let (browser, who) = (Browser::new(&node), format!("who={ADA}"));
    let table = browser.post("/console/audit/export", &who).await.body;
    assert!(
        table.contains(",OPT_IN,") && table.contains(",VIOLATION,"),
        "{table}"
    );
    assert!(!table.contains(bob["tokens"][0]["token"].as_str().unwrap()));
    assert!(
        browser
            .post("/console/person/erase", &who)
            .await
            .body
            .contains("one opt-in is erased")
    );
    let unsure = browser.post("/console/person", "who=4155550123").await.body;
    assert!(unsure.contains("a telephone number or an account?") && !unsure.contains("Opt out of"));
}

#[tokio::test]
async fn who_audits_one_namespace_is_not_told_that_no_service_broke_the_rules() {
    let node = with_principals([(
        "ida".to_owned(),
        vec![grant(&[Permission::Audit], Some(&["default"]), None)],
    )])
    .await;
    let home = Browser::signed_in(&node, "ida").await.get("/console").await;
    assert!(home.code == 200 && !home.body.contains("broke the rules"));
}

#[tokio::test]
async fn an_export_about_one_person_does_not_become_everybodys_by_a_new_sign_in() {
    let node = with_two().await;
    let (stranger, export) = (Browser::new(&node), "/console/audit/export");
    let asked = stranger.post(export, &format!("who={ADA}")).await;
    assert_eq!(asked.code, 401);
    let form = format!("token=ida&next={export}");
    let signed_in = stranger.post("/console/sign-in", &form).await;
    assert!(
        signed_in.has("location: /console/audit"),
        "{}",
        signed_in.head
    );
    assert!(!signed_in.head.contains(export), "{}", signed_in.head);
}

#[tokio::test]
async fn who_approves_is_told_which_import_and_whose_opt_outs_would_end() {
    let node = with_two().await;
    let ida = Browser::signed_in(&node, "ida").await;
    let headers = [
        ("authorization", "Bearer ida"),
        ("content-type", "application/json"),
    ];
    let folder = tempfile::tempdir().unwrap();
    let list = folder.path().join("bounces.csv");
    std::fs::write(&list, format!("email\n{ADA}\n")).unwrap();
    let mut import = tokio::process::Command::new(env!("CARGO_BIN_EXE_refrain"));
    import
        .args(["import", "--purpose=sale", "--list=bounces"])
        .arg(list);
    import.env("REFRAIN_TOKEN", "ida");
    import.env("REFRAIN_ENDPOINT", node.running.client_address.to_string());
    assert!(import.output().await.unwrap().status.success());
    let imports = send(&node, "GET", "/v1/default/imports", &headers, "")
        .await
        .ok();
    let id = imports["imports"][0]["import_id"].as_str().unwrap();
    for (page, form) in [
        ("lists", &*format!("id={id}&reason=wrong")),
        ("namespaces", "new=company"),
        ("namespaces", "name=default&parent=company&what=save"),
        ("namespaces", "name=default&what=propose&reason=sold"),
    ] {
        let done = ida.post(&format!("/console/{page}"), form).await;
        assert_eq!(done.code, 200, "{form}: {}", done.body);
    }
    let page = ida.get("/console/approvals").await.body;
    for told in [
        "ida imported 1 row of the list <code>bounces</code>",
        "<code>company</code> would stop holding here",
    ] {
        assert!(page.contains(told), "{page}");
    }
}

#[tokio::test]
async fn who_may_override_in_one_namespace_proposes_and_is_not_told_that_nothing_waits() {
    let limited = vec![grant(&[Permission::Override], Some(&["default"]), None)];
    let node = with_principals([("ida".to_owned(), limited), ("ole".to_owned(), all())]).await;
    let ida = Browser::signed_in(&node, "ida").await;
    let form = "purposes=marketing&services=newsletter&reason=flood&hours=2&what=propose";
    let proposed = ida.post("/console/overrides", form).await;
    assert!(
        proposed.code == 200 && proposed.body.contains("Propose one"),
        "{}",
        proposed.body
    );
    let page = ida.get("/console/approvals").await.body;
    assert!(
        !page.contains("Nothing waits") && page.contains("shown only to"),
        "{page}"
    );
}
