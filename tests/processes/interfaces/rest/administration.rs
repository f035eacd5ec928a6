//! Administration over REST: namespaces, purposes, schema floors and two-person approval.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use test_support::eventually;

use super::{Fixture, email};
use crate::interfaces::trio::{ADA, BOB, MAILER, STRANGER};

const CHANGES: &str = "/admin/v1/changes";
const FLOORS: &str = "/admin/v1/schema-floors";
const NAMESPACES: &str = "/admin/v1/namespaces";
const OVERRIDES: &str = "/admin/v1/overrides";
const PURPOSES: &str = "/admin/v1/purposes";

/// Returns the element of a JSON array whose `member` field equals `value`.
fn find(list: &Value, member: &str, value: &str) -> Value {
    let found = list.as_array().unwrap().iter();
    let found = found.clone().find(|one| one[member] == value);
    found.unwrap_or_else(|| panic!("no {value} in {list}")).clone()
}

pub async fn namespaces_and_purposes(fixture: &Fixture) {
    let (near, far) = (fixture.near, fixture.far);
    let nothing = json!(null);
    let settings = json!({ "gpc_purposes": ["*"] });
    let shop = ("PUT", "/admin/v1/namespaces/shop");
    fixture.assert_forbidden(near, MAILER, shop, &settings).await;
    let put = fixture.request(near, ADA, shop, &settings).await.ok();
    assert_eq!(put["changed"], true);
    fixture.assert_forbidden(far, STRANGER, ("GET", NAMESPACES), &nothing).await;
    let all = fixture.read(far, NAMESPACES).await["namespaces"].clone();
    assert_eq!(find(&all, "name", "shop")["gpc_purposes"], json!(["*"]));

    let post = ("PUT", "/admin/v1/purposes/marketing.post");
    let meaning = json!({ "description": "By post", "default_deny": true, "essential": false });
    fixture.assert_forbidden(near, MAILER, post, &meaning).await;
    let put = fixture.request(near, ADA, post, &meaning).await.ok();
    assert_eq!(put["changed"], true);
    fixture.assert_forbidden(far, STRANGER, ("GET", PURPOSES), &nothing).await;
    let all = fixture.read(far, PURPOSES).await["purposes"].clone();
    assert_eq!(find(&all, "name", "marketing.post"), put["purpose"]);
    let denied = fixture.check(far, "grace@example.com", "marketing.post").await;
    assert_eq!(denied["reason"], "default_deny");

    let rename = ("POST", "/admin/v1/purposes/marketing.phone/rename");
    let calls = json!({ "new_name": "marketing.calls" });
    fixture.assert_forbidden(near, MAILER, rename, &calls).await;
    let renamed = fixture.request(near, ADA, rename, &calls).await.ok();
    assert_eq!(renamed["changed"], true);
    for purpose in ["marketing.phone", "marketing.calls"] {
        let allowed = fixture.check(far, "grace@example.com", purpose).await;
        assert_eq!(allowed["reason"], "default_allow", "{purpose}");
    }

    // A namespace or purpose that was added by mistake can be removed.
    for (mistake, body) in
        [("/admin/v1/purposes/marketing.psot", &meaning), ("/admin/v1/namespaces/shpo", &json!({}))]
    {
        fixture.request(near, ADA, ("PUT", mistake), body).await.ok();
        let remove = ("DELETE", mistake);
        fixture.assert_forbidden(far, MAILER, remove, &nothing).await;
        let removed = fixture.request(far, ADA, remove, &nothing).await.ok();
        assert!(removed["event_id"].is_string(), "{removed}");
        let again = fixture.request(near, ADA, remove, &nothing).await;
        assert_eq!(again.status, 404, "{again:?}");
    }
}

pub async fn floors_and_services(fixture: &Fixture) {
    let (near, far) = (fixture.near, fixture.far);
    let version = fixture.read(near, FLOORS).await["schema_version"].clone();
    let floor = json!({ "purpose": "marketing.post", "version": version });
    let put = ("PUT", FLOORS);
    fixture.assert_forbidden(near, MAILER, put, &floor).await;
    // Send a check without a schema version to the follower `far`. Once that follower has reported
    // its usage statistics, a dry run of setting the schema floor must show that the calling
    // service would be rejected.
    let request = json!({
        "identifiers": [email("grace@example.com")],
        "purpose": "marketing.post",
        "service": "catalogue",
    });
    let check = ("POST", "/v1/default/check");
    fixture.request(far, ADA, check, &request).await.ok();
    let path = format!("{FLOORS}?dry_run=true");
    let would = eventually("the dry run lists the service", || async {
        let tried = fixture.request(near, ADA, ("PUT", &path), &floor);
        let tried = fixture.unchanged(tried).await.ok();
        let mut rejected = tried["refused"].as_array().unwrap().iter();
        rejected.find(|usage| usage["service"] == "catalogue").cloned()
    })
    .await;
    assert_eq!(would["schema_version"], 0);
    assert_eq!(fixture.request(near, ADA, put, &floor).await.ok()["changed"], true);
    fixture.assert_forbidden(far, STRANGER, ("GET", FLOORS), &json!(null)).await;
    assert_eq!(fixture.read(far, FLOORS).await["floors"], json!([floor]));
    let old = fixture.request(far, ADA, check, &request).await;
    let needed = old.assert_rejected(409, "SCHEMA_TOO_OLD")["schema_version_needed"].clone();
    assert_eq!(needed, version.to_string());

    let services = "/admin/v1/services";
    fixture.assert_forbidden(near, MAILER, ("GET", services), &json!(null)).await;
    let seen = eventually("the rejected call is counted", || async {
        let all = fixture.read(near, services).await["services"].clone();
        let seen = find(&all, "service", "catalogue");
        (seen["below_floor"] == 1).then_some(seen)
    })
    .await;
    assert_eq!(seen["calls"], 2, "{seen}");
}

