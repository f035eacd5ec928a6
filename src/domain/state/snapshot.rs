//! Snapshot encoding and decoding. The same state produces the same bytes on every node.
//!
//! A decoded state is accepted only if it matches the hash stored in the snapshot.

use std::collections::BTreeMap;
use std::iter;
use std::sync::Arc;

use prost::Message;
use refrain_proto::persisted::{
    HashPoint, ImportSection, RequestSection, RuleSection, StateChunk, StateEnd, StateHeader,
    UsageSection, state_chunk::Section,
};

use super::cluster::Cluster;
use super::preferences::{RecordPosition, Records};
use super::{JournalScan, State};
use crate::{
    encoding::{DecodeError, Stored},
    feature::FEATURE_LEVEL,
    ids::Millis,
    limits,
};

/// The snapshot format version that this binary reads and writes.
const FORMAT: u32 = 1;

/// The maximum total size of the rows in one chunk, in bytes. Leaves 64 bytes of the chunk for
/// framing.
const CHUNK_BYTES: usize = limits::SNAPSHOT_CHUNK_BYTES - 64;

/// The framing overhead of one row in bytes: a protobuf tag and a length.
const ROW_FRAME: usize = 6;

/// The estimated average size of an idempotency entry or anomaly counter, in bytes.
const UNHASHED_ROW_BYTES: u64 = 128;

/// The estimated size of an evidence key, in bytes.
const EVIDENCE_KEY_BYTES: u64 = 160;

/// The number of bytes budgeted for all data that does not grow with the number of subjects.
const FIXED_BYTES: u64 = 1 << 20;

/// An error from restoring the state from a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError<E> {
    /// The chunks could not be read.
    #[error(transparent)]
    Source(E),
    /// The snapshot has a format or feature level that this binary does not support.
    #[error("the snapshot was written by a newer version of Refrain; upgrade this node")]
    TooNew,
    /// The chunks are corrupt or incomplete.
    #[error("the state snapshot is damaged: {0}")]
    Damaged(&'static str),
}

impl<E> From<DecodeError> for RestoreError<E> {
    fn from(error: DecodeError) -> Self {
        match error {
            DecodeError::UnknownCommand => Self::TooNew,
            DecodeError::Damaged(detail) => Self::Damaged(detail),
        }
    }
}

