//! Replacing leaves with markers.

use refrain_proof::tiles::{self, is_marker};

use super::*;
use crate::{files::Files as _, journal::path, memory::CrashOutcome};

/// Two events in full bundles, the first of which has evidence, and one in the partial bundle.
const REMOVED: [Revision; 3] = [5, 300, 520];
const SIZE: Revision = 530;

fn markers(journal: &Journal) -> Vec<Revision> {
    let leaves = (1..).zip(read_all(journal));
    leaves.filter(|(_, leaf)| is_marker(leaf)).map(|(revision, _)| revision).collect()
}

fn stored_markers(disk: &MemoryFiles, bundle: u64) -> usize {
    let entries = disk.read(&path::entries(bundle)).unwrap().unwrap();
    tiles::entries(&entries, 256).unwrap().into_iter().filter(|leaf| is_marker(leaf)).count()
}

fn redact_all(journal: &Journal) {
    (0..2).for_each(|bundle| journal.redact_bundle(bundle).unwrap());
}

/// Returns a journal whose removal is finished, and its frontiers before and after.
fn redacted() -> (MemoryFiles, Journal, [JournalFrontier; 2]) {
    let (disk, journal) = new_journal(SIZE);
    let before = journal.sync().unwrap();
    journal.authorize_removal(&REMOVED);
    let after = JournalFrontier::decode(&journal.sync().unwrap().encode()).unwrap();
    journal.confirm_snapshot(&after);
    redact_all(&journal);
    (disk, journal, [before, after])
}

#[test]
fn removal_keeps_the_tree_and_survives_a_power_failure() {
    let (disk, journal, [_, after]) = redacted();
    assert_eq!((markers(&journal), journal.root()), (REMOVED.to_vec(), naive_root_at(SIZE)));
    assert_eq!(journal.entries(5).unwrap()[0].evidence, None);
    assert_eq!(journal.prove(6, SIZE).unwrap(), new_journal(SIZE).1.prove(6, SIZE).unwrap());
    disk.crash_with(|_| CrashOutcome::Torn(9));
    let journal = open(&disk, &after).unwrap();
    fill(&journal, 800);
    assert_eq!((markers(&journal), journal.root()), (REMOVED.to_vec(), naive_root_at(800)));
    assert_eq!([0, 1, 2].map(|bundle| stored_markers(&disk, bundle)), [1; 3]);
}

#[test]
fn files_change_only_after_the_authorization_is_durable() {
    let (disk, journal) = new_journal(SIZE);
    let before = journal.sync().unwrap();
    journal.authorize_removal(&REMOVED);
    redact_all(&journal);
    assert_eq!((markers(&journal), stored_markers(&disk, 0)), (REMOVED.to_vec(), 0));
    assert_matches_reference(&open(&disk, &before).unwrap(), &disk, SIZE);
}

#[test]
fn unauthorized_marker_is_damage() {
    let (disk, _, [before, _]) = redacted();
    let error =
        open(&disk, &before).err().expect("an unauthorized marker was accepted").to_string();
    assert!(error.contains("removed without authorization"), "{error}");
}

#[test]
fn backfill_accepts_only_authorized_markers_and_adds_missing_ones() {
    let (_, source, [before, after]) = redacted();
    let (disk, journal) = new_journal(0);
    journal.install(&before).unwrap();
    journal.authorize_removal(&REMOVED);
    let (entries, evidence) = source.bundle(0).unwrap();
    let early = journal.backfill(0, entries.clone(), evidence.clone());
    assert!(matches!(early, Err(JournalError::Rejected(_))));
    journal.confirm_snapshot(&after);
    journal.backfill(0, entries, evidence).unwrap();
    let (entries, evidence) = new_journal(SIZE).1.bundle(1).unwrap();
    journal.backfill(1, entries, evidence).unwrap();
    assert_eq!([0, 1].map(|bundle| stored_markers(&disk, bundle)), [1; 2]);
}

#[test]
fn lagging_journal_installs_a_frontier_with_markers() {
    let (_, _, [_, after]) = redacted();
    let (_, journal) = new_journal(SIZE - 1);
    journal.install(&after).unwrap();
    assert_eq!(markers(&journal), REMOVED);
}
