//! Syncs evidence keys to the backup destination. Adds new keys, and removes keys whose evidence
//! has been erased.
//!
//! The backup process has only public keys, so it cannot read a key segment back and edit it. To
//! update a segment, it exports all keys in the segment's revision range from the cluster again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use refrain_client::Client;
use refrain_command::{CommandError, exit};
use refrain_domain::{Detail, Event};
use refrain_proto::v1::{BackupPart, ExportEvidenceKeysRequest};
use tonic::Code;

use super::{
    archive::Archive,
    manifest::{KEYS, ObjectInfo, first_revision, segment},
};

/// Maximum number of keys in a merged segment.
const SEGMENT_KEYS: u64 = 4_096;
/// A segment with up to this many keys is always merged with the next one.
const SMALL_KEYS: u64 = 16;

/// Evidence keys that are missing from the backup. A restore cannot decrypt the corresponding
/// evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingKeys {
    pub count: u64,
    /// A message for the operator that explains the cause or the fix.
    pub advice: &'static str,
    /// The exit status of the backup.
    pub status: u8,
}

pub const NOT_PERMITTED: &str = "grant the `evidence` permission in addition to `backup`";

#[derive(Default)]
pub struct EvidenceKeyWriter {
    /// Whether the keys need to be synced, because the backup may lack a key or still contain a key
    /// for erased evidence.
    pub outdated: bool,
    /// Number of events with evidence since the last export.
    added: u64,
    /// Number of events whose evidence has not been erased.
    pub live: u64,
    /// Revision of the audit event that the cluster recorded for this process's key exports.
    pub recorded_at: u64,
    pub missing: Option<MissingKeys>,
    /// Whether the last export lacked keys that were erased after the last received event.
    pub is_ahead: bool,
    /// Whether a segment with an erased key was kept, because the cluster lacks its other keys.
    pub keeps_erased: bool,
}

impl EvidenceKeyWriter {
    /// Tracks whether `event`, which is not in the backup yet, makes the backed-up keys outdated.
    /// If the event erases evidence, sets the `erased` flag on the affected key segments and
    /// returns `true`.
    pub fn observe(&mut self, event: &Event, archive: &mut Archive) -> bool {
        self.added += u64::from(event.evidence_sha256.is_some());
        self.outdated |= event.evidence_sha256.is_some();
        let Detail::ErasedEvidence(erased) = &event.detail else {
            return false;
        };
        self.outdated = true;
        for name in archive.names(KEYS) {
            let first = first_revision(&name).unwrap_or_default();
            // If an object is not in the index, its last revision is unknown. Assume that the
            // object covers every revision from `first` onward.
            let last = archive.index.objects.get(&name).map_or(u64::MAX, |object| object.last);
            if erased.revisions.iter().any(|revision| (first..=last).contains(revision)) {
                archive.index.objects.entry(name).or_default().erased = true;
            }
        }
        true
    }

    /// Updates the `live` count for `event`. The initial count comes from the state snapshot, so
    /// call this only for events that are newer than the snapshot.
    pub fn update_live(&mut self, event: &Event) {
        self.live += u64::from(event.evidence_sha256.is_some());
        if let Detail::ErasedEvidence(erased) = &event.detail {
            self.live = self.live.saturating_sub(erased.revisions.len() as u64);
        }
    }

    /// Syncs the keys up to `revision`. With `retry`, also requests keys that were previously
    /// unavailable.
    pub async fn sync(
        &mut self,
        client: &Client,
        archive: &mut Archive,
        revision: u64,
        retry: bool,
    ) -> Result<(), CommandError> {
        let mut valid = archive.segments(KEYS);
        valid.retain(|(_, object)| !object.erased);
        let stored: u64 = valid.iter().map(|(_, object)| object.keys).sum();
        let exported = self.export(client, archive, valid, revision, retry).await?;
        let (count, advice, status) = if let Some((found, unavailable)) = exported {
            self.is_ahead = found < self.live;
            let advice =
                "no reachable node has the missing evidence keys; see `refrain cluster status`";
            (unavailable, advice, exit::DATA)
        } else {
            // The cluster rejected the key export, so segments that contain keys for erased
            // evidence cannot be rewritten without those keys. The erasure must still take
            // effect, so delete the segments entirely.
            let mut keep: BTreeSet<String> = archive.names(KEYS).into_iter().collect();
            keep.retain(|name| {
                !archive.index.objects.get(name).is_some_and(|object| object.erased)
            });
            archive.sweep(KEYS, &keep).await?;
            (self.live.saturating_sub(stored), NOT_PERMITTED, exit::REJECTED)
        };
        self.keeps_erased = archive.segments(KEYS).iter().any(|(_, object)| object.erased);
        self.missing = (count > 0).then_some(MissingKeys { count, advice, status });
        (self.outdated, self.added) = (false, 0);
        Ok(())
    }

