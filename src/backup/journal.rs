//! Writes the journal in segments, each named after its first revision.
//!
//! New events are written to small segments, which are merged as they accumulate. Once the merged
//! events reach 1 MiB, their segment is closed and never merged again. Each event is therefore
//! rewritten a logarithmic number of times, and only about a dozen small segments exist at a time.

use refrain_command::CommandError;
use refrain_proof::{
    merkle::Peaks,
    tiles::{entry_hash, is_marker},
};
use refrain_proto::v1::{BackupPart, StoredEvent};

use super::{
    archive::Archive,
    manifest::{JOURNAL, ObjectInfo, segment},
};

/// Size at which a segment is closed. Repairing a backup reproduces the original segment
/// boundaries, which depend on this value.
const SEGMENT_BYTES: usize = 1 << 20;
/// A segment up to this size is always merged with the next one.
const SMALL_BYTES: u64 = 1 << 10;

/// Tracks the events received so far and writes them as segments.
#[derive(Default)]
pub struct JournalWriter {
    pub revision: u64,
    pub tree: Peaks,
    /// Last revision of the most recent closed (full) segment.
    pub closed_revision: u64,
    pub closed_tree: Peaks,
    /// Events after `closed_revision`.
    tail: Vec<StoredEvent>,
    tail_bytes: usize,
}

fn event_bytes(event: &StoredEvent) -> usize {
    event.leaf.len() + event.evidence.len()
}

impl JournalWriter {
    /// Creates a writer that resumes after `closed_revision`, the end of the last closed segment.
    pub fn after(closed_revision: u64, tree: Peaks) -> Self {
        Self {
            revision: closed_revision,
            tree: tree.clone(),
            closed_revision,
            closed_tree: tree,
            ..Self::default()
        }
    }

    pub fn push(&mut self, event: StoredEvent) {
        self.tree.push(self.revision, entry_hash(&event.leaf));
        self.revision += 1;
        self.tail_bytes += event_bytes(&event);
        self.tail.push(event);
    }

    /// Returns whether a buffered event has been removed from the cluster.
    pub fn has_markers(&self) -> bool {
        self.tail.iter().any(|event| is_marker(&event.leaf))
    }

    pub fn is_full(&self) -> bool {
        self.tail_bytes >= SEGMENT_BYTES
    }

    /// Writes all buffered events as one closed segment. Skips the write if the archive already
    /// contains that segment.
    pub async fn close(&mut self, archive: &mut Archive) -> Result<(), CommandError> {
        let written = archive.index.objects.get(&segment(JOURNAL, self.closed_revision + 1));
        if written.is_none_or(|object| object.last != self.revision) {
            self.write(archive, self.closed_revision + 1).await?;
        }
        *self = Self::after(self.revision, self.tree.clone());
        Ok(())
    }

    /// Writes a new segment with the buffered events that are not yet in the archive.
    ///
    /// The preceding segment is merged into the new one if it is no larger than `SMALL_BYTES`, or
    /// no more than twice as large as the new segment. This step repeats until the preceding
    /// segment is too large. Closed segments are never merged.
    pub async fn flush(&self, archive: &mut Archive) -> Result<(), CommandError> {
        let mut chain = archive.chain(JOURNAL, self.closed_revision + 1);
        chain.retain(|(_, object)| object.last <= self.revision);
        let mut first = chain.last().map_or(self.closed_revision, |(_, object)| object.last) + 1;
        if first > self.revision {
            return Ok(());
        }
        let mut size = self.events_from(first).iter().map(event_bytes).sum::<usize>() as u64;
        while let Some((start, object)) =
            chain.pop_if(|(_, object)| object.size <= SMALL_BYTES.max(2 * size))
        {
            (first, size) = (start, size + object.size);
        }
        self.write(archive, first).await
    }

    fn events_from(&self, first: u64) -> &[StoredEvent] {
        let skipped = usize::try_from(first - self.closed_revision - 1).unwrap_or(usize::MAX);
        self.tail.get(skipped..).unwrap_or_default()
    }

    async fn write(&self, archive: &mut Archive, first: u64) -> Result<(), CommandError> {
        let part = BackupPart { events: self.events_from(first).to_vec(), ..BackupPart::default() };
        let object = ObjectInfo { last: self.revision, ..ObjectInfo::default() };
        archive.write(segment(JOURNAL, first), &part, object).await
    }
}
