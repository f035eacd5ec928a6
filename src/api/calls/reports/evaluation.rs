//! Evaluates processing reports for violations.
//!
//! Batches are evaluated one at a time, with a pause after each to leave capacity for other calls.
//! If a subject's preferences have changed since the reported processing took place, the subject's
//! event history is loaded from the journal.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use refrain_auth::{AccessScope, Permission, Requirement, Requirements};
use refrain_authority::Unavailable;
use refrain_base::off_thread;
use refrain_domain::{Event, Millis, ProcessingReport, Rejection, ReportVerdict, Revision, State};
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

/// A report awaiting evaluation: its index in the batch, the report itself, and the subject's event
/// history if the evaluation needs it.
type PendingReport = (usize, ProcessingReport, Option<Vec<Event>>);

/// A verdict and, if the report needs a history, the revisions at which that history starts.
type Outcome = Result<(ReportVerdict, Option<Vec<Head>>), Rejection>;

/// An evaluated report: its index in the batch, the report itself and the verdict.
pub type EvaluatedReport = (usize, ProcessingReport, ReportVerdict);

/// The reports that could not be evaluated. Each entry is a report's index in the batch, paired
/// with its error.
pub type RejectedReports = Vec<(usize, Failure)>;

/// Exclusive permit to evaluate a batch.
///
/// Dropping the slot releases the permit after a delay that is proportional to the evaluation time.
/// This limits the share of CPU time that reports can use.
pub struct EvaluationSlot {
    permit: Option<OwnedSemaphorePermit>,
    busy: Duration,
}

impl EvaluationSlot {
    pub async fn acquire(
        semaphore: &Arc<Semaphore>,
        deadline: Deadline,
    ) -> Result<Self, Unavailable> {
        let permit = Arc::clone(semaphore).acquire_owned();
        let permit = tokio::time::timeout_at(deadline, permit)
            .await
            .map_err(|_| Unavailable::Overloaded)?
            .map_err(|_| Unavailable::Draining)?;
        Ok(Self { permit: Some(permit), busy: Duration::ZERO })
    }

    /// Adds to the recorded evaluation time, which determines how long the next batch has to wait.
    pub fn busy_for(&mut self, busy_for: Duration) {
        self.busy += busy_for;
    }
}

impl Drop for EvaluationSlot {
    fn drop(&mut self) {
        let (permit, pause) = (self.permit.take(), self.busy * limits::REPORT_PAUSE_FACTOR);
        // If there is no Tokio runtime, no other batch can run, so release the permit without the
        // delay.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move {
                tokio::time::sleep(pause).await;
                drop(permit);
            });
        }
    }
}

/// State of a batch evaluation in progress.
struct BatchEvaluation {
    api: Api,
    call: Call,
    slot: EvaluationSlot,
    deadline: Deadline,
    evaluated: Vec<EvaluatedReport>,
    rejected: RejectedReports,
    /// Reports that can be evaluated only with the subject's event history, because the subject's
    /// preferences changed after the data was processed. Each entry includes the latest revision of
    /// each subject token, which is the starting point for loading that history.
    awaiting_history: VecDeque<(usize, ProcessingReport, Vec<Head>)>,
    /// The revisions at which log time was reset.
    time_resets: Vec<Revision>,
}

impl Api {
    /// Evaluates reports in a spawned task, which runs to completion even if the call is canceled.
    /// A caller therefore cannot use cancellation to bypass the one-batch-at-a-time limit or the
    /// delay between batches.
    pub async fn evaluate_reports(
        &self,
        call: &Call,
        reports: Vec<(usize, ProcessingReport)>,
        slot: EvaluationSlot,
        deadline: Deadline,
    ) -> Result<(Vec<EvaluatedReport>, RejectedReports), Failure> {
        let evaluation = BatchEvaluation {
            api: self.clone(),
            call: call.clone(),
            slot,
            deadline,
            evaluated: Vec::with_capacity(reports.len()),
            rejected: Vec::new(),
            awaiting_history: VecDeque::new(),
            time_resets: Vec::new(),
        };
        tokio::spawn(evaluation.run(reports).in_current_span())
            .await
            .map_err(|_| Unavailable::Draining)?
    }
}

