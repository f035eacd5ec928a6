//! A mirror's runs, which look for new and removed identifiers. A full run also reads the target
//! and checks every identifier.

use std::{convert::Infallible, future::pending};

use anyhow::{Context as _, Result, anyhow};
use futures::{TryFutureExt as _, TryStreamExt as _};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Mirror, index::MemberId};
use crate::{
    limits,
    target::{Batches, Change, Key, Stored, Target},
};

enum Phase {
    Idle,
    Target(Batches<(Key, Stored)>),
    Audience(Batches<Key>),
    /// Removes the identifiers that the audience did not contain, starting at this member.
    Removal(usize),
}

pub enum Input {
    Start,
    Entries(Option<Vec<(Key, Stored)>>),
    Keys(Option<Vec<Key>>),
    Removal(usize),
    Failure(anyhow::Error),
}

pub struct Run {
    phase: Phase,
    prefetched: Option<Input>,
    is_full: bool,
    /// The start of the current run, or of the next one if none is in progress.
    start: Instant,
    advanced_at: Instant,
    logged_at: Instant,
    /// The number of items that the current phase has read.
    read: u64,
    unstorable: u64,
    /// The end of the last full run. Until there is one, the target's freshness is not renewed.
    pub full_run_at: Option<Instant>,
    pub has_failed: bool,
}

impl Run {
    /// Schedules an immediate full run.
    pub fn new() -> Self {
        let now = Instant::now();
        Self {
            phase: Phase::Idle,
            prefetched: None,
            is_full: true,
            start: now,
            advanced_at: now,
            logged_at: now,
            read: 0,
            unstorable: 0,
            full_run_at: None,
            has_failed: false,
        }
    }

    /// Reads one batch ahead. A read that is left unfinished could keep a lock on a table, or a
    /// turn under a provider's rate limit.
    pub async fn prefetch(&mut self) -> Infallible {
        let is_reading = matches!(self.phase, Phase::Target(_) | Phase::Audience(_));
        if is_reading && self.prefetched.is_none() {
            self.prefetched = Some(self.next().await);
        }
        pending().await
    }

    /// Waits for the next input. Cancel safe.
    pub async fn next(&mut self) -> Input {
        if let Some(input) = self.prefetched.take() {
            return input;
        }
        let deadline = self.advanced_at + limits::READ_TIMEOUT;
        let read = match &mut self.phase {
            Phase::Idle => {
                sleep_until(self.start).await;
                return Input::Start;
            }
            Phase::Removal(from) => return Input::Removal(*from),
            Phase::Target(entries) => {
                timeout_at(deadline, entries.try_next().map_ok(Input::Entries)).await
            }
            Phase::Audience(keys) => {
                timeout_at(deadline, keys.try_next().map_ok(Input::Keys)).await
            }
        };
        let read =
            read.unwrap_or_else(|_| Err(anyhow!("no rows arrived for {:?}", limits::READ_TIMEOUT)));
        read.unwrap_or_else(Input::Failure)
    }
}

