//! One token's links and authored consents, and their row in a snapshot.

use bytes::Buf as _;

use super::GateRow;
use crate::decision::Kind;
use crate::state::hash::RowTag;
use crate::state::preferences::store::record::{ImportRange, Key, Packed, Statement, U48};
use crate::{IdentifierType, Revision, SubjectToken, Token, TokenRole};

const HEADER_BYTES: usize = 26;
const TIE_BYTES: usize = 24;
const CONSENT_BYTES: usize = 17 + GateRow::BYTES;

/// The identifier types that are stored as an index.
static COMMON_TYPES: [IdentifierType; 4] =
    [IdentifierType::EMAIL, IdentifierType::PHONE, IdentifierType::ACCOUNT, IdentifierType::DEVICE];

/// A token's links in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tied {
    pub is_primary: bool,
    /// The least recently named comes first.
    pub ties: Box<[Tie]>,
    /// The index in [`COMMON_TYPES`], unless there is `rare`.
    common_type: u8,
    /// The type and the consents, unless the type is common and there are none.
    rare: Option<Box<(IdentifierType, Vec<Consent>)>>,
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

impl Tied {
    pub fn new(subject: &SubjectToken) -> Self {
        let is_primary = subject.role == TokenRole::Primary;
        Self::of(subject.identifier_type.clone(), is_primary, Box::default(), Vec::new())
    }

    fn of(
        name: IdentifierType,
        is_primary: bool,
        ties: Box<[Tie]>,
        mut consents: Vec<Consent>,
    ) -> Self {
        match (0..).zip(&COMMON_TYPES).find(|(_, common)| **common == name) {
            Some((common_type, _)) if consents.is_empty() => {
                Self { is_primary, ties, common_type, rare: None }
            }
            _ => {
                consents.shrink_to_fit();
                Self { is_primary, ties, common_type: 0, rare: Some(Box::new((name, consents))) }
            }
        }
    }

    pub fn identifier_type(&self) -> &IdentifierType {
        self.rare.as_ref().map_or(&COMMON_TYPES[usize::from(self.common_type)], |rare| &rare.0)
    }

    /// Returns the consents, oldest first.
    pub fn consents(&self) -> &[Consent] {
        self.rare.as_ref().map_or(&[], |rare| &rare.1)
    }

    pub fn subject(&self, token: Token) -> SubjectToken {
        let role = if self.is_primary { TokenRole::Primary } else { TokenRole::Alternate };
        SubjectToken { role, ..SubjectToken::new(self.identifier_type().clone(), token) }
    }

    pub fn edit_ties(&mut self, edit: impl FnOnce(&mut Vec<Tie>)) {
        let mut ties = std::mem::take(&mut self.ties).into_vec();
        edit(&mut ties);
        self.ties = ties.into();
    }

    pub fn edit_consents(&mut self, edit: impl FnOnce(&mut Vec<Consent>)) {
        let (name, mut consents) = (self.identifier_type().clone(), self.consents().to_vec());
        edit(&mut consents);
        *self = Self::of(name, self.is_primary, std::mem::take(&mut self.ties), consents);
    }

    pub fn retain_consents(&mut self, is_kept: impl Fn(&Consent) -> bool) {
        self.edit_consents(|consents| consents.retain(is_kept));
    }

    /// Appends the row for a snapshot.
    pub(super) fn write(&self, key: Key, row: &mut Vec<u8>) {
        self.write_with(key, |tie| tie.stamp.get(), row);
    }

    fn write_with(&self, key: Key, stamp: impl Fn(&Tie) -> u64, row: &mut Vec<u8>) {
        let name = self.identifier_type().as_str();
        row.extend_from_slice(&key.to_bytes());
        row.extend([self.is_primary.into(), name.len().try_into().unwrap_or(u8::MAX)]);
        for count in [self.ties.len(), self.consents().len()] {
            row.extend(u16::try_from(count).unwrap_or(u16::MAX).to_be_bytes());
        }
        row.extend_from_slice(name.as_bytes());
        for tie in &self.ties {
            row.extend_from_slice(&tie.to);
            row.extend([tie.kind.map_or(0, |kind| kind as u8), tie.is_imported.into()]);
            row.extend_from_slice(&stamp(tie).to_be_bytes()[2..]);
        }
        for Consent { author, is_from_account, record } in self.consents() {
            row.extend_from_slice(author);
            row.push((*is_from_account).into());
            GateRow { key, record: Packed::Statement(*record) }.encode(row);
        }
    }

    /// Decodes and removes the first row.
    pub(super) fn read(rows: &mut &[u8]) -> Option<(Key, Self)> {
        let key = Key::from_bytes(rows.split_off(..20)?.try_into().ok()?);
        let (is_primary, name) = (rows.try_get_u8().ok()? != 0, rows.try_get_u8().ok()?);
        let counts = [rows.try_get_u16().ok()?, rows.try_get_u16().ok()?].map(usize::from);
        let name = str::from_utf8(rows.split_off(..usize::from(name))?).ok()?.parse().ok()?;
        let stored = rows.split_off(..counts[0] * TIE_BYTES)?;
        let mut ties = Vec::with_capacity(counts[0]);
        for tie in stored.as_chunks().0 {
            ties.push(Tie::from_row(tie)?);
        }
        let consent = |row: &[u8]| {
            let (&[author @ .., flag], record) = row.split_first_chunk::<17>()?;
            let record = *GateRow::decode(record)?.record.active()?;
            Some(Consent { author, is_from_account: flag != 0, record })
        };
        let consents = rows.split_off(..counts[1] * CONSENT_BYTES)?.chunks(CONSENT_BYTES);
        let consents = consents.map(consent).collect::<Option<_>>()?;
        Some((key, Self::of(name, is_primary, ties.into(), consents)))
    }

    pub(super) fn hash(&self, key: Key) -> [u8; 32] {
        let mut row = Vec::with_capacity(self.size());
        self.write_with(key, Tie::revision, &mut row);
        RowTag::Ties.hash(&[&row])
    }

    /// Returns the size of the row.
    pub(super) fn size(&self) -> usize {
        HEADER_BYTES
            + self.identifier_type().as_str().len()
            + self.ties.len() * TIE_BYTES
            + self.consents().len() * CONSENT_BYTES
    }
}
