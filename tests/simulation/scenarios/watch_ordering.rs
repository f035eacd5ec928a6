//! A watch delivers each event once and in order, or fails. Covers a stalled consumer, a lagging
//! node, and a start revision that is ahead of the node.

use std::time::Duration;

use refrain::proto::v1::watch_response::Item;
use test_support::{
    invariants::history::{Filter, Revision},
    workload::{calls::reason, feed::Feed},
};
use tokio::time::Instant;
use tonic::Status;

use super::harness::{
    SNAPSHOT_INSTALLED, TIMEOUT, assert_converged, delay_cut_off, find_leader, id, import, opt_out,
    others, partition, reconnect, revision, run_scenario_with_config,
};
use crate::operator::{form, wait_until};
use crate::world::channel;

async fn watch(node: usize, from: Revision) -> Result<Feed, Status> {
    let silence = Duration::from_secs(8);
    Feed::open(channel(node), from, &Filter::default(), silence).await
}

/// Reads one item and asserts that it leaves no gap. Returns `false` if the stream has ended.
async fn step(feed: &mut Feed, next: &mut Revision) -> bool {
    match feed.next().await {
        Ok(Some(Item::Event(event))) => {
            assert_eq!(event.revision, *next, "the watch skipped or repeated an event");
            *next += 1;
        }
        Ok(Some(Item::Heartbeat(beat))) => {
            assert_eq!(
                beat.revision + 1,
                *next,
                "a heartbeat does not match the last delivered event"
            );
        }
        Ok(Some(other)) => panic!("{other:?}"),
        Ok(None) | Err(_) => return false,
    }
    true
}

/// Watches a node up to revision `last`, reconnecting as needed.
async fn follow_to(node: usize, next: &mut Revision, last: Revision) {
    let started = Instant::now();
    while *next <= last {
        assert!(started.elapsed() < TIMEOUT, "the watch is stuck at revision {next}");
        if let Ok(mut feed) = watch(node, *next).await {
            while *next <= last && step(&mut feed, next).await {}
        }
    }
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn stalled_watch_delivers_all_events_in_order() {
    run_scenario_with_config(161, 3, Some((4_096, 0)), delay_cut_off, |control| async move {
        form(3).await;
        let old = find_leader(0).await;
        let [watched, other] = others(old);
        let mut next = 1;
        let mut feed = watch(watched, next).await.unwrap();
        assert!(step(&mut feed, &mut next).await);
        // Stop reading, and write more events than the stream can buffer.
        import(other, &id("first"), 0..2_000).await;
        // Let the watched node fall far enough behind to need a snapshot, then crash the leader.
        partition(watched, others(watched));
        let before = control.log_count(SNAPSHOT_INSTALLED);
        import(other, &id("second"), 2_000..4_000).await;
        // The leader purges entries only after the append that carries them has timed out, which
        // takes up to 10 s of simulated time.
        tokio::time::sleep(Duration::from_secs(11)).await;
        reconnect(watched, others(watched));
        wait_until("a snapshot is installed", TIMEOUT, || async {
            (control.log_count(SNAPSHOT_INSTALLED) > before).then_some(())
        })
        .await;
        control.crash(old).await;
        opt_out(other, "s1").await;
        control.restart(old).await;
        let last = revision(other).await;

        while next <= last && step(&mut feed, &mut next).await {}
        assert!(
            next > 2_000,
            "the watch ended at revision {next}, before delivering the events that the node \
             already had"
        );
        drop(feed);
        assert_converged(3).await;
        follow_to(watched, &mut next, last).await;
        // Resume the watch on another node.
        let mut feed = watch(other, next).await.unwrap();
        opt_out(old, "s2").await;
        while next <= last + 1 {
            assert!(step(&mut feed, &mut next).await);
        }
    });
}

#[test]
fn watch_ahead_of_node_waits_or_is_rejected() {
    run_scenario_with_config(162, 3, None, delay_cut_off, |control| async move {
        form(3).await;
        let initial_leader = find_leader(0).await;
        let behind = others(initial_leader)[0];
        let mut before = revision(behind).await + 1;
        let mut open = watch(behind, before).await.unwrap();
        partition(behind, others(behind));
        for subject in 0..20 {
            opt_out(initial_leader, &format!("s{subject}")).await;
        }
        let reached = revision(initial_leader).await;
        // Resume from a revision that the partitioned node has not reached.
        let error = watch(behind, reached + 1).await.err().map(|status| reason(&status));
        assert_eq!(error.as_deref(), Some("NO_QUORUM"));
        // The stream that was already open must not advance beyond the node's own revision.
        let initial = before;
        for _ in 0..5 {
            assert!(step(&mut open, &mut before).await);
        }
        assert_eq!(before, initial);

        control.slow_disk(behind, Duration::from_millis(200)).await;
        reconnect(behind, others(behind));
        let mut feed = wait_until("the watch opens", TIMEOUT, || async {
            watch(behind, reached + 1).await.ok()
        })
        .await;
        assert_eq!(
            revision(behind).await,
            reached,
            "the watch must not open until the node has caught up"
        );
        let mut next = reached + 1;
        opt_out(initial_leader, "last").await;
        while next <= reached + 1 {
            assert!(step(&mut feed, &mut next).await);
        }
        while before <= reached + 1 {
            assert!(step(&mut open, &mut before).await);
        }
        // A watch cannot start at a revision that no node has reached.
        for node in 0..3 {
            let error = watch(node, reached + 100).await.err();
            let error_reason = error.map(|status| reason(&status));
            assert_eq!(error_reason.as_deref(), Some("REVISION_AHEAD"), "node {node}");
        }
    });
}
