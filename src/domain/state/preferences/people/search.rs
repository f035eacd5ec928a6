//! Builds a [`Web`] from the stored records, pointers and links.

use smallvec::SmallVec;

use super::web::{Notice, Spelling, Trust, Web};
use crate::decision::{Author, Choice, ChoiceKind, Id, Identifier, Kind, Origin, People, Role};
use crate::registry::PurposeId;
use crate::state::preferences::store::record::{PointerKind, Record, StatementKind};
use crate::state::preferences::store::records::{Consent, SubjectRecords};
use crate::state::preferences::{Key, Records, Statement};
use crate::state::{State, registry::NamespaceId};
use crate::{IdentifierType, Mark, SubjectToken, Token, TokenRole, calling_codes, limits};

/// The distance to which a search follows links.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// Not at all, as in a gate. The notices take the place of the other identifiers' opt-outs.
    Notices,
    /// To everyone who can affect a check: the persons, and those who share an identifier with
    /// them.
    Check,
    /// Like `Check`, for tokens that the state has supplied.
    Stored,
    /// One step further, to everyone whom a write can affect.
    Write,
}

pub struct Search<'s> {
    pub(super) state: &'s State,
    pub(super) records: &'s Records,
    /// Returns the namespace of a partition in `records`, if it differs from the state's.
    owner: Option<&'s dyn Fn(NamespaceId) -> NamespaceId>,
    pub(super) depth: Depth,
    root: NamespaceId,
    is_family: bool,
    pub(super) web: Web,
    /// The number of spellings that have been read.
    read: usize,
    /// The mark of the identifier that is being read.
    mark: Option<(Mark, Origin)>,
    consents: Vec<(Id, Key, Origin, Consent)>,
}

impl<'s> Search<'s> {
    pub fn new(state: &'s State, id: NamespaceId, depth: Depth) -> Self {
        let web = Web {
            namespace: id,
            people: People { identifiers: Vec::with_capacity(4), ..People::default() },
            named: SmallVec::new(),
            spellings: Vec::with_capacity(4),
            edges: Vec::new(),
            notices: Vec::new(),
            is_truncated: false,
        };
        Self {
            state,
            records: &state.records,
            owner: None,
            depth,
            root: state.namespaces.parent(id).unwrap_or(id),
            is_family: state.is_in_family(id),
            web,
            read: 0,
            mark: None,
            consents: Vec::new(),
        }
    }

    /// Reads another table than the state's.
    #[must_use]
    pub fn reading(
        self,
        records: &'s Records,
        owner: &'s dyn Fn(NamespaceId) -> NamespaceId,
    ) -> Self {
        Self { records, owner: Some(owner), ..self }
    }

    pub fn run<'t>(
        mut self,
        starts: impl IntoIterator<Item = (NamespaceId, &'t [SubjectToken])>,
    ) -> Web {
        let is_sent = matches!(self.depth, Depth::Notices | Depth::Check);
        for (namespace, tokens) in starts {
            for identifier in SubjectToken::identifiers(tokens) {
                let id = self.identify(namespace, identifier, is_sent);
                self.web.named.push(id);
            }
        }
        if !self.web.edges.is_empty() {
            self.follow_links();
        }
        self.web.people.find_persons();
        self.find_authors();
        self.web.is_truncated |= self.depth == Depth::Notices && self.has_unshared_data();
        let Self { state, mut web, .. } = self;
        let people = &mut web.people;
        if people.choices().any(|one| one.origin == Origin::Relative) {
            people.family_purposes = state.family_purposes(web.namespace);
        }
        if people.identifiers.iter().any(|one| one.kind == Kind::Device && !one.links.is_empty()) {
            people.gpc_purposes = state.signal_settings(web.namespace);
        }
        web
    }

