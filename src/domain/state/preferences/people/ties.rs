//! Links the identifiers that an event names, and removes links again.

use smallvec::SmallVec;

use super::search::Depth;
use super::web::Web;
use crate::decision::{Id, Kind};
use crate::state::preferences::Key;
use crate::state::preferences::store::record::ImportRange;
use crate::state::preferences::store::records::{Consent, Tie, Tied};
use crate::state::{State, registry::NamespaceId};
use crate::{
    Event, EventKind, IdentifierType, Mark, Signal, SubjectToken, Token, TokenRole, limits,
};

/// The number of newer links of its kind from which a repeated link is renewed.
const RENEWAL_DISTANCE: usize = 8;

/// An identifier in a write that can be linked.
pub struct End<'t> {
    pub tokens: &'t [SubjectToken],
    pub kind: Kind,
    pub is_personal: bool,
}

/// The ties that one token should have, in the order of the request.
type Wanted<'t> = (&'t SubjectToken, SmallVec<(Token, Option<Kind>), 4>);

impl State {
    /// Returns the type that stands for an identifier whose tokens have the types of its aliases.
    pub fn main_type<'t>(
        &self,
        id: NamespaceId,
        tokens: impl Iterator<Item = &'t SubjectToken>,
    ) -> Option<&'t IdentifierType> {
        let types = tokens
            .map(|one| &one.identifier_type)
            .filter(|name| **name != IdentifierType::NONE && **name != IdentifierType::PADDED);
        types.min_by_key(|name| {
            let is_custom = Kind::of(name) == Kind::Custom;
            (is_custom, is_custom && self.namespaces.linked_type(id, name).is_none())
        })
    }

    /// Returns whether identifiers of a type make a person. One of unknown type has no link but to
    /// its devices.
    pub fn is_personal(&self, id: NamespaceId, name: &IdentifierType) -> bool {
        Kind::of(name).is_personal(|| {
            *name == IdentifierType::NONE
                || self.namespaces.linked_type(id, name).is_some()
                    && !self.namespaces.is_group(id, name)
        })
    }

    /// Returns whether a namespace links or attaches a type.
    pub fn links_type(&self, id: NamespaceId, name: &IdentifierType) -> bool {
        if Kind::of(name) == Kind::Custom && self.namespaces.is_group(id, name) {
            return false;
        }
        self.namespaces.linked_type(id, name).is_some()
            || match Kind::of(name) {
                Kind::Account | Kind::Email | Kind::Phone => false,
                Kind::Device => self.namespaces.attaches(id, name),
                Kind::Custom => {
                    *name != IdentifierType::PLACEHOLDER
                        && self.namespaces.linked_type(id, &IdentifierType::NONE).is_none()
                }
            }
    }

    /// Returns the identifiers of a write that a partition links. A list links no erased one.
    pub fn ends<'t>(
        &self,
        partition: NamespaceId,
        tokens: &'t [SubjectToken],
    ) -> SmallVec<End<'t>, 4> {
        let id = self.namespaces.owner(partition);
        let ends = SubjectToken::identifiers(tokens).filter_map(|tokens| {
            let name = self.main_type(id, tokens.iter())?;
            let is_linked = self.links_type(id, name)
                && self.mark(id, tokens) != Mark::Placeholder
                && !(partition != id && self.is_forgotten_under(id, tokens[0].parts()));
            is_linked.then(|| End {
                tokens,
                kind: Kind::of(name),
                is_personal: self.is_personal(id, name),
            })
        });
        ends.collect()
    }

    fn wanted_ties<'t>(
        &self,
        partition: NamespaceId,
        tokens: &'t [SubjectToken],
    ) -> SmallVec<Wanted<'t>, 4> {
        let ends = self.ends(partition, tokens);
        let names_person = ends.iter().any(|end| end.is_personal);
        let mut wanted = SmallVec::new();
        for end in &ends {
            let (first, spellings) = (&end.tokens[0], &end.tokens[1..]);
            let others = ends.iter().filter(|other| {
                other.tokens[0].token != first.token
                    && (end.is_personal
                        || other.is_personal
                        || !names_person && [end.kind, other.kind] != [Kind::Device; 2])
            });
            let mut ties: SmallVec<_, _> =
                others.map(|other| (other.tokens[0].token, Some(other.kind))).collect();
            for spelling in spellings.iter().filter(|one| {
                one.role != TokenRole::Ambiguous && one.identifier_type != IdentifierType::PADDED
            }) {
                ties.push((spelling.token, None));
                wanted.push((spelling, SmallVec::from([(first.token, None)])));
            }
            wanted.push((first, ties));
        }
        wanted
    }

    /// Like [`Self::wanted_ties`], but without those that would make a person too large.
    fn possible_ties<'t>(
        &self,
        partition: NamespaceId,
        tokens: &'t [SubjectToken],
    ) -> SmallVec<Wanted<'t>, 4> {
        let mut wanted = self.wanted_ties(partition, tokens);
        if let Some(web) = self.oversized_person(partition, tokens, &wanted) {
            let person = |token| web.find(token).and_then(|id| web.people[id].person.first());
            for (from, ties) in &mut wanted {
                ties.retain(|(to, _)| {
                    person(from.token).zip(person(*to)).is_none_or(|(a, b)| a == b)
                });
            }
        }
        wanted
    }

    /// Returns the web of a write that would give a person too many identifiers.
    pub(super) fn oversized_web(&self, id: NamespaceId, tokens: &[SubjectToken]) -> Option<Web> {
        self.oversized_person(id, tokens, &self.wanted_ties(id, tokens))
    }

    fn oversized_person(
        &self,
        partition: NamespaceId,
        tokens: &[SubjectToken],
        wanted: &[Wanted<'_>],
    ) -> Option<Web> {
        let is_new = |(from, ties): &Wanted<'_>| {
            let stored = self.records.tied(&Key::new(partition, from.token));
            let stored = stored.map_or(&[][..], |tied| tied.ties);
            ties.iter().any(|(to, kind)| kind.is_some() && stored.iter().all(|t| t.to != to.bytes))
        };
        if !wanted.iter().any(is_new) || !self.may_have_links(partition, tokens) {
            return None;
        }
        let web = self.web(self.namespaces.owner(partition), tokens);
        (web.joined_person().len() > limits::MAX_IDENTIFIERS).then_some(web)
    }

    /// Returns whether a token lacks a tie, or has one that no longer counts as recent. An account
    /// must know its latest address and number.
    fn needs_tie(
        &self,
        partition: NamespaceId,
        stored: Option<Tied<'_>>,
        (from, wanted): &Wanted<'_>,
        index: usize,
    ) -> bool {
        let (to, kind) = wanted[index];
        let position = |tied: Tied<'_>| tied.ties.iter().position(|tie| tie.to == to.bytes);
        let owner = self.namespaces.owner(partition);
        let Some((tied, position)) = stored.and_then(|tied| Some((tied, position(tied)?))) else {
            let requested = self.records.tied(&Key::new(owner, from.token));
            return owner == partition || requested.and_then(position).is_none();
        };
        let is_listed_first = |tie: &Tie| wanted[..index].iter().any(|(t, _)| t.bytes == tie.to);
        let newer = tied.ties[position + 1..].iter();
        let newer = newer.filter(|tie| tie.kind == kind && !is_listed_first(tie)).count();
        let is_latest = matches!(kind, Some(Kind::Email | Kind::Phone))
            && Kind::of(tied.identifier_type) == Kind::Account;
        owner == partition && newer >= if is_latest { 1 } else { RENEWAL_DISTANCE }
    }

    /// Returns whether [`Self::tie`] would add or renew a link.
    pub fn would_tie(&self, partition: NamespaceId, tokens: &[SubjectToken]) -> bool {
        self.possible_ties(partition, tokens).iter().any(|wanted| {
            let stored = self.records.tied(&Key::new(partition, wanted.0.token));
            (0..wanted.1.len()).any(|index| self.needs_tie(partition, stored, wanted, index))
        })
    }

    /// Links an event's tokens. At the limit, the oldest link of the most numerous kind makes room.
    pub fn tie(&mut self, partition: NamespaceId, tokens: &[SubjectToken], event: &Event) {
        // A signal's event can omit the person. For a request without one, `Linked` follows.
        if (event.kind, event.signal) == (EventKind::OptOut, Signal::Gpc) {
            let ends = self.ends(partition, tokens);
            if ends.len() > 1 && !ends.iter().any(|end| end.is_personal) {
                return;
            }
        }
        for wanted in self.possible_ties(partition, tokens) {
            let key = Key::new(partition, wanted.0.token);
            let mut tied = self.records.owned_tied(&key, wanted.0);
            for (index, &(to, kind)) in wanted.1.iter().enumerate().rev() {
                if self.needs_tie(partition, Some(tied.view()), &wanted, index) {
                    let new = match &event.list {
                        Some(list) => {
                            Tie::imported(to, kind, ImportRange::including(None, list.number))
                        }
                        None => Tie::requested(to, kind, event.revision),
                    };
                    tied.ties.retain(|tie| tie.to != to.bytes);
                    tied.ties.push(new);
                }
            }
            self.records.set_tied(key, tied.view());
            while let Some(oldest) = self.records.tied(&key).and_then(surplus_tie) {
                self.records.untie(key, |tie| *tie == oldest);
                for (end, other) in [(key, oldest.to), (oldest.key(key), key.token().bytes)] {
                    self.records.update_tied(end, |of| of.consents.retain(|c| c.author != other));
                }
            }
        }
    }

    /// Records that import `number` also contains the links between `tokens`.
    pub fn add_tie_import(&mut self, list: NamespaceId, tokens: &[SubjectToken], number: u32) {
        for subject in tokens {
            let key = Key::new(list, subject.token);
            self.records.update_tied(key, |tied| {
                for tie in &mut tied.ties {
                    if let Some(to) = tokens.iter().find(|one| one.token.bytes == tie.to) {
                        let imports = ImportRange::including(tie.imports(), number);
                        *tie = Tie::imported(to.token, tie.kind, imports);
                    }
                }
            });
        }
    }

    /// Removes the links of `tokens` in a namespace and its lists, with the consents that depend on
    /// them. With `together`, they stay linked to each other and to their devices.
    pub fn untie(&mut self, id: NamespaceId, tokens: &[SubjectToken], together: bool) {
        // Only the search of a write finds the other ends of a new placeholder's links.
        let is_placeholder = |one| self.mark(id, one) == Mark::Placeholder;
        let has_placeholder = SubjectToken::identifiers(tokens).any(is_placeholder);
        let depth = if has_placeholder { Depth::Write } else { Depth::Check };
        let web = self.web_around(id, &vec![(id, tokens.to_vec())], depth);
        let is_named = |one: Id| web.named.contains(&one);
        for spelling in &web.spellings {
            let (one, token) = (spelling.identifier, spelling.subject.token);
            let is_cut = |other: [u8; 16]| {
                web.find(Token { bytes: other, ..token }).is_none_or(|other| {
                    let stays = is_named(one) && is_named(other)
                        || [one, other].iter().any(|end| web.people[*end].kind == Kind::Device);
                    (is_named(one) || is_named(other)) && !(together && stays)
                })
            };
            let find = |author| web.find(Token { bytes: author, ..token });
            let others = web.edges_of(one).filter(|edge| !self.is_within(edge.namespace, id));
            let still_linked: Vec<_> = others.map(|edge| web.find(edge.to.token)).collect();
            let keys: Vec<_> =
                self.records.ties_of(token).into_iter().map(|(key, _)| key).collect();
            for key in keys {
                let is_own = self.is_within(key.namespace(), id);
                // An account may have spoken in a relative through this namespace's link.
                let ends = |consent: &Consent| match find(consent.author) {
                    // A departure has suspended it.
                    None => consent.is_from_account && is_named(one) && is_own,
                    author => {
                        is_cut(consent.author)
                            && (is_own
                                || consent.is_from_account && !still_linked.contains(&author))
                    }
                };
                self.records.update_tied(key, |tied| tied.consents.retain(|one| !ends(one)));
                if self.namespaces.owner(key.namespace()) == id
                    && tokens.iter().any(|named| named.token == token)
                {
                    self.records.untie(key, |tie| tie.kind.is_some() && is_cut(tie.to));
                }
            }
        }
    }
}

/// Returns the tie that must make room, if a token has too many.
fn surplus_tie(tied: Tied<'_>) -> Option<Tie> {
    let count = |kind| tied.ties.iter().filter(|tie| tie.kind == kind).count();
    let spellings = count(None);
    if spellings > limits::MAX_TIES {
        return tied.ties.iter().find(|tie| tie.kind.is_none()).copied();
    }
    if tied.ties.len() - spellings <= limits::MAX_TIES {
        return None;
    }
    let links = tied.ties.iter().filter(|tie| tie.kind.is_some());
    links.min_by_key(|tie| std::cmp::Reverse(count(tie.kind))).copied()
}

impl Web {
    /// Returns the personal identifiers that linking the named ones would make one person.
    pub fn joined_person(&self) -> Vec<Id> {
        let mut all: Vec<_> =
            self.named.iter().flat_map(|id| self.people[*id].person.iter().copied()).collect();
        all.sort_unstable();
        all.dedup();
        all
    }
}
