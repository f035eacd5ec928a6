//! Reads the state and the events of a stopped node, as far as its files are intact.

use std::{collections::BTreeMap, io, path::Path, sync::Arc};

use bytes::Bytes;
use refrain_domain::{Body, CleanUpUndone, Command, Event, EventId, Proposal, Revision, State};
use refrain_proof::tiles;
use refrain_storage::{
    OpenError,
    files::Files,
    identity::{Identity, save_vote},
    journal::{Journal, JournalFrontier, path},
    log::{Log as _, LogOptions, SledLog},
    memory::MemoryFiles,
    replaced::ReplacedEntries,
    space::DiskSpace,
};

use crate::limits::APPEND_BYTES;
use crate::raft::{
    replaced::commands,
    snapshots::{Snapshots, check_covers},
};

const BUNDLE_EVENTS: u16 = 256;

/// The contents of a stopped node's snapshot, Raft log and journal.
pub struct StoppedNode {
    /// The node's identity, unless that file is missing or damaged.
    pub identity: Option<Identity>,
    /// The latest state that could be rebuilt.
    pub state: State,
    /// The errors that may have left `state` incomplete.
    pub errors: Vec<OpenError>,
    /// Whether the journal has events that differ from those of the Raft log.
    pub is_inconsistent: bool,
    files: Arc<dyn Files>,
    /// The leaves that were not found in the journal's files.
    recent: BTreeMap<Revision, Bytes>,
    /// The number and the leaves of the bundle that was read last.
    bundle: Option<(u64, Vec<Bytes>)>,
}

impl StoppedNode {
    /// The entries of a data directory that show that it may contain committed writes.
    pub const HISTORY: [&str; 5] = ["identity", "log", "log.ring", "snapshots", "journal"];

    /// Reads the directory `dir`, which `files` has locked.
    pub fn read(files: Arc<dyn Files>, dir: &Path) -> Self {
        let mut node = Self {
            identity: Identity::load(&*files).ok().flatten(),
            state: State::default(),
            errors: Vec::new(),
            is_inconsistent: false,
            files,
            recent: BTreeMap::new(),
            bundle: None,
        };
        if !Self::HISTORY.iter().any(|name| dir.join(name).exists()) {
            return node;
        }
        let snapshot = node.load_snapshot();
        let covered = snapshot.as_ref().ok().copied().flatten();
        // A log that was never purged makes up for a damaged snapshot.
        if let Err(error) = node.apply_log(dir, covered) {
            let snapshot = snapshot.map_err(|error| OpenError::io("snapshots", error));
            node.errors.extend(snapshot.err().into_iter().chain([error]));
        }
        while let Some(leaf) = node.leaf(node.state.revision() + 1) {
            let event = Event::decode(&leaf);
            if !event.is_ok_and(|event| node.state.fold_from_backup(&event).is_ok()) {
                let reason = format!("cannot apply event {}", node.state.revision() + 1);
                node.errors.push(OpenError::damaged("journal", reason));
                break;
            }
        }
        node.finish_undos();
        node
    }

    /// Returns the commands in the intact files of `replaced/`.
    pub fn replaced_commands(files: &Arc<dyn Files>) -> io::Result<Vec<Command>> {
        let mut found = Vec::new();
        for file in ReplacedEntries::new(Arc::clone(files)).paths()? {
            let bytes = files.read(&file)?.unwrap_or_default();
            let entries = ReplacedEntries::parse(&bytes).unwrap_or_default();
            found.extend(commands(entries).unwrap_or_default());
        }
        Ok(found)
    }

    /// Returns an encoded event or its removal marker, or `None` if it is missing or damaged.
    pub fn leaf(&mut self, revision: Revision) -> Option<Bytes> {
        if let Some(leaf) = self.recent.get(&revision) {
            return Some(leaf.clone());
        }
        let (index, width) = (revision.checked_sub(1)?, u64::from(BUNDLE_EVENTS));
        let number = index / width;
        if self.bundle.as_ref().is_none_or(|(last, _)| *last != number) {
            self.bundle = Some((number, self.read_bundle(number).unwrap_or_default()));
        }
        let (_, leaves) = self.bundle.as_ref()?;
        leaves.get(usize::try_from(index % width).ok()?).cloned()
    }