    /// Returns whether a child has data under a token that it has not shared. A check joins that
    /// token with the parent's, but their notices were written as if they were two identifiers.
    fn has_unshared_data(&self) -> bool {
        self.web.spellings.iter().any(|Spelling { subject, namespace, .. }| {
            *namespace != self.root
                && (self.records.of_token(subject.token).next().is_some()
                    || self.state.is_linked(subject.token))
                && self.state.pointer(*namespace, subject.token, PointerKind::ParentToken).is_none()
        })
    }

    /// Returns the identifier with these tokens, after reading all of its spellings.
    pub(super) fn identify(
        &mut self,
        namespace: NamespaceId,
        tokens: &[SubjectToken],
        is_sent: bool,
    ) -> Id {
        let trust = |one: &SubjectToken| match one.role {
            _ if one.identifier_type == IdentifierType::PADDED => Trust::Ambiguous,
            TokenRole::Ambiguous => Trust::Ambiguous,
            TokenRole::Alias => Trust::Alias,
            TokenRole::Primary | TokenRole::Alternate => Trust::Full,
        };
        let known = tokens.iter().filter(|one| trust(one) == Trust::Full);
        let known = known.flat_map(SubjectToken::parts).find_map(|token| self.web.find(token));
        let identifiers = &mut self.web.people.identifiers;
        let id = known.unwrap_or(identifiers.len());
        if known.is_none() {
            identifiers.push(Identifier::new(tokens[0].identifier_type.clone()));
        }
        let first = self.read;
        for one in tokens {
            self.spell(id, one, namespace, trust(one));
        }
        let is_placeholder = tokens[0].identifier_type == IdentifierType::PLACEHOLDER;
        self.mark = is_placeholder.then_some((Mark::Placeholder, Origin::Here));
        let first_edge = self.web.edges.len();
        while self.read < self.web.spellings.len() {
            self.read_spelling(self.read, is_sent);
            self.read += 1;
        }
        if known.is_none() {
            self.classify(id, first, first_edge);
        }

        id
    }

    pub(super) fn spell(
        &mut self,
        identifier: Id,
        subject: &SubjectToken,
        namespace: NamespaceId,
        trust: Trust,
    ) {
        let is_known =
            |one: &Spelling| one.identifier == identifier && one.subject.token == subject.token;
        if !self.web.spellings.iter().rev().any(is_known) {
            let subject = SubjectToken { suffix: None, ..subject.clone() };
            self.web.spellings.push(Spelling { identifier, subject, namespace, trust });
            self.web.is_truncated |= self.web.spellings.len() > limits::MAX_GATHERED_TOKENS;
        }
    }

    /// Determines an identifier's type and role from its spellings and edges.
    fn classify(&mut self, id: Id, first_spelling: usize, first_edge: usize) {
        let (state, web) = (self.state, &mut self.web);
        let spellings = web.spellings[first_spelling..].iter();
        let subjects = spellings.filter(|one| one.trust > Trust::Ambiguous).map(|one| &one.subject);
        let identifier = &mut web.people.identifiers[id];
        identifier.is_primary |= subjects.clone().any(|one| one.role == TokenRole::Primary);
        if identifier.identifier_type != IdentifierType::PLACEHOLDER
            && let Some(name) = state.main_type(web.namespace, subjects)
        {
            identifier.kind = Kind::of(name);
            identifier.identifier_type.clone_from(name);
        }
        if identifier.kind == Kind::Custom
            && state.namespaces.is_group(web.namespace, &identifier.identifier_type)
        {
            identifier.role = Role::Group;
            return;
        }
        let opposite = match identifier.kind {
            Kind::Account => Some(Kind::Email),
            Kind::Email => Some(Kind::Account),
            Kind::Phone | Kind::Device | Kind::Custom => None,
        };
        let edges = &web.edges[first_edge..];
        let mut fan_out = 0;
        if edges.len() > limits::CROWD {
            let counted = edges.iter().filter(|e| Some(e.kind) == opposite && e.revision.is_some());
            let mut ends: Vec<_> = counted.map(|edge| (edge.namespace, edge.to.token)).collect();
            ends.sort_unstable();
            ends.dedup();
            let counts = ends.chunk_by(|one, next| one.0 == next.0).map(<[_]>::len);
            fan_out = counts.max().unwrap_or(0);
        }
        // An erasure has deleted the links that made it a crowd.
        if identifier.kind == Kind::Email
            && identifier.choices.iter().any(Choice::is_shared_erasure)
        {
            fan_out = usize::MAX;
        }
        let is_personal = state.is_personal(web.namespace, &identifier.identifier_type);
        identifier.role = match Role::of(is_personal, self.mark.map(|(mark, _)| mark), fan_out) {
            // Without links, anybody could be using it.
            Role::Attached if self.depth == Depth::Notices => Role::Shared,
            role => role,
        };
    }

