//! A test harness that opens a node's storage in the same order as the server and reports its
//! contents.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use bytes::Bytes;
use zeroize::Zeroizing;

use super::trace::Trace;
use crate::{
    data_dir::DataDir,
    files::Files,
    identity::Identity,
    journal::{Journal, JournalFrontier, MAX_LEAF},
    log::{Done, Log as _, LogEntry, LogOptions, Position, Probe, Sizes, SledLog},
    open_error::{Cause, OpenError},
    secrets::STAMPS,
    snapshot::{Section, Snapshots},
};

/// Calls `open` until the log is not in use. A sled background thread may hold the file lock
/// briefly after the log is dropped, which only affects reopening within the same process.
pub fn open_when_unlocked(
    open: impl Fn() -> Result<SledLog, OpenError>,
) -> Result<SledLog, OpenError> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        match open() {
            Err(error) if matches!(error.cause(), Cause::InUse) && Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(5));
            }
            result => return result,
        }
    }
}

/// Size limits about 1/100 of the production values, so that a few entries fill a segment.
const SMALL: Sizes = Sizes {
    segment: 64 << 10,
    record: 800,
    sync: 8 << 10,
    removals: 20,
    tail_copy: 1200,
    ring: 256 << 10,
};

/// The logical state of a node. All acknowledged changes to this state must survive a crash.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeState {
    pub identity: Option<Identity>,
    pub vote: Option<Bytes>,
    /// The first byte of each secret.
    pub secrets: Vec<u8>,
    /// The term of each entry, starting at index 0 and including the entries that the snapshot
    /// covers. Payloads are not stored, because they are derived from the term and index.
    pub terms: Vec<u64>,
}

/// The open storage of a node.
pub struct Node {
    pub state: NodeState,
    pub files: Arc<dyn Files>,
    pub log: SledLog,
    pub journal: Journal,
    pub snapshots: Snapshots,
}

/// Generates the journal event for a log entry.
pub fn leaf(term: u64, index: u64) -> Vec<u8> {
    let length = usize::try_from(20 + index * 7 % 41).unwrap();
    let text = format!("entry {index} of term {term} ");
    text.into_bytes().into_iter().cycle().take(length).collect()
}

/// Generates the evidence for a log entry. Most entries have none.
fn evidence(index: u64) -> Option<Vec<u8>> {
    (index % 97 == 5).then(|| format!("evidence {index}").into_bytes())
}

/// Generates a log entry. Some entries are large enough to span several records.
pub fn entry(term: u64, index: u64) -> LogEntry {
    let mut payload = leaf(term, index);
    if index % 53 == 11 {
        payload.resize(2000, 7);
    }
    LogEntry { term, index, payload: payload.into() }
}

/// Returns a completion callback and a closure that waits for the callback to run.
pub fn waiter() -> (Done, impl FnOnce()) {
    let (tx, rx) = channel();
    let done: Done = Box::new(move |result| tx.send(result).unwrap());
    let wait = move || {
        let result = rx.recv_timeout(Duration::from_secs(60));
        result.expect("timed out waiting for the callback").unwrap();
    };
    (done, wait)
}

/// Opens the storage after a crash, then replays and verifies the journal. Returns the error
/// message on failure.
pub fn recover(root: &Path) -> Result<Node, String> {
    let files = DataDir::open(root).map_err(|error| error.to_string())?;
    let node = Node::open(Arc::new(files), root, None)?;
    node.replay(node.state.terms.len() as u64)?;
    node.verify_journal()?;
    Ok(node)
}

impl Node {
    /// Opens the storage, leaving the journal at the latest snapshot's frontier.
    pub fn open(files: Arc<dyn Files>, root: &Path, trace: Option<&Trace>) -> Result<Self, String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let identity = Identity::load(&*files).map_err(|error| text(&error))?;
        let options = LogOptions {
            must_exist: identity.is_some(),
            recent_bytes: 4 << 10,
            sizes: SMALL,
            probe: trace.map_or_else(Probe::default, Trace::probe),
            ..LogOptions::default()
        };
        // The failed call also returns the error, so the test fails and saves the disk state.
        let fatal = Arc::new(|error: &std::io::Error| eprintln!("the log failed: {error}"));
        trace.inspect(|trace| trace.before_open());
        let log =
            open_when_unlocked(|| SledLog::open(Arc::clone(&files), root, &options, fatal.clone()));
        let log = log.map_err(|error| text(&error))?;
        trace.inspect(|trace| trace.opened());
        let secrets = STAMPS.load(&*files).map_err(|error| text(&error))?;

