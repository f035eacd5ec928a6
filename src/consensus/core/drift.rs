//! Detection of configuration drift between members.

use std::collections::{BTreeMap, BTreeSet};

use refrain_domain::NodeId;
use refrain_proto::peer::Setting;

/// The settings that one node reported.
#[derive(Clone, Copy)]
pub struct NodeSettings<'a> {
    /// The node ID.
    pub node: u64,
    /// The node's effective settings. Empty if its version does not report them.
    pub settings: &'a [Setting],
}

/// A setting whose value on one node differs from the most common value in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drift {
    /// The node ID.
    pub node: u64,
    /// The name of the setting.
    pub name: String,
    /// The value on that node.
    pub value: String,
    /// The most common value, or `None` if there is a tie.
    pub most_common: Option<String>,
}

impl Drift {
    /// Returns an alarm message that describes the drift and how to fix it.
    pub fn alarm(&self) -> String {
        let Self { node, name, value, .. } = self;
        let node = NodeId(*node);
        // Principals are the only setting that is reloaded without a restart.
        let restart = if name == "principal" { "" } else { ", and restart that node" };
        match &self.most_common {
            Some(most_common) => format!(
                "configuration drift: {name} is `{value}` on {node} but `{most_common}` on most \
                 members; correct the setting on the node that differs{restart}"
            ),
            None => format!(
                "configuration drift: {name} is `{value}` on {node}, but some members have a \
                 different value; set the same value on all members"
            ),
        }
    }
}

/// Compares each setting across the nodes, and returns an entry for every node whose value differs
/// from the most common value. If there is a tie for the most common value, every node is reported.
pub fn drift(nodes: &[NodeSettings<'_>]) -> Vec<Drift> {
    let common = |reported: &NodeSettings<'_>| {
        let settings = reported.settings.iter().filter(|setting| !setting.own);
        settings
            .map(|setting| (setting.name.clone(), setting.value.clone()))
            .collect::<BTreeMap<_, _>>()
    };
    let reported: Vec<_> = nodes
        .iter()
        .filter(|node| !node.settings.is_empty())
        .map(|node| (node.node, common(node)))
        .collect();
    let names: BTreeSet<&String> =
        reported.iter().flat_map(|(_, settings)| settings.keys()).collect();
    let mut found = Vec::new();
    for name in names {
        // Skip nodes that do not report this setting, because they may be running a different
        // version.
        let values: Vec<_> = reported
            .iter()
            .filter_map(|(node, settings)| Some((*node, settings.get(name)?)))
            .collect();
        let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
        for (_, value) in &values {
            *counts.entry(value).or_default() += 1;
        }
        if counts.len() < 2 {
            continue;
        }
        let top = counts.values().copied().max().unwrap_or_default();
        let mut leading = counts.iter().filter(|(_, count)| **count == top);
        let most_common = match (leading.next(), leading.next()) {
            (Some((value, _)), None) => Some((*value).clone()),
            _ => None,
        };
        for (node, value) in values {
            if most_common.as_ref() != Some(value) {
                found.push(Drift {
                    node,
                    name: name.clone(),
                    value: value.clone(),
                    most_common: most_common.clone(),
                });
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Vec<Setting> {
        let setting = |(name, value): &(&str, &str)| Setting {
            name: (*name).to_owned(),
            value: (*value).to_owned(),
            own: *name == "listen",
        };
        pairs.iter().map(setting).collect()
    }

    fn found(nodes: &[&[(&str, &str)]]) -> Vec<(u64, String, Option<String>)> {
        let nodes: Vec<_> = nodes.iter().map(|pairs| settings(pairs)).collect();
        let reported: Vec<NodeSettings<'_>> =
            (1..).zip(&nodes).map(|(node, settings)| NodeSettings { node, settings }).collect();
        let found = drift(&reported).into_iter();
        found.map(|entry| (entry.node, entry.name, entry.most_common)).collect()
    }

    #[test]
    fn drift_reports_outlier_and_ignores_node_specific_settings() {
        let usual = [("listen", "a"), ("max_calls", "64")];
        let same = found(&[&usual, &[("listen", "b"), ("max_calls", "64")], &usual]);
        assert_eq!(same, []);
        let drifted = found(&[&usual, &[("listen", "b"), ("max_calls", "8")], &usual]);
        let most_common = Some("64".to_owned());
        assert_eq!(drifted, [(2, "max_calls".to_owned(), most_common)]);
    }

    #[test]
    fn tie_reports_every_node() {
        let drifted = found(&[&[("log", "info")], &[("log", "debug")]]);
        assert_eq!(drifted.len(), 2);
        assert!(drifted.iter().all(|(_, _, most_common)| most_common.is_none()));
    }

    #[test]
    fn unreported_settings_are_ignored() {
        let node: &[(&str, &str)] = &[("log", "info"), ("new", "1")];
        assert_eq!(found(&[node, &[], &[("log", "info")]]), []);
    }
}
