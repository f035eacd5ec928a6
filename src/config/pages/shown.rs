//! The `shown` setting: the purposes that appear in each namespace's preference center.

use std::collections::BTreeSet;

use refrain_domain::{Namespace, PurposeName, Registry};

use super::{Pages, website::parse_all};

impl Pages {
    /// Returns the purposes listed for a namespace, or `None` if it shows all purposes.
    pub fn shown(&self, namespace: &str) -> Option<Vec<PurposeName>> {
        self.shown.get(namespace).map(|names| parse_all(names))
    }

    /// Returns the listed purposes that are not registered under a current or former name.
    pub fn unknown_shown(&self, namespace: &str, registry: &Registry) -> Vec<PurposeName> {
        let mut names = self.shown(namespace).unwrap_or_default();
        names.retain(|name| registry.get(name).is_none());
        names
    }

    pub(super) fn check_shown(&self) -> Result<(), String> {
        for (namespace, names) in &self.shown {
            Namespace::parse(namespace).map_err(|error| format!("shown.{namespace}: {error}"))?;
            let mut seen = BTreeSet::new();
            for name in names {
                if name == "*" || PurposeName::parse(name).is_err() {
                    return Err(format!(
                        "shown.{namespace}: invalid purpose `{name}`: list each purpose by name"
                    ));
                }
                if !seen.insert(name) {
                    return Err(format!("shown.{namespace}: `{name}` is listed twice"));
                }
            }
        }
        Ok(())
    }
}
