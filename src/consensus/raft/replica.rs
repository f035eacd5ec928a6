//! The data that each node derives from the Raft log: the in-memory state and the event journal,
//! which are updated under one lock.
//!
//! Commands are applied on the runtime thread, which yields between them. A read in between sees
//! a valid revision, because the commands of an entry are committed and independent. A command that
//! visits thousands of records is applied to a copy-on-write clone on another thread, and the clone
//! then replaces the state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use std::{io, mem, slice};

use bytes::Bytes;
use refrain_base::{Pacer, ignore_poison, off_thread};
use refrain_domain::{
    Applied, ChangeLog, Command, DecodeError, Detail, GateDelta, Reply, Revision, State,
};
use refrain_storage::journal::{Journal, JournalFrontier};
use tokio::sync::watch;

/// Number of commands whose table entries are loaded together.
const PREFETCHED_COMMANDS: usize = 16;

/// The results of a log entry's commands so far.
struct EntryOutcome {
    index: u64,
    commands: usize,
    replies: Vec<Reply>,
    delta: Option<GateDelta>,
    /// A buffer for encoding events.
    leaf: Vec<u8>,
}

/// A node's progress in applying the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Progress {
    /// Index of the last applied log entry.
    pub index: u64,
    /// State revision after that entry was applied.
    pub revision: Revision,
}

/// The state and its journal, with watch channels that report apply progress.
pub struct Replica {
    state: RwLock<State>,
    /// Recent changes to the state. Lock order: `state`, then `change_log`.
    change_log: Mutex<ChangeLog>,
    journal: Arc<Journal>,
    progress: watch::Sender<Progress>,
    committed: watch::Sender<Revision>,
    applied_bytes: AtomicU64,
    /// The value of `applied_bytes` that the latest snapshot includes.
    snapshot_mark: AtomicU64,
    /// Commit index at startup.
    startup_commit_index: u64,
    stale_index: AtomicU64,
}

impl Replica {
    /// Creates a replica from a state and journal that reflect the log up to `index`.
    ///
    /// Entries up to `startup_commit_index` were already applied before the restart. When they are
    /// applied again, the anomaly events that they produce are not logged as warnings a second
    /// time.
    pub fn new(state: State, journal: Arc<Journal>, index: u64, startup_commit_index: u64) -> Self {
        let progress = Progress { index, revision: state.revision() };
        // If any evidence has been erased, assume that the log entries up to `index` may still
        // contain the key for that evidence, because those entries may not have been purged yet.
        let has_stale = state.stale_evidence_keys() > 0;
        Self {
            stale_index: AtomicU64::new(if has_stale { index } else { 0 }),
            state: RwLock::new(state),
            change_log: Mutex::default(),
            journal,
            progress: watch::Sender::new(progress),
            committed: watch::Sender::new(progress.revision),
            applied_bytes: AtomicU64::new(0),
            snapshot_mark: AtomicU64::new(0),
            startup_commit_index,
        }
    }

    /// Calls `f` with the state read-locked. `f` must be quick, because no entries are applied
    /// while it runs.
    pub fn with_state<T>(&self, f: impl FnOnce(&State) -> T) -> T {
        // A poisoned lock means that `apply` panicked midway. The poison can be ignored here,
        // because the node checks `poisoned` separately and stops serving requests.
        let state = ignore_poison(self.state.read());
        f(&state)
    }

    /// Like `with_state`, but also passes the log of recent changes.
    pub fn with_change_log<T>(&self, f: impl FnOnce(&State, &ChangeLog) -> T) -> T {
        self.with_state(|state| f(state, &self.change_log()))
    }

