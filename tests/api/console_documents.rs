//! Opt-outs that staff enter in the console, and the signed confirmation of a person's choices.

use refrain::proto::v1::{Decision, Purpose, PutPurposeRequest};
use serde_json::json;

use super::{
    console::Browser,
    parent_namespace::add_company_and_brand,
    principals::ADA,
    rest::wire::{email, get, json as call},
    support::Node,
};

const ADA_FORM: &str = "who=ada%40example.com";

async fn set(node: &Node, purpose: &str, choice: &str) {
    let mut body = json!({ "identifiers": [email(ADA)], "preferences": { purpose: choice } });
    if choice == "in" {
        body["evidence"] = json!({ "statement": "ticked the box" });
    }
    call(node, "PATCH", "/v1/default/preferences", &body)
        .await
        .ok();
}

async fn confirmation(node: &Node) -> String {
    let form = format!("{ADA_FORM}&company=Shop");
    let response = Browser::new(node)
        .post("/console/person/confirmation", &form)
        .await;
    assert_eq!(response.code, 200, "{}", response.body);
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
    let put = PutPurposeRequest {
        purpose: Some(Purpose {
            name: "analytics.heatmaps".to_owned(),
            default_deny: Some(true),
            ..Purpose::default()
        }),
        ..PutPurposeRequest::default()
    };
    node.registry().put_purpose(put).await.unwrap();
    let row = |title: &str, opted_out| (title.to_owned(), opted_out);
    set(&node, "analytics.heatmaps", "out").await;
    assert_eq!(choices(&node).await, [row("Heatmaps", true)]);
    set(&node, "analytics", "out").await;
    set(&node, "analytics.heatmaps", "in").await;
    assert_eq!(
        choices(&node).await,
        [row("Analytics", true), row("Heatmaps", false)]
    );
    set(&node, "analytics", "in").await;
    set(&node, "analytics.heatmaps", "out").await;
    assert_eq!(choices(&node).await, [row("Heatmaps", true)]);
    // An opt-in to the parent does not revoke the opt-out of the child.
    set(&node, "analytics", "in").await;
    assert_eq!(choices(&node).await, [row("Heatmaps", true)]);
}

#[tokio::test]
async fn confirmation_names_its_namespace_and_attributes_an_entered_company() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let form = format!("{ADA_FORM}&company=Shop&namespace=brand");
    let page = Browser::new(&node)
        .post("/console/person/confirmation", &form)
        .await
        .body;
    for text in [
        "Shop (name entered by local)",
        "Only the records of <code>brand</code>",
        ADA,
    ] {
        assert!(page.contains(text), "{text}: {page}");
    }
    let unnamed = Browser::new(&node)
        .post("/console/person/confirmation", ADA_FORM)
        .await;
    assert_eq!(unnamed.code, 400);
}

#[tokio::test]
async fn resubmitted_form_counts_once_unless_the_person_opted_in_again() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    let form = format!("{ADA_FORM}&nonce=1&channel=PHONE&reference=SUP-1&what=all");
    let requests =
        async || get(&node, "/admin/v1/statistics").await.ok()["total"]["opt_outs"].clone();
    for _ in 0..3 {
        assert_eq!(
            browser.post("/console/person/opt-out", &form).await.code,
            200
        );
    }
    assert_eq!(requests().await, 1);
    set(&node, "sale", "in").await;
    assert_eq!(
        browser.post("/console/person/opt-out", &form).await.code,
        200
    );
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
        assert!(
            page.body.contains("a\\u001b\\u009b\\u202e\\u2066"),
            "{}",
            page.body
        );
        assert!(!page.body.contains(HOSTILE), "{}", page.body);
    }
}
