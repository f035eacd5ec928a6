//! Stores the last known commit index as a hint for the next startup. The file uses the same format
//! as a slot header in `log.mark`. Its `last` field is the last entry that is both committed and
//! durable on this node, which reveals a log that was replaced with an older copy.
//!
//! Appends never sync the file, which makes updates very cheap. A power failure can therefore leave
//! any earlier contents. That is safe, because `last` is written only after the entry is durable,
//! and is durably lowered before a truncation.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Mutex, MutexGuard};

use refrain_base::ignore_poison;

use super::Position;
use super::mark::Mark;

/// Name of the file that stores the commit index hint. The hint is kept out of `log.mark`, where it
/// would add an extra block to every sync.
pub(super) const COMMITTED_FILE: &str = "log.committed";

#[derive(Debug)]
pub(super) struct CommittedFile {
    file: File,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    committed: Option<Position>,
    /// The last entry that is durable in the log.
    durable: Option<Position>,
    /// Whether a failed write has been logged.
    warned: bool,
}

impl CommittedFile {
    /// Opens or creates the file and returns its contents, which are empty if the file is damaged.
    /// If `is_new` is set, the file is cleared first, because its contents belong to a previous
    /// log.
    pub fn open(dir: &Path, is_new: bool) -> io::Result<(Self, Mark)> {
        let mut options = File::options();
        let options = options.read(true).write(true).create(true);
        let mut file = options.truncate(is_new).open(dir.join(COMMITTED_FILE))?;
        if is_new {
            file.sync_all()?;
        }
        let mut slot = Vec::new();
        file.read_to_end(&mut slot)?;
        let found = Mark::decode(&slot).ok().flatten();
        let mark = found.map_or_default(|(_, mark)| mark);
        let state = Mutex::new(State { committed: mark.committed, ..State::default() });
        Ok((Self { file, state }, mark))
    }

    /// Sets the last durable entry for the next write. Does no I/O.
    pub fn set_durable(&self, durable: Option<Position>) {
        self.lock().durable = durable;
    }

    pub fn write(&self, committed: Option<Position>) {
        let mut state = self.lock();
        state.committed = committed;
        if let Err(error) = self.store(&state)
            && !std::mem::replace(&mut state.warned, true)
        {
            tracing::warn!(%error, "failed to write {COMMITTED_FILE}");
        }
    }

    /// Durably withdraws any claim about the entries after `end`, before they are truncated.
    pub fn lower(&self, end: Option<Position>) -> io::Result<()> {
        {
            let mut state = self.lock();
            state.durable = end;
            self.store(&state)?;
        }
        self.file.sync_data()
    }

    fn store(&self, state: &State) -> io::Result<()> {
        let both = state.committed.zip(state.durable);
        let mark = Mark {
            last: both.map(|(a, b)| std::cmp::min_by_key(a, b, |(_, index)| *index)),
            committed: state.committed,
            ..Mark::default()
        };
        self.file.write_all_at(&mark.encode_header(0), 0)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        ignore_poison(self.state.lock())
    }
}
