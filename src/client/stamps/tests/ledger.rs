//! Tests each condition under which the ledger accepts or denies a stamp.

use std::time::Duration;

use refrain_base::clock::Millis;
use refrain_proto::v1::{Event, EventKind, EventToken, Heartbeat};

use super::{
    CAPACITY, Ledger, MAX_STALENESS, Moment, START_MS, TestClock, check, heartbeat, interrupted,
    ledger, live, opt_out, token,
};
use crate::{Seen, limits, stamps::NoGoAhead};

#[test]
fn stamps_are_denied_until_watch_is_live() {
    let time = TestClock::new();
    let mut ledger = ledger(true);
    let not_following = |ledger: &Ledger| {
        let result = check(ledger, 10, 1, time.at(0));
        matches!(result, Err(NoGoAhead::NotFollowing(_)))
    };
    assert!(not_following(&ledger));
    ledger.begin(10);
    assert!(not_following(&ledger));
    // The ledger needs both a heartbeat and a poll before it accepts stamps.
    ledger.observe(&heartbeat(10), time.at(0)).unwrap();
    assert!(not_following(&ledger));
    ledger.begin(10);
    ledger.confirm(time.at(0), 10).unwrap();
    assert!(not_following(&ledger));
    ledger.observe(&heartbeat(10), time.at(0)).unwrap();
    assert!(check(&ledger, 10, 1, time.at(0)).is_ok());

    ledger.invalidate("simulated failure".to_owned());
    assert_eq!(
        check(&ledger, 10, 1, time.at(0)),
        Err(NoGoAhead::NotFollowing("simulated failure".to_owned()))
    );
}

#[test]
fn token_change_invalidates_older_stamps() {
    let time = TestClock::new();
    let mut ledger = live(time);
    ledger.observe(&opt_out(11, 1), time.at(1)).unwrap();
    ledger.observe(&opt_out(12, 2), time.at(1)).unwrap();
    let now = time.at(2);
    for (revision, number, changed) in [(10, 1, 11), (10, 2, 12), (11, 2, 12)] {
        let denied = NoGoAhead::SubjectChanged { revision, changed };
        assert_eq!(check(&ledger, revision, number, now), Err(denied));
    }
    for (revision, number) in [(11, 1), (12, 2), (12, 1), (10, 3)] {
        assert!(check(&ledger, revision, number, now).is_ok());
    }
    // A change to any one of a stamp's tokens invalidates the stamp.
    let several = [token(3), token(4), token(2)];
    assert!(ledger.check(11, &several, now).is_err());
    assert!(ledger.check(12, &several, now).is_ok());
    assert!(ledger.check(12, &["nonsense".to_owned()], now).is_err());
}

#[test]
fn malformed_event_token_invalidates_all_stamps() {
    let time = TestClock::new();
    for malformed in ["", "1:", "1:0f", "x:0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f", "0f0f"] {
        let mut ledger = live(time);
        let event = Seen::Event(Event {
            revision: 11,
            kind: EventKind::OptOut.into(),
            tokens: vec![EventToken { token: malformed.to_owned(), ..EventToken::default() }],
            ..Event::default()
        });
        ledger.observe(&event, time.at(1)).unwrap();
        assert!(check(&ledger, 10, 1, time.at(1)).is_err(), "{malformed}");
    }
}

#[test]
fn stamp_requires_recent_heartbeat_and_poll() {
    let time = TestClock::new();
    let mut ledger = live(time);
    assert_eq!(check(&ledger, 10, 1, time.at(3_000)), Ok(MAX_STALENESS));
    let silent =
        |age| Err(NoGoAhead::Silent { age: Duration::from_millis(age), bound: MAX_STALENESS });
    assert_eq!(check(&ledger, 10, 1, time.at(3_001)), silent(3_001));
    // Heartbeats alone are not enough, because a partitioned node keeps sending them.
    ledger.observe(&heartbeat(10), time.at(3_000)).unwrap();
    assert_eq!(check(&ledger, 10, 1, time.at(3_001)), silent(3_001));
    // Polls alone are not enough either.
    ledger.confirm(time.at(4_000), 10).unwrap();
    assert!(check(&ledger, 10, 1, time.at(6_000)).is_ok());
    assert_eq!(check(&ledger, 10, 1, time.at(6_001)), silent(3_001));
}

#[test]
fn poll_age_is_measured_from_send_time() {
    let time = TestClock::new();
    let mut ledger = live(time);
    ledger.observe(&heartbeat(10), time.at(5_000)).unwrap();
    // The poll was sent at 3 s, and its response arrives at 5 s.
    ledger.confirm(time.at(3_000), 10).unwrap();
    assert_eq!(check(&ledger, 10, 1, time.at(5_000)), Ok(Duration::from_secs(2)));
    assert!(check(&ledger, 10, 1, time.at(6_001)).is_err());
}

