//! Once an opt-out commits on the majority side of a partition, the isolated old leader never
//! returns ALLOW for that subject. The old leader also commits nothing without a quorum.

use refrain::proto::v1::Decision;
use test_support::invariants::history::Change;

use super::harness::{
    check, find_leader, id, opt_out, others, run_scenario, set, wait_for_decision,
};
use crate::operator::form;
use crate::world::name;

#[test]
fn no_node_allows_after_acknowledged_opt_out() {
    run_scenario(4_711, 3, None, |_| async {
        form(3).await;
        opt_out(1, "s1").await;
        for node in 0..3 {
            assert_eq!(check(node, "s1").await.unwrap(), Decision::Deny);
            assert_eq!(check(node, "s2").await.unwrap(), Decision::Allow);
        }
        let old = find_leader(0).await;
        for other in others(old) {
            turmoil::partition(name(old), name(other));
        }
        opt_out(others(old)[0], "s2").await;
        // No node may return ALLOW from now on. The old leader has not seen the opt-out, so it must
        // return an error.
        let mut rejected = 0;
        for _ in 0..20 {
            match check(old, "s2").await {
                Ok(decision) => {
                    assert_eq!(decision, Decision::Deny, "the old leader returned ALLOW");
                }
                Err(_) => rejected += 1,
            }
            for other in others(old) {
                if let Ok(decision) = check(other, "s2").await {
                    assert_eq!(decision, Decision::Deny, "node {other} returned ALLOW");
                }
            }
        }
        assert!(rejected > 0, "the old leader served every check despite the partition");
        let result = set(old, &id("lonely"), Change::OptOut, "s3").await;
        assert!(result.is_err(), "a leader without a quorum acknowledged a write");

        for other in others(old) {
            turmoil::repair(name(old), name(other));
        }
        for node in 0..3 {
            assert_eq!(wait_for_decision(node, "s2").await, Decision::Deny, "node {node}");
        }
        assert_ne!(find_leader(old).await, old, "the old leader did not step down");
    });
}
