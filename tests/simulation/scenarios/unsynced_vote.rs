//! A node must sync its vote before granting it. Otherwise a crash could erase the vote and allow
//! two leaders in one term.

use std::time::Duration;

use refrain::proto::v1::Decision;
use test_support::invariants::history::Change;
use tokio::time::{sleep, timeout};

use super::harness::{
    TIMEOUT, find_leader, id, leader_term, opt_out, others, partition, quick_status, reconnect,
    run_scenario, set, wait_for_decision,
};
use crate::operator::{form, wait_until};

#[test]
fn voter_crash_never_yields_two_leaders_per_term() {
    run_scenario(81, 3, None, |control| async move {
        form(3).await;
        let incumbent = find_leader(0).await;
        let [rival, voter] = others(incumbent);
        let before =
            wait_until("the initial leader reports its term", TIMEOUT, || leader_term(incumbent))
                .await;
        // Make `voter` miss an entry. With a shorter log, it can vote for either of the other nodes
        // but cannot win an election itself.
        partition(voter, others(voter));
        opt_out(incumbent, "s0").await;
        control.slow_disk(voter, Duration::from_secs(3_600)).await;
        partition(incumbent, [rival]);
        reconnect(voter, [rival]);
        wait_until("the rival starts an election", TIMEOUT, || async {
            (quick_status(rival).await?.term > before).then_some(())
        })
        .await;
        let elected = wait_until("the rival becomes the leader", TIMEOUT, || leader_term(rival));
        let elected = timeout(Duration::from_secs(3), elected).await.ok();

        // Crash the voter so that it loses any unsynced vote, then let it form a quorum with the
        // original leader.
        partition(rival, [voter]);
        control.crash(voter).await;
        control.crash(incumbent).await;
        control.restart(voter).await;
        control.restart(incumbent).await;
        reconnect(voter, [incumbent]);
        let term =
            wait_until("the original leader is re-elected", TIMEOUT, || leader_term(incumbent))
                .await;
        assert_eq!(term, before + 1, "the scenario requires both elections to be in the same term");
        assert_ne!(elected, Some(term), "two leaders were elected in term {term}");

        // Writes committed by the original leader must survive, even if `rival` also considered
        // itself the leader.
        let result = set(rival, &id("lonely"), Change::OptOut, "s2").await;
        assert!(result.is_err(), "the rival acknowledged a write without a quorum");
        opt_out(incumbent, "s1").await;
        reconnect(rival, others(rival));
        sleep(Duration::from_secs(3)).await;
        for node in 0..3 {
            assert_eq!(wait_for_decision(node, "s1").await, Decision::Deny, "node {node}");
        }
    });
}
