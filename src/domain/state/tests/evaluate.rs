//! Tests that evaluate processing reports against the state at the time of processing.

use crate::{fixtures::*, limits, *};

const SECOND: u64 = 1_000;
const MINUTE: u64 = 60 * SECOND;

fn processed(at: u64, proof: Proof) -> ProcessingReport {
    ProcessingReport {
        namespace: Namespace::default_namespace(),
        tokens: subjects(&[1]),
        purpose: name("sale"),
        service: service("shop"),
        acts_for_service: true,
        schema_version: 1,
        at: Millis(at),
        proof,
    }
}

fn as_of(revision: Revision, at: u64) -> DecisionPoint {
    DecisionPoint { revision, at: Millis(at) }
}

fn evaluate(harness: &StateHarness, report: &ProcessingReport) -> ReportVerdict {
    match harness.state.evaluate_report(report, None).unwrap() {
        ReportVerdict::NeedsHistory => {
            let concerns_subject = |event: &&Event| {
                let mut tokens = event.tokens.iter().map(|entry| entry.subject.token);
                tokens.any(|token| report.tokens.iter().any(|subject| subject.token == token))
            };
            let history: Vec<Event> =
                harness.events.iter().filter(concerns_subject).cloned().collect();
            harness.state.evaluate_report(report, Some(&history)).unwrap()
        }
        verdict => verdict,
    }
}

fn kind(harness: &StateHarness, at: u64, proof: Proof) -> Option<ViolationKind> {
    match evaluate(harness, &processed(at, proof)) {
        ReportVerdict::Compliant => None,
        ReportVerdict::Violation { kind, .. } => Some(kind),
        other => panic!("{other:?}"),
    }
}

#[test]
fn report_is_compliant_only_with_prior_check() {
    let mut harness = StateHarness::new();
    harness.now += MINUTE;
    let checked = allowed(&harness);
    assert_eq!(kind(&harness, harness.now, checked), None);
    assert_eq!(kind(&harness, harness.now, Proof::Stamped(as_of(1, harness.now))), None);
    assert_eq!(kind(&harness, harness.now, Proof::None), Some(ViolationKind::NoCheck));
    assert_eq!(kind(&harness, harness.now, Proof::Invalid), Some(ViolationKind::FalseProof));
    // A check made after the processing is treated as a missing check.
    let later = Proof::Decided(as_of(1, harness.now + limits::VIOLATION_GRACE_MS + 1));
    assert_eq!(kind(&harness, harness.now, later), Some(ViolationKind::NoCheck));
}

#[test]
fn opt_out_applies_after_grace_period() {
    let mut harness = StateHarness::new();
    harness.now += MINUTE;
    let checked = allowed(&harness);
    let stamped = Proof::Stamped(current_point(&harness));
    harness.now += SECOND;
    let (opt_out, ..) = preference_outcome(&harness.opt_out(&[1], &["sale"]));
    let effective_at = harness.now + limits::VIOLATION_GRACE_MS;
    assert_eq!(kind(&harness, effective_at - 1, checked), None);
    assert_eq!(kind(&harness, effective_at, checked), Some(ViolationKind::AfterOptOut));
    assert_eq!(kind(&harness, effective_at, stamped), Some(ViolationKind::StaleStamp));
    // An opt-out violation takes precedence over a missing check.
    assert_eq!(kind(&harness, effective_at, Proof::None), Some(ViolationKind::AfterOptOut));
    let verdict = evaluate(&harness, &processed(effective_at, checked));
    let ReportVerdict::Violation { opt_out: cited, .. } = verdict else { panic!("{verdict:?}") };
    assert_eq!(cited, Some(opt_out));
}

