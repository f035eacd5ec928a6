//! A deposed leader cannot tell whether the next leader overwrote or committed its pending entries.
//!
//! In both cases, openraft reports the entries as discarded. The node must therefore not report
//! such a write to the client as "not applied".

use std::time::Duration;

use refrain::proto::v1::Decision;
use test_support::{
    invariants::history::{Change, Outcome},
    workload::calls,
};
use tokio::time::sleep;

use super::harness::{
    SNAPSHOT_INSTALLED, SimControl, TIMEOUT, check, delay_cut_off, find_leader, id, opt_out,
    others, partition, reconnect, run_scenario, run_scenario_with_config, wait_for_decision,
};
use crate::operator::{form, status, wait_until};
use crate::world::{channel, name};

/// Spawns an opt-out request with a long deadline.
fn spawn_opt_out(
    node: usize,
    subject: String,
) -> tokio::task::JoinHandle<Result<Outcome, tonic::Status>> {
    tokio::spawn(async move {
        let (id, purposes) = (id(&subject), ["analytics".to_owned()]);
        let deadline = Duration::from_millis(9_500);
        calls::set(channel(node), deadline, &id, Change::OptOut, &subject, &purposes).await
    })
}

/// Fills the nodes' disks so that they reject writes and no retry can succeed.
async fn fill_disks(control: &SimControl, nodes: impl IntoIterator<Item = usize>) {
    for node in nodes {
        control.with_sim(move |_, hosts| hosts[node].machine().disk.fill(0)).await;
    }
    // Wait for the nodes' periodic free space check.
    sleep(Duration::from_secs(1)).await;
}

#[test]
fn overwritten_entry_is_not_acknowledged() {
    run_scenario(91, 3, None, |control| async move {
        form(3).await;
        let old = find_leader(0).await;
        let [new, _] = others(old);
        partition(old, others(old));
        let waiting: Vec<_> = (0..6).map(|n| spawn_opt_out(old, format!("stale{n}"))).collect();
        sleep(Duration::from_millis(100)).await;
        // Commit different entries at the same log indexes.
        for n in 0..6 {
            opt_out(new, &format!("s{n}")).await;
        }
        fill_disks(&control, 0..3).await;
        reconnect(old, others(old));
        assert_eq!(wait_for_decision(old, "s5").await, Decision::Deny);
        for waiting in waiting {
            let result = waiting.await.unwrap();
            assert!(result.is_err(), "an overwritten write was acknowledged: {result:?}");
        }
        for n in 0..6 {
            for node in 0..3 {
                let (stale, committed) = (format!("stale{n}"), format!("s{n}"));
                assert_eq!(check(node, &stale).await.unwrap(), Decision::Allow);
                assert_eq!(check(node, &committed).await.unwrap(), Decision::Deny);
            }
        }
    });
}

#[test]
fn entry_committed_by_successor_is_not_reported_failed() {
    // Take frequent snapshots and retain no log entries, so that the old leader receives its own
    // pending entry only as part of a snapshot.
    run_scenario_with_config(92, 3, Some((300, 0)), delay_cut_off, |control| async move {
        form(3).await;
        let old = find_leader(0).await;
        let [new, other] = others(old);
        for deaf_to in others(old) {
            turmoil::partition_oneway(name(deaf_to), name(old));
        }
        let waiting = spawn_opt_out(old, "s1".to_owned());
        sleep(Duration::from_millis(100)).await;
        partition(old, others(old));
        for subject in 100..130 {
            opt_out(new, &format!("s{subject}")).await;
        }
        assert_eq!(
            wait_for_decision(new, "s1").await,
            Decision::Deny,
            "the new leader must have committed the entry"
        );
        // If the leader's disk is full, a write waits a limited time for a new leader to take over.
        // Sleep until that time limit has expired for the pending write, and only then fill the
        // disks.
        sleep(Duration::from_secs(3)).await;
        fill_disks(&control, [new, other]).await;
        let before = control.log_count(SNAPSHOT_INSTALLED);
        assert!(!waiting.is_finished(), "the write returned before the partition was healed");
        reconnect(old, others(old));
        wait_until("a snapshot is installed", TIMEOUT, || async {
            (control.log_count(SNAPSHOT_INSTALLED) > before).then_some(())
        })
        .await;
        let result = waiting.await.unwrap();
        let outcome = result.unwrap_or_else(|status| calls::error_outcome(&status));
        assert_ne!(outcome, Outcome::Failed, "a committed write was reported as not applied");
        for node in 0..3 {
            assert_eq!(wait_for_decision(node, "s1").await, Decision::Deny);
        }
    });
}

/// The old leader's uncommitted entries reach beyond the snapshot that replaces them.
#[test]
fn snapshot_over_uncommitted_entries_raises_no_alarm() {
    for restarts in [false, true] {
        run_scenario(93, 3, Some((4_000, 0)), move |control| async move {
            form(3).await;
            let old = find_leader(0).await;
            let [new, _] = others(old);
            opt_out(old, "committed").await;
            partition(old, others(old));
            let mut waiting = Vec::new();
            for n in 0..200 {
                waiting.push(spawn_opt_out(old, format!("stale{n}")));
                // Writes that arrive together would share an entry.
                sleep(Duration::from_millis(2)).await;
            }
            for result in futures::future::join_all(waiting).await {
                assert!(result.unwrap().is_err());
            }
            if restarts {
                control.crash(old).await;
                control.restart(old).await;
            }
            for subject in 100..160 {
                opt_out(new, &format!("s{subject}")).await;
            }
            // Advance the simulated time until the log has been purged.
            sleep(Duration::from_secs(1)).await;
            let before = control.log_count(SNAPSHOT_INSTALLED);
            reconnect(old, others(old));
            assert_eq!(wait_for_decision(old, "s159").await, Decision::Deny);
            assert!(control.log_count(SNAPSHOT_INSTALLED) > before, "no snapshot was installed");
            let alarms = status(channel(old), TIMEOUT).await.unwrap().alarms;
            assert_eq!(alarms, [""; 0], "restarts: {restarts}");
        });
    }
}