impl State {
    /// Encodes the state as chunks of at most 1 MiB, to be decoded by [`State::from_chunks`].
    pub fn chunks(&self) -> Box<dyn Iterator<Item = Vec<u8>> + Send + '_> {
        // Boxed, so that calling crates do not compile the encoders of all tables again.
        Box::new(self.encode_chunks())
    }

    fn encode_chunks(&self) -> impl Iterator<Item = Vec<u8>> + '_ {
        let rules = self
            .floor_sections()
            .chain(self.settings_sections())
            .chain(self.type_sections())
            .chain(self.change_sections())
            .chain(self.node_key_sections())
            .chain(self.anomaly_settings_section())
            .chain(self.member_sections())
            .chain(self.list_sections())
            .chain(self.namespaces.history_sections());
        let usage = self
            .usage
            .sections()
            .chain(self.mistakes.sections())
            .chain(self.anomalies.sections())
            .chain(self.monitor.sections(&self.registry))
            .chain(self.evidence.sections())
            .chain(self.records.repeat_sections())
            .chain(self.records.link_sections())
            .chain(self.records.link_import_sections())
            .chain(self.records.region_sections())
            .chain(self.records.number_sections())
            .chain(self.records.device_sections())
            .chain(self.records.tie_sections())
            .chain(self.records.contribution_sections())
            .chain(self.erasures.sections());
        let requests = batches(self.request_rows(), Message::encoded_len);
        let imports = batches(self.imports.rows(), Message::encoded_len);

        iter::once(Section::Header(self.header()))
            .chain(self.purpose_sections().map(Section::Purposes))
            .chain(self.namespaces.sections().map(Section::Namespaces))
            .chain(rules.map(Section::Rules))
            .chain(self.records.sections().map(Section::Records))
            .chain(requests.map(|requests| Section::Requests(RequestSection { requests })))
            .chain(imports.map(|imports| Section::Imports(ImportSection { imports })))
            .chain(usage.map(Section::Usage))
            .chain(iter::once_with(|| Section::End(self.end())))
            .map(encode)
    }

    /// Encodes the configuration needed to make decisions, excluding subject data and overrides.
    /// Use [`State::from_rules`] to decode it.
    pub(super) fn rules(&self) -> Vec<Vec<u8>> {
        let header = StateHeader {
            gates: Vec::new(),
            hash_points: Vec::new(),
            deferred_repeats: Vec::new(),
            ..self.header()
        };
        iter::once(Section::Header(header))
            .chain(self.purpose_sections().map(Section::Purposes))
            .chain(self.namespaces.sections().map(Section::Namespaces))
            .chain(
                self.floor_sections()
                    .chain(self.settings_sections())
                    .chain(self.type_sections())
                    .map(Section::Rules),
            )
            .map(encode)
            .collect()
    }

    /// Decodes the output of `rules` into a state without preference records.
    pub(super) fn from_rules(chunks: &[Vec<u8>]) -> Result<Self, DecodeError> {
        let mut state = Self { records: Records::small(), ..Self::default() };
        let mut cursor = RestoreCursor::default();
        chunks.iter().try_for_each(|chunk| state.restore(chunk, &mut cursor))?;
        state.restore_slots(&mut cursor)?;
        Ok(state)
    }

    /// Estimates the snapshot size without encoding it. Used to check for free disk space.
    pub fn snapshot_bytes(&self) -> u64 {
        let idempotency_entries = (self.requests.len() + self.imports.len()) as u64;
        let unhashed_rows = idempotency_entries + self.anomalies.count();
        let evidence = self.evidence.key_count().saturating_mul(EVIDENCE_KEY_BYTES);
        self.records
            .snapshot_bytes()
            .saturating_add(unhashed_rows * UNHASHED_ROW_BYTES)
            .saturating_add(evidence)
            .saturating_add(FIXED_BYTES)
    }

    fn header(&self) -> StateHeader {
        let point = |(revision, hash): (u64, [u8; 32])| HashPoint { revision, hash: hash.store() };
        StateHeader {
            format: FORMAT,
            revision: self.revision,
            log_time_ms: self.log_time.0,
            skewed_since_ms: self.skewed.since.0,
            skewed_until_ms: self.skewed.until.0,
            time_resets: self.time_resets.clone(),
            cluster_id: self.cluster_id().store(),
            key_fingerprint: self.key_fingerprint().store(),
            feature_level: self.feature_level(),
            schema_version: self.registry.schema_version(),
            hash_points: self.hash_points().map(point).collect(),
            repeats: self.repeat_count,
            request_floor: self.requests.floor().store(),
            import_floor: self.imports.floor().store(),
            repeats_from_ms: self.repeats_tracked_since.0,
            recalled_to: self.link_backfill.scanned_to,
            recall_until: self.link_backfill.scan_until,
            family_scanned_to: self.family_backfill.scanned_to,
            family_scan_until: self.family_backfill.scan_until,
            converted_shards: self.converted_shards,
            types_scanned_to: self.type_backfill.scanned_to,
            types_scan_until: self.type_backfill.scan_until,
            linked_types: self.namespaces.extra_types(),
            gates: self.gates().map(Stored::store).collect(),
            gate_lease_ms: self.gates.lease_ms,
            last_opt_in_ms: self.pending_repeats.last_opt_in.0,
            last_opt_out_ms: self.pending_repeats.last_opt_out.0,
            deferred_repeats: self.pending_repeats.rows(),
            erasures: self.removal_progress().erasures,
            completed_erasures: self.removal_progress().completed,
            erasures_pending_since_ms: self.removal_progress().pending_since.0,
            erasures_completed_at: self.removal_progress().completed_at,
        }
    }

    /// Builds the snapshot trailer. Some tables are not covered by the state hash, so the trailer
    /// includes their row counts to detect missing rows.
    fn end(&self) -> StateEnd {
        StateEnd {
            records: self.records.len(),
            requests: self.requests.len() as u64,
            imports: self.imports.len() as u64,
            hash: self.hash().store(),
            watched: self.anomalies.count(),
            evidence: self.evidence.count(),
            repeated: self.records.extra_count(),
            contributions: self.records.contribution_count(),
            type_histories: self.type_digest().store(),
        }
    }

    /// Decodes the output of [`State::chunks`].
    ///
    /// # Errors
    /// Fails if the source fails, if chunks are missing or unexpected, or if the hash does not
    /// match.
    pub fn from_chunks<E>(
        chunks: impl IntoIterator<Item = Result<Vec<u8>, E>>,
    ) -> Result<Self, RestoreError<E>> {
        let mut state = Self::default();
        let mut cursor = RestoreCursor::default();
        for chunk in chunks {
            state.restore(&chunk.map_err(RestoreError::Source)?, &mut cursor)?;
        }
        if cursor.section == END {
            Ok(state)
        } else {
            Err(RestoreError::Damaged("the final section is missing"))
        }
    }

    /// Decodes one chunk into the state.
    fn restore(&mut self, chunk: &[u8], cursor: &mut RestoreCursor) -> Result<(), DecodeError> {
        let section = StateChunk::decode(chunk)?.section.ok_or(DecodeError::UnknownCommand)?;
        let position = match &section {
            Section::Header(_) => 1,
            Section::Purposes(_) => 2,
            Section::Namespaces(_) => 3,
            Section::Rules(_) => 4,
            Section::Records(_) => 5,
            Section::Requests(_) => 6,
            Section::Imports(_) => 7,
            Section::Usage(_) => 8,
            Section::End(_) => END,
        };
        let once = position == 1 || position == END;
        let before = std::mem::replace(&mut cursor.section, position);
        if (before == 0) != (position == 1) || position < before || (once && position == before) {
            return Err(DecodeError::Damaged("the chunks are out of order"));
        }
        if position > 3 {
            self.restore_slots(cursor)?;
        }
        match section {
            Section::Header(header) => self.restore_header(&header),
            Section::Purposes(section) => self.restore_purposes(&section),
            Section::Namespaces(section) => {
                cursor.slots.extend(section.namespaces);
                Ok(())
            }
            Section::Rules(section) => {
                self.restore_floors(&section.floors)?;
                self.restore_settings(&section.settings)?;
                for row in &section.type_histories {
                    self.restore_type_history(row)?;
                }
                self.restore_node_keys(&section)?;
                self.restore_anomaly_settings(section.anomaly_settings)?;
                self.restore_members(&section.members)?;
                self.restore_lists(&section.lists)?;
                for row in &section.slot_histories {
                    Arc::make_mut(&mut self.namespaces).restore_history(row)?;
                }
                self.restore_changes(section.pending, section.overrides)
            }
            Section::Records(rows) => self.restore_records(&rows, &mut cursor.record),
            Section::Requests(section) => self.restore_requests(section.requests),
            Section::Imports(section) => self.imports.restore_rows(&section.imports),
            Section::Usage(section) => {
                self.usage.restore(&section)?;
                Arc::make_mut(&mut self.mistakes).restore(&section)?;
                self.anomalies.restore(&section)?;
                self.restore_evidence(&section)?;
                self.records.restore_repeats(&section.repeats)?;
                self.restore_links(&section.links)?;
                self.restore_link_imports(&section.named_links)?;
                self.restore_regions(&section.regions)?;
                self.records.restore_numbers(&section.numbers)?;
                self.records.restore_devices(&section.devices)?;
                self.records.restore_ties(&section.ties)?;
                self.records.restore_contributions(&section.contributions)?;
                self.erasures.restore(&section)?;
                Arc::make_mut(&mut self.monitor).restore(section, &self.registry)
            }
            Section::End(end) if end == self.end() => {
                self.evidence.build_index();
                Ok(())
            }
            Section::End(_) => Err(DecodeError::Damaged(
                "the restored state does not match the row counts or state hash recorded in the \
                 snapshot",
            )),
        }
    }

    /// Restores the namespace table after its last section.
    fn restore_slots(&mut self, cursor: &mut RestoreCursor) -> Result<(), DecodeError> {
        if cursor.slots.is_empty() {
            return Ok(());
        }
        Arc::make_mut(&mut self.namespaces).restore(&std::mem::take(&mut cursor.slots))
    }

    fn restore_header(&mut self, header: &StateHeader) -> Result<(), DecodeError> {
        if header.format != FORMAT || header.feature_level > FEATURE_LEVEL {
            return Err(DecodeError::UnknownCommand);
        }
        self.revision = header.revision;
        self.log_time = Millis(header.log_time_ms);
        self.skewed.since = Millis(header.skewed_since_ms);
        self.skewed.until = Millis(header.skewed_until_ms);
        self.time_resets.clone_from(&header.time_resets);
        self.repeat_count = header.repeats;
        self.converted_shards = header.converted_shards;
        self.repeats_tracked_since = Millis(header.repeats_from_ms);
        self.link_backfill =
            JournalScan { scanned_to: header.recalled_to, scan_until: header.recall_until };
        self.family_backfill = JournalScan {
            scanned_to: header.family_scanned_to,
            scan_until: header.family_scan_until,
        };
        self.type_backfill = JournalScan {
            scanned_to: header.types_scanned_to,
            scan_until: header.types_scan_until,
        };
        self.requests.restore_floor(Stored::load(&header.request_floor)?);
        self.imports.restore_floor(Stored::load(&header.import_floor)?);
        Arc::make_mut(&mut self.registry).restore_schema_version(header.schema_version);
        if !header.cluster_id.is_empty() {
            self.cluster = Some(Cluster {
                id: Stored::load(&header.cluster_id)?,
                key_fingerprint: Stored::load(&header.key_fingerprint)?,
                feature_level: header.feature_level,
            });
        }
        Arc::make_mut(&mut self.namespaces).restore_types(&header.linked_types)?;
        self.gates.restore(header)?;
        self.pending_repeats.restore(header)?;
        self.erasures.restore_progress(header);
        for point in &header.hash_points {
            let hash = Stored::load(&point.hash)?;
            self.hash_points.push_back((point.revision, hash));
        }
        Ok(())
    }
}

