//! The rules of feature levels 17 to 19, which copy opt-outs along links.

pub mod connectors;
pub mod conversion;
pub mod decide;

pub mod devices;
pub mod earlier_address;
pub mod explain;
pub mod inherit;
pub mod joins;
pub mod last_word;
pub mod limit;
pub mod linking;
pub mod merge;
pub mod nearby;
pub mod old_copies;
pub mod precedence;
pub mod redundancy;
pub mod remaining;
pub mod removal;
pub mod shared;
pub mod sources;
pub mod stale;
pub mod timeline;
