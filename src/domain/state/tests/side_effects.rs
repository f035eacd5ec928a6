//! Tests for reporting joined accounts, and the consents that an import revokes or keeps.

use super::lists::list;
use crate::{fixtures::*, *};

const PHONE: u8 = 50;

/// Returns email addresses below 50, then one phone number, and accounts from 100.
fn tokens(numbers: &[u8]) -> Vec<SubjectToken> {
    let token = |number: &u8| {
        let kind = match *number {
            ..PHONE => "email",
            PHONE => "phone",
            _ => "account",
        };
        SubjectToken::new(IdentifierType::parse(kind).unwrap(), subject(*number).token)
    };
    numbers.iter().map(token).collect()
}

fn is_joined(reply: Reply) -> bool {
    matches!(reply.unwrap(), CommandOutcome::Preference(recorded) if recorded.joined_accounts)
}

fn sign_up(harness: &mut StateHarness, numbers: &[u8]) -> bool {
    let mut set = harness.preference(Change::OptIn, &[], &["marketing.email"]);
    set.tokens = tokens(numbers);
    is_joined(harness.send(Body::SetPreference(set)))
}

/// Imports one row, dated in seconds after `START`. Returns whether it kept a consent, revoked one
/// and joined accounts.
fn import(
    harness: &mut StateHarness,
    numbers: &[u8],
    purpose: &str,
    at: Option<u64>,
) -> Option<[bool; 3]> {
    let chunk = ImportChunk {
        import_id: harness.next_request_id(),
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row: 0,
        rows: vec![ImportRow::OptOut {
            tokens: tokens(numbers),
            purposes: names(&[purpose]),
            expressed_at: at.map(|at| Millis(START + at * 1_000)),
            children: Vec::new(),
            is_bounce: false,
        }],
        list: Some(list("crm")),
        complete: None,
    };
    let Ok(CommandOutcome::Import { results, .. }) = harness.send(Body::ImportChunk(chunk)) else {
        panic!("expected an import outcome");
    };
    let result = results.first()?;
    Some([result.kept_consent, result.revoked_consent, result.joined_accounts])
}

fn shared_identifiers(harness: &StateHarness) -> Vec<SubjectToken> {
    let shared = harness.events.iter().filter_map(|event| match &event.detail {
        Detail::Anomaly(found) if found.kind == AnomalyKind::SharedIdentifier => {
            found.subject.clone()
        }
        _ => None,
    });
    shared.collect()
}

#[test]
fn shared_identifier_that_joins_accounts_is_reported() {
    report_joined_accounts(StateHarness::at_level(19), PHONE);
    report_joined_accounts(StateHarness::new(), 9);
}

#[test]
fn shared_number_joins_no_accounts() {
    let mut harness = StateHarness::new();
    assert!(!sign_up(&mut harness, &[1, PHONE, 101]) && !sign_up(&mut harness, &[2, PHONE, 102]));
    assert_eq!(shared_identifiers(&harness), []);
}

fn report_joined_accounts(mut harness: StateHarness, shared: u8) {
    assert!(!sign_up(&mut harness, &[1, shared, 101]));
    assert!(!sign_up(&mut harness, &[3, 101]), "a new address of the same account");
    assert!(!sign_up(&mut harness, &[4, 104, 101]), "a deliberate merge");
    assert!(sign_up(&mut harness, &[2, shared, 102]));
    assert!(!sign_up(&mut harness, &[2, shared, 102]), "already joined");
    assert_eq!(shared_identifiers(&harness), tokens(&[shared]));

    assert_eq!(import(&mut harness, &[1, 105], "sale", None), Some([false, false, true]));
    let link = LinkIdentifiers {
        request_id: harness.next_request_id(),
        namespace: Namespace::default_namespace(),
        tokens: tokens(&[106, 2]),
        children: Vec::new(),
        region: None,
        may_allow: false,
    };
    assert!(is_joined(harness.send(Body::LinkIdentifiers(link.clone()))));
    harness.state = restored(&harness.state);
    assert!(is_joined(harness.send(Body::LinkIdentifiers(link))), "a retry gets the same reply");
    assert_eq!(shared_identifiers(&harness), tokens(&[shared, 1, 2]));
}

#[test]
fn import_reports_the_consents_that_it_meets() {
    const KEPT: Option<[bool; 3]> = Some([true, false, false]);
    const REVOKED: Option<[bool; 3]> = Some([false, true, false]);
    const NEITHER: Option<[bool; 3]> = Some([false; 3]);
    let mut harness = StateHarness::new();
    harness.now += 100_000;
    sign_up(&mut harness, &[1]);
    sign_up(&mut harness, &[102]);
    harness.now += 100_000;
    assert_eq!(import(&mut harness, &[9], "marketing", None), NEITHER);
    assert_eq!(import(&mut harness, &[1], "marketing.sms", None), NEITHER);
    assert_eq!(import(&mut harness, &[1], "marketing", Some(50)), KEPT);
    assert_eq!(import(&mut harness, &[1], "marketing", None), KEPT);
    assert_eq!(import(&mut harness, &[1], "marketing", Some(150)), REVOKED);
    assert_eq!(import(&mut harness, &[1], "marketing", None), NEITHER);
    // The consent belongs to an identifier that is linked to the row's.
    import(&mut harness, &[2, 102], "sale", None);
    assert_eq!(import(&mut harness, &[2], "marketing.email", None), REVOKED);
}

#[test]
fn earlier_level_reports_no_side_effects() {
    let mut harness = StateHarness::at_level(12);
    sign_up(&mut harness, &[1, PHONE, 101]);
    assert!(!sign_up(&mut harness, &[2, PHONE, 102]));
    assert_eq!(import(&mut harness, &[1], "marketing", None), None);
    assert_eq!(shared_identifiers(&harness), []);
}