    /// Returns a partition's namespace and its relation to the web's, if it is in the family.
    pub(super) fn locate(&self, partition: NamespaceId) -> Option<(NamespaceId, Origin)> {
        let namespaces = &self.state.namespaces;
        let owner = self.owner.map_or_else(|| namespaces.owner(partition), |of| of(partition));
        let origin = if owner == self.web.namespace {
            Origin::Here
        } else if owner == self.root {
            Origin::Parent
        } else if namespaces.parent(owner) == Some(self.root) && self.depth != Depth::Notices {
            Origin::Relative
        } else {
            return None;
        };
        Some((owner, origin))
    }

    fn read_spelling(&mut self, index: usize, is_sent: bool) {
        let Spelling { identifier: id, ref subject, trust, .. } = self.web.spellings[index];
        let token = subject.token;
        let mut has_suffix = false;
        let records = self.records;
        for (partition, stored) in records.of_token(token) {
            let Some((owner, origin)) = self.locate(partition) else { continue };
            let key = Key::new(partition, token);
            for record in stored.all() {
                match record {
                    Record::Statement(one) if stored.is_superseded(one) => {}
                    Record::Statement(one) => self.add(id, (key, owner, origin), one, trust),
                    Record::Tombstone(one) => {
                        if let Some(lifted) = one.lifted() {
                            self.add_notice(id, (key, origin), lifted, trust);
                        }
                    }
                    Record::Mark(mark)
                        if origin != Origin::Relative && trust > Trust::Ambiguous =>
                    {
                        // The namespace's own restriction comes before its parent's.
                        let rank = |(mark, origin): &(Mark, Origin)| {
                            (
                                *mark != Mark::Personal,
                                *origin == Origin::Here,
                                *mark == Mark::Placeholder,
                            )
                        };
                        self.mark =
                            [(mark.mark(), origin)].into_iter().chain(self.mark).max_by_key(rank);
                    }
                    Record::Pointer(pointer) => {
                        has_suffix |= pointer.kind == PointerKind::SuffixToken;
                    }
                    Record::Pending(_) | Record::Mark(_) => {}
                }
            }
            self.add_implied_signals(id, (key, owner, origin), stored, trust);
        }
        if self.depth != Depth::Notices && trust > Trust::Ambiguous && !self.web.is_truncated {
            for (key, tied) in records.ties_of(token) {
                if let Some((owner, origin)) = self.locate(key.namespace()) {
                    self.read_ties(index, (key, owner), tied);
                    if origin != Origin::Relative && trust == Trust::Full {
                        self.consents.extend(tied.consents.iter().map(|c| (id, key, origin, *c)));
                    }
                }
            }
            self.read_earlier_links(index);
        }
        if self.is_family {
            self.spell_in_family(index, is_sent);
        }
        if has_suffix && self.depth != Depth::Notices {
            self.spell_last_digits(index);
        }
    }

