//! Links the identifiers of a write into a ring.

use crate::TokenRole;
use crate::state::preferences::Key;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::people::links::{Identifier, Person};
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{Feature, LinkIdentifiers, Rejection, Reply, SubjectToken, Token, limits};
use smallvec::SmallVec;

use crate::state::preferences::Subject;
pub const TOO_MANY_IDENTIFIERS: Rejection = Rejection::LinkInvalid {
    why: "the person would have more than the maximum of 16 identifiers; check whether any of the \
        identifiers is an address that many people share",
};

impl Graph {
    pub fn of(state: &State, subject: &Subject<'_>) -> Self {
        Self::new(
            state,
            state.namespaces.owner(subject.partition),
            subject.tokens,
            subject.children,
        )
        .with_devices(state)
    }
}

impl State {
    /// Groups the tokens by person and returns all linked identifiers of each person. Skips tokens
    /// whose identifier type cannot be linked.
    pub fn persons(&self, namespace: NamespaceId, tokens: &[SubjectToken]) -> SmallVec<Person, 1> {
        if self.is_in_family(self.namespaces.owner(namespace)) {
            return self.persons_in_family(namespace, tokens);
        }
        let mut persons: SmallVec<Person, 1> = SmallVec::new();
        let linked = tokens.iter();
        for one in linked.filter_map(|subject| self.identifier(namespace, subject)) {
            let known = persons.iter().flatten().any(|member| member.key == one.key);
            if !known {
                persons.push(self.person(one));
            }
        }
        persons
    }

    fn persons_in_family(
        &self,
        partition: NamespaceId,
        tokens: &[SubjectToken],
    ) -> SmallVec<Person, 1> {
        let id = self.namespaces.owner(partition);
        let graph = Graph::new(self, id, tokens, &[]);
        let mut persons = SmallVec::new();
        let mut seen = Vec::new();
        // A relative can still have the links of an identifier that was erased here.
        let is_visible =
            |token| !self.is_forgotten(id, token) || !self.link_partitions(id, token).is_empty();
        for (subject, &start) in tokens.iter().zip(&graph.named) {
            if seen.contains(&start) {
                continue;
            }
            let Some(first) = self.identifier(partition, subject) else {
                continue;
            };
            let mut others = graph.linked_to(self, Some(id), &[start]);
            others.retain(|at| *at != start && is_visible(subject.token));
            let linked = others.iter().filter_map(|at| {
                let member = &graph.members[*at];
                let token = member.subjects(self, id).first()?.token;
                let key = Key::new(partition, token);
                let type_number = member.type_number?;
                is_visible(token).then_some(Identifier { key, type_number })
            });
            persons.push([first].into_iter().chain(linked).collect());
            seen.extend(others.into_iter().filter(|at| {
                graph.members[*at].subjects(self, id).iter().all(|one| is_visible(one.token))
            }));
        }
        persons
    }

    /// Fails unless each identifier can be linked, or is a device that can be attached to another.
    pub fn check_linkable(
        &self,
        id: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let is_linkable =
            |subject: &SubjectToken| self.namespaces.identifier(id, subject).is_some();
        let attaches = |one: &SubjectToken| self.namespaces.attaches(id, &one.identifier_type);
        let (devices, people): (Vec<_>, Vec<_>) =
            SubjectToken::identifiers(tokens).partition(|group| group.iter().any(attaches));
        if people.len() == 1 && !devices.is_empty() {
            return Ok(());
        }
        let is_rejected = |group: &[SubjectToken]| {
            if devices.contains(&group) {
                people.is_empty()
            } else if self.supports(Feature::IdentifierTypes) {
                // The tokens of one identifier can have different types.
                !group.iter().any(is_linkable)
            } else {
                !group.iter().all(is_linkable)
            }
        };
        let mut groups = SubjectToken::identifiers(tokens).enumerate();
        let Some((index, group)) = groups.find(|(_, group)| is_rejected(group)) else {
            return Ok(());
        };
        let why = "only the identifier types listed in the namespace's settings can be linked \
                   (by default `email`, `phone` and `account`); with `devices_inherit`, a device \
                   can be attached to any other identifier";
        Err(Rejection::LinkInvalid { why }.at_identifier(index, group[0].identifier_type.as_str()))
    }
}

