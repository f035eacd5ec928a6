//! Tests for imported lists, which are stored separately from stated preferences and undone with
//! two-person approval.

use std::collections::BTreeSet;

use crate::{fixtures::*, *};

/// A list row: subject numbers, purpose, and optional opt-out time in seconds after `START`.
type Row<'a> = (&'a [u8], &'a str, Option<u64>);

pub(super) fn list(text: &str) -> ListName {
    ListName::parse(text).unwrap()
}

/// Imports `rows` into the named list. Returns the import ID and the number of changed rows.
pub(super) fn import(harness: &mut StateHarness, name: &str, rows: &[Row<'_>]) -> (RequestId, u64) {
    let import_id = harness.next_request_id();
    let changed = send_chunk(harness, name, import_id, 0, rows).unwrap();
    (import_id, changed)
}

pub(super) fn send_chunk(
    harness: &mut StateHarness,
    name: &str,
    import_id: RequestId,
    first_row: u64,
    rows: &[Row<'_>],
) -> Result<u64, Rejection> {
    let row = |(numbers, purpose, offset_s): &Row<'_>| ImportRow::OptOut {
        tokens: subjects(numbers),
        purposes: names(&[purpose]),
        expressed_at: offset_s.map(|at| Millis(START + at * 1_000)),
        children: Vec::new(),
        is_bounce: false,
    };
    let reply = harness.send(Body::ImportChunk(ImportChunk {
        import_id,
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row,
        rows: rows.iter().map(row).collect(),
        list: Some(list(name)),
        complete: None,
    }));
    let CommandOutcome::Import { changed, refusals, .. } = reply? else {
        panic!("expected an import outcome");
    };
    assert!(refusals.is_empty(), "{refusals:?}");
    Ok(changed)
}

/// Undoes an import. Proposes and approves the undo, then simulates the leader's cleanup for every
/// subject that appears in an event of the imported list.
pub(super) fn undo(harness: &mut StateHarness, import_id: RequestId) {
    let change = ProposedChange::UndoImport(UndoImport {
        namespace: Namespace::default_namespace(),
        import_id,
    });
    let proposed = harness.propose("ada", change).unwrap();
    let CommandOutcome::Registry { event_id, .. } = proposed else {
        panic!("{proposed:?}");
    };
    let approved = harness.approve("grace", event_id.unwrap(), ChangeKind::Registry);
    approved.unwrap();
    for (namespace, list, after, until) in harness.state.undo_progress() {
        let named = harness.events.iter().filter(|event| {
            let of_list = event.list.as_ref().is_some_and(|list_ref| list_ref.name == list);
            of_list && event.follows.is_none() && event.revision > after
        });
        let tokens: BTreeSet<SubjectToken> = named.flat_map(Event::named_tokens).cloned().collect();
        let end = CleanUpUndone {
            namespace,
            list,
            tokens: tokens.into_iter().collect(),
            after,
            to: until,
        };
        harness.send(Body::CleanUpUndone(end)).unwrap();
    }
    assert_eq!(harness.state.undo_progress(), []);
}

fn allows(harness: &StateHarness, numbers: &[u8], purpose: &str) -> bool {
    harness.verdict(numbers, purpose).decision == Decision::Allow
}

/// Appends an opt-out of `sale`, stated `offset_s` seconds after `START`.
fn append(harness: &mut StateHarness, number: u8, offset_s: u64, keep_times: bool) {
    let append = AppendRows {
        namespace: Namespace::default_namespace(),
        list: list("provider"),
        rows: vec![ImportRow::OptOut {
            tokens: subjects(&[number]),
            purposes: names(&["sale"]),
            expressed_at: Some(Millis(START + offset_s * 1_000)),
            children: Vec::new(),
            is_bounce: false,
        }],
        keep_times,
    };
    harness.send(Body::AppendRows(append)).unwrap();
}

#[test]
fn appended_row_revokes_only_an_older_opt_in() {
    let mut harness = StateHarness::new();
    harness.now += 60_000;
    harness.opt_in(&[1], &["sale"]).unwrap();
    harness.now += DAY;
    for (offset_s, keep_times, is_allowed) in [
        (30, true, true),
        (40, false, true),
        (90, true, true),
        (90, false, false),
        (40, false, false),
    ] {
        append(&mut harness, 1, offset_s, keep_times);
        assert_eq!(allows(&harness, &[1], "sale"), is_allowed, "{offset_s}");
    }
}

#[test]
fn late_row_does_not_revoke_a_repeated_opt_in() {
    let mut harness = StateHarness::at_level(12);
    import(&mut harness, "provider", &[(&[2], "sale", None)]);
    harness.opt_in(&[1], &["sale"]).unwrap();
    harness.now += 500;
    assert!(!preference_outcome(&harness.opt_in(&[1], &["sale"])).2);
    harness.now += 60_000;
    harness.opt_in(&[1], &["sale"]).unwrap();
    import(&mut harness, "provider", &[(&[1], "sale", Some(30))]);
    assert!(allows(&harness, &[1], "sale"));
}

#[test]
fn unconfirmed_opt_in_does_not_renew_a_consent() {
    let mut harness = StateHarness::new();
    import(&mut harness, "provider", &[(&[2], "sale", None)]);
    harness.opt_in(&[1], &["sale"]).unwrap();
    harness.now += 60_000;
    let mut unconfirmed = harness.preference(Change::OptOut, &[1], &["sale"]);
    unconfirmed.signal = Signal::Unconfirmed;
    unconfirmed.evidence = Some(evidence("typed an address"));
    assert!(!preference_outcome(&harness.send(Body::SetPreference(unconfirmed))).2);
}

#[test]
fn appended_row_outlives_an_undone_import_of_its_list() {
    let mut harness = StateHarness::new();
    harness.now += DAY;
    append(&mut harness, 1, 10, false);
    let rows = [1, 2, 3, 4].map(|number| [number]);
    let rows = rows.each_ref().map(|one| (&one[..], "sale", Some(20)));
    let (import_id, _) = import(&mut harness, "provider", &rows);
    append(&mut harness, 2, 10, true);
    append(&mut harness, 3, 30, false);
    undo(&mut harness, import_id);
    let allowed = [1, 2, 3, 4].map(|number| allows(&harness, &[number], "sale"));
    assert_eq!(allowed, [false, false, false, true]);
}

#[test]
fn reimport_does_not_override_opt_in() {
    let mut harness = StateHarness::new();
    assert_eq!(import(&mut harness, "nightly", &[(&[1], "sale", None)]).1, 1);
    assert!(!allows(&harness, &[1], "sale"));
    harness.now += 60_000;
    harness.opt_in(&[1], &["sale"]).unwrap();
    assert!(allows(&harness, &[1], "sale"));
    harness.now += 3 * DAY;
    assert_eq!(import(&mut harness, "nightly", &[(&[1], "sale", None)]).1, 0);
    assert!(allows(&harness, &[1], "sale"), "the subject was already listed before the opt-in");
    // Importing the same subject from a different list denies the purpose again, because that
    // list's row may represent an opt-out made after the opt-in.
    assert_eq!(import(&mut harness, "bounces", &[(&[1], "sale", None)]).1, 1);
    assert!(!allows(&harness, &[1], "sale"));
}

#[test]
fn unnamed_reimport_overrides_opt_in() {
    let mut harness = StateHarness::new();
    import(&mut harness, "unnamed", &[(&[1], "sale", None)]);
    harness.now += 60_000;
    assert_eq!(import(&mut harness, "unnamed", &[(&[1], "sale", None)]).1, 0);
    harness.opt_in(&[1], &["sale"]).unwrap();
    harness.now += 60_000;
    assert_eq!(import(&mut harness, "unnamed", &[(&[1], "sale", None)]).1, 1);
    assert!(!allows(&harness, &[1], "sale"));
}

#[test]
fn dated_row_overrides_only_older_opt_ins() {
    let mut harness = StateHarness::new();
    harness.now += 3_600_000;
    harness.opt_in(&[1], &["sale"]).unwrap();
    harness.now += 3_600_000;
    import(&mut harness, "nightly", &[(&[1], "sale", Some(60))]);
    assert!(allows(&harness, &[1], "sale"), "the consent is newer");
    import(&mut harness, "nightly", &[(&[1], "sale", Some(5_000))]);
    assert!(!allows(&harness, &[1], "sale"));
    // A subject that is missing from the next import stays denied.
    import(&mut harness, "nightly", &[(&[2], "sale", None)]);
    assert!(!allows(&harness, &[1], "sale"));
}

#[test]
fn undo_keeps_opt_outs_from_other_sources() {
    let mut harness = StateHarness::new();
    import(&mut harness, "nightly", &[(&[1], "sale", None)]);
    harness.opt_out(&[3], &["sale"]).unwrap();
    harness.now += DAY;
    let rows: [Row<'_>; 4] =
        [(&[1], "sale", None), (&[2], "sale", None), (&[3], "sale", None), (&[4], "sale", None)];
    let (wrong, _) = import(&mut harness, "nightly", &rows);
    import(&mut harness, "bounces", &[(&[4], "sale", None)]);
    undo(&mut harness, wrong);
    assert!(allows(&harness, &[2], "sale"));
    for (number, message) in [
        (1, "an earlier import also lists the subject"),
        (3, "the subject opted out directly"),
        (4, "another list contains the subject"),
    ] {
        assert!(!allows(&harness, &[number], "sale"), "{message}");
    }
    let again = ProposedChange::UndoImport(UndoImport {
        namespace: Namespace::default_namespace(),
        import_id: wrong,
    });
    let rejection = harness.propose("ada", again).unwrap_err();
    assert_eq!(rejection.reason(), "IMPORT_UNKNOWN");
    assert_eq!(restored(&harness.state).hash(), harness.state.hash());
}

#[test]
fn subject_stays_denied_until_all_imports_are_undone() {
    let mut harness = StateHarness::new();
    let each: Vec<RequestId> =
        (0..3).map(|_| import(&mut harness, "nightly", &[(&[1], "sale", None)]).0).collect();
    for (at, import_id) in [2, 0, 1].into_iter().zip([&each[2], &each[0], &each[1]]) {
        assert!(!allows(&harness, &[1], "sale"), "before undoing import {at}");
        undo(&mut harness, *import_id);
    }
    assert!(allows(&harness, &[1], "sale"));
}

#[test]
fn undo_removes_links_and_propagated_opt_outs() {
    let mut harness = StateHarness::new();
    // Two people have two identifiers each, and an import wrongly links them.
    harness.opt_out(&[1, 2], &["analytics"]).unwrap();
    harness.opt_out(&[3, 4], &["analytics"]).unwrap();
    let (wrong, _) = import(&mut harness, "crm", &[(&[2, 3], "sale", None)]);
    for number in 1..=4 {
        assert!(
            !allows(&harness, &[number], "sale"),
            "identifier {number} is linked to the listed ones"
        );
    }
    harness.opt_out(&[1], &["sharing"]).unwrap();
    assert!(!allows(&harness, &[4], "sharing"), "the opt-out propagates through the imported link");
    undo(&mut harness, wrong);
    for number in 1..=4 {
        assert!(allows(&harness, &[number], "sale"), "{number}");
        assert!(
            !allows(&harness, &[number], "analytics"),
            "identifier {number} opted out directly"
        );
    }
    for (number, allowed) in [(1, false), (2, false), (3, true), (4, true)] {
        assert_eq!(allows(&harness, &[number], "sharing"), allowed, "{number}");
    }
    // The links that were created by each person's own opt-out request survive the undo.
    harness.opt_out(&[3], &["marketing"]).unwrap();
    assert!(!allows(&harness, &[4], "marketing"));
    assert!(allows(&harness, &[1], "marketing"));
}

#[test]
fn list_removal_keeps_other_lists_and_preferences() {
    let mut harness = StateHarness::new();
    import(&mut harness, "drop", &[(&[1], "sale", None), (&[2], "sale", None)]);
    import(&mut harness, "bounces", &[(&[2], "sale", None)]);
    harness.opt_out(&[1], &["sharing"]).unwrap();
    let leave = |harness: &mut StateHarness, number: u8| {
        let mut set = harness.preference(Change::OptIn, &[number], &["sale", "sharing"]);
        set.list = Some(list("drop"));
        harness.send(Body::SetPreference(set))
    };
    leave(&mut harness, 1).unwrap();
    assert!(allows(&harness, &[1], "sale"));
    assert!(!allows(&harness, &[1], "sharing"), "the direct opt-out must remain");
    assert!(harness.events.last().unwrap().evidence_sha256.is_some());
    leave(&mut harness, 2).unwrap();
    assert!(!allows(&harness, &[2], "sale"), "the other list still applies");
    assert_eq!(leave(&mut harness, 3).unwrap_err().reason(), "NOT_LISTED");
    // Removal from a list does not grant consent.
    assert!(!allows(&harness, &[1], "ai_training"));
}

#[test]
fn lists_survive_snapshot_and_replay() {
    let mut harness = StateHarness::new();
    let (wrong, _) = import(&mut harness, "crm", &[(&[1, 2], "sale", None)]);
    import(&mut harness, "crm", &[(&[1], "sale", None)]);
    let mut back = restored(&harness.state);
    assert_eq!(back.hash(), harness.state.hash());
    let mut rebuilt = State::default();
    for event in &harness.events {
        rebuilt.fold(event).unwrap();
    }
    assert_eq!(rebuilt.hash(), harness.state.hash());
    std::mem::swap(&mut back, &mut harness.state);
    undo(&mut harness, wrong);
    assert!(!allows(&harness, &[1], "sale"), "the second import still applies");
    assert!(allows(&harness, &[2], "sale"));
}

#[test]
fn imports_into_one_list_can_interleave() {
    let mut harness = StateHarness::new();
    let (first, _) = import(&mut harness, "crm", &[(&[8], "sale", None)]);
    import(&mut harness, "crm", &[(&[1], "sale", None)]);
    send_chunk(&mut harness, "crm", first, 1, &[(&[1], "sale", None)]).unwrap();
    let (third, _) = import(&mut harness, "crm", &[(&[9], "sale", None)]);
    undo(&mut harness, third);
    assert!(!allows(&harness, &[1], "sale"), "the imports that list the subject were not undone");
    undo(&mut harness, first);
    assert!(!allows(&harness, &[1], "sale"), "the second import lists the subject");
    let late = send_chunk(&mut harness, "crm", first, 2, &[(&[7], "sale", None)]);
    assert_eq!(late.unwrap_err().reason(), "IMPORT_UNKNOWN");
}

#[test]
fn child_opt_in_keeps_earlier_imported_parent_opt_out() {
    let mut harness = StateHarness::new();
    import(&mut harness, "crm", &[(&[1], "marketing", Some(0))]);
    harness.now += 60_000;
    harness.opt_in(&[1], &["marketing.email"]).unwrap();
    harness.now += 60_000;
    let (later, _) = import(&mut harness, "crm", &[(&[1], "marketing", Some(100))]);
    undo(&mut harness, later);
    assert!(!allows(&harness, &[1], "marketing.sms"));
}

#[test]
fn conditional_opt_in_fails_after_import() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["analytics"]).unwrap();
    let seen = harness.state.last_revision_of(&Namespace::default_namespace(), &subjects(&[1]));
    import(&mut harness, "crm", &[(&[1], "sale", None)]);
    let mut set = harness.preference(Change::OptIn, &[1], &["sale"]);
    set.if_last_revision = Some(seen);
    let rejection = harness.send(Body::SetPreference(set)).unwrap_err();
    assert_eq!(rejection.reason(), "SUBJECT_CHANGED");
    // If an import opts the person out after their opt-in, opting in again must take effect.
    harness.now += 1_000;
    harness.opt_in(&[1], &["sale"]).unwrap();
    harness.now += 1_000;
    import(&mut harness, "bounces", &[(&[1], "sale", None)]);
    harness.now += 1_000;
    harness.opt_in(&[1], &["sale"]).unwrap();
    assert!(allows(&harness, &[1], "sale"));
}