impl BatchEvaluation {
    /// Evaluates the reports in chunks, so that writes never wait long for the state lock. Reports
    /// that need their subject's history are evaluated last.
    async fn run(
        mut self,
        reports: Vec<(usize, ProcessingReport)>,
    ) -> Result<(Vec<EvaluatedReport>, RejectedReports), Failure> {
        let (mut chunk, mut tokens, last) = (Vec::new(), 0, reports.last().map(|entry| entry.0));
        let until = self.halfway_to_deadline();
        for (index, report) in reports {
            if chunk.is_empty() && Deadline::now() >= until {
                self.rejected.push((index, Unavailable::Deadline.into()));
                continue;
            }
            tokens += report.tokens.len();
            chunk.push((index, report, None));
            if chunk.len() == limits::REPORTS_PER_LOCK
                || tokens >= limits::REPORT_TOKENS_PER_LOCK
                || Some(index) == last
            {
                self.evaluate_chunk(std::mem::take(&mut chunk)).await?;
                tokens = 0;
                // A leader with a single voter completes a read without yielding.
                tokio::task::yield_now().await;
            }
        }
        let until = self.halfway_to_deadline();
        let mut resets = Vec::new();
        if !self.awaiting_history.is_empty() && !self.time_resets.is_empty() {
            let feed = &self.api.parts().feed;
            resets = feed.events(self.time_resets.clone()).await?;
        }
        while !self.awaiting_history.is_empty() {
            let chunk = self.load_histories(&resets, until).await;
            if !chunk.is_empty() {
                self.evaluate_chunk(chunk).await?;
            }
        }
        self.evaluated.sort_by_key(|(index, ..)| *index);
        Ok((self.evaluated, self.rejected))
    }

    /// Returns the time at which a phase must end. Only the reports that the phase has not reached
    /// by then fail, and the verdicts of the others are still committed and returned.
    fn halfway_to_deadline(&self) -> Deadline {
        let now = Deadline::now();
        now + self.deadline.saturating_duration_since(now) / 2
    }

    async fn evaluate_chunk(&mut self, mut chunk: Vec<PendingReport>) -> Result<(), Failure> {
        let per_report = chunk.iter().map(|(_, report, _)| {
            let purpose = AccessScope::One(&report.purpose);
            Requirement::within(Permission::Report, &report.namespace, purpose)
        });
        let requirements =
            Requirements::from(Requirement::anywhere(Permission::Report)).and(per_report);
        let (api, call, deadline) = (&self.api, &self.call, self.deadline);
        let (verdicts, elapsed) = if chunk.iter().any(|(.., history)| history.is_some()) {
            // Replaying one history can take hundreds of milliseconds.
            let copy = |state: &State, at| Ok((Box::new(state.clone()), at));
            let (state, at) = api.read_with_deadline(call, deadline, requirements, copy).await?;
            let evaluated = off_thread(move || (evaluate(&state, at, &chunk), chunk)).await;
            let verdicts;
            (verdicts, chunk) = evaluated.map_err(|_| Failure::Panicked)?;
            verdicts
        } else {
            let query =
                |state: &State, at| Ok((evaluate(state, at, &chunk), state.time_resets().to_vec()));
            let verdicts;
            (verdicts, self.time_resets) =
                api.read_with_deadline(call, deadline, requirements, query).await?;
            verdicts
        };
        self.slot.busy_for(elapsed);
        for ((index, report, _), verdict) in chunk.into_iter().zip(verdicts) {
            match verdict {
                Ok((_, Some(heads))) => self.awaiting_history.push_back((index, report, heads)),
                Ok((ReportVerdict::UnknownKey, _)) => {
                    self.rejected.push((index, Input::StampKeyForgotten.into()));
                }
                Ok((evaluated, _)) => self.evaluated.push((index, report, evaluated)),
                Err(rejection) => self.rejected.push((index, rejection.into())),
            }
        }
        Ok(())
    }

    /// Loads the event histories for the next chunk of reports. To bound memory use, stops adding
    /// reports once the combined size of the histories reaches `MAX_EVALUATED_EVENTS`, which is
    /// also the limit for a single history.
    async fn load_histories(&mut self, resets: &[Event], until: Deadline) -> Vec<PendingReport> {
        let (mut chunk, mut total_weight) = (Vec::new(), 0);
        while total_weight < limits::MAX_EVALUATED_EVENTS
            && chunk.len() < limits::REPORTS_PER_LOCK
            && let Some((index, report, heads)) = self.awaiting_history.pop_front()
        {
            let started_at = Instant::now();
            let feed = &self.api.parts().feed;
            let mut page = feed.history(heads, 0, limits::MAX_EVALUATED_EVENTS, until).await;
            self.slot.busy_for(started_at.elapsed());
            if let Ok(page) = &mut page {
                clamp_times(&mut page.events, resets);
            }
            // The verdict depends on the opt-outs from before the grace period.
            let since = Millis(report.at.0.saturating_sub(limits::VIOLATION_GRACE_MS));
            let erases = |event: &Event| event.is_erasure() && event.received_at > since;
            match page {
                Ok(page) if page.events.iter().any(erases) => {
                    self.rejected.push((index, Input::HistoryErased.into()));
                }
                Ok(page) if page.next_before == 0 => {
                    let mut events = page.events;
                    events.reverse();
                    total_weight += events.iter().map(weight).sum::<usize>();
                    chunk.push((index, report, Some(events)));
                }
                Ok(_) => self.rejected.push((index, Input::HistoryTooLong.into())),
                Err(end) => self.rejected.push((index, end.into())),
            }
        }
        chunk
    }
}