    /// Exports the keys for every revision range that is not covered by a segment in `valid`.
    ///
    /// Returns the number of keys that the cluster knew of, and how many of those were unavailable.
    /// Returns `None` if the caller may not export keys.
    async fn export(
        &mut self,
        client: &Client,
        archive: &mut Archive,
        mut valid: Vec<(u64, ObjectInfo)>,
        revision: u64,
        retry: bool,
    ) -> Result<Option<(u64, u64)>, CommandError> {
        let mut stored: BTreeMap<u64, ObjectInfo> = archive.segments(KEYS).into_iter().collect();
        stored.retain(|_, object| object.keys > 0);
        valid.retain(|(_, object)| !retry || object.unavailable == 0);
        let mut merged = self.added;
        while let Some((_, object)) = valid.pop_if(|(_, object)| {
            merged > 0
                && object.keys <= SMALL_KEYS.max(2 * merged)
                && object.keys + merged <= SEGMENT_KEYS
        }) {
            merged += object.keys;
        }
        let (mut keep, mut unavailable, mut next) = (BTreeSet::new(), 0, 1);
        let mut found = 0;
        let mut valid = valid.into_iter().peekable();
        while next <= revision {
            // Skip segments that start before `next`. They have already been merged into an earlier
            // segment.
            while valid.next_if(|(first, _)| *first < next).is_some() {}
            let object = if let Some((_, object)) = valid.next_if(|(first, _)| *first == next) {
                object
            } else {
                let last = valid.peek().map_or(revision, |(first, _)| first - 1);
                match self.export_segment(client, archive, &stored, next..=last).await? {
                    Some(object) => object,
                    None => return Ok(None),
                }
            };
            if object.keys > 0 {
                keep.insert(segment(KEYS, next));
            }
            unavailable += object.unavailable;
            found += object.keys + object.unavailable + object.abandoned;
            next = next.max(object.last) + 1;
        }
        archive.sweep(KEYS, &keep).await?;
        Ok(Some((found, unavailable)))
    }

    /// Writes the first segment of a range. If the cluster lacks keys, `stored` may have their only
    /// copy, so its segments are not merged, and none is replaced by one with fewer keys.
    async fn export_segment(
        &mut self,
        client: &Client,
        archive: &mut Archive,
        stored: &BTreeMap<u64, ObjectInfo>,
        revisions: RangeInclusive<u64>,
    ) -> Result<Option<ObjectInfo>, CommandError> {
        let (first, mut last) = revisions.into_inner();
        let following = stored.range(first..).next();
        let boundary = following.map(|(at, old)| if *at == first { old.last } else { at - 1 });
        let page = loop {
            let request = ExportEvidenceKeysRequest {
                from_revision: first,
                to_revision: last,
                recorded_at: self.recorded_at,
                with_token_key: false,
            };
            let page = match client.export_evidence_keys(request).await {
                Ok(page) => page,
                Err(error) if error.code() == Code::PermissionDenied => return Ok(None),
                Err(error) => return Err(error.into()),
            };
            self.recorded_at = page.recorded_at;
            match boundary {
                Some(end) if end < last && page.unavailable + page.abandoned > 0 => last = end,
                _ => break page,
            }
        };
        let (name, keys) = (segment(KEYS, first), page.keys.len() as u64);
        let has_only_copy = |old: &&ObjectInfo| {
            if old.erased {
                // The erasure takes precedence once the operator has given up the other keys.
                page.unavailable > old.unavailable
            } else {
                old.keys > keys && page.unavailable + page.abandoned > 0
            }
        };
        if let Some(old) = stored.get(&first).filter(has_only_copy) {
            let unavailable = old.unavailable.min(page.unavailable);
            let abandoned = old.abandoned + old.unavailable - unavailable;
            let object = ObjectInfo { unavailable, abandoned, ..old.clone() };
            archive.index.objects.insert(name, object.clone());
            return Ok(Some(object));
        }
        let object = ObjectInfo {
            last: page.to_revision,
            keys,
            unavailable: page.unavailable,
            abandoned: page.abandoned,
            ..ObjectInfo::default()
        };
        if keys > 0 {
            let part = BackupPart { keys: page.keys, ..BackupPart::default() };
            archive.write(name, &part, object.clone()).await?;
        }
        Ok(Some(object))
    }
}