#[test]
fn lagging_watch_denies_stamps_until_caught_up() {
    let time = TestClock::new();
    let mut ledger = live(time);
    // The cluster commits an opt-out, but the watched node is partitioned and misses it.
    for second in 1..=4 {
        ledger.confirm(time.at(second * 1_000), 11).unwrap();
        ledger.observe(&heartbeat(10), time.at(second * 1_000)).unwrap();
    }
    assert!(check(&ledger, 10, 1, time.at(4_000)).is_err());
    assert!(ledger.is_behind(time.at(4_001)) && !ledger.is_behind(time.at(4_000)));
    // Once the opt-out arrives, the stamp for the opted-out subject is denied. Stamps for other
    // subjects are accepted, and the reported age is the time since the last poll.
    ledger.observe(&opt_out(11, 1), time.at(4_500)).unwrap();
    assert!(check(&ledger, 10, 1, time.at(4_500)).is_err());
    assert_eq!(check(&ledger, 10, 2, time.at(4_500)), Ok(Duration::from_millis(500)));
    assert!(!ledger.is_behind(time.at(60_000)));
}

#[test]
fn pending_polls_are_bounded() {
    let time = TestClock::new();
    let mut ledger = live(time);
    for millis in 0..1_000 {
        ledger.confirm(time.at(millis), 11 + millis).unwrap();
    }
    assert!(check(&ledger, 10, 1, time.at(3_001)).is_err());
    for revision in 11..=1_010 {
        ledger.observe(&opt_out(revision, 9), time.at(1_000)).unwrap();
    }
    // The watch has now reached the revision that the last poll returned, so the age is measured
    // from that poll.
    let age = Duration::from_millis(2_002);
    assert_eq!(check(&ledger, 1_010, 1, time.at(3_001)), Ok(age));
}

#[test]
fn interrupted_watch_denies_stamps_until_reconfirmed() {
    let time = TestClock::new();
    let mut ledger = live(time);
    ledger.observe(&interrupted(), time.at(100)).unwrap();
    let denied =
        |ledger: &Ledger, now| matches!(check(ledger, 10, 2, now), Err(NoGoAhead::NotFollowing(_)));
    assert!(denied(&ledger, time.at(100)));
    ledger.observe(&opt_out(11, 1), time.at(200)).unwrap();
    assert!(denied(&ledger, time.at(200)));
    ledger.confirm(time.at(200), 11).unwrap();
    assert!(check(&ledger, 10, 2, time.at(200)).is_ok());
    assert!(check(&ledger, 10, 1, time.at(200)).is_err());
}

#[test]
fn stamps_outside_watched_range_are_denied() {
    let time = TestClock::new();
    let mut ledger = live(time);
    let before = NoGoAhead::BeforeTheWatch { revision: 9, began: 10 };
    assert_eq!(check(&ledger, 9, 1, time.at(0)), Err(before));
    let after = NoGoAhead::NotReached { revision: 11, seen: 10 };
    assert_eq!(check(&ledger, 11, 1, time.at(0)), Err(after));
    ledger.observe(&opt_out(11, 2), time.at(1)).unwrap();
    assert!(check(&ledger, 11, 1, time.at(1)).is_ok());
    // Restart the watch at a later revision.
    ledger.begin(12);
    ledger.observe(&heartbeat(12), time.at(2)).unwrap();
    ledger.confirm(time.at(2), 12).unwrap();
    assert!(check(&ledger, 11, 1, time.at(2)).is_err());
    assert!(check(&ledger, 12, 1, time.at(2)).is_ok());
}

#[test]
fn revision_gaps_duplicates_and_regressions_are_detected() {
    let time = TestClock::new();
    for invalid in [
        opt_out(12, 1),
        opt_out(10, 1),
        opt_out(1, 1),
        heartbeat(9),
        heartbeat(11),
        Seen::Synced(10),
    ] {
        assert!(live(time).observe(&invalid, time.at(1)).is_err(), "{invalid:?}");
    }
    let mut ledger = live(time);
    ledger.confirm(time.at(1), 12).unwrap();
    assert!(ledger.confirm(time.at(2), 11).is_err());
}

#[test]
fn filtered_watch_tolerates_revision_gaps() {
    let time = TestClock::new();
    let mut ledger = ledger(false);
    ledger.begin(10);
    ledger.observe(&opt_out(15, 1), time.at(0)).unwrap();
    ledger.confirm(time.at(0), 20).unwrap();
    assert!(check(&ledger, 15, 2, time.at(0)).is_err());
    ledger.observe(&heartbeat(20), time.at(1)).unwrap();
    assert!(check(&ledger, 10, 2, time.at(1)).is_ok());
    assert!(check(&ledger, 14, 1, time.at(1)).is_err());
    assert!(check(&ledger, 20, 1, time.at(1)).is_ok());
    for invalid in [opt_out(20, 1), heartbeat(19)] {
        assert!(ledger.observe(&invalid, time.at(2)).is_err());
    }
}

