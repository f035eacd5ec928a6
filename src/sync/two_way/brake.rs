//! Holds the writes of a run that would suppress too much of an audience.

use anyhow::{Result, ensure};

use super::{
    Connector,
    ledger::{Budget, Record},
    queue::Class,
};
use crate::{limits::MIN_UNCONFIRMED_WRITES, provider::event::now};

impl Connector<'_> {
    /// Returns whether the writes of class `lowest` and above may proceed, or fails if all writes
    /// are held. Only a complete queue, for which `lowest` is the lowest class, changes the budget.
    #[allow(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the share is between 0 and 1, and audiences are far smaller than 2^52"
    )]
    pub(super) fn apply_brake(&self, lowest: Class) -> Result<bool> {
        let (settings, state) = (&self.config.settings, &mut *self.state.borrow_mut());
        let pending = state.queue.pending(lowest.max(Class::Backlog)) as u64;
        let size = if state.queue.is_complete {
            self.status.report().identifiers
        } else {
            let earlier = state.ledger.checkpoint.map(|checkpoint| checkpoint.size);
            earlier.unwrap_or(state.queue.read)
        };
        let limit = (settings.max_share * size as f64) as u64;
        let run_ms = settings.full_run.as_secs() * 1_000;
        let update = |budget: Budget| budget.update(pending, limit, run_ms, now());
        if lowest != Class::Missing {
            return Ok(!state.ledger.budget.is_held && !update(state.ledger.budget).is_held);
        }
        let confirmed = self.directory.confirmation(self.preview.is_none())?;
        let budget = update(confirmed.map_or(state.ledger.budget, Budget::confirm));
        if budget != state.ledger.budget {
            state.ledger.commit(&[Record::Budget(budget)])?;
        }
        ensure!(
            !budget.is_held,
            "suppressing {pending} more of {size} addresses would exceed `max_share`; review them \
             with `refrain sync --dry-run`, then run `refrain sync confirm {} {pending}`",
            self.name
        );
        Ok(true)
    }
}

impl Budget {
    /// Starts a new run if the current one is over, and decides whether `pending` writes may
    /// proceed. `limit` is the permitted share of the audience.
    pub fn update(mut self, pending: u64, limit: u64, run_ms: u64, now: u64) -> Self {
        if self.spent > 0 && !self.is_held && now.abs_diff(self.started_at) >= run_ms {
            self.spent = 0;
        }
        if pending == 0 {
            self.confirmed = 0;
        }
        let remaining = limit.max(MIN_UNCONFIRMED_WRITES).saturating_sub(self.spent);
        self.is_held = pending > remaining.saturating_add(self.confirmed);
        self
    }

    /// Starts a run in which `count` writes are confirmed.
    pub fn confirm(count: u64) -> Self {
        Self { confirmed: count, ..Self::default() }
    }

    pub fn spend(mut self, count: u64, now: u64) -> Self {
        if self.spent == 0 {
            self.started_at = now;
        }
        self.spent += count.saturating_sub(self.confirmed);
        self.confirmed = self.confirmed.saturating_sub(count);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_run_does_not_expire() {
        let budget = Budget::default().spend(80, 0);
        assert!(!budget.update(20, 100, 1_000, 1).is_held);
        assert!(!budget.update(70, 100, 1_000, 1_000).is_held);
        let held = budget.update(70, 100, 1_000, 1);
        assert!(held.is_held && held.update(70, 100, 1_000, 9_000).is_held);
        assert!(!held.update(0, 100, 1_000, 9_000).is_held);
    }

    #[test]
    fn confirmation_covers_only_its_count_and_its_run() {
        let budget = Budget::confirm(500);
        assert!(budget.update(601, 100, 1_000, 0).is_held);
        assert!(!budget.spend(300, 0).update(200, 100, 1_000, 5_000).is_held);
        let finished = budget.spend(300, 0).update(0, 100, 1_000, 1);
        assert!(finished.update(101, 100, 1_000, 2).is_held);
    }
}
