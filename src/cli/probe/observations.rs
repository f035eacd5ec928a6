//! Comparison of the hashes that nodes report at each revision.

use std::collections::{BTreeMap, BTreeSet};

/// Values reported by nodes. For each revision, maps every reported value to the nodes that
/// reported it.
#[derive(Debug, Default)]
pub struct Observations {
    by_revision: BTreeMap<u64, BTreeMap<String, BTreeSet<String>>>,
}

impl Observations {
    pub fn record(&mut self, node: &str, revision: u64, value: String) {
        let at = self.by_revision.entry(revision).or_default();
        at.entry(value).or_default().insert(node.to_owned());
    }

    /// Finds the first revision at which the nodes disagree. Returns that revision and, for each
    /// distinct value, the name of one node that reported the value.
    pub fn difference(&self) -> Option<(u64, Vec<&str>)> {
        let mut conflicting = self.by_revision.iter().filter(|(_, by_value)| by_value.len() > 1);
        let (revision, by_value) = conflicting.next()?;
        let nodes = by_value.values().filter_map(|nodes| nodes.first());
        Some((*revision, nodes.map(String::as_str).collect()))
    }

    /// Returns the nodes that cannot be compared with `nodes[0]`. Two nodes are comparable if both
    /// reported a value at the same revision. The relation is transitive: two nodes are also
    /// comparable if both are comparable with a third node.
    pub fn uncompared<'a>(&self, nodes: &[&'a str]) -> Vec<&'a str> {
        let mut connected: BTreeSet<&str> = nodes.first().copied().into_iter().collect();
        loop {
            let before = connected.len();
            for by_value in self.by_revision.values() {
                let reporters = || by_value.values().flatten().map(String::as_str);
                if reporters().any(|node| connected.contains(node)) {
                    connected.extend(reporters());
                }
            }
            if connected.len() == before {
                break;
            }
        }
        let nodes = nodes.iter().copied();
        nodes.filter(|node| !connected.contains(node)).collect()
    }

    /// Returns the highest revision at which `node` reported a value.
    pub fn max_revision(&self, node: &str) -> Option<u64> {
        let contains_node = |by_value: &BTreeMap<String, BTreeSet<String>>| {
            by_value.values().any(|nodes| nodes.contains(node))
        };
        let mut entries = self.by_revision.iter().rev();
        entries.find(|(_, by_value)| contains_node(by_value)).map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observe(entries: &[(&str, u64, &str)]) -> Observations {
        let mut observations = Observations::default();
        for (node, revision, value) in entries {
            observations.record(node, *revision, (*value).to_owned());
        }
        observations
    }

    #[test]
    fn difference_returns_first_conflicting_revision() {
        let matching = observe(&[("a", 1, "x"), ("b", 2, "y"), ("b", 1, "x")]);
        assert_eq!(matching.difference(), None);
        let conflicting = observe(&[("a", 1, "x"), ("b", 2, "y"), ("a", 2, "z"), ("c", 2, "z")]);
        assert_eq!(conflicting.difference(), Some((2, vec!["b", "a"])));
    }

    #[test]
    fn nodes_without_common_revision_are_uncompared() {
        let nodes = ["a", "b", "c", "d"];
        assert_eq!(observe(&[]).uncompared(&nodes), ["b", "c", "d"]);
        // Nodes can be compared indirectly: `c` and `b` both reported revision 1, and `b` and `a`
        // both reported revision 2.
        let chain = [("c", 1, "x"), ("b", 1, "x"), ("a", 2, "x"), ("b", 2, "x"), ("d", 3, "x")];
        assert_eq!(observe(&chain).uncompared(&nodes), ["d"]);
        assert_eq!(observe(&[]).uncompared(&nodes[..1]), [""; 0]);
        // Nodes `a` and `b` agree at revision 1, and nodes `c` and `d` agree at revision 2. The two
        // pairs have no revision in common, so they cannot be compared with each other.
        let pairs = [("a", 1, "x"), ("b", 1, "x"), ("c", 2, "x"), ("d", 2, "x")];
        assert_eq!(observe(&pairs).uncompared(&nodes), ["c", "d"]);
    }

    #[test]
    fn max_revision_is_tracked_per_node() {
        let observations = observe(&[("a", 1, "x"), ("a", 7, "x"), ("b", 9, "x")]);
        assert_eq!(observations.max_revision("a"), Some(7));
        assert_eq!(observations.max_revision("c"), None);
    }
}
