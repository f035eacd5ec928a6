//! Explanations over REST and the CLI, and on the person page.

use refrain::node::auth::Permission;
use serde_json::{Value, json};
use test_support::{
    assert_contains,
    http::{JSON, send, send_as},
};

use super::{
    console::Browser,
    console_lists::post_file,
    principals::{grant, with_principals},
    support::Node,
};

const ADA: &str = "who=ada%40example.com&type=email";

fn ids(kinds: &[&str]) -> Value {
    let value = |kind: &&str| match *kind {
        "email" => json!({ "type": "email", "value": "ada@example.com" }),
        "phone" => json!({ "type": "phone", "value": "+14155550123" }),
        kind => json!({ "type": kind, "value": "c-77" }),
    };
    kinds.iter().map(value).collect()
}

async fn call(node: &Node, token: &str, (method, path): (&str, &str), body: &Value) -> Value {
    if token.is_empty() {
        return send(node, method, path, &[JSON], body.to_string()).await.ok();
    }
    send_as(node, token, method, path, body).await.ok()
}

async fn set(node: &Node, (token, namespace): (&str, &str), kinds: &[&str], preferences: Value) {
    let mut body = json!({ "identifiers": ids(kinds), "preferences": preferences });
    if preferences.to_string().contains(r#""in""#) {
        body["evidence"] = json!({ "statement": "a form" });
    }
    call(node, token, ("PATCH", &format!("/v1/{namespace}/preferences")), &body).await;
}

/// Returns an explanation and its sentences.
async fn explain(
    node: &Node,
    (token, namespace): (&str, &str),
    kinds: &[&str],
    purpose: &str,
) -> (Value, String) {
    let body = json!({ "identifiers": ids(kinds), "purpose": purpose });
    let response = call(node, token, ("POST", &format!("/v1/{namespace}/explain")), &body).await;
    let explanation = response["explanation"].clone();
    let sentences = explanation["sentences"].as_array().unwrap().iter();
    let text = sentences.map(|one| one.as_str().unwrap()).collect::<Vec<_>>().join(" ");
    assert!(!response.to_string().contains("ada@"), "{response}");
    (explanation, text)
}

const LOCAL: (&str, &str) = ("", "default");

#[tokio::test]
async fn denial_names_its_identifier_link_and_older_consent() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email", "account"], json!({ "sale": "in" })).await;
    set(&node, LOCAL, &["account"], json!({ "sale": "out" })).await;
    let (explanation, text) = explain(&node, LOCAL, &["phone", "phone", "email"], "sale").await;
    assert_eq!((&explanation["rule"], &explanation["identifier"]), (&json!("opt_out"), &json!(2)));
    assert_contains(
        &text,
        &[
            "That denies sale for the email address.",
            "It was recorded for a linked account ID. Source: Website or app.",
            "is older, so it does not count here.",
            "record their consent to sale for the email address.",
        ],
    );
    // The account's opt-out replaced its consent, so only the journal has it.
    let (explanation, _) = explain(&node, LOCAL, &["account"], "sale").await;
    assert_eq!(explanation["outranked"][0]["kind"], "consent");
    set(&node, LOCAL, &["account"], json!({ "sale": "in" })).await;
    set(&node, LOCAL, &["account"], json!({ "sale": "out" })).await;
    assert_eq!(explain(&node, LOCAL, &["account"], "sale").await.0["other_denials"], json!([]));
}

#[tokio::test]
async fn newer_consent_that_does_not_count_is_explained() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email", "account"], json!({ "sale": "out", "marketing.sms": "out" }))
        .await;
    set(&node, LOCAL, &["email"], json!({ "sale": "in" })).await;
    set(&node, LOCAL, &["account"], json!({ "marketing": "in" })).await;
    let (_, text) = explain(&node, LOCAL, &["account"], "sale").await;
    assert_contains(
        &text,
        &["was given for a linked email address, and does not count for the account"],
    );
    let (explanation, text) = explain(&node, LOCAL, &["account"], "marketing").await;
    assert_eq!(explanation["remedy"]["purposes"], json!(["marketing.sms"]));
    assert_contains(&text, &["That is a part of marketing", "is too broad to count here"]);
}

