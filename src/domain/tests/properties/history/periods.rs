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
