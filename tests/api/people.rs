//! The page of a short-lived link: what it shows and changes, for whom, and for how long.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use refrain::{
    clock::{Clock, Millis, SystemClock},
    node::{
        admission::Permission::{Check, OptIn, OptOut},
        storage::{log::MemoryLog, memory::MemoryFiles},
    },
    proto::v1::{CreatePageLinkRequest, ListEventsRequest, Reason},
};
use serde_json::{Value, json};

use super::{
    principals::{ADA, by, grant, with_principals},
    rest::wire::{Answer, email, json as call, revision, send},
    support::{self, Node},
};

const BROWSER: [(&str, &str); 3] = [
    ("accept", "text/html"),
    ("content-type", "application/x-www-form-urlencoded"),
    ("user-agent", "A browser"),
];

/// A link, and what it showed last.
struct Page<'a> {
    node: &'a Node,
    path: String,
    shown: Answer,
}

impl<'a> Page<'a> {
    async fn open(node: &'a Node, mut wish: Value) -> Self {
        if wish["identifiers"].is_null() {
            wish["identifiers"] = json!([email(ADA)]);
        }
        let made = call(node, "POST", "/v1/default/page-links", &wish)
            .await
            .ok();
        let path = made["path"].as_str().expect("a path").to_owned();
        let shown = send(node, "GET", &path, &BROWSER, "").await;
        assert_eq!(shown.status, 200, "{shown:?}");
        Self { node, path, shown }
    }

    /// What a button sends.
    fn form(&self, button: &str) -> String {
        let field = |name| {
            let value = self
                .shown
                .text
                .split(&format!("name=\"{name}\" value=\""))
                .nth(1);
            value
                .and_then(|it| it.split('"').next())
                .unwrap_or_default()
        };
        format!(
            "{button}&last_revision={}&shown={}&request_id={}",
            field("last_revision"),
            field("shown"),
            field("request_id")
        )
    }

    async fn send(&mut self, form: String) -> u16 {
        self.shown = send(self.node, "POST", &self.path, &BROWSER, form).await;
        self.shown.status.as_u16()
    }

    async fn press(&mut self, button: &str) -> u16 {
        self.send(self.form(button)).await
    }

    fn is_on(&self, purpose: &str) -> bool {
        self.shown.text.contains(&format!(
            "aria-checked=\"true\" name=\"off\" value=\"{purpose}\""
        ))
    }

    async fn reason(&self, purpose: &str) -> Reason {
        self.node.check(ADA, purpose).await.reason()
    }
}

#[tokio::test]
async fn an_opt_in_has_what_she_read_for_its_evidence() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({})).await;
    page.path += "?lang=de";
    assert_eq!(page.press("off=*").await, 200);
    assert_eq!(page.press("on=marketing.email").await, 200);
    assert_eq!(page.reason("marketing.email").await, Reason::OptedIn);
    assert_eq!(page.reason("marketing.sms").await, Reason::OptedOut);
    let read = json!({ "identifiers": [email(ADA)], "revision": revision(&node).await, "reason": "an audit" });
    let read = call(&node, "POST", "/v1/default/evidence:read", &read)
        .await
        .ok();
    let statement = read["evidence"]["statement"].as_str().unwrap();
    assert!(
        statement.contains("willigen Sie ein")
            && statement.ends_with("marketing.email: Werbung per E-Mail."),
        "{statement}"
    );
    assert_eq!(read["evidence"]["ip_address"], "127.0.0.1");
    assert_eq!(read["evidence"]["user_agent"], "A browser");
}

#[tokio::test]
async fn a_group_is_off_only_when_all_its_parts_are_and_turns_them_all_on() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({})).await;
    page.press("off=marketing.sms").await;
    assert!(page.is_on("marketing") && !page.is_on("marketing.sms"));
    page.press("off=marketing").await;
    assert!(!page.is_on("marketing") && !page.is_on("marketing.email"));
    page.press("on=marketing").await;
    assert_eq!(page.reason("marketing.sms").await, Reason::OptedIn);
    for unseen in ["on=*", "on=service", "on=market"] {
        assert_eq!(page.press(unseen).await, 409, "{unseen}");
    }
}

#[tokio::test]
async fn a_form_that_is_sent_again_lifts_no_newer_opt_out() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({})).await;
    let agree = page.form("on=ai_training");
    assert_eq!(page.send(agree.clone()).await, 200);
    node.opt_out(ADA, "ai_training").await;
    assert_eq!(page.send(agree).await, 409);
    assert_eq!(page.reason("ai_training").await, Reason::OptedOut);
}

#[tokio::test]
async fn nobody_agrees_to_a_text_that_came_after_the_page_and_no_floor_closes_it() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({})).await;
    let meaning = json!({ "default_deny": true, "essential": false, "description": "<b>Partners</b> too", "consent_text": "2" });
    call(&node, "PUT", "/admin/v1/purposes/ai_training", &meaning)
        .await
        .ok();
    assert_eq!(page.press("on=ai_training").await, 409);
    assert_eq!(page.reason("ai_training").await, Reason::DefaultDeny);
    assert!(page.shown.text.contains("&lt;b&gt;Partners"));
    call(
        &node,
        "PUT",
        "/admin/v1/schema-floors",
        &json!({ "version": 1 }),
    )
    .await
    .ok();
    assert_eq!(page.press("on=ai_training").await, 200);
    assert!(page.is_on("ai_training"));
}

#[tokio::test]
async fn a_link_for_a_site_never_opts_in() {
    let node = Node::start().await;
    let mut page = Page::open(&node, json!({ "for_site": true })).await;
    assert_eq!(page.press("off=sale").await, 200);
    assert_eq!(page.press("on=sale").await, 403);
    assert_eq!(page.reason("sale").await, Reason::OptedOut);
}

