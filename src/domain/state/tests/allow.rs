//! Tests that each decision reason is reachable and results in the correct ALLOW or DENY.

use crate::{fixtures::*, *};

/// All reasons, ordered by `reason_index`.
const REASONS: [Reason; 9] = [
    Reason::OptedOut,
    Reason::DefaultDeny,
    Reason::OptedIn,
    Reason::DefaultAllow,
    Reason::Essential,
    Reason::Overridden,
    Reason::Unconfirmed,
    Reason::ConsentEnded,
    Reason::Bounced,
];

/// Returns the index of `reason` in `REASONS`. The match is exhaustive, so adding a reason causes a
/// compile error until this test is updated.
fn reason_index(reason: Reason) -> usize {
    match reason {
        Reason::OptedOut => 0,
        Reason::DefaultDeny => 1,
        Reason::OptedIn => 2,
        Reason::DefaultAllow => 3,
        Reason::Essential => 4,
        Reason::Overridden => 5,
        Reason::Unconfirmed => 6,
        Reason::ConsentEnded => 7,
        Reason::Bounced => 8,
    }
}

/// Sets up the state so that a check for subject 1 yields `reason`. Returns the expected decision
/// and the purpose to check.
///
/// The match is exhaustive, so every new reason needs a scenario.
fn set_up_scenario(reason: Reason, harness: &mut StateHarness) -> (Decision, &'static str) {
    match reason {
        Reason::OptedOut => {
            harness.opt_out(&[1], &["sale"]).unwrap();
            (Decision::Deny, "sale")
        }
        Reason::Bounced => {
            let row = ImportRow::OptOut {
                tokens: subjects(&[1]),
                purposes: names(&["marketing.email"]),
                expressed_at: None,
                children: Vec::new(),
                is_bounce: true,
            };
            let chunk = ImportChunk {
                import_id: harness.next_request_id(),
                namespace: Namespace::default_namespace(),
                schema_version: 0,
                first_row: 0,
                rows: vec![row],
                list: Some(ListName::parse("crm").unwrap()),
                complete: None,
            };
            harness.send(Body::ImportChunk(chunk)).unwrap();
            (Decision::Deny, "marketing.email")
        }
        Reason::DefaultDeny => (Decision::Deny, "ai_training"),
        // Opt-ins require evidence, which is tested in `requests.rs`.
        Reason::OptedIn => {
            harness.opt_in(&[1], &["ai_training"]).unwrap();
            (Decision::Allow, "ai_training")
        }
        Reason::Unconfirmed => {
            let set = SetPreference {
                signal: Signal::Unconfirmed,
                evidence: Some(evidence("typed an address")),
                ..harness.preference(Change::OptOut, &[1], &["sale"])
            };
            harness.send(Body::SetPreference(set)).unwrap();
            (Decision::Deny, "sale")
        }
        Reason::ConsentEnded => {
            let set = SetPreference {
                valid_for_days: 1,
                ..harness.preference(Change::OptIn, &[1], &["sale"])
            };
            harness.send(Body::SetPreference(set)).unwrap();
            harness.now += DAY;
            // Apply an unrelated command to advance log time.
            harness.add_namespace("other").unwrap();
            (Decision::Deny, "sale")
        }
        Reason::DefaultAllow => (Decision::Allow, "sale"),
        Reason::Essential => {
            harness.opt_out(&[1], &["*"]).unwrap();
            (Decision::Allow, "service.legal")
        }
        Reason::Overridden => {
            harness.opt_out(&[1], &["sale"]).unwrap();
            let lift = ProposedChange::Override(terms(harness.now, 30, &["sale"]));
            let id = registry_event_id(&harness.propose("ann", lift));
            registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
            (Decision::Allow, "sale")
        }
    }
}

#[test]
fn every_reason_yields_expected_decision() {
    for (index, reason) in REASONS.into_iter().enumerate() {
        assert_eq!(reason_index(reason), index);
        let mut harness = StateHarness::new();
        let (decision, purpose) = set_up_scenario(reason, &mut harness);
        let verdict = harness.verdict(&[1], purpose);
        assert_eq!((verdict.decision, verdict.reason), (decision, reason));
        let overridden = reason == Reason::Overridden;
        assert_eq!(verdict.override_id.is_some(), overridden);
        // A check from another service must return the same reason. The exception is `Overridden`,
        // because an override applies only to the services that it lists.
        let query = DecisionQuery {
            namespace: &Namespace::default_namespace(),
            tokens: &subjects(&[1]),
            purpose: &name(purpose),
            service: &service("other"),
            schema_version: 0,
            min_revision: 0,
            at: harness.state.log_time(),
            region: None,
        };
        let other = harness.state.decide(&query).unwrap();
        let expected = if overridden { Reason::OptedOut } else { reason };
        assert_eq!(other.reason, expected);
    }
}
