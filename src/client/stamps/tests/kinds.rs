//! Tests the effect of each event kind on earlier stamps.

use refrain_proto::v1::EventKind;

use super::{TestClock, check, event, live};
use crate::stamps::NoGoAhead;

#[test]
fn events_invalidate_earlier_stamps_unless_known_harmless() {
    let time = TestClock::new();
    let harmless = [
        EventKind::Namespace,
        EventKind::ChangeProposed,
        EventKind::ChangeWithdrawn,
        EventKind::OverrideBegan,
        EventKind::OverrideRevoked,
        EventKind::OverrideEnded,
        EventKind::StampKey,
        EventKind::JournalKey,
        EventKind::Membership,
        EventKind::Violation,
        EventKind::Anomaly,
        EventKind::AnomalySettings,
        EventKind::EvidenceErased,
        EventKind::EvidenceRead,
        EventKind::EvidenceKeysExported,
        EventKind::EventsRemoved,
        EventKind::Linked,
        EventKind::Unlinked,
        EventKind::ImportUndone,
    ];
    // Covers every defined kind and some undefined values.
    for kind in (0..=40).chain([77, i32::MAX, -1]) {
        let harmless = harmless.iter().any(|candidate| i32::from(*candidate) == kind);
        let mut ledger = live(time);
        ledger.observe(&event(11, kind, &[]), time.at(1)).unwrap();
        let result = check(&ledger, 10, 1, time.at(1));
        let denied = NoGoAhead::RulesChanged { revision: 10, changed: 11 };
        if harmless {
            assert!(result.is_ok(), "{kind}");
        } else {
            assert_eq!(result, Err(denied), "{kind}");
        }
        // Stamps for a subject listed in the event are always denied. Stamps for other subjects are
        // denied only if the event kind affects everyone.
        let mut ledger = live(time);
        ledger.observe(&event(11, kind, &[1]), time.at(1)).unwrap();
        assert!(check(&ledger, 10, 1, time.at(1)).is_err(), "{kind}");
        let subject_scoped = [2, 3, 7, 24, 29, 31].contains(&kind);
        let other = check(&ledger, 10, 2, time.at(1));
        assert_eq!(other.is_ok(), harmless || subject_scoped, "{kind}");
        // A stamp issued at the event's revision remains valid.
        assert!(check(&ledger, 11, 1, time.at(1)).is_ok(), "{kind}");
    }
}
