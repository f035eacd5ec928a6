//! Applies an imported row in its namespace and in the children that need their own entries.

use super::{row_plan::RowPlan, rows::ListRow};
use crate::state::apply::Apply;
use crate::{Feature, ListRef, Namespace, Recorded, Rejection, SubjectToken};

impl Apply<'_> {
    /// Applies one row of an imported list to the list's namespace and its child namespaces.
    pub fn import_list_row(
        &mut self,
        row: &ListRow<'_>,
        plans: &mut Vec<RowPlan>,
    ) -> Result<Recorded, Rejection> {
        if !self.state.supports(Feature::Inheritance) {
            return self.legacy_import_list_row(row, plans);
        }
        let is_current = self.state.supports(Feature::LatestWish);
        let join = if is_current { None } else { self.state.find_join(row.partition, row.tokens) };
        let mut recorded = self.apply_planned_row(row, plans, Self::apply_list_row)?;
        recorded.joined_accounts |= self.report_join(row.namespace, join);
        if row.children.is_empty() {
            return Ok(recorded);
        }
        let parent = self.state.namespaces.id(row.namespace)?;
        // The other children inherit the row. Below feature level 20, that excludes a bounce.
        let local = self.state.local_subjects(&row.subject());
        let needs_entry =
            |id| row.is_bounce && !is_current || local.iter().any(|one| one.partition == id);
        for (child, tokens) in row.children {
            if self.state.child(parent, child).is_some_and(needs_entry) {
                self.apply_in_child(row, child, tokens, Self::apply_list_row)?;
            }
        }
        Ok(recorded)
    }

    /// Applies a row to a child's copy of its list.
    pub fn apply_in_child(
        &mut self,
        row: &ListRow<'_>,
        child: &Namespace,
        tokens: &[SubjectToken],
        apply_row: fn(&mut Self, &ListRow<'_>) -> Result<Recorded, Rejection>,
    ) -> Result<Recorded, Rejection> {
        let list = ListRef { name: row.list.name.qualified(row.namespace), ..row.list.clone() };
        let partition = self.ensure_list_partition(child, &list)?;
        self.state.assign_import_number(partition, Some(list.number));
        let row = ListRow {
            event_id: self.derived_id(),
            namespace: child,
            partition,
            tokens,
            list: &list,
            children: &[],
            ..*row
        };
        apply_row(self, &row)
    }
}
