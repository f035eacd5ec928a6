//! Checks the pages file's references to namespaces and purposes.

use std::collections::BTreeSet;

use refrain_domain::{PurposeName, Registry};

use super::Pages;

impl Pages {
    /// Returns a message for each name that is not registered. Such names do not invalidate the
    /// file, because removing a purpose must not prevent a node from starting.
    pub fn unknown_names(
        &self,
        registry: &Registry,
        namespace_exists: impl Fn(&str) -> bool,
    ) -> BTreeSet<String> {
        let mut problems = BTreeSet::new();
        let mut check = |setting: String, namespace: &str, purposes: &[String]| {
            if !namespace.is_empty() && !namespace_exists(namespace) {
                problems.insert(format!("{setting}: unknown namespace `{namespace}`"));
            }
            for name in purposes.iter().filter(|name| *name != "*") {
                if !PurposeName::parse(name).is_ok_and(|name| registry.get(&name).is_some()) {
                    problems.insert(format!("{setting}: unknown purpose `{name}`"));
                }
            }
        };
        for (table, lists) in [("shown", &self.shown), ("published", &self.published)] {
            for (namespace, names) in lists {
                check(format!("{table}.{namespace}"), namespace, names);
            }
        }
        for namespace in self.brands.keys() {
            check(format!("brands.{namespace}"), namespace, &[]);
        }
        for (name, form) in &self.forms {
            check(format!("forms.{name}"), &form.namespace, &form.purposes);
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
