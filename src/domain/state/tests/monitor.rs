//! Tests for violation reports: deduplication, events and service scores.

use crate::{fixtures::*, limits, *};

const HOUR: u64 = 60 * 60 * 1_000;

fn violation_events(harness: &StateHarness) -> Vec<&Event> {
    let events = harness.events.iter();
    events.filter(|event| event.kind == EventKind::Violation).collect()
}

fn score(harness: &StateHarness, hours: u64) -> Option<(u64, Option<u64>)> {
    let scores = harness.state.scores(hours, Millis(harness.now));
    let score = scores.into_iter().find(|score| score.service.as_str() == "mailer")?;
    Some((score.tally.score()?, score.before.score()))
}

#[test]
fn report_is_deduplicated_and_emits_events() {
    let mut harness = StateHarness::new();
    harness.send(Body::ReportViolations(violation_report(1, 1))).unwrap();
    harness.send(Body::ReportViolations(violation_report(1, 1))).unwrap();
    let [event] = violation_events(&harness)[..] else {
        panic!("expected exactly one violation event")
    };
    let Detail::Violations(violations) = &event.detail else { panic!("{event:?}") };
    assert_eq!(**violations, violation_report(1, 1).found[0]);
    assert_eq!(event.namespace, Some(Namespace::default_namespace()));
    assert!(event.tokens.is_empty(), "a violation is not part of a subject's history");
    assert_eq!(event.principal.as_str(), "reporter", "the event must name the reporter");
    let revision = event.revision;
    assert_eq!(score(&harness, 24), Some((7_000, None)));
    assert_eq!(harness.state.violation_counts(), [3, 0, 0, 0, 0, 0]);
    let listed: Vec<Revision> = harness.state.violations().map(|entry| entry.revision).collect();
    assert_eq!(listed, [revision]);

    // A report with the same sequence number is not a duplicate if it comes from another node, or
    // from the same node after a restart.
    harness.send(Body::ReportViolations(violation_report(2, 1))).unwrap();
    let mut restarted = violation_report(1, 1);
    restarted.start = 8;
    harness.send(Body::ReportViolations(restarted)).unwrap();
    assert_eq!(violation_events(&harness).len(), 3);
    let ids: std::collections::BTreeSet<_> = harness.events.iter().map(|event| event.id).collect();
    assert_eq!(ids.len(), harness.events.len());

    let restored = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert_eq!(restored.hash(), harness.state.hash());
    assert_eq!(restored.violations().count(), 3);
    assert_eq!(restored.violation_counts(), harness.state.violation_counts());
    let mut again = StateHarness { state: restored, ..harness.clone() };
    again.send(Body::ReportViolations(violation_report(2, 1))).unwrap();
    assert_eq!(
        violation_events(&again).len(),
        3,
        "a duplicate report was counted after a snapshot"
    );
}

#[test]
fn score_covers_current_and_previous_window() {
    let mut harness = StateHarness::new();
    harness.send(Body::ReportViolations(violation_report(1, 1))).unwrap();
    harness.now += 24 * HOUR;
    let mut good = violation_report(1, 2);
    good.found.clear();
    harness.send(Body::ReportViolations(good)).unwrap();
    assert_eq!(score(&harness, 24), Some((10_000, Some(7_000))));
    assert_eq!(score(&harness, 48), Some((8_500, None)));
    // Counts older than the retention period are dropped.
    harness.now += (limits::MONITOR_RETENTION_HOURS + 1) * HOUR;
    harness.send(Body::ReportViolations(violation_report(1, 3))).unwrap();
    assert_eq!(harness.state.violation_counts(), [3, 0, 0, 0, 0, 0]);
}

#[test]
fn excess_services_are_aggregated() {
    let mut harness = StateHarness::new();
    for number in 1..=3 {
        let mut report = violation_report(1, number);
        report.found.clear();
        report.judged = (0..limits::MAX_MONITORED_SERVICES as u64)
            .map(|n| (ServiceName::parse(&format!("s{number}-{n}")).unwrap(), 1))
            .collect();
        harness.send(Body::ReportViolations(report)).unwrap();
    }
    let scores = harness.state.scores(24, Millis(harness.now));
    assert_eq!(scores.len(), limits::MAX_MONITORED_SERVICES + 1);
    let judged: u64 = scores.iter().map(|score| score.tally.evaluated).sum();
    assert_eq!(judged, 3 * limits::MAX_MONITORED_SERVICES as u64);
    assert!(scores.iter().any(|score| score.service.is_none()));
}

