//! Tests for anomaly detection.

use crate::{fixtures::*, limits, *};

fn anomaly(harness: &StateHarness) -> Vec<Anomaly> {
    let details = harness.events.iter().map(|event| &event.detail);
    details
        .filter_map(|detail| match detail {
            Detail::Anomaly(anomaly) => Some((**anomaly).clone()),
            _ => None,
        })
        .collect()
}

fn kinds(harness: &StateHarness) -> Vec<AnomalyKind> {
    anomaly(harness).iter().map(|anomaly| anomaly.kind).collect()
}

fn flip(harness: &mut StateHarness, n: u8, times: usize) {
    for at in 0..times {
        let change = [Change::OptOut, Change::OptIn][at % 2];
        harness.now += 1_000;
        harness.set(change, &[n], &["sale"]).unwrap();
    }
}

fn configure(harness: &mut StateHarness, settings: AnomalySettings) -> Reply {
    let request_id = harness.next_request_id();
    harness.send(Body::ConfigureAnomalies(ConfigureAnomalies { request_id, settings }))
}

fn import(harness: &mut StateHarness, n: u64, first_row: u64, rows: u64) -> Reply {
    let rows = (first_row..first_row + rows).map(|_| ImportRow::Refused);
    harness.send(Body::ImportChunk(ImportChunk {
        import_id: request_id(harness.now - harness.now % DAY, n),
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row,
        rows: rows.collect(),
        list: None,
        complete: None,
    }))
}

#[test]
fn flapping_is_reported_once_per_window() {
    let mut harness = StateHarness::new();
    // The first write sets the initial preference, so only the later writes are counted as
    // reversals.
    flip(&mut harness, 1, 6);
    assert_eq!(kinds(&harness), []);
    harness.set(Change::OptIn, &[1], &["sale"]).unwrap();
    assert_eq!(kinds(&harness), [], "a repeated preference is not a flip");
    harness.set(Change::OptOut, &[1], &["sale"]).unwrap();
    assert_eq!(kinds(&harness), [AnomalyKind::Flapping]);
    let event = harness.events.last().unwrap();
    assert_eq!(event.namespace, Some(Namespace::default_namespace()));
    assert_eq!(event.principal, principal());
    assert_eq!(event.subjects().collect::<Vec<_>>(), [&subject(1)]);
    let [only] = &anomaly(&harness)[..] else {
        panic!("expected exactly one anomaly");
    };
    assert_eq!((only.count, only.expected, only.window_s), (6, 6, 600));

    flip(&mut harness, 1, 8);
    assert_eq!(
        kinds(&harness),
        [AnomalyKind::Flapping],
        "the anomaly is reported only once per window"
    );
    harness.now += 600_000;
    flip(&mut harness, 1, 8);
    assert_eq!(
        kinds(&harness)[1..],
        [AnomalyKind::Flapping],
        "continued flapping is reported again in the next window"
    );
    let counts = harness.state.anomaly_counts();
    assert_eq!(counts, [2, 0, 0, 0, 0, 0]);
    let listed = harness.state.anomalies().map(|anomaly| anomaly.revision);
    let emitted = harness.events.iter().rev().filter(|event| event.kind == EventKind::Anomaly);
    assert!(listed.eq(emitted.map(|event| event.revision)));
}

#[test]
fn infrequent_flips_are_not_reported() {
    let mut harness = StateHarness::new();
    for _ in 0..20 {
        flip(&mut harness, 1, 2);
        harness.now += 300_000;
    }
    assert_eq!(kinds(&harness), []);
}

#[test]
fn many_changes_bursts_and_repeats_are_detected() {
    let mut harness = StateHarness::new();
    configure(&mut harness, thresholds(3)).unwrap();
    let purposes = ["sale", "marketing.email", "analytics"];
    for purpose in purposes {
        harness.set(Change::OptOut, &[1, 2], &[purpose]).unwrap();
    }
    let expected = [AnomalyKind::ManyChanges, AnomalyKind::Burst];
    assert_eq!(kinds(&harness), expected, "both tokens share one anomaly");
    let burst = &harness.events.last().unwrap();
    assert_eq!((&burst.namespace, &burst.principal), (&None, &principal()));

    // Repeat the opt-out under a new request ID, then retry with that ID.
    harness.now += 700_000;
    let again = harness.preference(Change::OptOut, &[1, 2], &["sale"]);
    harness.send(Body::SetPreference(again.clone())).unwrap();
    harness.send(Body::SetPreference(again)).unwrap();
    assert_eq!(kinds(&harness).len(), 2);
    harness.set(Change::OptOut, &[1, 2], &["sale"]).unwrap();
    assert_eq!(kinds(&harness)[2..], [AnomalyKind::Repeated]);
}

#[test]
fn probe_namespace_raises_no_anomalies() {
    let mut harness = StateHarness::new();
    let namespace = Namespace::parse("refrain-probe").unwrap();
    let add = Body::AddNamespace(AddNamespace {
        request_id: harness.next_request_id(),
        namespace: namespace.clone(),
    });
    harness.send(add).unwrap();
    configure(&mut harness, thresholds(2)).unwrap();
    for _ in 0..9 {
        for change in [Change::OptOut, Change::OptIn, Change::OptIn] {
            let mut set = harness.preference(change, &[1], &["sale"]);
            set.namespace = namespace.clone();
            harness.send(Body::SetPreference(set)).unwrap();
        }
    }
    assert_eq!(kinds(&harness), []);
}

