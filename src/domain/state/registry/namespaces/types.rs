//! Tracks the identifier types that have been written in each namespace.
//!
//! Records do not store their type, so the types of events before feature level 16 come from a scan
//! of the journal. The scan records no events, so the state hash excludes these tables.

use std::sync::Arc;

use refrain_proto::{
    persisted::{self, RuleSection},
    v1,
};
use sha2::{Digest as _, Sha256};

use super::{NamespaceId, Namespaces};
use crate::{
    command::{BackfillTypes, TypeHistory},
    encoding::{DecodeError, Stored, encode},
    event::{Detail, Event},
    feature::Feature,
    identifier_types::{NamespaceTypes, TypeLabel, TypeRules, TypeSettings, hashed_type},
    names::IdentifierType,
    outcome::CommandOutcome,
    rejection::Rejection,
    state::{JournalScan, State, apply::Apply, snapshot::rule_sections},
    token::TokenRole,
};

impl Event {
    /// Returns the types of the identifiers that the event changes or links, with repetitions.
    fn identifier_types(&self) -> impl Iterator<Item = &str> {
        let linked = match &self.detail {
            Detail::Linked(persons) => &persons[..],
            _ => &[],
        };
        let tokens = self.tokens.iter().map(|token| &token.subject).chain(linked.iter().flatten());
        // Other tokens can have the name of an alias that no caller uses.
        tokens
            .filter(|subject| subject.role == TokenRole::Primary)
            .map(|subject| &subject.identifier_type)
            .filter(|name| ![IdentifierType::PLACEHOLDER, IdentifierType::PADDED].contains(name))
            .map(IdentifierType::as_str)
    }

    /// Returns whether the event may take a namespace from its parent, which needs approval.
    fn leaves_parent(&self) -> bool {
        self.change_id.is_some()
            && matches!(&self.detail, Detail::Configured(settings) if settings.parent.is_some())
    }
}

impl TypeHistory {
    /// Adds an event of this namespace from before feature level 16.
    pub fn add(&mut self, event: &Event) {
        self.has_left_parent |= event.leaves_parent();
        for name in event.identifier_types() {
            // A hash counts as a type of its own only if an older version stored it as one.
            let is_stored = |plain| event.identifier_types().any(|other| other == plain);
            if !self.written.iter().any(|label| label.as_str() == name)
                && !hashed_type(name).is_some_and(is_stored)
                && let label = TypeLabel::of(name)
                && !self.written.contains(&label)
            {
                self.written.push(label);
            }
        }
    }
}

impl Namespaces {
    pub(super) fn types(&self, id: NamespaceId) -> Option<&Arc<NamespaceTypes>> {
        self.row(id)?.types.as_ref()
    }

    pub(super) fn types_mut(&mut self, id: NamespaceId) -> &mut NamespaceTypes {
        self.version += 1;
        Arc::make_mut(self.rows[usize::from(id.0)].types.get_or_insert_default())
    }

    pub(super) fn type_rules(&self, id: NamespaceId, is_complete: bool) -> TypeRules {
        let parent = self.parent(id).and_then(|parent| self.types(parent));
        TypeRules::new(self.types(id).cloned(), parent.cloned(), is_complete)
    }

    /// Returns the rules of a namespace that has group types.
    pub(crate) fn group_rules(&self, id: NamespaceId) -> Option<TypeRules> {
        let has_groups = |id| self.types(id).is_some_and(|types| !types.groups.is_empty());
        (has_groups(id) || self.parent(id).is_some_and(has_groups))
            .then(|| self.type_rules(id, false))
    }

    pub(crate) fn is_group(&self, id: NamespaceId, name: &IdentifierType) -> bool {
        self.group_rules(id).is_some_and(|rules| rules.is_group(name.as_str()))
    }
}

impl State {
    pub fn type_backfill(&self) -> JournalScan {
        self.type_backfill
    }

    /// Returns whether new settings and a new parent change which types are groups. Rejects a group
    /// that only a child has, because a person's write in a relative would change it.
    pub(super) fn changes_groups(
        &self,
        id: NamespaceId,
        new: &TypeSettings,
        parent: Option<NamespaceId>,
    ) -> Result<bool, Rejection> {
        if new.groups.is_some() {
            self.require(Feature::Groups)?;
        }
        let namespaces = &self.namespaces;
        let table = |id| namespaces.types(id).cloned().unwrap_or_default();
        let (current, mut next) = (table(id), Arc::unwrap_or_clone(table(id)));
        next.aliases = new.aliases.clone().unwrap_or(next.aliases);
        next.groups = new.groups.clone().unwrap_or(next.groups);
        let is_within = |inner: &NamespaceTypes, outer: &NamespaceTypes| {
            inner.groups.iter().all(|name| outer.groups.contains(name))
        };
        if parent.is_some_and(|parent| !is_within(&next, &table(parent)))
            || namespaces.children(id).any(|(child, _)| !is_within(&table(child), &next))
        {
            let why = "a child can list only the group types that its parent has; declare them in \
                       the parent, from which all children inherit them";
            return Err(Rejection::NamespaceSettingsInvalid { why });
        }
        let is_same = is_within(&next, &current) && is_within(&current, &next);
        let next = TypeRules::new(Some(Arc::new(next)), parent.map(table), false);
        Ok(!is_same || next.group_names() != namespaces.type_rules(id, false).group_names())
    }

