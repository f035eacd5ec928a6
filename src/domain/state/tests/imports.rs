//! Tests for imports: consecutive row numbers, rejected rows and resumption.

use crate::{fixtures::*, limits, *};

fn row(n: u8, purpose: &str) -> ImportRow {
    ImportRow::OptOut {
        tokens: subjects(&[n]),
        purposes: names(&[purpose]),
        expressed_at: None,
        children: Vec::new(),
        is_bounce: false,
    }
}

fn chunk(first_row: u64, rows: Vec<ImportRow>) -> ImportChunk {
    ImportChunk {
        import_id: request_id(START, 900),
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row,
        rows,
        list: None,
        complete: None,
    }
}

/// Returns the changed, unchanged and skipped counts, the rejected rows, and the next row number.
fn counts(reply: &Reply) -> (u64, u64, u64, Vec<(u64, &'static str)>, u64) {
    let Ok(CommandOutcome::Import { changed, unchanged, skipped, refusals, next_row, .. }) = reply
    else {
        panic!("{reply:?}");
    };
    let refusals = refusals.iter().map(|(row, rejection)| (*row, rejection.reason()));
    (*changed, *unchanged, *skipped, refusals.collect(), *next_row)
}

#[test]
fn invalid_row_does_not_block_other_rows() {
    let mut harness = StateHarness::new();
    let rows = vec![
        row(1, "sale"),
        row(2, "nothing"),
        ImportRow::Refused,
        row(3, "service"),
        ImportRow::OptOut {
            tokens: vec![],
            purposes: names(&["sale"]),
            expressed_at: None,
            children: Vec::new(),
            is_bounce: false,
        },
        ImportRow::OptOut {
            tokens: subjects(&[4, 4]),
            purposes: names(&["sale"]),
            expressed_at: None,
            children: Vec::new(),
            is_bounce: false,
        },
        row(1, "sale"),
        row(5, "*"),
    ];
    let reply = harness.send(Body::ImportChunk(chunk(0, rows)));
    let refusals = vec![
        (1, "PURPOSE_UNKNOWN"),
        (3, "PURPOSE_ESSENTIAL"),
        (4, "IDENTIFIERS_REQUIRED"),
        (5, "DUPLICATE_IDENTIFIER"),
    ];
    assert_eq!(counts(&reply), (2, 1, 0, refusals, 8));
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
    assert_eq!(harness.reason(&[5], "sharing"), Reason::OptedOut);
    let events: Vec<_> = harness.events[1..].iter().collect();
    assert_eq!(events.len(), 2);
    assert!(events.iter().all(|event| event.signal == Signal::Import));
    assert_ne!(events[0].id, events[1].id);
    assert_eq!(events[0].id.timestamp(), Millis(START));
}

#[test]
fn resent_rows_are_skipped() {
    let mut harness = StateHarness::new();
    let namespace = Namespace::default_namespace();
    let import_id = request_id(START, 900);
    assert_eq!(harness.state.import_next_row(&namespace, &import_id), 0);
    let first = chunk(0, vec![row(1, "sale"), row(2, "sale")]);
    harness.send(Body::ImportChunk(first.clone())).unwrap();
    assert_eq!(harness.state.import_next_row(&namespace, &import_id), 2);
    harness.now += 2 * DAY;
    harness.opt_in(&[1], &["sale"]).unwrap();
    let again = harness.send(Body::ImportChunk(first));
    assert_eq!(counts(&again), (0, 0, 2, vec![], 2));
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn);
    let overlap = chunk(1, vec![row(2, "sale"), row(3, "sale")]);
    assert_eq!(counts(&harness.send(Body::ImportChunk(overlap))), (1, 0, 1, vec![], 3));
    let within = chunk(0, vec![row(9, "sale")]);
    assert_eq!(counts(&harness.send(Body::ImportChunk(within))), (0, 0, 1, vec![], 3));
    let other = Namespace::parse("other").unwrap();
    assert_eq!(harness.state.import_next_row(&other, &import_id), 0);
}

#[test]
fn invalid_chunks_are_rejected() {
    let mut harness = StateHarness::new();
    let mut send = |chunk| rejection_reason(&harness.send(Body::ImportChunk(chunk)));
    assert_eq!(send(chunk(1, vec![row(1, "sale")])), "IMPORT_GAP");
    assert_eq!(send(chunk(0, vec![])), "IMPORT_ROWS_REQUIRED");
    let many = vec![ImportRow::Refused; limits::MAX_IMPORT_CHUNK_ROWS + 1];
    assert_eq!(send(chunk(0, many)), "IMPORT_CHUNK_TOO_LARGE");
    assert_eq!(send(chunk(u64::MAX, vec![ImportRow::Refused])), "IMPORT_CHUNK_TOO_LARGE");
    let mut other = chunk(0, vec![row(1, "sale")]);
    other.schema_version = 9;
    assert_eq!(send(other.clone()), "SCHEMA_UNKNOWN");
    other.namespace = Namespace::parse("other").unwrap();
    assert_eq!(send(other), "NAMESPACE_UNKNOWN");
    let mut far = chunk(0, vec![row(1, "sale")]);
    far.import_id = request_id(START + limits::MAX_REQUEST_ID_AHEAD_MS + 1, 0);
    assert_eq!(send(far), "REQUEST_ID_INVALID");
    assert_eq!(harness.state.revision(), 1);
}