#[test]
fn alternate_tokens_are_merged() {
    let mut harness = StateHarness::new();
    let tokens = |second| {
        let mut tokens = subjects(&[1, 2]);
        tokens[1].role = second;
        tokens
    };
    let decision = |harness: &StateHarness, second, purpose: &str| {
        decide(&harness.state, "default", &tokens(second), purpose).unwrap().decision
    };
    harness.opt_out(&[1], &["marketing.email", "sale"]).unwrap();
    harness.now += 1_000;
    let mut unconfirmed = harness.preference(Change::OptOut, &[2], &["marketing.email"]);
    unconfirmed.signal = Signal::Unconfirmed;
    unconfirmed.evidence = Some(evidence("typed an address"));
    harness.send(Body::SetPreference(unconfirmed)).unwrap();
    assert_eq!(
        decision(&harness, TokenRole::Alternate, "marketing"),
        Decision::Deny,
        "the opt-in is unconfirmed"
    );
    harness.opt_in(&[2], &["sale", "ai_training"]).unwrap();
    assert_eq!(
        decision(&harness, TokenRole::Alternate, "sale"),
        Decision::Allow,
        "the newest preference applies"
    );
    assert_eq!(decision(&harness, TokenRole::Alternate, "ai_training"), Decision::Allow);
    // If both tokens are primary, they are evaluated separately, and the stricter decision applies.
    // If the second token represents only the last digits of a phone number, its opt-in never
    // counts as consent.
    assert_eq!(decision(&harness, TokenRole::Primary, "sale"), Decision::Deny);
    assert_eq!(decision(&harness, TokenRole::Ambiguous, "ai_training"), Decision::Deny);
}

