//! `refrain probe` against a three-node cluster.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use serde_json::Value;
use test_support::{binary, expect, http::get};

use crate::interfaces::trio::{ADA, STEADY, Trio};

fn step<'a>(pass: &'a Value, name: &str) -> &'a Value {
    let steps = pass["steps"].as_array().unwrap();
    let found = steps.iter().find(|step| step["step"] == name);
    found.unwrap_or_else(|| panic!("no step {name} in {pass}"))
}

/// Returns the number of events in the journal.
fn size(trio: &Trio, index: usize) -> u64 {
    let response = trio.run(index, ADA, &["journal", "checkpoint"]);
    let text = response["checkpoint"].as_str().unwrap();
    text.lines().nth(1).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn probe_passes_when_healthy_and_reports_down_node() {
    let mut trio = Trio::start(&STEADY).await;
    let [leader, follower, _] = trio.roles().await;
    let unprepared = trio.output(leader, ADA, &["probe"]);
    assert!(expect(&unprepared, 65).contains("--prepare"));
    let mut before = 0;
    for round in 0..3 {
        let args: &[&str] = if round == 0 { &["probe", "--prepare"] } else { &["probe"] };
        let pass = trio.run(leader, ADA, args);
        assert_eq!(pass["ok"], true, "{pass}");
        assert_eq!((&pass["nodes"], &pass["events"]), (&3.into(), &2.into()), "{pass}");
        assert_eq!(step(&pass, "read")["times"], 3);
        // The probe sends each of its invalid requests to every node.
        assert!(step(&pass, "falsehoods")["times"].as_u64().unwrap() >= 3 * 6);
        // Do not check the journal's growth in the first round, because that round also adds events
        // for the nodes' signing keys.
        let size = size(&trio, leader);
        assert!(round == 0 || size == before + 2, "{before} and {size}");
        before = size;
    }
    let mut unauthorized = Command::new(binary());
    unauthorized.env("REFRAIN_TOKEN", "revoked").args(["probe", "-o", "json"]);
    unauthorized.args(trio.nodes.iter().flat_map(|node| ["--endpoint", &node.client]));
    let unauthorized = unauthorized.output().unwrap().stdout;
    assert_eq!(step(&serde_json::from_slice(&unauthorized).unwrap(), "reach")["ok"], false);
    // Set a schema floor (minimum schema version), which must not cause any of the probe's steps to
    // fail.
    trio.run(leader, ADA, &["schema", "floor", "1"]);
    trio.nodes[follower].kill();
    let output = trio.output(leader, ADA, &["probe"]);
    expect(&output, 1);
    let pass: Value = serde_json::from_slice(&output.stdout).unwrap();
    let faults = step(&pass, "members")["faults"].to_string();
    assert!(faults.contains(&trio.nodes[follower].client), "{faults}");
    // The probe's other steps must still pass, using the two surviving nodes.
    for name in ["opt out", "read", "falsehoods", "opt in", "watch", "states", "journals"] {
        assert_eq!(step(&pass, name)["ok"], true, "{pass}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_passes_serve_metrics() {
    let trio = Trio::start(&STEADY).await;
    let mut probe = Command::new(binary())
        .args(["probe", "--prepare", "--every", "200ms", "--metrics-listen", "127.0.0.1:0"])
        .env("REFRAIN_ENDPOINT", &trio.nodes[0].client)
        .env("REFRAIN_TOKEN", ADA)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = BufReader::new(probe.stderr.take().unwrap()).lines();
    let line = output.find_map(|line| {
        let line = line.unwrap();
        line.strip_prefix("metrics at http://").map(str::to_owned)
    });
    let address = line.unwrap();
    let address = address.strip_suffix("/metrics").unwrap();
    let page = test_support::eventually("two passes succeed", || async {
        let page = get(address, "/metrics").await.body;
        let held = page
            .lines()
            .find_map(|line| line.strip_prefix(r#"refrain_probe_passes{outcome="held"} "#));
        let held: f64 = held?.parse().unwrap();
        (held >= 2.0).then_some(page)
    })
    .await;
    assert!(page.contains("refrain_probe_ok 1.0"), "{page}");
    assert!(page.contains(r#"refrain_probe_step_seconds{step="opt_out"}"#), "{page}");
    let pid = rustix::process::Pid::from_child(&probe);
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    assert_eq!(probe.wait().unwrap().code(), Some(0));
}
