//! The pages file that a running node currently serves.

use std::sync::{Arc, RwLock};

use refrain_base::ignore_poison;

use super::Pages;

/// The last valid version of the pages file. Clones share the same state.
#[derive(Clone, Default)]
pub struct ActivePages(Arc<RwLock<Arc<Pages>>>);

impl ActivePages {
    /// Returns a snapshot, which later reloads do not change.
    pub fn current(&self) -> Arc<Pages> {
        Arc::clone(&*ignore_poison(self.0.read()))
    }

    pub fn replace(&self, pages: Arc<Pages>) {
        *ignore_poison(self.0.write()) = pages;
    }
}
