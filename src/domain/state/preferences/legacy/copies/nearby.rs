//! Visits a few linked identifiers without building a [`Graph`](super::graph).

use smallvec::SmallVec;

use crate::state::preferences::store::record::Record;
use crate::state::{State, registry::NamespaceId};
use crate::{Feature, SubjectToken, Token, limits};

impl State {
    /// Returns the tokens and all that any partition links to them. Returns `None` if they could
    /// exceed the limit on a person's identifiers, or if a family can have further links.
    pub(crate) fn few_linked(
        &self,
        partition: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Option<SmallVec<Token, { limits::MAX_IDENTIFIERS }>> {
        if !self.supports(Feature::Inheritance)
            || self.is_in_family(self.namespaces.owner(partition))
        {
            return None;
        }
        let mut all: SmallVec<_, _> = tokens.iter().map(|one| one.token).collect();
        let mut visited = 0;
        while let Some(&token) = all.get(visited) {
            visited += 1;
            for next in self.records.successors(token) {
                if !all.contains(&next.token()) {
                    all.push(next.token());
                }
            }
            if all.len() > limits::MAX_IDENTIFIERS {
                return None;
            }
        }
        Some(all)
    }

    /// Returns `false` only if a subject's graph has nothing but opt-ins. Links, numbers and
    /// devices are the only ways in which a graph extends, and a pointer is a record.
    pub(crate) fn may_reach_opt_out(
        &self,
        partition: NamespaceId,
        tokens: &[SubjectToken],
    ) -> bool {
        let is_opt_in =
            |record: Record<'_>| matches!(record, Record::Statement(one) if one.opts_in());
        let has_more = |token: Token| {
            self.records.of_token(token).any(|(_, records)| !records.all().all(is_opt_in))
                || self.records.numbers(token).next().is_some()
                || self.records.attachments(token).next().is_some()
        };
        self.few_linked(partition, tokens).is_none_or(|all| all.into_iter().any(has_more))
    }
}
