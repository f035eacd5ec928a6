//! Tests for the limits of the namespace table and the reuse of its slots.

use super::lists::{import, list, send_chunk, undo};
use crate::{fixtures::*, limits::*, *};

fn namespace(text: &str) -> Namespace {
    Namespace::parse(text).unwrap()
}

/// Returns a token that differs from every [`subject`].
fn token(number: usize) -> SubjectToken {
    let mut token = subject(0);
    token.token.bytes[..8].copy_from_slice(&(number as u64 + 1).to_le_bytes());
    token
}

/// Appends an opt-out of `sale` to a list, and returns the row's rejection.
fn append(
    harness: &mut StateHarness,
    owner: &str,
    name: &str,
    token: SubjectToken,
) -> Option<String> {
    let owner = namespace(owner);
    let children = harness.state.children(&owner).into_iter();
    let row = ImportRow::OptOut {
        children: children.map(|child| (child, vec![subject(200)])).collect(),
        is_bounce: false,
        tokens: vec![token],
        purposes: names(&["sale"]),
        expressed_at: None,
    };
    let reply = harness.send(Body::AppendRows(AppendRows {
        namespace: owner,
        list: list(name),
        rows: vec![row],
        keep_times: false,
    }));
    let Ok(CommandOutcome::Import { refusals, .. }) = reply else {
        panic!("{reply:?}");
    };
    refusals.first().map(|(_, rejection)| rejection.to_string())
}

/// Adds `count` lists with one entry each.
fn fill(harness: &mut StateHarness, owner: &str, count: usize) {
    for _ in 0..count {
        let number = usize::try_from(harness.commands).unwrap();
        assert_eq!(append(harness, owner, &format!("l{number}"), token(number)), None);
    }
}

/// Returns a cluster whose `default` namespace is full, but whose list `crm` is empty again.
fn with_vacant_list(level: u32) -> (StateHarness, RequestId) {
    let mut harness = StateHarness::at_level(level);
    let (import_id, _) = import(&mut harness, "crm", &[(&[1, 2], "sale", None)]);
    fill(&mut harness, "default", MAX_LISTS_PER_NAMESPACE - 1);
    assert!(append(&mut harness, "default", "new", subject(3)).is_some());
    undo(&mut harness, import_id);
    (harness, import_id)
}

fn assert_rebuilds(harness: &StateHarness) {
    let mut folded = State::default();
    for event in &harness.events {
        folded.fold_from_backup(event).unwrap();
    }
    assert_eq!(folded.hash(), harness.state.hash());
    assert!(restored(&harness.state).chunks().eq(harness.state.chunks()));
}

#[test]
fn empty_list_frees_its_slot_and_keeps_its_history() {
    let (mut harness, _) = with_vacant_list(FEATURE_LEVEL);
    let last = |state: &State| state.last_revision(&namespace("default"), &subject(1).token);
    let removed_at = last(&harness.state);
    assert_eq!(append(&mut harness, "default", "new", subject(3)), None);
    assert_eq!(harness.reason(&[3], "sale"), Reason::OptedOut);
    assert_eq!(harness.reason(&[1], "sale"), Reason::DefaultAllow);
    assert_eq!(last(&restored(&harness.state)), removed_at);
    harness.opt_out(&[1], &["sale"]).unwrap();
    assert_eq!(harness.events.last().unwrap().tokens[0].previous, removed_at);
    let rejection = append(&mut harness, "default", "newer", subject(4)).unwrap();
    assert!(rejection.contains("256 lists"), "{rejection}");
    assert_rebuilds(&harness);
}

#[test]
fn point_in_time_restore_keeps_more_lists_than_the_limit() {
    let (mut harness, _) = with_vacant_list(FEATURE_LEVEL);
    assert_eq!(append(&mut harness, "default", "new", subject(3)), None);
    harness.state = restored(&rewound(&harness, 1).unwrap().0);
    for number in [1, 3] {
        assert_eq!(harness.reason(&[number], "sale"), Reason::OptedOut);
    }
}

#[test]
fn list_that_was_emptied_earlier_frees_its_slot_from_level_13() {
    let (mut harness, _) = with_vacant_list(12);
    assert!(append(&mut harness, "default", "new", subject(3)).is_some());
    let raise = Body::RaiseFeatureLevel(RaiseFeatureLevel { level: 13 });
    harness.send(raise).unwrap();
    assert_eq!(append(&mut harness, "default", "new", subject(3)), None);
}

#[test]
fn undone_import_cannot_be_sent_again() {
    let (mut harness, undone) = with_vacant_list(FEATURE_LEVEL);
    let repeated = send_chunk(&mut harness, "crm", undone, 0, &[(&[5], "sale", None)]);
    assert_eq!(repeated, Err(Rejection::ImportUnknown));
    let resumable = harness.state.check_resumable(&namespace("default"), undone);
    assert_eq!(resumable, Err(Rejection::ImportUnknown));
}

#[test]
fn undone_import_stays_undone_after_its_list_name_is_used_again() {
    let (mut harness, first) = with_vacant_list(FEATURE_LEVEL);
    let (second, _) = import(&mut harness, "other", &[(&[3], "sale", None)]);
    undo(&mut harness, second);
    let (third, _) = import(&mut harness, "crm", &[(&[4], "sale", None)]);
    harness.state = restored(&harness.state);
    let imports = harness.state.imports_into(&namespace("default")).unwrap();
    let undone: Vec<_> = imports.iter().map(|(id, _, undone)| (*id, *undone)).collect();
    assert_eq!(undone, [(first, true), (second, true), (third, false)]);
    let again = ProposedChange::UndoImport(UndoImport {
        namespace: namespace("default"),
        import_id: first,
    });
    assert_eq!(rejection_reason(&harness.propose("ada", again)), "IMPORT_UNKNOWN");
    let resumed = send_chunk(&mut harness, "crm", first, 1, &[(&[5], "sale", None)]);
    assert_eq!(resumed, Err(Rejection::ImportUnknown));
    // A child namespace may remember that the earlier numbers were undone.
    assert_eq!(harness.events.last().unwrap().list.as_ref().unwrap().number, 3);
    undo(&mut harness, third);
    assert_eq!(harness.reason(&[4], "sale"), Reason::DefaultAllow);
}

