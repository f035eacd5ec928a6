//! Backups that a release wrote and continued once. The first release has none.

use test_support::{Node, assert_contains, eventually, expect};

use super::fixture::{Fixture, decision};

fn fixtures() -> impl Iterator<Item = Fixture> {
    Fixture::all().filter(|fixture| fixture.expected.feature_level > 1)
}

async fn restore(fixture: &Fixture, has_keys: bool) -> Node {
    let verified = fixture.run("", "backup verify backup --key backup.key --keys journal.keys");
    assert_contains(&expect(&verified, if has_keys { 0 } else { 65 }), &["verified the backup"]);
    let restore = "restore backup --key backup.key --token-key-file token.key --data restored";
    expect(&fixture.run("", restore), 0);
    let node = fixture.start("restored").await;
    // A restore raises the level, from which a bounce has a reason of its own.
    let changed = fixture.changed_checks(&node.client).await;
    let is_bounce = |line: &String| line.ends_with("deny opted_out -> deny bounced");
    assert!(changed.iter().all(is_bounce), "{changed:#?}");
    node
}

#[tokio::test]
async fn backup_of_every_release_restores() {
    for fixture in fixtures() {
        fixture.allow_erasure();
        // Backups contain evidence keys from level 9.
        let has_keys = fixture.expected.feature_level >= 9;
        let node = restore(&fixture, has_keys).await;
        for consent in &fixture.expected.consents {
            assert_eq!(consent.is_readable(&node.client).await, has_keys);
        }

        expect(&fixture.run(&node.client, "erase --email ida@example.com --yes"), 0);
        assert_eq!(decision(&node.client, "ida@example.com", "profiling").await.unwrap(), "deny");
        let receipt = format!("receipt {}", fixture.expected.consents[0].revision);
        let output = eventually("the event is removed", || async {
            Some(fixture.run(&node.client, &receipt)).filter(|output| !output.status.success())
        });
        assert_contains(&expect(&output.await, 65), &["EVENT_REMOVED"]);
    }
}

#[tokio::test]
async fn continued_backup_restores_all_evidence() {
    for fixture in fixtures() {
        let node = fixture.start("node").await;
        let run = |line| expect(&fixture.run(&node.client, line), 0);
        run("opt-out --email new@example.com --purpose sale");
        run("backup backup --recipient recipient");
        std::fs::write(fixture.path("journal.keys"), run("journal keys")).unwrap();
        drop(node);

        let node = restore(&fixture, true).await;
        assert_eq!(decision(&node.client, "new@example.com", "sale").await.unwrap(), "deny");
        for consent in &fixture.expected.consents {
            assert!(consent.is_readable(&node.client).await);
        }
    }
}
