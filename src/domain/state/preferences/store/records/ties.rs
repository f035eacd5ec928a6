//! The links from feature level 20, which connect the pairs of tokens that were named together.
//! Each end stores a *tie* to the other.

use prost::Message;
use refrain_proto::persisted::{TiedToken, UsageSection};
use smallvec::SmallVec;

use super::{GateRow, Records};
use crate::decision::Kind;
use crate::encoding::{DecodeError, Stored};
use crate::state::preferences::store::record::{ImportRange, Key, Packed, Statement, U48};
use crate::state::{hash::RowTag, snapshot::unhashed_sections};
use crate::{IdentifierType, Revision, SubjectToken, Token, TokenRole};

const TIE_BYTES: usize = 26;
const CONSENT_BYTES: usize = 17 + GateRow::BYTES;

/// A token's links in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tied {
    pub identifier_type: IdentifierType,
    pub is_primary: bool,
    /// The least recently named comes first.
    pub ties: Vec<Tie>,
    /// The oldest comes first.
    pub consents: Box<[Consent]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tie {
    pub to: [u8; 16],
    /// The kind of the other identifier, or `None` for another spelling of the same one.
    pub kind: Option<Kind>,
    /// The value of [`Self::imports`] or of [`Self::revision`].
    stamp: U48,
    is_imported: bool,
}

/// An opt-in with its author. A token's records keep only the latest opt-in of anyone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Consent {
    /// A personal identifier that the request named, or [`Self::NOBODY`].
    pub author: [u8; 16],
    /// Whether the request named the author, which is an account, instead of this token.
    pub is_from_account: bool,
    pub record: Statement,
}

impl Consent {
    pub const NOBODY: [u8; 16] = [0xff; 16];
}

impl Tie {
    pub fn requested(to: Token, kind: Option<Kind>, revision: Revision) -> Self {
        Self { to: to.bytes, kind, stamp: U48::new(revision), is_imported: false }
    }

    pub fn imported(to: Token, kind: Option<Kind>, imports: ImportRange) -> Self {
        Self { to: to.bytes, kind, stamp: U48::new(imports.0), is_imported: true }
    }

    /// Returns the revision at which a request last renewed the tie, or 0 if it is in a list.
    pub fn revision(&self) -> Revision {
        if self.is_imported { 0 } else { self.stamp.get() }
    }

    /// Returns the imports that contain a list's tie. They can change without an event.
    pub fn imports(&self) -> Option<ImportRange> {
        self.is_imported.then(|| ImportRange(self.stamp.get()))
    }

    /// Returns the other end, given the key that stores the tie.
    pub fn key(&self, from: Key) -> Key {
        Key::new(from.namespace(), Token { bytes: self.to, ..from.token() })
    }

    fn row(&self, stamp: u64) -> impl Iterator<Item = u8> + use<> {
        let flags = [self.kind.map_or(0, |kind| kind as u8), self.is_imported.into()];
        self.to.into_iter().chain(flags).chain(stamp.to_be_bytes())
    }

    fn from_row(row: &[u8]) -> Option<Self> {
        let (&[to @ .., kind, is_imported], stamp) = row.split_first_chunk::<18>()?;
        Some(Self {
            to,
            kind: if kind == 0 { None } else { Some(i32::from(kind).try_into().ok()?) },
            stamp: U48::new(u64::from_be_bytes(stamp.try_into().ok()?)),
            is_imported: is_imported != 0,
        })
    }
}

impl Tied {
    pub fn new(subject: &SubjectToken) -> Self {
        Self {
            identifier_type: subject.identifier_type.clone(),
            is_primary: subject.role == TokenRole::Primary,
            ties: Vec::new(),
            consents: Box::default(),
        }
    }

    pub fn subject(&self, token: Token) -> SubjectToken {
        let role = if self.is_primary { TokenRole::Primary } else { TokenRole::Alternate };
        SubjectToken { role, ..SubjectToken::new(self.identifier_type.clone(), token) }
    }

    pub fn retain_consents(&mut self, is_kept: impl Fn(&Consent) -> bool) {
        self.consents = self.consents.iter().copied().filter(is_kept).collect();
    }

    fn row(&self, key: Key, stamp: impl Fn(&Tie) -> u64) -> TiedToken {
        let mut consents = Vec::new();
        for Consent { author, is_from_account, record } in &self.consents {
            consents.extend(author);
            consents.push((*is_from_account).into());
            GateRow { key, record: Packed::Statement(*record) }.encode(&mut consents);
        }
        TiedToken {
            key: key.to_bytes().to_vec().into(),
            identifier_type: self.identifier_type.store(),
            is_primary: self.is_primary,
            ties: self.ties.iter().flat_map(|tie| tie.row(stamp(tie))).collect(),
            consents: consents.into(),
        }
    }

