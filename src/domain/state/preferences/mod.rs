//! Preference records: their storage, the rules for changing them, and the decisions derived from
//! them.
//!
//! Records are keyed by *partition* and subject token. Every namespace has a partition, and so does
//! each of its imported lists. A partition is identified by its *slot* in the namespace table.
//!
//! A check runs through `check`, `merge`, `precedence` and `decide`. A write runs through
//! `request`, `redundancy`, `change`, `fold` and `propagate`.

mod accept_opt_outs;
mod census;
mod change;
mod check;
mod decide;
mod erased;
mod erasure;
mod event_decisions;
mod fan_out;
mod fold;
mod link_imports;
mod link_row;
mod links;
mod lists;
mod merge;
mod partitions;
mod person;
mod precedence;
mod propagate;
mod query;
pub(super) mod record;
mod records;
mod redundancy;
pub(super) mod region_row;
mod regions;
mod repeats;
mod request;
mod row_plan;
mod side_effects;
mod stale_opt_ins;
mod table;

pub use census::PeopleCounts;
pub use change::SubjectChange;
pub use check::{CheckPlan, OptOutOrigin};
pub use decide::{DecisionQuery, Reason, Verdict};
pub use erased::{Erased, ErasedSubjects, Erasures, RemovalProgress};
pub use erasure::ErasureScope;
pub use links::linkable_identifiers;
pub use lists::ListRow;
pub use merge::MergedRecords;
pub use query::{Preferences, StoredPreference};
pub use record::{Key, Record, Selector};
pub use records::{RecordPosition, Records};
pub use repeats::PendingRepeats;
#[cfg(test)]
pub use row_plan::IGNORE_ROW_PLANS;
pub use row_plan::RowPlan;