#[test]
fn import_size_is_compared_with_previous_import() {
    let mut harness = StateHarness::new();
    import(&mut harness, 1, 0, 500).unwrap();
    import(&mut harness, 1, 500, 500).unwrap();
    harness.now += limits::IMPORT_IDLE_MS;
    import(&mut harness, 2, 0, 99).unwrap();
    assert_eq!(kinds(&harness), [], "the import is still in progress");
    harness.now += limits::IMPORT_IDLE_MS;
    // Send an unrelated command to advance the state's clock, so that the idle import is considered
    // finished.
    harness.set(Change::OptOut, &[1], &["sale"]).unwrap();
    assert_eq!(kinds(&harness), [AnomalyKind::ImportSize]);
    let short = anomaly(&harness).remove(0);
    assert_eq!((short.count, short.expected, short.window_s), (99, 1_000, 0));

    import(&mut harness, 3, 0, 989).unwrap();
    assert_eq!(kinds(&harness).len(), 1, "too few rows to count");
    import(&mut harness, 3, 989, 11).unwrap();
    assert_eq!(kinds(&harness).len(), 2, "a much larger import is reported immediately");
    import(&mut harness, 3, 1_000, 400).unwrap();
    harness.now += limits::IMPORT_IDLE_MS;
    import(&mut harness, 3, 1_400, 10).unwrap();
    harness.now += limits::IMPORT_IDLE_MS;
    harness.set(Change::OptOut, &[2], &["sale"]).unwrap();
    let long = AnomalyKind::ImportSize;
    assert_eq!(
        kinds(&harness),
        [long; 3],
        "an import that resumes after going idle counts as a new import"
    );
}

#[test]
fn oversized_import_right_after_previous_is_detected() {
    for (level, expected) in [(1, 0), (FEATURE_LEVEL, 1)] {
        let mut harness = StateHarness::at_level(level);
        import(&mut harness, 1, 0, 150).unwrap();
        harness.now += limits::IMPORT_IDLE_BEFORE_NEXT_MS;
        import(&mut harness, 2, 0, 1_000).unwrap();
        import(&mut harness, 2, 1_000, 500).unwrap();
        assert_eq!(kinds(&harness).len(), expected, "level {level}");
        // A concurrent import triggers no further anomaly.
        import(&mut harness, 3, 0, 1_000).unwrap();
        import(&mut harness, 2, 1_500, 500).unwrap();
        assert_eq!(kinds(&harness).len(), expected, "level {level}");
    }
}

#[test]
fn anomaly_counters_survive_snapshot() {
    let mut harness = StateHarness::new();
    configure(&mut harness, thresholds(3)).unwrap();
    flip(&mut harness, 1, 2);
    import(&mut harness, 1, 0, 9).unwrap();
    harness.now += limits::IMPORT_IDLE_MS;
    import(&mut harness, 2, 0, 1).unwrap();
    flip(&mut harness, 1, 1);
    let chunks = harness.state.chunks().map(Ok::<_, std::convert::Infallible>);
    let mut copy = StateHarness { state: State::from_chunks(chunks).unwrap(), ..harness.clone() };
    assert_eq!(copy.state.anomaly_settings(), thresholds(3));
    for replica in [&mut harness, &mut copy] {
        flip(replica, 1, 4);
        replica.now += limits::IMPORT_IDLE_MS;
        replica.set(Change::OptOut, &[9], &["sale"]).unwrap();
    }
    assert!(kinds(&harness).len() > 2, "{:?}", kinds(&harness));
    assert_eq!(harness.events, copy.events);
    assert_eq!(harness.state.anomaly_counts(), copy.state.anomaly_counts());
    assert_eq!(harness.state.hash(), copy.state.hash());
    assert!(harness.state.chunks().eq(copy.state.chunks()));
}

#[test]
fn settings_are_validated_and_idempotent() {
    let mut harness = StateHarness::new();
    let hash = harness.state.hash();
    let invalid = [
        AnomalySettings { repeats: 1, ..DEFAULT_ANOMALY_SETTINGS },
        AnomalySettings { caller_window_s: 0, ..DEFAULT_ANOMALY_SETTINGS },
        AnomalySettings { subject_window_s: 3_601, ..DEFAULT_ANOMALY_SETTINGS },
        AnomalySettings { import_rows: 0, ..DEFAULT_ANOMALY_SETTINGS },
        AnomalySettings { caller_changes: 1_000_001, ..DEFAULT_ANOMALY_SETTINGS },
    ];
    for settings in invalid {
        let rejection = configure(&mut harness, settings).unwrap_err();
        assert_eq!(rejection.reason(), "THRESHOLD_INVALID", "{settings:?}");
    }
    configure(&mut harness, DEFAULT_ANOMALY_SETTINGS).unwrap();
    assert_eq!(harness.state.hash(), hash);
    configure(&mut harness, thresholds(4)).unwrap();
    assert_ne!(harness.state.hash(), hash);
    let event = harness.events.last().unwrap();
    assert_eq!(event.detail, Detail::AnomalySettings(thresholds(4)));
}
