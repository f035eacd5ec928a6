//! Tests for complete imports, in which a row that returns to its list is a new opt-out.

use super::lists::{import, list, undo};
use crate::{fixtures::*, *};

fn chunk(import_id: RequestId, purpose: &str, numbers: &[u8]) -> ImportChunk {
    let row = |number: &u8| ImportRow::OptOut {
        tokens: subjects(&[*number]),
        purposes: names(&[purpose]),
        expressed_at: None,
        children: Vec::new(),
        is_bounce: false,
    };
    ImportChunk {
        import_id,
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row: 0,
        rows: numbers.iter().map(row).collect(),
        list: Some(list("provider")),
        complete: Some(CompleteImport::default()),
    }
}

fn finish(harness: &mut StateHarness, id: RequestId, purpose: &str, first_row: u64) -> Reply {
    let complete = Some(CompleteImport { baseline_purposes: names(&[purpose]) });
    harness.send(Body::ImportChunk(ImportChunk { first_row, complete, ..chunk(id, purpose, &[]) }))
}

/// Sends the rows of a complete import a day later, without finishing it.
fn begin(harness: &mut StateHarness, purpose: &str, numbers: &[u8]) -> RequestId {
    harness.now += DAY;
    let id = harness.next_request_id();
    if !numbers.is_empty() {
        harness.send(Body::ImportChunk(chunk(id, purpose, numbers))).unwrap();
    }
    id
}

fn export(harness: &mut StateHarness, purpose: &str, numbers: &[u8]) -> RequestId {
    let id = begin(harness, purpose, numbers);
    finish(harness, id, purpose, numbers.len() as u64).unwrap();
    id
}

fn resubscribe(harness: &mut StateHarness, number: u8) {
    harness.now += 60_000;
    harness.opt_in(&[number], &["sale"]).unwrap();
}

/// Returns a state in which subjects 1 and 2 were listed and have subscribed again.
fn resubscribed() -> StateHarness {
    let mut harness = StateHarness::new();
    export(&mut harness, "sale", &[1, 2]);
    resubscribe(&mut harness, 1);
    resubscribe(&mut harness, 2);
    harness
}

fn allowed(harness: &StateHarness) -> [bool; 2] {
    [1, 2].map(|number| harness.verdict(&[number], "sale").decision == Decision::Allow)
}

#[test]
fn returning_row_revokes_consent_until_it_is_undone() {
    let mut harness = resubscribed();
    export(&mut harness, "sale", &[2]);
    assert_eq!(allowed(&harness), [true, true]);
    harness.state = restored(&harness.state);
    let id = export(&mut harness, "sale", &[1, 2, 1]);
    assert_eq!(allowed(&harness), [false, true]);
    undo(&mut harness, id);
    assert_eq!(allowed(&harness), [true, true]);
}

#[test]
fn empty_export_is_a_baseline_until_it_is_undone() {
    for is_undone in [false, true] {
        let mut harness = resubscribed();
        let id = export(&mut harness, "sale", &[]);
        if is_undone {
            undo(&mut harness, id);
        }
        export(&mut harness, "sale", &[1]);
        assert_eq!(allowed(&harness), [is_undone, true]);
    }
}

#[test]
fn undo_restores_the_previous_baseline() {
    let mut harness = resubscribed();
    export(&mut harness, "sale", &[2]);
    let id = export(&mut harness, "sale", &[1, 3]);
    harness.state = restored(&harness.state);
    undo(&mut harness, id);
    assert_eq!(allowed(&harness), [true, true]);
    export(&mut harness, "sale", &[1, 2]);
    assert_eq!(allowed(&harness), [false, true]);
}

#[test]
fn undoing_a_truncated_export_and_the_next_keeps_consents() {
    let mut harness = resubscribed();
    let truncated = export(&mut harness, "sale", &[2]);
    let next = export(&mut harness, "sale", &[1, 2]);
    undo(&mut harness, next);
    undo(&mut harness, truncated);
    export(&mut harness, "sale", &[1, 2]);
    assert_eq!(allowed(&harness), [true, true]);
}

#[test]
fn partial_import_does_not_hide_an_absence() {
    let mut harness = resubscribed();
    export(&mut harness, "sale", &[1, 2]);
    export(&mut harness, "sale", &[]);
    harness.now += DAY;
    import(&mut harness, "provider", &[(&[1], "sale", None), (&[2], "sale", None)]);
    assert_eq!(allowed(&harness), [true, true]);
    // This consent is newer than the row's return.
    resubscribe(&mut harness, 2);
    export(&mut harness, "sale", &[1, 2]);
    assert_eq!(allowed(&harness), [false, true]);
}

#[test]
fn unfinished_import_or_other_purpose_is_not_a_baseline() {
    let mut harness = resubscribed();
    begin(&mut harness, "sale", &[2]);
    export(&mut harness, "marketing", &[3]);
    export(&mut harness, "sale", &[1, 2]);
    assert_eq!(allowed(&harness), [true, true]);
}

#[test]
fn dated_row_keeps_its_date() {
    let mut harness = resubscribed();
    export(&mut harness, "sale", &[2]);
    let mut dated = chunk(harness.next_request_id(), "sale", &[1]);
    if let ImportRow::OptOut { expressed_at, .. } = &mut dated.rows[0] {
        *expressed_at = Some(Millis(START));
    }
    harness.send(Body::ImportChunk(dated)).unwrap();
    assert_eq!(allowed(&harness), [true, true]);
}

#[test]
fn incomplete_import_is_rejected() {
    let mut harness = resubscribed();
    let id = begin(&mut harness, "sale", &[2]);
    assert_eq!(rejection_reason(&finish(&mut harness, id, "sale", 0)), "IMPORT_INCOMPLETE");
    let next = ImportChunk { first_row: 1, ..chunk(id, "sale", &[3]) };
    let partial = ImportChunk { complete: None, ..next.clone() };
    assert_eq!(rejection_reason(&harness.send(Body::ImportChunk(partial))), "REQUEST_ID_REUSED");
    let unnamed = ImportChunk { list: Some(ListName::unnamed()), ..next.clone() };
    assert_eq!(rejection_reason(&harness.send(Body::ImportChunk(unnamed))), "IMPORT_INCOMPLETE");

    let rejected = ImportChunk { rows: vec![ImportRow::Refused], ..next };
    harness.send(Body::ImportChunk(rejected)).unwrap();
    harness.state = restored(&harness.state);
    assert_eq!(rejection_reason(&finish(&mut harness, id, "sale", 2)), "IMPORT_INCOMPLETE");
}