        let snapshots = Snapshots::open(Arc::clone(&files)).map_err(|error| text(&error))?;
        let latest = snapshots.latest().map_err(|error| text(&error))?;
        let (frontier, mut terms) = match latest {
            Some(position) => read_snapshot(&snapshots, position)?,
            None => (JournalFrontier::default(), Vec::new()),
        };
        let ends = log.ends();
        if ends.purged.is_some_and(|(_, index)| index >= terms.len() as u64) {
            return Err(format!("purged up to {:?} without a snapshot", ends.purged));
        }
        let journal = Journal::open(Arc::clone(&files), &frontier).map_err(|error| text(&error))?;
        for found in log.read(0..u64::MAX, usize::MAX).map_err(|error| text(&error))? {
            if found != entry(found.term, found.index) {
                return Err(format!("entry {} has unexpected contents", found.index));
            }
            match terms.get(usize::try_from(found.index).unwrap()) {
                Some(term) if *term == found.term => {}
                None if found.index == terms.len() as u64 => terms.push(found.term),
                other => {
                    return Err(format!("unexpected term {other:?} at entry {}", found.index));
                }
            }
        }
        if ends.last.map_or(0, |(_, index)| index + 1) != terms.len() as u64 {
            return Err(format!("the log ends at {:?}, behind the snapshot", ends.last));
        }
        let state = NodeState {
            identity,
            vote: log.vote(),
            secrets: secrets.iter().map(|secret| secret[0]).collect(),
            terms,
        };
        Ok(Self { state, files, log, journal, snapshots })
    }

    /// Applies the log entries before index `end` by appending their events to the journal. Skips
    /// events that the journal already contains.
    pub fn replay(&self, end: u64) -> Result<(), String> {
        for index in self.journal.size()..end {
            let term = self.state.terms[usize::try_from(index).unwrap()];
            let appended = self.journal.append(&leaf(term, index), evidence(index).as_deref());
            appended.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Reads the entire journal and compares it with the expected events.
    fn verify_journal(&self) -> Result<(), String> {
        let mut next = 0;
        while next < self.journal.size() {
            let page = self.journal.read(next + 1, u64::MAX, MAX_LEAF);
            for (revision, event) in page.map_err(|error| error.to_string())? {
                let term = self.state.terms[usize::try_from(next).unwrap()];
                if revision != next + 1 || event != leaf(term, next) {
                    return Err(format!("journal event {revision} has unexpected contents"));
                }
                next += 1;
            }
        }
        Ok(())
    }

    /// Publishes a snapshot of the first `size` entries, which must all be applied.
    pub fn snapshot(&self, size: u64) {
        let frontier = self.journal.sync().unwrap();
        assert_eq!(frontier.size(), size);
        let terms = &self.state.terms[..usize::try_from(size).unwrap()];
        let encoded: Vec<u8> = terms.iter().flat_map(|term| term.to_be_bytes()).collect();
        let mut writer = self.snapshots.create(size - 1, b"meta").unwrap();
        writer.push(Section::Journal, &frontier.encode()).unwrap();
        writer.push(Section::State, &encoded).unwrap();
        writer.finish().unwrap();
    }

    /// Purges the log up to and including `index`.
    pub fn purge(&self, index: u64) {
        let term = self.state.terms[usize::try_from(index).unwrap()];
        let upto: Position = (term, index);
        let (done, wait) = waiter();
        self.log.purge(upto, done);
        wait();
    }

    /// Performs each kind of storage write once, to check that a recovered node still works.
    pub fn exercise(&mut self) {
        let identity = *self.state.identity.get_or_insert(Identity {
            node_id: 77,
            cluster_id: None,
            format: 1,
        });
        identity.save(&*self.files).unwrap();
        let vote = Bytes::from_static(b"a later vote");
        let (done, wait) = waiter();
        self.log.save_vote(vote.clone(), done);
        wait();
        self.state.vote = Some(vote);
        let term = self.state.terms.last().map_or(1, |term| *term);
        let next = self.state.terms.len() as u64;
        let (done, wait) = waiter();
        let entries = (next..next + 300).map(|index| entry(term, index)).collect();
        self.log.append(entries, done).unwrap();
        wait();
        self.state.terms.resize(self.state.terms.len() + 300, term);
        self.replay(next + 290).unwrap();
        self.snapshot(next + 290);
        self.purge(next + 280);
        self.state.secrets = vec![99];
        STAMPS.save(&*self.files, &[Zeroizing::new([99; 32])]).unwrap();
    }
}

fn read_snapshot(
    snapshots: &Snapshots,
    position: u64,
) -> Result<(JournalFrontier, Vec<u64>), String> {
    let mut reader = snapshots.read(position).map_err(|error| error.to_string())?;
    let (mut frontier, mut terms) = (JournalFrontier::default(), Vec::new());
    while let Some((section, chunk)) = reader.next_chunk().map_err(|error| error.to_string())? {
        match section {
            Section::Journal => frontier = JournalFrontier::decode(&chunk)?,
            Section::State => {
                let (numbers, _) = chunk.as_chunks::<8>();
                terms = numbers.iter().map(|term| u64::from_be_bytes(*term)).collect();
            }
        }
    }
    let size = position + 1;
    if frontier.size() != size || terms.len() as u64 != size {
        return Err(format!("the snapshot at {position} has an unexpected size"));
    }
    Ok((frontier, terms))
}
