//! Finds a change that reverses a decision, by evaluating the subject as if it had been made.

use refrain_proto::v1::{Change, Remedy};
use uuid::Uuid;

use super::super::merge::{MergedRecords, MergedSubject};
use super::Explainer;
use crate::state::preferences::read::decide::Evaluation;
use crate::state::preferences::read::decide::Reason;
use crate::state::preferences::read::decide::Verdict;
use crate::state::preferences::store::record::{Companions, Statement, StatementKind};
use crate::{Decision, EventId, IdentifierType, Millis, SubjectToken, limits, registry::PurposeId};

/// Some of a subject's identifiers.
type Identifiers<'t> = [&'t [SubjectToken]];

impl Explainer<'_> {
    pub(crate) fn remedy(&self, evaluation: &Evaluation<'_>, verdict: &Verdict) -> Option<Remedy> {
        if verdict.reason == Reason::Overridden {
            return Some(Remedy { end_overrides: true, ..Default::default() });
        }
        if verdict.decision == Decision::Deny {
            // An override hides a descendant's opt-out, which needs a consent of its own.
            let without_overrides = Evaluation { has_overrides: false, ..*evaluation };
            return self.opt_in(evaluation).or_else(|| self.opt_in(&without_overrides));
        }
        self.opt_out(evaluation).or_else(|| {
            let remedy = self.opt_out(&Evaluation { has_overrides: false, ..*evaluation })?;
            Some(Remedy { end_overrides: true, ..remedy })
        })
    }

    /// Finds an identifier whose opt-out would deny the purpose.
    fn opt_out(&self, evaluation: &Evaluation<'_>) -> Option<Remedy> {
        let purposes = [evaluation.id];
        let denies = |tokens: &&[SubjectToken]| {
            // An opt-out does not replace an opt-in that expires.
            let verdict = self.assume(evaluation, &[tokens], &purposes, StatementKind::Separate);
            verdict.decision == Decision::Deny
        };
        let tokens = self.subject.identifiers().map(|(tokens, _)| *tokens).find(denies)?;
        Some(self.change(Change::OptOut, &[tokens], &purposes))
    }

    /// Finds the consents that would allow the purpose: of one identifier if that is enough, or of
    /// those that are denied, or else of all.
    fn opt_in(&self, evaluation: &Evaluation<'_>) -> Option<Remedy> {
        let denied = evaluation.findings(&self.subject).filter(|(_, one)| one.denies());
        let denied: Vec<_> = denied.map(|(tokens, _)| tokens).collect();
        let registry = &*self.state.registry;
        let all: Vec<_> = self.subject.identifiers().map(|(tokens, _)| *tokens).collect();
        denied.chunks(1).chain([&denied[..], &all]).find_map(|consenting| {
            let mut purposes = Vec::new();
            loop {
                let verdict = self.assume(evaluation, consenting, &purposes, StatementKind::OptIn);
                if verdict.decision == Decision::Allow {
                    return Some(self.change(Change::OptIn, consenting, &purposes));
                }
                let part = verdict.refused_part.and_then(|name| registry.id(&name));
                let next = part.unwrap_or(evaluation.id);
                if purposes.contains(&next) || purposes.len() == limits::MAX_PURPOSES_PER_REQUEST {
                    return None;
                }
                purposes.push(next);
            }
        })
    }

    /// Evaluates the subject as if the `changed` identifiers had just stated a preference.
    fn assume(
        &self,
        evaluation: &Evaluation<'_>,
        changed: &Identifiers<'_>,
        purposes: &[PurposeId],
        kind: StatementKind,
    ) -> Verdict {
        let (state, namespace) = (self.state, self.subject.namespace);
        let mut all = self.subject.identifiers().map(|(tokens, merged)| {
            let view = state.identifier_view(namespace, tokens, merged, evaluation.at);
            let mut added = Vec::new();
            if !purposes.is_empty() {
                added = self.statements.due_inheritance(tokens);
            }
            let mut records = MergedRecords::of(view);
            for purpose in purposes.iter().filter(|_| changed.contains(tokens)) {
                let (id, at) = (EventId(Uuid::nil()), Millis(evaluation.at.0 + 1));
                let mut record = Statement::new(*purpose, kind, id, state.revision + 1, at);
                // An opt-in marks a number as reused if its links suggest a household.
                let is_number = tokens[0].identifier_type == IdentifierType::PHONE;
                let is_shared = state.looks_shared(namespace, tokens)
                    || is_number && self.statements.accounts > 1;
                record.set_companions(if is_shared { Companions::ALL } else { Companions::NONE });
                added.push(record);
                if is_shared && kind.opts_in() {
                    records.contest_consents();
                }
            }
            (*tokens, records.extended(added.iter()))
        });
        let first = all.next();
        evaluation.evaluate(&MergedSubject {
            namespace,
            first,
            others: all.collect(),
            is_one_check: true,
        })
    }

    fn change(&self, change: Change, of: &Identifiers<'_>, purposes: &[PurposeId]) -> Remedy {
        self.state.remedy(change, of.iter().filter_map(|tokens| self.position(tokens)), purposes)
    }
}
