//! Spool tests: torn writes, corruption, disk failures and capacity.

use refrain_domain::{
    IdentifierType, Namespace, Principal, PurposeName, SetPreference, Signal, SubjectToken, Token,
};
use refrain_storage::memory::{CrashOutcome, MemoryFiles, Operation};

use super::*;

fn opt_out(subject: u8) -> Proposal {
    let token = SubjectToken::new(
        IdentifierType::parse("email").unwrap(),
        Token { generation: 1, bytes: [subject; 16] },
    );
    Proposal {
        principal: Principal::parse("link").unwrap(),
        body: Body::SetPreference(SetPreference::new_opt_out(
            RequestId::new(Millis(1_700_000_000_000), [subject; 10]),
            Namespace::default_namespace(),
            vec![token],
            vec![PurposeName::parse("sale").unwrap()],
            Signal::ListUnsubscribe,
        )),
    }
}

fn open(files: &MemoryFiles) -> Spool {
    Spool::open(Arc::new(files.clone())).unwrap()
}

/// Returns a disk whose spool contains an opt-out for each of `subjects`.
fn disk_with(subjects: &[u8]) -> MemoryFiles {
    let files = MemoryFiles::new();
    let spool = open(&files);
    for subject in subjects {
        assert!(spool.append(&opt_out(*subject)).unwrap());
    }
    files
}

fn bytes(files: &MemoryFiles) -> Vec<u8> {
    files.read(Path::new(SPOOL_FILE)).unwrap().unwrap()
}

fn assert_spooled(files: &MemoryFiles, subjects: &[u8]) {
    let expected: Vec<Proposal> = subjects.iter().map(|subject| opt_out(*subject)).collect();
    let spool = open(files);
    assert_eq!(*spool.count().borrow(), subjects.len());
    assert_eq!(spool.next_batch(usize::MAX), expected);
}

#[test]
fn spooled_opt_outs_survive_crashes_until_settled() {
    let files = disk_with(&[1, 2, 3]);
    files.crash();
    assert_spooled(&files, &[1, 2, 3]);
    let spool = open(&files);
    assert_eq!(spool.next_batch(2), [opt_out(1), opt_out(2)]);
    spool.settle(&[true, false]).unwrap();
    files.crash();
    // An opt-out that needs another attempt moves to the back of the queue, so that it does not
    // block the other opt-outs.
    assert_spooled(&files, &[3, 2]);
    spool.settle(&[true, true]).unwrap();
    files.crash();
    assert_spooled(&files, &[]);
    assert!(spool.append(&opt_out(4)).unwrap());
    files.crash();
    assert_spooled(&files, &[4]);
}

#[test]
fn empty_spool_creates_no_file() {
    let files = MemoryFiles::new();
    assert_spooled(&files, &[]);
    assert_eq!(files.paths().len(), 0);
}

#[test]
fn duplicates_are_dropped_until_replay_starts() {
    let files = MemoryFiles::new();
    let spool = open(&files);
    spool.append(&opt_out(1)).unwrap();
    let mut duplicate = opt_out(1);
    if let Body::SetPreference(set) = &mut duplicate.body {
        set.request_id = RequestId::new(Millis(1_700_000_000_001), [9; 10]);
    }
    assert!(spool.append(&duplicate).unwrap());
    assert_eq!(*spool.count().borrow(), 1);
    // Once replay of the first opt-out has started, an opt-in could revoke that opt-out at any
    // time. A second, identical opt-out must therefore be spooled instead of being dropped as a
    // duplicate.
    spool.next_batch(1);
    assert!(spool.append(&duplicate).unwrap());
    assert_eq!(*spool.count().borrow(), 2);
    // Before the restart, the first opt-out may have been replayed and then revoked by an opt-in.
    // An identical opt-out must therefore be spooled again.
    let reopened = open(&files);
    assert!(reopened.append(&duplicate).unwrap());
    assert_eq!(*reopened.count().borrow(), 3);
}

#[test]
fn duplicate_keeps_latest_arrival_without_filling_spool() {
    let arrived_at = |at: usize| {
        let mut proposal = opt_out(1);
        if let Body::SetPreference(set) = &mut proposal.body {
            set.arrived_at = Some(Millis(at as u64));
        }
        proposal
    };
    let files = MemoryFiles::new();
    let spool = open(&files);
    let last = MAX_SUPERSEDED + 1;
    for at in 0..=last {
        assert!(spool.append(&arrived_at(at)).unwrap());
    }
    assert_eq!(spool.next_batch(usize::MAX), [arrived_at(last)]);
    assert_eq!(open(&files).next_batch(usize::MAX), [arrived_at(last - 1), arrived_at(last)]);
}

#[test]
fn resent_opt_out_keeps_first_arrival() {
    let resend = |body: Body, at: u64| {
        let event_id = refrain_domain::EventId::new(Millis(at), [0; 10]);
        let command = Proposal::internal(body).into_command(Millis(at), event_id);
        resend::opt_outs(&command, || RequestId::new(Millis(9), [0; 10])).remove(0)
    };
    let Body::SetPreference(set) = resend(resend(opt_out(1).body, 5), 7) else {
        panic!("expected an opt-out");
    };
    assert_eq!(set.arrived_at, Some(Millis(5)));
}