    fn read_bundle(&self, number: u64) -> Option<Vec<Bytes>> {
        let bytes = Bytes::from(self.files.read(&path::entries(number)).ok()??);
        let tile = self.files.read(&path::tile(0, number)).ok()??;
        let leaves = tiles::entries(&bytes, BUNDLE_EVENTS)?;
        let hashes: Vec<_> = leaves.iter().copied().map(tiles::entry_hash).collect();
        let is_intact = hashes.as_flattened() == tile;
        is_intact.then(|| leaves.iter().map(|leaf| bytes.slice_ref(leaf)).collect())
    }

    fn apply(&mut self, command: &Command) {
        for (event, _) in self.state.apply(command).events {
            let leaf = Bytes::copy_from_slice(&event.encode());
            let stored = self.leaf(event.revision);
            if stored.as_deref().map(tiles::entry_hash) != Some(tiles::entry_hash(&leaf)) {
                self.is_inconsistent |= stored.is_some();
                self.recent.insert(event.revision, leaf);
            }
        }
    }

    /// Removes the rows of undone imports that the leader had not cleaned up yet.
    fn finish_undos(&mut self) {
        for (namespace, list, mut after, until) in self.state.undo_progress() {
            let unscanned = after + 1..=until;
            for to in unscanned {
                let event = self.leaf(to).and_then(|leaf| Event::decode(&leaf).ok());
                let Some(event) = event.filter(|event| event.list.is_some()) else {
                    continue;
                };
                let cleanup = Proposal::internal(Body::CleanUpUndone(CleanUpUndone {
                    namespace: namespace.clone(),
                    list: list.clone(),
                    tokens: event.named_tokens().cloned().collect(),
                    after: std::mem::replace(&mut after, to),
                    to,
                }));
                let at = self.state.log_time();
                self.apply(&cleanup.into_command(at, EventId::new(at, [0; 10]).derive(to)));
            }
        }
    }

    /// Loads the snapshot, and returns the last log index that it covers.
    fn load_snapshot(&mut self) -> io::Result<Option<u64>> {
        let space = Arc::new(DiskSpace::new(Arc::clone(&self.files), None));
        let (_, content) = Snapshots::open(Arc::clone(&self.files), space)?;
        // The node's own journal would not open if any of its files were damaged.
        let journal = Journal::open(Arc::new(MemoryFiles::new()), &JournalFrontier::default())?;
        journal.install(&content.frontier)?;
        let partial = journal.read(journal.earliest(), journal.size(), usize::MAX)?;
        self.recent.extend(partial);
        self.state = content.state;
        Ok(content.meta.last_log_id.map(|id| id.index))
    }

    /// Applies every entry after `covered`. The stored commit index is only a hint, so the entries
    /// beyond it may have been acknowledged too.
    fn apply_log(&mut self, dir: &Path, covered: Option<u64>) -> Result<(), OpenError> {
        let failed = |error| OpenError::io("log", error);
        // A placeholder keeps the log readable if the vote is damaged.
        let vote = Arc::new(MemoryFiles::new());
        save_vote(&*vote, &[0]).map_err(failed)?;
        let log = SledLog::open(vote, dir, &LogOptions::default(), Arc::new(|_: &io::Error| {}))?;
        let ends = log.ends();
        check_covers(ends.purged.map(|(_, index)| index), covered)?;
        let mut next = covered.map_or(0, |index| index + 1);
        let end = ends.last.map_or(0, |(_, index)| index + 1);
        while next < end {
            let entries = log.read(next..end, APPEND_BYTES).map_err(failed)?;
            let missing = || OpenError::damaged("log", format!("entry {next} is missing"));
            next = entries.last().ok_or_else(missing)?.index + 1;
            for command in commands(entries).map_err(failed)? {
                self.apply(&command);
            }
        }
        Ok(())
    }
}
