//! Internal sizes, intervals and timeouts of this crate, and the shared limits.

pub use refrain_base::limits::*;

// Log lines and traces

/// Bytes of a caller's `tracestate` that is passed on. Longer: it is left out, and the trace goes on without.
pub const TRACE_STATE_BYTES: usize = 512;
