//! Tests of backfill after a snapshot install. Only bundles that pass verification are accepted.

use bytes::Bytes;
use proptest::prelude::*;

use super::{
    JournalFrontier, assert_matches_reference, fill, leaf, new_journal, open,
    replay::random_outcomes,
};
use crate::{
    files::Files,
    journal::{Journal, JournalError, path, tree::WIDTH},
    memory::MemoryFiles,
};

/// Creates an empty journal and installs the leader's snapshot on it.
fn installed(leader: &Journal) -> (MemoryFiles, Journal) {
    let (disk, journal) = new_journal(0);
    journal.install(&leader.sync().unwrap()).unwrap();
    (disk, journal)
}

fn backfill_from(leader: &Journal, journal: &Journal, bundle: u64) {
    let (entries, evidence) = leader.bundle(bundle).unwrap();
    journal.backfill(bundle, entries, evidence).unwrap();
}

#[test]
fn new_node_backfills_missing_bundles() {
    let size = 5 * WIDTH + 30;
    let (_, leader) = new_journal(size);
    let (disk, journal) = installed(&leader);
    assert_eq!((journal.size(), journal.root()), (size, leader.root()));
    assert_eq!(journal.missing_bundles(10), [4, 3, 2, 1, 0]);
    assert_eq!(journal.missing_bundles(2), [4, 3]);
    assert_eq!(journal.earliest(), 5 * WIDTH + 1);
    let assert_missing = |error| {
        let JournalError::Missing { earliest } = error else {
            panic!("{error}");
        };
        assert_eq!(earliest, 5 * WIDTH + 1);
    };
    assert_missing(journal.read(1, 10, 100).unwrap_err());
    assert_missing(journal.root_at(300).unwrap_err());
    assert_missing(journal.bundle(3).unwrap_err());
    assert_eq!(journal.root_at(2 * WIDTH).unwrap(), leader.root_at(2 * WIDTH).unwrap());
    assert_eq!(journal.read(5 * WIDTH + 1, size, 1 << 20).unwrap().len(), 30);

    // The node continues to apply events during the backfill.
    fill(&journal, size + 300);
    fill(&leader, size + 300);
    backfill_from(&leader, &journal, 4);
    backfill_from(&leader, &journal, 2);
    assert_eq!(journal.earliest(), 4 * WIDTH + 1);
    assert_eq!(journal.missing_bundles(10), [3, 1, 0]);
    // A read stops at the first missing bundle.
    let page = journal.read(2 * WIDTH + 200, size, usize::MAX).unwrap();
    assert_eq!(page.last().unwrap().0, 3 * WIDTH);
    for bundle in [3, 0, 1, 1] {
        backfill_from(&leader, &journal, bundle);
    }
    assert_matches_reference(&journal, &disk, size + 300);
}