#[tokio::test]
async fn opt_in_that_only_revokes_is_credited() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email", "account"], json!({ "profiling": "in" })).await;
    set(&node, LOCAL, &["email"], json!({ "sale": "out" })).await;
    set(&node, LOCAL, &["account"], json!({ "sale": "in" })).await;
    let (_, text) = explain(&node, LOCAL, &["email"], "sale").await;
    assert_contains(&text, &["That consent revoked the opt-out", "for a linked account ID"]);
}

#[tokio::test]
async fn related_purpose_and_consent_text_are_explained() {
    let node = Node::start().await;
    let put = async |name: &str, mut purpose: Value| {
        (purpose["default_deny"], purpose["essential"]) = (json!(false), json!(false));
        call(&node, "", ("PUT", &format!("/admin/v1/purposes/{name}")), &purpose).await;
    };
    put("analytics", json!({ "also_denied_by": ["sharing"] })).await;
    set(&node, LOCAL, &["email"], json!({ "sharing": "out", "sale": "in" })).await;
    assert_eq!(explain(&node, LOCAL, &["email"], "analytics").await.0["rule"], "related_opt_out");
    put("sale", json!({ "consent_text": "v1" })).await;
    put("sale", json!({ "consent_text": "v2" })).await;
    let (_, text) = explain(&node, LOCAL, &["email"], "sale").await;
    assert_contains(&text, &["The consent text has changed since", "under the consent text v2."]);
}

#[tokio::test]
async fn explanation_hides_links_and_other_brands() {
    let brand = |permissions| vec![grant(permissions, Some(&["shop"]), None)];
    let node = with_principals([
        ("ida".to_owned(), vec![grant(&Permission::ALL, None, None)]),
        ("auditor".to_owned(), brand(&[Permission::Check, Permission::Audit])),
        ("checker".to_owned(), brand(&[Permission::Check])),
    ])
    .await;
    call(&node, "ida", ("PUT", "/admin/v1/namespaces/company"), &json!({})).await;
    for name in ["shop", "films"] {
        let path = format!("/admin/v1/namespaces/{name}");
        call(&node, "ida", ("PUT", &path), &json!({ "parent": "company" })).await;
    }
    set(&node, ("ida", "shop"), &["email", "account"], json!({ "analytics": "in" })).await;
    set(&node, ("ida", "shop"), &["account"], json!({ "analytics": "out" })).await;
    set(&node, ("ida", "films"), &["email"], json!({ "sale": "out", "profiling": "in" })).await;
    let text = async |token, purpose| explain(&node, (token, "shop"), &["email"], purpose).await;
    assert_contains(&text("ida", "sale").await.1, &["in the namespace films"]);
    assert_contains(&text("ida", "profiling").await.1, &["counts only in the namespace films"]);
    assert_contains(&text("auditor", "analytics").await.1, &["a linked account ID"]);
    for (token, purpose) in
        [("auditor", "sale"), ("auditor", "profiling"), ("checker", "analytics")]
    {
        let all = text(token, purpose).await.0.to_string();
        assert!(
            !["films", "account\"", "account ID", "Source:"].iter().any(|word| all.contains(word)),
            "{all}"
        );
    }
}

#[tokio::test]
async fn caller_limited_to_one_purpose_learns_nothing_about_its_parent() {
    let node = with_principals([
        ("ida".to_owned(), vec![grant(&Permission::ALL, None, None)]),
        ("mailer".to_owned(), vec![grant(&[Permission::Check], None, Some(&["marketing.email"]))]),
    ])
    .await;
    set(&node, ("ida", "default"), &["email"], json!({ "marketing.email": "in" })).await;
    set(&node, ("ida", "default"), &["email"], json!({ "marketing": "out" })).await;
    let (explanation, text) =
        explain(&node, ("mailer", "default"), &["email"], "marketing.email").await;
    assert!(explanation["statement"].is_null() && !text.contains("too broad"), "{explanation}");
    assert_contains(&text, &["a purpose that you may not check", "does not count here"]);
}

