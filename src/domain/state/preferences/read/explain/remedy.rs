//! Finds a change that reverses a decision, by evaluating the subject as if it had been made.

use std::slice::from_ref;

use refrain_proto::v1::{Change, Remedy};
use uuid::Uuid;

use super::Subject;
use crate::decision::{Author, Check, Choice, ChoiceKind, Finding, Id, Origin, Role};
use crate::registry::PurposeId;
use crate::state::preferences::read::decide::{Evaluation, Reason, Verdict};
use crate::state::preferences::store::record::StatementKind;
use crate::state::{Key, State, Statement};
use crate::{Decision, EventId, Millis, limits};

impl Subject<'_> {
    pub(super) fn remedy(&self, evaluation: &Evaluation<'_>, verdict: &Verdict) -> Option<Remedy> {
        if verdict.reason == Reason::Overridden {
            return Some(Remedy { end_overrides: true, ..Default::default() });
        }
        // An override hides a descendant's opt-out, which needs a consent of its own.
        let without_overrides = Evaluation { has_overrides: false, ..*evaluation };
        if verdict.decision == Decision::Deny {
            return self.opt_in(evaluation).or_else(|| self.opt_in(&without_overrides));
        }
        self.opt_out(evaluation)
            .or_else(|| Some(Remedy { end_overrides: true, ..self.opt_out(&without_overrides)? }))
    }

    /// Finds an identifier whose opt-out would deny the purpose.
    fn opt_out(&self, evaluation: &Evaluation<'_>) -> Option<Remedy> {
        let purposes = [evaluation.id];
        let denies = |id: &&Id| self.assume(evaluation, from_ref(id), &purposes, false).is_some();
        let is_group = |id: &&Id| self.web.people[**id].role == Role::Group;
        let id = self.web.named.iter().filter(denies).min_by_key(is_group)?;
        Some(self.state.remedy(Change::OptOut, self.position(*id), &purposes))
    }

    /// Finds the consents that would allow the purpose: of one identifier if that is enough, or of
    /// those that are denied, or else of all.
    fn opt_in(&self, evaluation: &Evaluation<'_>) -> Option<Remedy> {
        let web = &self.web;
        let is_group = |id: &Id| web.people[*id].role == Role::Group;
        let is_denied = |id: &Id| match evaluation
            .find(web, web.check(self.state, from_ref(id), evaluation.at))
        {
            Finding::Denied(_) => true,
            finding => finding.denies() && !is_group(id),
        };
        let denied: Vec<_> = web.named.iter().copied().filter(is_denied).collect();
        let all: Vec<_> =
            web.named.iter().copied().filter(|id| !is_group(id) || denied.contains(id)).collect();
        denied.chunks(1).chain([&denied[..], &all]).find_map(|consenting| {
            let mut purposes = Vec::new();
            while let Some(next) = self.assume(evaluation, consenting, &purposes, true) {
                if purposes.contains(&next) || purposes.len() == limits::MAX_PURPOSES_PER_REQUEST {
                    return None;
                }
                purposes.push(next);
            }
            let positions = consenting.iter().filter_map(|id| self.position(*id));
            Some(self.state.remedy(Change::OptIn, positions, &purposes))
        })
    }

    /// Returns the purpose that would be denied if the `changed` identifiers had just made a
    /// choice.
    fn assume(
        &self,
        evaluation: &Evaluation<'_>,
        changed: &[Id],
        purposes: &[PurposeId],
        opts_in: bool,
    ) -> Option<PurposeId> {
        let (state, web) = (self.state, &self.web);
        let (kind, stored) = if opts_in {
            (ChoiceKind::OptIn, StatementKind::OptIn)
        } else {
            (ChoiceKind::OptOut, StatementKind::OptOut)
        };
        let mut people = web.people.clone();
        for &id in changed {
            let key = Key::new(web.namespace, web.sent(self.query.tokens, id)[0].token);
            for &purpose in purposes {
                let at = Millis(evaluation.at.0 + 1);
                let record =
                    Statement::new(purpose, stored, EventId(Uuid::nil()), state.revision + 1, at);
                let (origin, author) = (Origin::Here, Author::Anonymous);
                people.identifiers[id].choices.push(Choice {
                    kind,
                    at,
                    origin,
                    author,
                    record,
                    key,
                });
            }
        }
        let check = Check { people: &people, ..web.check(state, &web.named, evaluation.at) };
        match evaluation.find(web, check) {
            Finding::Denied(denial) => Some(denial.purpose),
            finding => finding.denies().then_some(evaluation.id),
        }
    }
}

impl State {
    /// Describes a choice of the identifiers at `positions`.
    pub(crate) fn remedy(
        &self,
        change: Change,
        positions: impl IntoIterator<Item = u32>,
        purposes: &[PurposeId],
    ) -> Remedy {
        let purposes = || purposes.iter().filter_map(|id| self.registry.purpose(*id));
        let mut consent_texts: Vec<_> = purposes().map(|one| one.consent_text.clone()).collect();
        consent_texts.retain(|text| change == Change::OptIn && !text.is_empty());
        consent_texts.sort_unstable();
        consent_texts.dedup();
        Remedy {
            change: change.into(),
            purposes: purposes().map(|one| one.name.to_string()).collect(),
            identifiers: positions.into_iter().collect(),
            consent_texts,
            end_overrides: false,
        }
    }
}