#[test]
fn later_writes_do_not_affect_earlier_processing() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    let out = harness.now;
    harness.now += 10 * MINUTE;
    harness.opt_in(&[1], &["sale"]).unwrap();
    let back = harness.now;
    harness.now += 10 * MINUTE;
    harness.opt_out(&[1], &["*"]).unwrap();
    let again = harness.now;
    harness.now += DAY + MINUTE;
    // This opt-out overwrites the earlier preference record. Processing reports dated before this
    // opt-out can therefore be evaluated only by reading the event history.
    harness.opt_out(&[1], &["*"]).unwrap();
    let at = |time| kind(&harness, time, Proof::Decided(as_of(1, time)));
    assert_eq!(at(out - MINUTE), None);
    assert_eq!(at(out + MINUTE), Some(ViolationKind::AfterOptOut));
    assert_eq!(at(back + MINUTE), None);
    assert_eq!(at(again + MINUTE), Some(ViolationKind::AfterOptOut));
    assert_eq!(at(harness.now), Some(ViolationKind::AfterOptOut));
    let report = processed(back + MINUTE, Proof::None);
    assert_eq!(harness.state.evaluate_report(&report, None), Ok(ReportVerdict::NeedsHistory));
}

#[test]
fn processing_during_override_is_compliant() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += MINUTE;
    let terms = terms(harness.now, 30, &["sale"]);
    let id = registry_event_id(&harness.propose("ann", ProposedChange::Override(terms)));
    let proposed = harness.now;
    harness.now += MINUTE;
    registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
    let (began, ends) = (harness.now, proposed + 30 * MINUTE);
    let checked = Proof::Decided(as_of(1, began));
    let all = |harness: &StateHarness| {
        [
            kind(harness, proposed, Proof::Decided(as_of(1, proposed))),
            kind(harness, began + MINUTE, checked),
            kind(harness, ends - 1, checked),
            kind(harness, ends + limits::VIOLATION_GRACE_MS, checked),
            kind(harness, ends + MINUTE, Proof::Decided(as_of(1, ends + MINUTE))),
        ]
    };
    let expected = [
        Some(ViolationKind::AfterOptOut),
        None,
        None,
        Some(ViolationKind::ExpiredOverride),
        Some(ViolationKind::AfterOptOut),
    ];
    assert_eq!(all(&harness), expected);
    // The results must not change after the override's end is recorded, or after a snapshot round
    // trip.
    harness.now += DAY;
    harness.opt_out(&[9], &["sale"]).unwrap();
    assert_eq!(harness.state.overrides().count(), 0);
    assert_eq!(all(&harness), expected);
    harness.state = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert_eq!(all(&harness), expected);
}

#[test]
fn override_does_not_excuse_processing_after_erasure() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += MINUTE;
    let terms = terms(harness.now, 30, &["sale"]);
    let id = registry_event_id(&harness.propose("ann", ProposedChange::Override(terms)));
    registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
    let checked = allowed(&harness);
    harness.now += MINUTE;
    harness.erase(&[1]).unwrap();
    assert!(kind(&harness, harness.now + MINUTE, checked).is_some());
}

#[test]
fn floor_does_not_apply_retroactively() {
    let mut harness = StateHarness::new();
    harness.now += MINUTE;
    let before = harness.now;
    harness.put(purpose("surveys")).unwrap();
    harness.now += MINUTE;
    let request_id = harness.next_request_id();
    let version = harness.state.registry().schema_version();
    harness
        .send(Body::SetSchemaFloor(SetSchemaFloor {
            request_id,
            floor: SchemaFloor { purpose: None, version },
        }))
        .unwrap();
    assert!(version > 1);
    let at = |time| kind(&harness, time, Proof::Decided(as_of(1, time)));
    assert_eq!(at(before), None);
    let effective_at = harness.now + limits::VIOLATION_GRACE_MS;
    assert_eq!(at(effective_at), Some(ViolationKind::BelowFloor));
    // A service with an outdated schema version cannot submit a decision ID or stamp as proof,
    // because the cluster rejects its checks. The violation must therefore be `BelowFloor`, not
    // `NoCheck`.
    assert_eq!(kind(&harness, effective_at, Proof::None), Some(ViolationKind::BelowFloor));
    let mut new = processed(effective_at, Proof::Decided(as_of(1, effective_at)));
    new.schema_version = version;
    assert_eq!(harness.state.evaluate_report(&new, None), Ok(ReportVerdict::Compliant));
}

