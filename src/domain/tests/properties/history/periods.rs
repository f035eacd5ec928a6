//! A subject's last period of opt-out is open exactly if a check finds an opt-out today.

use super::after_each_history;
use super::cluster::{Cluster, Query};
use crate::{fixtures::*, *};

/// Returns whether the subject is opted out, or `None` if the check and the audit may differ.
fn verify(cluster: &Cluster, query: &Query) -> Result<Option<bool>, String> {
    let StateHarness { state, events, now, .. } = &cluster.harness;
    let no_service = ServiceName::none();
    let query = DecisionQuery { service: &no_service, ..query.at(*now) };
    let verdict = state.decide(&query).unwrap();
    if verdict.reason == Reason::Essential {
        return Ok(None);
    }
    let audit = state.period_query(query.namespace, query.purpose).unwrap();
    let subject = audit.subject(query.tokens).unwrap();
    let history = if subject.heads().is_empty() { &[] } else { &events[..] };
    let periods = subject.periods(history);
    let is_open = periods.iter().any(|period| {
        matches!(period.kind, PeriodKind::OptedOut(_))
            && period.start.0 <= *now
            && period.end.is_none_or(|end| end.0 > *now)
    });
    let has_new_text = state.registry().purposes().any(|one| !one.consent_text.is_empty());
    match (verdict.reason, is_open) {
        (Reason::ConsentEnded | Reason::Bounced, _) => Ok(None),
        (Reason::OptedOut, false) if has_new_text => Ok(None),
        (reason, _) if is_open == (reason == Reason::OptedOut) => Ok(Some(is_open)),
        _ => Err(format!("{verdict:?}, {periods:?}")),
    }
}

#[test]
fn open_period_matches_todays_check() {
    let mut compared = [0, 0];
    after_each_history(|cluster, query| {
        if let Some(is_open) = verify(cluster, query)? {
            compared[usize::from(is_open)] += 1;
        }
        Ok(())
    });
    println!("{compared:?}");
    assert!(compared.iter().all(|count| *count > 100), "{compared:?}");
}

#[test]
fn later_placeholder_does_not_widen_a_consent() {
    use super::steps::{Action, Check, Id, Purpose, Space::Company, Step::ByValue, Terms};

    let terms = Terms { expressed: None, valid_for_a_day: false, region: None };
    let mut cluster = Cluster::at_level(FEATURE_LEVEL);
    for (ids, action) in [
        (vec![Id::Email, Id::Account], Action::OptOut(Purpose::All, None)),
        (vec![Id::Email, Id::WorkEmail], Action::OptIn(Purpose::All, terms)),
        (vec![Id::WorkEmail], Action::Mark(Mark::Placeholder)),
    ] {
        cluster.apply(&ByValue(Company, ids, action)).unwrap();
    }
    let ids = vec![Id::Email, Id::Account];
    let query = cluster.query(&Check { space: Company, ids, purpose: Purpose::Mail, region: None });
    assert_eq!(verify(&cluster, &query), Ok(Some(true)));
}
