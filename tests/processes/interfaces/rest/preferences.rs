//! Checks, preference changes, signals, unsubscribe links and watches over REST.

use serde_json::{Value, json};
use test_support::{builders::request_id, http::SseEvent};

use super::{Fixture, email};
use crate::interfaces::trio::{ADA, MAILER, STRANGER};

const PREFERENCES: (&str, &str) = ("PATCH", "/v1/default/preferences");
const TOKENS: (&str, &str) = ("POST", "/v1/default/tokens");

async fn token(fixture: &Fixture, address: &str) -> String {
    let wanted = json!({ "identifiers": [email(address)] });
    let response = fixture.request(fixture.near, ADA, TOKENS, &wanted).await.ok();
    let again = fixture.request(fixture.far, ADA, TOKENS, &wanted).await.ok();
    assert_eq!(response, again, "subject tokens should be identical on all nodes");
    response["tokens"][0]["token"].as_str().unwrap().to_owned()
}

fn patch(address: &str, preferences: &Value) -> Value {
    json!({ "identifiers": [email(address)], "preferences": preferences })
}

fn with_evidence(mut patch: Value) -> Value {
    patch["evidence"] = json!({ "statement": "ticked the box" });
    patch
}

/// Asserts that every node returns the given decision and reason.
async fn assert_all_decide(
    fixture: &Fixture,
    (address, purpose): (&str, &str),
    decision: &str,
    reason: &str,
) {
    for index in [fixture.near, fixture.far, fixture.leader] {
        let response = fixture.check(index, address, purpose).await;
        let actual = (&response["decision"], &response["reason"]);
        assert_eq!(actual, (&json!(decision), &json!(reason)), "{response}");
    }
}

