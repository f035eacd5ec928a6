//! Estimates the work that a write causes in child namespaces.

use super::super::State;
use super::record::Key;
use crate::{
    command::{AppendRows, Body, ImportChunk, ImportRow, TokensByNamespace},
    limits,
    names::Namespace,
    token::SubjectToken,
};

impl State {
    /// Returns whether a command may copy so many records to child namespaces that it should not be
    /// applied on a thread that also serves requests. The result does not affect the outcome.
    pub fn is_slow_to_apply(&self, body: &Body) -> bool {
        let copies = match body {
            Body::SetPreference(set) => {
                let new = set.opt_out.len();
                self.copies(&set.namespace, &set.tokens, new, &set.children)
            }
            Body::ReportSignal(signal) => {
                let new = limits::MAX_SIGNAL_PURPOSES;
                self.copies(&signal.namespace, &signal.tokens, new, &signal.children)
            }
            Body::LinkIdentifiers(link) => {
                self.copies(&link.namespace, &link.tokens, 0, &link.children)
            }
            Body::ImportChunk(ImportChunk { rows, .. })
            | Body::AppendRows(AppendRows { rows, .. }) => rows.iter().map(row_copies).sum(),
            _ => 0,
        };
        copies > limits::INLINE_CHILD_RECORDS
    }

    /// Each token in a child receives the `new` opt-outs and the person's existing ones.
    fn copies(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        new: usize,
        children: &TokensByNamespace,
    ) -> usize {
        if children.is_empty() {
            return 0;
        }
        let existing = self.namespaces.id(namespace).ok().and_then(|id| {
            let records = |subject: &SubjectToken| self.records.get(&Key::new(id, subject.token));
            tokens.iter().map(|one| records(one).iter().count()).max()
        });
        child_tokens(children) * new.max(existing.unwrap_or(0))
    }
}

fn row_copies(row: &ImportRow) -> usize {
    match row {
        ImportRow::OptOut {
            purposes, children, ..
        } => child_tokens(children) * purposes.len(),
        ImportRow::Refused => 0,
    }
}

fn child_tokens(children: &TokensByNamespace) -> usize {
    children.iter().map(|(_, tokens)| tokens.len()).sum()
}
