use std::sync::Arc;

use futures::TryStreamExt as _;
use refrain_domain::{
    Body, Change, ChangeKind, Detail, Event, EventId, EventKind, Millis, Namespace, ProposedChange,
    Restored, Revision, SetPreference, State, fixtures::*,
};
use refrain_storage::{
    journal::{Journal, JournalFrontier},
    memory::MemoryFiles,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{ExportFilter, Feed, limits, span::Span};

pub fn time_reset(revision: Revision, at: u64) -> Event {
    let (id, kind) = (EventId::new(Millis(at), [9; 10]), EventKind::TimeReset);
    Event::cluster_wide(id, revision, principal(), Millis(at), kind, Detail::None)
}

fn feed_of(events: &[Event]) -> Feed {
    let journal = Journal::open(Arc::new(MemoryFiles::new()), &JournalFrontier::default()).unwrap();
    for event in events {
        journal.append(&event.encode(), None).unwrap();
    }
    Feed::new(Arc::new(journal), watch::channel(0).1, CancellationToken::new())
}

fn person(state: &State, numbers: &[u8]) -> ExportFilter {
    let (namespace, erasures) = (Namespace::default_namespace(), state.erased_subjects());
    let stored = state.local_revisions(&namespace, &subjects(numbers));
    let (tokens, heads): (Vec<_>, _) = stored.into_iter().unzip();
    let erasure = |&token| Some((token, erasures.get(&namespace, token)?.revision));
    ExportFilter {
        erased: tokens.iter().filter_map(erasure).collect(),
        namespace: Some(namespace),
        tokens,
        heads,
        ..ExportFilter::default()
    }
}

async fn exported(feed: &Feed, span: Span, filter: &ExportFilter) -> Vec<Revision> {
    let batches: Vec<_> = feed.export(span, filter.clone()).try_collect().await.unwrap();
    let events = batches.into_iter().flat_map(|batch| batch.events);
    events.map(|(event, _)| event.revision).collect()
}

/// Compares an export and a backward search with a test of every event. Returns the number of
/// revisions that the export scans.
async fn assert_matches_scan(feed: &Feed, from: Revision, filter: &ExportFilter) -> usize {
    let to = feed.journal.size();
    let mut all = feed.events((from..=to).collect()).await.unwrap();
    all.retain(|event| filter.matches(&feed.journal, event).unwrap());
    let expected: Vec<_> = all.iter().map(|event| event.revision).collect();
    let span = feed.span(from, to, filter).await.unwrap();
    let scanned = span.ranges.iter().cloned().flatten().count() - span.events.len();
    assert_eq!(exported(feed, span, filter).await, expected, "{filter:?}");
    let (mut span, mut found) = (feed.span(from, to, filter).await.unwrap(), Vec::new());
    while let Some(part) = span.pop_newest(3) {
        found.splice(..0, exported(feed, part, filter).await);
    }
    assert_eq!(found, expected, "{filter:?}");
    scanned
}

fn random_history(mut harness: StateHarness, mut seed: u64) -> StateHarness {
    let mut below = |limit: u8| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        seed.to_be_bytes()[1] % limit
    };
    for step in 1..60 {
        harness.now += DAY / 4;
        let tokens = &[1 + below(3), 4 + below(3)][..=usize::from(below(2))];
        let purposes = &[["sale", "analytics"][usize::from(below(2))]];
        // Rejected commands are part of the mix.
        let _ = match below(20) {
            0 => harness.erase(tokens),
            1 => harness.send(Body::ReportViolations(violation_report(1, step))),
            2..6 => harness.gpc(tokens),
            6..11 => harness.opt_out(tokens, purposes),
            11..15 => harness.opt_in(tokens, purposes),
            _ => {
                let set = SetPreference {
                    expressed_at: Some(Millis(harness.now - u64::from(below(4)) * DAY)),
                    valid_for_days: 30,
                    ..harness.preference(Change::OptIn, tokens, purposes)
                };
                harness.send(Body::SetPreference(set))
            }
        };
    }
    harness
}