pub async fn checks_and_changes(fixture: &Fixture) {
    let (near, far) = (fixture.near, fixture.far);
    let eve = "eve@example.com";
    let request = json!({ "identifiers": [email(eve)] });
    fixture.assert_forbidden(near, STRANGER, TOKENS, &request).await;
    let token = token(fixture, eve).await;

    // Opt out on one node. A retry on another node with the same idempotency key has no effect.
    let out = patch(eve, &json!({ "marketing": "out" }));
    fixture.assert_forbidden(near, STRANGER, PREFERENCES, &out).await;
    let selling = patch(eve, &json!({ "sale": "out" }));
    fixture.assert_forbidden(near, MAILER, PREFERENCES, &selling).await;
    let key = request_id();
    let named = [("idempotency-key", key.as_str())];
    let done = fixture.request_with(near, MAILER, PREFERENCES, &named, &out);
    let done = done.await.ok();
    assert_eq!(done["changed"], true);
    let again = fixture.request_with(far, MAILER, PREFERENCES, &named, &out);
    assert_eq!(fixture.unchanged(again).await.ok(), done);
    assert_all_decide(fixture, (eve, "marketing.email"), "deny", "opted_out").await;
    let denied = fixture.check(far, eve, "marketing.email").await;
    assert_eq!(denied["event_id"], done["event_id"]);
    let query = json!({ "identifiers": [email(eve)], "purpose": "marketing.email" });
    let check = ("POST", "/v1/default/check");
    fixture.assert_forbidden(far, STRANGER, check, &query).await;

    // An opt-in requires evidence and the permission to opt in. If the request has an `If-Match`
    // header, the header must match the subject's latest revision.
    let bare = patch(eve, &json!({ "marketing": "in" }));
    let rejected = fixture.unchanged(fixture.request(far, ADA, PREFERENCES, &bare)).await;
    rejected.assert_rejected(422, "EVIDENCE_REQUIRED");
    let back = with_evidence(patch(eve, &json!({ "marketing": "in", "sale": "out" })));
    fixture.assert_forbidden(far, MAILER, PREFERENCES, &back).await;
    let path = format!("/v1/default/subjects/{token}/preferences?type=email");
    let show = ("GET", path.as_str());
    fixture.assert_forbidden(far, STRANGER, show, &json!(null)).await;
    let shown = fixture.request(far, ADA, show, &json!(null)).await;
    let tag = shown.header("etag");
    assert_eq!(tag, format!("\"{}\"", done["revision"]));
    let stale = [("if-match", "\"0\"")];
    let bare = with_evidence(bare);
    let stale = fixture.request_with(near, ADA, PREFERENCES, &stale, &bare);
    fixture.unchanged(stale).await.assert_rejected(412, "SUBJECT_CHANGED");
    let fresh = [("if-match", tag)];
    let fresh = fixture.request_with(near, ADA, PREFERENCES, &fresh, &back);
    assert_eq!(fresh.await.ok()["changed"], true);
    assert_all_decide(fixture, (eve, "marketing.email"), "allow", "opted_in").await;

    let items = ["marketing.email", "sale", "nothing"];
    let items = items.map(|purpose| json!({ "identifiers": [email(eve)], "purpose": purpose }));
    let batch = ("POST", "/v1/default/batch-check");
    let items = json!({ "items": items });
    fixture.assert_forbidden(near, STRANGER, batch, &items).await;
    let results = fixture.request(far, ADA, batch, &items).await.ok()["results"].clone();
    assert_eq!(results[0]["ok"]["decision"], "allow", "{results}");
    assert_eq!(results[1]["ok"]["decision"], "deny", "{results}");
    assert_eq!(results[2]["error"]["reason"], "PURPOSE_UNKNOWN");

    // A stamp issued by one node can be verified on another.
    let mut query = json!({ "identifiers": [email(eve)], "purpose": "marketing.email" });
    query["want_stamp"] = json!(true);
    let stamp = fixture.request(near, ADA, check, &query).await.ok()["stamp"].clone();
    let genuine = json!({ "stamp": stamp, "purpose": "marketing.email" });
    let verify = ("POST", "/v1/default/stamps/verify");
    fixture.assert_forbidden(far, STRANGER, verify, &genuine).await;
    let verified = fixture.request(far, ADA, verify, &genuine).await.ok();
    assert_eq!(verified["decision"], "allow", "{verified}");

    // Withdrawing the opt-in on one node takes effect on all nodes.
    let path = format!("/v1/default/subjects/{token}/permissions/marketing");
    let delete = ("DELETE", path.as_str());
    fixture.assert_forbidden(far, STRANGER, delete, &json!(null)).await;
    let opted_out = fixture.request(far, MAILER, delete, &json!(null)).await.ok();
    assert_eq!(opted_out["changed"], true);
    let again = fixture.request(fixture.leader, MAILER, delete, &json!(null));
    assert_eq!(fixture.unchanged(again).await.ok()["changed"], false);
    assert_all_decide(fixture, (eve, "marketing.email"), "deny", "opted_out").await;

    let explain = ("POST", "/v1/default/explain");
    let check = json!({ "identifiers": [email(eve)], "purpose": "sale" });
    fixture.assert_forbidden(near, STRANGER, explain, &check).await;
    let explained = fixture.request(far, ADA, explain, &check).await.ok();
    assert_eq!(explained["explanation"]["rule"], "opt_out");

    let query = ("POST", "/v1/default/preferences:query");
    fixture.assert_forbidden(near, STRANGER, query, &request).await;
    let found = fixture.request(near, ADA, query, &request).await.ok();
    assert_eq!(found["last_revision"], opted_out["revision"]);
    assert_eq!(fixture.read(far, show.1).await, found);
    let current = found["preferences"].as_array().unwrap().iter();
    let current: Vec<_> = current.map(|entry| (&entry["purpose"], &entry["change"])).collect();
    let out = json!("opt_out");
    assert_eq!(current, [(&json!("marketing"), &out), (&json!("sale"), &out)]);

    let path = format!("/v1/default/subjects/{token}/events");
    let history = ("GET", path.as_str());
    fixture.assert_forbidden(near, MAILER, history, &json!(null)).await;
    let events = fixture.read(near, history.1).await["events"].clone();
    let events = events.as_array().unwrap().iter();
    let events: Vec<_> = events.map(|event| (&event["kind"], &event["principal"])).collect();
    let [opt_out, both] = ["opt_out", "preferences"].map(Value::from);
    let [mailer, ada] = [MAILER, ADA].map(Value::from);
    let wanted = [(&opt_out, &mailer), (&both, &ada), (&opt_out, &mailer)];
    assert_eq!(events, wanted, "events should be listed newest first");
}

