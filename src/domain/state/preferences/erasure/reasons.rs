//! Erases the free text that staff have written about a person in a proposed change.

use std::sync::Arc;

use super::erased::ErasedSubjects;
use crate::state::State;
use crate::{
    Detail, Event, EventKind, Feature, Namespace, OverrideTerms, ProposedChange, SubjectToken,
    Token,
};

impl State {
    /// Returns the value for [`Basis::people`](crate::Basis::people).
    pub(crate) fn people_in(&self, change: &ProposedChange) -> Vec<SubjectToken> {
        if self.supports(Feature::ErasedReasons)
            && let Some((namespace, tokens)) = change.subjects()
            && let Ok(id) = self.namespaces.id(namespace)
        {
            return self.covered_tokens(id, tokens, true);
        }
        Vec::new()
    }

    /// Drops the pending changes that concern a token, and the reasons of its overrides.
    pub(super) fn forget_reasons(&mut self, namespace: &Namespace, token: Token) {
        let has_token = |tokens: &[SubjectToken]| tokens.iter().any(|one| one.token == token);
        self.pending.retain(|_, pending| {
            let people = pending.basis.as_ref().map_or(&[][..], |basis| &basis.people);
            pending.change.subjects().is_none_or(|(own, subjects)| {
                own != namespace || !has_token(subjects) && !has_token(people)
            })
        });
        let ended = Arc::make_mut(&mut self.monitor).ended_overrides_mut();
        for terms in self.overrides.values_mut().chain(ended).map(|one| &mut one.terms) {
            if terms.namespace == *namespace && has_token(terms.subject.as_slice()) {
                terms.reason.clear();
            }
        }
    }
}

impl ErasedSubjects {
    /// Returns whether an event is a proposal that concerns an erased person. Its reason may
    /// describe them, so it is removed even if it also names someone else.
    pub fn hides_proposal(&self, event: &Event, also: &[Token]) -> bool {
        self.erases_reasons
            && event.kind == EventKind::ChangeProposed
            && event.mentions().any(|token| also.contains(&token) || self.hides(event, token))
    }

    /// Clears the free text in an event about an erased person, which may await its removal.
    /// `terms` are those of the override that the event refers to.
    pub fn clear_reasons(&self, event: &mut Event, terms: Option<&mut OverrideTerms>) {
        if let Some(terms) = terms
            && terms.subject.iter().any(|one| self.get(&terms.namespace, one.token).is_some())
        {
            terms.reason.clear();
        }
        if !event.has_reason() || !event.mentions().any(|token| self.hides(event, token)) {
            return;
        }
        if let Some(basis) = &mut event.basis {
            basis.reason.clear();
        }
        if let Detail::EvidenceRead(read) = &mut event.detail {
            read.reason.clear();
        }
        if let Detail::Proposed(change) = &mut event.detail
            && let ProposedChange::Override(terms) = &mut **change
        {
            terms.reason.clear();
        }
    }
}