#[test]
fn report_is_evaluated_against_a_list_that_has_lost_its_slot() {
    let (mut harness, _) = with_vacant_list(FEATURE_LEVEL);
    harness.now += DAY;
    harness.opt_out(&[1], &["sale"]).unwrap();
    let mut history = harness.events.clone();
    history.retain(|event| event.tokens.iter().any(|of| of.subject == subject(1)));
    let report = ProcessingReport {
        namespace: namespace("default"),
        tokens: subjects(&[1]),
        purpose: name("sale"),
        service: service("shop"),
        acts_for_service: true,
        schema_version: 0,
        at: Millis(START + DAY / 2),
        proof: Proof::None,
    };
    let before = harness.state.evaluate_report(&report, Some(&history)).unwrap();
    assert_eq!(append(&mut harness, "default", "new", subject(3)), None);
    assert_eq!(harness.state.evaluate_report(&report, Some(&history)), Ok(before));
}

#[test]
fn full_child_does_not_block_the_lists_of_its_parent() {
    let mut harness = StateHarness::new();
    harness.add_namespace("group").unwrap();
    fill(&mut harness, "default", MAX_LISTS_PER_NAMESPACE);
    adopt(&mut harness, "default", "group");
    assert_eq!(append(&mut harness, "group", "new", subject(1)), None);
    assert_rebuilds(&harness);
}

#[test]
fn row_is_rejected_without_effect_if_a_child_gets_no_slot() {
    let mut harness = StateHarness::new();
    harness.add_namespace("group").unwrap();
    adopt(&mut harness, "default", "group");
    harness.state.withhold_slots(1);
    let before = harness.state.hash();
    let rejection = append(&mut harness, "group", "new", subject(1)).unwrap();
    assert!(rejection.contains("65536 slots"), "{rejection}");
    assert_eq!(harness.state.hash(), before);
}

fn adopt(harness: &mut StateHarness, child: &str, parent: &str) {
    let configure = ConfigureNamespace {
        request_id: harness.next_request_id(),
        settings: NamespaceSettings {
            parent: Some(Parent::parse(parent).unwrap()),
            ..unchanged_settings(namespace(child))
        },
    };
    harness.send(Body::ConfigureNamespace(configure)).unwrap();
}

#[test]
fn full_table_passes_vacant_slots_to_other_namespaces() {
    let mut harness = StateHarness::new();
    let imports = [1, 2].map(|n| import(&mut harness, &format!("l{n}"), &[(&[n], "sale", None)]).0);
    harness.add_namespace("removed").unwrap();
    let remove =
        RemoveNamespace { request_id: harness.next_request_id(), namespace: namespace("removed") };
    harness.send(Body::RemoveNamespace(remove)).unwrap();
    harness.add_namespace("late").unwrap();
    harness.state.withhold_slots(0);
    let rejection = append(&mut harness, "late", "first", subject(3)).unwrap();
    assert!(rejection.contains("65536 slots"), "{rejection}");
    let rejection = harness.add_namespace("later").unwrap_err().to_string();
    assert!(rejection.contains("65536 slots"), "{rejection}");

    for import_id in imports {
        undo(&mut harness, import_id);
    }
    let last = |state: &State, owner, n| state.last_revision(&namespace(owner), &subject(n).token);
    let removed_at = [1, 2].map(|n| last(&harness.state, "default", n));
    assert_eq!(append(&mut harness, "late", "first", subject(3)), None);
    harness.add_namespace("later").unwrap();
    assert!(harness.add_namespace("last").is_err());
    let state = restored(&harness.state);
    assert_eq!([1, 2].map(|n| last(&state, "default", n)), removed_at);
    assert_eq!([last(&state, "late", 1), last(&state, "later", 2)], [0, 0]);
    let reason = |owner| decide(&state, owner, &[subject(3)], "sale").unwrap().reason;
    assert_eq!(["late", "default"].map(reason), [Reason::OptedOut, Reason::DefaultAllow]);
}

#[test]
fn command_is_rejected_if_its_token_settings_have_changed() {
    let mut harness = StateHarness::new();
    for child in ["b", "a"] {
        harness.add_namespace(child).unwrap();
    }
    let digest = |state: &State, text| state.token_settings(&namespace(text)).digest();
    let stale = digest(&harness.state, "default");
    adopt(&mut harness, "a", "default");
    adopt(&mut harness, "b", "default");
    // A snapshot does not preserve the order of adoption.
    let current = digest(&restored(&harness.state), "default");
    for (settings_digest, reason) in
        [(Some(stale), Some("SETTINGS_CHANGED")), (Some(current), None), (None, None)]
    {
        let opt_out = Body::SetPreference(harness.preference(Change::OptOut, &[1], &["sale"]));
        let command = Command { settings_digest, ..harness.command(opt_out) };
        assert_eq!(harness.apply(&command).err().map(|error| error.reason()), reason);
        assert_eq!(harness.reason(&[1], "sale") == Reason::OptedOut, reason.is_none());
    }
}
