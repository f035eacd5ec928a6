//! A call does not wait for the requests of earlier calls, so it costs about one round trip.

use std::time::Duration;

use futures::future::join_all;
use refrain::proto::v1::Decision;
use test_support::{invariants::history::Change, workload::calls};
use tokio::time::{Instant, sleep};

use super::harness::{check, find_leader, id, leader_term, opt_out, others, run_scenario, set};
use crate::operator::form;
use crate::world::{channel, name};

const ROUND_TRIP: Duration = Duration::from_millis(80);
const DEADLINE: Duration = Duration::from_secs(2);

/// Starts calls that overlap, and returns the longest duration.
async fn slowest(call: impl AsyncFn(u32)) -> Duration {
    let calls = (0..40).map(async |number| {
        sleep(Duration::from_millis(13) * number).await;
        let started = Instant::now();
        call(number).await;
        started.elapsed()
    });
    join_all(calls).await.into_iter().max().unwrap()
}

#[test]
fn overlapping_checks_and_writes_take_one_round_trip() {
    run_scenario(631, 3, None, |control| async move {
        form(3).await;
        let leader = find_leader(0).await;
        let term = leader_term(leader).await.unwrap();
        control
            .with_sim(|sim, _| {
                for node in 0..3 {
                    sim.set_link_latency("story", name(node), Duration::from_millis(1));
                    sim.set_link_latency(name(node), name((node + 1) % 3), ROUND_TRIP / 2);
                }
            })
            .await;
        opt_out(leader, "first").await;
        let limit = ROUND_TRIP * 13 / 10;
        for node in [leader, others(leader)[0]] {
            let (channel, subject) = (channel(node), ["first".to_owned()]);
            let check = async |_| {
                let check = calls::check(channel.clone(), DEADLINE, &subject, "analytics");
                check.await.unwrap();
            };
            check(0).await;
            let took = slowest(check).await;
            assert!(took < limit, "a check on node {node} took {took:?}");
        }
        let (channel, purposes) = (channel(leader), ["analytics".to_owned()]);
        let write = async |number: u32| {
            let (to, subject) = (channel.clone(), format!("s{number}"));
            let id = id(&subject);
            let write = calls::set(to, DEADLINE, &id, Change::OptOut, &subject, &purposes);
            write.await.unwrap();
        };
        write(100).await;
        let took = slowest(write).await;
        assert!(took < limit, "a write took {took:?}");
        assert_eq!(leader_term(leader).await, Some(term));
    });
}

/// Between writes, only heartbeats renew the leader's lease, and each reply arrives after the next
/// heartbeat was due.
#[test]
fn round_trip_above_heartbeat_interval_causes_no_election() {
    run_scenario(632, 3, None, |control| async move {
        form(3).await;
        let leader = find_leader(0).await;
        let term = leader_term(leader).await.unwrap();
        for round_trip in [130, 250, 2].map(Duration::from_millis) {
            control
                .with_sim(move |sim, _| {
                    for node in 0..3 {
                        sim.set_link_latency(name(node), name((node + 1) % 3), round_trip / 2);
                    }
                })
                .await;
            sleep(Duration::from_secs(5)).await;
            let subject = format!("s{}", round_trip.as_millis());
            set(leader, &id(&subject), Change::OptOut, &subject).await.unwrap();
            assert_eq!(check(leader, &subject).await.unwrap(), Decision::Deny);
        }
        assert_eq!(leader_term(leader).await, Some(term));
    });
}
