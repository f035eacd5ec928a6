//! The kinds of identifiers that an opt-in named beside the one that stores it.

use super::{Statement, StatementKind, U48, statement::REVISION_BITS};
use crate::{IdentifierType, SubjectToken};

/// A set of the kinds of identifiers that tell people apart. Numbers and devices do not, because
/// people share and replace them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Companions(u64);

/// Distinguishes an empty set from the missing one of an opt-in from before feature level 19.
const RECORDED: u64 = 8;

impl Companions {
    pub const NONE: Self = Self(0);
    pub const ACCOUNT: Self = Self(1);
    pub const EMAIL: Self = Self(2);
    const CUSTOM: Self = Self(4);
    pub const ALL: Self = Self(7);
    /// The value of a kept opt-out that is not anonymous.
    pub const KEPT: Self = Self(6);

    /// Returns the kind of one identifier, whose tokens can have the types of its aliases.
    pub fn of(identifier: &[SubjectToken]) -> Self {
        let types = || identifier.iter().map(|one| &one.identifier_type);
        let is_anonymous = |name: &IdentifierType| {
            name.is_device() || [IdentifierType::PHONE, IdentifierType::PLACEHOLDER].contains(name)
        };
        if types().any(|name| *name == IdentifierType::ACCOUNT) {
            Self::ACCOUNT
        } else if types().any(|name| *name == IdentifierType::EMAIL) {
            Self::EMAIL
        } else if types().any(is_anonymous) {
            Self::NONE
        } else {
            Self::CUSTOM
        }
    }

    /// Returns the kinds of all identifiers among `tokens`, except the one of `own`.
    pub fn beside(tokens: &[SubjectToken], own: &SubjectToken) -> Self {
        SubjectToken::identifiers(tokens)
            .filter(|identifier| identifier.iter().all(|one| one.token != own.token))
            .map(Self::of)
            .fold(Self::NONE, Self::union)
    }

    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl Statement {
    /// Returns the companions of an opt-in from feature level 19, or of an opt-out from level 20.
    /// For an opt-out, an empty set means that it is anonymous.
    pub fn companions(&self) -> Option<Companions> {
        let bits = self.revision.get() >> REVISION_BITS;
        (bits & RECORDED != 0).then_some(Companions(bits & !RECORDED))
    }

    /// Returns whether the statement's request is known to have named no other person.
    pub fn is_anonymous(&self) -> bool {
        self.companions() == Some(Companions::NONE)
    }

    /// Returns whether this is the erasure of an identifier that several people used.
    pub fn is_shared_erasure(&self) -> bool {
        self.kind == StatementKind::Erasure && self.companions().is_some()
    }

    /// Returns whether an opt-in's request also named an account.
    pub fn named_account(&self) -> bool {
        self.companions().is_some_and(|named| named.intersects(Companions::ACCOUNT))
    }

    /// Replaces the revision, and keeps the companions.
    #[must_use]
    pub fn with_revision(self, revision: u64) -> Self {
        Self { revision: U48::new(self.revision.get() - self.revision() + revision), ..self }
    }

    pub fn set_companions(&mut self, companions: Companions) {
        self.revision = U48::new((RECORDED | companions.0) << REVISION_BITS | self.revision());
    }
}
