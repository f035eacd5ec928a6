//! Clocks, IDs, limits and atomic files shared by all other crates.

#[cfg(unix)]
pub mod atomic_file;
pub mod browser_cookie;
pub mod clock;
mod ids;
pub mod limits;
mod poison;
pub mod purpose_tree;
pub mod share;

pub use ids::{NodeId, Revision};
pub use poison::ignore_poison;

/// The connector kind under which `refrain audit site` reports its result.
pub const SITE_AUDIT_KIND: &str = "site-audit";
