//! The subject of a write, and the events that link its identifiers.

use crate::state::{JournalScan, State, apply::Apply, registry::NamespaceId};
use crate::{
    BackfillLinks, CommandOutcome, Detail, Event, EventId, EventKind, Feature, ListRef, Namespace,
    Recorded, Rejection, Reply, ServiceName, SubjectToken, TokenRole,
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
            self.link_named(partition, tokens, event);
        }
        Ok(())
    }

    /// Links identifiers that an event has named together.
    pub fn link_named(&mut self, partition: NamespaceId, tokens: &[SubjectToken], event: &Event) {
        if self.supports(Feature::LatestWish) {
            self.tie(partition, tokens, event);
        } else {
            self.link(partition, tokens);
            self.fold_link_import(event, partition, tokens);
        }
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

    /// Returns `false` if none of the tokens is linked. This is cheaper than a search.
    pub fn may_have_links(&self, partition: NamespaceId, tokens: &[SubjectToken]) -> bool {
        let is_linked = |one: &SubjectToken| self.is_linked(one.token);
        self.is_in_family(self.namespaces.owner(partition)) || tokens.iter().any(is_linked)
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
            if self.state.supports(Feature::LatestWish) {
                for tokens in &new {
                    self.write_about(&Subject::new(id, tokens), true, |_| Ok(()))?;
                }
                continue;
            }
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
