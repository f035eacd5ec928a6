//! The data directory of a single node, and the links and the receipt that the node issued.

use std::fs;

use refrain::node::domain::{MIN_SERVED_LEVEL, value_sha256};
use refrain::proof::{merkle::Peaks, tiles};
use serde_json::Value;
use test_support::http::{JSON, get, send};
use test_support::{assert_contains, eventually, expect, files_under};

use super::fixture::{Exchange, Fixture, decision, until_ready};
use super::in_process::World;

#[tokio::test]
async fn replay_reproduces_state_and_events_of_every_release() {
    for fixture in Fixture::all() {
        let expected = &fixture.expected;
        let mut node = fixture.read_stopped("node");
        assert_eq!(node.state.feature_level(), expected.feature_level);
        assert_eq!(node.state.revision(), expected.revision);
        assert_eq!(hex::encode(node.state.hash()), expected.state_hash);
        let mut tree = Peaks::default();
        for size in 0..expected.revision {
            tree.push(size, tiles::entry_hash(&node.leaf(size + 1).unwrap()));
        }
        assert_eq!(hex::encode(tree.root()), expected.journal_root);

        // The state came from a snapshot and a log tail.
        drop(node);
        let ends = World::new(&fixture).open("node").await.log.ends();
        let snapshots = files_under(&fixture.path("node/snapshots"));
        let name = snapshots.iter().max().unwrap().file_stem().unwrap();
        let covered: u64 = name.to_str().unwrap().parse().unwrap();
        assert!(ends.purged.is_some() && ends.last.unwrap().1 > covered + 20, "{ends:?}");
    }
}

/// Returns whether `actual` contains every field of `expected`, recursively.
fn is_subset(expected: &Value, actual: &Value) -> bool {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(actual)) => {
            expected.iter().all(|(name, expected)| {
                actual.get(name).is_some_and(|actual| is_subset(expected, actual))
            })
        }
        (Value::Array(expected), Value::Array(actual)) => {
            expected.len() == actual.len()
                && expected.iter().zip(actual).all(|(expected, actual)| is_subset(expected, actual))
        }
        _ => expected == actual,
    }
}

#[tokio::test]
async fn raised_node_repeats_responses_and_accepts_links() {
    for fixture in Fixture::all() {
        let node = World::new(&fixture).start_single().await;
        let address = node.client.as_str();
        until_ready(address).await;
        let mut differences = Vec::new();
        for Exchange { route, body, key, response } in &fixture.expected.exchanges {
            let (method, path) = route.split_once(' ').unwrap();
            let mut headers = vec![JSON, ("authorization", "Bearer ada"), ("sec-gpc", "1")];
            if !key.is_empty() {
                headers.push(("idempotency-key", key));
            }
            let body = if body.is_null() { String::new() } else { body.to_string() };
            let actual = send(address, method, path, &headers, body).await.json();
            let mut response = response.clone();
            // Before level 15, a node did not record that it had saved all reports when it stopped.
            // They are still there, but count as complete only from the restart.
            if let Some(since) = response.get_mut("complete_since")
                && fixture.expected.feature_level < 15
            {
                assert!(actual["complete_since"].as_str() > since.as_str(), "{actual}");
                *since = actual["complete_since"].clone();
            }
            if !is_subset(&response, &actual) {
                differences.push(format!("{route}\n  expected: {response}\n  actual: {actual}"));
            }
        }
        assert!(differences.is_empty(), "{}", differences.join("\n"));

        let links = &fixture.expected.links;
        let form = [("content-type", "application/x-www-form-urlencoded")];
        let noor = async |purpose| decision(address, "noor@example.com", purpose).await.unwrap();
        assert_eq!(noor("sale").await, "allow");
        let one_click = "List-Unsubscribe=One-Click";
        send(address, "POST", &links.unsubscribe, &form, one_click).await.assert_status(200);
        assert_eq!(noor("sale").await, "deny");
        if let Some(path) = &links.confirmation {
            assert_eq!(noor("profiling").await, "deny");
            send(address, "POST", path, &form, "Confirm=Yes").await.assert_status(200);
            assert_eq!(noor("profiling").await, "allow");
        }
        if let Some(path) = &links.page {
            get(address, path).await.assert_status(200);
        }
    }
}

