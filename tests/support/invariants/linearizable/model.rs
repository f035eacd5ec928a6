//! The preference model for the search-based linearizability checker. It has its own implementation
//! of the decision rules, using linear scans, so that it does not share bugs with the
//! revision-based checker.

use std::collections::{BTreeMap, BTreeSet};

use super::super::history::{Change, Changes, Key};

/// The records in effect, grouped by the write that set them, from oldest to newest.
#[derive(Debug, Clone, Default)]
pub struct Model<'a>(Vec<Vec<(&'a Key, Change)>>);

/// The canonical form of a model state: the records in effect, and the (opt-out, opt-in) pairs in
/// which the opt-in overrides the opt-out.
pub type CanonicalState<'a> = (BTreeMap<&'a Key, Change>, BTreeSet<(&'a Key, &'a Key)>);

impl<'a> Model<'a> {
    /// Returns the state after applying `changes`.
    pub fn with(&self, changes: &'a Changes) -> Self {
        let mut layers = self.0.clone();
        for layer in &mut layers {
            layer.retain(|(key, _)| !changes.contains_key(*key));
        }
        layers.retain(|layer| !layer.is_empty());
        layers.push(changes.iter().map(|(key, change)| (key, *change)).collect());
        Self(layers)
    }

    fn records(&self) -> impl Iterator<Item = (usize, &'a Key, Change)> {
        let layers = self.0.iter().enumerate();
        layers.flat_map(|(layer, set)| set.iter().map(move |(key, change)| (layer, *key, *change)))
    }

    /// Returns the canonical form. Two states with the same canonical form behave identically for
    /// all future calls.
    pub fn canonical(&self) -> CanonicalState<'a> {
        let records = self.records().map(|(_, key, change)| (key, change));
        let opt_outs = self.records().filter(|(.., change)| *change == Change::OptOut);
        let lifts = opt_outs.flat_map(|(out, above, _)| {
            let beneath = move |(layer, key, change): &(usize, &Key, Change)| {
                let same = key.namespace == above.namespace && key.token == above.token;
                *change == Change::OptIn && *layer > out && same && covers(above, &key.purpose)
            };
            self.records().filter(beneath).map(move |(_, key, _)| (above, key))
        });
        (records.collect(), lifts.collect())
    }

    /// Returns all records for `tokens`.
    pub fn records_for(&self, namespace: &str, tokens: &[String]) -> BTreeMap<&'a Key, Change> {
        let wanted = |key: &Key| key.namespace == namespace && tokens.contains(&key.token);
        let own = self.records().filter(|(_, key, _)| wanted(key));
        own.map(|(_, key, change)| (key, change)).collect()
    }

    /// Returns the effective preference of a subject token for `purpose`.
    ///
    /// The result is an opt-out if `purpose` or any of its descendants is opted out. Opt-outs that
    /// a later opt-in overrides are ignored.
    pub fn effective(&self, namespace: &str, token: &str, purpose: &str) -> Option<Change> {
        let parent = Key::new(namespace, token, purpose);
        let descendants = self.records().filter(|(_, key, _)| {
            key.subject() == parent.subject() && covers(&parent, &key.purpose)
        });
        let mut descendants =
            descendants.map(|(_, key, _)| self.covering(namespace, token, &key.purpose));
        if descendants.any(|effective| effective == Some(Change::OptOut)) {
            return Some(Change::OptOut);
        }
        self.covering(namespace, token, purpose)
    }

    fn covering(&self, namespace: &str, token: &str, purpose: &str) -> Option<Change> {
        let own = self.records().filter(|(_, key, _)| {
            key.namespace == namespace && key.token == token && covers(key, purpose)
        });
        let own: Vec<(usize, &Key, Change)> = own.collect();
        let lifted = |out: usize, above: &Key| {
            own.iter().any(|(layer, key, change)| {
                *change == Change::OptIn && *layer > out && covers(above, &key.purpose)
            })
        };
        let denies = own
            .iter()
            .any(|(layer, key, change)| *change == Change::OptOut && !lifted(*layer, key));
        match own.first() {
            None => None,
            Some(_) if denies => Some(Change::OptOut),
            Some(_) => Some(Change::OptIn),
        }
    }
}

/// Returns whether `purpose` is the key's purpose or one of its descendants.
fn covers(key: &Key, purpose: &str) -> bool {
    let beneath = purpose.strip_prefix(&key.purpose);
    let below = beneath.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    below || key.purpose == "*"
}