async fn import_undated_bounce(node: &Node) {
    let fields = [("purpose", "marketing.email"), ("what", "import"), ("list", "provider")];
    let file = b"email,status\nada@example.com,bounced\n";
    post_file(node, ("/console/lists/import", ""), &fields, file).await;
}

#[tokio::test]
async fn undated_bounce_is_explained_with_its_list() {
    let node = Node::start().await;
    import_undated_bounce(&node).await;
    let (explanation, text) = explain(&node, LOCAL, &["email"], "marketing.email").await;
    assert_eq!(explanation["statement"]["kind"], "bounce");
    assert_contains(&text, &["corrected or new", "on the list provider", "no earlier date"]);
}

#[tokio::test]
async fn undated_bounce_does_not_hide_an_opt_out() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email"], json!({ "marketing": "out" })).await;
    import_undated_bounce(&node).await;
    let (explanation, text) = explain(&node, LOCAL, &["email"], "marketing.email").await;
    assert_eq!(explanation["statement"]["kind"], "opt_out");
    assert_eq!(explanation["other_denials"][0]["kind"], "bounce");
    assert!(!text.contains("corrected or new"), "{text}");
    let page = Browser::new(&node).post("/console/person", ADA).await.body;
    let (_, row) = page.split_once("The bounce for").unwrap();
    assert_contains(row.split_once("</tr>").unwrap().0, &["Do not ask for consent before"]);
    assert_contains(&text, &["opted out of marketing on", "on the list provider also denies it"]);
}

#[tokio::test]
async fn opt_out_through_a_shared_number_is_flagged() {
    let node = Node::start().await;
    set(&node, LOCAL, &["account", "phone"], json!({ "profiling": "in" })).await;
    let partner = json!([{ "type": "account", "value": "c-78" }, ids(&["phone"])[0]]);
    let body = json!({ "identifiers": partner, "preferences": { "marketing": "out" } });
    call(&node, "", ("PATCH", "/v1/default/preferences"), &body).await;
    let (explanation, text) = explain(&node, LOCAL, &["account"], "marketing.sms").await;
    assert_eq!(explanation["statement"]["inferred"], true);
    assert_contains(
        &text,
        &["Another person opted out", "mark shared", "goes to the phone number"],
    );
}

#[tokio::test]
async fn opt_out_through_a_shared_address_is_flagged() {
    let node = Node::start().await;
    set(&node, LOCAL, &["account", "email"], json!({ "profiling": "in" })).await;
    let partner = json!([{ "type": "account", "value": "c-78" }, ids(&["email"])[0]]);
    let body = json!({ "identifiers": partner, "preferences": { "sale": "out" } });
    call(&node, "", ("PATCH", "/v1/default/preferences"), &body).await;
    let (_, text) = explain(&node, LOCAL, &["account"], "sale").await;
    assert_contains(&text, &["may come from another person"]);
}

#[tokio::test]
async fn person_page_reports_deciding_linked_address() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email", "phone"], json!({ "marketing.sms": "out" })).await;
    set(&node, LOCAL, &["phone"], json!({ "marketing.sms": "in" })).await;
    let browser = Browser::new(&node);
    browser.post("/console/person", ADA).await.assert_contains("because it has a newer consent");
    let form =
        format!("{ADA}&purpose=marketing.sms&statement=x&shown_at=x&said_at=2020-01-01T10:00");
    browser.post("/console/person/opt-in", &form).await.assert_contains("but not both");
}

#[tokio::test]
async fn consent_to_parent_is_no_success_while_a_child_is_opted_out() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email"], json!({ "marketing.sms": "out" })).await;
    let browser = Browser::new(&node);
    let page = browser.post("/console/person", ADA).await.body;
    let last = field(&page, "last_revision");
    let form = format!("{ADA}&last_revision={last}&purpose=marketing&statement=called");
    let page = browser.post("/console/person/opt-in", &form).await;
    page.assert_contains("checks are still denied for");
}

#[tokio::test]
async fn agent_of_one_brand_looks_people_up_there() {
    let node = with_principals([
        ("ida".to_owned(), vec![grant(&Permission::ALL, None, None)]),
        ("agent".to_owned(), vec![grant(&[Permission::Check], Some(&["shop"]), None)]),
    ])
    .await;
    call(&node, "ida", ("PUT", "/admin/v1/namespaces/shop"), &json!({})).await;
    let page = Browser::signed_in(&node, "agent").await.post("/console/person", ADA).await;
    page.assert_contains("no opt-out or opt-in in <code>shop</code>");
}

