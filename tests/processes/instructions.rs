//! Regression test for the instruction count of a check. Unlike timing, the count is nearly
//! independent of machine load.

use std::process::Command;

use tempfile::TempDir;
use test_support::{LaunchOptions, Node, check, skip, token_key};

const CHECKS: u64 = 300;

/// Expected instructions per check in the debug profile, excluding HTTP/2. Update this after an
/// intentional change.
const INSTRUCTIONS: u64 = 290_000;
/// Tolerance in percent, to allow for compiler and dependency updates.
const MARGIN: u64 = 10;

#[tokio::test]
#[ignore = "slow: .ci/run full valgrind"]
async fn check_instruction_count_is_stable() {
    if Command::new("valgrind").arg("--version").output().is_err() {
        return skip("valgrind", "`valgrind` is not installed");
    }
    let dir = TempDir::new().unwrap();
    let counted = "--toggle-collect=refrain_api::grpc::typed::check::{closure#0}";
    let wrapper = [
        "valgrind",
        "--tool=callgrind",
        "--callgrind-out-file=/dev/null",
        "--collect-atstart=no",
        // Start with instrumentation disabled. Otherwise, startup alone would take about a minute.
        "--instr-atstart=no",
        counted,
    ];
    let options =
        LaunchOptions { wrapper: wrapper.map(str::to_owned).to_vec(), ..LaunchOptions::default() };
    let (data, key) = (dir.path().join("node"), token_key(dir.path()));
    let mut node = Node::start_at(options, &data, &key, &[], Vec::new()).await;
    node.until_ready().await;
    let pid = node.pid().unwrap().as_raw_nonzero().to_string();
    let instrumented =
        Command::new("callgrind_control").args(["--instr=on", &pid]).output().unwrap();
    assert!(instrumented.status.success(), "{instrumented:?}");
    for person in 0..CHECKS {
        let address = format!("person{person}@example.com");
        let response = check(&node.client, &address).await;
        assert!(response.is_ok(), "{response:?}\n{}", node.log());
    }
    node.terminate().await;
    let log = node.log();
    let collected = log.lines().find_map(|line| line.split_once("Collected : "));
    let (_, collected) = collected.expect("valgrind should report an instruction count");
    let each = collected.trim().parse::<u64>().unwrap() / CHECKS;
    let range = INSTRUCTIONS * (100 - MARGIN) / 100..=INSTRUCTIONS * (100 + MARGIN) / 100;
    assert!(range.contains(&each), "{each} instructions per check, expected about {INSTRUCTIONS}");
}
