//! The state that the watch task shares with live stamp checks.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use refrain_stamp::KeySet;
use tokio::{sync::watch, time::Instant};

use super::{
    denied::NoGoAhead,
    floors::Floors,
    ledger::{Ledger, LedgerOptions, Moment},
};
use crate::Client;

/// The validated settings of a watch.
pub(super) struct Options {
    pub(super) client: Client,
    pub(super) namespaces: BTreeSet<String>,
    pub(super) heartbeat: Duration,
    /// The maximum age of the client's view of the cluster. If the view is older, all stamps are
    /// denied.
    pub(super) max_staleness: Duration,
}

/// State written by the watch task and read by stamp checks.
pub(super) struct Shared {
    pub(super) options: Options,
    view: Mutex<ClusterView>,
    pub(super) updates: watch::Sender<()>,
}

pub(super) struct ClusterView {
    pub(super) ledger: Ledger,
    pub(super) keys: Result<Arc<KeySet>, String>,
    pub(super) floors: Result<Floors, String>,
}

impl ClusterView {
    /// Returns the schema floors, or an error if they are missing or may be out of date.
    pub(super) fn floors(&self) -> Result<&Floors, NoGoAhead> {
        let floors = self.floors.as_ref();
        let floors = floors.map_err(|reason| NoGoAhead::FloorsUnread(reason.clone()))?;
        if floors.revision() < self.ledger.rules_revision() {
            let reason = "the cached schema floors are stale and have not been refreshed yet";
            return Err(NoGoAhead::FloorsUnread(reason.to_owned()));
        }
        Ok(floors)
    }
}

impl Shared {
    pub(super) fn new(options: Options, capacity: usize) -> Self {
        let ledger_options = LedgerOptions {
            max_staleness: options.max_staleness,
            capacity,
            dense: options.namespaces.is_empty(),
        };
        Self {
            options,
            view: Mutex::new(ClusterView {
                ledger: Ledger::new(ledger_options),
                keys: Err("not fetched yet".to_owned()),
                floors: Err("not fetched yet".to_owned()),
            }),
            updates: watch::Sender::new(()),
        }
    }

    pub(super) fn now(&self) -> Moment {
        Moment { monotonic: Instant::now(), wall: self.options.client.0.settings.clock.now() }
    }

    /// Modifies the view and wakes all waiting checks.
    pub(super) fn update<T>(&self, update: impl FnOnce(&mut ClusterView) -> T) -> T {
        let result = update(&mut self.view());
        self.updates.send_replace(());
        result
    }

    pub(super) fn view(&self) -> MutexGuard<'_, ClusterView> {
        // A panic may have left the view inconsistent, so invalidate the ledger.
        self.view.lock().unwrap_or_else(|poisoned| {
            let mut view = PoisonError::into_inner(poisoned);
            view.ledger.invalidate("the watch task panicked".to_owned());
            view
        })
    }
}
