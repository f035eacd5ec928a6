//! The processing reports that this node has received, stored in segment files.
//!
//! Compliant reports are too numerous for the Raft log, but staff need to look them up. Reports are
//! queued in memory and appended to the newest segment by a background task. Old segments are
//! deleted as a whole. A lookup reads only the segments whose Bloom filter matches.
//!
//! The store is best effort: an I/O error or a damaged file never stops the node. It advances the
//! time since which the reports are complete instead. So does a crash, which loses the queue, and
//! the removal of a member, whose reports leave the cluster with it.

mod erasure;
mod segment;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use fastbloom::BloomFilter;
use refrain_base::{clock::DAY_MS, ignore_poison};
use refrain_domain::{
    ErasedSubjects, Millis, Principal, ProcessingReport, Proof, ReportVerdict, TokenRole,
};
use refrain_proto::peer::{Report, ReportedReply};
use refrain_proto::persisted::{ReportBatch, StoredReport};
use refrain_storage::{envelope::Envelope, files::Files};

use crate::{core::clocks::too_far_ahead, limits};

/// The file that stores `Inner::since`.
const SINCE_FILE: &str = "reports/since";
const SINCE: Envelope = Envelope { kind: b"RFRS", format: 1 };

/// An empty file that exists only between a clean shutdown and the next startup.
const CLOSED_FILE: &str = "reports/closed";

/// The limits on stored processing reports.
#[derive(Debug, Clone, Copy)]
pub struct Retention {
    /// The time for which reports are kept. If 0, none are stored.
    pub max_age_ms: u64,
    pub max_bytes: u64,
}

pub struct ReportStore {
    files: Arc<dyn Files>,
    retention: Retention,
    /// Held while files are modified. Contains the value that is stored in `SINCE_FILE`.
    writing: Mutex<Option<u64>>,
    /// Never held during I/O.
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    /// Encoded frames that have not been written yet.
    queue: Vec<u8>,
    /// The segments, by creation time.
    segments: BTreeMap<u64, Segment>,
    /// The segment that accepts appends. A segment is never reopened after a restart or an error,
    /// because it may end with an incomplete frame.
    active: Option<u64>,
    /// The store has every report that was received after this time.
    since: u64,
    /// The cluster's members at the last call of `observe_members`.
    members: Vec<u64>,
    /// Whether `CLOSED_FILE` may have been written.
    closed: bool,
}

#[derive(Clone, Default)]
struct Segment {
    bytes: u64,
    /// `None` until the segment has been closed and read once.
    filter: Option<Arc<BloomFilter>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    ignore_poison(mutex.lock())
}

/// Durably removes `CLOSED_FILE`, and returns whether it had the `expected` contents.
fn take_closed_marker(files: &dyn Files, expected: &[u8]) -> bool {
    let take = || -> io::Result<bool> {
        let Some(contents) = files.read(Path::new(CLOSED_FILE))? else {
            return Ok(false);
        };
        files.remove(Path::new(CLOSED_FILE))?;
        // This also syncs the directory, and with it the removal.
        files.sync(&[SINCE_FILE.into()]).map(|()| contents == expected)
    };
    take().unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot remove {CLOSED_FILE}");
        false
    })
}

impl Inner {
    /// Returns an upper bound for the time at which the reports in a segment were received.
    fn end_of(&self, segment: u64) -> u64 {
        let next = self.segments.range(segment + 1..).next();
        let latest = segment.saturating_add(DAY_MS);
        next.map_or(latest, |(next, _)| latest.min(*next))
    }

    /// Returns the name and size of the newest segment. Older versions ignore `CLOSED_FILE`, so
    /// this reveals whether one of them has written reports since the file was created.
    fn closed_marker(&self) -> Vec<u8> {
        let newest = self.segments.last_key_value().into_iter();
        let numbers = newest.flat_map(|(name, segment)| [*name, segment.bytes]);
        numbers.flat_map(u64::to_be_bytes).collect()
    }

    fn note_loss(&mut self, until: u64) {
        self.since = self.since.max(until);
    }
}