pub async fn two_person_approval(fixture: &Fixture) {
    let (near, far) = (fixture.near, fixture.far);
    let nothing = json!(null);
    let proposal = json!({ "floor": { "purpose": "marketing.post", "version": 0 } });
    fixture.assert_forbidden(near, MAILER, ("POST", CHANGES), &proposal).await;
    let propose = async || {
        let proposed = fixture.request(near, ADA, ("POST", CHANGES), &proposal).await.ok();
        proposed["change_id"].as_str().unwrap().to_owned()
    };
    let id = propose().await;
    fixture.assert_forbidden(far, MAILER, ("GET", CHANGES), &nothing).await;
    let waiting = fixture.read(far, CHANGES).await["changes"].clone();
    assert_eq!(find(&waiting, "change_id", &id)["proposed_by"], ADA);
    approve(fixture, CHANGES, &id).await;
    assert_eq!(fixture.read(fixture.leader, FLOORS).await["floors"], json!([]));
    let id = propose_purpose(fixture).await;
    let withdraw = format!("{CHANGES}/{id}/withdraw");
    let withdraw = ("POST", withdraw.as_str());
    fixture.assert_forbidden(near, MAILER, withdraw, &nothing).await;
    fixture.request(far, BOB, withdraw, &nothing).await.ok();
    assert_eq!(fixture.read(near, CHANGES).await["changes"], json!([]));

    // Propose, approve and revoke an override.
    let out =
        json!({ "identifiers": [email("ruth@example.com")], "preferences": { "sale": "out" } });
    fixture.request(near, ADA, ("PATCH", "/v1/default/preferences"), &out).await.ok();
    let end = SystemTime::now() + Duration::from_secs(600);
    let proposal = json!({
        "scope": { "namespace": "default", "purposes": ["sale"], "services": ["recall"] },
        "reason": "a recall of a dangerous toy",
        "expires_at": prost_types::Timestamp::from(end).to_string(),
    });
    fixture.assert_forbidden(near, MAILER, ("POST", OVERRIDES), &proposal).await;
    let proposed = fixture.request(near, ADA, ("POST", OVERRIDES), &proposal).await.ok();
    let id = proposed["override_id"].as_str().unwrap();
    fixture.assert_forbidden(far, MAILER, ("GET", OVERRIDES), &nothing).await;
    let get_override =
        async |index| find(&fixture.read(index, OVERRIDES).await["overrides"], "override_id", id);
    assert_eq!(get_override(far).await["state"], "proposed");
    approve(fixture, OVERRIDES, id).await;
    let active = get_override(fixture.leader).await;
    assert_eq!((&active["state"], &active["approved_by"]), (&json!("active"), &json!(BOB)));
    let mut request = json!({ "identifiers": [email("ruth@example.com")], "purpose": "sale" });
    request["service"] = json!("recall");
    let check = ("POST", "/v1/default/check");
    let lifted = fixture.request(near, ADA, check, &request).await.ok();
    let actual = (&lifted["decision"], &lifted["override_id"]);
    assert_eq!(actual, (&json!("allow"), &json!(id)));
    let revoke = format!("{OVERRIDES}/{id}/revoke");
    let revoke = ("POST", revoke.as_str());
    fixture.assert_forbidden(far, MAILER, revoke, &nothing).await;
    fixture.request(far, ADA, revoke, &nothing).await.ok();
    let denied = fixture.request(near, ADA, check, &request).await.ok();
    assert_eq!(denied["reason"], "opted_out");
    assert_eq!(get_override(fixture.leader).await["state"], "revoked");
}

async fn propose_purpose(fixture: &Fixture) -> String {
    let meaning = json!({ "default_deny": false, "essential": false });
    let proposal = json!({ "purpose": { "name": "marketing.post", "meaning": meaning } });
    let proposed = fixture.request(fixture.near, ADA, ("POST", CHANGES), &proposal).await;
    proposed.ok()["change_id"].as_str().unwrap().to_owned()
}

/// Asserts that neither an unauthorized caller nor the proposer can approve a proposal, then
/// approves it through a different follower.
async fn approve(fixture: &Fixture, list: &str, id: &str) {
    let path = format!("{list}/{id}/approve");
    let route = ("POST", path.as_str());
    let nothing = json!(null);
    fixture.assert_forbidden(fixture.far, MAILER, route, &nothing).await;
    let alone = fixture.request(fixture.far, ADA, route, &nothing);
    fixture.unchanged(alone).await.assert_rejected(409, "SECOND_PRINCIPAL_REQUIRED");
    let done = fixture.request(fixture.far, BOB, route, &nothing).await.ok();
    assert!(done["event_id"].is_string(), "{done}");
}