#[test]
fn import_id_is_bound_to_principal_and_namespace() {
    let mut harness = StateHarness::new();
    harness.add_namespace("other").unwrap();
    harness.send(Body::ImportChunk(chunk(0, vec![row(1, "sale")]))).unwrap();
    let mut other = chunk(1, vec![row(2, "sale")]);
    let mut command = harness.command(Body::ImportChunk(other.clone()));
    command.principal = Principal::parse("somebody-else").unwrap();
    assert_eq!(rejection_reason(&harness.apply(&command)), "REQUEST_ID_REUSED");
    other.namespace = Namespace::parse("other").unwrap();
    assert_eq!(rejection_reason(&harness.send(Body::ImportChunk(other))), "REQUEST_ID_REUSED");
}

#[test]
fn imports_are_evicted_by_age() {
    let mut harness = StateHarness::new();
    harness.state.imports.set_capacity(2);
    let send_by = |harness: &mut StateHarness, n| {
        let mut chunk = chunk(0, vec![row(1, "sale")]);
        chunk.import_id = request_id(START, n);
        harness.send(Body::ImportChunk(chunk))
    };
    for n in [10, 20] {
        send_by(&mut harness, n).unwrap();
    }
    // The table is full of recent imports, which cannot be evicted. New imports are rejected and
    // must be retried later.
    for n in [5, 30] {
        assert_eq!(rejection_reason(&send_by(&mut harness, n)), "TOO_MANY_REQUESTS");
    }
    harness.now += limits::IMPORT_WINDOW_MS;
    let mut send = |n| send_by(&mut harness, n);
    send(30).unwrap();
    assert_eq!(rejection_reason(&send(10)), "REQUEST_ID_EXPIRED");
    assert_eq!(rejection_reason(&send(15)), "REQUEST_ID_EXPIRED");
    assert_eq!(counts(&send(20)), (0, 0, 1, vec![], 1));
}

#[test]
fn large_chunk_is_split_to_fit_log() {
    let long = |n: u16| {
        let tokens = (0..16).map(|at| {
            let [a, b] = n.to_be_bytes();
            let mut subject = subject(at);
            subject.token.bytes[..2].copy_from_slice(&[a, b]);
            subject
        });
        let purposes = (0..64).map(|at| name(&format!("{}{at:02}", "p".repeat(126))));
        ImportRow::OptOut {
            tokens: tokens.collect(),
            purposes: purposes.collect(),
            expressed_at: None,
            children: Vec::new(),
            is_bounce: false,
        }
    };
    let whole = chunk(5, (0..1_000).map(long).collect());
    let parts = whole.clone().split(&StateHarness::new().state);
    let mut next = 5;
    for part in &parts {
        assert_eq!(part.first_row, next);
        next += part.rows.len() as u64;
        let proposal = Proposal {
            principal: Principal::parse(&"x".repeat(limits::MAX_PRINCIPAL_BYTES)).unwrap(),
            body: Body::ImportChunk(part.clone()),
        };
        assert_eq!(proposal.validate(), Ok(()));
    }
    let rows: Vec<_> = parts.into_iter().flat_map(|part| part.rows).collect();
    assert_eq!(rows, whole.rows);
    let short = chunk(0, (0..1_000).map(|_| row(1, "marketing.email")).collect());
    assert_eq!(short.clone().split(&StateHarness::new().state), [short]);
    let too_large = Proposal { principal: principal(), body: Body::ImportChunk(whole) };
    assert_eq!(too_large.validate().unwrap_err().reason(), "COMMAND_TOO_LARGE");
}

#[test]
fn rows_about_linked_people_form_smaller_commands() {
    let mut harness = StateHarness::new();
    let whole = chunk(0, vec![row(1, "sale"); 1_000]);
    let sizes = |state: &State| -> Vec<usize> {
        whole.clone().split(state).iter().map(|part| part.rows.len()).collect()
    };
    assert_eq!(sizes(&harness.state), [1_000]);
    harness.opt_in(&[1, 2, 3, 4], &["marketing"]).unwrap();
    assert_eq!(sizes(&harness.state), [512, 488]);
}

#[test]
fn backdated_row_keeps_later_opt_in() {
    let mut harness = StateHarness::new();
    harness.opt_in(&[1, 2], &["marketing.email", "sale"]).unwrap();
    let row = |n: u8, purpose: &str| ImportRow::OptOut {
        tokens: subjects(&[n]),
        purposes: names(&[purpose]),
        expressed_at: Some(Millis(START - 300 * DAY)),
        children: Vec::new(),
        is_bounce: false,
    };
    let import_id = harness.next_request_id();
    let chunk = ImportChunk {
        import_id,
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row: 0,
        rows: vec![row(1, "marketing"), row(3, "sale")],
        list: None,
        complete: None,
    };
    harness.send(Body::ImportChunk(chunk)).unwrap();
    let request_id = harness.next_request_id();
    let link = LinkIdentifiers {
        request_id,
        namespace: Namespace::default_namespace(),
        tokens: subjects(&[1, 3]),
        children: Vec::new(),
        region: None,
        may_allow: false,
    };
    harness.send(Body::LinkIdentifiers(link)).unwrap();
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedIn);
    assert_eq!(harness.reason(&[1], "marketing.sms"), Reason::OptedOut);
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn);
    assert_eq!(harness.reason(&[3], "sale"), Reason::OptedOut);
}
