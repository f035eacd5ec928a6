//! The part of the purpose registry that the script needs to evaluate a visitor's choices.

use std::collections::{BTreeMap, BTreeSet};

use refrain_config::pages::Pages;
use refrain_domain::{Purpose, PurposeName, Region, Registry};
use serde_json::{Value, json};

/// The purposes that may be disclosed to a visitor, and the settings that apply to them.
pub struct Rules<'a> {
    pub registry: &'a Registry,
    pub pages: &'a Pages,
    pub namespace: &'a str,
    /// The purposes whose defaults are disclosed.
    pub published: Vec<&'a Purpose>,
    /// The namespace's Global Privacy Control purposes.
    pub gpc: &'a [PurposeName],
    /// The purposes for which an account's opt-outs are copied to the browser on every page.
    pub used: &'a [PurposeName],
    pub region: Option<Region>,
}

impl Rules<'_> {
    /// Returns the published and GPC purposes, and all others that can affect their decisions.
    fn relevant(&self) -> BTreeMap<&str, &Purpose> {
        let registry = self.registry;
        let is_part = |purpose: &&Purpose| {
            let mut published = self.published.iter();
            let affects =
                || self.gpc.contains(&purpose.name) || registry.related(&purpose.name).count() > 0;
            affects() && published.any(|whole| purpose.name.is_within(&whole.name))
        };
        let parts = registry.purposes().filter(is_part);
        // A browser must store the signal for backends even if no tag has these purposes.
        let mut names: BTreeSet<_> = self.gpc.iter().filter(|name| name.as_str() != "*").collect();
        for purpose in self.published.iter().copied().chain(parts) {
            names.insert(&purpose.name);
            names.extend(registry.related(&purpose.name));
        }
        let is_needed = |purpose: &&Purpose| {
            names.contains(&purpose.name) || names.iter().any(|name| name.is_within(&purpose.name))
        };
        let relevant = registry.purposes().filter(is_needed);
        relevant.map(|purpose| (purpose.name.as_str(), purpose)).collect()
    }

    pub fn to_json(&self) -> Value {
        let (registry, relevant) = (self.registry, self.relevant());
        let mut aliases = BTreeMap::new();
        let mut purposes = BTreeMap::new();
        for (name, purpose) in &relevant {
            let former = registry.aliases(&purpose.name).into_iter();
            let former = former.filter(|alias| *alias != purpose.name);
            aliases.extend(former.map(|alias| (alias.to_string(), *name)));
            let denied_by = registry.related(&purpose.name).map(PurposeName::as_str);
            let denied_by = denied_by.filter(|other| relevant.contains_key(other));
            let covering = registry
                .covering(&purpose.name, self.region)
                .map(|(name, since)| (name.to_string(), since));
            let mut rule = json!({
                "essential": purpose.essential,
                "covered_since": covering.collect::<BTreeMap<_, _>>(),
                "text_since": purpose.consent_since,
                // Sites that host an older copy of the script still read these two.
                "since": purpose.since,
                "has_text": !purpose.consent_text.is_empty(),
                "denied_by": denied_by.collect::<Vec<_>>(),
            });
            if self.published.iter().any(|one| one.name == purpose.name) {
                rule["allow"] = json!(purpose.essential || !purpose.denies(self.region));
            }
            purposes.insert(*name, rule);
        }
        let is_disclosed = |name: &&str| {
            let rule = relevant.get(name);
            *name == "*" || rule.is_some_and(|purpose| !purpose.essential)
        };
        let gpc = self.gpc.iter().map(PurposeName::as_str);
        let revisions = relevant.values().map(|purpose| purpose.since.max(purpose.consent_since));
        json!({
            "purposes": purposes,
            "namespace": self.namespace,
            "aliases": aliases,
            "texts": super::script::translations(self.pages),
            "gpc": gpc.filter(is_disclosed).collect::<Vec<_>>(),
            "used": self.used.iter().map(PurposeName::as_str).collect::<Vec<_>>(),
            "revision": revisions.max().unwrap_or_default(),
        })
    }
}
