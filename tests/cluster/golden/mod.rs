//! Backward compatibility tests: the current binary starts on data directories written by released
//! versions and must return the same responses.
//!
//! `tests/golden/data` has one fixture per version and feature level (`0.1.0` is level 1). A
//! fixture contains the data directory `node/` with each file compressed separately, the
//! `token.key` and `refrain.toml` needed to read it, and the expected responses in `expected.json`.
//! Existing fixtures are never regenerated. To add one for a new version, run:
//!
//! ```sh
//! cargo test --test cluster -- --ignored --exact golden::generate_fixture_for_current_version
//! ```

mod archive;
mod expected;
mod generator;
mod migration;

use std::path::{Path, PathBuf};
use std::process::Command;

use expected::Expected;
use futures::{StreamExt as _, stream};
use refrain::node::{auth::Permission, domain::FEATURE_LEVEL};
use tempfile::TempDir;

use generator::ADA;
use test_support::{Node, binary, eventually, expect, get_page, principal, write_key};

/// Flags that keep the node from making background writes during the test.
const IDLE: [&str; 4] = ["--usage-report-ms", "60000", "--stamp-key-days", "365"];

/// Starts a node on a copy of `fixture` and asserts that its responses match the recorded ones.
async fn assert_compatible(fixture: &Path) {
    let (copy, mut node, expected) = start_from_fixture(fixture).await;
    let differences = expected.compare(&node).await;
    assert!(
        differences.is_empty(),
        "unexpected responses for fixture {}:\n{}\nnode log:\n{}",
        fixture.display(),
        differences.join("\n"),
        node.log()
    );
    assert!(node.terminate().await.success());
    // At startup, the node rebuilt its most recent journal files from the Raft log. The rebuilt
    // files must be identical to those in the fixture.
    let rewritten = archive::modified_journal_files(fixture, copy.path());
    assert!(rewritten.is_empty(), "immutable journal files changed: {rewritten:?}");
}

/// Starts a node on a copy of `fixture`.
async fn start_from_fixture(fixture: &Path) -> (TempDir, Node, Expected) {
    let copy = tempfile::tempdir().unwrap();
    archive::unpack(fixture, copy.path());
    let settings = copy.path().join("refrain.toml").display().to_string();
    let args = [&["--config", &settings], &IDLE[..]].concat();
    let key = copy.path().join("token.key");
    let node = Node::start(&copy.path().join("node"), &key, &args).await;
    until_ready(&node).await;
    let text = std::fs::read_to_string(fixture.join("expected.json")).unwrap();
    (copy, node, serde_json::from_str(&text).unwrap())
}

async fn until_ready(node: &Node) {
    eventually("the node is ready", || async {
        let route = ("GET", "/admin/v1/purposes");
        let response = expected::call(node, ADA, route, &[], "").await;
        (response.status == 200).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_golden_data_directories_are_readable() {
    let fixtures: Vec<_> = std::fs::read_dir(archive::root()).unwrap().collect();
    assert!(!fixtures.is_empty(), "tests/golden/data is empty");
    let check = |fixture: PathBuf| async move { assert_compatible(&fixture).await };
    let paths = stream::iter(fixtures).map(|fixture| fixture.unwrap().path());
    paths.for_each_concurrent(2, check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full cluster"]
async fn upgrade_never_allows_previously_denied_checks() {
    for fixture in std::fs::read_dir(archive::root()).unwrap() {
        let fixture = fixture.unwrap().path();
        let (_copy, node, expected) = start_from_fixture(&fixture).await;
        let upgrade = Command::new(binary())
            .args(["cluster", "upgrade"])
            .env("REFRAIN_ENDPOINT", format!("http://{}", node.client))
            .env("REFRAIN_TOKEN", ADA)
            .output()
            .unwrap();
        expect(&upgrade, 0);
        assert_eq!(expected::cluster(&node).0["feature_level"], FEATURE_LEVEL);
        let allowed = expected.newly_allowed(&node).await;
        assert!(allowed.is_empty(), "{}: {allowed:#?}", fixture.display());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes tests/golden/data for a new version"]
async fn generate_fixture_for_current_version() {
    let name = format!("{}-level-{FEATURE_LEVEL}", env!("CARGO_PKG_VERSION"));
    let fixture = archive::root().join(std::env::var("TEST_FIXTURE").unwrap_or(name));
    assert!(
        !fixture.exists(),
        "{} already exists; fixtures of released versions must not change, so delete it only if \
         its version was never released",
        fixture.display()
    );
    let dir = tempfile::tempdir().unwrap();
    let expected = generator::generate(dir.path()).await;
    archive::pack(dir.path(), &fixture);
    let text = serde_json::to_string_pretty(&expected).unwrap();
    std::fs::write(fixture.join("expected.json"), text + "\n").unwrap();
    // Verify that the new fixture reproduces the responses that were just recorded.
    assert_compatible(&fixture).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_key_confirmation_link_expires_on_gate_upgrade() {
    let keys = tempfile::tempdir().unwrap();
    let peer_key = keys.path().join("peer.key");
    write_key(&peer_key, "6c");
    let (_copy, mut node, _) = start_from_fixture(&archive::root().join("0.1.0-level-7")).await;
    let run = |node: &Node, line: &str| {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).env("REFRAIN_TOKEN", ADA);
        expect(&command.env("REFRAIN_ENDPOINT", &node.client).output().unwrap(), 0)
    };
    let request_link = |node: &Node| {
        let line = "opt-in --email new@example.com --purpose sale --evidence form --confirm";
        let output = run(node, line);
        let path = output.split_whitespace().find_map(|word| word.split_once("/u/"));
        format!("http://{}/u/{}", node.client, path.expect(&output).1)
    };
    let opens = |link: &str| get_page(link).is_ok();
    let earlier = request_link(&node);
    node.env.push(("REFRAIN_PEER_KEY_FILE".to_owned(), peer_key.display().to_string()));
    node.restart().await;
    until_ready(&node).await;
    assert!(opens(&earlier));
    run(&node, "cluster upgrade");
    assert!(!opens(&earlier) && opens(&request_link(&node)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full cluster"]
async fn people_in_every_fixture_can_be_erased() {
    for fixture in std::fs::read_dir(archive::root()).unwrap() {
        let (copy, mut node, expected) = start_from_fixture(&fixture.unwrap().path()).await;
        let settings = format!("erasure_period_minutes = 0\n{}", principal(ADA, &Permission::ALL));
        std::fs::write(copy.path().join("refrain.toml"), settings).unwrap();
        node.restart().await;
        until_ready(&node).await;
        let run = |line: &str| {
            let mut command = Command::new(binary());
            command.args(line.split(' ')).env("REFRAIN_TOKEN", ADA);
            expect(&command.env("REFRAIN_ENDPOINT", &node.client).output().unwrap(), 0)
        };
        run("cluster upgrade");
        let removal = || std::fs::read(node.data.join("removal")).ok();
        let before = removal();
        run("erase --email eve@example.com --email row299@example.com --linked --yes");
        eventually("the events are removed", || {
            std::future::ready((removal() != before).then_some(()))
        })
        .await;
        let keys = copy.path().join("keys");
        std::fs::write(&keys, run("journal keys")).unwrap();
        let verified =
            run(&format!("verify --log {} --keys {} --all", node.client, keys.display()));
        assert!(verified.contains("of erased people"), "{verified}");
        node.restart().await;
        until_ready(&node).await;
        assert_eq!(expected.newly_allowed(&node).await, [""; 0]);
    }
}
