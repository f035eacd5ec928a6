//! An opt-in that is delayed or retried does not undo a newer opt-out.

use std::time::Duration;

use futures::join;
use refrain::proto::v1::Decision;
use test_support::{
    invariants::history::{Change, Outcome},
    workload::calls::{self, reason},
};
use tokio::time::sleep;

use super::harness::{
    SNAPSHOT_INSTALLED, TIMEOUT, find_leader, id, opt_out, others, run_scenario, set,
    wait_for_decision,
};
use crate::operator::{form, wait_until};
use crate::world::{channel, name};

/// Retrying an opt-in after a newer opt-out returns the original response and has no effect. This
/// also applies on a node that received both writes only through a snapshot.

#[test]
fn retried_opt_in_does_not_undo_newer_opt_out() {
    run_scenario(22, 3, Some((300, 0)), |control| async move {
        form(3).await;
        let behind = others(find_leader(0).await)[0];
        let up = others(behind)[0];
        control.crash(behind).await;
        let before = control.log_count(SNAPSHOT_INSTALLED);
        let opt_in = id("the opt-in");
        let first = set(up, &opt_in, Change::OptIn, "s1").await.unwrap();
        assert!(matches!(first, Outcome::Done { changed: true, .. }));
        opt_out(up, "s1").await;
        for subject in 100..120 {
            opt_out(up, &format!("s{subject}")).await;
        }
        // Advance the simulated time until the log has been purged.
        sleep(Duration::from_secs(1)).await;
        control.restart(behind).await;
        assert_eq!(wait_for_decision(behind, "s1").await, Decision::Deny);
        assert!(control.log_count(SNAPSHOT_INSTALLED) > before, "no snapshot was installed");

        // Crash one of the two nodes that stored the original request, then retry on each remaining
        // node.
        control.crash(up).await;
        for node in others(up) {
            let again = wait_until("the retry succeeds", TIMEOUT, || async {
                set(node, &opt_in, Change::OptIn, "s1").await.ok()
            })
            .await;
            assert_eq!(again, first);
            assert_eq!(wait_for_decision(node, "s1").await, Decision::Deny);
        }
    });
}

/// The person opts out while the first attempt of an earlier opt-in is delayed or lost. The test
/// covers both a first-time opt-out and a repeated opt-out, which creates no event.
#[test]
fn late_opt_in_does_not_undo_newer_opt_out() {
    run_scenario(23, 3, None, |_| async move {
        form(3).await;
        for (subject, opted_out, held) in
            [("s1", false, true), ("s2", true, true), ("s3", false, false), ("s4", true, false)]
        {
            if opted_out {
                opt_out(1, subject).await;
                sleep(Duration::from_millis(5)).await;
            }
            let opt_in = id(subject);
            if held {
                turmoil::hold("story", name(0));
            }
            let newer = async {
                opt_out(2, subject).await;
                turmoil::release("story", name(0));
            };
            let late = async {
                if held {
                    let late = set(0, &opt_in, Change::OptIn, subject).await;
                    assert_eq!(reason(&late.unwrap_err()), "OPTED_OUT_SINCE", "{subject}");
                }
            };
            join!(newer, late);
            for node in 0..3 {
                let again = set(node, &opt_in, Change::OptIn, subject).await;
                assert_eq!(reason(&again.unwrap_err()), "OPTED_OUT_SINCE", "{subject}");
                assert_eq!(wait_for_decision(node, subject).await, Decision::Deny, "{subject}");
            }
        }
    });
}

/// The opt-in has no request ID, so the receiving node generates a timestamped one. That node's
/// clock is behind the leader's, but the opt-in must still be ordered after all acknowledged
/// writes.
#[test]
fn opt_in_without_id_applies_despite_clock_skew() {
    run_scenario(24, 3, None, |control| async move {
        form(3).await;
        let initial_leader = find_leader(0).await;
        let slow = others(initial_leader)[0];
        let behind = move |sim: &mut turmoil::Sim<'static>, hosts: &mut [crate::hosts::Host]| {
            hosts[slow].machine().clock.set(sim.elapsed(), -900, 1_000);
        };
        control.with_sim(behind).await;
        for turn in 0..3 {
            let out = id(&format!("out {turn}"));
            set(initial_leader, &out, Change::OptOut, "s1").await.unwrap();
            let purposes = ["analytics".to_owned()];
            let deadline = Duration::from_secs(2);
            let back =
                calls::set(channel(slow), deadline, "", Change::OptIn, "s1", &purposes).await;
            assert!(matches!(back, Ok(Outcome::Done { changed: true, .. })), "{back:?}");
            assert_eq!(wait_for_decision(initial_leader, "s1").await, Decision::Allow);
        }
    });
}

/// Two opt-ins without a request ID wait on a node that is briefly partitioned. One person opted
/// out just before the call, and the other one does so during the wait.
#[test]
fn waiting_opt_in_revokes_only_earlier_opt_outs() {
    run_scenario(25, 3, None, |control| async move {
        form(3).await;
        let leader = find_leader(0).await;
        let [follower, _] = others(leader);
        for (round, (fast, offset_ms)) in
            [(leader, 0), (follower, 4_000), (leader, 4_000)].into_iter().enumerate()
        {
            control
                .with_sim(move |sim, hosts| {
                    for (node, host) in hosts.iter_mut().enumerate() {
                        let offset_ms = if node == fast { offset_ms } else { 0 };
                        host.machine().clock.set(sim.elapsed(), offset_ms, 1_000);
                    }
                })
                .await;
            let (earlier, later) = (format!("earlier{round}"), format!("later{round}"));
            for peer in others(follower) {
                turmoil::hold(name(follower), name(peer));
            }
            opt_out(leader, &earlier).await;
            let opt_in = async |subject: &str| {
                let purposes = ["analytics".to_owned()];
                calls::set(channel(follower), TIMEOUT, "", Change::OptIn, subject, &purposes).await
            };
            let meanwhile = async {
                sleep(Duration::from_millis(300)).await;
                opt_out(leader, &later).await;
                sleep(Duration::from_millis(1_500)).await;
                for peer in others(follower) {
                    turmoil::release(name(follower), name(peer));
                }
            };
            let (revoking, stale, ()) = join!(opt_in(&earlier), opt_in(&later), meanwhile);
            assert!(revoking.is_ok(), "round {round}: {revoking:?}");
            assert_eq!(wait_for_decision(leader, &earlier).await, Decision::Allow);
            assert_eq!(wait_for_decision(leader, &later).await, Decision::Deny, "round {round}");
            assert_eq!(reason(&stale.unwrap_err()), "OPTED_OUT_SINCE");
        }
    });
}