pub async fn evidence_erasure(fixture: &Fixture) {
    let (near, far) = (fixture.near, fixture.far);
    let eva = "eva@example.com";
    let request = with_evidence(patch(eva, &json!({ "analytics": "in" })));
    let agreed = fixture.request(near, ADA, PREFERENCES, &request).await.ok();
    let read = ("POST", "/v1/default/evidence:read");
    let which = json!({
        "identifiers": [email(eva)],
        "revision": agreed["revision"],
        "reason": "an audit"
    });
    fixture.assert_forbidden(far, MAILER, read, &which).await;
    let read = fixture.request(far, ADA, read, &which).await.ok();
    assert_eq!(read["evidence"]["statement"], "ticked the box");
    let erase = ("POST", "/v1/default/people:erase");
    let query = json!({ "identifiers": [email(eva)], "preview": true });
    fixture.assert_forbidden(far, MAILER, erase, &query).await;
    let preview = fixture.unchanged(fixture.request(near, ADA, erase, &query)).await;
    assert_eq!(preview.ok()["namespaces"], json!(["default"]));
    let erase = ("POST", "/v1/default/evidence:erase");
    let query = json!({ "identifiers": [email(eva)] });
    fixture.assert_forbidden(far, MAILER, erase, &query).await;
    let erased = fixture.request(far, ADA, erase, &query).await.ok();
    assert_eq!((&erased["erased"], &erased["remaining"]), (&json!(1), &json!(0)));
    let again = fixture.unchanged(fixture.request(near, ADA, erase, &query)).await.ok();
    assert_eq!((&again["erased"], &again["event_id"]), (&json!(0), &json!(null)));
    assert_all_decide(fixture, (eva, "analytics"), "allow", "opted_in").await;
}

pub async fn linked_identifiers(fixture: &Fixture) {
    let (near, far) = (fixture.near, fixture.far);
    let lea = "lea@example.com";
    let account = json!({ "type": "account", "value": "4711" });
    let link = ("POST", "/v1/default/identifiers:link");
    let both = json!({ "identifiers": [email(lea), account] });
    fixture.assert_forbidden(near, MAILER, link, &both).await;
    let linked = fixture.request(near, ADA, link, &both).await.ok();
    assert_eq!(linked["changed"], true);
    let again = fixture.unchanged(fixture.request(far, ADA, link, &both)).await.ok();
    assert_eq!(again["changed"], false);
    let batch = json!({ "items": [{ "link": both }] });
    let batch_write = ("POST", "/v1/default/batch-write");
    fixture.assert_forbidden(near, STRANGER, batch_write, &batch).await;
    let batch = fixture.request(far, ADA, batch_write, &batch).await.ok();
    assert_eq!(batch["results"][0]["link"]["changed"], false);
    let out = patch(lea, &json!({ "marketing": "out" }));
    fixture.request(far, MAILER, PREFERENCES, &out).await.ok();
    let query = json!({ "identifiers": [account], "purpose": "marketing.email" });
    for index in [near, far, fixture.leader] {
        let check = ("POST", "/v1/default/check");
        let response = fixture.request(index, ADA, check, &query).await.ok();
        assert_eq!(response["reason"], "opted_out", "{response}");
    }
}

