//! Checks that the expected invariant checker catches each mutation of a valid history, wherever in
//! the history the mutation is applied.

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;

use super::correct::{cases, script};
use super::mutators::MUTATIONS;
use super::single_copy::run;
use crate::invariants::check_invariants;

proptest! {
    #![proptest_config(cases(150))]

    #[test]
    #[ignore = "slow: .ci/run full cluster"]
    fn each_mutation_is_caught(script in script(150), pick in any::<usize>()) {
        let history = run(&script);
        for mutation in &MUTATIONS {
            let mut build_history = history.clone();
            if (mutation.apply)(&mut build_history, pick) {
                let report = check_invariants(&build_history);
                let caught = report.violated().contains(&mutation.caught_by);
                prop_assert!(
                    caught,
                    "{}: not caught by {}: {report}",
                    mutation.name,
                    mutation.caught_by
                );
            }
        }
    }
}

/// Each mutation must apply to enough generated histories to be tested, and each invariant must be
/// targeted by at least one mutation.
#[test]
fn every_mutation_is_exercised() {
    let mut random = TestRunner::deterministic();
    let mut applied = [0; MUTATIONS.len()];
    for pick in 0..60 {
        let script = script(150).new_tree(&mut random).unwrap().current();
        let history = run(&script);
        for (mutation, applied) in MUTATIONS.iter().zip(&mut applied) {
            *applied += usize::from((mutation.apply)(&mut history.clone(), pick));
        }
    }
    println!("{applied:?}");
    for (mutation, applied) in MUTATIONS.iter().zip(applied) {
        assert!(applied > 5, "{}: applied only {applied} times", mutation.name);
    }
    for invariant in crate::invariants::INVARIANTS {
        let mut mutations = MUTATIONS.iter();
        assert!(
            mutations.any(|mutation| mutation.caught_by == invariant.number),
            "{}",
            invariant.number
        );
    }
}
