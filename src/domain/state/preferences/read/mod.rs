//! Decisions and queries. A check runs through `check` and `decide`.

pub mod census;
pub mod check;
pub mod decide;
pub mod defaults;
pub mod effect;
pub mod event_decisions;
pub mod explain;
pub mod identifiers;
pub mod missing_consents;
pub mod periods;
pub mod query;
pub mod remaining;
pub mod signals;
pub mod statements;
mod stored;
pub mod timeline;
