//! Applies a preference change, and copies its opt-outs to the linked identifiers.

use super::copies::joins::Join;
use crate::state::preferences::store::record::Statement;
use crate::state::preferences::write::change::SubjectChange;
use crate::state::{State, apply::Apply};
use crate::{CommandOutcome, Feature, Namespace, Recorded, Rejection, Reply, SubjectToken};

impl State {
    fn legacy_find_redundant(&self, change: &SubjectChange<'_>) -> Option<Statement> {
        if change.is_direct_statement()
            && self.supports(Feature::LinkedIdentifiers)
            && !self.all_linked_have_copies(change)
        {
            return None;
        }
        self.find_repeated(change, &|opt_in| self.renews_consent(change, opt_in))
    }

    /// Returns whether all linked identifiers already have every opt-out in the change.
    fn all_linked_have_copies(&self, change: &SubjectChange<'_>) -> bool {
        let persons = self.persons(change.namespace_id, change.tokens);
        persons.iter().flatten().all(|identifier| {
            let records = self.records.get(&identifier.key);
            change.denied.iter().all(|purpose| records.is_opted_out(&self.registry, *purpose))
        })
    }

    /// Returns the change's tokens, followed by all tokens of their persons.
    fn with_linked_tokens(&self, change: &SubjectChange<'_>) -> Vec<SubjectToken> {
        let mut subjects = change.tokens.to_vec();
        if self.supports(Feature::LinkedIdentifiers) {
            let linked = self.persons(change.namespace_id, change.tokens).into_iter().flatten();
            subjects.extend(linked.filter_map(|one| self.namespaces.subject(one)));
        }
        subjects
    }
}

impl Apply<'_> {
    pub fn legacy_apply_change(
        &mut self,
        mut change: SubjectChange<'_>,
    ) -> Result<Recorded, Rejection> {
        self.state.drop_unusable_details(&mut change);
        let join = self.state.find_join(change.namespace_id, change.tokens);
        let mut recorded = match self.state.legacy_find_redundant(&change) {
            Some(existing) => {
                self.repeat_change(&change, &self.state.with_linked_tokens(&change), &existing)
            }
            None => self.record_change(&mut change)?,
        };
        if self.state.supports(Feature::LinkedIdentifiers) && !change.awaits_confirmation() {
            self.link_and_propagate(&change)?;
        }
        recorded.joined_accounts = self.legacy_report_join(change.namespace, join);
        Ok(recorded)
    }

    pub fn legacy_retry(&mut self, change: SubjectChange<'_>, cached: CommandOutcome) -> Reply {
        let state = &mut *self.state;
        let is_in_effect = change.denied.is_empty()
            || state.all_linked_have_copies(&change) && state.all_named_opted_out(&change);
        if !is_in_effect {
            return self.legacy_apply_change(change).map(CommandOutcome::Preference);
        }
        state.track_repeat(&change, &state.with_linked_tokens(&change));
        Ok(cached)
    }

    pub(super) fn legacy_report_join(&mut self, namespace: &Namespace, join: Option<Join>) -> bool {
        let Some(join) = join else {
            return false;
        };
        let [one, other] = join.accounts;
        let is_joined = self.state.person(one).iter().any(|member| member.key == other.key);
        if is_joined {
            self.count_join(namespace, &join);
        }
        is_joined
    }
}
