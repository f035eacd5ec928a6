//! Gathers the input of a decision: the identifiers around a subject, with their statements.

use smallvec::SmallVec;

use super::search::{Depth, Search};
use crate::decision::{Author, Check, Choice, Denial, Id, Kind, Origin, People};
use crate::registry::PurposeId;
use crate::state::preferences::{Key, Statement};
use crate::state::{State, registry::NamespaceId};
use crate::{Millis, SubjectToken, Token};

/// Tokens in any namespace of a family. An identifier's tokens follow each other.
pub type Starts = Vec<(NamespaceId, Vec<SubjectToken>)>;

/// The identifiers around a subject, as one namespace sees them.
pub struct Web {
    pub namespace: NamespaceId,
    pub people: People,
    /// The identifiers from which the search started, in their order.
    pub named: SmallVec<Id, 4>,
    pub spellings: Vec<Spelling>,
    /// The stored links of all identifiers, including those that the search did not follow.
    pub edges: Vec<Edge>,
    /// The namespace's notices, which no rule reads.
    pub notices: Vec<Notice>,
    /// Whether the search stopped early, so that an opt-out may be missing.
    pub is_truncated: bool,
}

/// One of the tokens of an identifier.
#[derive(Clone)]
pub struct Spelling {
    pub identifier: Id,
    pub subject: SubjectToken,
    /// The namespace that issued the token.
    pub namespace: NamespaceId,
    pub trust: Trust,
}

/// The certainty that a token stands for its identifier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trust {
    /// It may be somebody else's, so only its own opt-outs count.
    Ambiguous,
    /// Its opt-outs and links count, but it gives no consent.
    Alias,
    Full,
}

/// A stored link, as seen from one end.
#[derive(Clone)]
pub struct Edge {
    pub from: Id,
    /// The other end. Its type is a hint, which a stored one replaces.
    pub to: SubjectToken,
    pub kind: Kind,
    /// The namespace that made the link.
    pub namespace: NamespaceId,
    pub is_imported: bool,
    /// The revision that last renewed it, or `None` if it is from before feature level 20.
    pub revision: Option<u64>,
}

#[derive(Clone, Copy)]
pub struct Notice {
    pub identifier: Id,
    pub key: Key,
    pub record: Statement,
}

impl State {
    /// Gathers everything that can affect a check of `tokens`.
    pub fn web(&self, id: NamespaceId, tokens: &[SubjectToken]) -> Web {
        Search::new(self, id, Depth::Check).run([(id, tokens)])
    }

    /// Like [`Self::web`], for tokens that were found in the family instead of sent by a caller.
    pub fn web_around(&self, id: NamespaceId, starts: &Starts, depth: Depth) -> Web {
        Search::new(self, id, depth).run(starts.iter().map(|(id, tokens)| (*id, &tokens[..])))
    }

    /// Returns the namespace's family, starting with the parent.
    pub fn family(&self, id: NamespaceId) -> Vec<NamespaceId> {
        let root = self.namespaces.parent(id).unwrap_or(id);
        let mut all = vec![root];
        all.extend(self.namespaces.children(root).map(|(child, _)| child));
        all[1..].sort_unstable();
        all
    }
}