#[test]
fn fake_service_names_do_not_evict_tracked_service() {
    let mut harness = StateHarness::new();
    harness.send(Body::ReportViolations(violation_report(1, 1))).unwrap();
    let many = |number, judged| {
        let mut report = violation_report(1, number);
        report.found.clear();
        report.judged = (0..limits::MAX_MONITORED_SERVICES)
            .map(|n| (ServiceName::parse(&format!("s{n}")).unwrap(), judged))
            .collect();
        Body::ReportViolations(report)
    };
    // Services with no evaluated reports are not tracked.
    harness.send(many(2, 0)).unwrap();
    assert_eq!(harness.state.scores(24, Millis(harness.now)).len(), 1);
    harness.send(many(3, 1)).unwrap();
    harness.state = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    harness.now += 2 * HOUR;
    harness.send(Body::ReportViolations(violation_report(1, 4))).unwrap();
    assert_eq!(score(&harness, 1), Some((7_000, None)));
    // Service names are dropped when their hourly counts expire.
    harness.now += (limits::MONITOR_RETENTION_HOURS + 1) * HOUR;
    let mut new = violation_report(1, 5);
    new.judged[0].0 = ServiceName::parse("new").unwrap();
    harness.send(Body::ReportViolations(new)).unwrap();
    let scores = harness.state.scores(24, Millis(harness.now));
    let names: Vec<_> = scores.iter().map(|score| score.service.to_string()).collect();
    assert_eq!(names, ["mailer", "new"]);
}

#[test]
fn counts_expire_without_new_reports() {
    let mut harness = StateHarness::new();
    harness.send(Body::ReportViolations(violation_report(1, 1))).unwrap();
    harness.now += (limits::MONITOR_RETENTION_HOURS + 1) * HOUR;
    harness.opt_out(&[9], &["sale"]).unwrap();
    assert_eq!(harness.state.violation_counts(), [0; 6]);
}

#[test]
fn largest_report_fits_command_and_leaf() {
    let mut report = violation_report(u64::MAX, u64::MAX);
    let mut one = report.found[0].clone();
    one.service = ServiceName::parse(&"s".repeat(limits::MAX_SERVICE_BYTES)).unwrap();
    one.count = u64::MAX;
    let with_samples =
        |samples| Violations { samples: vec![one.samples[0].clone(); samples], ..one.clone() };
    let (full, max_violations) = (limits::VIOLATION_SAMPLES, limits::MAX_VIOLATIONS_PER_REPORT);
    // Build a report that has the maximum total number of samples, and in which one violation has
    // the maximum number of samples per violation.
    let left = limits::MAX_VIOLATION_SAMPLES_PER_REPORT - full - (max_violations - 1);
    report.found = vec![with_samples(1); max_violations];
    report.found[0] = with_samples(full);
    for index in 0..left {
        let again = report.found[1 + index % (max_violations - 1)].samples[0].clone();
        report.found[1 + index % (max_violations - 1)].samples.push(again);
    }
    let named = (ServiceName::parse(&"s".repeat(limits::MAX_SERVICE_BYTES)).unwrap(), 1);
    report.judged = vec![named; limits::MAX_MONITORED_SERVICES];
    let proposal =
        Proposal { principal: Principal::cluster(), body: Body::ReportViolations(report.clone()) };
    assert_eq!(proposal.validate(), Ok(()));
    let mut harness = StateHarness::new();
    harness.send(proposal.body).unwrap();
    assert!(harness.events.last().unwrap().encode().len() <= limits::MAX_LEAF_BYTES);
    report.found.push(report.found[0].clone());
    assert!(harness.send(Body::ReportViolations(report)).is_err());
}
