//! Generates a golden data directory with a small number of events of many kinds.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use refrain::node::auth::Permission;
use refrain_formats::site_audit::{SiteAudit, Verdict};
use serde_json::{Value, json};
use test_support::{
    Node, TEST_TIMEOUT, binary, builders::request_id, eventually, expect, http::send, principal,
    token_key,
};

use super::expected::{Exchange, Expected, call, cluster};
use super::until_ready;

/// Principal with all permissions that acts as the proposer.
pub const ADA: &str = "ada";
/// Principal with all permissions that acts as the approver.
const BOB: &str = "bob";

/// Number of rows per imported list. This is enough to fill a journal bundle (256 events).
const ROWS: usize = 300;

/// The registry's schema version after the fixture's purposes have been added.
const SCHEMA: u32 = 5;

/// Minimum number of snapshots to trigger.
const SNAPSHOTS: usize = 2;

/// Namespace and name of each person to query. The list covers people with stated preferences,
/// people from imported lists, and one unknown person.
const PEOPLE: [(&str, &str); 22] = [
    ("default", "bea"),
    ("default", "eve"),
    ("default", "ida"),
    ("default", "ruth"),
    ("default", "mary"),
    ("default", "row0"),
    ("default", "row299"),
    ("default", "nobody"),
    ("shop", "eve"),
    ("shop", "row299"),
    ("club", "grace"),
    ("club", "eve"),
    ("club", "account-of-grace"),
    ("default", "lena"),
    ("default", "noor"),
    ("default", "olga"),
    ("default", "uma"),
    ("default", "zoe"),
    ("default", "kim"),
    ("default", "liv"),
    ("brand", "lena"),
    ("brand", "noor"),
];

/// Purposes to check for each person.
const PURPOSES: [&str; 9] = [
    "marketing.email",
    "marketing.post",
    "research",
    "sale",
    "profiling",
    "service.recall",
    "no.such",
    "letters",
    "studies",
];

/// Populates a data directory under `dir`, stops the node, and returns the behavior that later
/// versions must preserve.
pub async fn generate(dir: &Path) -> Expected {
    let key = token_key(dir);
    let settings = dir.join("refrain.toml");
    fs::write(&settings, principals()).unwrap();
    let settings = settings.display().to_string();
    // Use a low threshold so that a few hundred writes trigger a snapshot.
    let args = ["--config", &settings, "--snapshot-log-bytes=65536", "--erasure-period-minutes=0"];
    let mut node = Node::start(&dir.join("node"), &key, &args).await;
    until_ready(&node).await;
    let generator = Generator { node: &node };
    generator.populate_registry().await;
    let first = generator.record_preferences().await;
    generator.import_rows("marketing.email", "default");
    generator.import_complete("kim@example.com");
    generator.fill_log().await;
    generator.erase_row().await;
    generator.add_approvals_and_overrides().await;
    let link = generator.write_after_snapshot().await;
    let audit = SiteAudit {
        name: "shop.example",
        verdict: Verdict::Fail,
        summary: "1 tracker ran for visitors who had opted out.",
        finished_at: None,
        age_ms: 0,
        max_age_ms: 86_400_000,
    };
    let client = super::expected::client(&node);
    client.report_connector(audit.to_status()).await.unwrap();
    let exchanges = generator.record_queries(&link).await;
    let expected = Expected::capture(&node, exchanges, first).await;
    assert!(node.terminate().await.success());
    expected
}

/// Returns a config file with two principals, each of which uses its name as its access token.
fn principals() -> String {
    let one = |name| principal(name, &Permission::ALL);
    format!("# Two principals, each with its name for a token.\n{}{}", one(ADA), one(BOB))
}

fn email_identifiers(address: &str) -> Value {
    json!([{ "type": "email", "value": address }])
}

fn preferences_body(identifiers: &Value, preferences: &Value) -> Value {
    let evidence = json!({ "statement": "ticked the box", "ip_address": "192.0.2.7" });
    let with_evidence = preferences.to_string().contains("\"in\"");
    let mut preferences_body = json!({ "identifiers": identifiers, "preferences": preferences });
    preferences_body["schema_version"] = json!(SCHEMA);
    if with_evidence {
        preferences_body["evidence"] = evidence;
    }
    preferences_body
}

fn stamp_request() -> Value {
    let ida = email_identifiers("ida@example.com");
    json!({ "identifiers": ida, "purpose": "profiling", "want_stamp": true })
}

struct Generator<'a> {
    node: &'a Node,
}

