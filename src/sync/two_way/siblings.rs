//! The state that the provider connectors of one process share.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tokio::sync::Mutex;

use super::{config::ProviderConfig, dry_run::Assumed, ledger::Digest};
use crate::provider::{event::Scope, rate_limit::RateLimiter};

#[derive(Default)]
pub struct Siblings {
    pub(super) limiters: BTreeMap<Digest, Rc<RateLimiter>>,
    /// For each kind and suppression list, the lock that is held from reading a record to
    /// replacing it.
    pub(super) record_locks: BTreeMap<(&'static str, Option<String>), Rc<Mutex<()>>>,
    pub(super) unmapped: Rc<RefCell<Unmapped>>,
    pub(super) assumed: Rc<RefCell<Assumed>>,
}

/// The end of the name of a list with the opt-outs of unmapped scopes. Connector names contain no
/// hyphen, so no connector has such a name.
pub const UNMAPPED_SUFFIX: &str = "-unmapped";

/// The scopes that had no mapping when their opt-outs were recorded.
#[derive(Default)]
pub struct Unmapped {
    /// The scopes that still need a mapping, by list.
    pub names: BTreeMap<String, BTreeSet<String>>,
    /// The lists whose scopes have all been mapped to their connector's own purpose since.
    confirmed: BTreeSet<String>,
}

impl Unmapped {
    /// Compares the scopes in a connector's ledger with its configuration.
    pub fn add_list(&mut self, list: String, config: &ProviderConfig, seen: &BTreeSet<String>) {
        let (own, scope) = (&config.settings.purpose, |name: &String| Scope::Named(name.clone()));
        let covers = |purpose: &String| {
            purpose == "*" || purpose == own || own.starts_with(&format!("{purpose}."))
        };
        if !seen.is_empty()
            && seen.iter().all(|name| config.purposes(&scope(name)).iter().any(covers))
        {
            self.confirmed.insert(list.clone());
        }
        let names = seen.iter().filter(|name| config.is_unmapped(&scope(name)));
        self.names.insert(list, names.cloned().collect());
    }

    /// Returns whether the opt-outs in a list may concern another purpose than the one they deny.
    pub fn is_doubtful(&self, list: &str) -> bool {
        let is_confirmed = self.confirmed.contains(list) && self.names[list].is_empty();
        list.ends_with(UNMAPPED_SUFFIX) && !is_confirmed
    }

    /// Notes a list of another process, whose mappings are unknown.
    pub fn note_use(&mut self, list: &str) {
        let names = || BTreeSet::from([format!("the scopes in the list {list}")]);
        self.names.entry(list.to_owned()).or_insert_with(names);
    }
}