#[test]
fn stamps_older_than_evicted_change_are_denied() {
    let time = TestClock::new();
    let mut ledger = live(time);
    let many = 10 + CAPACITY as u64;
    for revision in 11..=many {
        let number = u8::try_from(revision).unwrap();
        ledger.observe(&opt_out(revision, number), time.at(1)).unwrap();
    }
    ledger.confirm(time.at(1), many).unwrap();
    assert!(check(&ledger, 10, 1, time.at(1)).is_ok());
    // One more change evicts the oldest one. The ledger can no longer determine which subject the
    // evicted change affected, so it denies every stamp issued before that change.
    ledger.observe(&opt_out(many + 1, 200), time.at(1)).unwrap();
    let denied = NoGoAhead::Forgotten { revision: 10, forgotten: 11 };
    assert_eq!(check(&ledger, 10, 1, time.at(1)), Err(denied));
    assert!(check(&ledger, 11, 11, time.at(1)).is_ok());
    assert!(check(&ledger, 11, 12, time.at(1)).is_err());

    // Changes are also evicted by age, as measured by either clock.
    let later = u64::try_from(limits::STAMP_CHANGE_RETENTION.as_millis()).unwrap() + 2;
    let asleep = Moment { monotonic: time.at(1).monotonic, ..time.at(later) };
    for moment in [time.at(later), asleep] {
        let mut ledger = live(time);
        ledger.observe(&opt_out(11, 1), time.at(1)).unwrap();
        ledger.observe(&opt_out(12, 2), moment).unwrap();
        ledger.confirm(moment, 12).unwrap();
        assert!(matches!(check(&ledger, 10, 3, moment), Err(NoGoAhead::Forgotten { .. })));
        assert!(check(&ledger, 11, 1, moment).is_ok());
        assert!(check(&ledger, 11, 2, moment).is_err());
    }
}

#[test]
fn eviction_keeps_later_change_to_same_token() {
    let time = TestClock::new();
    let mut ledger = live(time);
    ledger.observe(&opt_out(11, 1), time.at(1)).unwrap();
    let last = 10 + CAPACITY as u64;
    for revision in 12..=last {
        ledger.observe(&opt_out(revision, 2), time.at(1)).unwrap();
    }
    ledger.observe(&opt_out(last + 1, 1), time.at(1)).unwrap();
    ledger.confirm(time.at(1), last + 1).unwrap();
    // The first change to token 1 is evicted, but its latest change is retained.
    let denied = NoGoAhead::SubjectChanged { revision: last, changed: last + 1 };
    assert_eq!(check(&ledger, last, 1, time.at(1)), Err(denied));
}

#[test]
fn staleness_is_detected_despite_suspend_or_clock_jump() {
    let time = TestClock::new();
    let ledger = live(time);
    // Simulate a suspend, during which only the wall clock advances.
    let asleep = Moment { monotonic: time.at(10).monotonic, ..time.at(60_000) };
    assert!(check(&ledger, 10, 1, asleep).is_err());
    // The wall clock is set back while the monotonic clock advances.
    let back = Moment { wall: Millis(START_MS - 3_600_000), ..time.at(3_001) };
    assert!(check(&ledger, 10, 1, back).is_err());
    let back = Moment { wall: Millis(START_MS - 3_600_000), ..time.at(10) };
    assert!(check(&ledger, 10, 1, back).is_ok());
}

#[test]
fn stamp_expiry_uses_later_of_both_clocks() {
    let time = TestClock::new();
    let mut ledger = live(time);
    assert_eq!(ledger.time(time.at(7)), Millis(START_MS + 7));
    let beat = |seconds: u64| {
        Seen::Heartbeat(Heartbeat {
            revision: 10,
            sent_at: Some(prost_types::Timestamp {
                seconds: i64::try_from(seconds).unwrap(),
                nanos: 5_000_000,
            }),
        })
    };
    // The node's clock is ten minutes ahead of the local clock.
    let ahead = START_MS / 1_000 + 600;
    ledger.observe(&beat(ahead), time.at(100)).unwrap();
    assert_eq!(ledger.time(time.at(350)), Millis(ahead * 1_000 + 255));
    // Now the node's clock is behind the local clock.
    ledger.observe(&beat(5), time.at(400)).unwrap();
    assert_eq!(ledger.time(time.at(400)), Millis(START_MS + 400));
}
