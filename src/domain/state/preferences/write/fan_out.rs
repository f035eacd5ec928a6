//! Estimates the work that a write causes through links, lists and related namespaces.

use crate::state::State;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::store::record::Key;
use crate::{
    command::{AppendRows, Body, Command, ImportChunk, ImportRow, TokensByNamespace},
    feature::Feature,
    limits,
    names::Namespace,
    token::{SubjectToken, Token},
};

impl State {
    /// Estimates the cost of applying a write about one person. An opt-out of one purpose for an
    /// unlinked token costs 2.
    pub(crate) fn work(&self, body: &Body) -> usize {
        match body {
            Body::SetPreference(set) => {
                self.work_for(&set.namespace, &set.tokens, set.denied.len() + set.opt_in.len())
            }
            Body::ReportSignal(signal) => {
                self.work_for(&signal.namespace, &signal.tokens, limits::MAX_SIGNAL_PURPOSES / 4)
            }
            Body::LinkIdentifiers(link) => self.work_for(&link.namespace, &link.tokens, 0),
            _ => 0,
        }
    }

    pub(crate) fn row_work(&self, namespace: &Namespace, row: &ImportRow) -> usize {
        match row {
            ImportRow::OptOut { tokens, purposes, .. } => {
                self.work_for(namespace, tokens, purposes.len())
            }
            ImportRow::Refused => 0,
        }
    }

    /// In each namespace of the family, every token that is named or linked can get a record per
    /// purpose, and is compared with each named token.
    pub(crate) fn work_for(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        purposes: usize,
    ) -> usize {
        let Ok(id) = self.namespaces.id(namespace) else { return 0 };
        let root = self.namespaces.parent(id).unwrap_or(id);
        let links = |token| {
            let ties = self.records.ties_of(token).into_iter().map(|(_, tied)| tied.ties.len());
            ties.sum::<usize>() + self.link_count(token)
        };
        let linked: usize = tokens.iter().flat_map(SubjectToken::parts).map(links).sum();
        (tokens.len() + linked)
            * (tokens.len() + purposes)
            * (1 + self.namespaces.children(root).count())
    }

    /// Loads the people of some commands into the CPU's cache.
    pub fn prefetch(&self, commands: &[Command]) {
        let named = commands.iter().flat_map(|command| match &command.body {
            Body::SetPreference(set) => &set.tokens[..],
            Body::LinkIdentifiers(link) => &link.tokens,
            _ => &[],
        });
        self.prefetch_subjects(named);
    }

    pub(crate) fn prefetch_subjects<'t>(&self, subjects: impl Iterator<Item = &'t SubjectToken>) {
        let mut tokens = Vec::with_capacity(64);
        for SubjectToken { token, suffix, .. } in subjects {
            tokens.push(*token);
            tokens.extend(suffix.as_ref().map(|digits| Token { bytes: digits.token, ..*token }));
        }
        self.records.prefetch(tokens);
    }

    /// Returns whether a command may visit so many records that it should not be applied on a
    /// thread that also serves requests. The result does not affect the outcome.
    pub fn is_slow_to_apply(&self, body: &Body) -> bool {
        match body {
            Body::SetPreference(set) => {
                let new = set.denied.len();
                self.fans_out(&set.namespace, &set.tokens, new, &set.children)
            }
            Body::ReportSignal(signal) => {
                let new = limits::MAX_SIGNAL_PURPOSES;
                self.fans_out(&signal.namespace, &signal.tokens, new, &signal.children)
            }
            Body::ResetTime(_) | Body::RaiseFeatureLevel(_) => true,
            Body::Approve(approve) => self
                .pending
                .get(&approve.change_id)
                .is_some_and(|pending| pending.change.parent().is_some()),
            Body::LinkIdentifiers(link) => {
                self.fans_out(&link.namespace, &link.tokens, 0, &link.children)
            }
            Body::BackfillLinks(batch) => batch.spread_until > 0,
            Body::ImportChunk(ImportChunk { namespace, rows, .. })
            | Body::AppendRows(AppendRows { namespace, rows, .. }) => {
                let copies = rows.iter().map(row_copies).sum::<usize>();
                copies + rows.len() * self.copies_in_family(namespace)
                    > limits::INLINE_CHILD_RECORDS
            }
            _ => false,
        }
    }

    /// Returns the most records that an opt-out in a child adds for its relatives.
    fn copies_in_family(&self, namespace: &Namespace) -> usize {
        let parent = self.namespaces.id(namespace).ok().and_then(|id| self.namespaces.parent(id));
        parent.map_or(0, |id| self.family_purposes(id).len() * self.namespaces.children(id).count())
    }

    /// Returns whether a write about one person, with `new` opt-outs, is slow to apply.
    fn fans_out(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        new: usize,
        children: &TokensByNamespace,
    ) -> bool {
        if self.supports(Feature::LatestWish) {
            return self.work_for(namespace, tokens, new) > limits::INLINE_CHILD_RECORDS;
        }
        let Ok(id) = self.namespaces.id(namespace) else {
            return false;
        };
        let is_on_many_lists =
            |one: &SubjectToken| self.link_count(one.token) > limits::INLINE_LINKS;
        if self.namespaces.has_lists(id) && tokens.iter().any(is_on_many_lists) {
            return true;
        }
        if self.is_in_family(id) {
            // Every namespace of the family can inherit every opt-out of every linked token.
            let graph = Graph::new(self, id, tokens, &[]).with_devices(self);
            let records = graph.members.iter().map(|member| new + member.records(self).len());
            return records.sum::<usize>() * graph.namespaces.len() > limits::INLINE_CHILD_RECORDS;
        }
        if children.is_empty() {
            return false;
        }
        // Each token in a child also receives the person's existing opt-outs.
        let records = |subject: &SubjectToken| self.records.get(&Key::new(id, subject.token));
        let existing = tokens.iter().map(|one| records(one).iter().count()).max();
        child_tokens(children) * new.max(existing.unwrap_or(0)) > limits::INLINE_CHILD_RECORDS
    }
}

fn row_copies(row: &ImportRow) -> usize {
    match row {
        ImportRow::OptOut { purposes, children, .. } => child_tokens(children) * purposes.len(),
        ImportRow::Refused => 0,
    }
}

fn child_tokens(children: &TokensByNamespace) -> usize {
    children.iter().map(|(_, tokens)| tokens.len()).sum()
}
