//! Reports each distinct identifier warning once.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher as _},
    sync::{Arc, RwLock},
};

use refrain_base::ignore_poison;
use refrain_proto::v1::IdentifierWarning;

use super::{Client, limits::MAX_DISTINCT_WARNINGS};

pub(super) type WarningHandler = Arc<dyn Fn(&IdentifierWarning) + Send + Sync>;

/// A bounded set of the warnings that have been reported.
#[derive(Default)]
pub struct SeenWarnings(RwLock<BTreeSet<u64>>);

impl SeenWarnings {
    /// Returns an empty set.
    pub const fn new() -> Self {
        Self(RwLock::new(BTreeSet::new()))
    }

    /// Returns whether a warning is new. After too many distinct sources, only a new reason counts,
    /// so a flood of unknown types cannot hide another kind of mistake.
    pub fn insert(&self, reason: &str, source: impl Hash) -> bool {
        let (general, specific) = (hash(reason), hash((reason, Some(source))));
        let is_new = |seen: &BTreeSet<u64>| match seen.len() / MAX_DISTINCT_WARNINGS {
            0 => !seen.contains(&specific),
            1 => !seen.contains(&general),
            _ => false,
        };
        let seen = ignore_poison(self.0.read());
        if !is_new(&seen) {
            return false;
        }
        drop(seen);
        let mut seen = ignore_poison(self.0.write());
        seen.insert(general);
        seen.insert(specific)
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

pub(super) fn log(warning: &IdentifierWarning) {
    // This is normal for a service that sends the same identifiers in checks and writes.
    if warning.reason != "GROUP_UNCHANGED" {
        tracing::warn!(reason = warning.reason, "{}", warning.message);
    }
}

impl Client {
    /// Passes the warnings that this client has not reported yet to its handler.
    #[inline]
    pub(crate) fn warn_once(&self, warnings: &[IdentifierWarning]) {
        for warning in warnings {
            self.warn_if_new(warning);
        }
    }

    #[cold]
    fn warn_if_new(&self, warning: &IdentifierWarning) {
        let seen = &self.0.seen_warnings;
        if seen.insert(&warning.reason, &warning.identifier_type) {
            (self.0.settings.on_warning)(warning);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_of_types_is_bounded_and_hides_no_other_reason() {
        let seen = SeenWarnings::new();
        let reported = (0..10_000).filter(|number| seen.insert("TYPE_UNKNOWN", number / 2));
        assert_eq!(reported.count(), MAX_DISTINCT_WARNINGS - 1);
        assert!(seen.insert("VALUE_PLACEHOLDER", 0));
        assert!(!seen.insert("VALUE_PLACEHOLDER", 1));
        let reported = (0..10_000).filter(|number| seen.insert(&number.to_string(), 0));
        assert!(reported.count() < MAX_DISTINCT_WARNINGS);
    }
}
