//! Recovery from lock poisoning.

use std::sync::{LockResult, PoisonError};

/// Returns the lock's guard even if a thread panicked while holding the lock, so that one panic
/// does not spread to every later user of the lock.
#[inline]
pub fn ignore_poison<Guard>(result: LockResult<Guard>) -> Guard {
    result.unwrap_or_else(PoisonError::into_inner)
}