#[tokio::test]
async fn raised_node_keeps_decisions_evidence_and_journal() {
    for fixture in Fixture::all() {
        let mut journal = files_under(&fixture.path("node/journal/tile"));
        journal.extend(files_under(&fixture.path("node/journal/evidence")));
        let before: Vec<_> = journal.iter().map(|file| fs::read(file).unwrap()).collect();

        let mut node = fixture.start("node").await;
        let run = |line: &str| expect(&fixture.run(&node.client, line), 0);
        let status: Value = serde_json::from_str(&run("cluster status -ojson")).unwrap();
        let level = fixture.expected.feature_level;
        assert_eq!(status["feature_level"], level.max(MIN_SERVED_LEVEL));
        fixture.assert_same_checks(&node.client).await;
        if level >= 15 {
            let client = refrain::client::Client::builder().endpoint(&node.client).bearer("ada");
            let reports = client.build().unwrap().connectors().await.unwrap().connectors;
            let mut statuses = reports.into_iter().filter_map(|report| report.status);
            assert!(statuses.any(|status| status.name == "shop.example"));
        }

        // The first release has no permission to read evidence.
        fixture.allow_erasure();
        node.restart().await;
        until_ready(&node.client).await;
        for consent in &fixture.expected.consents {
            assert!(consent.is_readable(&node.client).await);
        }
        expect(&fixture.run("", "verify receipt.json --keys journal.keys"), 0);
        let keys = expect(&fixture.run(&node.client, "journal keys"), 0);
        fs::write(fixture.path("current.keys"), keys).unwrap();
        expect(&fixture.run("", "verify receipt.json --keys current.keys"), 0);

        // The node has rebuilt its newest journal files from the log.
        assert!(node.terminate().await.success());
        for (file, before) in journal.iter().zip(before) {
            assert!(fs::read(file).unwrap() == before, "{} changed", file.display());
        }
    }
}

#[tokio::test]
async fn earlier_identifiers_keep_denying_without_warnings() {
    const UUID: &str = "C81E728D-9D4C-4F63-AF06-7F89CC14862C";
    let hash = |text| hex::encode(value_sha256(text));
    // These releases had neither type warnings nor aliases.
    for fixture in Fixture::all().filter(|fixture| fixture.expected.feature_level < 16) {
        let node = fixture.start("node").await;
        let check = |subject: &str, status| {
            let output = fixture.run(&node.client, &format!("check {subject} --purpose sale"));
            expect(&output, status);
            String::from_utf8(output.stderr).unwrap()
        };
        eventually("the earlier types are known", || async {
            check("--id patron_id:7 --id device:new", 0)
                .contains("did you mean `patron`")
                .then_some(())
        })
        .await;
        for subject in [
            "--id patron:7".to_owned(),
            "--id loyalty_id:7".to_owned(),
            format!("--id account:{UUID}"),
            format!("--id account:{}", UUID.to_lowercase()),
            format!("--sha256 account:{}", hash(UUID)),
            format!("--id visitor:{}", UUID.replace('C', "c")),
            "--email o\u{2019}hara@example.com".to_owned(),
            "--email o'hara@example.com".to_owned(),
            "--email d\u{2018}arcy@example.com".to_owned(),
            format!("--id sha256_email:{}", hash("hashed@example.com")),
            format!("--sha256 email:{}", hash("hashed@example.com")),
        ] {
            assert_eq!(check(&subject, 3), "", "{subject}");
        }
        let alias = "namespace configure default --type-aliases sha256_email=email";
        expect(&fixture.run(&node.client, alias), 0);
        check("--email hashed@example.com", 3);
    }
}

#[tokio::test]
#[ignore = "slow: .ci/run full cluster"]
async fn people_in_every_fixture_can_be_erased() {
    for fixture in Fixture::all() {
        fixture.allow_erasure();
        let mut node = fixture.start("node").await;
        let run = |line: &str| expect(&fixture.run(&node.client, line), 0);
        let removal = || fs::read(node.data.join("removal")).ok();
        let before = removal();
        // Erasing the whole person needs feature level 20.
        run("erase --email eve@example.com --email row299@example.com --only-named --linked --yes");
        eventually("the events are removed", || async { (removal() != before).then_some(()) })
            .await;
        fs::write(fixture.path("current.keys"), run("journal keys")).unwrap();
        let verified = run(&format!("verify --log {} --keys current.keys --all", node.client));
        assert_contains(&verified, &["of erased people"]);
        node.restart().await;
        until_ready(&node.client).await;
        let changed = fixture.changed_checks(&node.client).await;
        assert!(!changed.iter().any(|line| line.contains("-> allow")), "{changed:#?}");
    }
}
