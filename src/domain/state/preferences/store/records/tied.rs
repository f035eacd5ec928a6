//! One token's links and authored consents, and their row in a snapshot.

use bytes::Buf as _;
use smallvec::SmallVec;

use super::GateRow;
use crate::decision::Kind;
use crate::state::hash::RowTag;
use crate::state::preferences::store::record::{ImportRange, Key, Packed, Statement, U48};
use crate::{IdentifierType, Revision, SubjectToken, Token, TokenRole};

const HEADER_BYTES: usize = 26;
const TIE_BYTES: usize = 24;
const CONSENT_BYTES: usize = 17 + GateRow::BYTES;

/// A token's links in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tied<'a> {
    pub identifier_type: &'a IdentifierType,
    pub is_primary: bool,
    /// The least recently named comes first.
    pub ties: &'a [Tie],
    /// The oldest comes first.
    pub consents: &'a [Consent],
}

/// A [`Tied`] that can be changed.
#[derive(Debug, Clone)]
pub struct OwnedTied {
    identifier_type: IdentifierType,
    is_primary: bool,
    pub ties: SmallVec<Tie, 4>,
    pub consents: Vec<Consent>,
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

    fn from_row(row: &[u8; TIE_BYTES]) -> Option<Self> {
        let (&[to @ .., kind, is_imported], mut stamp) = row.split_first_chunk::<18>()?;
        Some(Self {
            to,
            kind: if kind == 0 { None } else { Some(i32::from(kind).try_into().ok()?) },
            stamp: U48::new(stamp.get_uint(6)),
            is_imported: is_imported != 0,
        })
    }
}

impl OwnedTied {
    pub fn new(subject: &SubjectToken) -> Self {
        Self {
            identifier_type: subject.identifier_type.clone(),
            is_primary: subject.role == TokenRole::Primary,
            ties: SmallVec::new(),
            consents: Vec::new(),
        }
    }

    pub fn view(&self) -> Tied<'_> {
        let Self { identifier_type, is_primary, ties, consents } = self;
        Tied { identifier_type, is_primary: *is_primary, ties, consents }
    }

    /// Decodes and removes the first row.
    pub(super) fn read(rows: &mut &[u8]) -> Option<(Key, Self)> {
        let key = Key::from_bytes(rows.split_off(..20)?.try_into().ok()?);
        let (is_primary, name) = (rows.try_get_u8().ok()? != 0, rows.try_get_u8().ok()?);
        let counts = [rows.try_get_u16().ok()?, rows.try_get_u16().ok()?].map(usize::from);
        let name = str::from_utf8(rows.split_off(..usize::from(name))?).ok()?;
        let mut ties = SmallVec::new();
        for tie in rows.split_off(..counts[0] * TIE_BYTES)?.as_chunks().0 {
            ties.push(Tie::from_row(tie)?);
        }
        let consent = |row: &[u8]| {
            let (&[author @ .., flag], record) = row.split_first_chunk::<17>()?;
            let record = *GateRow::decode(record)?.record.active()?;
            Some(Consent { author, is_from_account: flag != 0, record })
        };
        let consents = rows.split_off(..counts[1] * CONSENT_BYTES)?.chunks(CONSENT_BYTES);
        let consents = consents.map(consent).collect::<Option<_>>()?;
        Some((key, Self { identifier_type: name.parse().ok()?, is_primary, ties, consents }))
    }
}

impl From<Tied<'_>> for OwnedTied {
    fn from(Tied { identifier_type, is_primary, ties, consents }: Tied<'_>) -> Self {
        let identifier_type = identifier_type.clone();
        Self { identifier_type, is_primary, ties: ties.into(), consents: consents.into() }
    }
}

impl Tied<'_> {
    pub fn subject(&self, token: Token) -> SubjectToken {
        let role = if self.is_primary { TokenRole::Primary } else { TokenRole::Alternate };
        SubjectToken { role, ..SubjectToken::new(self.identifier_type.clone(), token) }
    }

    /// Appends the row for a snapshot.
    pub(super) fn write(&self, key: Key, row: &mut Vec<u8>) {
        self.write_with(key, |tie| tie.stamp.get(), row);
    }

    fn write_with(&self, key: Key, stamp: impl Fn(&Tie) -> u64, row: &mut Vec<u8>) {
        let name = self.identifier_type.as_str();
        row.extend_from_slice(&key.to_bytes());
        row.extend([self.is_primary.into(), name.len().try_into().unwrap_or(u8::MAX)]);
        for count in [self.ties.len(), self.consents.len()] {
            row.extend(u16::try_from(count).unwrap_or(u16::MAX).to_be_bytes());
        }
        row.extend_from_slice(name.as_bytes());
        for tie in self.ties {
            row.extend_from_slice(&tie.to);
            row.extend([tie.kind.map_or(0, |kind| kind as u8), tie.is_imported.into()]);
            row.extend_from_slice(&stamp(tie).to_be_bytes()[2..]);
        }
        for Consent { author, is_from_account, record } in self.consents {
            row.extend_from_slice(author);
            row.push((*is_from_account).into());
            GateRow { key, record: Packed::Statement(*record) }.encode(row);
        }
    }

    pub(super) fn hash(&self, key: Key) -> [u8; 32] {
        let mut row = Vec::with_capacity(self.size());
        self.write_with(key, Tie::revision, &mut row);
        RowTag::Ties.hash(&[&row])
    }

    /// Returns the size of the row.
    pub(super) fn size(&self) -> usize {
        HEADER_BYTES
            + self.identifier_type.as_str().len()
            + self.ties.len() * TIE_BYTES
            + self.consents.len() * CONSENT_BYTES
    }
}
