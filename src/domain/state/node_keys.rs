//! The public keys with which nodes sign stamps and journal checkpoints.
//!
//! Nodes generate and register their own keys, so these commands have no request ID. Registering
//! the current key again has no effect, and registering a new key retires the node's previous one.

use refrain_proto::{
    persisted::{KnownJournalKey, KnownStampKey, RuleSection},
    v1::leaf,
};

use super::State;
use super::apply::Apply;
use super::hash::{RowTag, Sum};
use super::snapshot::rule_sections;
use crate::{
    command::ReplaceKey,
    encoding::{DecodeError, Stored},
    event::{Detail, EventKind},
    ids::{Millis, Revision},
    limits,
    outcome::Reply,
    rejection::Rejection,
};

/// A node's public key and its validity interval, measured in log time or in revisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeKey<Point> {
    /// The node that owns the key.
    pub node_id: u64,
    /// The Ed25519 public key.
    pub public_key: [u8; 32],
    /// The start of the validity interval.
    pub added_at: Point,
    /// The end of the validity interval, or `None` while the key is in use.
    pub ends_at: Option<Point>,
}

/// A public key for verifying stamps. When the key is retired, `ends_at` is set to the end of a
/// grace period. Stamps signed with the key are accepted until the timestamps in the Raft log reach
/// `ends_at`.
pub type StampKey = NodeKey<Millis>;

/// A public key for verifying checkpoints. Checkpoints that were signed before the key was retired
/// remain verifiable indefinitely.
pub type JournalKey = NodeKey<Revision>;

impl<Point> NodeKey<Point> {
    /// Returns whether the node still signs with this key.
    pub fn is_in_use(&self) -> bool {
        self.ends_at.is_none()
    }
}

impl StampKey {
    /// Returns whether stamps signed with this key are accepted at time `at`.
    pub fn is_accepted(&self, at: Millis) -> bool {
        self.ends_at.is_none_or(|until| at < until)
    }
}

impl State {
    /// Returns the stamp keys in registration order, including those retired within the last two
    /// weeks.
    pub fn stamp_keys(&self) -> &[StampKey] {
        &self.stamp_keys
    }

    /// Returns the checkpoint keys in registration order, including retired ones.
    pub fn journal_keys(&self) -> &[JournalKey] {
        &self.journal_keys
    }

    /// Returns a node's current stamp key.
    pub fn stamp_key_of(&self, node_id: u64) -> Option<&StampKey> {
        in_use(&self.stamp_keys, node_id)
    }

    /// Returns a node's current checkpoint key.
    pub fn journal_key_of(&self, node_id: u64) -> Option<&JournalKey> {
        in_use(&self.journal_keys, node_id)
    }

    pub fn fold_stamp_key(&mut self, new: ReplaceKey, at: Millis) {
        let later = |time: Millis, by: u64| Millis(time.0.saturating_add(by));
        let ends_at = later(at, limits::STAMP_KEY_OVERLAP_MS);
        let keys = &mut self.stamp_keys;
        replace(keys, new, at, ends_at);
        // Retain expired keys for a while, because processing reports may still cite stamps that
        // were signed with them.
        let is_past_retention = |until| at >= later(until, limits::STAMP_KEY_RETENTION_MS);
        keys.retain(|key| !key.ends_at.is_some_and(is_past_retention));
        let ended = keys.iter().filter(|key| !key.is_accepted(at)).count();
        let mut excess = ended.saturating_sub(limits::STAMP_KEYS_KEPT);
        keys.retain(|key| {
            let evict = excess > 0 && !key.is_accepted(at);
            excess -= usize::from(evict);
            !evict
        });
    }

    pub fn fold_journal_key(&mut self, new: ReplaceKey, revision: Revision) {
        replace(&mut self.journal_keys, new, revision, revision);
    }

    pub fn hash_node_keys(&self, sum: &mut Sum) {
        for key in &self.stamp_keys {
            let parts: [&[u8]; 5] = [
                &key.node_id.to_be_bytes(),
                &key.public_key,
                &key.added_at.0.to_be_bytes(),
                &[u8::from(key.ends_at.is_some())],
                &key.ends_at.unwrap_or_default().0.to_be_bytes(),
            ];
            sum.add_row(RowTag::StampKey, &parts);
        }
        for key in &self.journal_keys {
            let parts: [&[u8]; 4] = [
                &key.node_id.to_be_bytes(),
                &key.public_key,
                &key.added_at.to_be_bytes(),
                &key.ends_at.unwrap_or_default().to_be_bytes(),
            ];
            sum.add_row(RowTag::JournalKey, &parts);
        }
    }

