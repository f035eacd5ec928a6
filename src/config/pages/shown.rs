//! The `shown` and `hidden` settings, which select the purposes of each preference center.

use std::collections::BTreeSet;

use refrain_domain::{Namespace, PurposeName, Registry};

use super::{Pages, website::parse_all};

impl Pages {
    /// Returns the purposes listed for a namespace, or `None` if it shows all purposes.
    pub fn shown(&self, namespace: &str) -> Option<Vec<PurposeName>> {
        self.shown.get(namespace).map(|names| parse_all(names))
    }

    /// Returns the purposes that a namespace hides, even if it also lists them as shown.
    pub fn hidden(&self, namespace: &str) -> Vec<PurposeName> {
        parse_all(self.hidden.get(namespace).map_or(&[], Vec::as_slice))
    }

    /// Returns the shown or hidden purposes that have no current or former name in the registry.
    pub fn unknown_shown(&self, namespace: &str, registry: &Registry) -> Vec<PurposeName> {
        let mut names = self.shown(namespace).unwrap_or_default();
        names.extend(self.hidden(namespace));
        names.retain(|name| registry.get(name).is_none());
        names
    }

    pub(super) fn check_shown(&self) -> Result<(), String> {
        for (table, lists) in [("shown", &self.shown), ("hidden", &self.hidden)] {
            for (namespace, names) in lists {
                check_list(namespace, names)
                    .map_err(|error| format!("{table}.{namespace}: {error}"))?;
            }
        }
        Ok(())
    }
}

fn check_list(namespace: &str, names: &[String]) -> Result<(), String> {
    Namespace::parse(namespace).map_err(|error| error.to_string())?;
    let mut seen = BTreeSet::new();
    for name in names {
        if name == "*" || PurposeName::parse(name).is_err() {
            return Err(format!("invalid purpose `{name}`: list each purpose by name"));
        }
        if !seen.insert(name) {
            return Err(format!("`{name}` is listed twice"));
        }
    }
    Ok(())
}