/// Ahead of the machine's by so many milliseconds.
#[derive(Debug, Default)]
pub struct Ahead(pub AtomicU64);

impl Clock for Ahead {
    fn now(&self) -> Millis {
        Millis(SystemClock.now().0 + self.0.load(Relaxed))
    }
}

#[tokio::test]
async fn an_expired_link_shows_nothing_and_only_opts_out() {
    let clock = Arc::new(Ahead::default());
    let node = Node::start_by(clock.clone(), MemoryLog::new(), MemoryFiles::new(), |_| {}).await;
    let mut page = Page::open(&node, json!({ "minutes": 5 })).await;
    let site = Page::open(&node, json!({ "minutes": 5, "for_site": true })).await;
    clock.0.store(5 * 60_000, Relaxed);
    assert_eq!(page.press("on=ai_training").await, 410);
    assert_eq!(page.reason("ai_training").await, Reason::DefaultDeny);
    assert_eq!(
        send(&node, "GET", &page.path, &BROWSER, "").await.status,
        410
    );
    let followed = send(&node, "GET", &format!("{}?follow=1", site.path), &[], "").await;
    assert!(followed.text.contains("\"allowed\":[]"), "{followed:?}");
    assert_eq!(page.press("off=sale").await, 200);
    assert!(!page.is_on("analytics") && !page.shown.text.contains("receipt"));
    assert_eq!(page.reason("sale").await, Reason::OptedOut);
}

#[tokio::test]
async fn a_link_is_made_only_by_who_may_do_all_that_it_does() {
    let grants = [
        (
            "all",
            grant(&[Check, OptOut, OptIn], None, None),
            [true, true],
        ),
        ("site", grant(&[Check, OptOut], None, None), [false, true]),
        ("blind", grant(&[OptOut, OptIn], None, None), [false, false]),
        (
            "mailer",
            grant(&[Check, OptOut, OptIn], None, Some(&["marketing"])),
            [false, false],
        ),
        (
            "other",
            grant(&[Check, OptOut, OptIn], Some(&["other"]), None),
            [false, false],
        ),
    ];
    let node = with_principals(
        grants
            .clone()
            .map(|(name, it, _)| (name.to_owned(), vec![it])),
    )
    .await;
    for (name, _, may) in grants {
        for (for_site, may) in [false, true].into_iter().zip(may) {
            let wish = CreatePageLinkRequest {
                identifiers: vec![support::email(ADA)],
                for_site,
                ..Default::default()
            };
            let made = node.preferences().create_page_link(by(name, wish)).await;
            assert_eq!(made.is_ok(), may, "{name} {for_site}: {made:?}");
        }
    }
}

#[tokio::test]
async fn a_link_is_short_lived_and_no_form_is_open_by_default() {
    let node = Node::start().await;
    let wish = json!({ "identifiers": [email(ADA)], "minutes": 1_441 });
    call(&node, "POST", "/v1/default/page-links", &wish)
        .await
        .refused(400, "MINUTES_INVALID");
    let sent = send(
        &node,
        "POST",
        "/u/form/all",
        &BROWSER,
        format!("email={ADA}"),
    )
    .await;
    assert_eq!(sent.status, 404);
}

#[tokio::test]
async fn an_old_page_lifts_no_opt_out_that_was_said_again_since() {
    let clock = Arc::new(Ahead::default());
    let node = Node::start_by(clock.clone(), MemoryLog::new(), MemoryFiles::new(), |_| {}).await;
    node.opt_out(ADA, "sale").await;
    let mut page = Page::open(&node, json!({})).await;
    clock.0.store(1_000, Relaxed);
    assert!(!node.opt_out(ADA, "sale").await.changed);
    assert_eq!(page.press("on=sale").await, 409);
    assert_eq!(page.press("on=sale").await, 200, "she has looked again");
}

#[tokio::test]
async fn what_is_allowed_by_one_identifier_or_in_one_region_can_be_turned_off() {
    let node = Node::start().await;
    Page::open(&node, json!({}))
        .await
        .press("on=ai_training")
        .await;
    let meaning = json!({ "default_deny": false, "essential": false, "regions": [{ "region": "EU", "deny": true }] });
    call(&node, "PUT", "/admin/v1/purposes/sale", &meaning)
        .await
        .ok();
    let both = json!({ "identifiers": [email(ADA), { "type": "phone", "value": "+14155550123" }] });
    let mut page = Page::open(&node, both).await;
    assert!(page.is_on("ai_training") && page.shown.text.contains("name=\"off\" value=\"sale\""));
    page.press("off=sale").await;
    assert!(!page.shown.text.contains("where you live"));
    assert_eq!(page.press("on=sale").await, 200);
}

#[tokio::test]
async fn a_form_of_a_company_leaves_a_record_in_its_brand() {
    let folder = tempfile::tempdir().unwrap();
    let pages = folder.path().join("pages.toml");
    let form = "[forms.all]\nnamespace = \"company\"\npurposes = [\"sale\"]\n";
    std::fs::write(&pages, form).unwrap();
    let node = Node::start_with(|config| config.pages = Some(pages)).await;
    super::company::brand(&node).await;
    let sent = send(
        &node,
        "POST",
        "/u/form/all",
        &BROWSER,
        format!("email={ADA}"),
    )
    .await;
    assert_eq!(sent.status, 200, "{sent:?}");
    let request = ListEventsRequest {
        namespace: "brand".to_owned(),
        identifiers: vec![support::email(ADA)],
        ..Default::default()
    };
    let history = node.preferences().list_events(request).await.unwrap();
    assert_eq!(history.into_inner().events.len(), 1);
}