    pub fn node_key_sections(&self) -> impl Iterator<Item = RuleSection> + '_ {
        let stamp_keys = self.stamp_keys.iter().map(|key| KnownStampKey {
            key: encode_key(key),
            added_at_ms: key.added_at.0,
            accepted_until_ms: key.ends_at.map(|until| until.0),
        });
        let journal_keys = self.journal_keys.iter().map(|key| KnownJournalKey {
            key: encode_key(key),
            added_at: key.added_at,
            retired_at: key.ends_at.unwrap_or_default(),
        });
        rule_sections(stamp_keys, |section| &mut section.stamp_keys)
            .chain(rule_sections(journal_keys, |section| &mut section.journal_keys))
    }

    pub fn restore_node_keys(&mut self, section: &RuleSection) -> Result<(), DecodeError> {
        for row in &section.stamp_keys {
            let ends_at = row.accepted_until_ms.map(Millis);
            let key = decode_key(Stored::load(&row.key)?, Millis(row.added_at_ms), ends_at)?;
            self.stamp_keys.push(key);
        }
        for row in &section.journal_keys {
            let ends_at = Some(row.retired_at).filter(|at| *at > 0);
            let key = decode_key(Stored::load(&row.key)?, row.added_at, ends_at)?;
            self.journal_keys.push(key);
        }
        Ok(())
    }
}

impl Apply<'_> {
    pub fn replace_stamp_key(&mut self, new: ReplaceKey) -> Reply {
        let keys = &self.state.stamp_keys;
        let accepted = keys.iter().filter(|key| key.is_accepted(self.state.log_time));
        let full = (accepted.count() >= limits::MAX_STAMP_KEYS)
            .then_some("the limit of 256 valid keys has been reached");
        let changed = is_change(keys, new, full)
            .map_err(|reason| Rejection::StampKeyInvalid { why: reason })?;
        self.record_and_reply(
            changed.then(|| self.event(EventKind::StampKey, Detail::StampKey(new))),
        )
    }

    pub fn replace_journal_key(&mut self, new: ReplaceKey) -> Reply {
        let keys = &self.state.journal_keys;
        let full = (keys.len() >= limits::MAX_JOURNAL_KEYS)
            .then_some("the limit of 1,024 keys, including retired ones, has been reached");
        let changed = is_change(keys, new, full)
            .map_err(|reason| Rejection::JournalKeyInvalid { why: reason })?;
        self.record_and_reply(
            changed.then(|| self.event(EventKind::JournalKey, Detail::JournalKey(new))),
        )
    }
}

fn in_use<Point>(keys: &[NodeKey<Point>], node_id: u64) -> Option<&NodeKey<Point>> {
    keys.iter().find(|key| key.node_id == node_id && key.is_in_use())
}

/// Returns whether applying `new` would change the key table. `full` is `None` if the table has
/// room for another key. Otherwise, it contains the error message to return if `new` adds a key.
fn is_change<Point>(
    keys: &[NodeKey<Point>],
    new: ReplaceKey,
    full: Option<&'static str>,
) -> Result<bool, &'static str> {
    let Some(public_key) = new.public_key else {
        return Ok(in_use(keys, new.node_id).is_some());
    };
    match keys.iter().find(|key| key.public_key == public_key) {
        Some(known) if known.node_id == new.node_id && known.is_in_use() => Ok(false),
        Some(_) => Err("the key belongs to another node or has been retired"),
        None => full.map_or(Ok(true), Err),
    }
}

/// Retires the node's current key and adds its new one, if any.
fn replace<Point: Copy>(
    keys: &mut Vec<NodeKey<Point>>,
    new: ReplaceKey,
    at: Point,
    ends_at: Point,
) {
    let mut known = keys.iter_mut();
    if let Some(previous) = known.find(|key| key.node_id == new.node_id && key.is_in_use()) {
        previous.ends_at = Some(ends_at);
    }
    keys.extend(new.public_key.map(|public_key| NodeKey {
        node_id: new.node_id,
        public_key,
        added_at: at,
        ends_at: None,
    }));
}

fn encode_key<Point>(key: &NodeKey<Point>) -> Option<leaf::NodeKey> {
    let key = ReplaceKey { node_id: key.node_id, public_key: Some(key.public_key) };
    key.store()
}

fn decode_key<Point>(
    key: ReplaceKey,
    added_at: Point,
    ends_at: Option<Point>,
) -> Result<NodeKey<Point>, DecodeError> {
    Ok(NodeKey {
        node_id: key.node_id,
        public_key: key.public_key.ok_or(DecodeError::Damaged("a node's public key is missing"))?,
        added_at,
        ends_at,
    })
}
