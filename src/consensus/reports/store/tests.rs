use refrain_domain::{Namespace, ServiceName, fixtures};
use refrain_storage::memory::{MemoryFiles, Operation};

use super::*;

const RETENTION: Retention = Retention { max_age_ms: 10 * DAY_MS, max_bytes: 1 << 20 };

fn open(files: &MemoryFiles, retention: Retention, now: u64) -> ReportStore {
    ReportStore::open(Arc::new(files.clone()), retention, Millis(now)).unwrap()
}

/// Shuts the store down cleanly and opens it again.
fn restart(store: &ReportStore, files: &MemoryFiles, now: u64) -> ReportStore {
    store.close().unwrap();
    open(files, store.retention, now)
}

fn insert(store: &ReportStore, people: &[u8], at: u64) {
    let report = ProcessingReport {
        namespace: Namespace::default_namespace(),
        tokens: fixtures::subjects(people),
        purpose: fixtures::name("sale"),
        service: ServiceName::parse("shop").unwrap(),
        acts_for_service: true,
        schema_version: 0,
        at: Millis(at),
        proof: Proof::None,
    };
    let evaluated = [(&report, ReportVerdict::Compliant)];
    store.insert(&Principal::cluster(), evaluated.into_iter(), Millis(at));
}

fn write(store: &ReportStore, at: u64) -> io::Result<()> {
    insert(store, &[1], at);
    store.flush(|| Millis(at), Millis(at))
}

fn token(person: u8) -> [u8; 16] {
    fixtures::subject(person).token.bytes
}

/// Returns the times of the first person's reports, and the time since which they are complete.
fn found(store: &ReportStore, now: u64) -> (Vec<u64>, u64) {
    let reply = store.find("default", &[token(1)], &ErasedSubjects::default(), 1_000, Millis(now));
    let times = reply.reports.iter().map(|report| report.at_ms);
    (times.collect(), reply.since_ms)
}

#[test]
fn lookup_matches_any_identifier_once_in_queue_file_and_filter() {
    let files = MemoryFiles::new();
    let assert_found = |store: &ReportStore| {
        let count = |namespace, people: &[u8]| {
            let tokens: Vec<_> = people.iter().copied().map(token).collect();
            store.find(namespace, &tokens, &ErasedSubjects::default(), 10, Millis(9)).reports.len()
        };
        let people: [&[u8]; 3] = [&[2], &[1, 2], &[3]];
        assert_eq!(people.map(|people| count("default", people)), [1, 1, 0]);
        assert_eq!(count("other", &[1]), 0);
    };
    let store = open(&files, RETENTION, 0);
    insert(&store, &[1, 2], 5);
    assert_found(&store);
    assert!(files.paths().is_empty(), "`insert` must not do I/O");
    store.flush(|| Millis(6), Millis(6)).unwrap();
    assert_found(&store);
    let store = open(&files, RETENTION, 7);
    assert!(store.index_segment(Millis(8)) && !store.index_segment(Millis(8)));
    assert_found(&store);
}

#[test]
fn flushed_reports_survive_a_crash() {
    let files = MemoryFiles::new();
    let store = open(&files, RETENTION, 1);
    write(&store, 10).unwrap();
    write(&store, 20).unwrap();
    files.crash();
    let store = open(&files, RETENTION, 30);
    write(&store, 40).unwrap();
    assert_eq!(found(&store, 50), (vec![40, 20, 10], 30));
}

#[test]
fn crash_is_a_gap_but_a_clean_shutdown_is_not() {
    let files = MemoryFiles::new();
    let store = open(&files, RETENTION, 1);
    write(&store, 10).unwrap();
    let store = restart(&store, &files, 20);
    assert_eq!(found(&store, 25), (vec![10], 1));
    insert(&store, &[1], 30);
    files.crash();
    let store = open(&files, RETENTION, 40);
    assert_eq!(found(&store, 45), (vec![10], 40));
    store.flush(|| Millis(46), Millis(46)).unwrap();
    assert_eq!(found(&restart(&store, &files, 50), 55), (vec![10], 40));
}

#[test]
fn marker_that_an_older_version_ignored_is_a_gap() {
    let (files, path) = (MemoryFiles::new(), Path::new(CLOSED_FILE));
    let store = open(&files, RETENTION, 1);
    write(&store, 10).unwrap();
    store.close().unwrap();
    let marker = files.read(path).unwrap().unwrap();
    write(&open(&files, RETENTION, 15), 20).unwrap();
    files.write_durably(path, &marker).unwrap();
    assert_eq!(found(&open(&files, RETENTION, 30), 35), (vec![20, 10], 30));
}

#[test]
fn report_that_arrives_during_shutdown_is_a_gap() {
    for is_before_close in [true, false] {
        let files = MemoryFiles::new();
        let store = open(&files, RETENTION, 1);
        write(&store, 10).unwrap();
        if is_before_close {
            insert(&store, &[1], 20);
            store.close().unwrap();
        } else {
            store.close().unwrap();
            insert(&store, &[1], 20);
        }
        assert_eq!(found(&open(&files, RETENTION, 30), 35), (vec![10], 30));
    }
}

#[test]
fn removed_member_is_a_gap_but_an_added_one_is_not() {
    let store = open(&MemoryFiles::new(), RETENTION, 1);
    store.observe_members(vec![1], Millis(10));
    store.observe_members(vec![1, 2], Millis(20));
    assert_eq!(found(&store, 25).1, 1);
    store.observe_members(vec![1, 3], Millis(30));
    assert_eq!(found(&store, 35).1, 30);
}