/// The current position while decoding a snapshot. Sections and records must appear in a fixed
/// order.
#[derive(Default)]
struct RestoreCursor {
    /// The 1-based position of the last decoded section, or 0 before the first.
    section: u8,
    record: Option<RecordPosition>,
    /// The names of the slots that have been read but not restored yet.
    slots: Vec<String>,
}

/// The position of the final section.
const END: u8 = 9;

fn encode(section: Section) -> Vec<u8> {
    let section = Some(section);
    StateChunk { section }.encode_to_vec()
}

/// Groups rows into batches that each fit in a chunk.
pub fn batches<R>(
    rows: impl Iterator<Item = R>,
    size: impl Fn(&R) -> usize,
) -> impl Iterator<Item = Vec<R>> {
    let mut rows = rows.peekable();
    iter::from_fn(move || {
        // The first row needs no size check. Even the largest possible row, a purpose with its
        // description, fits in a chunk.
        let first = rows.next()?;
        let mut used = size(&first) + ROW_FRAME;
        let mut batch = vec![first];
        while let Some(next) = rows.next_if(|next| used + size(next) + ROW_FRAME <= CHUNK_BYTES) {
            used += size(&next) + ROW_FRAME;
            batch.push(next);
        }
        Some(batch)
    })
}

/// Batches rows into `RuleSection`s, storing them in the field selected by `list`.
pub fn rule_sections<R: Message>(
    rows: impl Iterator<Item = R>,
    list: fn(&mut RuleSection) -> &mut Vec<R>,
) -> impl Iterator<Item = RuleSection> {
    sections(rows, list)
}

