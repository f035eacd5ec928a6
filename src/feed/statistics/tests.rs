use std::sync::Arc;

use refrain_domain::{
    Body, Change, ChangeKind, Event, EventKind, ListName, ListRef, Millis, ProposedChange,
    SetPreference, Signal, fixtures::*,
};
use refrain_proto::v1::GetStatisticsResponse;
use refrain_storage::{
    journal::{Journal, JournalFrontier},
    memory::MemoryFiles,
};
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{DAY_MS, Index, Statistics, StatisticsQuery, load};
use crate::{Feed, limits::STATISTICS_SAVE_INTERVAL, tests::time_reset};

fn summarize(harness: &StateHarness, mut index: Index, events: &[Event]) -> GetStatisticsResponse {
    for event in events {
        index.add(event, None);
    }
    index.summarize(&StatisticsQuery {
        since: Millis(START - 400 * DAY_MS),
        until: Millis(harness.now + 1),
        namespace: None,
        purposes: Vec::new(),
        signal: None,
        registry: harness.state.shared_registry(),
    })
}

#[test]
fn median_uses_rounded_delays_and_mean_uses_exact_ones() {
    let mut harness = StateHarness::new();
    for (person, delay) in [(1, 0), (2, 90_500), (3, 7_300_000), (4, 3 * DAY_MS)] {
        let set = SetPreference {
            expressed_at: Some(Millis(harness.now - delay)),
            ..harness.preference(Change::OptOut, &[person], &["sale"])
        };
        harness.send(Body::SetPreference(set)).unwrap();
    }
    let statistics = summarize(&harness, Index::default(), &harness.events);
    let total = statistics.total.unwrap();
    assert_eq!(total.opt_outs, 4);
    assert_eq!(total.median_delay_ms, u64::midpoint(60_000, 7_200_000));
    assert_eq!(total.mean_delay_ms, (90_500 + 7_300_000 + 3 * DAY_MS) / 4);
}

#[test]
fn probes_and_events_of_the_cluster_are_not_requests() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    let request = harness.events.last().unwrap().clone();
    assert_eq!(request.kind, EventKind::OptOut);
    let changes: [fn(&mut Event); 6] = [
        |_| {},
        |event| event.signal = Signal::Probe,
        |event| event.signal = Signal::Unconfirmed,
        |event| event.follows = Some(event.id),
        |event| event.from_parent = true,
        |event| event.principal = refrain_domain::Principal::cluster(),
    ];
    let events = changes.map(|change| {
        let mut event = request.clone();
        change(&mut event);
        event
    });
    let statistics = summarize(&harness, Index::default(), &events);
    assert_eq!(statistics.total.unwrap().opt_outs, 1);
}

#[test]
fn full_index_discards_the_oldest_days_and_says_so() {
    let mut harness = StateHarness::new();
    for person in 0..50 {
        harness.now += DAY_MS;
        harness.opt_out(&[person], &["sale"]).unwrap();
    }
    let complete = summarize(&harness, Index::default(), &harness.events);
    assert!(!complete.truncated && complete.days.len() == 50);
    let mut small = Index::default();
    small.max_entries = 20;
    let partial = summarize(&harness, small, &harness.events);
    assert!(partial.truncated && (10..20).contains(&partial.days.len()));
    assert!(complete.days.ends_with(&partial.days));
    assert_eq!(partial.since, partial.days[0].day);
}

/// Returns opt-outs on `days` future days, followed by a reset and one more opt-out.
fn clock_jump(days: u8) -> StateHarness {
    let mut harness = StateHarness::new();
    for person in 0..=days {
        harness.now += DAY_MS;
        harness.opt_out(&[person], &["sale"]).unwrap();
    }
    harness.now = START;
    let last = harness.events.pop().unwrap();
    harness.events.push(time_reset(last.revision, START));
    harness.events.push(Event { revision: last.revision + 1, received_at: Millis(START), ..last });
    harness
}

#[test]
fn future_requests_count_on_the_day_of_the_time_reset() {
    let (harness, mut index) = (clock_jump(3), Index::default());
    for event in &harness.events {
        index.add(event, None);
    }
    let (mut index, _) = Index::decode(&index.encode([7; 32]).unwrap()).unwrap();
    index.mark_violated(&harness.events[2], &name("sale"));
    assert_eq!(index.days.len(), 1);
    let statistics = summarize(&harness, index, &[]);
    let total = statistics.total.unwrap();
    assert_eq!((total.opt_outs, total.violated, statistics.truncated), (4, 1, false));
}

#[test]
fn index_filled_by_future_days_counts_today_after_time_reset() {
    let (harness, mut small) = (clock_jump(50), Index::default());
    small.max_entries = 20;
    let statistics = summarize(&harness, small, &harness.events);
    assert!(statistics.truncated && statistics.total.unwrap().opt_outs > 10);
}

#[test]
fn saved_index_gives_the_same_statistics() {
    let mut harness = StateHarness::new();
    harness.opt_out_and_in(&[1], &["sale"], &["analytics"]).unwrap();
    let request = harness.events.last().unwrap().clone();
    harness.send(Body::ReportViolations(violation_report(1, 1))).unwrap();
    let proposed =
        harness.propose("ann", ProposedChange::Override(terms(harness.now, 5, &["sale"])));
    harness.approve("bob", registry_event_id(&proposed), ChangeKind::Override).unwrap();
    harness.erase(&[2]).unwrap();
    let list = ListRef {
        name: ListName::unnamed(),
        import_id: Some(harness.next_request_id()),
        number: 1,
        is_bounce: false,
    };
    let revision = harness.state.revision() + 2;
    harness.events.push(Event {
        revision,
        signal: Signal::Import,
        list: Some(list),
        ..request.clone()
    });
    let mut index = Index::default();
    harness.events.iter().for_each(|event| index.add(event, None));
    index.mark_violated(&request, &name("sale"));
    let (loaded, hash) = Index::decode(&index.encode([7; 32]).unwrap()).unwrap();
    assert_eq!(
        (hash, &loaded.skipped, &loaded.mentions.0),
        ([7; 32], &index.skipped, &index.mentions.0)
    );
    let statistics = summarize(&harness, index, &[]);
    let lengths =
        [statistics.imports.len(), statistics.overrides.len(), statistics.violations.len()];
    assert_eq!((lengths, statistics.erasures, statistics.total.unwrap().violated), ([1; 3], 1, 1));
    assert_eq!(summarize(&harness, loaded, &[]), statistics);
}

#[tokio::test(start_paused = true)]
async fn saved_index_is_used_only_with_its_own_journal() {
    let journal_of = |person| {
        let (mut harness, files) = (StateHarness::new(), Arc::new(MemoryFiles::new()));
        harness.opt_out(&[person], &["sale"]).unwrap();
        let journal = Journal::open(files.clone(), &JournalFrontier::default()).unwrap();
        for event in &harness.events {
            journal.append(&event.encode(), None).unwrap();
        }
        (Arc::new(journal), files)
    };
    let (journal, files) = journal_of(1);
    let feed = Feed::new(journal.clone(), watch::channel(0).1, CancellationToken::new());
    let task = timeout(2 * STATISTICS_SAVE_INTERVAL, feed.maintain_statistics(files.clone()));
    task.await.unwrap_err();
    for (journal, revision) in [(journal, 2), (journal_of(2).0, 0)] {
        let mut statistics = Statistics { loaded: load(&*files), ..Statistics::default() };
        assert_eq!(statistics.index(&journal).unwrap().revision, revision);
    }
}