impl ReportStore {
    /// Lists the segments without reading them.
    pub fn open(files: Arc<dyn Files>, retention: Retention, now: Millis) -> io::Result<Self> {
        let mut inner = Inner::default();
        for name in files.list(Path::new(segment::DIRECTORY))? {
            if let Some(created_at) = name.parse().ok().filter(|at| *at <= Millis::MAX.0) {
                let bytes = files.size(&segment::path(created_at))?.unwrap_or(0);
                let filter = None;
                inner.segments.insert(created_at, Segment { bytes, filter });
            }
        }
        let stored = SINCE.load(&*files, SINCE_FILE).unwrap_or_else(|error| {
            tracing::warn!(%error, "older processing reports may be incomplete");
            None
        });
        let stored = stored.and_then(|body| Some(u64::from_be_bytes(body.try_into().ok()?)));
        inner.since = stored.unwrap_or(now.0);
        if !take_closed_marker(&*files, &inner.closed_marker()) {
            inner.note_loss(now.0);
        }
        Ok(Self { files, retention, writing: Mutex::new(stored), inner: Mutex::new(inner) })
    }

    /// Queues evaluated reports. Does no I/O, unless the store has been closed.
    pub fn insert<'a>(
        &self,
        principal: &Principal,
        evaluated: impl Iterator<Item = (&'a ProcessingReport, ReportVerdict)>,
        now: Millis,
    ) {
        let mut groups = BTreeMap::<_, Vec<StoredReport>>::new();
        for (report, verdict) in evaluated {
            let key = (&report.namespace, &report.service, &report.purpose);
            if let Some(stored) = stored_report(report, verdict) {
                groups.entry(key).or_default().push(stored);
            }
        }
        for ((namespace, service, purpose), reports) in groups {
            let frame = segment::encode(&ReportBatch {
                namespace: namespace.to_string(),
                service: service.to_string(),
                purpose: purpose.to_string(),
                principal: principal.to_string(),
                received_at_ms: now.0,
                reports,
            });
            let mut inner = lock(&self.inner);
            let fits = inner.queue.len() + frame.len() <= limits::MAX_UNWRITTEN_REPORT_BYTES;
            if fits && self.retention.max_age_ms > 0 {
                inner.queue.extend(frame);
            } else {
                inner.note_loss(now.0);
            }
        }
        // A call can outlast the drain timeout. Its reports will never be written.
        if std::mem::take(&mut lock(&self.inner).closed) {
            let _writing = lock(&self.writing);
            take_closed_marker(&*self.files, &[]);
        }
    }

    /// Records a gap if a node has left the cluster since the last call.
    pub fn observe_members(&self, members: Vec<u64>, now: Millis) {
        let mut inner = lock(&self.inner);
        if inner.members.iter().any(|id| !members.contains(id)) {
            inner.note_loss(now.0);
        }
        inner.members = members;
    }

    /// Moves a gap that a fast clock dated in the future back to `latest`.
    pub fn correct_since(&self, latest: Millis) {
        let mut inner = lock(&self.inner);
        if too_far_ahead(Millis(inner.since), latest) {
            inner.since = latest.0;
        }
    }

    /// Records a clean shutdown, provided that everything has been flushed.
    pub fn close(&self) -> io::Result<()> {
        let stored_since = lock(&self.writing);
        let marker = {
            let mut inner = lock(&self.inner);
            if !inner.queue.is_empty() || *stored_since != Some(inner.since) {
                return Ok(());
            }
            inner.closed = true;
            inner.closed_marker()
        };
        self.files.write_durably(Path::new(CLOSED_FILE), &marker)
    }

