//! Checks the pages file's references to namespaces and purposes.

use std::{collections::BTreeSet, sync::Arc};

use refrain_domain::{PurposeName, Registry};

use super::Pages;

/// The namespaces and purposes of a cluster.
pub struct KnownNames {
    pub namespaces: BTreeSet<String>,
    pub registry: Arc<Registry>,
}

impl KnownNames {
    /// Returns a message for each unknown name in one setting.
    fn check(&self, setting: &str, namespace: &str, purposes: &[String]) -> Vec<String> {
        let mut problems = Vec::new();
        if !namespace.is_empty() && !self.namespaces.contains(namespace) {
            problems.push(format!("{setting}: unknown namespace `{namespace}`"));
        }
        for name in purposes.iter().filter(|name| *name != "*") {
            if !PurposeName::parse(name).is_ok_and(|name| self.registry.get(&name).is_some()) {
                problems.push(format!("{setting}: unknown purpose `{name}`"));
            }
        }
        problems
    }
}

impl Pages {
    /// Like [`Self::unknown_names`], for the forms only.
    pub fn unknown_names_in_forms(&self, known: &KnownNames) -> Vec<String> {
        let problems = self.forms.iter().flat_map(|(name, form)| {
            known.check(&format!("forms.{name}"), &form.namespace, &form.purposes)
        });
        problems.collect()
    }

    /// Returns a message for each name that is not registered. Such names do not invalidate the
    /// file, because removing a purpose must not prevent a node from starting.
    pub fn unknown_names(&self, known: &KnownNames) -> BTreeSet<String> {
        let mut problems = BTreeSet::from_iter(self.unknown_names_in_forms(known));
        let mut check = |setting: String, namespace: &str, purposes: &[String]| {
            problems.extend(known.check(&setting, namespace, purposes));
        };
        for (table, lists) in
            [("shown", &self.shown), ("hidden", &self.hidden), ("published", &self.published)]
        {
            for (namespace, names) in lists {
                check(format!("{table}.{namespace}"), namespace, names);
            }
        }
        for namespace in self.brands.keys() {
            check(format!("brands.{namespace}"), namespace, &[]);
        }
        for (table, languages) in [("titles", &self.titles), ("purposes", &self.purposes)] {
            for (language, texts) in languages {
                let names: Vec<_> = texts.keys().cloned().collect();
                check(format!("{table}.{language}"), "", &names);
            }
        }
        problems
    }
}