#[tokio::test]
async fn console_reports_consent_that_is_newer_than_letter() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email"], json!({ "sale": "in" })).await;
    let form = format!("{ADA}&purpose=sale&channel=LETTER&requested_on=2020-01-01");
    let page = Browser::new(&node).post("/console/person/opt-out", &form).await;
    page.assert_contains("A consent that is newer than this opt-out still allows sale");
    assert!(!page.body.contains("now in effect"), "{}", page.body);
}

#[tokio::test]
async fn allowed_check_credits_the_deciding_address() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email", "account"], json!({ "marketing.email": "out" })).await;
    set(&node, LOCAL, &["email"], json!({ "marketing.email": "in" })).await;
    let (explanation, text) = explain(&node, LOCAL, &["account", "email"], "marketing.email").await;
    assert_eq!(explanation["rule"], "address_decides");
    assert_contains(&text, &["The message goes to the email address"]);
}

#[tokio::test]
async fn allowed_check_credits_the_earlier_address() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email", "account"], json!({ "profiling": "in" })).await;
    set(&node, LOCAL, &["email"], json!({ "marketing.email": "out" })).await;
    set(&node, LOCAL, &["email"], json!({ "marketing.email": "in" })).await;
    let new = json!([ids(&["account"])[0], { "type": "email", "value": "new@example.com" }]);
    call(&node, "", ("POST", "/v1/default/identifiers:link"), &json!({ "identifiers": new })).await;
    let check = json!({ "identifiers": new, "purpose": "marketing.email" });
    let response = call(&node, "", ("POST", "/v1/default/explain"), &check).await;
    let explanation = &response["explanation"];
    assert_eq!(response["check"]["decision"], "allow");
    assert_eq!(explanation["rule"], "earlier_address");
    assert_eq!(explanation["statement"]["linked_type"], "email");
}

/// Returns the value of a hidden field.
fn field<'a>(page: &'a str, name: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!(r#"name="{name}" value=""#)).unwrap();
    rest.split_once('"').unwrap().0
}

#[tokio::test]
async fn consent_button_selects_account_but_no_other_address() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email", "account", "phone"], json!({ "sale": "out" })).await;
    let browser = Browser::new(&node);
    let form = format!("{ADA}&last_revision=0&select=sale&statement=typed+before");
    let page = browser.post("/console/person", &form).await.body;
    assert_contains(
        &page,
        &[r#"value="sale" checked"#, "checked>Include a linked account ID", ">typed before<"],
    );
    assert!(!page.contains("checked>Include a linked phone number"), "{page}");

    // The phone number is left out, so its checks are still denied.
    let (last, seen) = (field(&page, "last_revision"), field(&page, "seen"));
    let at = field(&page, "shown_at");
    let form = format!("{ADA}&last_revision={last}&seen={seen}&purpose=sale&statement=called");
    let rejected = browser.post("/console/person/opt-in", &form).await;
    assert_contains(&rejected.body, &["Enter the time at which they gave consent", ">called<"]);
    let page = browser.post("/console/person/opt-in", &format!("{form}&shown_at={at}")).await.body;
    assert_contains(
        &page,
        &["of a linked identifier are still denied", "Denied for a linked phone number"],
    );
    assert!(!page.contains("notice good"), "{page}");
}

#[tokio::test]
async fn timeline_shows_inherited_opt_out_with_its_source() {
    let node = Node::start().await;
    set(&node, LOCAL, &["email", "account"], json!({ "profiling": "in" })).await;
    set(&node, LOCAL, &["account"], json!({ "sale": "out" })).await;
    let page = Browser::new(&node).post("/console/person", ADA).await.body;
    let (_, timeline) = page.split_once(r#"<ol class="timeline">"#).unwrap();
    assert_eq!(timeline.matches("Opted out of").count(), 1, "{timeline}");
    assert_contains(timeline, &["Also applies to ada@example.com", "Downloads"]);
}