    fn from_row(row: &TiedToken) -> Option<(Key, Self)> {
        let consent = |row: &[u8]| {
            let (&[author @ .., flag], record) = row.split_first_chunk::<17>()?;
            let record = *GateRow::decode(record)?.record.active()?;
            Some(Consent { author, is_from_account: flag != 0, record })
        };
        let tied = Self {
            identifier_type: Stored::load(&row.identifier_type).ok()?,
            is_primary: row.is_primary,
            ties: row.ties.chunks(TIE_BYTES).map(Tie::from_row).collect::<Option<_>>()?,
            consents: row.consents.chunks(CONSENT_BYTES).map(consent).collect::<Option<_>>()?,
        };
        Some((Key::from_bytes(row.key[..].try_into().ok()?), tied))
    }

    fn hash(&self, key: Key) -> [u8; 32] {
        RowTag::Ties.hash(&[&self.row(key, Tie::revision).encode_to_vec()])
    }

    fn size(&self) -> u64 {
        (40 + self.ties.len() * TIE_BYTES + self.consents.len() * CONSENT_BYTES) as u64
    }
}

impl Records {
    pub fn tied(&self, key: &Key) -> Option<&Tied> {
        self.token_shard(key.token()).tied.get(key)
    }

    /// Returns a token's links in each partition that has any, ordered by partition.
    pub fn ties_of(&self, token: Token) -> SmallVec<(Key, &Tied), 2> {
        let all = self.token_shard(token).tied.of_token(token);
        let mut all: SmallVec<_, _> = all.map(|(key, tied)| (*key, tied)).collect();
        all.sort_unstable_by_key(|(key, _)| key.namespace());
        all
    }

    pub fn all_tied(&self) -> impl Iterator<Item = (&Key, &Tied)> {
        self.shards.iter().flat_map(|shard| shard.tied.iter())
    }

    /// Changes a token's links, if it has any. The caller must also change their other ends.
    pub fn update_tied(&mut self, key: Key, change: impl FnOnce(&mut Tied)) {
        if let Some(mut tied) = self.tied(&key).cloned() {
            change(&mut tied);
            self.set_tied(key, tied);
        }
    }

    pub fn set_tied(&mut self, key: Key, mut tied: Tied) {
        let is_used = !(tied.ties.is_empty() && tied.consents.is_empty());
        if self.tied(&key) == is_used.then_some(&tied) {
            return;
        }
        tied.ties.shrink_to_fit();
        let (size, hash) = (tied.size(), tied.hash(key));
        let shard = self.shard_mut(&key);
        let before = if is_used { shard.tied.insert(key, tied) } else { shard.tied.remove(&key) };
        shard.tied_bytes += size * u64::from(is_used);
        shard.tied_bytes -= before.as_ref().map_or(0, Tied::size);
        self.update_occupancy(key.namespace(), before.is_some(), is_used);
        if let Some(sum) = &mut self.sum {
            if is_used {
                sum.add(hash);
            }
            if let Some(before) = before {
                sum.sub(before.hash(key));
            }
        }
    }

    /// Removes both ends of a token's selected ties.
    pub fn untie(&mut self, key: Key, is_removed: impl Fn(&Tie) -> bool) {
        let mut removed = Vec::new();
        self.update_tied(key, |tied| {
            removed.extend(tied.ties.extract_if(.., |tie| is_removed(tie)));
        });
        for tie in removed {
            self.update_tied(tie.key(key), |other| {
                other.ties.retain(|back| back.to != key.token().bytes);
            });
        }
    }

    pub fn tie_sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let rows = self.all_tied().map(|(key, tied)| tied.row(*key, |tie| tie.stamp.get()));
        unhashed_sections(rows, |section| &mut section.ties)
    }

    /// Restores rows from a snapshot. Missing rows are detected later by the state hash.
    pub fn restore_ties(&mut self, rows: &[TiedToken]) -> Result<(), DecodeError> {
        for row in rows {
            let (key, tied) =
                Tied::from_row(row).ok_or(DecodeError::Damaged("a row of links is malformed"))?;
            if self.tied(&key).is_some() {
                return Err(DecodeError::Damaged("a token has two rows of links"));
            }
            self.set_tied(key, tied);
        }
        Ok(())
    }
}
