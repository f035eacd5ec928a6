//! The reference model, which computes the preferences and decisions that result from a prefix of
//! the journal. It is written independently of Refrain's state machine.
//!
//! - An opt-out covers its purpose and all descendants. A newer opt-in overrides it if the opt-in
//!   is for the opted-out purpose, the checked purpose, or any purpose between them in the tree.
//! - A check of a parent purpose is denied if any descendant is denied.
//! - With several subject tokens, the least permissive result wins.
//! - Without a recorded preference, the purpose's default applies.

use std::collections::BTreeMap;

use super::history::{Change, Changes, Entry, Key, Revision, Rule};

/// The preferences in effect.
#[derive(Debug, Default)]
pub struct Fold {
    records: BTreeMap<Key, (Change, Revision)>,
    /// The revision of each record's latest rewrite. A rewrite is an event in which the cluster
    /// writes an existing preference again, without a new request from the person.
    rewritten_at: BTreeMap<Key, Revision>,
}

/// Returns the path from `*` down to `purpose`, inclusive.
pub fn path(purpose: &str) -> Vec<&str> {
    let dots = purpose.match_indices('.').map(|(at, _)| &purpose[..at]);
    let mut path = vec!["*"];
    if purpose != "*" {
        path.extend(dots.chain([purpose]));
    }
    path
}

impl Fold {
    /// Applies the next event.
    pub fn apply(&mut self, entry: &Entry) {
        let mut changes = entry.changes.clone();
        if entry.rewritten {
            changes.retain(|key, change| {
                let in_effect =
                    self.stated_at(key).is_some_and(|(recorded, _)| recorded == *change);
                if in_effect {
                    self.rewritten_at.insert(key.clone(), entry.revision);
                }
                !in_effect
            });
        }
        self.set(&changes, entry.revision);
    }

    /// Records `changes` as of `revision`.
    pub fn set(&mut self, changes: &Changes, revision: Revision) {
        for (key, change) in changes {
            self.records.insert(key.clone(), (*change, revision));
            self.rewritten_at.remove(key);
        }
    }

    /// Returns the preference at `key` and the revision of the last event that wrote it.
    pub fn at(&self, key: &Key) -> Option<(Change, Revision)> {
        let (change, stated) = self.stated_at(key)?;
        Some((change, self.rewritten_at.get(key).copied().unwrap_or(stated)))
    }

    fn stated_at(&self, key: &Key) -> Option<(Change, Revision)> {
        self.records.get(key).copied()
    }

    /// Returns whether applying `change` would be a no-op. This is the case if the same preference
    /// is already recorded and no newer record overrides it, even partially.
    pub fn in_effect(&self, key: &Key, change: Change) -> bool {
        let Some((in_effect, since)) = self.stated_at(key) else {
            return false;
        };
        let (namespace, token) = key.subject();
        let undone = match change {
            Change::OptOut => {
                let all = self.records_for(namespace, std::slice::from_ref(&key.token));
                all.iter().any(|(other, (change, revision))| {
                    let beneath = path(&other.purpose).contains(&key.purpose.as_str());
                    beneath && *change == Change::OptIn && *revision > since
                })
            }
            Change::OptIn => self.effective(namespace, token, &key.purpose) != Some(Change::OptIn),
        };
        in_effect == change && !undone
    }

    /// Returns all records for `tokens`.
    pub fn records_for(
        &self,
        namespace: &str,
        tokens: &[String],
    ) -> BTreeMap<Key, (Change, Revision)> {
        let mut found = BTreeMap::new();
        for token in tokens {
            let first = Key::new(namespace, token, "");
            let own = self.records.range(first..);
            let own = own.take_while(|(key, _)| key.subject() == (namespace, token));
            found.extend(own.filter_map(|(key, _)| Some((key.clone(), self.at(key)?))));
        }
        found
    }

    /// Returns whether processing for `purpose` is allowed.
    pub fn allows(&self, namespace: &str, tokens: &[String], purpose: &str, rule: Rule) -> bool {
        if rule == Rule::Essential {
            return true;
        }
        let descendants = self.records_for(namespace, tokens);
        let mut descendants =
            descendants.keys().filter(|key| path(&key.purpose).contains(&purpose));
        if descendants.any(|part| !self.denying(namespace, &part.token, &part.purpose).is_empty()) {
            return false;
        }
        let preference = |token: &String| self.effective(namespace, token, purpose);
        let preference: Vec<Option<Change>> = tokens.iter().map(preference).collect();
        let default_allow = rule == Rule::DefaultAllow;
        preference
            .iter()
            .all(|preference| preference.map_or(default_allow, |change| change == Change::OptIn))
    }

    /// Returns the effective preference of one subject token for `purpose`.
    fn effective(&self, namespace: &str, token: &str, purpose: &str) -> Option<Change> {
        if !self.denying(namespace, token, purpose).is_empty() {
            return Some(Change::OptOut);
        }
        let mut path = path(purpose).into_iter();
        path.find_map(|step| self.at(&Key::new(namespace, token, step))).map(|_| Change::OptIn)
    }

    /// Returns the opt-outs that cause `purpose` to be denied. These are the opt-outs that an
    /// opt-in to `purpose` would revoke.
    pub fn denying(&self, namespace: &str, token: &str, purpose: &str) -> Vec<Key> {
        let mut denying = Vec::new();
        let mut newest_opt_in = None;
        // Walk from `purpose` up to the root. In this order, `newest_opt_in` is always the newest
        // opt-in on the path between `step` and `purpose`.
        for step in path(purpose).into_iter().rev() {
            let key = Key::new(namespace, token, step);
            match self.stated_at(&key) {
                Some((Change::OptIn, revision)) => {
                    newest_opt_in = newest_opt_in.max(Some(revision));
                }
                Some((Change::OptOut, revision)) if newest_opt_in <= Some(revision) => {
                    denying.push(key);
                }
                Some(_) | None => {}
            }
        }
        denying
    }
}