#[test]
fn newer_row_applies_to_linked_identifiers() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1, 2], &["analytics"]).unwrap();
    let (first, _) = import(&mut harness, "crm", &[(&[1], "sale", Some(0))]);
    let (second, _) = import(&mut harness, "crm", &[(&[2], "sale", Some(0))]);
    harness.now += 60_000;
    harness.opt_in(&[1, 2], &["sale"]).unwrap();
    harness.now += 60_000;
    let row: [Row<'_>; 1] = [(&[1], "sale", Some(100))];
    let (newer, changed) = import(&mut harness, "crm", &row);
    assert_eq!(changed, 1);
    for number in 1..=2 {
        assert!(!allows(&harness, &[number], "sale"), "{number}");
    }
    let before = harness.state.revision();
    import(&mut harness, "crm", &row);
    assert_eq!(harness.state.revision(), before, "an identical import emits no event");
    for import_id in [first, second, newer] {
        undo(&mut harness, import_id);
    }
    assert!(!allows(&harness, &[1], "sale"), "the last import still lists the subject");
}

#[test]
fn list_removal_keeps_propagated_opt_outs() {
    let mut harness = StateHarness::new();
    import(&mut harness, "crm", &[(&[1, 2], "sale", None)]);
    harness.opt_out(&[1], &["sharing"]).unwrap();
    assert!(!allows(&harness, &[2], "sharing"));
    let mut set = harness.preference(Change::OptIn, &[1, 2], &["sale"]);
    set.list = Some(list("crm"));
    harness.send(Body::SetPreference(set)).unwrap();
    for number in 1..=2 {
        assert!(allows(&harness, &[number], "sale"), "{number}");
        assert!(!allows(&harness, &[number], "sharing"), "{number}");
    }
}

