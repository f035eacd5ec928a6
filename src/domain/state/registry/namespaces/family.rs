//! The purposes whose opt-outs apply in a whole family, and the scan that rewrites notices.

use std::{collections::BTreeSet, sync::Arc};

use super::{NamespaceId, Namespaces, SettingsEffect};
use crate::decision::Kind;
use crate::state::preferences::{Cause, Subject};
use crate::state::{JournalScan, State, apply::Apply};
use crate::{
    BackfillLinks, Derivation, Event, EventKind, FamilyPurposes, Feature, Namespace,
    NamespaceSettings, Parent, Rejection, Reply, SubjectToken, Token, registry::PurposeId,
};

impl Namespaces {
    /// Returns the purposes that a namespace lists, or `None` if it never has.
    pub fn listed_for_family(&self, id: NamespaceId) -> Option<&[PurposeId]> {
        self.row(id)?.family.as_deref()
    }
}

impl State {
    /// Returns the purposes whose opt-outs apply in the family of a namespace.
    pub(crate) fn family_purposes(&self, id: NamespaceId) -> Vec<PurposeId> {
        let root = self.namespaces.parent(id).unwrap_or(id);
        self.nonessential(self.namespaces.listed_for_family(root).unwrap_or_default())
    }

    fn covers_all(&self, list: &[PurposeId], others: &[PurposeId]) -> bool {
        others.iter().all(|other| self.registry.path(*other).any(|step| list.contains(&step)))
    }

    /// Validates a new list for a namespace that will have `parent`, and returns its effect.
    pub(super) fn plan_family(
        &self,
        id: NamespaceId,
        purposes: &FamilyPurposes,
        parent: Option<NamespaceId>,
    ) -> Result<SettingsEffect, Rejection> {
        let new = self.preferable(purposes.names())?;
        let current = self.namespaces.listed_for_family(id);
        if purposes.0.is_none() || current == Some(&new) {
            Ok(SettingsEffect::Unchanged)
        } else if parent.is_some() && !new.is_empty() {
            let why = "only a parent can have `family_purposes`; configure them in the parent";
            Err(Rejection::NamespaceSettingsInvalid { why })
        } else if self.covers_all(&new, &self.nonessential(current.unwrap_or_default())) {
            Ok(SettingsEffect::Narrowing)
        } else {
            Ok(SettingsEffect::Widening)
        }
    }

    /// Runs before settings with the purposes `listed` take effect. Gives a new family its GPC
    /// purposes, and starts a scan if an existing one gains a purpose.
    pub(super) fn prepare_family(
        &mut self,
        settings: &NamespaceSettings,
        listed: &[PurposeId],
    ) -> Result<(), Rejection> {
        let has_children = |state: &Self, id| state.namespaces.children(id).next().is_some();
        let id = self.namespaces.id(&settings.namespace)?;
        if !self.supports(Feature::LatestWish)
            && has_children(self, id)
            && !self.covers_all(&self.family_purposes(id), listed)
        {
            self.family_backfill = JournalScan { scanned_to: 0, scan_until: self.revision };
        }
        if let Some(Parent(Some(parent))) = &settings.parent
            && let parent = self.namespaces.id(parent)?
            && self.supports(Feature::FamilyPurposes)
            && !has_children(self, parent)
        {
            let gpc = self.signal_settings(parent);
            let namespaces = Arc::make_mut(&mut self.namespaces);
            namespaces.rows[usize::from(parent.0)].family.get_or_insert(gpc);
        }
        Ok(())
    }

    /// Starts the scan that rewrites the notices, after a change that can affect anyone's
    /// decisions.
    pub(crate) fn restart_notice_scan(&mut self) {
        if self.supports(Feature::LatestWish) && self.records.len() > 0 {
            self.family_backfill = JournalScan { scanned_to: 0, scan_until: self.revision };
            Arc::make_mut(&mut self.namespaces).version += 1;
        }
    }

