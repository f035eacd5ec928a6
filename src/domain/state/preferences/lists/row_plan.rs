//! A shortcut for imported rows about subjects that have no records, links or region.
//!
//! Such a row has no links to follow and no earlier records to compare with, so its event differs
//! from that of the previous such row only in its ID, token and time.

use super::super::store::record::Key;
use super::rows::ListRow;
use crate::state::apply::Apply;
use crate::{
    event::{Event, EventToken},
    outcome::Recorded,
    registry::PurposeId,
    rejection::Rejection,
    token::SubjectToken,
};

#[cfg(test)]
thread_local! {
    /// Makes every row take the general path, so that tests can compare the two.
    pub static IGNORE_ROW_PLANS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// The result of applying one row about a new subject. Valid only within its import chunk.
pub struct RowPlan {
    purposes: Vec<PurposeId>,
    subject: SubjectToken,
    /// The row's event, without its token. Its decisions are reused, so they must not depend on the
    /// token or on the row's time.
    event: Event,
}

impl RowPlan {
    fn fits(&self, purposes: &[PurposeId], subject: &SubjectToken) -> bool {
        self.purposes == purposes
            && self.subject.role == subject.role
            && self.subject.identifier_type == subject.identifier_type
    }
}

impl Apply<'_> {
    /// Has the same effect as [`Self::apply_list_row`], but reuses `plan` if possible and updates
    /// it otherwise.
    pub fn apply_planned_row(
        &mut self,
        row: &ListRow<'_>,
        plan: &mut Option<RowPlan>,
    ) -> Result<Recorded, Rejection> {
        #[cfg(test)]
        plan.take_if(|_| IGNORE_ROW_PLANS.get());
        let Some(subject) = self.new_subject(row) else {
            return self.apply_list_row(row);
        };
        let Some(plan) = plan
            .as_ref()
            .filter(|plan| plan.fits(row.purposes, subject))
        else {
            let before = self.events.len();
            let recorded = self.apply_list_row(row)?;
            if let [(event, _)] = &self.events[before..] {
                *plan = Some(RowPlan {
                    purposes: row.purposes.to_vec(),
                    subject: subject.clone(),
                    event: Event {
                        tokens: Vec::new(),
                        ..event.clone()
                    },
                });
            }
            return Ok(recorded);
        };
        let mut event = plan.event.clone();
        event.id = row.event_id;
        event.revision = self.state.revision + 1;
        event.expressed_at = row.stated_at.map(|at| at.min(self.state.log_time));
        event.tokens = vec![EventToken {
            subject: subject.clone(),
            previous: 0,
        }];
        // This also stores the import's number in the new records.
        self.state.fold(&event)?;
        let recorded = Recorded {
            event_id: event.id,
            revision: event.revision,
            changed: true,
            received_at: event.received_at,
            joined_accounts: false,
        };
        self.events.push((event, None));
        Ok(recorded)
    }

    /// Returns the row's only token, if no record, link or region refers to it and the namespace
    /// has no parent.
    fn new_subject<'a>(&self, row: &ListRow<'a>) -> Option<&'a SubjectToken> {
        let [subject] = row.tokens else {
            return None;
        };
        let (namespaces, records) = (&self.state.namespaces, &self.state.records);
        let owner = namespaces.owner(row.partition);
        let is_new = subject.above.is_none()
            && namespaces.parent(owner).is_none()
            && !self.state.is_in_family(owner)
            && records.numbers(subject.token).next().is_none()
            && records.region(&Key::new(owner, subject.token)).is_none()
            && records.of_token(subject.token).next().is_none()
            && records.linked_in(subject.token).next().is_none();
        is_new.then_some(subject)
    }
}
