//! A new leader's commit index may be out of date, so reads must wait until the leader has
//! committed an entry in its own term.

use std::time::Duration;

use refrain::proto::v1::Decision;
use test_support::invariants::history::{Change, Outcome};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::harness::{TIMEOUT, check, find_leader, id, others, partition, run_scenario, set};
use crate::operator::{form, status, wait_until};
use crate::world::{channel, name};

#[test]
fn read_on_new_leader_waits_for_first_commit() {
    run_scenario(111, 3, None, |control| async move {
        form(3).await;
        // Wait until the nodes have polled each other's clocks. Otherwise, the new leader would
        // have to poll its peers' clocks before serving the read, which would add an unrelated
        // delay.
        sleep(Duration::from_secs(4)).await;
        let old = find_leader(0).await;
        for node in 0..3 {
            assert_eq!(check(node, "s1").await.unwrap(), Decision::Allow);
        }
        // `new` stores and acknowledges the write, but is never notified that the write committed.
        // `another` does not receive the write, so it cannot win the election.
        let [new, another] = others(old);
        partition(another, [old]);
        control.slow_disk(new, Duration::from_millis(400)).await;
        let change = tokio::spawn(set_once(old));
        sleep(Duration::from_millis(100)).await;
        turmoil::partition_oneway(name(old), name(new));
        let done = change.await.unwrap().unwrap();
        let Outcome::Done { revision: written, .. } = done else {
            panic!("{done:?}");
        };
        partition(old, [new]);
        control.slow_disk(another, Duration::from_millis(400)).await;
        control.crash(old).await;

        // The new leader can reach a quorum immediately, but the slow disks delay committing the
        // first entry of its term.
        //
        // A status call waits for the crashed node until its deadline, so the deadline must be much
        // shorter than that delay.
        let before = wait_until("the follower becomes the leader", TIMEOUT, || async {
            let status = status(channel(new), Duration::from_millis(50)).await.ok()?;
            let mut members = status.members.iter();
            let own = members.find(|member| member.node_id == status.answered_by)?;
            (status.answered_by == status.leader_id).then_some(own.revision)
        })
        .await;
        assert!(
            before < written,
            "the new leader has already applied the write: it is at revision {before}, the write \
             is at {written}"
        );
        let started = Instant::now();
        let (one, two) = tokio::join!(check(new, "s1"), check(another, "s1"));
        for result in [one, two] {
            assert_eq!(result.unwrap(), Decision::Deny);
        }
        assert!(
            started.elapsed() > Duration::from_millis(100),
            "the checks arrived after the first commit, so the scenario tested nothing"
        );
    });
}

async fn set_once(node: usize) -> Result<Outcome, Status> {
    set(node, &id("s1"), Change::OptOut, "s1").await
}