#[test]
fn torn_tail_is_truncated_without_losing_earlier_records() {
    let two = bytes(&disk_with(&[1, 2]));
    let three = bytes(&disk_with(&[1, 2, 3]));
    for length in two.len() + 1..three.len() {
        for zeros in [0, three.len() - length] {
            let files = MemoryFiles::new();
            let torn = [&three[..length], &vec![0; zeros]].concat();
            files.write_durably(Path::new(SPOOL_FILE), &torn).unwrap();
            assert!(open(&files).is_damaged(), "{length} {zeros}");
            assert_spooled(&files, &[1, 2]);
            assert_eq!(bytes(&files), two, "{length} {zeros}");
        }
    }
}

#[test]
fn corruption_is_detected_and_loses_at_most_one_record() {
    let intact = bytes(&disk_with(&[1, 2, 3]));
    for offset in 0..intact.len() {
        let mut damaged = intact.clone();
        damaged[offset] ^= 0x10;
        let found = read_all(&damaged).unwrap();
        assert!(found.damaged, "byte {offset}");
        let lost = 3 - found.proposals.len();
        assert_eq!(lost, usize::from(offset >= HEADER_BYTES), "byte {offset}");
        let files = MemoryFiles::new();
        files.write_durably(Path::new(SPOOL_FILE), &damaged).unwrap();
        let spool = open(&files);
        assert!(spool.append(&opt_out(4)).unwrap());
        assert_eq!(spool.next_batch(9).len(), 4 - lost);
        let repaired = read_all(&bytes(&files)).unwrap();
        assert!(!repaired.damaged);
        let copy = files.read(Path::new(DAMAGED_FILE)).unwrap();
        assert_eq!(copy, Some(damaged));
    }
}

#[test]
fn damaged_spool_is_not_repaired_before_its_copy_is_durable() {
    let files = MemoryFiles::new();
    let damaged = [bytes(&disk_with(&[1, 2])), vec![0; 40]].concat();
    files.write_durably(Path::new(SPOOL_FILE), &damaged).unwrap();
    files.fail(|operation, _| (operation == Operation::Sync).then_some(io::ErrorKind::Other));
    assert!(open(&files).is_damaged());
    files.heal();
    files.crash();
    assert_eq!(bytes(&files), damaged);
    assert_spooled(&files, &[1, 2]);
    files.crash();
    let spool = open(&files);
    assert!(spool.is_damaged());
    files.remove(Path::new(DAMAGED_FILE)).unwrap();
    assert!(!spool.is_damaged());
}

#[test]
fn damaged_spool_is_copied_once_the_disk_has_space_again() {
    let files = MemoryFiles::new();
    let damaged = [bytes(&disk_with(&[1, 2])), vec![0; 40]].concat();
    files.write_durably(Path::new(SPOOL_FILE), &damaged).unwrap();
    let full = io::ErrorKind::StorageFull;
    files.fail(move |operation, _| (operation == Operation::Sync).then_some(full));
    let spool = open(&files);
    files.heal();
    assert!(spool.append(&opt_out(3)).unwrap());
    files.crash();
    assert_eq!(files.read(Path::new(DAMAGED_FILE)).unwrap(), Some(damaged));
    assert_spooled(&files, &[1, 2, 3]);
}

#[test]
fn failed_sync_returns_error_and_later_appends_succeed() {
    for fate in [CrashOutcome::Lost, CrashOutcome::Kept, CrashOutcome::Torn(150)] {
        let files = disk_with(&[1]);
        let spool = open(&files);
        files.fail(|operation, _| (operation == Operation::Sync).then_some(io::ErrorKind::Other));
        assert!(spool.append(&opt_out(2)).is_err());
        assert_eq!(*spool.count().borrow(), 1);
        files.heal();
        let crashed = files.copy();
        crashed.crash_with(|_| fate);
        assert_eq!(open(&crashed).next_batch(1), [opt_out(1)], "{fate:?}");
        assert!(spool.append(&opt_out(3)).unwrap());
        files.crash();
        assert_spooled(&files, &[1, 3]);
    }
}

#[test]
fn full_spool_rejects_new_opt_outs() {
    let files = MemoryFiles::new();
    let spool = open(&files);
    let encoded = opt_out(1).encode();
    {
        let mut content = spool.content();
        (1..MAX_SPOOLED_OPT_OUTS).for_each(|_| content.push(encoded.clone()));
    }
    assert!(spool.append(&opt_out(1)).unwrap());
    assert!(spool.is_full());
    assert!(!spool.append(&opt_out(2)).unwrap());
    assert!(spool.append(&opt_out(1)).unwrap(), "a full spool must accept a duplicate");
    spool.settle(&[true]).unwrap();
    assert!(!spool.is_full());
    assert!(spool.append(&opt_out(2)).unwrap());
}

#[test]
fn newer_format_is_not_reported_as_damage() {
    let files = MemoryFiles::new();
    let newer = Envelope { format: 2, ..HEADER };
    let bytes = [newer.wrap(&[]), vec![7; 100]].concat();
    files.write_durably(Path::new(SPOOL_FILE), &bytes).unwrap();
    let error = Spool::open(Arc::new(files)).err().unwrap();
    assert!(matches!(error.cause(), Cause::NewerFormat(2)));
}

/// The on-disk encoding is stable. Any change to it requires a new format version.
#[test]
fn encoding_matches_golden_bytes() {
    assert_eq!(hex::encode(bytes(&disk_with(&[0xab]))), GOLDEN);
}

const GOLDEN: &str = "52464b4f0001a3f750940000004cfa98f13e0a046c696e6b124412420a10018bcfe568007baba\
    bababababababab120764656661756c741a1b0a05656d61696c12120001abababababababababababababababab220\
    473616c6528013003";
