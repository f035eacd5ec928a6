//! Creates the data folder to save: few events, of many kinds.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use futures::future::join_all;
use refrain::node::admission::Permission;
use serde_json::{Value, json};

use super::expected::{Asked, Expected, call, cluster};
use super::until_ready;
use crate::support::{Node, PATIENCE, REFRAIN, eventually, expect, principal, token_key};

/// Has all permissions, and proposes.
pub const ADA: &str = "ada";
/// Has all permissions too, and approves.
const BOB: &str = "bob";

/// The rows of each imported list: enough to fill one more bundle of the journal.
const ROWS: usize = 300;

/// The registry's schema version after the story's purposes were added.
const SCHEMA: u32 = 5;

/// How many snapshots have to be made.
const SNAPSHOTS: usize = 2;

/// The people in the questions: those with preferences, some from lists, and one who is unknown.
const PEOPLE: [(&str, &str); 19] = [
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
    ("brand", "lena"),
    ("brand", "noor"),
];

/// The purposes in the questions.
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

/// Creates all events in `folder`, stops the node, and returns what must hold from now on.
pub async fn happens(folder: &Path) -> Expected {
    let key = token_key(folder);
    let settings = folder.join("refrain.toml");
    fs::write(&settings, principals()).unwrap();
    let settings = settings.display().to_string();
    // Small, so that a few hundred writes make a snapshot.
    let args = ["--config", &settings, "--snapshot-log-bytes", "65536"];
    let mut node = Node::start(&folder.join("node"), &key, &args).await;
    until_ready(&node).await;
    let story = Story { node: &node };
    story.registers().await;
    let first = story.people_say().await;
    story.imports("marketing.email", "default");
    story.fills_the_log().await;
    story.is_governed().await;
    let link = story.goes_on().await;
    let asked = story.asks(&link).await;
    let expected = Expected::now(&node, asked, first).await;
    assert!(node.terminate().await.success());
    expected
}

/// Settings with two principals, whose names are their tokens.
fn principals() -> String {
    let one = |name| principal(name, &Permission::ALL);
    format!(
        "# Two principals, each with its name for a token.\n{}{}",
        one(ADA),
        one(BOB)
    )
}

fn who(address: &str) -> Value {
    json!([{ "type": "email", "value": address }])
}

fn wish(identifiers: &Value, preferences: &Value) -> Value {
    let evidence = json!({ "statement": "ticked the box", "ip_address": "192.0.2.7" });
    let with_evidence = preferences.to_string().contains("\"in\"");
    let mut wish = json!({ "identifiers": identifiers, "preferences": preferences });
    wish["schema_version"] = json!(SCHEMA);
    if with_evidence {
        wish["evidence"] = evidence;
    }
    wish
}

fn stamped() -> Value {
    let ida = who("ida@example.com");
    json!({ "identifiers": ida, "purpose": "profiling", "want_stamp": true })
}

struct Story<'a> {
    node: &'a Node,
}

