//! A clock that jumps ahead and is corrected later.

use crate::{fixtures::*, *};

const YEAR: u64 = 365 * DAY;

/// Returns a cluster in which subject 1 opted in and subject 2 opted out during a jump.
fn after_jump(level: u32, by: u64) -> StateHarness {
    let mut cluster = StateHarness::at_level(level);
    cluster.now += by;
    cluster.opt_in(&[1], &["sale"]).unwrap();
    cluster.opt_out(&[2], &["sale"]).unwrap();
    cluster.now = START + 1_000;
    cluster
}

fn list(cluster: &mut StateHarness, subject: u8, at: u64) {
    let row = ImportRow::OptOut {
        tokens: subjects(&[subject]),
        purposes: names(&["sale"]),
        expressed_at: Some(Millis(at)),
        children: Vec::new(),
        is_bounce: false,
    };
    let append = AppendRows {
        namespace: Namespace::default_namespace(),
        list: ListName::parse("provider").unwrap(),
        rows: vec![row],
        keep_times: false,
    };
    cluster.send(Body::AppendRows(append)).unwrap();
}

fn reset(cluster: &mut StateHarness) {
    let reset = ResetTime { caller_time: Millis(cluster.now), last_correct: Millis(START) };
    cluster.send(Body::ResetTime(reset)).unwrap();
}

fn denies(cluster: &StateHarness, subject: u8) -> bool {
    cluster.verdict(&[subject], "sale").decision == Decision::Deny
}

#[test]
fn later_list_entry_outranks_opt_in_from_fast_clock() {
    for level in [15, FEATURE_LEVEL] {
        // The list arrives before or after the clocks have reached log time.
        for (jump, delay) in [(YEAR, 0), (DAY, 2 * DAY)] {
            let mut cluster = after_jump(level, jump);
            cluster.opt_out(&[3], &["sale"]).unwrap();
            cluster.state = restored(&cluster.state);
            cluster.now += delay;
            list(&mut cluster, 1, START + 500);
            assert_eq!(denies(&cluster, 1), level > 15);
        }
    }
}

#[test]
fn known_list_entry_does_not_revoke_opt_in_from_fast_clock() {
    let mut cluster = StateHarness::new();
    list(&mut cluster, 1, START - DAY);
    cluster.now += YEAR;
    cluster.opt_in(&[1], &["sale"]).unwrap();
    cluster.now -= YEAR;
    list(&mut cluster, 1, START - DAY);
    assert!(!denies(&cluster, 1));
}

#[test]
fn opt_in_is_dated_by_the_clock_while_log_time_is_ahead() {
    let mut cluster = after_jump(FEATURE_LEVEL, YEAR);
    cluster.request_id_offset_ms = YEAR;
    assert_eq!(cluster.opt_in(&[2], &["sale"]), Err(Rejection::OptedOutSince));
    cluster.opt_in(&[3], &["sale"]).unwrap();
    assert_eq!(cluster.events.last().unwrap().opted_in_at(), Some(Millis(cluster.now)));
}

#[test]
fn reset_restores_the_order_of_choices() {
    let mut cluster = after_jump(17, YEAR);
    list(&mut cluster, 1, START + 500);
    assert!(!denies(&cluster, 1));
    let raise = RaiseFeatureLevel { level: FEATURE_LEVEL };
    cluster.send(Body::RaiseFeatureLevel(raise)).unwrap();
    reset(&mut cluster);
    assert_eq!(cluster.state.log_time(), Millis(cluster.now));
    assert!(denies(&cluster, 1) && denies(&cluster, 2));
    cluster.now += 1_000;
    cluster.opt_in(&[2], &["sale"]).unwrap();
    list(&mut cluster, 2, START + 500);
    assert!(!denies(&cluster, 2));

    reset(&mut cluster);
    assert_eq!(restored(&cluster.state).time_resets().len(), 1);
    let mut rebuilt = State::default();
    for event in &cluster.events {
        rebuilt.fold(event).unwrap();
    }
    assert_eq!(rebuilt.hash(), cluster.state.hash());
    assert!(!rewound(&cluster, 1).unwrap().0.is_ahead_of(Millis(START + DAY)));
}

#[test]
fn reset_redates_opt_in_whose_date_has_passed() {
    let mut cluster = after_jump(FEATURE_LEVEL, DAY);
    cluster.now = START + 3 * DAY;
    list(&mut cluster, 1, START + 500);
    cluster.now -= DAY;
    reset(&mut cluster);
    assert!(denies(&cluster, 1));
}

#[test]
fn reset_revives_no_override_or_proposal() {
    let mut cluster = StateHarness::new();
    let [approved, pending] = [1, 2].map(|minutes| {
        let change = ProposedChange::Override(terms(START, minutes, &["sale"]));
        registry_event_id(&cluster.propose("ada", change))
    });
    cluster.approve("grace", approved, ChangeKind::Override).unwrap();
    cluster.now += 60_001;
    cluster.opt_out(&[1], &["sale"]).unwrap();
    assert_eq!(cluster.state.overrides().count(), 1, "it awaits its totals");
    cluster.now = START + 1_000;
    reset(&mut cluster);
    assert_eq!(cluster.state.overrides().count(), 0);
    assert_eq!(
        cluster.approve("grace", pending, ChangeKind::Override),
        Err(Rejection::ChangeUnknown)
    );
}

#[test]
fn opt_out_that_a_reset_revives_reaches_linked_identifiers() {
    let mut cluster = StateHarness::new();
    cluster.opt_out(&[1, 2], &["analytics"]).unwrap();
    cluster.now += YEAR;
    cluster.opt_out(&[1], &["sale"]).unwrap();
    cluster.now += 1;
    cluster.opt_in(&[1], &["sale"]).unwrap();
    assert!(!denies(&cluster, 2));
    cluster.now = START + 1_000;
    reset(&mut cluster);
    assert!(denies(&cluster, 1) && denies(&cluster, 2));
}

#[test]
fn reset_requires_the_callers_clock_to_agree() {
    let mut cluster = after_jump(FEATURE_LEVEL, YEAR);
    let reset = ResetTime { caller_time: Millis(START + YEAR), last_correct: Millis(START) };
    assert_eq!(cluster.send(Body::ResetTime(reset)), Err(Rejection::ClocksDiffer));
    assert_eq!(cluster.state.log_time(), Millis(START + YEAR));
}

#[test]
fn reset_remembers_requests_and_records_renewed_consent() {
    let mut cluster = after_jump(FEATURE_LEVEL, DAY);
    cluster.now += DAY;
    let opt_in = Body::SetPreference(cluster.preference(Change::OptIn, &[3], &["sale"]));
    cluster.send(opt_in.clone()).unwrap();
    cluster.opt_out(&[3], &["sale"]).unwrap();
    cluster.now -= DAY;
    reset(&mut cluster);
    assert!(preference_outcome(&cluster.opt_in(&[1], &["sale"])).2);
    cluster.now += DAY;
    cluster.send(opt_in).unwrap();
    assert!(denies(&cluster, 3));
}

#[test]
fn slow_clock_does_not_turn_known_entries_into_new_ones() {
    let mut cluster = StateHarness::new();
    list(&mut cluster, 1, START - DAY);
    cluster.opt_in(&[1], &["sale"]).unwrap();
    cluster.now -= YEAR;
    list(&mut cluster, 1, START - DAY);
    assert!(!denies(&cluster, 1));
}
