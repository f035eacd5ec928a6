//! Tests of how the in-memory log handles pending changes in simulated crashes.

use super::super::*;
use super::support::*;

#[test]
fn crash_drops_pending_changes_without_callbacks() {
    let log = MemoryLog::new();
    log.vote_sync(b"first");
    log.append_sync(entries(1, 0..5, 10));
    log.hold();
    let (done, ack) = waiter();
    log.append(entries(1, 5..8, 10), done).unwrap();
    log.truncate_after(Some(2), Box::new(|_| unreachable!()));
    log.save_vote(Bytes::from_static(b"second"), Box::new(|_| unreachable!()));
    assert_eq!(log.pending(), 3);
    assert_eq!(log.ends().last, Some((1, 2)));
    assert_eq!(log.vote().unwrap(), "first", "a vote must not be visible until it is durable");

    let restarted = log.clone();
    log.crash();
    assert!(ack.try_recv().is_err());
    assert_eq!(restarted.all(), entries(1, 0..5, 10));
    assert_eq!(restarted.vote().unwrap(), "first");
    restarted.append_sync(entries(2, 5..6, 10));
}

#[test]
fn crash_may_keep_unacknowledged_changes() {
    let log = MemoryLog::new();
    log.hold();
    log.append(entries(1, 0..5, 10), Box::new(|_| unreachable!())).unwrap();
    log.append(entries(1, 5..9, 10), Box::new(|_| unreachable!())).unwrap();
    log.crash_after(1);
    assert_eq!(log.ends().last, Some((1, 4)));
    assert_eq!(log.pending(), 0);
}

#[test]
fn pending_operations_settle_in_order() {
    let log = MemoryLog::new();
    log.hold();
    let (first, first_ack) = waiter();
    let (second, second_ack) = waiter();
    log.append(entries(1, 0..5, 10), first).unwrap();
    log.purge((1, 1), second);
    log.settle(1);
    wait(&first_ack).unwrap();
    assert!(second_ack.try_recv().is_err());
    log.release();
    wait(&second_ack).unwrap();
    log.append_sync(entries(1, 5..6, 10));
}

#[test]
fn commit_hint_is_clamped_after_crash() {
    let log = MemoryLog::new();
    log.append_sync(entries(1, 0..5, 10));
    log.hold();
    log.append(entries(1, 5..9, 10), Box::new(|_| unreachable!())).unwrap();
    log.save_committed(Some((1, 8)));
    assert_eq!(log.committed(), Some((1, 8)));
    log.crash();
    assert_eq!(log.committed(), Some((1, 4)));
}

#[test]
fn failed_disk_fails_all_operations_until_restart() {
    let log = MemoryLog::new();
    log.append_sync(entries(1, 0..5, 10));
    log.hold();
    let (done, ack) = waiter();
    log.append(entries(1, 5..6, 10), done).unwrap();
    log.fail();
    wait(&ack).unwrap_err();
    log.append(entries(1, 6..7, 10), Box::new(|_| unreachable!())).unwrap_err();
    log.read(0..1, 1).unwrap_err();
    let (done, ack) = waiter();
    log.save_vote(Bytes::new(), done);
    wait(&ack).unwrap_err();
    log.crash();
    assert_eq!(log.all(), entries(1, 0..5, 10));
}

#[test]
fn crash_may_tear_append() {
    let log = MemoryLog::new();
    log.hold();
    log.append(entries(1, 0..5, 10), Box::new(|_| unreachable!())).unwrap();
    log.append(entries(1, 5..9, 10), Box::new(|_| unreachable!())).unwrap();
    log.crash_within(1, 3);
    assert_eq!(log.ends().last, Some((1, 7)));
    assert_eq!(log.all(), entries(1, 0..8, 10));
}
