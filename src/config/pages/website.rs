//! The purposes that a website may use through `refrain.js`.

use refrain_domain::{Namespace, PurposeName, default_purposes};

use super::Pages;

/// The built-in purposes that concern a website's tags.
const TAG_PURPOSES: [&str; 6] = [
    "advertising.contextual",
    "advertising.targeted",
    "analytics",
    "personalization",
    "sale",
    "sharing",
];

fn parse_all(names: &[impl AsRef<str>]) -> Vec<PurposeName> {
    let names = names.iter().map(|name| PurposeName::parse(name.as_ref()));
    names.flatten().collect()
}

impl Pages {
    /// Returns the purposes whose defaults anonymous visitors may read.
    pub fn published(&self, namespace: &str) -> Vec<PurposeName> {
        match self.published.get(namespace) {
            Some(names) => parse_all(names),
            None if namespace == "default" && !self.sites.is_empty() => {
                let built_in = default_purposes().into_iter();
                built_in.map(|purpose| purpose.name).collect()
            }
            None => Vec::new(),
        }
    }

    /// Returns the purposes that a namespace's sites are assumed to use on some page.
    pub fn used(&self, namespace: &str) -> Vec<PurposeName> {
        let listed = self.published.get(namespace);
        listed.map_or_else(|| parse_all(&TAG_PURPOSES), |names| parse_all(names))
    }

    /// Returns whether an opt-out of the purpose may stop a tag on one of the namespace's sites.
    pub fn concerns_tags(&self, namespace: &str, purpose: &PurposeName) -> bool {
        let used = [self.used(namespace), parse_all(&TAG_PURPOSES)].concat();
        (used.iter()).any(|name| name.is_within(purpose) || purpose.is_within(name))
    }

    pub(super) fn check_published(&self) -> Result<(), String> {
        for (namespace, names) in &self.published {
            Namespace::parse(namespace)
                .map_err(|error| format!("published.{namespace}: {error}"))?;
            let is_invalid = |name: &&String| PurposeName::parse(name).is_err() || *name == "*";
            if let Some(name) = names.iter().find(is_invalid) {
                return Err(format!(
                    "published.{namespace}: invalid purpose `{name}`: list each purpose by name"
                ));
            }
        }
        Ok(())
    }
}