    /// Applies a change to a namespace's settings, and restarts the scan if the rules read them.
    pub(super) fn change_settings(
        &mut self,
        name: &Namespace,
        change: impl FnOnce(&mut Self) -> Result<(), Rejection>,
    ) -> Result<(), Rejection> {
        let relevant = |state: &Self| {
            let mut settings = state.namespace_settings(name)?;
            (settings.ask_again_after_days, settings.types.declared) = (None, None);
            let family = state.family(state.namespaces.id(name)?).into_iter();
            let mut partitions = family.flat_map(|id| state.namespaces.partitions(id));
            Ok::<_, Rejection>((settings, partitions.any(|id| state.records.is_occupied(id))))
        };
        let (before, was_used) = relevant(self)?;
        change(self)?;
        let (after, is_used) = relevant(self)?;
        if before != after && (was_used || is_used) {
            self.restart_notice_scan();
            // Under the rules of level 19, the change can leave copies without a source.
            self.converted_shards = 0;
        }
        Ok(())
    }

    /// Returns the progress of the scan for the opt-outs that a change of settings has affected.
    pub fn family_backfill(&self) -> JournalScan {
        self.family_backfill
    }

    /// Returns an event's tokens for the scan, with the work of visiting them. One visit covers an
    /// identifier's whole family, so an event is skipped if all of its tokens are in `visited`.
    pub fn tokens_to_spread(
        &self,
        event: &Event,
        visited: &mut BTreeSet<(u16, Token)>,
    ) -> Option<(Vec<SubjectToken>, usize)> {
        let namespace = event.namespace.as_ref().filter(|_| self.spreads_in_family(event))?;
        let id = self.namespaces.id(namespace).ok()?;
        let tokens: Vec<_> = event.subjects().map(SubjectToken::without_parent).collect();
        let root = self.namespaces.parent(id).unwrap_or(id);
        let known = visited.len();
        let shared = |one: &SubjectToken| self.shared_token(id, one).unwrap_or(one.token);
        visited.extend(tokens.iter().map(|one| (root.0, shared(one))));
        let work = self.work_for(namespace, &tokens, 1);
        (visited.len() > known || !self.supports(Feature::LatestWish)).then_some((tokens, work))
    }

    /// Returns whether the scan must visit an event's tokens. Below feature level 20, it looks only
    /// for the opt-outs in a child that apply in its family.
    pub(crate) fn spreads_in_family(&self, event: &Event) -> bool {
        let Some(Ok(id)) = event.namespace.as_ref().map(|name| self.namespaces.id(name)) else {
            return false;
        };
        if self.supports(Feature::LatestWish) {
            let kinds = [EventKind::OptOut, EventKind::Preferences, EventKind::Repeated];
            // An opt-in needs a notice of its own only if an account has spoken for its owner.
            let is_address = |one: &SubjectToken| {
                matches!(Kind::of(&one.identifier_type), Kind::Email | Kind::Phone)
            };
            return !event.tokens.is_empty()
                && !event.is_bounce()
                && (kinds.contains(&event.kind)
                    || event.kind == EventKind::OptIn && !event.subjects().any(is_address)
                    || event.derivation == Some(Derivation::Lifted));
        }
        let listed = self.family_purposes(id);
        let overlaps =
            |own: PurposeId| listed.iter().any(|other| self.narrower(own, *other).is_some());
        matches!(event.kind, EventKind::OptOut | EventKind::Preferences | EventKind::Repeated)
            && self.namespaces.parent(id).is_some()
            && event.purposes.iter().filter_map(|name| self.registry.id(name)).any(overlaps)
    }
}

impl Apply<'_> {
    /// Applies a batch of the family scan, unless it was applied or the scan has restarted.
    pub fn spread_earlier_opt_outs(&mut self, batch: &BackfillLinks) -> Reply {
        let expected = JournalScan { scanned_to: batch.after, scan_until: batch.spread_until };
        if self.state.family_backfill == expected {
            for (namespace, persons) in &batch.persons {
                let id = self.state.namespaces.id(namespace)?;
                for tokens in persons {
                    if self.state.supports(Feature::LatestWish) {
                        let cause = Cause { event: self.command.event_id, service: None };
                        self.announce(&vec![(id, tokens.clone())], cause)?;
                    } else {
                        self.inherit(&Subject::new(id, tokens), self.events.len(), None)?;
                    }
                }
            }
            self.state.family_backfill.scanned_to = batch.to;
            if self.state.family_backfill.is_done() {
                // Gates must learn that the notices are complete.
                Arc::make_mut(&mut self.state.namespaces).version += 1;
            }
        }
        Ok(self.done())
    }
}
