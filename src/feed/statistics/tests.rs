use refrain_domain::{Body, Change, Event, EventKind, Millis, SetPreference, Signal, fixtures::*};
use refrain_proto::v1::GetStatisticsResponse;

use super::{DAY_MS, Index, StatisticsQuery};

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
