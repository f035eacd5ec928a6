//! If a leader stops responding but keeps its connections open, calls must not be blocked for long.
//! However, a leader that is only briefly delayed must remain the leader.

use std::time::Duration;

use test_support::{
    invariants::history::{Change, Outcome},
    workload::calls,
};
use tokio::time::sleep;

use super::harness::{find_leader, id, leader_term, opt_out, others, run_scenario};
use crate::operator::form;
use crate::world::{channel, name};

/// Forms a cluster of three nodes and suspends all traffic between the leader and its followers.
/// Returns the leader and its term.
async fn silence_leader() -> (usize, Option<u64>) {
    form(3).await;
    opt_out(0, "before").await;
    // Wait until the nodes have polled each other's clocks for the first time. A new member must
    // complete this poll before it can serve reads as the leader, and an unresponsive peer would
    // delay the poll.
    sleep(Duration::from_secs(5)).await;
    let old = find_leader(0).await;
    let term = leader_term(old).await;
    for other in others(old) {
        turmoil::hold(name(old), name(other));
    }
    (old, term)
}

#[test]
fn calls_complete_within_one_second_despite_silent_leader() {
    run_scenario(18, 3, None, |_| async {
        let (old, _) = silence_leader().await;
        let [one, other] = others(old).map(channel);
        let second = Duration::from_secs(1);
        let (id, purposes) = (id("waits"), ["analytics".to_owned()]);
        let before = ["before".to_owned()];
        let (written, read) = tokio::join!(
            calls::set(one, second, &id, Change::OptOut, "waits", &purposes),
            calls::check(other, second, &before, "analytics"),
        );
        written.expect("the write must not wait for the old leader");
        let read = read.expect("the check must not wait for the old leader");
        assert!(matches!(read, Outcome::Decided { allow: false, .. }));
    });
}

#[test]
fn delay_below_election_timeout_keeps_leader() {
    run_scenario(18, 3, None, |_| async {
        let (old, term) = silence_leader().await;
        assert!(term.is_some());
        sleep(Duration::from_millis(400)).await;
        for other in others(old) {
            turmoil::release(name(old), name(other));
        }
        sleep(Duration::from_secs(3)).await;
        assert_eq!(leader_term(old).await, term);
    });
}
