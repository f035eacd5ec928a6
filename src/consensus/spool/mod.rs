//! The spool: an append-only, fsynced file of opt-outs that this node accepted while it could not
//! commit them.
//!
//! ```text
//! header  an empty envelope
//! record  length of the proposal (4), CRC32C of the length and the proposal (4),
//!         the encoded proposal
//! ```
//! All numbers are big-endian. Replayed records are removed by rewriting the file.
//!
//! | file | contents |
//! | --- | --- |
//! | `replay` | The call that spools an opt-out, and the task that replays the spool. |
//! | `resend` | Calls that list and resend opt-outs whose log entries were overwritten. |
//! | `salvage` | Reading those opt-outs from the data directory of a stopped node. |

pub(crate) mod replay;
pub(crate) mod resend;
pub(crate) mod salvage;

use std::collections::{HashMap, VecDeque};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use refrain_base::ignore_poison;
use refrain_domain::{
    Body, Millis, PreferenceWrite, Proposal, ReportSignal, RequestId, SetPreference,
};
use refrain_storage::envelope::{Envelope, EnvelopeError};
use refrain_storage::files::Files;
use refrain_storage::open_error::{Cause, OpenError};
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;

use crate::limits::{MAX_PROPOSAL_BYTES, MAX_SPOOL_BYTES, MAX_SPOOLED_OPT_OUTS};

/// The name of the spool file in the data directory.
pub const SPOOL_FILE: &str = "kept_opt_outs";
/// The name of the file that holds a copy of the most recent damaged spool. The damage is reported
/// until the operator deletes this file.
pub const DAMAGED_FILE: &str = "kept_opt_outs.damaged";
const HEADER: Envelope = Envelope { kind: b"RFKO", format: 1 };
const HEADER_BYTES: usize = 10;
/// The size of the length and checksum that precede each proposal.
const RECORD_HEADER_BYTES: usize = 8;
/// The number of superseded records at which the file is rewritten without them.
const MAX_SUPERSEDED: usize = 1_024;

/// The spool file and an in-memory copy of its records.
pub struct Spool {
    files: Arc<dyn Files>,
    content: Mutex<Content>,
    count: watch::Sender<usize>,
    full: AtomicBool,
    /// Whether damage was detected at startup: either the spool file was corrupt, or
    /// [`DAMAGED_FILE`] was left over from an earlier run.
    damaged: bool,
}

#[derive(Default)]
struct Content {
    /// The encoded proposals, in replay order.
    proposals: VecDeque<Bytes>,
    bytes: usize,
    /// The proposals whose replay has not started, by deduplication key. A new proposal with one of
    /// these keys is a duplicate.
    dedup_keys: HashMap<[u8; 32], Bytes>,
    /// The number of records in the file that a later duplicate has replaced in `proposals`.
    superseded: usize,
    /// Whether the file must be rewritten before the next append.
    needs_rewrite: bool,
    /// The contents of a damaged spool file. They must be copied to [`DAMAGED_FILE`] before the
    /// spool file is rewritten.
    uncopied: Option<Vec<u8>>,
}

impl Spool {
    /// Opens the spool and loads every intact record. A missing file is treated as empty. A damaged
    /// file is copied to [`DAMAGED_FILE`] and then repaired.
    pub fn open(files: Arc<dyn Files>) -> Result<Self, OpenError> {
        let read = files.read(Path::new(SPOOL_FILE));
        let bytes = read.map_err(|error| OpenError::io(SPOOL_FILE, error))?;
        let parsed = bytes.as_deref().map(read_all).transpose()?.unwrap_or_default();
        let mut content =
            Content { needs_rewrite: bytes.is_none() || parsed.damaged, ..Content::default() };
        // Do not use the loaded records for deduplication. A loaded opt-out may have been committed
        // before the restart and then revoked by an opt-in. An identical opt-out that arrives now
        // must still be stored.
        for encoded in parsed.proposals {
            content.push(encoded);
        }
        let copy = files.size(Path::new(DAMAGED_FILE));
        let copy = copy.map_err(|error| OpenError::io(DAMAGED_FILE, error))?;
        let mut damaged = copy.is_some();
        if let Some(bytes) = bytes.filter(|_| parsed.damaged) {
            tracing::error!(
                file = SPOOL_FILE,
                intact = content.proposals.len(),
                "the spool is damaged, and acknowledged opt-outs may have been lost; the intact \
                 records will be replayed"
            );
            (damaged, content.uncopied) = (true, Some(bytes));
            if let Err(error) = content.replace_file(&*files) {
                tracing::error!(%error, "cannot back up and repair the damaged spool file");
            }
        }
        let spool = Self {
            files,
            count: watch::Sender::new(0),
            full: AtomicBool::default(),
            content: Mutex::default(),
            damaged,
        };
        spool.publish_status(&content);
        *spool.content() = content;
        Ok(spool)
    }