    pub(super) fn knows_all_types(&self) -> bool {
        self.supports(Feature::IdentifierTypes) && self.type_backfill.is_done()
    }

    /// Returns the written types of each namespace that has any, once all of them are known.
    pub fn written_types(&self) -> Vec<v1::WrittenTypes> {
        self.type_histories()
            .filter(|history| self.knows_all_types() && !history.written.is_empty())
            .map(|history| v1::WrittenTypes {
                namespace: history.namespace.to_string(),
                types: history.written.store(),
                similar: self.read_settings(&history.namespace).types.missing_aliases(),
                synonyms: self.read_settings(&history.namespace).types.open_synonyms(),
            })
            .collect()
    }

    fn type_histories(&self) -> impl Iterator<Item = TypeHistory> + '_ {
        self.namespaces.rows.iter().filter_map(|row| {
            let (namespace, types) = row.name.clone().zip(row.types.as_ref())?;
            (types.has_left_parent || !types.written().is_empty()).then(|| TypeHistory {
                namespace,
                written: types.written().to_vec(),
                has_left_parent: types.has_left_parent,
            })
        })
    }

    pub(crate) fn fold_types(&mut self, event: &Event) {
        let namespace = event.namespace.as_ref();
        let Some(&id) = namespace.and_then(|name| self.namespaces.by_name.get(name)) else {
            return;
        };
        if event.leaves_parent() {
            Arc::make_mut(&mut self.namespaces).types_mut(id).has_left_parent = true;
        }
        for name in event.identifier_types() {
            let name = hashed_type(name)
                .filter(|name| IdentifierType::parse(name).is_ok())
                .unwrap_or(name);
            if !self.namespaces.types(id).is_some_and(|types| types.is_written(name)) {
                self.add_written_type(id, TypeLabel::of(name));
            }
        }
    }

    fn add_written_type(&mut self, id: NamespaceId, label: TypeLabel) {
        if self.namespaces.types(id).is_none_or(|types| types.accepts(&label)) {
            Arc::make_mut(&mut self.namespaces).types_mut(id).insert(label);
        }
    }

    pub(crate) fn type_sections(&self) -> impl Iterator<Item = RuleSection> + '_ {
        let rows = self.type_histories().map(|history| history.store());
        rule_sections(rows, |section| &mut section.type_histories)
    }

    /// Returns a digest with which a snapshot's reader detects missing or damaged rows.
    pub(crate) fn type_digest(&self) -> Option<[u8; 32]> {
        let rows = self.type_histories();
        let bytes: Vec<u8> = rows.flat_map(|row| encode::<persisted::TypeHistory>(&row)).collect();
        (!bytes.is_empty()).then(|| Sha256::digest(&bytes).into())
    }

    pub(crate) fn restore_type_history(
        &mut self,
        row: &persisted::TypeHistory,
    ) -> Result<(), DecodeError> {
        let history = TypeHistory::load(row)?;
        let id = self
            .namespaces
            .id(&history.namespace)
            .or(Err(DecodeError::Damaged("identifier types of an unknown namespace")))?;
        let types = Arc::make_mut(&mut self.namespaces).types_mut(id);
        types.has_left_parent = history.has_left_parent;
        history.written.into_iter().for_each(|label| types.insert(label));
        Ok(())
    }
}

impl Apply<'_> {
    /// Applies a batch of the journal scan, unless it was already applied.
    pub fn backfill_types(&mut self, batch: &BackfillTypes) -> CommandOutcome {
        let state = &mut *self.state;
        if batch.after == state.type_backfill.scanned_to {
            for history in &batch.found {
                // The namespace may have been removed.
                if let Ok(id) = state.namespaces.id(&history.namespace) {
                    let types = Arc::make_mut(&mut state.namespaces).types_mut(id);
                    types.has_left_parent |= history.has_left_parent;
                    for label in &history.written {
                        state.add_written_type(id, label.clone());
                    }
                }
            }
            state.type_backfill.scanned_to = batch.to;
            // Gates must learn when the scan is complete.
            Arc::make_mut(&mut state.namespaces).version += 1;
        }
        self.done()
    }
}