    fn add(
        &mut self,
        id: Id,
        (key, owner, origin): (Key, NamespaceId, Origin),
        record: &Statement,
        trust: Trust,
    ) {
        if record.is_notice() {
            return self.add_notice(id, (key, origin), record, trust);
        }
        let kind = match record.kind() {
            _ if record.opts_in() => ChoiceKind::OptIn,
            StatementKind::Unconfirmed => ChoiceKind::Unconfirmed,
            StatementKind::Bounce => ChoiceKind::Bounce,
            StatementKind::Erasure => ChoiceKind::Erasure,
            _ if record.purpose() == PurposeId::ROOT && self.state.erasures.wrote(&key, record) => {
                ChoiceKind::Erasure
            }
            _ => ChoiceKind::OptOut,
        };
        let counts = match kind {
            ChoiceKind::OptOut => true,
            ChoiceKind::OptIn => origin != Origin::Relative && trust == Trust::Full,
            ChoiceKind::Unconfirmed => origin == Origin::Here && trust == Trust::Full,
            ChoiceKind::Bounce | ChoiceKind::Erasure => origin != Origin::Relative,
        };
        if counts {
            // A list's entry stores its imports in place of a repeat.
            let is_entry = key.namespace() != owner;
            let at = if is_entry { record.stated_at() } else { record.last_stated() };
            let author = if record.is_anonymous() { Author::Anonymous } else { Author::Unknown };
            let choice = Choice { kind, at, origin, author, record: *record, key };
            self.web.people.identifiers[id].choices.push(choice);
        }
    }

    fn add_notice(&mut self, id: Id, (key, origin): (Key, Origin), one: &Statement, trust: Trust) {
        // A gate must also know what an account has lifted in the parent.
        let counts = origin == Origin::Here || self.depth == Depth::Notices && one.is_lifted();
        if counts && trust == Trust::Ambiguous {
            // Only the links tell whether it reports this token's own opt-out in a relative.
            self.web.is_truncated |= self.depth == Depth::Notices;
        } else if counts {
            let notice = Notice { identifier: id, key, record: *one };
            self.web.notices.push(notice);
            if self.depth == Depth::Notices && !one.is_lifted() {
                self.web.people.identifiers[id].choices.push(notice.as_opt_out());
            }
        }
    }

    /// Extends a token's first signal to the GPC purposes that were added since.
    fn add_implied_signals(
        &mut self,
        id: Id,
        place: (Key, NamespaceId, Origin),
        stored: SubjectRecords<'_>,
        trust: Trust,
    ) {
        let Some(first) = stored.first_signal() else { return };
        for purpose in self.state.signal_settings(place.1) {
            if self.state.registry.path(purpose).all(|step| stored.signal_at(step).is_none()) {
                self.add(id, place, &first.for_purpose(purpose), trust);
            }
        }
    }

    /// Adds a spelling's token in the parent, or the children's tokens for that one.
    fn spell_in_family(&mut self, index: usize, is_sent: bool) {
        let Spelling { identifier, subject, namespace, trust } = self.web.spellings[index].clone();
        let (state, root) = (self.state, self.root);
        let with = |token: Token| SubjectToken { token, ..subject.without_parent() };
        let stored = if namespace == root { None } else { state.shared_token(namespace, &subject) };
        if namespace != root && stored != Some(subject.token) {
            for shared in subject.in_parent(root.0).map(|one| one.token).into_iter().chain(stored) {
                self.spell(identifier, &with(shared), root, trust);
            }
            return;
        }
        self.web.spellings[index].namespace = root;
        let mut children: SmallVec<_, 4> = (state.records.of_token(subject.token))
            .filter(|(id, _)| {
                state.namespaces.parent(*id) == Some(root) && self.locate(*id).is_some()
            })
            .filter_map(|(id, stored)| {
                let first = stored.pointers().find(|one| one.kind == PointerKind::ChildToken)?;
                Some((id, first.target(subject.token, root)?))
            })
            .collect();
        children.sort_unstable();
        for (child, first) in children {
            let chain: SmallVec<_, 1> = state.child_tokens_from(child, Some(first)).collect();
            // Anyone who can opt out can add a token to the chain, so it must give no consent.
            let is_doubtful = child == self.web.namespace && (is_sent || chain.len() > 1);
            let trust = if is_doubtful { trust.min(Trust::Alias) } else { trust };
            for token in chain {
                self.spell(identifier, &with(token), child, trust);
            }
        }
    }

