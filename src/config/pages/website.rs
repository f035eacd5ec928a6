//! The purposes that a website may use through `refrain.js`.

use refrain_base::purpose_tree;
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

pub(super) fn parse_all(names: &[impl AsRef<str>]) -> Vec<PurposeName> {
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

    /// Returns the purposes that a tag on one of the namespace's sites may have.
    pub fn tag_purposes(&self, namespace: &str) -> Vec<PurposeName> {
        let mut published = self.published(namespace);
        published.retain(|name| !purpose_tree::is_within(name.as_str(), "marketing"));
        [published, self.used(namespace), parse_all(&TAG_PURPOSES)].concat()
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
