//! The input of a decision: identifiers with their statements and links. Rules 2 and 3 divide them
//! into people.

use smallvec::SmallVec;

use crate::registry::PurposeId;
use crate::state::{Key, NamespaceId, Statement};
use crate::{IdentifierType, Mark, Millis, limits};

/// The index of an identifier in [`People`].
pub type Id = usize;

/// The types that the rules distinguish.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub enum Kind {
    Account = 1,
    Email = 2,
    Phone = 3,
    Device = 4,
    Custom = 5,
}

impl Kind {
    pub fn of(name: &IdentifierType) -> Self {
        match name.as_str() {
            "account" => Self::Account,
            "email" => Self::Email,
            "phone" => Self::Phone,
            "device" | "ctv" => Self::Device,
            _ => Self::Custom,
        }
    }

    /// Returns whether identifiers of this kind make a person, given whether their type is linked.
    pub fn is_personal(self, is_linked: impl FnOnce() -> bool) -> bool {
        match self {
            Self::Account | Self::Email => true,
            Self::Phone => false,
            Self::Device | Self::Custom => is_linked(),
        }
    }
}

/// The relation of an identifier to the people with whom it is linked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Part of one person.
    Personal,
    /// A number, device or custom ID, which several people can use.
    Attached,
    /// An address or account that too many people use to be anybody's.
    Crowd,
    /// Marked as shared, so that it passes nothing to its users.
    Shared,
    /// Linked to nobody.
    Placeholder,
    /// Several people, such as a workspace. It is linked to nobody, and can only deny.
    Group,
}

impl Role {
    /// Applies rule 3. `fan_out` is the largest number of accounts that an address has in one
    /// namespace, or of addresses that an account has.
    pub fn of(is_personal: bool, mark: Option<Mark>, fan_out: usize) -> Self {
        match mark {
            Some(Mark::Placeholder) => Self::Placeholder,
            Some(Mark::Shared) => Self::Shared,
            None | Some(Mark::Personal) if !is_personal => Self::Attached,
            None if fan_out > limits::CROWD => Self::Crowd,
            None | Some(Mark::Personal) => Self::Personal,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChoiceKind {
    /// From a request, a browser signal or a list.
    OptOut,
    OptIn,
    Unconfirmed,
    Bounce,
    Erasure,
}

/// The namespace of a statement, as seen from that of the check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Here,
    Parent,
    Relative,
}

/// The person who made a statement on an attached identifier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Author {
    /// The request named no person.
    Anonymous,
    /// The request named a person, who may be anyone.
    Unknown,
    /// The request named this identifier too.
    Named(Id),
    /// The request named only this account, which spoke for its owner (rule 5).
    Account(Id),
}

/// A statement of one identifier.
#[derive(Debug, Clone, Copy)]
pub struct Choice {
    pub kind: ChoiceKind,
    /// The time from which it counts, which for an opt-out is that of its last repeat.
    pub at: Millis,
    pub origin: Origin,
    pub author: Author,
    pub record: Statement,
    /// The location of the record, which no rule reads.
    pub key: Key,
}

impl Choice {
    pub fn purpose(&self) -> PurposeId {
        self.record.purpose()
    }

    /// Applies rule 1 to this opt-in and a statement that it could revoke.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        let revision = self.record.revision();
        let is_same_request =
            revision == other.record.revision() && other.at == other.record.stated_at();
        // Only the log can order two requests that arrived in the same millisecond. A kept opt-out
        // has lost its place in the log, so the narrower choice wins, as in one request.
        let is_narrower =
            other.record.is_kept() && (other.record.is_part() || other.purpose() != self.purpose());
        let arrived_later = self.at == other.at
            && self.at >= self.record.event_id().timestamp()
            && (revision > other.record.revision() || is_narrower);
        self.at > other.at || is_same_request || arrived_later
    }

    pub fn is_refusal(&self) -> bool {
        matches!(self.kind, ChoiceKind::OptOut | ChoiceKind::Erasure)
    }

    pub fn is_shared_erasure(&self) -> bool {
        self.record.is_shared_erasure()
    }

    /// Returns whether the record shows that its request named a person too.
    pub fn names_person(&self) -> bool {
        self.record.companions().is_some() && !self.record.is_anonymous()
    }

    pub fn is_from_account(&self) -> bool {
        matches!(self.author, Author::Account(_))
    }
}

/// An identifier's statements, sorted by purpose and in the same order on every node.
#[derive(Debug, Clone, Default)]
pub struct Choices {
    all: SmallVec<Choice, 1>,
    /// `false` only if there is no opt-in, so that nothing can be revoked.
    pub(super) may_revoke: bool,
}

impl std::ops::Deref for Choices {
    type Target = [Choice];

    fn deref(&self) -> &[Choice] {
        &self.all
    }
}

impl Choices {
    pub fn push(&mut self, choice: Choice) {
        let rank = |one: &Choice| (one.purpose(), one.key, one.record.selector());
        let at = self.partition_point(|one| rank(one) <= rank(&choice));
        self.all.insert(at, choice);
        self.may_revoke |= choice.kind == ChoiceKind::OptIn;
    }

    pub fn retain(&mut self, is_wanted: impl Fn(&Choice) -> bool) {
        self.all.retain(|one| is_wanted(one));
    }