    /// Durably appends an opt-out. Returns false, without storing it, if the spool is full.
    ///
    /// A duplicate with an arrival time replaces the earlier opt-out, because the person may have
    /// opted in between the two. Other duplicates are dropped.
    ///
    /// After an error, the opt-out may or may not have been stored.
    pub fn append(&self, proposal: &Proposal) -> io::Result<bool> {
        let (key, encoded) = (dedup_key(proposal), proposal.encode());
        let mut content = self.content();
        if let Some(earlier) = content.dedup_keys.get(&key).cloned() {
            if matches!(&proposal.body, Body::SetPreference(set) if set.arrived_at.is_some()) {
                content.supersede(&earlier, encoded.clone());
                content.dedup_keys.insert(key, encoded.clone());
                content.persist(&*self.files, &encoded)?;
            }
            return Ok(true);
        }
        if !content.has_space(encoded.len()) {
            return Ok(false);
        }
        content.push(encoded.clone());
        content.persist(&*self.files, &encoded).inspect_err(|_| content.pop_last())?;
        content.dedup_keys.insert(key, encoded);
        self.publish_status(&content);
        Ok(true)
    }

    /// Returns up to `max` proposals to replay next.
    ///
    /// The returned proposals are no longer used for deduplication. Once an opt-out has been
    /// replayed, the person may opt in and then opt out again. That second opt-out must not be
    /// dropped as a duplicate.
    pub fn next_batch(&self, max: usize) -> Vec<Proposal> {
        let mut content = self.content();
        let next_batch = content.proposals.iter().take(max);
        // Decoding cannot fail: each record was either encoded by this process or validated when
        // the file was read.
        let next_batch: Vec<Proposal> =
            next_batch.filter_map(|encoded| Proposal::decode(encoded).ok()).collect();
        for proposal in &next_batch {
            content.dedup_keys.remove(&dedup_key(proposal));
        }
        next_batch
    }

    /// Finishes the current batch and rewrites the spool file. `settled` indicates which proposals
    /// were committed or permanently rejected. Those proposals are removed, and the rest move to
    /// the back of the queue. If the rewrite fails, the settled proposals remain in the file with
    /// their original request IDs.
    pub fn settle(&self, settled: &[bool]) -> io::Result<()> {
        let mut content = self.content();
        for settled in settled {
            if let Some(first) = content.pop_first()
                && !settled
            {
                content.push(first);
            }
        }
        self.publish_status(&content);
        content.needs_rewrite = true;
        content.replace_file(&*self.files)
    }

    /// Returns whether a rejection `reason` means that the opt-out is obsolete, for example because
    /// its namespace or purpose no longer exists.
    pub fn is_obsolete(reason: &str) -> bool {
        matches!(
            reason,
            "NAMESPACE_UNKNOWN" | "PURPOSE_UNKNOWN" | "PURPOSE_ESSENTIAL" | "SIGNAL_UNCONFIGURED"
        )
    }

    /// Subscribes to the number of spooled opt-outs.
    pub fn count(&self) -> watch::Receiver<usize> {
        self.count.subscribe()
    }

    /// Returns whether the spool was found to be damaged, at this startup or an earlier one.
    /// Deleting [`DAMAGED_FILE`] clears the condition.
    pub fn is_damaged(&self) -> bool {
        let deleted = || matches!(self.files.size(Path::new(DAMAGED_FILE)), Ok(None));
        self.damaged && (self.content().uncopied.is_some() || !deleted())
    }

    /// Returns whether the spool has no space for another proposal of the maximum size.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    fn publish_status(&self, content: &Content) {
        let full = !content.has_space(MAX_PROPOSAL_BYTES);
        if !self.full.swap(full, Ordering::Relaxed) && full {
            tracing::error!(
                kept = content.proposals.len(),
                "the spool is full; further opt-outs will be rejected until this node can reach a \
                 quorum"
            );
        }
        self.count.send_replace(content.proposals.len());
    }

    fn content(&self) -> MutexGuard<'_, Content> {
        ignore_poison(self.content.lock())
    }
}

impl Content {
    fn has_space(&self, bytes: usize) -> bool {
        self.proposals.len() < MAX_SPOOLED_OPT_OUTS && self.bytes + bytes <= MAX_SPOOL_BYTES
    }

    fn push(&mut self, encoded: Bytes) {
        self.bytes += encoded.len();
        self.proposals.push_back(encoded);
    }

    fn pop_first(&mut self) -> Option<Bytes> {
        let first = self.proposals.pop_front()?;
        self.bytes -= first.len();
        Some(first)
    }

