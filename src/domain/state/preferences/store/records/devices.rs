//! The attachments between devices and their owners, stored in both directions.

use refrain_proto::persisted::UsageSection;

use super::Records;
use crate::state::preferences::store::record::Key;
use crate::state::{hash::RowTag, snapshot::batches};
use crate::{IdentifierType, SubjectToken, Token, TokenRole, encoding::DecodeError, limits};

const ROW_BYTES: usize = 37;

#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
enum Kind {
    Owner = 1,
    Device = 2,
    DeviceAlternate = 3,
    Ctv = 4,
    CtvAlternate = 5,
}

/// The other end of an attachment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attached {
    token: [u8; 16],
    kind: Kind,
}

impl Attached {
    fn owner(key: Key) -> Self {
        Self { token: key.token().bytes, kind: Kind::Owner }
    }

    fn device(subject: &SubjectToken) -> Self {
        let is_ctv = subject.identifier_type == IdentifierType::CTV;
        let kind = match (is_ctv, subject.role == TokenRole::Primary) {
            (false, true) => Kind::Device,
            (false, false) => Kind::DeviceAlternate,
            (true, true) => Kind::Ctv,
            (true, false) => Kind::CtvAlternate,
        };
        Self { token: subject.token.bytes, kind }
    }

    pub fn is_owner(self) -> bool {
        self.kind == Kind::Owner
    }

    /// Returns the token, given the key that stores it. The type of an owner is unknown.
    pub fn subject(self, from: Key) -> SubjectToken {
        let (name, role) = match self.kind {
            Kind::Owner => (IdentifierType::NONE, TokenRole::Primary),
            Kind::Device => (IdentifierType::DEVICE, TokenRole::Primary),
            Kind::DeviceAlternate => (IdentifierType::DEVICE, TokenRole::Alternate),
            Kind::Ctv => (IdentifierType::CTV, TokenRole::Primary),
            Kind::CtvAlternate => (IdentifierType::CTV, TokenRole::Alternate),
        };
        SubjectToken { role, ..SubjectToken::new(name, self.key(from).token()) }
    }

    fn key(self, from: Key) -> Key {
        Key::new(from.namespace(), Token { bytes: self.token, ..from.token() })
    }

    /// Returns the number of such ends that one token can have.
    fn limit(self) -> usize {
        if self.is_owner() { limits::MAX_DEVICE_OWNERS } else { limits::MAX_DEVICE_TOKENS }
    }
}

/// Returns both directions of an attachment.
fn directions(owner: Key, device: &SubjectToken) -> [(Key, Attached); 2] {
    let to_device = Attached::device(device);
    [(owner, to_device), (to_device.key(owner), Attached::owner(owner))]
}

fn row(key: Key, end: Attached) -> Vec<u8> {
    [&key.to_bytes()[..], &end.token, &[end.kind as u8]].concat()
}

fn hash(key: Key, ends: &[Attached]) -> [u8; 32] {
    let rows: Vec<u8> = ends.iter().flat_map(|end| row(key, *end)).collect();
    RowTag::Devices.hash(&[&rows])
}

impl Records {
    /// Returns a token's attachments in each partition that has any, in arbitrary order.
    pub fn attachments(&self, token: Token) -> impl Iterator<Item = (Key, &[Attached])> {
        let all = self.token_shard(token).devices.of_token(token);
        all.map(|(key, ends)| (*key, &ends[..]))
    }

    /// Returns the token with its type and role, if it is an attached device. Only its owners store
    /// them.
    pub fn attached_device(&self, token: Token) -> Option<SubjectToken> {
        let (key, ends) = self.attachments(token).min_by_key(|(key, _)| *key)?;
        let owner = ends.iter().find(|end| end.is_owner())?.subject(key).token;
        let owner = Key::new(key.namespace(), owner);
        Some(self.ends(owner).iter().find(|end| end.token == token.bytes)?.subject(owner))
    }

    /// Returns the ends of a key's attachments, starting with the least recently named.
    fn ends(&self, key: Key) -> &[Attached] {
        self.token_shard(key.token()).devices.get(&key).map_or(&[], |ends| ends)
    }

    /// Returns whether a device is attached, and in no danger of making room for newer ones.
    pub fn is_recently_attached(&self, owner: Key, device: &SubjectToken) -> bool {
        directions(owner, device).into_iter().all(|(key, end)| {
            self.ends(key).iter().rev().take(end.limit() / 2).any(|one| one.token == end.token)
        })
    }

    /// Attaches a device or renews its attachment. At a limit, the oldest attachment makes room.
    pub fn attach(&mut self, owner: Key, device: &SubjectToken) {
        for (key, end) in directions(owner, device) {
            let mut ends = self.ends(key).to_vec();
            ends.retain(|one| one.token != end.token);
            ends.push(end);
            if ends.len() > end.limit() {
                self.remove_end(ends.remove(0).key(key), key);
            }
            self.set_ends(key, ends);
        }
    }

    /// Removes all attachments of a key.
    pub fn detach(&mut self, key: Key) {
        for end in self.ends(key).to_vec() {
            self.remove_end(end.key(key), key);
        }
        self.set_ends(key, Vec::new());
    }

    fn remove_end(&mut self, key: Key, removed: Key) {
        let mut ends = self.ends(key).to_vec();
        ends.retain(|end| end.key(key) != removed);
        self.set_ends(key, ends);
    }

    fn set_ends(&mut self, key: Key, ends: Vec<Attached>) {
        if self.ends(key) == ends {
            return;
        }
        let added = (!ends.is_empty()).then(|| hash(key, &ends));
        let shard = self.shard_mut(&key);
        shard.attachment_count += ends.len() as u64;
        let before = if ends.is_empty() {
            shard.devices.remove(&key)
        } else {
            shard.devices.insert(key, ends.into())
        };
        shard.attachment_count -= before.as_ref().map_or(0, |ends| ends.len() as u64);
        self.update_occupancy(key.namespace(), before.is_some(), added.is_some());
        if let Some(sum) = &mut self.sum {
            if let Some(added) = added {
                sum.add(added);
            }
            if let Some(before) = before {
                sum.sub(hash(key, &before));
            }
        }
    }

    pub fn device_sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let all = self.shards.iter().flat_map(|shard| shard.devices.iter());
        let rows = all.flat_map(|(key, ends)| ends.iter().map(|end| row(*key, *end)));
        batches(rows, Vec::len)
            .map(|rows| UsageSection { devices: rows.concat().into(), ..UsageSection::default() })
    }

    /// Restores rows from a snapshot. Missing rows are detected later by the state hash.
    pub fn restore_devices(&mut self, rows: &[u8]) -> Result<(), DecodeError> {
        let restored = rows.chunks(ROW_BYTES).try_for_each(|row| {
            let (key, end) = row.split_first_chunk()?;
            let &[token @ .., kind] = <&[u8; 17]>::try_from(end).ok()?;
            let key = Key::from_bytes(*key);
            let end = Attached { token, kind: i32::from(kind).try_into().ok()? };
            let ends = [self.ends(key), &[end]].concat();
            (ends.len() <= limits::MAX_DEVICE_TOKENS).then(|| self.set_ends(key, ends))
        });
        restored.ok_or(DecodeError::Damaged("a device row is malformed"))
    }
}