    pub fn set_author(&mut self, index: usize, author: Author) {
        self.all[index].author = author;
    }

    /// Returns the statements about exactly this purpose.
    pub fn about(&self, purpose: PurposeId) -> impl Iterator<Item = &Choice> {
        let first = self.partition_point(|one| one.purpose() < purpose);
        self[first..].iter().take_while(move |one| one.purpose() == purpose)
    }
}

#[derive(Debug, Clone)]
#[expect(clippy::struct_field_names, reason = "`type` is a keyword")]
pub struct Identifier {
    pub identifier_type: IdentifierType,
    pub kind: Kind,
    pub role: Role,
    /// `false` for another spelling of an unknown identifier in a ring.
    pub is_primary: bool,
    pub choices: Choices,
    /// The identifiers with which it was named, and the namespace that did so.
    pub links: SmallVec<(Id, NamespaceId), 2>,
    /// The personal identifiers of its person in ascending order, if it is one of them.
    pub person: SmallVec<Id, 2>,
    /// Whether its person has several accounts in one namespace.
    pub is_household: bool,
}

impl Identifier {
    pub fn new(identifier_type: IdentifierType) -> Self {
        Self {
            kind: Kind::of(&identifier_type),
            identifier_type,
            role: Role::Personal,
            is_primary: false,
            choices: Choices::default(),
            links: SmallVec::new(),
            person: SmallVec::new(),
            is_household: false,
        }
    }

    pub fn is_personal(&self) -> bool {
        self.role == Role::Personal
    }

    pub fn choices_of(&self, kind: ChoiceKind) -> impl Iterator<Item = &Choice> + Clone {
        self.choices.iter().filter(move |choice| choice.kind == kind)
    }

    /// Returns whether statements pass through this identifier to its users.
    pub fn reaches_users(&self) -> bool {
        self.role == Role::Crowd || self.role == Role::Attached && self.kind != Kind::Device
    }
}

/// The identifiers that can affect a check, and the settings that limit their statements.
#[derive(Debug, Clone, Default)]
pub struct People {
    pub identifiers: Vec<Identifier>,
    /// The purposes for which a relative's opt-outs count. May be empty if there are none.
    pub family_purposes: Vec<PurposeId>,
    /// The purposes for which a device follows its users. May be empty if there is no device.
    pub gpc_purposes: Vec<PurposeId>,
}

impl std::ops::Index<Id> for People {
    type Output = Identifier;

    fn index(&self, id: Id) -> &Identifier {
        &self.identifiers[id]
    }
}

impl People {
    /// Applies rule 2, once all identifiers have their roles and links.
    pub fn find_persons(&mut self) {
        for first in 0..self.identifiers.len() {
            if !self[first].is_personal() || !self[first].person.is_empty() {
                continue;
            }
            let mut person = SmallVec::<Id, 2>::from([first]);
            let mut visited = 0;
            while let Some(&member) = person.get(visited) {
                visited += 1;
                for other in self.linked(member) {
                    if self[other].is_personal() && !person.contains(&other) {
                        person.push(other);
                    }
                }
            }
            person.sort_unstable();
            let is_household = self.has_two_accounts(&person);
            for &member in &person {
                self.identifiers[member].person.clone_from(&person);
                self.identifiers[member].is_household = is_household;
            }
        }
    }

    fn has_two_accounts(&self, person: &[Id]) -> bool {
        let members = person.iter().map(|id| &self[*id]);
        let accounts = members.filter(|one| one.kind == Kind::Account && one.is_primary);
        accounts.clone().enumerate().any(|(index, one)| {
            let mut later = accounts.clone().skip(index + 1).flat_map(|other| &other.links);
            later.any(|(_, namespace)| one.links.iter().any(|(_, own)| own == namespace))
        })
    }

    pub fn linked(&self, id: Id) -> impl Iterator<Item = Id> + Clone {
        self[id].links.iter().map(|(other, _)| *other)
    }

    /// Returns the identifiers that are attached to the person of a personal identifier.
    pub fn attached(&self, id: Id) -> SmallVec<Id, 4> {
        if self.identifiers.iter().all(Identifier::is_personal) {
            return SmallVec::new();
        }
        let linked = self[id].person.iter().flat_map(|member| self.linked(*member));
        distinct(linked.filter(|other| !self[*other].is_personal()))
    }

    /// Returns the first identifier of each person who uses an attached identifier.
    pub fn users(&self, id: Id) -> SmallVec<Id, 4> {
        distinct(self.linked(id).filter_map(|other| self[other].person.first().copied()))
    }

    /// Returns whether an identifier belongs or is attached to the person of `member`.
    pub fn is_used_by(&self, id: Id, member: Id) -> bool {
        let person = &self[member].person;
        person.contains(&id) || self.linked(id).any(|other| person.contains(&other))
    }

    pub fn choices(&self) -> impl Iterator<Item = &Choice> + Clone {
        self.identifiers.iter().flat_map(|one| one.choices.iter())
    }
}

fn distinct(ids: impl Iterator<Item = Id>) -> SmallVec<Id, 4> {
    let mut ids: SmallVec<_, _> = ids.collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}
