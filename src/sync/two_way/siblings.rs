//! The state that the provider connectors of one process share.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tokio::sync::Mutex;

use super::{config::ProviderConfig, dry_run::Assumed, ledger::Digest};
use crate::provider::rate_limit::RateLimiter;

#[derive(Default)]
pub struct Siblings {
    pub(super) limiters: BTreeMap<Digest, Rc<RateLimiter>>,
    /// For each kind and suppression list, the lock that is held from reading a record to
    /// replacing it.
    pub(super) record_locks: BTreeMap<(&'static str, Option<String>), Rc<Mutex<()>>>,
    pub(super) unmapped: Rc<RefCell<Unmapped>>,
    pub(super) assumed: Rc<RefCell<Assumed>>,
    pub(super) has_writer: bool,
}

impl Siblings {
    pub fn new<'a>(mut configs: impl Iterator<Item = &'a ProviderConfig>) -> Self {
        Self {
            has_writer: configs.any(|config| config.settings.audience.is_some()),
            ..Self::default()
        }
    }
}

/// The names of the scopes that need a mapping, by the list that receives their opt-outs.
pub type Unmapped = BTreeMap<String, BTreeSet<String>>;
