//! Bounces below feature level 20.

use crate::state::apply::Apply;
use crate::state::preferences::{Key, Statement, lists::rows::ListRow};
use crate::{Feature, Millis};

impl Apply<'_> {
    /// Below feature level 20, an address's first bounce repeats its opt-out in the same list,
    /// because earlier imports stored bounces as opt-outs.
    pub(in super::super) fn may_repeat_opt_out(&self, row: &ListRow<'_>) -> bool {
        row.is_bounce && !self.state.supports(Feature::LatestWish)
    }

    /// Returns the date of the opt-out that an address's first bounce repeats.
    pub(in super::super) fn listed_before_bounce(&self, row: &ListRow<'_>) -> Option<Millis> {
        let entries = self.state.records.get(&Key::new(row.partition, row.tokens.first()?.token));
        let dates =
            row.purposes.iter().map(|purpose| match entries.selected(row.entry(*purpose)) {
                Some(_) => None,
                None => entries.at(*purpose).map(Statement::stated_at),
            });
        dates.collect::<Option<Vec<_>>>()?.into_iter().max()
    }
}
