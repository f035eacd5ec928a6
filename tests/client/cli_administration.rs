//! CLI commands for schema floors, services, two-person approval and overrides.

use refrain::proto::v1::{NamespaceSettings, ServiceCount, ServiceSeen, Sibling};
use serde_json::Value;
use test_support::assert_contains;
use tonic::Code;

use super::{
    cli::{json, run, status, stderr, stdout},
    fake::{Fake, Fault, error_status, noon},
};

/// Runs a command, asserts that it succeeds, and returns its JSON output.
fn run_json(node: &Fake, line: &str) -> Value {
    let output = run(node, &format!("{line} --output json"));
    assert_eq!(status(&output), 0, "{line}: {}", stderr(&output));
    json(&output.stdout)
}

/// Runs a command, asserts that it succeeds, and returns its text output.
fn run_text(node: &Fake, line: &str) -> String {
    let output = run(node, line);
    assert_eq!(status(&output), 0, "{line}: {}", stderr(&output));
    stdout(&output)
}

fn service_seen(service: &str, schema_version: u32) -> ServiceSeen {
    ServiceSeen {
        service: service.to_owned(),
        schema_version,
        calls: 12_345,
        below_floor: 6,
        first_seen: Some(noon()),
        last_seen: Some(noon()),
    }
}

#[test]
fn schema_floor_supports_dry_run_and_update() {
    let node = Fake::start();
    assert!(run_text(&node, "services").contains("No services have been seen"));
    node.model().services = vec![
        service_seen("", 0),
        service_seen("mailer", 2),
        service_seen("recall", 3),
    ];

    let text = run_text(&node, "schema floor 3 --dry-run");
    assert_contains(
        &text,
        &[
            "dry run: setting the minimum schema version to 3",
            "(unnamed)",
            "mailer",
            "12,345",
        ],
    );
    assert!(!text.contains("recall"), "{text}");
    let preview = run_json(&node, "schema floor 3 --dry-run");
    assert_eq!(
        (&preview["changed"], &preview["dry_run"]),
        (&false.into(), &true.into())
    );
    assert_eq!(preview["refused"][1]["service"], "mailer");
    assert!(node.model().floors.is_empty());

    let text = run_text(&node, "schema floor 3 --purpose marketing");
    assert_contains(
        &text,
        &["for marketing is now 3", "when they use this purpose"],
    );
    let text = run_text(&node, "schema floor 1");
    assert!(
        text.contains("(unnamed)") && !text.contains("mailer"),
        "{text}"
    );
    assert!(run_text(&node, "schema floor 1").contains("already"));
    assert!(run_text(&node, "purpose list").contains("floor 1"));

    let services = run_json(&node, "services");
    assert_eq!(services["services"][1]["below_floor"], 6);
    let text = run_text(&node, "services");
    assert_contains(&text, &["BELOW FLOOR", "2026-"]);
}

#[test]
fn widening_change_requires_proposal_and_approval() {
    let node = Fake::start();
    run_text(&node, "schema floor 3");
    for line in ["schema floor 2", "purpose put marketing.push --essential"] {
        if line.starts_with("purpose") {
            // The CLI makes two calls: it reads the current purpose and then writes the new one.
            // Let the read succeed and reject the write.
            let widens = error_status(Code::FailedPrecondition, "WIDENS_ALLOW", "not_applied");
            node.fail([Fault::None, Fault::Reject(widens)]);
        }
        let rejected = run(&node, line);
        assert_eq!(status(&rejected), 77, "{line}");
        assert_contains(&stderr(&rejected), &["--propose"]);
    }
    assert_eq!(run_text(&node, "changes list").lines().count(), 1);

    let floor = run_json(&node, "schema floor 2 --propose")["change_id"].clone();
    let text = run_text(&node, "purpose put marketing.push --essential --propose");
    let purpose = node.model().pending[1].change_id.clone();
    assert!(
        text.contains(&format!("refrain changes approve {purpose}")),
        "{text}"
    );

    let text = run_text(&node, "changes list");
    for part in [
        "cluster schema floor: 2",
        "purpose marketing.push: always allowed (essential)",
        floor.as_str().unwrap(),
    ] {
        assert!(text.contains(part), "{part} is missing in {text}");
    }
    let waiting = run_json(&node, "changes list");
    assert_eq!(waiting["changes"][0]["schema_floor"]["version"], 2);
    assert_eq!(waiting["changes"][1]["purpose"]["essential"], true);

    // Self-approval fails. Approval succeeds once the proposer is a different principal.
    let own = run(&node, &format!("changes approve {purpose}"));
    assert_eq!(status(&own), 77);
    for pending in &mut node.model().pending {
        pending.proposed_by = "ada".to_owned();
    }
    run_text(&node, &format!("changes approve {purpose}"));
    assert!(node.model().purposes["marketing.push"].essential);
    let withdrawn = run_json(
        &node,
        &format!("changes withdraw {}", floor.as_str().unwrap()),
    );
    assert_eq!(withdrawn["event_id"], "made-up");
    assert_eq!(status(&run(&node, "changes withdraw no-such-change")), 65);
    assert!(run_text(&node, "changes list").contains("No changes are awaiting approval"));
}

