//! CLI client commands: exit codes, text output and JSON output.

mod administration;
mod contexts;
mod drop;
mod failures;
mod imports;
mod level;
mod probe;
mod scrub;
mod stamps;

use std::{
    io::Read as _,
    process::{Command, Output, Stdio},
};

use refrain::proto::v1::{Health, Member};
use serde_json::Value;
use test_support::{assert_contains, isolated_command};

use crate::fake::Fake;

/// Returns a `refrain` command that targets `node` and ignores inherited `REFRAIN_*` variables.
pub fn refrain_command(node: &Fake) -> Command {
    let mut command = isolated_command();
    command.env("REFRAIN_ENDPOINT", node.uri());
    command
}

pub fn run(node: &Fake, line: &str) -> Output {
    let mut command = refrain_command(node);
    command.args(line.split_whitespace());
    command.output().unwrap()
}

pub fn status(output: &Output) -> i32 {
    output.status.code().unwrap()
}

pub fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

pub fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

pub fn json(text: &[u8]) -> Value {
    serde_json::from_slice(text).unwrap()
}

pub const ADA: &str = "--email ada@example.com --purpose marketing.email";

#[test]
fn check_exit_code_reflects_decision() {
    let node = Fake::start();
    let output = run(&node, &format!("check {ADA}"));
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    let text = stdout(&output);
    assert!(text.starts_with("ALLOW  marketing.email: "), "{text}");
    assert_contains(
        &text,
        &["DEFAULT_ALLOW", "event", "revision", "node time", "decision   made-up"],
    );
    assert!(!text.contains('\x1b') && !text.contains("ada@example.com"));

    let output = run(&node, &format!("opt-out {ADA}"));
    assert_eq!(status(&output), 0);
    assert!(stdout(&output).starts_with("opted out of marketing.email"));
    let output = run(&node, &format!("--output json check {ADA} --id account:1"));
    assert_eq!(status(&output), 3);
    let response = json(&output.stdout);
    assert_eq!((&response["decision"], &response["revision"]), (&"DENY".into(), &1.into()));
}

#[test]
fn opt_in_requires_evidence_flag_or_file() {
    let node = Fake::start();
    assert_eq!(status(&run(&node, &format!("opt-in {ADA}"))), 64);
    run(&node, &format!("opt-out {ADA}"));
    let done = run(&node, &format!("opt-in {ADA} --evidence ticked"));
    assert_eq!(status(&done), 0, "{}", stderr(&done));
    assert_eq!(status(&run(&node, &format!("check {ADA}"))), 0);

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("evidence.txt");
    let opt_in = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        status(&run(&node, &format!("opt-in {ADA} --evidence-file {}", file.display())))
    };
    assert_eq!(opt_in(b"ticked the box\n"), 0);
    assert_eq!(opt_in(b"\xff"), 65);
    assert_eq!(opt_in(&[b'x'; 5_000]), 65);
    assert_eq!(status(&run(&node, &format!("opt-in {ADA} --evidence-file /nowhere/at/all"))), 65);
}

#[test]
fn watch_exits_cleanly_on_broken_pipe() {
    let node = Fake::start();
    run(&node, &format!("opt-out {ADA}"));
    // Enable heartbeats so that the command keeps writing after the pipe is closed.
    let mut watching = refrain_command(&node)
        .args(["watch", "--from", "1", "--heartbeats", "--output", "json"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut buffer = [0; 100];
    watching.stdout.take().unwrap().read_exact(&mut buffer).unwrap();
    let output = watching.wait_with_output().unwrap();
    assert_eq!((status(&output), stderr(&output)), (0, String::new()));
}

#[test]
fn watch_prints_one_line_per_event_up_to_limit() {
    let node = Fake::start();
    for number in 0..3 {
        run(&node, &format!("opt-out --email p{number}@example.com --purpose marketing.email"));
    }
    let output = run(&node, "watch --from 1 --limit 3 --output json");
    assert_eq!(status(&output), 0);
    let revisions: Vec<Value> = stdout(&output)
        .lines()
        .map(|line| json(line.as_bytes())["event"]["revision"].clone())
        .collect();
    assert_eq!(revisions, [1, 2, 3]);
    let text = stdout(&run(&node, "watch --from 2 --limit 1"));
    assert_contains(&text, &["OPT_OUT", "marketing.email"]);
}

#[test]
fn cluster_status_reports_members_and_alarms() {
    let node = Fake::start();
    let member = |number: u64| Member {
        node_id: format!("{number:016x}"),
        role: "voter".to_owned(),
        peer_address: format!("127.0.0.1:74{}1", number - 1),
        reachable: true,
        health: Some(Health { ready: true, reason: "ok".to_owned() }),
        log_bytes: 4096,
        state_hash: "ab".repeat(32),
        disk_free_bytes: 1 << 40,
        ..Member::default()
    };
    node.model().members = (1..=3).map(member).collect();
    let output = run(&node, "cluster status");
    assert_eq!(status(&output), 0);
    let text = stdout(&output);
    assert_contains(
        &text,
        &["term 3", "leader", "voter", "4.00 KiB", "127.0.0.1:7421", "abababababab @0"],
    );
    {
        let mut model = node.model();
        model.alarms.push("state hashes differ at revision 12".to_owned());
        model.members[2].reachable = false;
        model.members[2].error = "connection refused".to_owned();
    }
    let output = run(&node, "cluster status");
    assert_eq!(status(&output), 2);
    assert!(stdout(&output).starts_with("ALARM  state hashes differ"));
    assert!(stdout(&output).contains("unreachable: connection refused"));
    // The table does not repeat an error that an alarm already shows.
    node.model().alarms = vec!["node 3 is unreachable: connection refused".to_owned()];
    let text = stdout(&run(&node, "cluster status"));
    assert_eq!(text.matches("connection refused").count(), 1, "{text}");
    let output = run(&node, "cluster status --output json");
    assert_eq!(status(&output), 2);
    assert_eq!(json(&output.stdout)["members"][2]["reachable"], false);
}

#[test]
fn health_reflects_node_readiness() {
    let node = Fake::start();
    assert_eq!(status(&run(&node, "health")), 0);
    assert_eq!(status(&run(&node, "health --service nobody")), 1);
    node.model().unready = true;
    std::thread::sleep(std::time::Duration::from_millis(200));
    let output = run(&node, "health");
    assert_eq!((status(&output), stdout(&output).as_str()), (1, "not serving\n"));
}

#[test]
fn completions_and_man_pages_include_subcommands() {
    let node = Fake::start();
    for shell in ["bash", "zsh", "fish"] {
        let script = stdout(&run(&node, &format!("completions {shell}")));
        assert!(script.contains("opt-out") && script.contains("evidence"), "{shell}");
    }
    assert!(stdout(&run(&node, "man")).contains(".TH"));
    let dir = tempfile::tempdir().unwrap();
    let output = run(&node, &format!("man --to {}", dir.path().display()));
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert!(dir.path().join("refrain-check.1").exists());
}