    fn change_log(&self) -> MutexGuard<'_, ChangeLog> {
        ignore_poison(self.change_log.lock())
    }

    /// Returns whether an update panicked midway, in which case the state may be inconsistent.
    pub fn poisoned(&self) -> bool {
        self.state.is_poisoned()
    }

    pub fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    /// Subscribes to apply progress.
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// Applies the commands of the log entry at `index`, and returns their replies.
    ///
    /// The caller must not change the state in any other way until this returns.
    pub async fn apply(
        &self,
        index: u64,
        entry: Bytes,
        pacer: &mut Pacer,
    ) -> io::Result<Vec<Reply>> {
        self.applied_bytes.fetch_add(entry.len() as u64, Ordering::Relaxed);
        let commands = Command::decode_entry(entry).map_err(|e| decode_error(index, &e))?;
        let mut outcome = EntryOutcome {
            index,
            commands: commands.len(),
            replies: Vec::with_capacity(commands.len()),
            delta: None,
            leaf: Vec::with_capacity(256),
        };
        while outcome.replies.len() < commands.len() {
            if pacer.has_ended() {
                tokio::task::yield_now().await;
                *pacer = Pacer::start();
            }
            if let Some(slow) = self.apply_slice(&commands, &mut outcome, pacer)? {
                Box::pin(self.apply_to_copy(slow.clone(), &mut outcome)).await?;
            }
        }
        Ok(outcome.replies)
    }

    /// Applies the next commands until the time slice ends. Stops at a slow one and returns it.
    fn apply_slice<'c>(
        &self,
        commands: &'c [Command],
        outcome: &mut EntryOutcome,
        pacer: &Pacer,
    ) -> io::Result<Option<&'c Command>> {
        let mut state = self.state.write().map_err(|_| poisoned_error())?;
        let index = outcome.index;
        for (position, command) in commands.iter().enumerate().skip(outcome.replies.len()) {
            if commands.len() > 1 && position % PREFETCHED_COMMANDS == 0 {
                state.prefetch(
                    &commands[position..commands.len().min(position + PREFETCHED_COMMANDS)],
                );
            }
            if state.is_slow_to_apply(&command.body) {
                return Ok(Some(command));
            }
            let apply = |state: &mut State| state.apply_at(index, slice::from_ref(command));
            self.update(&mut state, outcome, apply)?;
            if pacer.has_ended() {
                break;
            }
        }
        Ok(None)
    }

    /// Works on a copy, because holding the lock would block the runtime thread at its next read.
    async fn apply_to_copy(&self, command: Command, outcome: &mut EntryOutcome) -> io::Result<()> {
        let (index, mut copy) = (outcome.index, Box::new(self.with_state(State::clone)));
        let applying = off_thread(move || (copy.apply_at(index, &[command]), copy));
        let (applied, mut copy) = applying.await?;
        {
            let mut state = self.state.write().map_err(|_| poisoned_error())?;
            self.update(&mut state, outcome, |state| {
                mem::swap(state, &mut copy);
                applied
            })?;
        }
        off_thread(move || drop(copy)).await
    }

    /// Calls `apply` with the write-locked state and stores its events. Publishes the entry after
    /// its last command.
    fn update(
        &self,
        state: &mut State,
        outcome: &mut EntryOutcome,
        apply: impl FnOnce(&mut State) -> (Vec<Applied>, Option<GateDelta>),
    ) -> io::Result<()> {
        let (index, stale_before) = (outcome.index, state.stale_evidence_keys());
        let (applied, delta) = apply(state);
        match (&mut outcome.delta, delta) {
            (Some(earlier), Some(delta)) => earlier.extend(delta),
            (earlier, delta) => *earlier = delta,
        }
        if state.stale_evidence_keys() > stale_before {
            self.stale_index.store(index, Ordering::Release);
        }
        for (event, evidence) in applied.iter().flat_map(|one| &one.events) {
            // Append under the state lock, so that any reader that sees the new revision also finds
            // its events in the journal.
            let evidence = evidence.as_ref().map(|sealed| &sealed.bytes[..]);
            event.encode_into(&mut outcome.leaf);
            self.journal.append(&outcome.leaf, evidence)?;
            if let Detail::Removal(removal) = &event.detail {
                self.journal.authorize_removal(&removal.revisions);
            }
            tracing::debug!(
                event_id = %event.id,
                revision = event.revision,
                kind = ?event.kind,
                principal = %event.principal,
                "recorded"
            );
            if let Detail::Anomaly(anomaly) = &event.detail
                && index > self.startup_commit_index
            {
                tracing::warn!(
                    event_id = %event.id,
                    kind = ?anomaly.kind,
                    namespace = event.namespace.as_ref().map(tracing::field::display),
                    principal = %event.principal,
                    count = anomaly.count,
                    expected = anomaly.expected,
                    window_s = anomaly.window_s,
                    "anomaly detected"
                );
            }
        }
        outcome.replies.extend(applied.into_iter().map(|one| one.reply));
        if outcome.replies.len() == outcome.commands {
            self.change_log().record(outcome.delta.take());
            self.publish_progress(index, state.revision());
        }
        Ok(())
    }

    /// Subscribes to the latest applied revision.
    pub fn committed(&self) -> watch::Receiver<Revision> {
        self.committed.subscribe()
    }

    fn publish_progress(&self, index: u64, revision: Revision) {
        self.progress.send_replace(Progress { index, revision });
        self.committed.send_if_modified(|current| mem::replace(current, revision) != revision);
    }

    /// Returns the highest log index whose entry may still contain the encryption key of erased
    /// evidence, or 0 if there is no such entry.
    pub fn stale_index(&self) -> u64 {
        self.stale_index.load(Ordering::Acquire)
    }

    /// Returns the total size of the commands applied since startup, in bytes.
    pub fn applied_bytes(&self) -> u64 {
        self.applied_bytes.load(Ordering::Relaxed)
    }

    /// Returns the part of [`Self::applied_bytes`] that a restart would not replay.
    pub fn snapshot_mark(&self) -> u64 {
        self.snapshot_mark.load(Ordering::Relaxed)
    }

    pub fn set_snapshot_mark(&self, applied_bytes: u64) {
        self.snapshot_mark.fetch_max(applied_bytes, Ordering::Relaxed);
    }

    /// Advances the applied index past an entry that contains no command.
    pub fn skip(&self, index: u64) {
        self.progress.send_modify(|progress| progress.index = index);
    }

    /// Returns a cheap clone of the state and the journal's Merkle frontier at the same revision,
    /// for building a snapshot.
    pub fn freeze(&self) -> (State, JournalFrontier) {
        let state = ignore_poison(self.state.read());
        (state.clone(), self.journal.frontier())
    }

    /// Makes the state unavailable until [`Self::install`], and returns it to be freed.
    pub fn unload(&self) -> io::Result<State> {
        let mut current = self.state.write().map_err(|_| poisoned_error())?;
        *self.change_log() = ChangeLog::default();
        Ok(current.unload())
    }

    /// Replaces the state and the journal with the contents of a snapshot. Returns the previous
    /// state, which is slow to free if it is large.
    pub fn install(
        &self,
        state: State,
        frontier: &JournalFrontier,
        index: u64,
    ) -> io::Result<State> {
        let mut current = self.state.write().map_err(|_| poisoned_error())?;
        self.journal.install(frontier)?;
        self.set_snapshot_mark(self.applied_bytes());
        if state.stale_evidence_keys() > 0 {
            self.stale_index.store(index, Ordering::Release);
        }
        let previous = mem::replace(&mut *current, state);
        *self.change_log() = ChangeLog::default();
        self.publish_progress(index, current.revision());
        Ok(previous)
    }
}

fn poisoned_error() -> io::Error {
    io::Error::other("an earlier state machine update panicked; the state may be inconsistent")
}

fn decode_error(index: u64, error: &DecodeError) -> io::Error {
    let message = format!(
        "cannot apply log entry {index}: {error}. Run a version of Refrain that supports this \
         entry."
    );
    io::Error::new(io::ErrorKind::InvalidData, message)
}
