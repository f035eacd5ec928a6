//! Judges the reports of a batch: one batch at a time, with pauses for others, and by the subjects' histories if needed.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use refrain_admission::{Need, Needs, Permission, Touches};
use refrain_authority::Unavailable;
use refrain_domain::{Event, Judged, Processed, Refusal, State};
use refrain_feed::Head;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant as Deadline,
};
use tracing::Instrument as _;

use crate::{
    Api, Call, limits,
    status::{Failure, Input},
};

/// A report with its place in the batch, and its subject's events if they are needed to judge it.
type Open = (usize, Processed, Option<Vec<Event>>);

/// A report with its place in the batch, and the verdict.
pub type JudgedReport = (usize, Processed, Judged);

/// The places in the batch of reports that could not be judged, and why.
pub type RefusedReports = Vec<(usize, Failure)>;

/// The right to judge a batch. When it is dropped, others get the pause that is due to them before the next batch.
pub struct Turn {
    permit: Option<OwnedSemaphorePermit>,
    busy: Duration,
}

impl Turn {
    pub async fn take(judging: &Arc<Semaphore>, deadline: Deadline) -> Result<Self, Unavailable> {
        let permit = Arc::clone(judging).acquire_owned();
        let permit = tokio::time::timeout_at(deadline, permit)
            .await
            .map_err(|_| Unavailable::Overloaded)?
            .map_err(|_| Unavailable::Draining)?;
        Ok(Self {
            permit: Some(permit),
            busy: Duration::ZERO,
        })
    }

    /// Adds the time that a piece of work took.
    pub fn took(&mut self, took: Duration) {
        self.busy += took;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let (permit, pause) = (self.permit.take(), self.busy * limits::REPORT_PAUSE);
        // Without a runtime nobody judges either.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move {
                tokio::time::sleep(pause).await;
                drop(permit);
            });
        }
    }
}

/// A batch that is being judged.
struct Judging {
    api: Api,
    call: Call,
    turn: Turn,
    deadline: Deadline,
    judged: Vec<JudgedReport>,
    refused: RefusedReports,
    /// Reports whose subject has changed since, each with where its subject's histories begin.
    changed: VecDeque<(usize, Processed, Vec<Head>)>,
}

impl Api {
    /// Judges reports. The caller may go away meanwhile: what was begun is finished, and takes its turn and its pause.
    pub async fn judge(
        &self,
        call: &Call,
        reports: Vec<(usize, Processed)>,
        turn: Turn,
        deadline: Deadline,
    ) -> Result<(Vec<JudgedReport>, RefusedReports), Failure> {
        let judging = Judging {
            api: self.clone(),
            call: call.clone(),
            turn,
            deadline,
            judged: Vec::with_capacity(reports.len()),
            refused: Vec::new(),
            changed: VecDeque::new(),
        };
        tokio::spawn(judging.run(reports).in_current_span())
            .await
            .map_err(|_| Unavailable::Draining)?
    }
}

impl Judging {
    /// Judges some at a time, so that no change waits for all of them; then those whose subject has changed since.
    async fn run(
        mut self,
        reports: Vec<(usize, Processed)>,
    ) -> Result<(Vec<JudgedReport>, RefusedReports), Failure> {
        let reports = reports.into_iter();
        let mut waiting = reports.map(|(place, report)| (place, report, None));
        loop {
            let some: Vec<Open> = waiting.by_ref().take(limits::REPORTS_AT_ONCE).collect();
            if some.is_empty() {
                break;
            }
            self.judge(some).await?;
        }
        // Histories get half of the time that is left: what does not fit is refused by itself, and the rest is answered.
        let now = Deadline::now();
        let until = now + self.deadline.saturating_duration_since(now) / 2;
        while !self.changed.is_empty() {
            let some = self.with_history(until).await;
            if !some.is_empty() {
                self.judge(some).await?;
            }
        }
        self.judged.sort_by_key(|(place, ..)| *place);
        Ok((self.judged, self.refused))
    }