impl Generator<'_> {
    /// Sends a request as the given principal and asserts that it succeeds.
    async fn call_as(&self, principal: &str, route: (&str, &str), body: &Value) -> Value {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let gpc = [("sec-gpc", "1")];
        call(self.node, principal, route, &gpc, &body).await.ok()
    }

    async fn set(&self, namespace: &str, identifiers: Value, preferences: Value) {
        let path = format!("/v1/{namespace}/preferences");
        let body = preferences_body(&identifiers, &preferences);
        self.call_as(ADA, ("PATCH", &path), &body).await;
    }

    async fn populate_registry(&self) {
        let everything = json!({ "gpc_purposes": ["*"] });
        self.call_as(ADA, ("PUT", "/admin/v1/namespaces/shop"), &everything).await;
        let more = json!({ "gpc_purposes": ["sale", "sharing", "advertising"] });
        self.call_as(ADA, ("PUT", "/admin/v1/namespaces/club"), &more).await;
        for (name, default_deny) in [("marketing.post", true), ("research", true)] {
            let path = format!("/admin/v1/purposes/{name}");
            let mut meaning = json!({ "default_deny": default_deny, "essential": false });
            meaning["description"] = json!("Of the story");
            self.call_as(ADA, ("PUT", &path), &meaning).await;
        }
        let mut letters = json!({ "default_deny": false, "essential": false });
        letters["regions"] = json!([{ "region": "EU", "deny": true }]);
        letters["also_denied_by"] = json!(["marketing.post"]);
        letters["consent_text"] = json!("2026-01");
        self.call_as(ADA, ("PUT", "/admin/v1/purposes/letters"), &letters).await;
        // Adding an essential purpose requires two-person approval.
        let meaning = json!({ "description": "Recalls", "default_deny": false, "essential": true });
        let body = json!({ "purpose": { "name": "service.recall", "meaning": meaning } });
        self.propose_and_approve("/admin/v1/changes", "change_id", &body).await;
    }

    /// Proposes a change as `ADA`, approves it as `BOB`, and returns its ID.
    async fn propose_and_approve(&self, list: &str, id: &str, body: &Value) -> String {
        let proposed = self.call_as(ADA, ("POST", list), body).await;
        let id = proposed[id].as_str().unwrap().to_owned();
        let approve = format!("{list}/{id}/approve");
        self.call_as(BOB, ("POST", &approve), &json!(null)).await;
        id
    }

    /// Records preferences for several people. Returns the first write, including its request ID.
    async fn record_preferences(&self) -> Exchange {
        let out = preferences_body(
            &email_identifiers("eve@example.com"),
            &json!({ "marketing": "out", "sale": "out" }),
        );
        let id = request_id();
        let named = [("idempotency-key", id.as_str())];
        let first =
            Exchange::record(self.node, ("PATCH", "/v1/default/preferences"), &named, out).await;
        assert_eq!(first.answer()["changed"], true, "{first:?}");
        // Eve opts in to a child purpose and then opts out of it again.
        self.set(
            "default",
            email_identifiers("eve@example.com"),
            json!({ "marketing.email": "in", "sharing": "out" }),
        )
        .await;
        self.set(
            "default",
            email_identifiers("eve@example.com"),
            json!({ "marketing.email": "out" }),
        )
        .await;
        self.set(
            "default",
            email_identifiers("ida@example.com"),
            json!({ "profiling": "in", "marketing.post": "in" }),
        )
        .await;
        self.set("default", email_identifiers("ruth@example.com"), json!({ "*": "out" })).await;
        self.set("shop", email_identifiers("eve@example.com"), json!({ "analytics": "out" })).await;
        let both = json!([
            { "type": "email", "value": "grace@example.com" },
            { "type": "phone", "value": "+49 30 901820-4711" },
        ]);
        self.set("club", both, json!({ "research": "in", "advertising": "out" })).await;
        let visitor = json!({ "identifiers": [{ "type": "device", "value": "a-visitor" }] });
        self.call_as(ADA, ("POST", "/v1/shop/signals"), &visitor).await;
        first
    }

    fn import_rows(&self, purpose: &str, namespace: &str) {
        let list = self.node.data.with_extension("csv");
        let rows = (0..ROWS).map(|n| format!("row{n}@example.com\n"));
        fs::write(&list, format!("email\n{}", rows.collect::<String>())).unwrap();
        self.run_import(&list, &["--purpose", purpose, "--namespace", namespace]);
    }

    /// Imports a complete export of a list with one address.
    fn import_complete(&self, address: &str) {
        let list = self.node.data.with_file_name("complete.csv");
        fs::write(&list, format!("email\n{address}\n")).unwrap();
        self.run_import(&list, &["--purpose", "marketing.email", "--list", "esp", "--complete"]);
    }

    fn run_import(&self, list: &Path, args: &[&str]) {
        let import = Command::new(binary())
            .arg("import")
            .arg(list)
            .args(args)
            .env("REFRAIN_ENDPOINT", format!("http://{}", self.node.client))
            .env("REFRAIN_TOKEN", ADA)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        expect(&import, 0);
    }

    /// Sends no-op writes until the node has taken snapshots and purged its log.
    async fn fill_log(&self) {
        let out = preferences_body(&email_identifiers("ruth@example.com"), &json!({ "*": "out" }));
        let started = Instant::now();
        let mut snapshots = BTreeSet::new();
        let (mut longest, mut purged) = (0, false);
        while snapshots.len() < SNAPSHOTS || !purged {
            // Concurrent writes would share a log entry.
            for _ in 0..50 {
                self.call_as(ADA, ("PATCH", "/v1/default/preferences"), &out).await;
            }
            // The directory does not exist until the first snapshot.
            let made = fs::read_dir(self.node.data.join("snapshots"));
            for one in made.into_iter().flatten() {
                snapshots.insert(one.unwrap().file_name());
            }
            let bytes = cluster(self.node).1["log_bytes"].as_u64().unwrap();
            purged |= bytes < longest;
            longest = longest.max(bytes);
            assert!(started.elapsed() < TEST_TIMEOUT, "{snapshots:?}, {longest}");
        }
    }

    /// Erases a person whose event is in a full bundle, and waits for its removal.
    async fn erase_row(&self) {
        let body = json!({ "identifiers": email_identifiers("row0@example.com") });
        self.call_as(ADA, ("POST", "/v1/default/people:erase"), &body).await;
        let is_removed =
            || std::future::ready(self.node.data.join("removal").exists().then_some(()));
        test_support::eventually("the event is removed", is_removed).await;
    }

    async fn add_approvals_and_overrides(&self) {
        for purpose in ["marketing.post", "research"] {
            let floor = json!({ "purpose": purpose, "version": SCHEMA });
            self.call_as(ADA, ("PUT", "/admin/v1/schema-floors"), &floor).await;
        }
        let lower = json!({ "floor": { "purpose": "research", "version": 1 } });
        self.propose_and_approve("/admin/v1/changes", "change_id", &lower).await;
        // Leave one proposal pending and withdraw another.
        let meaning = json!({ "default_deny": false, "essential": false });
        let wider = json!({ "purpose": { "name": "ai_training", "meaning": meaning } });
        self.call_as(ADA, ("POST", "/admin/v1/changes"), &wider).await;
        let wider = json!({ "purpose": { "name": "profiling", "meaning": meaning } });
        let proposed = self.call_as(ADA, ("POST", "/admin/v1/changes"), &wider).await;
        let withdraw =
            format!("/admin/v1/changes/{}/withdraw", proposed["change_id"].as_str().unwrap());
        self.call_as(BOB, ("POST", &withdraw), &json!(null)).await;
        // Activate one override and revoke it, so that the fixture does not depend on the clock.
        // Leave a second override unapproved.
        let end = SystemTime::now() + Duration::from_secs(3_600);
        let lift = json!({
            "scope": { "namespace": "default", "purposes": ["sale"], "services": ["recall"] },
            "reason": "a recall of a dangerous toy",
            "expires_at": prost_types::Timestamp::from(end).to_string(),
        });
        let overrides = "/admin/v1/overrides";
        let id = self.propose_and_approve(overrides, "override_id", &lift).await;
        let mut request =
            json!({ "identifiers": email_identifiers("ruth@example.com"), "purpose": "sale" });
        request["service"] = json!("recall");
        let lifted = self.call_as(BOB, ("POST", "/v1/default/check"), &request).await;
        assert_eq!(lifted["override_id"], id, "{lifted}");
        let revoke = format!("{overrides}/{id}/revoke");
        self.call_as(BOB, ("POST", &revoke), &json!(null)).await;
        self.call_as(BOB, ("POST", overrides), &lift).await;
    }

    /// Adds the events that follow the last snapshot. Returns a one-click unsubscribe link.
    async fn write_after_snapshot(&self) -> String {
        // Retry until the node has generated a stamp signing key.
        let check = ("POST", "/v1/default/check");
        while self.call_as(ADA, check, &stamp_request()).await["stamp"].is_null() {}
        let body = json!({
            "identifiers": email_identifiers("ida@example.com"),
            "purposes": ["marketing.email"]
        });
        let made = self.call_as(ADA, ("POST", "/v1/default/links"), &body).await;
        let link = made["path"].as_str().unwrap().to_owned();
        let form = [("content-type", "application/x-www-form-urlencoded")];
        let body = "List-Unsubscribe=One-Click";
        let response = send(self.node, "POST", &link, &form, body).await;
        assert_eq!(response.status, 200, "{response:?}");
        self.set(
            "default",
            email_identifiers("mary@example.com"),
            json!({ "marketing": "in", "sale": "out" }),
        )
        .await;
        let mut by_letter = preferences_body(
            &email_identifiers("mary@example.com"),
            &json!({ "analytics": "out" }),
        );
        by_letter["signal"] = json!("operator");
        by_letter["channel"] = json!("letter");
        by_letter["reference"] = json!("SUP-1");
        self.call_as(ADA, ("PATCH", "/v1/default/preferences"), &by_letter).await;
        // Two accounts share a phone number.
        for account in ["1", "2"] {
            let identifiers = json!([
                { "type": "account", "value": account },
                { "type": "phone", "value": "+12025550177" }
            ]);
            self.set("default", identifiers, json!({ "sale": "out" })).await;
        }
        self.add_consents().await;
        self.add_bounce_and_marks().await;
        self.import_and_undo().await;
        self.import_complete("liv@example.com");
        self.write_batch().await;
        // Write enough events after the snapshot to fill a journal bundle (256 events). On restart,
        // the node then has to rebuild that bundle, including its evidence.
        self.import_rows("sale", "shop");
        link
    }

    /// Sends a batch, so that a log entry has several commands. One item is rejected.
    async fn write_batch(&self) {
        let change = |address, preferences| json!({ "change": preferences_body(&email_identifiers(address), &preferences) });
        let link = json!({ "link": { "identifiers": [
            { "type": "email", "value": "pia@example.com" },
            { "type": "account", "value": "3" },
        ] } });
        let mut items = [
            change("kim@example.com", json!({ "sale": "out" })),
            change("tom@example.com", json!({ "no.such": "out" })),
            change("liv@example.com", json!({ "profiling": "in" })),
            link,
        ];
        for item in &mut items {
            item["request_id"] = json!(request_id());
        }
        let body = json!({ "items": items });
        let response = self.call_as(ADA, ("POST", "/v1/default/batch-write"), &body).await;
        let results = response["results"].as_array().unwrap().iter();
        let failed: Vec<_> = results.map(|result| result["error"].is_object()).collect();
        assert_eq!(failed, [false, true, false, false], "{response}");
    }

    /// Adds a bounce, a pending resubscription, a placeholder and a shared number.
    async fn add_bounce_and_marks(&self) {
        let list = self.node.data.with_file_name("bounces.csv");
        fs::write(&list, "email,status\nbea@example.com,bounced\n").unwrap();
        self.run_import(&list, &["--purpose", "marketing.email"]);
        let again = json!({ "marketing.email": "in" });
        let mut again = preferences_body(&email_identifiers("eve@example.com"), &again);
        again["confirm"] = json!(true);
        self.call_as(ADA, ("PATCH", "/v1/default/preferences"), &again).await;
        let placeholder = json!({ "mark": {
            "namespace": "default",
            "identifiers": email_identifiers("none@example.com"),
            "mark": "placeholder",
        } });
        let separation = json!({ "unlink_with_options": {
            "namespace": "default",
            "identifiers": [{ "type": "account", "value": "1" }],
            "together": true,
        } });
        for change in [placeholder, separation] {
            self.propose_and_approve("/admin/v1/changes", "change_id", &change).await;
        }
    }

    /// Imports a list and undoes the import. One person on the list also opts out directly.
    async fn import_and_undo(&self) {
        let list = self.node.data.with_file_name("wrong.csv");
        let phone = "+1 202 555 0101";
        fs::write(&list, format!("email,phone\nzoe@example.com,{phone}\numa@example.com,\n"))
            .unwrap();
        let import_id = request_id();
        self.run_import(&list, &["--purpose", "sale", "--import-id", &import_id]);
        self.set("default", email_identifiers("uma@example.com"), json!({ "sale": "out" })).await;
        let undo = json!({ "undo_import": { "namespace": "default", "import_id": import_id } });
        self.propose_and_approve("/admin/v1/changes", "change_id", &undo).await;
        let zoe =
            json!({ "identifiers": [{ "type": "phone", "value": phone }], "purpose": "sale" });
        let check = ("POST", "/v1/default/check");
        eventually("the import is undone", || async {
            (self.call_as(ADA, check, &zoe).await["decision"] == "allow").then_some(())
        })
        .await;
    }

    /// Adds consents with conditions, linked identifiers, a child namespace and a renamed purpose.
    async fn add_consents(&self) {
        let add_consents = [
            ("lena", json!({ "consent_text": "2026-01", "region": "FR" })),
            // This consent has expired.
            (
                "olga",
                json!({
                    "consent_text": "2026-01",
                    "valid_for_days": 1,
                    "expressed_at": "2026-01-31T12:00:00Z"
                }),
            ),
            ("noor", json!({ "consent_text": "2026-01", "confirm": true })),
        ];
        for (name, more) in add_consents {
            let identifiers = email_identifiers(&format!("{name}@example.com"));
            let mut preferences_body = preferences_body(&identifiers, &json!({ "letters": "in" }));
            preferences_body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            self.call_as(ADA, ("PATCH", "/v1/default/preferences"), &preferences_body).await;
        }
        let linked = json!({ "identifiers": [
            { "type": "email", "value": "grace@example.com" },
            { "type": "email", "value": "account-of-grace@example.com" },
        ] });
        self.call_as(ADA, ("POST", "/v1/club/identifiers:link"), &linked).await;
        for (name, settings) in [
            (
                "company",
                json!({
                    "linked_types": ["email", "phone", "account", "card"],
                    "identifier_types": ["email", "phone", "account", "card"],
                    "type_aliases": ["account_id=account"],
                }),
            ),
            ("brand", json!({ "parent": "company", "ask_again_after_days": 30 })),
        ] {
            let path = format!("/admin/v1/namespaces/{name}");
            self.call_as(ADA, ("PUT", &path), &settings).await;
        }
        self.set("company", email_identifiers("lena@example.com"), json!({ "sale": "out" })).await;
        let with_tv = json!({ "identifiers": [
            { "type": "email", "value": "lena@example.com" },
            { "type": "ctv", "value": "living-room" },
        ] });
        self.call_as(ADA, ("POST", "/v1/brand/identifiers:link"), &with_tv).await;
        self.set("brand", email_identifiers("lena@example.com"), json!({ "advertising": "out" }))
            .await;
        let renamed = json!({ "new_name": "studies" });
        self.call_as(ADA, ("POST", "/admin/v1/purposes/research/rename"), &renamed).await;
    }

    /// Records the read-only requests for `expected.json`. Pending changes are not queried because
    /// they expire, but the state hash covers them.
    async fn record_queries(&self, link: &str) -> Vec<Exchange> {
        let mut exchanges = Vec::new();
        let get =
            async |path: &str| Exchange::record(self.node, ("GET", path), &[], json!(null)).await;
        for path in [
            "/admin/v1/namespaces",
            "/admin/v1/purposes",
            "/admin/v1/schema-floors",
            "/.well-known/jwks.json",
            link,
        ] {
            exchanges.push(get(path).await);
        }
        for (namespace, name) in PEOPLE {
            let identifiers = email_identifiers(&format!("{name}@example.com"));
            let post = async |route: &str, body: Value| {
                let path = format!("/v1/{namespace}/{route}");
                Exchange::record(self.node, ("POST", &path), &[], body).await
            };
            let about = json!({ "identifiers": identifiers });
            let tokens = post("tokens", about.clone()).await;
            let token = tokens.answer()["tokens"][0]["token"].clone();
            let subject = format!("/v1/{namespace}/subjects/{}", token.as_str().unwrap());
            exchanges.push(tokens);
            exchanges.push(post("preferences:query", about).await);
            exchanges.push(get(&format!("{subject}/events?type=email")).await);
            let items = PURPOSES.map(|purpose| {
                let mut item = json!({ "purpose": purpose, "schema_version": SCHEMA });
                item["identifiers"] = identifiers.clone();
                item["service"] = json!("recall");
                item
            });
            exchanges.push(post("batch-check", json!({ "items": items })).await);
        }
        let mut old = json!({
            "identifiers": email_identifiers("ida@example.com"),
            "purpose": "marketing.post"
        });
        let check = ("POST", "/v1/default/check");
        for version in [0, SCHEMA, SCHEMA + 1] {
            old["schema_version"] = json!(version);
            exchanges.push(Exchange::record(self.node, check, &[], old.clone()).await);
        }
        // Later versions must sign stamps with the same key.
        exchanges.push(Exchange::record(self.node, check, &[], stamp_request()).await);
        exchanges
    }
}
