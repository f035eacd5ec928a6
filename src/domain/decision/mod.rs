//! The decision rules of `docs/design/decisions.md`, as a pure function.
//!
//! [`Check::decide`] reads only statements, links and settings. Checks, explanations, audits,
//! exports, gates and events all call it, with the [`People`] that they have gathered.

mod denials;
mod people;

pub use denials::Denial;
pub use people::{Author, Choice, ChoiceKind, Id, Identifier, Kind, Origin, People, Role};

use crate::registry::PurposeId;
use crate::{EventId, IdentifierType, Millis, Region, Registry};
use denials::Question;

/// Some of a person's regions. [`Region::STRICTEST`] stands for an unknown one.
pub type Regions = smallvec::SmallVec<Region, 2>;

/// Some identifiers that are checked together.
#[derive(Clone, Copy)]
pub struct Check<'a> {
    pub people: &'a People,
    pub named: &'a [Id],
    pub registry: &'a Registry,
    /// The time against which consents expire.
    pub now: Millis,
}

/// The result of a check, with the identifier that caused it.
#[derive(Debug, Clone, Copy)]
pub enum Finding<'a> {
    Denied(Denial<'a>),
    Unconfirmed(Id, &'a Choice),
    DefaultDeny(Id),
    Overridden(Id, EventId),
    OptedIn(Id, &'a Choice),
    DefaultAllow,
}

impl Finding<'_> {
    pub fn denies(self) -> bool {
        match self {
            Self::Denied(_) | Self::Unconfirmed(..) | Self::DefaultDeny(_) => true,
            Self::Overridden(..) | Self::OptedIn(..) | Self::DefaultAllow => false,
        }
    }
}

impl<'a> Check<'a> {
    /// Decides a purpose that is not essential. `denying` returns the person's regions in which the
    /// default is DENY, and `suspended_by` the override that suspends a denial.
    pub fn decide(
        self,
        purpose: PurposeId,
        denying: &dyn Fn() -> Regions,
        suspended_by: &dyn Fn(&Denial<'_>) -> Option<EventId>,
    ) -> Finding<'a> {
        let mut overridden = Vec::new();
        let mut weightiest_of = |mut denials: Vec<Denial<'a>>| {
            denials.retain(|denial| {
                let suspended = suspended_by(denial);
                overridden.extend(suspended.map(|id| (denial.denied, id)));
                suspended.is_none()
            });
            Self::weightiest(denials)
        };
        let mut found = weightiest_of(self.direct_denials(purpose));
        if found.is_none_or(|one| matches!(one.choice.kind, ChoiceKind::Bounce | ChoiceKind::OptIn))
        {
            let of_part = weightiest_of(self.denials_of_descendants(purpose));
            found = Self::weightiest(of_part.into_iter().chain(found));
        }
        if let Some(denial) = found {
            return Finding::Denied(denial);
        }

        // An override gives no consent, and the opt-out has ended any earlier one.
        let is_overridden = |id: Id| overridden.iter().any(|(denied, _)| *denied == id);
        let consent = |id: Id, denying: &[Region]| {
            if is_overridden(id) { None } else { self.consent(id, purpose, denying) }
        };
        let denying = denying();
        let is_required = !denying.is_empty();
        let has_only_groups = self.named.iter().all(|id| self.is_group(*id));
        let mut lacking = self.named.first().copied().filter(|_| is_required && has_only_groups);
        let mut opted_in: Option<(Id, &Choice)> = None;
        for id in self.identifiers(purpose) {
            if let Some(own) = consent(id, &denying) {
                if opted_in.is_none_or(|(_, found)| found.record.recency() < own.record.recency()) {
                    opted_in = Some((id, own));
                }
                continue;
            }
            let mut unconfirmed = self.people[id].choices_of(ChoiceKind::Unconfirmed);
            let unconfirmed = unconfirmed.find(|one| self.registry.covers(one.purpose(), purpose));
            if let Some(unconfirmed) = unconfirmed
                && consent(id, &[]).is_none()
                && (is_overridden(id)
                    || !self.is_covered_by_addresses(id, purpose, &|id| consent(id, &[])))
            {
                return Finding::Unconfirmed(id, unconfirmed);
            }
            if is_required
                && (is_overridden(id) || !self.is_covered(id, purpose, &|id| consent(id, &denying)))
            {
                lacking = lacking.or(Some(id));
            }
        }
        match (lacking, overridden.first(), opted_in) {
            (Some(id), ..) => Finding::DefaultDeny(id),
            (None, Some(&(id, by)), _) => Finding::Overridden(id, by),
            (None, None, Some((id, opt_in))) => Finding::OptedIn(id, opt_in),
            (None, None, None) => Finding::DefaultAllow,
        }
    }

    /// Returns all statements that deny a purpose, ignoring overrides.
    pub fn denials(self, purpose: PurposeId) -> Vec<Denial<'a>> {
        let mut denials = self.direct_denials(purpose);
        denials.append(&mut self.denials_of_descendants(purpose));
        denials
    }

    /// Like [`Self::denials`], but ignores the purpose's descendants.
    pub fn direct_denials(self, purpose: PurposeId) -> Vec<Denial<'a>> {
        let mut denials = Vec::new();
        for &source in [purpose].iter().chain(self.registry.also_denied_by(purpose)) {
            let may_deny =
                |one: &Choice| !(one.kind == ChoiceKind::OptIn && self.is_valid(one, source));
            let question = Question { check: self, purpose, source };
            let mut all = 0..self.people.identifiers.len();
            if all.any(|id| question.covering(id, source).any(may_deny)) {
                question.answer(&mut denials);
            }
        }
        denials
    }

    /// A service that checks `marketing` might go on to send a text, so an opt-out of texts counts.
    fn denials_of_descendants(self, purpose: PurposeId) -> Vec<Denial<'a>> {
        let Self { people, registry, .. } = self;
        if people.choices().all(|choice| choice.kind == ChoiceKind::OptIn) {
            return Vec::new();
        }
        // Any other purpose has the same answer as its parent.
        let mut parts: Vec<_> = people
            .choices()
            .map(Choice::purpose)
            .chain(people.family_purposes.iter().chain(&people.gpc_purposes).copied())
            .chain(registry.with_own_rules())
            .filter(|part| registry.is_descendant(*part, purpose) && !registry.is_essential(*part))
            .collect();
        parts.sort_unstable();
        parts.dedup();
        let denials = parts.into_iter().flat_map(|part| self.direct_denials(part));
        denials.filter(|denial| denial.choice.kind != ChoiceKind::OptIn).collect()
    }

    /// Returns the denial to report: the newest wish, or else an account's ended consent, or else a
    /// bounce. Among equals, it is one that the denied identifier has itself.
    pub fn weightiest(denials: impl IntoIterator<Item = Denial<'a>>) -> Option<Denial<'a>> {
        denials.into_iter().max_by_key(|Denial { choice, holder, denied, purpose, .. }| {
            let is_own =
                holder == denied && choice.origin == Origin::Here && !choice.record.is_notice();
            let is_exact = choice.purpose() == *purpose;
            (
                choice.kind != ChoiceKind::Bounce,
                !choice.is_from_account(),
                choice.at,
                is_own,
                is_exact,
                choice.record.revision(),
            )
        })
    }

    /// Returns an identifier's newest valid opt-in. In each region whose default is DENY, an opt-in
    /// to an ancestor must [cover](Registry::covered_since) the purpose.
    pub fn consent(self, id: Id, purpose: PurposeId, denying: &[Region]) -> Option<&'a Choice> {
        let opt_ins = self.people[id].choices_of(ChoiceKind::OptIn);
        let valid = opt_ins
            .filter(|one| self.is_own_consent(id, one, purpose) && self.is_valid(one, purpose));
        let covering = valid.filter(|opt_in| {
            let is_newer = |(revision, at)| opt_in.record.revision() > revision && opt_in.at >= at;
            denying.iter().all(|region| {
                self.registry
                    .covered_since(opt_in.purpose(), purpose, *region)
                    .is_some_and(is_newer)
            })
        });
        covering.max_by_key(|one| one.record.recency())
    }

    /// Rule 6: whether another identifier's consent counts for one that has none.
    fn is_covered(
        self,
        id: Id,
        purpose: PurposeId,
        consent: &dyn Fn(Id) -> Option<&'a Choice>,
    ) -> bool {
        if self.addresses(purpose).next().is_some() {
            return self.is_covered_by_addresses(id, purpose, consent);
        }
        let people = self.people;
        let mut accounts = self.persons().filter(|one| people[*one].kind == Kind::Account);
        matches!(people[id].kind, Kind::Email | Kind::Phone)
            && accounts.any(|account| people.is_used_by(id, account) && consent(account).is_some())
    }

    fn is_covered_by_addresses(
        self,
        id: Id,
        purpose: PurposeId,
        consent: &dyn Fn(Id) -> Option<&'a Choice>,
    ) -> bool {
        let is_owner = |one: Id| matches!(self.people[one].kind, Kind::Account | Kind::Email);
        let has_own = self.identifiers(purpose).any(|one| is_owner(one) && consent(one).is_some());
        let covers = |address: Id| {
            let mut opt_ins = self.people[address].choices_of(ChoiceKind::OptIn).filter(|one| {
                self.is_own_consent(address, one, purpose) && self.is_valid(one, purpose)
            });
            consent(address).is_some()
                && opt_ins.any(|opt_in| {
                    self.speaks_for(address, opt_in, id)
                        || has_own && !self.is_for_other_account(address, opt_in, id)
                })
        };
        self.addresses(purpose).next().is_some() && self.addresses(purpose).all(covers)
    }

    /// Returns whether a recipient's opt-in was made by the person of the identifier `other`.
    fn speaks_for(self, recipient: Id, opt_in: &Choice, other: Id) -> bool {
        let people = self.people;
        let is_in_check = |id: Id| self.persons().any(|named| people[named].person.contains(&id));
        if self.is_for_other_account(recipient, opt_in, other) {
            return false;
        }
        if people[recipient].is_personal() || self.persons().next().is_none() {
            return true;
        }
        match opt_in.author {
            Author::Named(author) | Author::Account(author) => {
                is_in_check(author)
                    && (!people[author].is_household || self.named.contains(&author))
            }
            Author::Anonymous => {
                let is_only_user = |user: Id| is_in_check(user) && !people[user].is_household;
                people[recipient].role == Role::Attached
                    && people.users(recipient).into_iter().all(is_only_user)
            }
            Author::Unknown => false,
        }
    }

    /// An account has the opt-ins that named it, so a recipient's can only add somebody else's.
    fn is_for_other_account(self, recipient: Id, opt_in: &Choice, id: Id) -> bool {
        let is_account = |id: Id| self.people[id].kind == Kind::Account;
        is_account(id)
            && (is_account(recipient) || opt_in.is_from_account() || opt_in.record.named_account())
    }

    /// Returns whether an opt-in is a consent of its holder, and does not merely revoke opt-outs.
    fn is_own_consent(self, id: Id, opt_in: &Choice, purpose: PurposeId) -> bool {
        opt_in.origin == Origin::Here && (!opt_in.is_from_account() || self.is_address(id, purpose))
    }

    /// Returns whether an opt-in covers a purpose, is unexpired and has the current consent texts.
    pub fn is_valid(self, opt_in: &Choice, purpose: PurposeId) -> bool {
        !self.has_expired(opt_in) && self.has_current_texts(opt_in, purpose)
    }

    /// Returns whether an opt-in covers a purpose, and has the current consent texts.
    fn has_current_texts(self, opt_in: &Choice, purpose: PurposeId) -> bool {
        for step in self.registry.path(purpose) {
            if self.registry.outdates(step, opt_in.record.revision()) {
                return false;
            }
            if step == opt_in.purpose() {
                return true;
            }
        }
        false
    }

    pub fn has_expired(self, choice: &Choice) -> bool {
        choice.record.valid_until().is_some_and(|end| end <= self.now)
    }

    pub fn is_within_any(self, purpose: PurposeId, listed: &[PurposeId]) -> bool {
        self.registry.path(purpose).any(|step| listed.contains(&step))
    }

    /// Returns the named identifiers, without groups, and without the declared placeholders beside
    /// a real address.
    pub fn identifiers(self, purpose: PurposeId) -> impl Iterator<Item = Id> + Clone {
        let is_declared = move |id: Id| {
            self.people[id].role == Role::Placeholder
                && self.people[id].identifier_type != IdentifierType::PLACEHOLDER
        };
        let members = move || self.named.iter().copied().filter(move |id| !self.is_group(*id));
        let has_address =
            move || members().any(|id| self.is_address(id, purpose) && !is_declared(id));
        members().filter(move |id| !(is_declared(*id) && has_address()))
    }

    pub fn is_group(self, id: Id) -> bool {
        self.people[id].role == Role::Group
    }

    fn persons(self) -> impl Iterator<Item = Id> + Clone {
        self.named.iter().copied().filter(move |id| self.people[*id].is_personal())
    }

    /// Returns whether an identifier is of the type that receives a purpose's messages.
    pub fn is_address(self, id: Id, purpose: PurposeId) -> bool {
        self.registry.deciding_type(purpose) == Some(&self.people[id].identifier_type)
    }

    fn addresses(self, purpose: PurposeId) -> impl Iterator<Item = Id> + Clone {
        self.identifiers(purpose).filter(move |id| self.is_address(*id, purpose))
    }

    /// Returns the addresses, or else the personal identifiers, or else all.
    pub fn recipients(self, purpose: PurposeId) -> impl Iterator<Item = Id> {
        self.recipients_by(purpose, Identifier::is_personal)
    }

    /// Like [`Self::recipients`], with another test for a personal identifier.
    pub fn recipients_by(
        self,
        purpose: PurposeId,
        is_personal: impl Fn(&Identifier) -> bool + Copy,
    ) -> impl Iterator<Item = Id> {
        let rank = move |id: Id| {
            if self.is_address(id, purpose) { 2 } else { u8::from(is_personal(&self.people[id])) }
        };
        let best = self.identifiers(purpose).map(rank).max();
        self.identifiers(purpose).filter(move |id| Some(rank(*id)) == best)
    }
}
