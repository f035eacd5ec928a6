//! Clocks, IDs, limits, atomic files and task scheduling shared by all other crates.

#[cfg(all(unix, feature = "files"))]
pub mod atomic_file;
pub mod browser_cookie;
pub mod clock;
mod ids;
pub mod limits;
mod off_thread;
mod pacer;
pub mod pauses;
mod poison;
pub mod purpose_tree;
#[doc(hidden)]
pub mod redact;
pub mod share;

pub use ids::{NodeId, Revision};
pub use off_thread::{always_use_blocking_pool, off_thread};
pub use pacer::{Pacer, TIME_SLICE};
pub use poison::ignore_poison;

/// The connector kind under which `refrain audit site` reports its result.
pub const SITE_AUDIT_KIND: &str = "site-audit";

/// A node's response to a plaintext connection on a TLS port. Clients match this text.
pub const TLS_REQUIRED: &str = "this port requires TLS: use https://";

/// The header with which the CLI reports that its user has chosen no namespace.
pub const IMPLICIT_NAMESPACE_HEADER: &str = "refrain-implicit-namespace";