impl Story<'_> {
    /// Calls a route as this principal; the call must succeed.
    async fn by(&self, who: &str, route: (&str, &str), body: &Value) -> Value {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let gpc = [("sec-gpc", "1")];
        call(self.node, who, route, &gpc, &body).await.ok()
    }

    async fn set(&self, namespace: &str, identifiers: Value, preferences: Value) {
        let path = format!("/v1/{namespace}/preferences");
        let body = wish(&identifiers, &preferences);
        self.by(ADA, ("PATCH", &path), &body).await;
    }

    async fn registers(&self) {
        let everything = json!({ "gpc_purposes": ["*"] });
        self.by(ADA, ("PUT", "/admin/v1/namespaces/shop"), &everything)
            .await;
        let more = json!({ "gpc_purposes": ["sale", "sharing", "advertising"] });
        self.by(ADA, ("PUT", "/admin/v1/namespaces/club"), &more)
            .await;
        for (name, default_deny) in [("marketing.post", true), ("research", true)] {
            let path = format!("/admin/v1/purposes/{name}");
            let mut meaning = json!({ "default_deny": default_deny, "essential": false });
            meaning["description"] = json!("Of the story");
            self.by(ADA, ("PUT", &path), &meaning).await;
        }
        let mut letters = json!({ "default_deny": false, "essential": false });
        letters["regions"] = json!([{ "region": "EU", "deny": true }]);
        letters["also_denied_by"] = json!(["marketing.post"]);
        letters["consent_text"] = json!("2026-01");
        self.by(ADA, ("PUT", "/admin/v1/purposes/letters"), &letters)
            .await;
        // An essential purpose needs two principals.
        let meaning = json!({ "description": "Recalls", "default_deny": false, "essential": true });
        let wish = json!({ "purpose": { "name": "service.recall", "meaning": meaning } });
        self.by_both("/admin/v1/changes", "change_id", &wish).await;
    }

    /// One principal proposes something, the other approves it; returns its id.
    async fn by_both(&self, list: &str, id: &str, wish: &Value) -> String {
        let proposed = self.by(ADA, ("POST", list), wish).await;
        let id = proposed[id].as_str().unwrap().to_owned();
        let approve = format!("{list}/{id}/approve");
        self.by(BOB, ("POST", &approve), &json!(null)).await;
        id
    }

    /// Returns the first change, with its request id.
    async fn people_say(&self) -> Asked {
        let out = wish(
            &who("eve@example.com"),
            &json!({ "marketing": "out", "sale": "out" }),
        );
        let id = uuid::Uuid::now_v7().to_string();
        let named = [("idempotency-key", id.as_str())];
        let first = Asked::of(self.node, ("PATCH", "/v1/default/preferences"), &named, out).await;
        assert_eq!(first.answer()["changed"], true, "{first:?}");
        // Eve opts in to a part of it, and out again.
        self.set(
            "default",
            who("eve@example.com"),
            json!({ "marketing.email": "in", "sharing": "out" }),
        )
        .await;
        self.set(
            "default",
            who("eve@example.com"),
            json!({ "marketing.email": "out" }),
        )
        .await;
        self.set(
            "default",
            who("ida@example.com"),
            json!({ "profiling": "in", "marketing.post": "in" }),
        )
        .await;
        self.set("default", who("ruth@example.com"), json!({ "*": "out" }))
            .await;
        self.set(
            "shop",
            who("eve@example.com"),
            json!({ "analytics": "out" }),
        )
        .await;
        let both = json!([
            { "type": "email", "value": "grace@example.com" },
            { "type": "phone", "value": "+49 30 901820-4711" },
        ]);
        self.set(
            "club",
            both,
            json!({ "research": "in", "advertising": "out" }),
        )
        .await;
        let visitor = json!({ "identifiers": [{ "type": "device", "value": "a-visitor" }] });
        self.by(ADA, ("POST", "/v1/shop/signals"), &visitor).await;
        first
    }

    fn imports(&self, purpose: &str, namespace: &str) {
        let list = self.node.data.with_extension("csv");
        let rows = (0..ROWS).map(|n| format!("row{n}@example.com\n"));
        fs::write(&list, format!("email\n{}", rows.collect::<String>())).unwrap();
        self.imported(&list, &["--purpose", purpose, "--namespace", namespace]);
    }

    fn imported(&self, list: &Path, args: &[&str]) {
        let import = Command::new(REFRAIN)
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

    /// Sends requests that change nothing, until snapshots were made and the log was purged.
    async fn fills_the_log(&self) {
        let out = wish(&who("ruth@example.com"), &json!({ "*": "out" }));
        let began = Instant::now();
        let mut snapshots = BTreeSet::new();
        let (mut longest, mut purged) = (0, false);
        while snapshots.len() < SNAPSHOTS || !purged {
            let many = (0..50).map(|_| self.by(ADA, ("PATCH", "/v1/default/preferences"), &out));
            join_all(many).await;
            // The folder is created with the first snapshot.
            let made = fs::read_dir(self.node.data.join("snapshots"));
            for one in made.into_iter().flatten() {
                snapshots.insert(one.unwrap().file_name());
            }
            let bytes = cluster(self.node).1["log_bytes"].as_u64().unwrap();
            purged |= bytes < longest;
            longest = longest.max(bytes);
            assert!(began.elapsed() < PATIENCE, "{snapshots:?}, {longest}");
        }
    }

    async fn is_governed(&self) {
        for purpose in ["marketing.post", "research"] {
            let floor = json!({ "purpose": purpose, "version": SCHEMA });
            self.by(ADA, ("PUT", "/admin/v1/schema-floors"), &floor)
                .await;
        }
        let lower = json!({ "floor": { "purpose": "research", "version": 1 } });
        self.by_both("/admin/v1/changes", "change_id", &lower).await;
        // One stays pending, one is withdrawn.
        let meaning = json!({ "default_deny": false, "essential": false });
        let wider = json!({ "purpose": { "name": "ai_training", "meaning": meaning } });
        self.by(ADA, ("POST", "/admin/v1/changes"), &wider).await;
        let wider = json!({ "purpose": { "name": "profiling", "meaning": meaning } });
        let proposed = self.by(ADA, ("POST", "/admin/v1/changes"), &wider).await;
        let withdraw = format!(
            "/admin/v1/changes/{}/withdraw",
            proposed["change_id"].as_str().unwrap()
        );
        self.by(BOB, ("POST", &withdraw), &json!(null)).await;
        // One override that was active and is revoked, so that no clock matters; and one that stays proposed.
        let end = SystemTime::now() + Duration::from_secs(3_600);
        let lift = json!({
            "scope": { "namespace": "default", "purposes": ["sale"], "services": ["recall"] },
            "reason": "a recall of a dangerous toy",
            "expires_at": prost_types::Timestamp::from(end).to_string(),
        });
        let overrides = "/admin/v1/overrides";
        let id = self.by_both(overrides, "override_id", &lift).await;
        let mut question = json!({ "identifiers": who("ruth@example.com"), "purpose": "sale" });
        question["service"] = json!("recall");
        let lifted = self.by(BOB, ("POST", "/v1/default/check"), &question).await;
        assert_eq!(lifted["override_id"], id, "{lifted}");
        let revoke = format!("{overrides}/{id}/revoke");
        self.by(BOB, ("POST", &revoke), &json!(null)).await;
        self.by(BOB, ("POST", overrides), &lift).await;
    }

    /// Events after the last snapshot. Returns a one-click link.
    async fn goes_on(&self) -> String {
        // Repeated until the node has made a key.
        let check = ("POST", "/v1/default/check");
        while self.by(ADA, check, &stamped()).await["stamp"].is_null() {}
        let wish =
            json!({ "identifiers": who("ida@example.com"), "purposes": ["marketing.email"] });
        let made = self.by(ADA, ("POST", "/v1/default/links"), &wish).await;
        let link = made["path"].as_str().unwrap().to_owned();
        let form = [("content-type", "application/x-www-form-urlencoded")];
        let node = &self.node.client;
        let body = "List-Unsubscribe=One-Click";
        let calls = crate::http::Calls::default();
        let obeyed = calls.call(node, "POST", &link, &form, body).await;
        assert_eq!(obeyed.status, 200, "{obeyed:?}");
        self.set(
            "default",
            who("mary@example.com"),
            json!({ "marketing": "in", "sale": "out" }),
        )
        .await;
        self.consents().await;
        self.undoes_an_import().await;
        // Fills a bundle of the journal with events since the snapshot, evidence included: a restart has to rebuild it.
        self.imports("sale", "shop");
        link
    }

    /// Somebody stood on a wrong list, and says no herself too.
    async fn undoes_an_import(&self) {
        let list = self.node.data.with_file_name("wrong.csv");
        let phone = "+1 202 555 0101";
        fs::write(
            &list,
            format!("email,phone\nzoe@example.com,{phone}\numa@example.com,\n"),
        )
        .unwrap();
        let import_id = uuid::Uuid::now_v7().to_string();
        self.imported(&list, &["--purpose", "sale", "--import-id", &import_id]);
        self.set("default", who("uma@example.com"), json!({ "sale": "out" }))
            .await;
        let undo = json!({ "undo_import": { "namespace": "default", "import_id": import_id } });
        self.by_both("/admin/v1/changes", "change_id", &undo).await;
        let zoe =
            json!({ "identifiers": [{ "type": "phone", "value": phone }], "purpose": "sale" });
        let check = ("POST", "/v1/default/check");
        eventually("the import is undone", || async {
            (self.by(ADA, check, &zoe).await["decision"] == "allow").then_some(())
        })
        .await;
    }

    /// What consents are bound to, who belongs together, and what is called otherwise.
    async fn consents(&self) {
        let consents = [
            ("lena", json!({ "consent_text": "2026-01", "region": "FR" })),
            // It has ended.
            (
                "olga",
                json!({ "consent_text": "2026-01", "valid_for_days": 1, "expressed_at": "2026-01-31T12:00:00Z" }),
            ),
            (
                "noor",
                json!({ "consent_text": "2026-01", "confirm": true }),
            ),
        ];
        for (name, more) in consents {
            let who = who(&format!("{name}@example.com"));
            let mut wish = wish(&who, &json!({ "letters": "in" }));
            wish.as_object_mut()
                .unwrap()
                .extend(more.as_object().unwrap().clone());
            self.by(ADA, ("PATCH", "/v1/default/preferences"), &wish)
                .await;
        }
        let linked = json!({ "identifiers": [
            { "type": "email", "value": "grace@example.com" },
            { "type": "email", "value": "account-of-grace@example.com" },
        ] });
        self.by(ADA, ("POST", "/v1/club/identifiers:link"), &linked)
            .await;
        for (name, settings) in [
            (
                "company",
                json!({ "linked_types": ["email", "phone", "account", "card"] }),
            ),
            (
                "brand",
                json!({ "parent": "company", "ask_again_after_days": 30 }),
            ),
        ] {
            let path = format!("/admin/v1/namespaces/{name}");
            self.by(ADA, ("PUT", &path), &settings).await;
        }
        self.set("company", who("lena@example.com"), json!({ "sale": "out" }))
            .await;
        let renamed = json!({ "new_name": "studies" });
        self.by(
            ADA,
            ("POST", "/admin/v1/purposes/research/rename"),
            &renamed,
        )
        .await;
    }

    /// Pending changes are left out, because they expire; the state's hash covers them.
    async fn asks(&self, link: &str) -> Vec<Asked> {
        let mut asked = Vec::new();
        let get = async |path: &str| Asked::of(self.node, ("GET", path), &[], json!(null)).await;
        for path in [
            "/admin/v1/namespaces",
            "/admin/v1/purposes",
            "/admin/v1/schema-floors",
            "/.well-known/jwks.json",
            link,
        ] {
            asked.push(get(path).await);
        }
        for (namespace, name) in PEOPLE {
            let identifiers = who(&format!("{name}@example.com"));
            let post = async |route: &str, body: Value| {
                let path = format!("/v1/{namespace}/{route}");
                Asked::of(self.node, ("POST", &path), &[], body).await
            };
            let about = json!({ "identifiers": identifiers });
            let tokens = post("tokens", about.clone()).await;
            let token = tokens.answer()["tokens"][0]["token"].clone();
            let subject = format!("/v1/{namespace}/subjects/{}", token.as_str().unwrap());
            asked.push(tokens);
            asked.push(post("preferences:query", about).await);
            asked.push(get(&format!("{subject}/events?type=email")).await);
            let items = PURPOSES.map(|purpose| {
                let mut item = json!({ "purpose": purpose, "schema_version": SCHEMA });
                item["identifiers"] = identifiers.clone();
                item["service"] = json!("recall");
                item
            });
            asked.push(post("batch-check", json!({ "items": items })).await);
        }
        let mut old = json!({ "identifiers": who("ida@example.com"), "purpose": "marketing.post" });
        let check = ("POST", "/v1/default/check");
        for version in [0, SCHEMA, SCHEMA + 1] {
            old["schema_version"] = json!(version);
            asked.push(Asked::of(self.node, check, &[], old.clone()).await);
        }
        // The node still has the key that signed it.
        asked.push(Asked::of(self.node, check, &[], stamped()).await);
        asked
    }
}