    fn pop_last(&mut self) {
        let last = self.proposals.pop_back();
        self.bytes -= last.map_or(0, |encoded| encoded.len());
    }

    fn supersede(&mut self, earlier: &Bytes, later: Bytes) {
        if let Some(stored) = self.proposals.iter_mut().rfind(|stored| *stored == earlier) {
            self.bytes = self.bytes + later.len() - stored.len();
            *stored = later;
        }
        self.superseded += 1;
        self.needs_rewrite |= self.superseded >= MAX_SUPERSEDED;
    }

    /// Writes a proposal that has just been added to `proposals`.
    fn persist(&mut self, files: &dyn Files, encoded: &[u8]) -> io::Result<()> {
        if self.needs_rewrite {
            return self.replace_file(files);
        }
        let written = files.append_durably(Path::new(SPOOL_FILE), &record(encoded));
        self.needs_rewrite = written.is_err();
        written
    }

    fn replace_file(&mut self, files: &dyn Files) -> io::Result<()> {
        if let Some(damaged) = &self.uncopied {
            files.write_durably(Path::new(DAMAGED_FILE), damaged)?;
            self.uncopied = None;
        }
        let mut bytes = HEADER.wrap(&[]);
        for encoded in &self.proposals {
            bytes.extend_from_slice(&record(encoded));
        }
        let written = files.write_durably(Path::new(SPOOL_FILE), &bytes);
        self.needs_rewrite = written.is_err();
        self.superseded = 0;
        written
    }
}

/// Returns a hash of the proposal without its request ID and the value of its arrival time, which
/// identifies duplicate opt-outs.
fn dedup_key(proposal: &Proposal) -> [u8; 32] {
    let request_id = RequestId::new(Millis(0), [0; 10]);
    let body = match proposal.body.preference_write() {
        Some(PreferenceWrite::Set(set)) => {
            let arrived_at = set.arrived_at.map(|_| Millis(0));
            Body::SetPreference(SetPreference { request_id, arrived_at, ..set.clone() })
        }
        Some(PreferenceWrite::Signal(report)) => {
            Body::ReportSignal(ReportSignal { request_id, ..report.clone() })
        }
        Some(PreferenceWrite::Import(_) | PreferenceWrite::Append(_)) | None => {
            proposal.body.clone()
        }
    };
    let normalized = Proposal { principal: proposal.principal.clone(), body };
    Sha256::digest(normalized.encode()).into()
}

fn record(encoded: &[u8]) -> Vec<u8> {
    // The maximum proposal size is far below `u32::MAX`.
    let length = u32::try_from(encoded.len()).unwrap_or(u32::MAX);
    let length = length.to_be_bytes();
    let crc = checksum(length, encoded).to_be_bytes();
    [&length, &crc, encoded].concat()
}

fn checksum(length: [u8; 4], encoded: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&length), encoded)
}

/// The parsed contents of a spool file.
#[derive(Default)]
struct ParsedFile {
    proposals: Vec<Bytes>,
    /// Whether the file contains anything other than a valid header and intact records. An
    /// incomplete last record is also treated as damage, because a torn append after a power
    /// failure looks the same as a truncated file.
    damaged: bool,
}

fn read_all(bytes: &[u8]) -> Result<ParsedFile, OpenError> {
    let mut parsed = ParsedFile::default();
    let (header, mut rest) = bytes.split_at(bytes.len().min(HEADER_BYTES));
    match HEADER.unwrap(header) {
        Ok(_) => {}
        Err(EnvelopeError::Format(format)) => {
            return Err(OpenError::new(SPOOL_FILE, Cause::NewerFormat(format)));
        }
        Err(_) => (parsed.damaged, rest) = (true, bytes),
    }
    while !rest.is_empty() {
        if let Some(encoded) = first_record(rest) {
            parsed.proposals.push(Bytes::copy_from_slice(encoded));
            rest = &rest[RECORD_HEADER_BYTES + encoded.len()..];
        } else {
            // The length may be damaged too, so the next record can begin at any offset.
            (parsed.damaged, rest) = (true, &rest[1..]);
        }
    }
    Ok(parsed)
}

/// Returns the encoded proposal, if `bytes` begin with an intact record.
fn first_record(bytes: &[u8]) -> Option<&[u8]> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (crc, rest) = rest.split_first_chunk::<4>()?;
    let size = usize::try_from(u32::from_be_bytes(*length)).ok();
    let encoded = rest.get(..size.filter(|size| *size <= MAX_PROPOSAL_BYTES)?)?;
    let intact = checksum(*length, encoded).to_be_bytes() == *crc;
    (intact && Proposal::decode(encoded).is_ok()).then_some(encoded)
}

#[cfg(test)]
mod tests;
