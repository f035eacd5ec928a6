//! Tracks which events in the reference model have readable evidence.

use super::{Model, ModelReply};
use crate::*;

/// An event with evidence.
pub(super) struct EvidenceEvent {
    revision: Revision,
    namespace: Namespace,
    tokens: Vec<Token>,
}

impl Model {
    /// Records the evidence of the latest event, if it has any.
    pub(super) fn record_evidence(&mut self, set: &SetPreference) {
        if set.evidence.is_some() {
            self.evidence.push(EvidenceEvent {
                revision: self.revision,
                namespace: set.namespace.clone(),
                tokens: set.tokens.iter().map(|subject| subject.token).collect(),
            });
        }
    }

    /// Returns the revisions of the events whose evidence is still readable.
    pub(in crate::tests::properties) fn evidence_revisions(&self) -> Vec<Revision> {
        self.evidence.iter().map(|event| event.revision).collect()
    }

    pub(super) fn read(&mut self, command: &Command, read: &ReadEvidence) -> ModelReply {
        let is_requested = |event: &EvidenceEvent| {
            let named = |subject: &SubjectToken| event.tokens.contains(&subject.token);
            event.revision == read.revision
                && event.namespace == read.namespace
                && read.tokens.iter().any(named)
        };
        if !self.namespaces.contains(&read.namespace) {
            return Err("NAMESPACE_UNKNOWN");
        }
        if !self.evidence.iter().any(is_requested) {
            return Err("EVIDENCE_UNKNOWN");
        }
        self.revision += 1;
        Ok(CommandOutcome::Registry {
            event_id: Some(command.event_id),
            revision: self.revision,
            changed: true,
            purpose: None,
        })
    }

    pub(super) fn erase(&mut self, command: &Command, erase: &EraseEvidence) -> ModelReply {
        if !self.namespaces.contains(&erase.namespace) {
            return Err("NAMESPACE_UNKNOWN");
        }
        let before = self.evidence.len();
        self.evidence.retain(|event| {
            let named = |subject: &SubjectToken| event.tokens.contains(&subject.token);
            event.namespace != erase.namespace || !erase.tokens.iter().any(named)
        });
        let erased = (before - self.evidence.len()) as u64;
        if erased > 0 {
            self.revision += 1;
        }
        Ok(CommandOutcome::Erased {
            event_id: (erased > 0).then_some(command.event_id),
            revision: self.revision,
            erased,
            remaining: 0,
        })
    }
}