    /// Writes the queued reports and enforces the retention limits. If the write fails, the queued
    /// reports are dropped. Segments expire by `confirmed`, a time that the cluster has reached.
    pub fn flush(&self, now: impl Fn() -> Millis, confirmed: Millis) -> io::Result<()> {
        let mut stored_since = lock(&self.writing);
        // The frames stay queued until they are written, so that lookups still find them.
        let queued = lock(&self.inner).queue.clone();
        let Millis(now) = now();
        let mut written = self.make_room(queued.len() as u64, now, confirmed.0, &mut stored_since);
        let mut segment = None;
        if written.is_ok() && !queued.is_empty() {
            written = self.append(&queued, now).map(|id| segment = Some(id));
        }
        {
            let mut inner = lock(&self.inner);
            inner.queue = inner.queue.split_off(queued.len());
            if let Some(id) = segment {
                inner.segments.entry(id).or_default().bytes += queued.len() as u64;
            }
            if !queued.is_empty() {
                inner.active = segment;
                if segment.is_none() {
                    inner.note_loss(now);
                }
            }
        }
        // A node that has never stored a report creates no files.
        if stored_since.is_some() || segment.is_some() {
            written = written.and(self.save_since(&mut stored_since));
        }
        written
    }

    /// Deletes expired segments, and then the oldest ones until `bytes` more bytes fit. Reports
    /// yield to the Raft log when the disk is nearly full.
    fn make_room(
        &self,
        bytes: u64,
        now: u64,
        confirmed: u64,
        stored_since: &mut Option<u64>,
    ) -> io::Result<()> {
        let has_expired = |end: u64| confirmed.saturating_sub(end) >= self.retention.max_age_ms;
        loop {
            let (oldest, used) = {
                let inner = lock(&self.inner);
                let oldest = inner.segments.keys().next();
                let used: u64 = inner.segments.values().map(|segment| segment.bytes).sum();
                (oldest.map(|id| (*id, inner.end_of(*id).min(now))), used)
            };
            if oldest.is_none() && bytes == 0 {
                return Ok(());
            }
            let fits = used + bytes <= self.retention.max_bytes
                && self.files.free_bytes()? >= limits::REPORT_DISK_RESERVE + bytes;
            match oldest {
                Some((id, end)) if !fits || has_expired(end) => {
                    lock(&self.inner).note_loss(end);
                    // Delete the segment even if a full disk prevents the loss from being saved.
                    let saved = self.save_since(stored_since);
                    self.files.remove(&segment::path(id))?;
                    let mut inner = lock(&self.inner);
                    inner.segments.remove(&id);
                    inner.active.take_if(|active| *active == id);
                    saved?;
                }
                _ if fits => return Ok(()),
                _ => return Err(io::ErrorKind::StorageFull.into()),
            }
        }
    }

    /// Appends frames to the active segment or to a new one, and returns that segment.
    fn append(&self, frames: &[u8], now: u64) -> io::Result<u64> {
        let (active, next) = {
            let inner = lock(&self.inner);
            let has_room = |id: &u64| {
                let bytes = inner.segments.get(id).map_or(0, |segment| segment.bytes);
                bytes < limits::REPORT_SEGMENT_BYTES && now < id + DAY_MS
            };
            let next = inner.segments.keys().next_back().map_or(0, |id| id + 1);
            (inner.active.filter(has_room), now.max(next))
        };
        match active {
            Some(id) => self.files.append_durably(&segment::path(id), frames)?,
            None => self.files.write_durably(&segment::path(next), frames)?,
        }
        Ok(active.unwrap_or(next))
    }

    fn save_since(&self, stored: &mut Option<u64>) -> io::Result<()> {
        let since = lock(&self.inner).since;
        if *stored != Some(since) {
            SINCE.save(&*self.files, SINCE_FILE, &since.to_be_bytes())?;
            *stored = Some(since);
        }
        Ok(())
    }

    /// Builds the filter of the newest closed segment that has none. Returns whether there was such
    /// a segment.
    pub fn index_segment(&self, now: Millis) -> bool {
        let missing = {
            let inner = lock(&self.inner);
            let mut segments = inner.segments.iter().rev();
            let missing =
                segments.find(|(id, found)| found.filter.is_none() && inner.active != Some(**id));
            missing.map(|(id, found)| (*id, found.bytes))
        };
        let Some((id, length)) = missing else {
            return false;
        };
        let filter = Arc::new(segment::filter(&self.read(id, length, now)));
        if let Some(found) = lock(&self.inner).segments.get_mut(&id) {
            found.filter = Some(filter);
        }
        true
    }