#[tokio::test(start_paused = true)]
async fn person_export_matches_scan_without_scanning() {
    for seed in 0..12 {
        let harness = match seed % 3 {
            0 => StateHarness::at_level(15),
            _ => StateHarness::new(),
        };
        let harness = random_history(harness, seed);
        let feed = feed_of(&harness.events);
        for numbers in [&[1][..], &[2], &[4], &[3, 5, 6], &[7]] {
            let mut filter = person(&harness.state, numbers);
            assert_eq!(assert_matches_scan(&feed, 1, &filter).await, 0);
            (filter.since, filter.until) = (Millis(START + 4 * DAY), Some(Millis(START + 9 * DAY)));
            assert_eq!(assert_matches_scan(&feed, 25, &filter).await, 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn person_export_includes_opt_in_that_wrote_no_record() {
    let mut harness = StateHarness::new();
    harness.now += 2 * DAY;
    harness.opt_in(&[1], &["sale"]).unwrap();
    let set = SetPreference {
        expressed_at: Some(Millis(START + DAY)),
        valid_for_days: 30,
        ..harness.preference(Change::OptIn, &[1, 2], &["sale"])
    };
    let (_, revision, _) = preference_outcome(&harness.send(Body::SetPreference(set)));
    let filter = person(&harness.state, &[1]);
    assert!(filter.heads[0] < revision);
    assert_matches_scan(&feed_of(&harness.events), 1, &filter).await;
}

#[tokio::test(start_paused = true)]
async fn person_export_scans_only_events_replayed_by_restore() {
    let harness = random_history(StateHarness::new(), 1);
    let (state, replayed) = rewound(&harness, 20).unwrap();
    let restored = Event {
        kind: EventKind::Restored,
        detail: Detail::Restored(Box::new(Restored { until: 20, ..restored_payload() })),
        ..time_reset(state.revision() + 1, harness.now)
    };
    let feed = feed_of(&[&harness.events[..20], &replayed, &[restored]].concat());
    for number in 1..7 {
        let scanned = assert_matches_scan(&feed, 1, &person(&state, &[number])).await;
        assert!((1..=replayed.len()).contains(&scanned));
    }
}

#[tokio::test(start_paused = true)]
async fn person_export_scans_if_chain_or_index_is_incomplete() {
    let mut harness = StateHarness::new();
    for _ in 0..limits::MAX_EXPORT_CHAIN_EVENTS + 5 {
        harness.now += 2 * DAY;
        harness.opt_out(&[1], &["sale"]).unwrap();
    }
    let (feed, filter) = (feed_of(&harness.events), person(&harness.state, &[1]));
    assert_eq!(assert_matches_scan(&feed, 1, &filter).await, 6);
    let from = harness.state.revision() - 9;
    feed.journal.authorize_removal(&[from + 3]);
    assert_eq!(assert_matches_scan(&feed, from, &filter).await, 4);
    let _loading = feed.statistics.lock().await;
    assert_eq!(assert_matches_scan(&feed, from, &filter).await, 10);
}

#[tokio::test]
async fn time_bounds_apply_between_resets() {
    let times = (1..).zip([1, 2, 2, 8, 9, 3, 4, 9, 9, 9, 5, 6, 8]);
    let events: Vec<_> = times.map(|(revision, at)| time_reset(revision, at)).collect();
    let feed = feed_of(&events);
    feed.journal.authorize_removal(&[4]);
    for since in 0..11 {
        for until in (since + 1..11).map(Some).chain([None]) {
            let filter = ExportFilter {
                since: Millis(since),
                until: until.map(Millis),
                time_resets: vec![6, 11],
                ..ExportFilter::default()
            };
            for from in [1, 6, 8, 14] {
                assert_matches_scan(&feed, from, &filter).await;
            }
        }
    }
    for (to, at, expected) in [(5, 9, Some(2)), (10, 3, Some(2)), (10, 1, None), (10, 99, Some(9))]
    {
        let found = feed.last_time_before(to, vec![6, 11], Millis(at)).await;
        assert_eq!(found, Ok(expected.map(Millis)));
    }
}

#[tokio::test]
async fn misdated_events_match_the_period_before_their_reset() {
    let times = (1..).zip([1, 2, 90, 91, 5, 6]);
    let mut events: Vec<_> = times.map(|(revision, at)| time_reset(revision, at)).collect();
    events[4].expressed_at = Some(Millis(2));
    let feed = feed_of(&events);
    for (since, until, expected) in [(0, 2, 1), (3, 4, 2), (2, 7, 5), (6, 9, 1)] {
        let filter = ExportFilter {
            since: Millis(since),
            until: Some(Millis(until)),
            time_resets: vec![5],
            ..ExportFilter::default()
        };
        let filter = feed.with_misdated(filter).await.unwrap();
        assert_eq!(assert_matches_scan(&feed, 1, &filter).await, expected);
    }
}

#[test]
fn override_terms_are_found_across_time_reset() {
    let mut harness = StateHarness::new();
    harness.now += 900 * DAY;
    let change = ProposedChange::Override(terms(harness.now, 5, &["sale"]));
    let id = registry_event_id(&harness.propose("ann", change));
    harness.approve("bob", id, ChangeKind::Override).unwrap();
    let began = harness.events.last().unwrap().clone();
    let reset = began.revision + 1;
    harness.events.extend((reset..20).map(|revision| time_reset(revision, START)));
    let ended = Event { revision: 20, kind: EventKind::OverrideEnded, ..began };
    let journal = feed_of(&harness.events).journal;
    let selected = crate::export::select_event(&journal, ended, None, &[reset]);
    assert!(selected.unwrap().unwrap().1.is_some());
}
