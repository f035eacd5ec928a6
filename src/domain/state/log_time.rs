//! The rules for a log time that is ahead of the clocks, and its reset. See "Clocks" in
//! `docs/design/consistency.md`.

use std::sync::Arc;

use super::{State, apply::Apply};
use crate::{
    Detail, Event, EventKind, Feature, Millis, PurposeName, Rejection, Reply, ResetTime, Revision,
    limits,
};

/// The dates that were in the future when a leader's clock was behind log time.
#[derive(Debug, Clone, Copy, Default)]
pub struct SkewedDates {
    pub since: Millis,
    pub until: Millis,
}

impl SkewedDates {
    pub fn contains(self, at: Millis) -> bool {
        self.since < at && at <= self.until
    }
}

impl State {
    /// Returns whether log time is too far ahead of `clock` to be explained by normal skew.
    pub fn is_ahead_of(&self, clock: Millis) -> bool {
        self.log_time.0.saturating_sub(clock.0) > limits::MAX_CLOCK_AHEAD_MS
    }

    /// Returns the revisions at which log time was reset. Event times increase only between them.
    pub fn time_resets(&self) -> &[Revision] {
        &self.time_resets
    }

    /// Advances log time to the leader's clock, or notes that the clock is behind it.
    pub(super) fn observe_clock(&mut self, clock: Millis) {
        self.log_time = self.log_time.max(clock.min(Millis::MAX));
        if self.is_ahead_of(clock) && self.supports(Feature::ClockRepair) {
            let since = self.skewed_dates().map_or(clock, |dates| dates.since.min(clock));
            self.skewed = SkewedDates { since, until: self.log_time };
        }
    }

    /// Returns the dates that are in doubt, if any.
    pub fn skewed_dates(&self) -> Option<SkewedDates> {
        let Millis(until) = self.skewed.until;
        (until > 0 && self.log_time.0.saturating_sub(until) < limits::SKEW_DOUBT_MS)
            .then_some(self.skewed)
    }

    pub(super) fn fold_time_reset(&mut self, event: &Event) {
        let now = event.received_at;
        self.time_resets.push(event.revision);
        self.skewed = SkewedDates::default();
        let stamp_keys = self
            .stamp_keys
            .iter_mut()
            .flat_map(|key| key.ends_at.iter_mut().chain([&mut key.added_at]));
        let times = [
            &mut self.log_time,
            &mut self.repeats_tracked_since,
            &mut self.pending_repeats.last_opt_in,
            &mut self.pending_repeats.last_opt_out,
        ];
        for time in stamp_keys.chain(times) {
            *time = now.min(*time);
        }
        self.records.reset_time(now, event.expressed_at.unwrap_or_default());
        self.cancel_changes(now);
        self.erasures.reset_time(now);
        self.requests.reset_time(now);
        self.imports.reset_time(now);
        self.opaque_keys = self.opaque_keys.only(self.requests.iter().map(|(id, _)| id));
        self.usage.reset_time(now);
        self.anomalies.reset_counters();
        self.mistakes = Arc::default();
        Arc::make_mut(&mut self.monitor).reset_time(now);
        Arc::make_mut(&mut self.registry).reset_time(now);
        // The new dates can change which choice is the latest.
        self.restart_notice_scan();
    }
}

impl Apply<'_> {
    /// Returns the latest date that a new opt-in can have, if log time is too late for that.
    pub(super) fn latest_consent(&self) -> Option<Millis> {
        let clock = self.command.received_at;
        (self.state.is_ahead_of(clock) && self.state.supports(Feature::ClockRepair))
            .then_some(clock)
    }

    pub(super) fn reset_time(&mut self, reset: ResetTime) -> Reply {
        let now = self.command.received_at;
        if now.0.abs_diff(reset.caller_time.0) > limits::MAX_RESET_SKEW_MS {
            return Err(Rejection::ClocksDiffer);
        }
        if !self.state.is_ahead_of(now) {
            return self.record_and_reply(None);
        }
        // A repeat can outrank an opt-in once that has an earlier date.
        self.state.pending_repeats.make_due();
        self.record_repeats()?;
        self.record_and_reply(Some(Event {
            received_at: now,
            expressed_at: Some(reset.last_correct.min(Millis(now.0.saturating_sub(1)))),
            purposes: vec![PurposeName::root()],
            ..self.event(EventKind::TimeReset, Detail::None)
        }))
    }
}