impl<T: Target> Mirror<'_, T> {
    pub(super) async fn advance_run(&mut self, input: Input) -> Result<()> {
        self.run.advanced_at = Instant::now();
        match input {
            Input::Start => self.start_run(),
            Input::Entries(Some(entries)) => self.add_entries(entries)?,
            Input::Entries(None) => {
                for member in &mut self.index.members {
                    if !member.is_seen && member.stored != Stored::Absent {
                        member.stored = Stored::Unknown;
                    }
                }
                self.enter(Phase::Audience((self.settings.audience)()));
            }
            Input::Keys(Some(keys)) => self.add_keys(keys)?,
            Input::Keys(None) => self.run.phase = Phase::Removal(0),
            Input::Removal(from) => self.remove_unseen(from).await?,
            Input::Failure(error) => self.abandon_run(error)?,
        }
        Ok(())
    }

    fn abandon_run(&mut self, error: anyhow::Error) -> Result<()> {
        (self.run.phase, self.run.has_failed) = (Phase::Idle, true);
        self.run.start = Instant::now() + limits::RUN_RETRY_DELAY.min(self.settings.refresh);
        self.tolerate(error)
    }

    fn start_run(&mut self) {
        self.retest_warnings();
        let is_due = |at: Instant| at.elapsed() >= self.settings.full_run;
        self.run.is_full = self.run.full_run_at.is_none_or(is_due);
        self.enter(if self.run.is_full {
            Phase::Target(self.target.scan())
        } else {
            Phase::Audience((self.settings.audience)())
        });
    }

    fn enter(&mut self, phase: Phase) {
        for member in &mut self.index.members {
            member.is_seen = false;
        }
        (self.run.phase, self.run.read, self.run.unstorable) = (phase, 0, 0);
        self.run.logged_at = Instant::now();
    }

    fn add_entries(&mut self, entries: Vec<(Key, Stored)>) -> Result<()> {
        self.show_progress("existing decisions", entries.len());
        for (key, stored) in entries {
            let (id, is_new) = self.index.insert(&key)?;
            let member = self.index.member(id);
            member.is_seen = true;
            // The scan may be older than this mirror's last write, so it cannot be trusted where
            // the two disagree.
            if member.stored != stored {
                member.stored = if is_new { stored } else { Stored::Unknown };
            }
        }
        Ok(())
    }

    fn add_keys(&mut self, keys: Vec<Key>) -> Result<()> {
        self.show_progress("audience identifiers", keys.len());
        for key in keys {
            if !key.is_storable() {
                self.run.unstorable += 1;
                continue;
            }
            let (id, _) = self.index.insert(&key)?;
            let member = self.index.member(id);
            let was_seen = std::mem::replace(&mut member.is_seen, true);
            let was_live = std::mem::replace(&mut member.is_live, true);
            if !was_live || (self.run.is_full && !was_seen) {
                self.enqueue(id);
            }
        }
        Ok(())
    }

    /// Adds identifiers between or during runs.
    pub(super) fn add_new_keys(&mut self, keys: &[Key]) -> Result<()> {
        // A run that is reading the audience may have passed these rows.
        let is_seen = matches!(self.run.phase, Phase::Audience(_) | Phase::Removal(_));
        for key in keys.iter().filter(|key| key.is_storable()) {
            let (id, _) = self.index.insert(key)?;
            let member = self.index.member(id);
            let is_unchecked = is_seen && self.run.is_full && !member.is_seen;
            member.is_seen |= is_seen;
            if !std::mem::replace(&mut member.is_live, true) || is_unchecked {
                self.enqueue(id);
            }
        }
        Ok(())
    }

    fn show_progress(&mut self, noun: &str, count: usize) {
        self.run.read += count as u64;
        if self.run.logged_at.elapsed() >= limits::PROGRESS_INTERVAL {
            self.run.logged_at = Instant::now();
            self.settings.status.log(&format!("read {} {noun}", self.run.read));
        }
    }

    /// Removes one step's worth of members that have left the audience. The queue must be empty.
    async fn remove_unseen(&mut self, from: usize) -> Result<()> {
        let mut changes = Vec::new();
        for position in from..self.index.members.len() {
            if changes.len() == limits::STEP_IDENTIFIERS {
                self.run.phase = Phase::Removal(position);
                return self.target.write(&changes).await;
            }
            let id = MemberId::try_from(position).context("the audience is too large")?;
            let member = self.index.member(id);
            if member.is_seen {
                continue;
            }
            (member.is_live, member.expires) = (false, u32::MAX);
            let before = std::mem::replace(&mut member.stored, Stored::Absent);
            if before != Stored::Absent {
                let (key, after) = (self.index.key(id), None);
                changes.push(Change { key, before, after });
            }
        }
        self.target.write(&changes).await?;
        self.target.finish_run().await?;
        self.finish_run()
    }

    fn finish_run(&mut self) -> Result<()> {
        let (mut live, mut invalid) = (0, self.run.unstorable);
        for member in self.index.members.iter().filter(|member| member.is_live) {
            live += 1;
            invalid += u64::from(matches!(member.stored, Stored::Is(is) if is.is_invalid()));
        }
        if live < self.index.members.len() as u64 / 2 {
            self.index.compact()?;
        }
        let status = self.settings.status;
        let total = live + self.run.unstorable;
        status.set_invalid(invalid, &self.target.invalid_advice());
        status.finish_run(self.run.is_full, total);
        status.set_skipped("empty_audience", usize::from(total == 0), "audience is empty");
        let is_useless = total > 0 && total == invalid;
        let error = anyhow!("no identifier is valid; check the columns and their types");
        status.set("audience", if is_useless { Err(error) } else { Ok(()) });
        self.report_warnings();
        if self.run.full_run_at.is_none() {
            let seconds = self.run.start.elapsed().as_secs_f64();
            status.log(&format!("checked {live} identifiers in {seconds:.1} s"));
        }
        if self.run.is_full {
            self.run.full_run_at = Some(Instant::now());
        }
        (self.run.phase, self.run.has_failed) = (Phase::Idle, false);
        self.run.start = Instant::now() + self.settings.refresh.min(self.settings.full_run);
        Ok(())
    }
}
