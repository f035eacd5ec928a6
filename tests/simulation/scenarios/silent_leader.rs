//! A leader that falls silent with its connections open holds no call for long, and one that is only late stays.

use std::time::Duration;

use tokio::time::sleep;

use super::stage::{id, leader, leads, opt_out, others, tell};
use crate::calls;
use crate::invariants::history::{Change, Outcome};
use crate::operator::form;
use crate::world::{channel, name};

/// Holds back all that passes between the leader of three nodes and the others. Returns which it is, and its term.
async fn silence_the_leader() -> (usize, Option<u64>) {
    form(3).await;
    opt_out(0, "before").await;
    // A new member leads no read before it has asked for the others' clocks, and a silent one would keep it waiting.
    sleep(Duration::from_secs(5)).await;
    let old = leader(0).await;
    let term = leads(old).await;
    for other in others(old) {
        turmoil::hold(name(old), name(other));
    }
    (old, term)
}

#[test]
fn calls_that_wait_for_a_silent_leader_are_answered_within_a_second() {
    tell(18, 3, None, |_| async {
        let (old, _) = silence_the_leader().await;
        let [one, other] = others(old).map(channel);
        let second = Duration::from_secs(1);
        let (id, purposes) = (id("waits"), ["analytics".to_owned()]);
        let before = ["before".to_owned()];
        let (written, read) = tokio::join!(
            calls::set(one, second, &id, Change::OptOut, "waits", &purposes),
            calls::check(other, second, &before, "analytics"),
        );
        written.expect("the change waits for the old leader");
        let read = read.expect("the check waits for the old leader");
        assert!(matches!(read, Outcome::Decided { allow: false, .. }));
    });
}

#[test]
fn a_leader_that_is_late_by_less_than_the_shortest_election_timeout_stays() {
    tell(18, 3, None, |_| async {
        let (old, term) = silence_the_leader().await;
        assert!(term.is_some());
        sleep(Duration::from_millis(400)).await;
        for other in others(old) {
            turmoil::release(name(old), name(other));
        }
        sleep(Duration::from_secs(3)).await;
        assert_eq!(leads(old).await, term);
    });
}