    async fn judge(&mut self, some: Vec<Open>) -> Result<(), Failure> {
        let each = some.iter().map(|(_, report, _)| {
            let purpose = Touches::One(&report.purpose);
            Need::within(Permission::Report, &report.namespace, purpose)
        });
        let needs = Needs::from(Need::anywhere(Permission::Report)).and(each);
        let deadline = self.deadline;
        let verdicts = self.api.read_by(&self.call, deadline, needs, |state, at| {
            let begun = Instant::now();
            let latest = state.judged_at(at).0;
            let latest = latest.saturating_add(limits::PROCESSED_AHEAD_MS);
            let verdicts = some.iter().map(|(_, report, history)| {
                if report.at.0 > latest {
                    return Err(Refusal::ProcessedAhead);
                }
                let judged = state.judge(report, history.as_deref())?;
                let needs_history = judged == Judged::NeedsHistory;
                Ok((judged, needs_history.then(|| heads(state, report))))
            });
            Ok((verdicts.collect::<Vec<_>>(), begun.elapsed()))
        });
        let (verdicts, took) = verdicts.await?;
        self.turn.took(took);
        for ((place, report, _), verdict) in some.into_iter().zip(verdicts) {
            match verdict {
                Ok((_, Some(heads))) => self.changed.push_back((place, report, heads)),
                Ok((Judged::KeyForgotten, _)) => {
                    self.refused.push((place, Input::StampKeyForgotten.into()));
                }
                Ok((judged, _)) => self.judged.push((place, report, judged)),
                Err(refusal) => self.refused.push((place, refusal.into())),
            }
        }
        Ok(())
    }

    /// The next reports with their histories, which together hold about as much as one may.
    async fn with_history(&mut self, until: Deadline) -> Vec<Open> {
        let (mut some, mut held) = (Vec::new(), 0);
        while held < limits::JUDGED_EVENTS
            && some.len() < limits::REPORTS_AT_ONCE
            && let Some((place, report, heads)) = self.changed.pop_front()
        {
            let begun = Instant::now();
            let feed = &self.api.parts().feed;
            let page = feed.history(heads, 0, limits::JUDGED_EVENTS, until).await;
            self.turn.took(begun.elapsed());
            match page {
                Ok(page) if page.next_before == 0 => {
                    let mut events = page.events;
                    events.reverse();
                    held += events.iter().map(weight).sum::<usize>();
                    some.push((place, report, Some(events)));
                }
                Ok(_) => self.refused.push((place, Input::HistoryTooLong.into())),
                Err(end) => self.refused.push((place, end.into())),
            }
        }
        some
    }
}

/// Where the histories of a report's tokens begin.
fn heads(state: &State, report: &Processed) -> Vec<Head> {
    let tokens = report.tokens.iter();
    let heads = tokens.map(|subject| Head {
        token: subject.token,
        revision: state.last_revision(&report.namespace, &subject.token),
    });
    heads.collect()
}

/// How many records an event sets.
fn weight(event: &Event) -> usize {
    event.tokens.len() * event.changes().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_next_turn_waits_for_the_pause_even_if_the_last_was_cancelled() {
        let judging = Arc::new(Semaphore::new(1));
        let in_time = |time| Deadline::now() + time;
        let took = Duration::from_millis(10);
        for gone in [false, true] {
            let far = Duration::from_secs(60);
            let mut turn = Turn::take(&judging, in_time(far)).await.unwrap();
            turn.took(took);
            if gone {
                // Whoever was at it was dropped.
                let at_it = tokio::spawn(async move {
                    std::future::pending::<()>().await;
                    drop(turn);
                });
                tokio::task::yield_now().await;
                at_it.abort();
            } else {
                drop(turn);
            }
            let pause = took * limits::REPORT_PAUSE;
            let early = Turn::take(&judging, in_time(pause / 2)).await;
            assert_eq!(early.err(), Some(Unavailable::Overloaded), "{gone}");
            assert!(Turn::take(&judging, in_time(pause)).await.is_ok());
        }
    }
}
