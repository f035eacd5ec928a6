//! Preserves committed entries that the cluster later overwrote.
//!
//! Committed entries are overwritten only if a node loses log entries and no peer can detect the
//! loss (see `peers::log_loss`). For example, node A is rolled back to an old disk image. It then
//! forms a quorum with node B, which has no newer record of A. When node C rejoins, Raft truncates
//! the committed entries that only C still has. C saves those entries here before the truncation.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::EntryPayload;
use refrain_domain::{Command, ErasedSubjects};
use refrain_storage::{files::Files, journal::Journal, log::LogEntry, replaced::ReplacedEntries};

use super::types::{EncodedCommand, from_stored, to_stored};

/// Store for committed entries that were truncated from the log.
#[derive(Clone)]
pub struct ReplacedStore {
    entries: ReplacedEntries,
    journal: Arc<Journal>,
    /// Number of saved entries.
    count: Arc<AtomicU64>,
}

impl ReplacedStore {
    pub fn open(files: Arc<dyn Files>, journal: Arc<Journal>) -> io::Result<Self> {
        let entries = ReplacedEntries::new(files);
        let count = AtomicU64::new(entries.load()?.len() as u64);
        Ok(Self { entries, journal, count: Arc::new(count) })
    }

    /// Returns the number of saved entries.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Durably saves committed entries that the leader is about to overwrite. If saving fails, the
    /// caller must not truncate the log.
    pub fn save(&self, truncated: &[LogEntry]) -> io::Result<()> {
        self.entries.save(truncated)?;
        self.count.fetch_add(truncated.len() as u64, Ordering::Relaxed);
        // The journal may still contain events that the truncated entries produced before this node
        // restarted. Remove those events, because the new entries will produce different events at
        // the same revisions.
        self.journal.remove_leftovers()?;
        tracing::error!(
            entries = truncated.len(),
            "COMMITTED WRITES WERE OVERWRITTEN: the leader overwrote committed log entries on this \
             node. Run `refrain cluster replaced` to list the affected opt-outs, and add --send to \
             resubmit them"
        );
        Ok(())
    }

    pub fn commands(&self) -> io::Result<Vec<Command>> {
        commands(self.entries.load()?)
    }

    /// Removes the people who were erased after their entries were written.
    pub fn remove_erased(&self, erased: &ErasedSubjects) -> io::Result<()> {
        let dropped = self.entries.edit(|stored| {
            let mut entry = from_stored(stored.clone())?;
            let all = commands(vec![stored.clone()])?;
            if all.is_empty() {
                return Ok(Some(stored));
            }
            let kept: Vec<_> =
                all.into_iter().filter_map(|one| one.without_erased(erased)).collect();
            if kept.is_empty() {
                return Ok(None);
            }
            entry.payload = EntryPayload::Normal(EncodedCommand(Command::encode_entry(&kept)));
            to_stored(entry).map(Some)
        })?;
        let subtract = |count: u64| Some(count.saturating_sub(dropped));
        // The closure never declines the update.
        let _ = self.count.try_update(Ordering::Relaxed, Ordering::Relaxed, subtract);
        Ok(())
    }

    /// Deletes all saved entries.
    pub fn clear(&self) -> io::Result<()> {
        self.entries.clear()?;
        self.count.store(0, Ordering::Relaxed);
        Ok(())
    }
}

pub fn commands(entries: Vec<LogEntry>) -> io::Result<Vec<Command>> {
    let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
    let mut commands = Vec::new();
    for entry in entries {
        if let EntryPayload::Normal(EncodedCommand(bytes)) = from_stored(entry)?.payload {
            commands.extend(Command::decode_entry(bytes).map_err(invalid)?);
        }
    }
    Ok(commands)
}

#[cfg(test)]
mod tests {
    use refrain_domain::{Body, Change, fixtures::StateHarness};
    use refrain_storage::{journal::JournalFrontier, memory::MemoryFiles};

    use super::{
        super::types::{Entry, log_id},
        *,
    };

    #[test]
    fn erased_commands_leave_the_saved_entries() {
        let files = MemoryFiles::new();
        let open = || {
            let journal = Journal::open(Arc::new(files.clone()), &JournalFrontier::default());
            ReplacedStore::open(Arc::new(files.clone()), Arc::new(journal.unwrap())).unwrap()
        };
        let mut driven = StateHarness::new();
        let commands = [1, 2, 1, 3].map(|person| {
            let set = driven.preference(Change::OptOut, &[person], &["sale"]);
            driven.command(Body::SetPreference(set))
        });
        let entries = (1..).zip([&commands[..1], &commands[1..]]).map(|(index, commands)| {
            let payload = EntryPayload::Normal(EncodedCommand(Command::encode_entry(commands)));
            to_stored(Entry { log_id: log_id(1, index), payload }).unwrap()
        });
        let store = open();
        store.save(&entries.collect::<Vec<_>>()).unwrap();
        driven.erase(&[1]).unwrap();
        store.remove_erased(&driven.state.erased_subjects()).unwrap();
        files.crash();
        let kept = vec![commands[1].clone(), commands[3].clone()];
        assert_eq!((store.count(), open().commands().unwrap()), (1, kept));
    }
}