#[test]
fn unconfirmed_fast_clock_deletes_nothing() {
    let files = MemoryFiles::new();
    write(&open(&files, RETENTION, 0), 10).unwrap();
    let store = open(&files, RETENTION, 400 * DAY_MS);
    for confirmed in [Millis(0), Millis(20)] {
        store.flush(|| Millis(400 * DAY_MS), confirmed).unwrap();
    }
    store.correct_since(Millis(20));
    assert_eq!(found(&store, 30), (vec![10], 20));
}

#[test]
fn expired_reports_are_hidden_and_then_deleted() {
    let files = MemoryFiles::new();
    let store = open(&files, RETENTION, 0);
    for day in 1..=30 {
        write(&store, day * DAY_MS).unwrap();
    }
    let expected = (21..=30).rev().map(|day| day * DAY_MS).collect();
    assert_eq!(found(&store, 30 * DAY_MS), (expected, 20 * DAY_MS));
    assert!(files.paths().len() <= 12, "{:?}", files.paths());
    store.flush(|| Millis(41 * DAY_MS), Millis(41 * DAY_MS)).unwrap();
    assert_eq!(files.paths(), [Path::new(SINCE_FILE)]);
}

#[test]
fn size_limit_drops_the_oldest_reports_and_is_remembered() {
    let files = MemoryFiles::new();
    let retention = Retention { max_bytes: 400, ..RETENTION };
    let store = open(&files, retention, 0);
    for day in 1..=9 {
        write(&store, day * DAY_MS).unwrap();
        let segments = files.paths().into_iter().filter(|path| path != Path::new(SINCE_FILE));
        let sizes = segments.map(|path| files.size(&path).unwrap().unwrap());
        assert!(sizes.sum::<u64>() <= 400);
    }
    let now = 9 * DAY_MS;
    let (times, since) = found(&restart(&store, &files, now), now);
    assert!((1..9).contains(&times.len()) && times[0] == now);
    assert_eq!(times.last(), Some(&since));
}

#[test]
fn zero_retention_stores_nothing() {
    let files = MemoryFiles::new();
    let retention = Retention { max_age_ms: 0, ..RETENTION };
    let store = open(&files, retention, 0);
    write(&store, 5).unwrap();
    assert_eq!((found(&store, 6), files.paths()), ((vec![], 6), vec![]));
}

#[test]
fn failed_write_is_reported_as_a_gap() {
    let files = MemoryFiles::new();
    let store = open(&files, RETENTION, 0);
    write(&store, 10).unwrap();
    files.fail(|operation, _| (operation == Operation::Write).then_some(io::ErrorKind::Other));
    assert!(write(&store, 20).is_err());
    files.heal();
    write(&store, 30).unwrap();
    assert_eq!(found(&restart(&store, &files, 40), 40), (vec![30, 10], 20));
}

#[test]
fn nearly_full_disk_is_left_to_the_log() {
    let files = MemoryFiles::new();
    let store = open(&files, RETENTION, 0);
    write(&store, 10).unwrap();
    files.set_free_bytes(Some(limits::REPORT_DISK_RESERVE / 2));
    let error = write(&store, 20).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    assert_eq!(found(&store, 30), (vec![], 20));
}

#[test]
fn truncated_segment_and_damaged_frame_are_gaps() {
    let files = MemoryFiles::new();
    let store = open(&files, RETENTION, 0);
    write(&store, 10).unwrap();
    write(&store, 20).unwrap();
    let path = segment::path(10);
    let mut bytes = files.read(&path).unwrap().unwrap();
    files.write_durably(&path, &bytes[..bytes.len() - 3]).unwrap();
    assert_eq!(found(&restart(&store, &files, 30), 30), (vec![10], 30));
    bytes[30] ^= 1;
    files.write_durably(&path, &bytes).unwrap();
    assert_eq!(found(&restart(&store, &files, 30), 30), (vec![20], 30));
}

/// The data directory fixtures cannot cover segments, because their reports would expire.
#[test]
fn segment_format_is_stable() {
    let files = MemoryFiles::new();
    write(&open(&files, RETENTION, 0), 10).unwrap();
    let stored = files.read(&segment::path(10)).unwrap().unwrap();
    let expected = "000000405246525000010a0764656661756c74120473686f701a0473616c652207636c7573\
        746572280a32140a1001010101010101010101010101010101100a26df613d";
    assert_eq!(hex::encode(stored), expected);
}

#[test]
fn erasure_hides_and_then_deletes_earlier_reports() {
    let (files, at) = (MemoryFiles::new(), fixtures::START);
    let store = open(&files, RETENTION, at - 2);
    insert(&store, &[1], at - 1);
    insert(&store, &[1, 2], at - 1);
    insert(&store, &[1], at + DAY_MS / 2);
    store.flush(|| Millis(at), Millis(at)).unwrap();
    let mut driven = fixtures::StateHarness::new();
    driven.erase(&[1]).unwrap();
    let (erased, none) = (driven.state.erased_subjects(), ErasedSubjects::default());
    let counts = |erased| {
        [1, 2].map(|person| {
            store.find("default", &[token(person)], erased, 9, Millis(at)).reports.len()
        })
    };
    assert_eq!([counts(&none), counts(&erased)], [[3, 1], [1, 1]]);
    store.remove_erased(&erased, Millis(at)).unwrap();
    assert_eq!(counts(&none), [1, 1]);
}