impl Web {
    pub fn check<'a>(&'a self, state: &'a State, named: &'a [Id], now: Millis) -> Check<'a> {
        Check { people: &self.people, named, registry: &state.registry, now }
    }

    /// Returns the identifier that a token certainly stands for.
    pub fn find(&self, token: Token) -> Option<Id> {
        let is_match = |one: &&Spelling| one.subject.token == token && one.trust > Trust::Ambiguous;
        self.spellings.iter().find(is_match).map(|one| one.identifier)
    }

    /// Returns the tokens that certainly stand for an identifier, in the whole family.
    pub fn spellings_of(&self, id: Id) -> impl Iterator<Item = &Spelling> + Clone {
        let all = self.spellings.iter();
        all.filter(move |one| one.identifier == id && one.trust > Trust::Ambiguous)
    }

    pub fn edges_of(&self, id: Id) -> impl Iterator<Item = &Edge> + Clone {
        self.edges.iter().filter(move |edge| edge.from == id)
    }

    /// Returns the tokens under which the caller has named an identifier.
    pub fn sent<'t>(&self, tokens: &'t [SubjectToken], id: Id) -> &'t [SubjectToken] {
        let mut named = SubjectToken::identifiers(tokens).zip(&self.named);
        named.find(|(_, named)| **named == id).map_or(tokens, |(tokens, _)| tokens)
    }

    /// Returns the start of another search from an identifier.
    pub fn start(&self, id: Id) -> Starts {
        let first = self.spellings_of(id).take(1);
        first.map(|one| (one.namespace, vec![one.subject.clone()])).collect()
    }

    /// Returns an identifier's tokens in the web's namespace, primary first. A child uses the
    /// parent's token until it knows its own.
    pub fn tokens(&self, state: &State, id: Id) -> Vec<SubjectToken> {
        let here = self.namespace;
        // Watchers do not recognize a sibling's token.
        let is_siblings = |shared: Token, own: Token| {
            let family = state.family(here).into_iter().skip(1);
            family
                .filter(|id| *id != here)
                .any(|id| state.child_tokens(id, shared).any(|t| t == own))
        };
        let is_used = |one: &&Spelling| {
            let token = one.subject.token;
            one.namespace == here
                || Some(one.namespace) == state.namespaces.parent(here)
                    && (state.child_tokens(here, token).all(|own| is_siblings(token, own))
                        || state.last_revision_at(here, &token) > 0)
        };
        let mut used: Vec<_> = self.spellings_of(id).filter(is_used).collect();
        used.sort_by_key(|one| (one.subject.role, one.namespace != here));
        used.iter().map(|one| state.extended(here, one.subject.without_parent())).collect()
    }

    /// Returns the identifiers of a person, followed by the attached ones that are `wanted`. An
    /// attached identifier stands for its user if it has only one.
    pub fn person(&self, id: Id, wanted: impl Fn(Id) -> bool) -> Vec<Id> {
        let people = &self.people;
        let member = match people.users(id)[..] {
            _ if people[id].is_personal() => id,
            [user] if people[id].reaches_users() => user,
            _ => return vec![id],
        };
        let attached = people.attached(member).into_iter().filter(|one| wanted(*one));
        let others = people[member].person.iter().copied().chain(attached);
        [id].into_iter().chain(others.filter(|one| *one != id)).collect()
    }

    /// Returns an identifier's person, and the numbers and custom IDs that have no other user.
    pub fn erased_with(&self, id: Id) -> Vec<Id> {
        let mut all = self.person(id, |one| self.is_exclusive(one));
        if self.is_exclusive(id) {
            let has_no_user =
                |one: &Id| self.is_exclusive(*one) && self.people.users(*one).is_empty();
            all.extend(self.people.linked(id).filter(has_no_user));
        }
        all
    }

    /// Returns whether it matters that a request names an identifier without a person. A built-in
    /// placeholder has no links, and has its ordinary type when it is alone.
    pub fn may_be_shared(&self, token: Token) -> bool {
        let found = self.find(token).map(|id| &self.people[id]);
        found.is_some_and(|one| !one.is_personal() || one.links.is_empty())
    }

    /// Returns whether at most one person uses a number or a custom ID of a named person.
    pub fn is_exclusive(&self, id: Id) -> bool {
        // The search may have stopped before another user.
        let mut to_users =
            self.edges_of(id).filter(|edge| !matches!(edge.kind, Kind::Phone | Kind::Device));
        self.people[id].reaches_users()
            && self.people.users(id).len() < 2
            && to_users.all(|edge| self.find(edge.to.token).is_some())
    }

    /// Returns the record to show for a denial. That of another identifier or namespace would
    /// reveal a link, so a notice stands in for it. There is none while a scan has yet to write it.
    pub fn cited(&self, state: &State, denial: &Denial<'_>) -> Option<Statement> {
        let Denial { choice, holder, denied, purpose, .. } = *denial;
        let is_own = holder == denied && !choice.is_from_account();
        if is_own && choice.origin == Origin::Here && !choice.record.is_notice() {
            return Some(choice.record);
        }
        let own = self.people[denied].choices.iter().filter(|one| one.origin == Origin::Here);
        let notices = self.notices.iter().filter(|one| one.identifier == denied);
        let is_relevant = |record: &Statement| {
            let mut sources = state.registry.also_denied_by(purpose).iter().chain([&purpose]);
            record.opts_out()
                && !record.is_lifted()
                && sources.any(|source| state.registry.covers(record.purpose(), *source))
        };
        let records = notices.map(|one| one.record).chain(own.map(|one| one.record));
        let rank = |one: &Statement| (one.stated_at(), !one.is_notice(), one.revision());
        let newest = records.filter(is_relevant).max_by_key(rank);
        newest.or(is_own.then_some(choice.record))
    }

    /// Like [`Self::cited`], for an identifier's consent.
    pub fn cited_consent<'a>(&'a self, id: Id, consent: &'a Choice) -> Option<&'a Statement> {
        match consent.author {
            Author::Account(account) if !self.named.contains(&account) => {
                let own = self
                    .notices
                    .iter()
                    .filter(|one| one.identifier == id && one.record.is_lifted());
                own.map(|one| &one.record).max_by_key(|one| one.recency())
            }
            _ => Some(&consent.record),
        }
    }

    /// Returns the purposes at which the opt-outs of a lone identifier can differ from those of the
    /// parent purpose, broadest first.
    pub fn turning_points(&self, state: &State) -> Vec<PurposeId> {
        let registry = &*state.registry;
        let people = &self.people;
        let stated = people.choices().map(Choice::purpose);
        let mut all: Vec<_> = stated
            .chain(self.notices.iter().map(|one| one.record.purpose()))
            .chain(people.family_purposes.iter().chain(&people.gpc_purposes).copied())
            .chain(registry.with_own_rules())
            .filter(|purpose| !registry.is_essential(*purpose))
            .collect();
        all.sort_unstable();
        all.dedup();
        all.sort_by_cached_key(|purpose| registry.path(*purpose).count());
        all
    }
}
