//! Decisions and queries. A check runs through `check`, `merge`, `precedence` and `decide`.

pub mod census;
pub mod check;
pub mod decide;
pub mod earlier_address;
pub mod effect;
pub mod event_decisions;
pub mod explain;
pub mod last_word;
pub mod merge;
pub mod missing_consents;
pub mod periods;
pub mod precedence;
pub mod query;
pub mod remaining;
pub mod signals;
pub mod statements;
