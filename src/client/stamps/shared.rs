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
    ledger::{Ledger, Moment, Terms},
};
use crate::Client;

/// The validated settings of a watch.
pub(super) struct Options {
    pub(super) client: Client,
    pub(super) namespaces: BTreeSet<String>,
    pub(super) heartbeat: Duration,
    /// The maximum age of the state behind a go-ahead.
    pub(super) bound: Duration,
}

/// What the task writes and the checks read.
pub(super) struct Shared {
    pub(super) how: Options,
    known: Mutex<Known>,
    pub(super) news: watch::Sender<()>,
}

pub(super) struct Known {
    pub(super) ledger: Ledger,
    pub(super) keys: Result<Arc<KeySet>, String>,
    pub(super) floors: Result<Floors, String>,
}

impl Known {
    /// The schema floors, unless they have changed since they were read.
    pub(super) fn floors(&self) -> Result<&Floors, NoGoAhead> {
        let floors = self.floors.as_ref();
        let floors = floors.map_err(|why| NoGoAhead::FloorsUnread(why.clone()))?;
        if floors.revision() < self.ledger.rules() {
            let why = "they have changed, and were not read yet";
            return Err(NoGoAhead::FloorsUnread(why.to_owned()));
        }
        Ok(floors)
    }
}

impl Shared {
    pub(super) fn new(how: Options, remembered: usize) -> Self {
        let terms = Terms {
            bound: how.bound,
            remembered,
            dense: how.namespaces.is_empty(),
        };
        Self {
            how,
            known: Mutex::new(Known {
                ledger: Ledger::new(terms),
                keys: Err("they were not asked for yet".to_owned()),
                floors: Err("they were not asked for yet".to_owned()),
            }),
            news: watch::Sender::new(()),
        }
    }

    pub(super) fn now(&self) -> Moment {
        Moment {
            at: Instant::now(),
            wall: self.how.client.0.settings.clock.now(),
        }
    }

    /// Changes what is known, and wakes those who wait for it.
    pub(super) fn learn<T>(&self, learn: impl FnOnce(&mut Known) -> T) -> T {
        let learnt = learn(&mut self.known());
        self.news.send_replace(());
        learnt
    }

    pub(super) fn known(&self) -> MutexGuard<'_, Known> {
        // A panic may have left it half changed: begin anew.
        self.known.lock().unwrap_or_else(|poisoned| {
            let mut known = PoisonError::into_inner(poisoned);
            known.ledger.lose("the watching task failed".to_owned());
            known
        })
    }
}
