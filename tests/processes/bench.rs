//! `refrain bench` against a single node.

use std::process::{Command, Stdio};

use serde_json::Value;
use test_support::{
    Node, binary, eventually, expect,
    http::{blocking, get},
};

const CHECKS: [&str; 4] = ["bench", "--purpose", "analytics", "--output=json"];

/// Parses the JSON report and asserts that it is consistent and contains no failed calls.
fn parse_report(output: &std::process::Output) -> Value {
    expect(output, 0);
    let result: Value = serde_json::from_slice(&output.stdout).unwrap();
    for kind in result["calls"].as_array().unwrap() {
        let number = |name: &str| kind[name].as_u64().unwrap_or_else(|| panic!("{name}: {kind}"));
        let steps = kind["latencies"].as_array().unwrap();
        let calls = steps.iter().map(|bucket| bucket["calls"].as_u64().unwrap());
        assert_eq!(calls.sum::<u64>(), number("answered"), "{kind}");
        let parts = ["p50_us", "p90_us", "p99_us", "p99_9_us", "max_us"].map(number);
        assert!(parts.is_sorted(), "{kind}");
        assert_eq!((number("failed"), &kind["errors"]), (0, &Value::Array(vec![])));
    }
    result
}

/// Returns the number of successful checks from the node's metrics.
fn checks(node: &Node) -> Option<u64> {
    let page = blocking(get(node, "/metrics")).body;
    let series = r#"refrain_calls_total{transport="grpc",call="DecisionService/Check",code="OK"} "#;
    let count = page.lines().find_map(|line| line.strip_prefix(series))?;
    count.split('.').next()?.parse().ok()
}

#[tokio::test]
async fn bench_writes_only_with_explicit_flags() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    let size = || {
        let response = node.run(&["journal", "checkpoint", "--output=json"]);
        let response: Value = serde_json::from_slice(&response.stdout).unwrap();
        let text = response["checkpoint"].as_str().unwrap().to_owned();
        text.lines().nth(1).unwrap().parse::<u64>().unwrap()
    };
    // The first checkpoint creates the node's signing key, which adds an event to the journal.
    // Trigger that event before measuring the baseline size.
    size();
    let before = size();
    let result =
        parse_report(&node.run(&[&CHECKS[..], &["--duration=500ms", "--callers=4"]].concat()));
    assert!(result["duration_ms"].as_u64() >= Some(500), "{result}");
    assert_eq!((&result["interrupted"], &result["not_started"]), (&false.into(), &0.into()));
    assert_eq!(result["calls"].as_array().unwrap().len(), 1);
    assert_eq!(result["calls"][0]["call"], "check");
    assert!(result["calls"][0]["answered"].as_u64().unwrap() > 0);
    assert_eq!(size(), before);

    let mix = [&CHECKS[..], &["--mix=check=2,opt-out=1,batch-check=1", "--batch-size=10"]].concat();
    assert!(expect(&node.run(&mix), 64).contains("--write-opt-outs"));
    let mix =
        [&mix[..], &["--write-opt-outs", "--people=20", "--rate=200", "--duration=1s"]].concat();
    assert!(expect(&node.run(&mix), 64).contains("--namespace"));
    let result = parse_report(&node.run(&[&mix[..], &["--namespace=default"]].concat()));
    let kinds = result["calls"].as_array().unwrap();
    let names: Vec<&Value> = kinds.iter().map(|kind| &kind["call"]).collect();
    assert_eq!(names, ["check", "opt-out", "batch-check"]);
    // Every scheduled call is counted as either answered or not started.
    let answered = kinds.iter().map(|kind| kind["answered"].as_u64().unwrap());
    assert_eq!(answered.sum::<u64>() + result["not_started"].as_u64().unwrap(), 200);
    let written = size() - before;
    assert!((1..=20).contains(&written), "{written} events for 20 people");
}

#[tokio::test]
async fn bench_exit_status_reflects_rejection_of_all_calls() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    let unknown = node.run(&["bench", "--purpose=nonsense"]);
    assert!(expect(&unknown, 65).contains("PURPOSE_UNKNOWN"));
}

#[tokio::test]
async fn interrupted_bench_prints_partial_results() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    let bench = Command::new(binary())
        .args(CHECKS)
        .args(["--duration=60m", "--rate=100"])
        .env("REFRAIN_ENDPOINT", &node.client)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // Roughly the first 100 checks are the warm-up, so wait for well over 100.
    eventually("the warm-up is over", || async { checks(&node).filter(|count| *count > 200) })
        .await;
    let pid = rustix::process::Pid::from_child(&bench);
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    let result = parse_report(&bench.wait_with_output().unwrap());
    assert_eq!(result["interrupted"], true);
    assert!(result["calls"][0]["answered"].as_u64().unwrap() > 0, "{result}");
}
