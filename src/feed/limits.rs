//! Internal sizes, intervals and timeouts of this crate, and the shared limits.

pub use refrain_base::limits::*;

// The log, the journal and snapshots

/// Reads of the journal for one answer of an export that finds nothing.
pub const EXPORT_READS: usize = 64;