impl Apply<'_> {
    /// Runs before a write changes the subject's statements or links. Returns the subject's graph
    /// if it was needed, and the write cannot change it.
    pub fn prepare_write(
        &mut self,
        subject: &Subject<'_>,
        makes_room: bool,
    ) -> Result<Option<Graph>, Rejection> {
        if self.state.may_inherit(subject.partition, subject.tokens)
            && self.state.may_reach_opt_out(subject.partition, subject.tokens)
        {
            let graph = Graph::of(self.state, subject);
            self.keep_orphans(&graph)?;
            if graph.namespaces.len() == 1
                && graph.suffixes.is_empty()
                && matches!(subject.tokens, [one] if one.suffix.is_none())
            {
                return Ok(Some(graph));
            }
        }
        // The write may connect a number to its last digits, also in the parent.
        let parent = self.state.namespaces.parent(self.state.namespaces.owner(subject.partition));
        let parent = parent.filter(|_| self.state.supports(Feature::FamilyPurposes));
        for number in subject.tokens {
            let Some(suffix) = &number.suffix else {
                continue;
            };
            let in_parent = parent.zip(suffix.parent_token);
            for (id, bytes) in [(subject.partition, suffix.token)].into_iter().chain(in_parent) {
                let token = Token { bytes, ..number.token };
                let digits = SubjectToken::new(number.identifier_type.clone(), token);
                if self.state.is_stored(&digits) {
                    self.keep_orphans(&Graph::of(self.state, &Subject::new(id, &[digits])))?;
                }
            }
        }
        if makes_room && subject.tokens.len() > 1 {
            self.make_room(subject.partition, subject.tokens)?;
        }
        Ok(None)
    }

    /// Records the links and pointers that a write's own event did not create. It may have had no
    /// event, or one with only some of the tokens.
    pub fn record_links(&mut self, subject: &Subject<'_>) -> Result<(), Rejection> {
        let id = self.state.namespaces.owner(subject.partition);
        let tokens = subject.tokens;
        if tokens.len() < 2 {
            return Ok(());
        }
        let namespace = self.state.namespace_name(id)?;
        let (new, shared) = self.state.would_link(subject.partition, tokens);
        let renews = || {
            subject.list.is_none() && self.state.renews_device(id, tokens)
                || self.state.would_attach(subject.partition, tokens)
        };
        if new || tokens.iter().any(|one| self.state.adds_pointer(id, one)) || renews() {
            self.record_linked(&namespace, subject.list, vec![tokens.to_vec()])?;
        }
        if let Some(shared) = shared
            && !namespace.is_probe()
        {
            self.count_shared(&namespace, id, &shared, limits::MAX_IDENTIFIERS);
        }
        if subject.list.is_none() {
            for local in self.state.local_subjects(subject) {
                self.record_links(&local)?;
            }
        }
        Ok(())
    }

    /// Handles an explicit request to link the identifiers of one person.
    pub fn link_into_ring(&mut self, link: &LinkIdentifiers) -> Reply {
        let id = self.state.namespaces.id(&link.namespace)?;
        self.state.check_linkable(id, &link.tokens)?;
        let (_, shared) = self.state.would_link(id, &link.tokens);
        if shared.is_some() && !self.state.fits_without_devices(id, &link.tokens) {
            return Err(TOO_MANY_IDENTIFIERS);
        }
        let join = self.state.find_join(id, &link.tokens);
        let subject = Subject { children: &link.children, ..Subject::new(id, &link.tokens) };
        self.prepare_write(&subject, true)?;
        let first = self.events.len();
        self.record_links(&subject)?;
        self.inherit(&subject, first, None)?;
        let event_id = self.events.get(first).map(|(event, _)| event.id);
        let joined_accounts = event_id.is_some() && self.report_join(&link.namespace, join);
        Ok(self.link_outcome(event_id, joined_accounts))
    }
}

impl State {
    pub fn legacy_identifiers(
        &self,
        id: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Vec<Vec<SubjectToken>> {
        let with_role = |role| tokens.iter().filter(move |subject| subject.role == role).cloned();
        let known: Vec<SubjectToken> = with_role(TokenRole::Primary)
            .chain(with_role(TokenRole::Alternate))
            .chain(with_role(TokenRole::Alias))
            .collect();
        let subject = |identifier| Some(self.extended(id, self.namespaces.subject(identifier)?));
        let persons = self
            .persons(id, &known)
            .into_iter()
            .map(|all| all.into_iter().filter_map(subject).collect())
            .filter(|all: &Vec<SubjectToken>| {
                // Omit an alternate token that has no links. It is just another hash of an
                // identifier that the primary token already represents.
                all.len() > 1
                    || with_role(TokenRole::Primary).any(|subject| subject.token == all[0].token)
            });
        let unlinked =
            with_role(TokenRole::Primary).filter(|subject| self.identifier(id, subject).is_none());
        persons.chain(unlinked.map(|subject| vec![subject])).collect()
    }
}