    /// Adds the hash of a number's last ten digits, if it is from the namespace's country. If it is
    /// from the parent's, only the parent's statements about the hash count.
    fn spell_last_digits(&mut self, index: usize) {
        let Spelling { identifier, ref subject, namespace, .. } = self.web.spellings[index];
        let (state, token) = (self.state, subject.token);
        let Some(digits) = state.pointer(namespace, token, PointerKind::SuffixToken) else {
            return;
        };
        let is_from_country_of = |id: NamespaceId| {
            let code =
                state.namespaces.phone_country(id).map_or(Some(1), calling_codes::of_country);
            state.records.numbers(digits).any(|number| {
                number.token == token.bytes
                    && (number.calling_code == 0 || Some(number.calling_code) == code)
            })
        };
        if is_from_country_of(self.web.namespace) {
            let digits = SubjectToken::new(IdentifierType::PHONE, digits);
            self.spell(identifier, &digits, namespace, Trust::Ambiguous);
        } else if is_from_country_of(self.root) {
            for (partition, stored) in self.records.of_token(digits) {
                if let Some((owner, origin @ Origin::Parent)) = self.locate(partition) {
                    let place = (Key::new(partition, digits), owner, origin);
                    stored
                        .iter()
                        .for_each(|one| self.add(identifier, place, one, Trust::Ambiguous));
                }
            }
        }
    }

    /// Adds the opt-ins whose authors are stored, as long as those are linked to their holders.
    fn find_authors(&mut self) {
        self.attribute_earlier_statements();
        let web = &mut self.web;
        for (id, key, origin, Consent { author, is_from_account, record }) in
            self.consents.drain(..)
        {
            // An opt-out replaces the opt-ins that named its holder.
            let replaces = |one: &Choice| {
                (one.kind, one.key) == (ChoiceKind::OptOut, key)
                    && !(one.record.is_signal() || one.record.is_kept())
                    && one.record.revision() > record.revision()
                    && one.at >= record.stated_at()
            };
            if !is_from_account && web.people[id].choices.about(record.purpose()).any(replaces) {
                continue;
            }
            let token = Token { bytes: author, ..key.token() };
            // An erasure cannot reach the opt-in if a former child has the link.
            let erased = self.state.erasures.get(&Key::new(key.namespace(), token));
            if erased.is_some_and(|erased| erased.revision > record.revision()) {
                continue;
            }
            let named = web.find(token);
            let named = named.filter(|named| web.people.linked(id).any(|other| other == *named));
            let author = match named {
                _ if author == Consent::NOBODY => Author::Anonymous,
                Some(account) if is_from_account => Author::Account(account),
                Some(named) => Author::Named(named),
                None => continue,
            };
            let (kind, at) = (ChoiceKind::OptIn, record.stated_at());
            let choice = Choice { kind, at, origin, author, record, key };
            web.people.identifiers[id].choices.push(choice);
        }
    }

    pub(super) fn consents_of(&self, id: Id) -> impl Iterator<Item = &Consent> {
        self.consents.iter().filter(move |(holder, ..)| *holder == id).map(|(.., one)| one)
    }

    pub(super) fn has_stored_author(&self, id: Id, record: &Statement) -> bool {
        self.consents_of(id).any(|one| one.record.revision() == record.revision())
    }
}

impl Notice {
    /// Returns the opt-out that the notice reports.
    pub fn as_opt_out(&self) -> Choice {
        Choice {
            kind: ChoiceKind::OptOut,
            at: self.record.stated_at(),
            origin: Origin::Here,
            author: Author::Unknown,
            record: self.record,
            key: self.key,
        }
    }
}
