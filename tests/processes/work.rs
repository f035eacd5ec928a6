//! How much work a check is, in instructions: these are nearly the same in every run, whatever else the machine does.

use std::process::Command;

use tempfile::TempDir;

use crate::skip::skip;
use crate::support::{Home, Node, check, token_key};

const CHECKS: u64 = 300;

/// From the message to the answer, without HTTP/2, as `.ci/run full valgrind` builds it. If a check needs less for good, or more for a reason, change it.
const INSTRUCTIONS: u64 = 152_000;
/// By how much another compiler, or a dependency, may differ, in percent.
const MARGIN: u64 = 15;

#[tokio::test]
#[ignore = "slow: .ci/run full valgrind"]
async fn a_check_takes_no_more_instructions_than_it_did() {
    if Command::new("valgrind").arg("--version").output().is_err() {
        return skip("valgrind", "there is none in the path");
    }
    let folder = TempDir::new().unwrap();
    let counted = "--toggle-collect=*DecisionService*check*closure*";
    let within = [
        "valgrind",
        "--tool=callgrind",
        "--callgrind-out-file=/dev/null",
        "--collect-atstart=no",
        counted,
    ];
    let home = Home {
        within: within.map(str::to_owned).to_vec(),
        ..Home::default()
    };
    let (data, key) = (folder.path().join("node"), token_key(folder.path()));
    let mut node = Node::start_at(home, &data, &key, &[], Vec::new()).await;
    node.until_ready().await;
    for person in 0..CHECKS {
        let address = format!("person{person}@example.com");
        let answer = check(&node.client, &address).await;
        assert!(answer.is_ok(), "{answer:?}\n{}", node.log());
    }
    node.terminate().await;
    let log = node.log();
    let collected = log.lines().find_map(|line| line.split_once("Collected : "));
    let (_, collected) = collected.expect("valgrind tells what it has counted");
    let each = collected.trim().parse::<u64>().unwrap() / CHECKS;
    let range = INSTRUCTIONS * (100 - MARGIN) / 100..=INSTRUCTIONS * (100 + MARGIN) / 100;
    assert!(
        range.contains(&each),
        "{each} instructions, where {INSTRUCTIONS} were enough"
    );
}