pub async fn signal_and_unsubscribe(fixture: &Fixture) {
    let (near, far) = (fixture.near, fixture.far);
    let ida = "ida@example.com";
    let signals = ("POST", "/v1/default/signals");
    let visitor = json!({ "identifiers": [email(ida)] });
    fixture.assert_forbidden(near, MAILER, signals, &visitor).await;
    let gpc = [("sec-gpc", "1")];
    let signaled = fixture.request_with(near, ADA, signals, &gpc, &visitor).await.ok();
    let gpc_purposes = json!(["sale", "sharing", "advertising.targeted"]);
    assert_eq!((&signaled["changed"], &signaled["purposes"]), (&json!(true), &gpc_purposes));
    assert_all_decide(fixture, (ida, "sale"), "deny", "opted_out").await;
    let again = fixture.request_with(far, ADA, signals, &gpc, &visitor);
    let again = fixture.unchanged(again).await.ok();
    assert_eq!(again["event_id"], signaled["event_id"]);

    let pages = ("POST", "/v1/default/page-links");
    let query = json!({ "identifiers": [email(ida)] });
    fixture.assert_forbidden(near, STRANGER, pages, &query).await;
    let created = fixture.request(near, ADA, pages, &query).await.ok();
    let page = ("GET", created["path"].as_str().unwrap());
    assert_eq!(fixture.call(far, page, &[], "").await.status, 200);

    // Create an unsubscribe link on one node, open the link on a second node, and submit its form
    // on a third.
    let links = ("POST", "/v1/default/links");
    let request = json!({ "identifiers": [email(ida)], "purposes": ["marketing.email"] });
    fixture.assert_forbidden(near, STRANGER, links, &request).await;
    let created = fixture.request(near, MAILER, links, &request).await.ok();
    let link = created["path"].as_str().unwrap();
    assert_all_decide(fixture, (ida, "marketing.email"), "allow", "default_allow").await;
    let shown = fixture.unchanged(fixture.call(far, ("GET", link), &[], "")).await;
    assert_eq!(shown.status, 200, "{shown:?}");
    assert!(shown.header("content-type").starts_with("text/html"));
    let form = [("content-type", "application/x-www-form-urlencoded")];
    let body = "List-Unsubscribe=One-Click";
    let mut forged = link.to_owned();
    let last = if forged.pop() == Some('A') { 'B' } else { 'A' };
    forged.insert(forged.len() / 2, last);
    let foreign = fixture.call(far, ("POST", &forged), &form, body);
    fixture.unchanged(foreign).await.assert_rejected(404, "LINK_UNKNOWN");
    let post = ("POST", link);
    let submitted = fixture.call(fixture.leader, post, &form, body).await;
    assert_eq!(submitted.status, 200, "{submitted:?}");
    assert_all_decide(fixture, (ida, "marketing.email"), "deny", "opted_out").await;
    let repeated = fixture.call(far, post, &form, body);
    assert_eq!(fixture.unchanged(repeated).await.status, 200);
    let token = token(fixture, ida).await;
    let path = format!("/v1/default/subjects/{token}/events");
    let last = fixture.read(near, &path).await["events"][0].clone();
    let by = (&last["signal"], &last["principal"]);
    assert_eq!(by, (&json!("list_unsubscribe"), &json!("link")));
}

pub async fn watch(fixture: &Fixture) {
    let (near, far) = (fixture.near, fixture.far);
    let mary = "mary@example.com";
    let token = token(fixture, mary).await;
    let from = fixture.revision().await.as_u64().unwrap() + 1;
    let path = format!("/v1/default/changes?from={from}&token={token}&heartbeat_ms=100");
    fixture.assert_forbidden(near, MAILER, ("GET", &path), &json!(null)).await;
    let bearer = ("authorization", "Bearer ada");
    let mut events = fixture.follow(far, &path, &[bearer]).await;
    let change = async |index: usize, address: &str, purpose: &str| {
        let out = patch(address, &json!({ purpose: "out" }));
        let done = fixture.request(index, ADA, PREFERENCES, &out).await.ok();
        (done["event_id"].clone(), done["revision"].to_string())
    };
    let (first, revision) = change(near, mary, "sale").await;
    let SseEvent { kind, id, data, .. } = events.change().await;
    assert_eq!((kind.as_str(), &id), ("change", &revision));
    assert_eq!(data["id"], first);
    // Resume the watch on another node with `Last-Event-ID`. Events about other people must be
    // filtered out.
    drop(events);
    change(far, "other@example.com", "sale").await;
    let (second, _) = change(far, mary, "sharing").await;
    let resumed = [bearer, ("last-event-id", id.as_str())];
    let mut events = fixture.follow(near, &path, &resumed).await;
    assert_eq!(events.change().await.data["id"], second);
}