const PROPOSE: &str =
    "override propose --purpose sale --service recall --service mailer --reason recall";

#[test]
fn override_is_proposed_listed_and_revoked() {
    let node = Fake::start();
    assert!(run_text(&node, "override list").contains("No overrides"));
    let line =
        format!("{PROPOSE} --until 2030-01-31T12:00:00Z --email ada@example.com --namespace acme");
    let proposed = run_json(&node, &line);
    assert_eq!(proposed["expires_at"], "2030-01-31T12:00:00Z");
    let id = proposed["override_id"].as_str().unwrap().to_owned();
    let text = run_text(&node, "override list");
    assert_contains(
        &text,
        &[
            "PROPOSED",
            "2030-01-31T12:00:00Z",
            "approved   no",
            "acme",
            "recall, mailer",
        ],
    );
    assert!(!text.contains("ada@example.com"), "{text}");

    assert_eq!(status(&run(&node, &format!("override approve {id}"))), 77);
    node.model().overrides[0].proposed_by = "grace".to_owned();
    let text = run_text(&node, &format!("override approve {id}"));
    assert!(text.contains(&format!("override revoke {id}")), "{text}");
    {
        let mut model = node.model();
        let entry = &mut model.overrides[0];
        let count = |service: &str, count| ServiceCount {
            service: service.to_owned(),
            count,
        };
        entry.lifted = vec![count("recall", 1_200), count("", 34)];
        entry.reason = "a\u{1b}[2K recall".to_owned();
        entry.approved_by = "ada".to_owned();
    }
    let text = run_text(&node, "override list");
    assert_contains(
        &text,
        &[
            "ACTIVE",
            "1,234 decisions: recall 1,200, (unnamed) 34",
            "grace",
            "ada",
        ],
    );
    assert!(!text.contains('\u{1b}'), "{text}");
    let all = run_json(&node, "override list");
    assert_eq!(all["overrides"][0]["lifted"][0]["count"], 1_200);
    assert_eq!(all["overrides"][0]["subject"]["type"], "email");

    assert!(run_text(&node, &format!("override revoke {id}")).contains("revoked, revision"));
    assert!(run_text(&node, &format!("override revoke {id}")).contains("already"));
    assert_eq!(status(&run(&node, "override revoke no-such-override")), 65);
    assert!(run_text(&node, "override list").contains("REVOKED"));
}

#[test]
fn proposal_with_unknown_outcome_prints_retry_flags() {
    let node = Fake::start();
    let lost = || {
        let unknown = error_status(Code::DeadlineExceeded, "OUTCOME_UNKNOWN", "unknown");
        Fault::ApplyThenFail(unknown)
    };
    node.fail((0..1_000).map(|_| lost()));
    let output = run(&node, &format!("{PROPOSE} --for 2h --timeout 200ms"));
    assert_eq!(status(&output), 75);
    // The retry hint must use `--until`. `--for` is relative to the current time, so a retry would
    // compute a different expiry time and would not match the original request.
    let (end, id) = {
        let model = node.model();
        let end = model.overrides[0].expires_at.unwrap().to_string();
        (end, model.request_ids[0].clone())
    };
    let again = format!("--until {end} --request-id {id}");
    assert!(stderr(&output).contains(&again), "{}", stderr(&output));
}