#[test]
fn essential_purpose_is_compliant_and_unknown_is_rejected() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["*"]).unwrap();
    harness.now += MINUTE;
    let mut report = processed(harness.now, Proof::Decided(as_of(1, harness.now)));
    report.purpose = name("service.legal");
    assert_eq!(evaluate(&harness, &report), ReportVerdict::Compliant);
    report.purpose = name("nonsense");
    let rejection = harness.state.evaluate_report(&report, None).unwrap_err();
    assert_eq!(rejection.reason(), "PURPOSE_UNKNOWN");
}

/// Returns a proof of an ALLOW decision at the current revision and time.
fn allowed(harness: &StateHarness) -> Proof {
    Proof::Decided(current_point(harness))
}

pub fn current_point(harness: &StateHarness) -> DecisionPoint {
    DecisionPoint { revision: harness.state.revision(), at: Millis(harness.now) }
}

#[test]
fn opt_in_applies_immediately() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += 10 * MINUTE;
    harness.opt_in(&[1], &["sale"]).unwrap();
    harness.now += SECOND / 2;
    let checked = allowed(&harness);
    harness.now += SECOND / 2;
    assert_eq!(kind(&harness, harness.now, checked), None);
    let unchecked = kind(&harness, harness.now, Proof::None);
    assert_eq!(unchecked, Some(ViolationKind::NoCheck));
    // The service's clock may lag slightly.
    let at = harness.now - 2 * SECOND;
    assert_eq!(kind(&harness, at, checked), None);
    // Processing well before the opt-in is still a violation.
    let before = harness.now - MINUTE;
    let early = Proof::Decided(as_of(1, START));
    let expected = Some(ViolationKind::AfterOptOut);
    assert_eq!(kind(&harness, before, early), expected);
    // An opt-out made after the check is enforced as usual.
    harness.now += SECOND;
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += MINUTE;
    assert_eq!(kind(&harness, harness.now, checked), expected);
}

#[test]
fn allow_after_opt_out_requires_plausible_timestamp() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += MINUTE;
    let seen = current_point(&harness);
    // An ALLOW issued after the opt-out is plausible, because the purpose may have been essential
    // when the decision was made. A stamp issued after the opt-out is plausible for the same
    // reason, even though an override can never produce a stamp.
    assert_eq!(kind(&harness, harness.now, Proof::Decided(seen)), None);
    assert_eq!(kind(&harness, harness.now, Proof::Stamped(seen)), None);
    // Simulate a decision from before a restore from backup: its revision is later than the
    // opt-out, but its timestamp is earlier.
    let lost =
        DecisionPoint { revision: seen.revision + 7, at: Millis(harness.now - MINUTE - SECOND) };
    let expected = Some(ViolationKind::AfterOptOut);
    assert_eq!(kind(&harness, harness.now, Proof::Decided(lost)), expected);
}

/// Creates an override for one subject, or for all subjects if `subject_number` is `None`. The
/// override is approved one minute after it is proposed, and expires 30 minutes after it is
/// proposed.
fn overridden(harness: &mut StateHarness, subject_number: Option<u8>) -> EventId {
    let mut terms = terms(harness.now, 30, &["sale"]);
    terms.subject = subject_number.map(subject);
    let id = registry_event_id(&harness.propose("ann", ProposedChange::Override(terms)));
    harness.now += MINUTE;
    registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
    id
}

#[test]
fn subject_override_does_not_cover_other_subjects() {
    let mut harness = StateHarness::new();
    let early = allowed(&harness);
    harness.now += MINUTE;
    harness.opt_out(&[1, 2], &["sale"]).unwrap();
    harness.now += 1;
    overridden(&mut harness, Some(1));
    harness.now += MINUTE;
    let verdict_for = |tokens: &[u8]| {
        let mut report = processed(harness.now, early);
        report.tokens = subjects(tokens);
        evaluate(&harness, &report)
    };
    assert_eq!(verdict_for(&[1]), ReportVerdict::Compliant);
    for both in [&[1, 2][..], &[2, 1], &[2]] {
        let ReportVerdict::Violation { kind, .. } = verdict_for(both) else { panic!("{both:?}") };
        assert_eq!(kind, ViolationKind::AfterOptOut);
    }
}