    /// Returns the intact batches in the first `length` bytes of a segment. Later bytes belong to a
    /// concurrent flush, and the caller has seen them in the queue.
    fn read(&self, id: u64, length: u64, now: Millis) -> Vec<ReportBatch> {
        let path = segment::path(id);
        let (batches, problem) = match self.files.read(&path) {
            Ok(Some(mut bytes)) => {
                bytes.truncate(usize::try_from(length).unwrap_or(usize::MAX));
                let (batches, damaged) = segment::decode(bytes.into());
                (batches, damaged.then(|| "the file is damaged".to_owned()))
            }
            Ok(None) => (Vec::new(), Some("the file was deleted".to_owned())),
            Err(error) => (Vec::new(), Some(error.to_string())),
        };
        if let Some(problem) = problem {
            let mut inner = lock(&self.inner);
            let end = inner.end_of(id).min(now.0);
            if end > inner.since {
                tracing::warn!(path = %path.display(), problem, "some processing reports are lost");
                inner.note_loss(end);
            }
        }
        batches
    }

    /// Returns the `limit` most recently received reports that include any of `tokens`.
    pub fn find(
        &self,
        namespace: &str,
        tokens: &[[u8; 16]],
        erased: &ErasedSubjects,
        limit: usize,
        now: Millis,
    ) -> ReportedReply {
        let cutoff = now.0.saturating_sub(self.retention.max_age_ms);
        let (queue, segments) = {
            let inner = lock(&self.inner);
            (inner.queue.clone(), inner.segments.clone())
        };
        let candidates = segments.iter().rev().filter(|(_, segment)| {
            let filter = segment.filter.as_ref();
            filter.is_none_or(|filter| tokens.iter().any(|token| filter.contains(token)))
        });
        let stored = candidates.map(|(id, segment)| self.read(*id, segment.bytes, now));
        let batches = std::iter::once(segment::decode(queue.into()).0).chain(stored);
        let batches = batches.flat_map(|batches| batches.into_iter().rev());
        let batches =
            batches.filter(|batch| batch.namespace == namespace && batch.received_at_ms > cutoff);
        let reports = batches.filter(|batch| !matching_reports(batch, tokens).is_empty());
        let reports = reports
            .flat_map(|batch| matching_reports(&erasure::without_erased(batch, erased), tokens));
        let reports = reports.take(limit).collect();
        ReportedReply { reports, since_ms: lock(&self.inner).since.max(cutoff) }
    }
}

fn stored_report(report: &ProcessingReport, verdict: ReportVerdict) -> Option<StoredReport> {
    let allowed = match report.proof {
        Proof::Decided(decision) | Proof::Stamped(decision) => Some(decision),
        Proof::None | Proof::Invalid | Proof::UnknownKey => None,
    };
    let violation = match verdict {
        ReportVerdict::Compliant => 0,
        ReportVerdict::Violation { kind, .. } => kind.into(),
        ReportVerdict::NeedsHistory | ReportVerdict::UnknownKey => return None,
    };
    let named = report.tokens.iter().filter(|subject| subject.role == TokenRole::Primary);
    Some(StoredReport {
        tokens: named.flat_map(|subject| subject.token.bytes).collect(),
        at_ms: report.at.0,
        allowed_at_ms: allowed.map_or(0, |decision| decision.at.0),
        allowed_revision: allowed.map_or(0, |decision| decision.revision),
        violation,
    })
}

/// Returns the reports in a batch that include any of `tokens`, newest first.
fn matching_reports(batch: &ReportBatch, tokens: &[[u8; 16]]) -> Vec<Report> {
    let matching = batch.reports.iter().rev().filter(|report| {
        let mut named = segment::tokens(report).iter();
        named.any(|token| tokens.contains(token))
    });
    let reports = matching.map(|report| Report {
        service: batch.service.clone(),
        purpose: batch.purpose.clone(),
        principal: batch.principal.clone(),
        at_ms: report.at_ms,
        allowed_at_ms: report.allowed_at_ms,
        allowed_revision: report.allowed_revision,
        violation: report.violation,
    });
    reports.collect()
}
