//! Links the identifiers of one person when they appear together in a request.
//!
//! Opt-outs are propagated across links at write time, so a check never has to look up a person's
//! other identifiers.

use smallvec::SmallVec;

use super::graph::Graph;
use super::links::{Identifier, Person};
use crate::state::preferences::Key;
use crate::state::{JournalScan, State, apply::Apply, registry::NamespaceId};
use crate::{
    BackfillLinks, CommandOutcome, Detail, Event, EventId, EventKind, Feature, LinkIdentifiers,
    ListRef, Namespace, Recorded, Rejection, Reply, ServiceName, SubjectToken, Token, TokenRole,
    limits,
};

/// The identifiers that a write names.
pub struct Subject<'a> {
    /// The partition of a namespace, or of `list`.
    pub partition: NamespaceId,
    pub list: Option<&'a ListRef>,
    pub tokens: &'a [SubjectToken],
    pub children: &'a [(Namespace, Vec<SubjectToken>)],
    pub service: Option<&'a ServiceName>,
}

impl<'a> Subject<'a> {
    pub fn new(partition: NamespaceId, tokens: &'a [SubjectToken]) -> Self {
        Self { partition, list: None, tokens, children: &[], service: None }
    }
}

/// The base ordinal for deriving the IDs of a command's additional events. To avoid ID collisions,
/// it is far above any import row number and below the ordinals used for anomaly events.
const DERIVED_ORDINAL_BASE: u64 = 1 << 62;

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
    /// Returns the progress of the link backfill.
    pub fn link_backfill(&self) -> JournalScan {
        self.link_backfill
    }

    /// If a feature level upgrade has just enabled identifier linking, schedules a journal scan
    /// that creates links from all earlier events.
    pub fn start_link_backfill(&mut self, level_before: u32) {
        if self.has_gained(Feature::LinkedIdentifiers, level_before) {
            self.link_backfill.scan_until = self.revision;
        }
    }

    pub fn fold_linked(
        &mut self,
        event: &Event,
        persons: &[Vec<SubjectToken>],
    ) -> Result<(), Rejection> {
        let partition = self.link_partition_of(event)?;
        if let Some(mark) = event.mark() {
            self.fold_mark(partition, event, mark);
            return Ok(());
        }
        for tokens in persons {
            self.link(partition, tokens);
            self.fold_link_import(event, partition, tokens);
        }
        Ok(())
    }

    /// Returns the partition that stores the links of a `Linked` event.
    pub fn link_partition_of(&mut self, event: &Event) -> Result<NamespaceId, Rejection> {
        // Importing a list into a child namespace adds identifier links to the parent namespace,
        // but no opt-outs. The list may therefore have no partition in the parent yet, so allocate
        // one if needed.
        match &event.list {
            Some(_) => self.ensure_partition_of(event),
            None => self.namespaces.partition_of(event),
        }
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

    /// Returns each person's tokens, except those that have been erased.
    pub fn without_erased_tokens(
        &self,
        namespace: &Namespace,
        persons: &[Vec<SubjectToken>],
    ) -> Vec<Vec<SubjectToken>> {
        let erased = self.erased_subjects();
        let mut persons = persons.to_vec();
        for tokens in &mut persons {
            tokens.retain(|subject| erased.get(namespace, subject.token).is_none());
        }
        persons
    }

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

    /// Returns `false` if none of the tokens is linked. This is cheaper than a search.
    pub fn may_have_links(&self, partition: NamespaceId, tokens: &[SubjectToken]) -> bool {
        let is_linked = |one: &SubjectToken| self.records.linked_in(one.token).next().is_some();
        self.is_in_family(self.namespaces.owner(partition)) || tokens.iter().any(is_linked)
    }

    /// Like [`Self::may_have_links`], for a namespace that may be unknown.
    pub(crate) fn has_links(&self, namespace: &Namespace, tokens: &[SubjectToken]) -> bool {
        self.namespaces.id(namespace).is_ok_and(|id| self.may_have_links(id, tokens))
    }

    /// Returns the children in which a subject has an identifier that it lacks in the parent. A
    /// national phone number is a different one in a child with another phone country.
    pub fn local_subjects<'a>(&self, subject: &Subject<'a>) -> Vec<Subject<'a>> {
        let parent = self.namespaces.owner(subject.partition);
        let is_local = |one: &SubjectToken| {
            let shared = one.in_parent(parent.0).map(|shared| shared.token);
            one.role == TokenRole::Primary
                && subject.tokens.iter().all(|own| Some(own.token) != shared)
        };
        let local = subject.children.iter().filter(|(_, tokens)| tokens.iter().any(is_local));
        local
            .filter_map(|(name, tokens)| Some(Subject::new(self.child(parent, name)?, tokens)))
            .collect()
    }

    /// Looks up a child namespace of `parent`. The child may have been removed or reparented since
    /// the request was created.
    pub fn child(&self, parent: NamespaceId, name: &Namespace) -> Option<NamespaceId> {
        let id = self.namespaces.id(name).ok();
        id.filter(|id| self.namespaces.parent(*id) == Some(parent))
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

    /// Records a `Linked` event. Each entry of `persons` contains the tokens of one person.
    pub fn record_linked(
        &mut self,
        namespace: &Namespace,
        list: Option<&ListRef>,
        persons: Vec<Vec<SubjectToken>>,
    ) -> Result<EventId, Rejection> {
        let event = Event {
            id: self.derived_id(),
            namespace: Some(namespace.clone()),
            list: list.cloned(),
            ..self.event(EventKind::Linked, Detail::Linked(persons))
        };
        self.record(event)
    }

    /// Handles an explicit request to link the identifiers of one person.
    pub fn link_identifiers(&mut self, link: &LinkIdentifiers) -> Reply {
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

    /// Returns the outcome of an explicit link, whose first event is `event_id`.
    pub fn link_outcome(&self, event_id: Option<EventId>, joined_accounts: bool) -> CommandOutcome {
        let revision = self.state.revision;
        match event_id {
            Some(event_id) if joined_accounts => CommandOutcome::Preference(Recorded {
                event_id,
                revision,
                changed: true,
                received_at: self.state.log_time,
                joined_accounts,
            }),
            _ => CommandOutcome::Registry {
                event_id,
                revision,
                changed: event_id.is_some(),
                purpose: None,
            },
        }
    }

    /// Applies a backfill batch, linking identifiers that appeared together in earlier events. A
    /// batch that was already processed is ignored.
    pub fn backfill_links(&mut self, batch: &BackfillLinks) -> Reply {
        if batch.after != self.state.link_backfill.scanned_to {
            return Ok(self.done());
        }
        for (namespace, persons) in &batch.persons {
            let id = self.state.namespaces.id(namespace)?;
            let mut new = self.state.without_erased_tokens(namespace, persons);
            new.retain(|tokens| self.state.would_link(id, tokens).0);
            if !new.is_empty() {
                self.record_linked(namespace, None, new.clone())?;
            }
            for tokens in &new {
                self.inherit(&Subject::new(id, tokens), self.events.len(), None)?;
            }
        }
        self.state.link_backfill.scanned_to = batch.to;
        Ok(self.done())
    }

    pub fn derived_id(&self) -> EventId {
        let number = self.events.len() as u64;
        self.command.event_id.derive(DERIVED_ORDINAL_BASE | number)
    }
}