#[test]
fn override_does_not_cover_impersonating_reporter() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += MINUTE;
    let id = overridden(&mut harness, None);
    let checked = allowed(&harness);
    harness.now += MINUTE;
    let during_override = harness.now;
    let verdict = |harness: &StateHarness, proof, at, can_act_as_service| {
        let report =
            ProcessingReport { acts_for_service: can_act_as_service, ..processed(at, proof) };
        match evaluate(harness, &report) {
            ReportVerdict::Violation { kind, .. } => Some(kind),
            _ => None,
        }
    };
    // An override for a service is taken into account only if the principal that sent the report is
    // authorized to act for that service. If any other principal sends the report, the processing
    // is a violation, even while the override is in effect.
    let violation = Some(ViolationKind::AfterOptOut);
    assert_eq!(verdict(&harness, checked, during_override, true), None);
    assert_eq!(verdict(&harness, checked, during_override, false), violation);
    assert_eq!(verdict(&harness, Proof::None, during_override, false), violation);
    registry_event_id(&harness.withdraw("bob", id, ChangeKind::Override));
    harness.now += MINUTE;
    assert_eq!(verdict(&harness, checked, harness.now, false), violation);
}

#[test]
fn override_boundaries_tolerate_clock_skew() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += MINUTE;
    let id = overridden(&mut harness, None);
    let began = harness.now;
    let checked = allowed(&harness);
    let grace = limits::VIOLATION_GRACE_MS;
    assert_eq!(kind(&harness, began - grace, checked), None);
    let expired = Some(ViolationKind::ExpiredOverride);
    assert_eq!(kind(&harness, began - grace - 1, checked), expired);
    assert_eq!(kind(&harness, began - 1, Proof::None), Some(ViolationKind::AfterOptOut));
    harness.now += MINUTE;
    let just_before = allowed(&harness);
    harness.now += 50;
    registry_event_id(&harness.withdraw("bob", id, ChangeKind::Override));
    let over = harness.now;
    harness.now += MINUTE;
    assert_eq!(kind(&harness, over + 100, just_before), None);
    assert_eq!(kind(&harness, over + grace, just_before), expired);
    assert_eq!(kind(&harness, over + 1, Proof::None), Some(ViolationKind::AfterOptOut));
}

#[test]
fn late_or_unverifiable_stamp_is_not_proof() {
    let mut harness = StateHarness::new();
    harness.now += MINUTE;
    let later = Proof::Stamped(as_of(1, harness.now + limits::VIOLATION_GRACE_MS + 1));
    assert_eq!(kind(&harness, harness.now, later), Some(ViolationKind::NoCheck));
    let forgotten = processed(harness.now, Proof::UnknownKey);
    assert_eq!(evaluate(&harness, &forgotten), ReportVerdict::UnknownKey);
    // An opt-out violation is reported even if the stamp cannot be verified.
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += MINUTE;
    assert_eq!(kind(&harness, harness.now, Proof::UnknownKey), Some(ViolationKind::AfterOptOut));
}

#[test]
fn previous_floor_applies_to_earlier_processing() {
    let mut harness = StateHarness::new();
    harness.put(purpose("surveys")).unwrap();
    harness.now += MINUTE;
    let raise = |harness: &mut StateHarness, version| {
        let request_id = harness.next_request_id();
        let floor = SchemaFloor { purpose: None, version };
        let floor = SetSchemaFloor { request_id, floor };
        harness.send(Body::SetSchemaFloor(floor)).unwrap();
        harness.now
    };
    let first = raise(&mut harness, 2);
    harness.put(purpose("polls")).unwrap();
    harness.now += 10 * MINUTE;
    let second = raise(&mut harness, 3);
    harness.now += MINUTE;
    harness.state = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    let grace = limits::VIOLATION_GRACE_MS;
    let compliant = |version, at| {
        let checked = Proof::Decided(as_of(1, at));
        let mut report = processed(at, checked);
        report.schema_version = version;
        evaluate(&harness, &report) == ReportVerdict::Compliant
    };
    assert!(compliant(1, first + grace - 1) && !compliant(1, first + grace));
    assert!(compliant(2, second + grace - 1) && !compliant(1, second - MINUTE));
    assert!(!compliant(2, second + grace) && compliant(3, second + grace));
}