#[test]
fn undo_removes_only_its_own_links() {
    let mut harness = StateHarness::new();
    import(&mut harness, "crm", &[(&[1, 2], "sale", Some(0))]);
    import(&mut harness, "crm", &[(&[3], "sale", None), (&[4], "sale", None)]);
    harness.now += 60_000;
    harness.opt_in(&[1], &["sale"]).unwrap();
    harness.opt_in(&[2], &["sale"]).unwrap();
    harness.now += 60_000;
    let rows: [Row<'_>; 3] =
        [(&[1], "sale", Some(100)), (&[2], "sale", Some(100)), (&[3, 4], "sale", None)];
    let (wrong, _) = import(&mut harness, "crm", &rows);
    harness.opt_out(&[1], &["sharing"]).unwrap();
    harness.opt_out(&[3], &["sharing"]).unwrap();
    assert!(!allows(&harness, &[4], "sharing"));
    harness.state = restored(&harness.state);
    undo(&mut harness, wrong);
    assert!(!allows(&harness, &[2], "sharing"), "an earlier import links them");
    assert!(allows(&harness, &[4], "sharing"), "only the undone import linked them");
    assert!(!allows(&harness, &[4], "sale"), "an earlier import lists the subject");
}

#[test]
fn unnamed_reimport_denies_by_phone_suffix() {
    let mut harness = StateHarness::new();
    let phone = IdentifierType::parse("phone").unwrap();
    let token = |n: u8, role| SubjectToken { identifier_type: phone.clone(), role, ..subject(n) };
    let query_tokens = [token(1, TokenRole::Primary), token(2, TokenRole::Ambiguous)];
    let listed = |harness: &mut StateHarness| {
        let row = ImportRow::OptOut {
            tokens: vec![token(2, TokenRole::Primary)],
            purposes: names(&["sale"]),
            expressed_at: None,
            children: Vec::new(),
            is_bounce: false,
        };
        let import_id = harness.next_request_id();
        let chunk = ImportChunk {
            import_id,
            namespace: Namespace::default_namespace(),
            schema_version: 0,
            first_row: 0,
            rows: vec![row],
            list: Some(ListName::unnamed()),
            complete: None,
        };
        harness.send(Body::ImportChunk(chunk)).unwrap();
    };
    let decided = |harness: &StateHarness| {
        decide(&harness.state, "default", &query_tokens, "sale").unwrap().decision
    };
    listed(&mut harness);
    assert_eq!(decided(&harness), Decision::Deny);
    harness.now += 60_000;
    let seen = harness.state.last_revision_of(&Namespace::default_namespace(), &query_tokens);
    let opt_in = |harness: &mut StateHarness, seen| {
        let mut set = harness.preference(Change::OptIn, &[1], &["sale"]);
        set.tokens = query_tokens.to_vec();
        set.if_last_revision = Some(seen);
        harness.send(Body::SetPreference(set))
    };
    opt_in(&mut harness, seen).unwrap();
    assert_eq!(decided(&harness), Decision::Allow);
    let strangers = [token(3, TokenRole::Primary), token(2, TokenRole::Ambiguous)];
    let both = [&query_tokens[..], &strangers].concat();
    let both = decide(&harness.state, "default", &both, "sale").unwrap();
    assert_eq!(both.decision, Decision::Deny, "the other number has not opted in");
    harness.now += 60_000;
    let seen = harness.state.last_revision_of(&Namespace::default_namespace(), &query_tokens);
    listed(&mut harness);
    assert_eq!(decided(&harness), Decision::Deny);
    let rejection = opt_in(&mut harness, seen).unwrap_err();
    assert_eq!(rejection.reason(), "SUBJECT_CHANGED", "the opt-in's revision predates the import");
}

#[test]
fn restore_keeps_subjects_listed_by_repeated_import() {
    let mut harness = StateHarness::new();
    let (wrong, _) = import(&mut harness, "nightly", &[(&[1], "sale", None)]);
    let (right, changed) = import(&mut harness, "nightly", &[(&[1], "sale", None)]);
    assert_eq!(changed, 0, "the second import emits no event");
    undo(&mut harness, wrong);
    assert!(!allows(&harness, &[1], "sale"));

    let mut state = State::default();
    for event in &harness.events {
        state.fold_from_backup(event).unwrap();
    }
    state.complete_from(&harness.state, false);
    harness.state = state;
    let now = Millis(harness.now);
    let id = EventId::new(now, [5; 10]);
    harness.state.restore_as(restored_payload(), id, now).unwrap();
    assert_eq!(harness.state.undo_progress(), []);
    let change = UndoImport { namespace: Namespace::default_namespace(), import_id: right };
    let rejection = harness.state.import_to_undo(&change);
    assert_eq!(rejection.unwrap_err(), Rejection::ImportUnknown);
    harness.now += 10;
    import(&mut harness, "nightly", &[(&[2], "sale", None)]);
    let (newest, _) = import(&mut harness, "nightly", &[(&[3], "sale", None)]);
    undo(&mut harness, newest);
    assert!(!allows(&harness, &[1], "sale") && !allows(&harness, &[2], "sale"));
    assert!(allows(&harness, &[3], "sale"));
}