/// Splits the rows of a table into batches, one per `UsageSection`. Used for tables that are not
/// covered by the state hash. The `list` function selects the field that stores the rows.
pub fn unhashed_sections<R: Message>(
    rows: impl Iterator<Item = R>,
    list: fn(&mut UsageSection) -> &mut Vec<R>,
) -> impl Iterator<Item = UsageSection> {
    sections(rows, list)
}

fn sections<S: Default, R: Message>(
    rows: impl Iterator<Item = R>,
    list: fn(&mut S) -> &mut Vec<R>,
) -> impl Iterator<Item = S> {
    batches(rows, Message::encoded_len).map(move |rows| {
        let mut section = S::default();
        *list(&mut section) = rows;
        section
    })
}

/// Appends a snapshot row to a table. Fails unless the keys are strictly increasing.
pub fn append<K: Ord, V>(table: &mut BTreeMap<K, V>, key: K, row: V) -> Result<(), DecodeError> {
    if table.last_key_value().is_some_and(|(last, _)| *last >= key) {
        return Err(DecodeError::Damaged("the rows are out of order"));
    }
    table.insert(key, row);
    Ok(())
}

/// Helpers for the fuzz targets.
#[cfg(any(test, feature = "test-util"))]
impl State {
    /// Appends a valid trailer to arbitrary chunks, so that they pass the final integrity check.
    /// Returns `None` if any chunk fails to decode.
    pub fn with_end(mut chunks: Vec<Vec<u8>>) -> Option<Vec<Vec<u8>>> {
        let mut state = Self::default();
        let mut cursor = RestoreCursor::default();
        for chunk in &chunks {
            state.restore(chunk, &mut cursor).ok()?;
        }
        state.restore_slots(&mut cursor).ok()?;
        chunks.push(encode(Section::End(state.end())));
        Some(chunks)
    }
}
