//! The rows behind a list entry. See "Undoing an import" in `docs/design/decisions.md`.
//!
//! Most entries have one row, which the record itself describes.

use crate::state::preferences::store::records::{Contribution, ContributionKind};
use crate::{Millis, limits};

/// Returns the date of an entry, or `None` if it has no rows.
pub fn entry_time(rows: &[Contribution]) -> Option<Millis> {
    let dated = rows.iter().filter(|row| row.kind == ContributionKind::Dated);
    dated.chain(rows.first()).map(|row| row.at).max()
}

/// Adds a row. `repeats` tells whether an undated row repeats one with the given date.
///
/// An undated row is not merged across a `baseline` import that lacked it, because the next
/// complete import must see that absence.
pub fn add_row(
    rows: &mut Vec<Contribution>,
    new: Contribution,
    baseline: Option<u32>,
    repeats: impl Fn(Millis) -> bool,
) {
    let is_dated = new.kind == ContributionKind::Dated;
    let is_same = |(at, row): &(usize, &mut Contribution)| {
        // No undo can make a row matter that a permanent first row outranks.
        let is_outranked = *at == 0 && row.imports.is_permanent() && (!is_dated || new.at < row.at);
        let hides_absence = baseline.is_some_and(|number| {
            !is_dated
                && !row.imports.contains(number)
                && !row.imports.starts_after(number)
                && new.imports.starts_after(number)
        });
        is_outranked
            || !hides_absence
                && (*at == 0 || row.kind == new.kind)
                && (row.at == new.at || !is_dated && repeats(row.at))
    };
    if is_dated && new.imports.is_permanent() && rows.iter().all(|row| row.at <= new.at) {
        rows.clear();
    }
    match rows.iter_mut().enumerate().find(is_same) {
        Some((_, row)) => row.imports = row.imports.union(new.imports),
        None => rows.push(new),
    }
    if rows.len() > limits::MAX_CONTRIBUTIONS {
        let second = rows.remove(1);
        (rows[0].at, rows[0].imports) =
            (rows[0].at.max(second.at), rows[0].imports.union(second.imports));
    }
}