#[test]
fn namespace_configure_updates_settings() {
    let node = Fake::start();
    let line = "namespace configure acme --gpc-purpose sale --gpc-purpose sharing";
    assert_eq!(status(&run(&node, line)), 65);
    run_text(&node, "namespace add acme");
    let text = run_text(&node, line);
    assert!(text.contains("sale, sharing"), "{text}");
    let settings = NamespaceSettings {
        gpc_purposes: vec!["sale".to_owned(), "sharing".to_owned()],
        ..Default::default()
    };
    assert_eq!(node.model().settings["acme"], settings);
    let all = run_json(&node, "namespace list");
    assert_eq!(all["settings"][0]["gpc_purposes"][1], "sharing");
    assert!(run_text(&node, "namespace list").contains("sale sharing"));

    let line = "namespace configure acme --gpc-purpose sale --propose";
    let id = run_json(&node, line)["change_id"].clone();
    let text = run_text(&node, "changes list");
    assert_contains(
        &text,
        &["settings for acme: Global Privacy Control applies only to sale"],
    );
    let waiting = run_json(&node, "changes list");
    let settings = &waiting["changes"][0]["settings"];
    assert_eq!(settings["namespace"], "acme");
    assert_eq!(settings["gpc_purposes"], serde_json::json!(["sale"]));
    for pending in &mut node.model().pending {
        pending.proposed_by = "ada".to_owned();
    }
    run_text(&node, &format!("changes approve {}", id.as_str().unwrap()));
    assert_eq!(node.model().settings["acme"].gpc_purposes, ["sale"]);
}

#[test]
fn new_default_allow_purpose_warns_about_sibling_opt_outs() {
    let node = Fake::start();
    let sibling = |purpose: &str, opted_out| Sibling {
        purpose: purpose.to_owned(),
        opted_out,
        signalled: 0,
    };
    node.model().siblings = vec![
        sibling("marketing", 70),
        sibling("marketing.email", 12_345),
        sibling("marketing.sms", 0),
    ];
    // Without a terminal, the command prints the warning and does not prompt.
    let put = "purpose put marketing.push --default-deny=false";
    let output = run(&node, put);
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    let warning = stderr(&output);
    assert_contains(
        &warning,
        &["12,345", "marketing ", "--also-denied-by marketing.email\n"],
    );
    assert!(!warning.contains("marketing.sms"), "{warning}");
    // The command prints no warning if the purpose already exists, if the purpose is denied by
    // default, or if `--also-denied-by` lists the sibling purposes.
    for line in [
        put,
        "purpose put marketing.post --default-deny",
        "purpose put marketing.fax --default-deny=false --also-denied-by \
         marketing.email,marketing.sms",
    ] {
        let output = run(&node, line);
        assert_eq!(stderr(&output), "", "{line}");
    }
    let others = node.model().purposes["marketing.fax"]
        .also_denied_by
        .clone();
    assert_eq!(others, ["marketing.email", "marketing.sms"]);
    let text = run_text(&node, "purpose list");
    assert_contains(&text, &["(also denied by marketing.email, marketing.sms)"]);
    // Removing an `--also-denied-by` entry requires two-person approval.
    let fewer = run(&node, "purpose put marketing.fax --also-denied-by=");
    assert_eq!(status(&fewer), 64);
    assert!(stderr(&fewer).contains("--propose"), "{}", stderr(&fewer));
}

#[test]
fn purpose_and_namespace_can_be_removed() {
    let node = Fake::start();
    run_text(&node, "purpose put marketing.psot --default-deny");
    let text = run_text(&node, "purpose remove marketing.psot");
    assert!(text.starts_with("marketing.psot removed"), "{text}");
    assert!(!node.model().purposes.contains_key("marketing.psot"));
    run_text(&node, "namespace add ohter");
    let text = run_text(&node, "namespace remove ohter");
    assert!(text.starts_with("ohter removed"), "{text}");
    assert!(!node.model().namespaces.contains(&"ohter".to_owned()));
}

#[test]
fn renamed_purpose_keeps_former_name() {
    let node = Fake::start();
    run_text(&node, "purpose put marketing.email --default-deny");
    let text = run_text(&node, "purpose rename marketing.email marketing.mail");
    assert!(
        text.starts_with("marketing.email renamed to marketing.mail"),
        "{text}"
    );
    let text = run_text(&node, "purpose list");
    assert!(text.contains("(formerly marketing.email)"), "{text}");
    // Updating a purpose by its former name preserves the fields that are not set by a flag.
    run_text(&node, "purpose put marketing.email --description Letters");
    assert_eq!(
        node.model().purposes["marketing.email"].default_deny,
        Some(true)
    );
}
