//! Live stamp checks when the watch disconnects, lags, stalls or skips revisions.

use super::*;

#[tokio::test]
async fn opt_out_denies_only_stamps_of_its_subject() {
    let node = Fake::start();
    seed_model(&node);
    let live = live(&builder(&[&node], &ManualClock::at_noon()).build().unwrap()).await;
    let go_ahead = check_stamp(&live, 1, 1).unwrap();
    assert!(go_ahead.age() <= Duration::from_secs(3));
    assert_eq!(go_ahead.allowed().decision_id(), "made-up");

    let changed = opt_out(&node, 1);
    let subject_changed = |reason: &NoGoAhead| matches!(reason, NoGoAhead::SubjectChanged { .. });
    wait_denied(&live, 1, changed - 1, subject_changed).await;
    wait_allowed(&live, 2, changed - 1).await;
    // The person opts back in, and a new check produces a new stamp.
    let back = node.model().record(EventKind::OptIn.into(), &[token(1)]);
    let again = stamp(1, back, |_| ());
    let whose = Whose::Token("1:01010101010101010101010101010101");
    let result = live.check(&again, WANTED, whose).await;
    assert!(result.is_ok(), "{result:?}");
    assert!(check_stamp(&live, 1, changed).is_err());
}

#[tokio::test]
async fn stamp_ahead_of_watch_waits_with_timeout() {
    let node = Fake::start();
    seed_model(&node);
    let live = live(&builder(&[&node], &ManualClock::at_noon()).build().unwrap()).await;
    let not_reached = |reason: &NoGoAhead| matches!(reason, NoGoAhead::NotReached { .. });
    let fresh = stamp(1, 2, |_| ());
    assert!(not_reached(&check_stamp(&live, 1, 2).unwrap_err()));
    let waiting = {
        let (live, fresh) = (live.clone(), fresh.clone());
        tokio::spawn(async move { live.check(&fresh, WANTED, Whose::TheStamps).await })
    };
    tokio::task::yield_now().await;
    opt_out(&node, 2);
    assert!(waiting.await.unwrap().is_ok());
    let result = live.check(&stamp(1, 99, |_| ()), WANTED, Whose::TheStamps).await;
    assert!(not_reached(&result.unwrap_err()));
}

#[tokio::test]
async fn stamps_are_denied_without_heartbeats_or_responses() {
    let node = Fake::start();
    seed_model(&node);
    let live =
        live_with_short_heartbeat(&builder(&[&node], &ManualClock::at_noon()).build().unwrap())
            .await;
    node.model().silent = true;
    wait_denied(&live, 1, 1, |reason| matches!(reason, NoGoAhead::Silent { .. })).await;
    // The client eventually abandons the stalled watch.
    wait_denied(&live, 1, 1, |reason| matches!(reason, NoGoAhead::NotFollowing(_))).await;
    node.model().silent = false;
    wait_allowed(&live, 1, 1).await;

    let rejection =
        || Fault::Reject(error_status(Code::PermissionDenied, "MADE_UP", "not_applied"));
    node.fail((0..1_000).map(|_| rejection()));
    wait_denied(&live, 1, 1, |reason| matches!(reason, NoGoAhead::Silent { .. })).await;
}

#[tokio::test]
async fn watch_catches_up_after_node_failure() {
    let (one, two) = Fake::pair();
    seed_model(&one);
    let live = live_with_short_heartbeat(
        &builder(&[&one, &two], &ManualClock::at_noon()).build().unwrap(),
    )
    .await;
    wait_allowed(&live, 1, 1).await;
    one.kill();
    opt_out(&two, 1);
    wait_denied(&live, 1, 1, |reason| matches!(reason, NoGoAhead::SubjectChanged { .. })).await;
    // Earlier stamps for other people remain valid, because the watch missed no events.
    wait_allowed(&live, 2, 1).await;
}

/// The node that the client watches is partitioned but keeps sending heartbeats. During the
/// partition, the person opts out through another node.
#[tokio::test]
async fn partitioned_node_cannot_keep_stamp_valid() {
    let (one, two) = Fake::pair();
    seed_model(&one);
    let live = live_with_short_heartbeat(
        &builder(&[&one, &two], &ManualClock::at_noon()).build().unwrap(),
    )
    .await;
    wait_allowed(&live, 1, 1).await;
    one.partition();
    opt_out(&two, 1);
    let acknowledged = Instant::now();
    let mut last = acknowledged;
    until("the watch fails over and delivers the opt-out", || {
        let now = Instant::now();
        match check_stamp(&live, 1, 1) {
            Ok(_) => last = now,
            Err(NoGoAhead::SubjectChanged { .. }) => return Some(()),
            Err(_) => {}
        }
        None
    })
    .await;
    let late = last.duration_since(acknowledged);
    assert!(late <= MAX_STALENESS, "the stamp was still accepted {late:?} after the opt-out");
    wait_allowed(&live, 2, 1).await;
}

#[tokio::test]
async fn history_gap_invalidates_earlier_stamps() {
    let node = Fake::start();
    seed_model(&node);
    let live =
        live_with_short_heartbeat(&builder(&[&node], &ManualClock::at_noon()).build().unwrap())
            .await;
    wait_allowed(&live, 1, 1).await;
    let compacted = [("earliest_revision", "3"), ("outcome", "not_applied")];
    let compacted = error_status_with(Code::OutOfRange, "REVISION_COMPACTED", &compacted);
    // The client's next attempt to resume the watch fails because the revision has been compacted.
    node.fail_feeds([Fault::Reject(compacted)]);
    for _ in 0..2 {
        opt_out(&node, 9);
    }
    node.model().silent = true;
    wait_denied(&live, 1, 1, |reason| matches!(reason, NoGoAhead::NotFollowing(_))).await;
    node.model().silent = false;
    wait_denied(&live, 1, 1, |reason| matches!(reason, NoGoAhead::BeforeTheWatch { began: 3, .. }))
        .await;
    wait_allowed(&live, 1, 3).await;
}

#[tokio::test]
async fn watch_restarts_after_cluster_rollback() {
    let node = Fake::start();
    seed_model(&node);
    for _ in 0..5 {
        opt_out(&node, 9);
    }
    let live = live(&builder(&[&node], &ManualClock::at_noon()).build().unwrap()).await;
    wait_allowed(&live, 1, 6).await;
    // Simulate a restore from a backup, which loses opt-outs and reuses their revisions.
    node.model().events.truncate(3);
    wait_denied(&live, 1, 6, |reason| {
        matches!(reason, NoGoAhead::NotFollowing(_) | NoGoAhead::NotReached { .. })
    })
    .await;
    until("the watch restarts", || (live.revision() == 3).then_some(())).await;
    wait_allowed(&live, 1, 3).await;
    assert!(check_stamp(&live, 1, 6).is_err());
}