#[test]
fn backfill_is_durable_after_last_bundle() {
    let (_, leader) = new_journal(4 * WIDTH + 1);
    let frontier = leader.sync().unwrap();
    let (disk, journal) = installed(&leader);
    for bundle in [0, 1, 2] {
        backfill_from(&leader, &journal, bundle);
    }
    // Unsynced bundles survive a process restart.
    let journal = open(&disk.copy(), &frontier).unwrap();
    assert_eq!(journal.missing_bundles(10), [3]);
    // A power failure before the backfill completes can lose bundles, which are then fetched again.
    let before = disk.paths();
    disk.crash();
    assert!(disk.paths().len() < before.len());
    let journal = open(&disk, &frontier).unwrap();
    assert_eq!(journal.missing_bundles(10), [3, 2, 1, 0]);
    for bundle in journal.missing_bundles(10) {
        backfill_from(&leader, &journal, bundle);
    }
    disk.crash();
    assert_matches_reference(&open(&disk, &frontier).unwrap(), &disk, 4 * WIDTH + 1);
    // Once the backfill has completed, a missing bundle is reported as damage.
    disk.remove(&path::entries(2)).unwrap();
    assert!(matches!(open(&disk, &frontier), Err(JournalError::Damaged(_))));
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn upper_tile_is_written_after_last_covered_bundle() {
    let bundles = 257;
    let (leader_disk, leader) = new_journal(bundles * WIDTH);
    let (disk, journal) = installed(&leader);
    let tile = path::tile(1, 0);
    for bundle in journal.missing_bundles(1000) {
        assert_eq!(disk.read(&tile).unwrap(), None);
        backfill_from(&leader, &journal, bundle);
    }
    assert_eq!(disk.read(&tile).unwrap(), leader_disk.read(&tile).unwrap());
    disk.crash();
    let journal = open(&disk, &leader.frontier()).unwrap();
    assert_matches_reference(&journal, &disk, bundles * WIDTH);
}

#[test]
fn tampered_bundles_are_rejected() {
    let (_, leader) = new_journal(2 * WIDTH);
    let (disk, journal) = installed(&leader);
    let before = disk.paths();
    let (entries, evidence) = leader.bundle(0).unwrap();
    assert!(!evidence.is_empty(), "this test requires a bundle with evidence");
    let (other_entries, other_evidence) = leader.bundle(1).unwrap();
    assert!(other_evidence.is_empty());
    let flipped = |bytes: &Bytes, at: usize| {
        let mut bytes = bytes.to_vec();
        bytes[at] ^= 1;
        Bytes::from(bytes)
    };
    let longer = |bytes: &Bytes| Bytes::from([bytes, &b"\0\0"[..]].concat());
    let mut tampered = vec![
        (other_entries, other_evidence),
        (Bytes::new(), evidence.clone()),
        (longer(&entries), evidence.clone()),
        (entries.slice(..entries.len() - 1), evidence.clone()),
        (entries.clone(), Bytes::new()),
        (entries.clone(), longer(&evidence)),
        (entries.clone(), evidence.slice(1..)),
    ];
    tampered
        .extend((0..entries.len()).step_by(29).map(|at| (flipped(&entries, at), evidence.clone())));
    tampered.extend((0..evidence.len()).map(|at| (entries.clone(), flipped(&evidence, at))));
    for (entries, evidence) in tampered {
        let error = journal.backfill(0, entries, evidence).unwrap_err();
        assert!(matches!(error, JournalError::Rejected(_)), "{error}");
    }
    // Evidence is rejected for a bundle that should have none.
    let (one, _) = leader.bundle(1).unwrap();
    assert!(journal.backfill(1, one, evidence.clone()).is_err());
    assert!(journal.backfill(2, entries.clone(), evidence.clone()).is_err(), "no such bundle");
    assert!(journal.bundle(2).is_err());
    assert_eq!(disk.paths(), before);
    assert_eq!(journal.missing_bundles(10), [1, 0]);
    journal.backfill(0, entries, evidence).unwrap();
    assert_eq!(journal.missing_bundles(10), [1]);
}

#[test]
fn install_keeps_existing_bundles() {
    let (_, leader) = new_journal(6 * WIDTH + 9);
    let (disk, journal) = new_journal(2 * WIDTH + 50);
    journal.install(&leader.sync().unwrap()).unwrap();
    assert_eq!(journal.missing_bundles(10), [5, 4, 3, 2]);
    for bundle in journal.missing_bundles(10) {
        backfill_from(&leader, &journal, bundle);
    }
    assert_matches_reference(&journal, &disk, 6 * WIDTH + 9);

    // A previous run may have written bundles beyond the applied revision. Any such bundle that
    // passes verification is kept, even if it was never synced.
    let (disk, previous_run) = new_journal(5 * WIDTH);
    previous_run.sync().unwrap();
    drop(previous_run);
    disk.write(&path::entries(3), b"torn").unwrap();
    let journal = open(&disk, &JournalFrontier::default()).unwrap();
    fill(&journal, WIDTH + 1);
    journal.install(&leader.frontier()).unwrap();
    assert_eq!(journal.missing_bundles(10), [5, 3]);
}

#[test]
fn snapshot_that_does_not_extend_journal_is_rejected() {
    let (_, leader) = new_journal(3 * WIDTH);
    let (_, behind) = new_journal(WIDTH);
    let rejected = leader.install(&behind.frontier()).unwrap_err();
    assert!(matches!(rejected, JournalError::Rejected(_)), "{rejected}");

    let assert_diverged = |own: &Journal, theirs: &Journal| {
        let error = own.install(&theirs.frontier()).unwrap_err();
        assert!(matches!(error, JournalError::Diverged { .. }), "{error}");
    };
    let (_, other) = new_journal(0);
    other.append(b"something else", None).unwrap();
    let (_, short) = new_journal(1);
    assert_diverged(&other, &short);
    fill(&other, 2 * WIDTH);
    assert_diverged(&other, &leader);
    let (_, other) = new_journal(0);
    for revision in 1..=WIDTH {
        other.append(&leaf(revision), Some(b"other evidence")).unwrap();
    }
    assert_diverged(&other, &leader);
    leader.install(&leader.frontier()).unwrap();
}

#[derive(Debug, Clone)]
enum Step {
    /// Applies this many events on both the leader and this node.
    Apply(u64),
    /// Applies this many events on the leader only, then installs the leader's snapshot on this
    /// node. If a seed is given, the node crashes during or just after the installation.
    Install(u64, Option<u64>),
    /// Fetches the missing bundle selected by this index.
    Backfill(usize),
    /// Syncs the journal and publishes a local snapshot.
    Snapshot,
    Crash(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (1_u64..400).prop_map(Step::Apply),
        2 => (1_u64..900, prop::option::of(any::<u64>()))
            .prop_map(|(n, seed)| Step::Install(n, seed)),
        5 => any::<usize>().prop_map(Step::Backfill),
        1 => Just(Step::Snapshot),
        2 => any::<u64>().prop_map(Step::Crash),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    #[ignore = "slow: .ci/run full cluster"]
    fn backfill_survives_crash_at_any_point(steps in prop::collection::vec(step(), 1..20)) {
        let (_, leader) = new_journal(0);
        let disk = MemoryFiles::new();
        let mut journal = open(&disk, &JournalFrontier::default()).unwrap();
        let mut published = JournalFrontier::default();
        let restart = |seed, published: &JournalFrontier| {
            disk.crash_with(random_outcomes(seed));
            let journal = open(&disk, published).unwrap();
            fill(&journal, leader.size());
            journal
        };
        for step in steps {
            match step {
                Step::Apply(events) => {
                    fill(&leader, leader.size() + events);
                    fill(&journal, leader.size());
                }
                Step::Install(events, crash) => {
                    fill(&leader, leader.size() + events);
                    let frontier = leader.sync().unwrap();
                    // The seed determines whether the crash happens before or after the journal
                    // installs the published snapshot.
                    if crash.is_some_and(|seed| seed % 2 == 0) {
                        published = frontier.clone();
                    } else {
                        journal.install(&frontier).unwrap();
                        published = frontier;
                    }
                    if let Some(seed) = crash {
                        journal = restart(seed, &published);
                    }
                }
                Step::Backfill(index) => {
                    let missing = journal.missing_bundles(usize::MAX);
                    if !missing.is_empty() {
                        backfill_from(&leader, &journal, missing[index % missing.len()]);
                    }
                }
                Step::Snapshot => published = journal.sync().unwrap(),
                Step::Crash(seed) => journal = restart(seed, &published),
            }
            prop_assert_eq!(journal.root(), leader.root());
        }
        for bundle in journal.missing_bundles(usize::MAX) {
            backfill_from(&leader, &journal, bundle);
        }
        assert_matches_reference(&journal, &disk, leader.size());
        let frontier = journal.sync().unwrap();
        disk.crash();
        assert_matches_reference(&open(&disk, &frontier).unwrap(), &disk, leader.size());
    }
}