/// Limits the time of each event to that of any later reset of log time, because the evaluation
/// requires a history with monotonic times. As in the state, an opt-in gets the last correct time.
pub fn clamp_times(events: &mut [Event], resets: &[Event]) {
    for event in events {
        for reset in resets.iter().filter(|reset| reset.revision > event.revision) {
            if event.opted_in_at() > reset.expressed_at {
                event.expressed_at = reset.expressed_at;
            }
            event.received_at = event.received_at.min(reset.received_at);
        }
    }
}

/// Returns the verdict for each report, and the time that the evaluation took.
fn evaluate(state: &State, at: Millis, chunk: &[PendingReport]) -> (Vec<Outcome>, Duration) {
    let started_at = Instant::now();
    let latest = state.evaluation_time(at).0.saturating_add(limits::MAX_PROCESSED_AHEAD_MS);
    let verdicts = chunk.iter().map(|(_, report, history)| {
        if report.at.0 > latest {
            return Err(Rejection::ProcessedAhead);
        }
        let evaluated = state.evaluate_report(report, history.as_deref())?;
        let needs_history = evaluated == ReportVerdict::NeedsHistory;
        Ok((evaluated, needs_history.then(|| heads(state, report))))
    });
    (verdicts.collect(), started_at.elapsed())
}

/// Returns the revision of the latest event for each subject token in a report, including its
/// tokens in the parent namespace. Each token's history is read backward from that revision.
fn heads(state: &State, report: &ProcessingReport) -> Vec<Head> {
    let revisions = state.last_revisions(&report.namespace, &report.tokens);
    let heads = revisions.into_iter().map(|(token, revision)| Head { token, revision });
    heads.collect()
}

/// Returns the number of preference records that an event sets.
pub fn weight(event: &Event) -> usize {
    event.tokens.len() * event.changes().len()
}

#[cfg(test)]
mod tests {
    use refrain_domain::{Detail, EventId, EventKind, Principal};

    use super::*;

    #[test]
    fn history_is_monotonic_across_time_resets() {
        let event = |(revision, at)| {
            let (at, kind) = (Millis(at), EventKind::TimeReset);
            let id = EventId::new(at, [0; 10]);
            Event::cluster_wide(id, revision, Principal::cluster(), at, kind, Detail::None)
        };
        let mut history = [(1, 10), (2, 900), (4, 30), (5, 800), (7, 50)].map(event);
        let mut resets = [(3, 20), (6, 40)].map(event);
        (history[1].kind, resets[0].expressed_at) = (EventKind::OptIn, Some(Millis(10)));
        resets[1].expressed_at = Some(Millis(30));
        clamp_times(&mut history, &resets);
        assert_eq!(history[1].opted_in_at(), Some(Millis(10)));
        assert_eq!(history.map(|event| event.received_at.0), [10, 20, 30, 40, 50]);
    }

    #[tokio::test(start_paused = true)]
    async fn next_batch_waits_for_pause_even_after_cancellation() {
        let semaphore = Arc::new(Semaphore::new(1));
        let deadline_in = |time| Deadline::now() + time;
        let elapsed = Duration::from_millis(10);
        for canceled in [false, true] {
            let far = Duration::from_secs(60);
            let mut slot = EvaluationSlot::acquire(&semaphore, deadline_in(far)).await.unwrap();
            slot.busy_for(elapsed);
            if canceled {
                // Simulate cancellation by aborting the task that holds the permit.
                let holder = tokio::spawn(async move {
                    std::future::pending::<()>().await;
                    drop(slot);
                });
                tokio::task::yield_now().await;
                holder.abort();
            } else {
                drop(slot);
            }
            let pause = elapsed * limits::REPORT_PAUSE_FACTOR;
            let early = EvaluationSlot::acquire(&semaphore, deadline_in(pause / 2)).await;
            assert_eq!(early.err(), Some(Unavailable::Overloaded), "{canceled}");
            assert!(EvaluationSlot::acquire(&semaphore, deadline_in(pause)).await.is_ok());
        }
    }
}
