//! Preference records: their storage, the rules for changing them, and the decisions derived from
//! them.
//!
//! Records are keyed by *partition* and subject token. Every namespace has a partition, and so does
//! each of its imported lists. A partition is identified by its *slot* in the namespace table.

mod erasure;
mod legacy;
mod lists;
mod people;
mod read;
mod store;
mod write;

pub use erasure::erased::{Erased, ErasedSubjects, Erasures, RemovalProgress};
pub use erasure::scope::ErasureScope;
pub use legacy::copies::merge::MergedSubject;
#[cfg(test)]
pub use lists::row_plan::IGNORE_ROW_PLANS;
pub use lists::rows::ListRow;
pub use people::links::linkable_identifiers;
pub(super) use people::{
    notices::Cause,
    person::Subject,
    search::{Depth, Search},
    web::Web,
};
pub use read::census::PeopleCounts;
pub use read::check::{CheckPlan, OptOutOrigin};
pub use read::decide::{DecisionQuery, Reason, Verdict};
pub use read::effect::PreferenceEffect;
pub use read::explain::{Audience, Explainer, Visibility};
pub use read::periods::{AuditedSubject, Period, PeriodKind, PeriodQuery};
pub use read::query::{Preferences, StoredPreference};
pub use store::record::{Key, Statement};
pub use store::records::{GateRow, RecordPosition, Records};
pub(super) use store::region_row;
pub use write::change::SubjectChange;
pub use write::repeats::PendingRepeats;
