//! Property test: any sequence of appends, syncs, crashes and replays produces the same journal as
//! a run without crashes.

use proptest::prelude::*;

use super::{JournalFrontier, assert_matches_reference, fill, open};
use crate::memory::{CrashOutcome, MemoryFiles};

#[derive(Debug, Clone)]
enum Step {
    /// Applies this many events.
    Apply(u64),
    /// Syncs the journal and publishes a snapshot of its frontier.
    Snapshot,
    /// Syncs the journal, then crashes before the snapshot is published.
    SyncOnly,
    /// Simulates a power failure. The seed determines the outcome of each unsynced write.
    Crash(u64),
    /// Kills the process. Unsynced writes survive in the page cache.
    Kill,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (1_u64..700).prop_map(Step::Apply),
        2 => Just(Step::Snapshot),
        1 => Just(Step::SyncOnly),
        2 => any::<u64>().prop_map(Step::Crash),
        1 => Just(Step::Kill),
    ]
}

/// Returns a seeded generator that decides whether each unsynced file is lost, kept, torn or partly
/// zeroed.
pub(super) fn random_outcomes(mut seed: u64) -> impl FnMut(&std::path::Path) -> CrashOutcome {
    move |_| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let length = usize::try_from(seed >> 40).unwrap() % 9000;
        match seed >> 33 & 3 {
            0 => CrashOutcome::Lost,
            1 => CrashOutcome::Kept,
            2 => CrashOutcome::Torn(length),
            _ => CrashOutcome::Zeroed(length),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    #[ignore = "slow: .ci/run full cluster"]
    fn crashes_lose_no_events(steps in prop::collection::vec(step(), 1..14)) {
        let disk = MemoryFiles::new();
        let mut journal = open(&disk, &JournalFrontier::default()).unwrap();
        // The state that survives a crash: the number of events in the Raft log, and the frontier
        // in the latest snapshot.
        let mut size = 0;
        let mut published = JournalFrontier::default();
        for step in steps {
            match step {
                Step::Apply(events) => {
                    size += events;
                    fill(&journal, size);
                }
                Step::Snapshot => {
                    published = JournalFrontier::decode(&journal.sync().unwrap().encode()).unwrap();
                    prop_assert_eq!(published.size(), size);
                }
                Step::SyncOnly => {
                    journal.sync().unwrap();
                    disk.crash();
                    journal = open(&disk, &published).unwrap();
                    fill(&journal, size);
                }
                Step::Crash(seed) => {
                    disk.crash_with(random_outcomes(seed));
                    journal = open(&disk, &published).unwrap();
                    fill(&journal, size);
                }
                Step::Kill => {
                    journal = open(&disk, &published).unwrap();
                    // Kill the process again halfway through the replay.
                    fill(&journal, u64::midpoint(journal.size(), size));
                    journal = open(&disk, &published).unwrap();
                    fill(&journal, size);
                }
            }
        }
        assert_matches_reference(&journal, &disk, size);
        let frontier = journal.sync().unwrap();
        disk.crash();
        assert_matches_reference(&open(&disk, &frontier).unwrap(), &disk, size);
    }
}
