//! CLI output for statistics that a real node collects slowly, and for an unknown outcome.

use refrain::proto::v1::{Override, OverrideState, ServiceCount, ServiceSeen};
use serde_json::Value;
use test_support::assert_contains;
use tonic::Code;

use super::{json, run, status, stderr, stdout};
use crate::fake::{Fake, Fault, error_status, noon};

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
fn schema_floor_and_services_list_callers() {
    let node = Fake::start();
    node.model().services = vec![service_seen("", 0), service_seen("mailer", 2)];
    let text = run_text(&node, "schema floor 3 --dry-run");
    assert_contains(&text, &["(unnamed)", "mailer", "12,345"]);
    let preview = run_json(&node, "schema floor 3 --dry-run");
    assert_eq!(preview["refused"][1]["service"], "mailer");
    let text = run_text(&node, "schema floor 3 --purpose marketing");
    assert_contains(&text, &["when they use this purpose", "mailer"]);

    assert_eq!(run_json(&node, "services")["services"][1]["below_floor"], 6);
    assert_contains(&run_text(&node, "services"), &["BELOW FLOOR", "2026-"]);
}

#[test]
fn override_list_shows_counts_and_removes_control_characters() {
    let node = Fake::start();
    let count = |service: &str, count| ServiceCount { service: service.to_owned(), count };
    node.model().overrides.push(Override {
        state: OverrideState::Active.into(),
        lifted: vec![count("recall", 1_200), count("", 34)],
        reason: "a\u{1b}[2K recall".to_owned(),
        ..Override::default()
    });
    let text = run_text(&node, "override list");
    assert_contains(&text, &["1,234 decisions: recall 1,200, (unnamed) 34"]);
    assert!(!text.contains('\u{1b}'), "{text}");
    let all = run_json(&node, "override list");
    assert_eq!(all["overrides"][0]["lifted"][0]["count"], 1_200);
}

#[test]
fn proposal_with_unknown_outcome_prints_retry_flags() {
    let node = Fake::start();
    let lost = || {
        let unknown = error_status(Code::DeadlineExceeded, "OUTCOME_UNKNOWN", "unknown");
        Fault::ApplyThenFail(unknown)
    };
    node.fail((0..1_000).map(|_| lost()));
    let propose = "override propose --purpose sale --service recall --reason recall";
    let output = run(&node, &format!("{propose} --for 2h --timeout 200ms"));
    assert_eq!(status(&output), 75);
    // The retry hint must use `--until`. `--for` is relative to the current time, so a retry would
    // compute a different expiry time and would not match the original request.
    let (end, id) = {
        let model = node.model();
        let end = model.proposed_expiry.unwrap().to_string();
        (end, model.request_ids[0].clone())
    };
    let again = format!("--until {end} --request-id {id}");
    assert!(stderr(&output).contains(&again), "{}", stderr(&output));
}
