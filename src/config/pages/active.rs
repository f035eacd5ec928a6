//! The pages file that a running node currently serves.

use std::sync::{Arc, PoisonError, RwLock};

use super::Pages;

/// The last valid version of the pages file. Clones share the same state.
#[derive(Clone, Default)]
pub struct ActivePages(Arc<RwLock<Arc<Pages>>>);

impl ActivePages {
    /// Returns a snapshot, which later reloads do not change.
    pub fn current(&self) -> Arc<Pages> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn replace(&self, pages: Arc<Pages>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = pages;
    }
}
