//! A shortcut for imported rows about subjects that have no records, links or region.
//!
//! Such a row has no links to follow and no earlier records to compare with, so its event differs
//! from that of the previous such row only in its ID, tokens and time.

use super::rows::ListRow;
use crate::state::apply::Apply;
use crate::state::preferences::store::record::Key;
use crate::{
    event::{Event, EventToken},
    limits,
    outcome::Recorded,
    registry::PurposeId,
    rejection::Rejection,
    token::{SubjectToken, Token},
};

/// Maximum number of plans per chunk for rows with several tokens.
const PLANS_MAX: usize = 8;

#[cfg(test)]
thread_local! {
    /// Makes every row take the general path, so that tests can compare the two.
    pub static IGNORE_ROW_PLANS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// The result of applying one row about a new subject. Valid only within its import chunk.
pub struct RowPlan {
    purposes: Vec<PurposeId>,
    tokens: Vec<SubjectToken>,
    /// The row's event, without tokens. Its decisions are reused, so they must not depend on the
    /// tokens or on the row's time.
    event: Event,
}

impl RowPlan {
    fn fits(&self, row: &ListRow<'_>) -> bool {
        let is_alike = |(one, other): (&SubjectToken, &SubjectToken)| {
            one.role == other.role && one.identifier_type == other.identifier_type
        };
        self.purposes == row.purposes
            && self.event.is_bounce() == row.is_bounce
            && self.tokens.len() == row.tokens.len()
            && self.tokens.iter().zip(row.tokens).all(is_alike)
    }
}

impl Apply<'_> {
    /// Has the same effect as `apply_row`, but reuses one of `plans` if possible and adds one
    /// otherwise.
    pub fn apply_planned_row(
        &mut self,
        row: &ListRow<'_>,
        plans: &mut Vec<RowPlan>,
        apply_row: fn(&mut Self, &ListRow<'_>) -> Result<Recorded, Rejection>,
    ) -> Result<Recorded, Rejection> {
        #[cfg(test)]
        plans.retain(|_| !IGNORE_ROW_PLANS.get());
        if !self.is_new_subject(row) {
            return apply_row(self, row);
        }
        let Some(plan) = plans.iter().find(|plan| plan.fits(row)) else {
            let before = self.events.len();
            let recorded = apply_row(self, row)?;
            if let [(event, _)] = &self.events[before..]
                && (row.tokens.len() == 1 || plans.len() < PLANS_MAX)
            {
                // A planned single token skips the opt-outs of its last digits. Every version must
                // therefore plan the same such rows, by keeping only their latest plan.
                plans.retain(|plan| plan.tokens.len() > 1 || row.tokens.len() > 1);
                plans.push(RowPlan {
                    purposes: row.purposes.to_vec(),
                    tokens: row.tokens.to_vec(),
                    event: Event { tokens: Vec::new(), ..event.clone() },
                });
            }
            return Ok(recorded);
        };
        let mut event = plan.event.clone();
        event.id = row.event_id;
        event.revision = self.state.revision + 1;
        event.expressed_at = row.stated_at.map(|at| at.min(self.state.log_time));
        let tokens = row.tokens.iter().cloned();
        event.tokens = tokens.map(|subject| EventToken { subject, previous: 0 }).collect();
        // This also stores the import's number in the new records.
        self.state.fold(&event)?;
        let recorded = Recorded::changed_by(&event);
        self.events.push((event, None));
        Ok(recorded)
    }

    /// Returns whether no record, link or region refers to the row's tokens, and the namespace has
    /// no relatives.
    fn is_new_subject(&self, row: &ListRow<'_>) -> bool {
        let state = &*self.state;
        let records = &self.state.records;
        let owner = state.namespaces.owner(row.partition);
        let is_new = |subject: &SubjectToken| {
            subject.parent_token.is_none()
                && records.numbers(subject.token).next().is_none()
                && records.region(&Key::new(owner, subject.token)).is_none()
                && !state.is_stored(subject)
        };
        // A linked number inherits the opt-outs of its last ten digits.
        let has_unused_digits = |subject: &SubjectToken| {
            subject.suffix.as_ref().is_none_or(|suffix| {
                let digits = Token { bytes: suffix.token, ..subject.token };
                row.tokens.iter().all(|one| one.token != digits)
                    && !state.is_stored(&SubjectToken::new(subject.identifier_type.clone(), digits))
            })
        };
        state.namespaces.parent(owner).is_none()
            && !state.is_in_family(owner)
            && row.tokens.iter().all(is_new)
            && (row.tokens.len() == 1
                || (row.tokens.len() <= limits::MAX_IDENTIFIERS
                    && row.tokens.iter().all(has_unused_digits)))
    }
}
