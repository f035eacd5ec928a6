//! `refrain probe` detects misbehaving nodes.

use std::sync::{Arc, Mutex};

use refrain::proto::v1::{Member, Purpose};
use serde_json::Value;

use super::{json, refrain_command};
use crate::fake::{Fake, Fault, Model};

/// Runs one probe pass against `nodes` and returns the JSON report.
fn pass(nodes: &[&Fake]) -> Value {
    for node in nodes {
        let sale = Purpose { name: "sale".to_owned(), ..Purpose::default() };
        let mut model = node.model();
        model.purposes.insert(sale.name.clone(), sale);
        model.namespaces.push("refrain-probe".to_owned());
        if model.members.is_empty() {
            model.members = vec![member(1, 7), member(2, 7)];
        }
    }
    let mut command = refrain_command(nodes[0]);
    let endpoints: Vec<String> = nodes.iter().map(|node| node.uri()).collect();
    command.env("REFRAIN_ENDPOINT", endpoints.join(","));
    let output = command.args(["--output", "json", "--timeout", "2s", "probe"]).output().unwrap();
    // The probe always fails, because the fake nodes accept requests that a real node rejects.
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    json(&output.stdout)
}

/// Returns a member that reports its state hash at `hash_revision`.
fn member(number: u64, hash_revision: u64) -> Member {
    Member {
        node_id: format!("{number:016x}"),
        role: "voter".to_owned(),
        reachable: true,
        state_hash: "ab".repeat(32),
        hash_revision,
        ..Member::default()
    }
}

fn faults(pass: &Value, name: &str) -> String {
    let steps = pass["steps"].as_array().unwrap();
    let step = steps.iter().find(|step| step["step"] == name);
    step.unwrap_or_else(|| panic!("no {name} in {pass}"))["faults"].to_string()
}

#[test]
fn consistent_nodes_pass_consistency_steps() {
    let (one, other) = Fake::pair();
    let pass = pass(&[&one, &other]);
    for step in ["opt out", "read", "opt in", "watch", "states", "journals"] {
        assert_eq!(faults(&pass, step), "[]", "{pass}");
    }
}

#[test]
fn uncompared_journals_fail_probe() {
    // One node cannot sign checkpoints.
    let (one, other) = Fake::pair();
    other.set_checkpoints(|_| None);
    let found = faults(&pass(&[&one, &other]), "journals");
    assert!(found.contains(&format!("{} returned no checkpoint", other.uri())), "{found}");
    assert!(found.contains("JOURNAL_KEY_MISSING"), "{found}");
    assert!(!found.contains(&one.uri()), "{found}");

    // One node's journal stays behind the acknowledged revision.
    let (one, other) = Fake::pair();
    other.set_checkpoints(|_| Some((1, 7)));
    let found = faults(&pass(&[&one, &other]), "journals");
    assert!(
        found.contains(&format!("the latest checkpoint from {} covers only 1 events", other.uri())),
        "{found}"
    );

    // The two journals never have the same size.
    let (one, other) = Fake::pair();
    other.set_checkpoints(|revision| Some((revision + 1, 7)));
    let found = faults(&pass(&[&one, &other]), "journals");
    assert!(found.contains("cannot compare"), "{found}");
}

#[test]
fn growing_journals_are_still_compared() {
    // The two journals grow at different rates, so their current sizes always differ. The probe can
    // still compare them, because one journal eventually reaches a size for which the probe already
    // has the other node's checkpoint.
    let growing = |at: u64, step: u64, root: u8| {
        let mut size = at;
        move |revision: u64| {
            size += step;
            Some((revision + size, root))
        }
    };
    let (one, other) = Fake::pair();
    one.set_checkpoints(growing(0, 2, 7));
    other.set_checkpoints(growing(100, 1, 7));
    let all = pass(&[&one, &other]);
    assert_eq!(faults(&all, "journals"), "[]", "{all}");

    let (one, other) = Fake::pair();
    one.set_checkpoints(growing(0, 2, 7));
    other.set_checkpoints(growing(100, 1, 8));
    let found = faults(&pass(&[&one, &other]), "journals");
    assert!(found.contains("JOURNAL DIFFERS"), "{found}");
}

#[test]
fn uncompared_or_differing_states_fail_probe() {
    let nodes = || {
        let (one, other) = Fake::pair();
        one.model().members = vec![member(1, 7), member(2, 7), member(3, 6)];
        (one, other)
    };
    let (one, other) = nodes();
    let found = faults(&pass(&[&one, &other]), "states");
    assert!(found.contains(&member(3, 6).node_id), "{found}");
    assert!(!found.contains(&member(2, 7).node_id), "{found}");

    let (one, other) = nodes();
    one.model().members[2].state_hash.clear();
    let found = faults(&pass(&[&one, &other]), "states");
    assert!(found.contains("did not report a state hash"), "{found}");

    let (one, other) = nodes();
    one.model().members[2] = Member { state_hash: "cd".repeat(32), ..member(3, 7) };
    let found = faults(&pass(&[&one, &other]), "states");
    assert!(found.contains("STATE DIFFERS"), "{found}");

    // Unreachable nodes and nodes that have not joined yet are skipped.
    let (one, other) = nodes();
    one.model().members[2].reachable = false;
    let waiting = Member { role: "none".to_owned(), ..member(4, 1) };
    one.model().members.push(waiting);
    let all = pass(&[&one, &other]);
    assert_eq!(faults(&all, "states"), "[]", "{all}");
}

#[test]
fn stale_node_is_detected() {
    let honest = Fake::start();
    let stale = Fake::with_model(&Arc::<Mutex<Model>>::default());
    let pass = pass(&[&honest, &stale]);
    for step in ["opt out", "read"] {
        let found = faults(&pass, step);
        assert!(found.contains("DECISION_ALLOW"), "{step}: {found}");
        assert!(found.contains(&stale.address.to_string()), "{step}: {found}");
        assert!(!found.contains(&honest.address.to_string()), "{step}: {found}");
    }
    // The two fake nodes assign revisions independently of each other, so the probe's watch step
    // must also report a fault.
    assert_ne!(faults(&pass, "watch"), "[]");
}

#[test]
fn watch_without_events_is_detected() {
    let (one, other) = Fake::pair();
    other.fail_feeds((0..50).map(|_| Fault::EndFeedAfter(0)));
    let pass = pass(&[&one, &other]);
    let found = faults(&pass, "watch");
    assert!(found.contains(&other.address.to_string()), "{found}");
    assert!(!found.contains(&one.address.to_string()), "{found}");
}

#[test]
fn node_accepting_invalid_requests_is_detected() {
    // The fake node does not validate schema versions, and it accepts any stamp with a valid
    // signature. The probe must report this.
    let (one, other) = Fake::pair();
    let pass = pass(&[&one, &other]);
    let found = faults(&pass, "falsehoods");
    for node in [&one, &other] {
        let expected = format!("{} accepted an unknown schema version", node.uri());
        assert!(found.contains(&expected), "{found}");
    }
}

#[test]
fn probe_exits_69_when_no_node_responds() {
    let (one, other) = Fake::pair();
    one.kill();
    other.kill();
    for endpoints in [one.uri(), format!("{},{}", one.uri(), other.uri())] {
        let mut command = refrain_command(&one);
        command.env("REFRAIN_ENDPOINT", &endpoints);
        let output = command.args(["--timeout", "1s", "probe"]).output().unwrap();
        assert_eq!(output.status.code(), Some(69), "{endpoints}: {output:?}");
    }
}
