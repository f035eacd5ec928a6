//! The usage of the fixed capacities that ordinary use can fill.

use std::collections::BTreeMap;

use super::State;
use crate::limits;

/// The usage of a limited resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Capacity {
    pub name: &'static str,
    pub used: u64,
    pub limit: u64,
    /// The action that makes room.
    pub remedy: &'static str,
}

impl Capacity {
    pub fn new<N: TryInto<u64>>(
        name: &'static str,
        used: N,
        limit: N,
        remedy: &'static str,
    ) -> Self {
        let [used, limit] = [used, limit].map(|count| count.try_into().unwrap_or(u64::MAX));
        Self { name, used, limit, remedy }
    }
}

/// Returns the number of occurrences of the most frequent item.
fn largest_group<T: Ord>(items: impl Iterator<Item = T>) -> usize {
    let mut counts = BTreeMap::new();
    for item in items {
        *counts.entry(item).or_default() += 1;
    }
    counts.into_values().max().unwrap_or(0)
}

impl State {
    /// Returns the usage of each table. A limit per namespace or list reports the fullest one.
    pub fn capacities(&self) -> Vec<Capacity> {
        let namespaces = &self.namespaces;
        let lists = || namespaces.all_lists().filter(|(slot, _)| self.records.is_occupied(*slot));
        let owners =
            lists().filter(|(_, list)| !list.name.is_qualified()).map(|(_, list)| list.owner);
        let imports = lists().map(|(_, list)| list.imports).max().unwrap_or(0);
        let parents =
            self.namespaces().filter_map(|name| namespaces.parent(namespaces.id(name).ok()?));
        let slots = namespaces.slot_count() - self.vacant_slots().count();
        let reuse = "import into existing lists";
        vec![
            Capacity::new(
                "evidence_keys",
                self.evidence_key_count(),
                self.evidence_key_limit(),
                "run `refrain cluster upgrade`, or opt-ins will fail",
            ),
            Capacity::new(
                "purposes",
                self.registry.purposes().count(),
                limits::MAX_PURPOSES,
                "remove unused purposes",
            ),
            Capacity::new(
                "namespaces",
                self.namespaces().count(),
                limits::MAX_NAMESPACES,
                "remove unused namespaces",
            ),
            Capacity::new(
                "child_namespaces",
                largest_group(parents),
                limits::MAX_CHILD_NAMESPACES,
                "remove unused children",
            ),
            Capacity::new(
                "lists_per_namespace",
                largest_group(owners),
                limits::MAX_LISTS_PER_NAMESPACE,
                reuse,
            ),
            Capacity::new("slots", slots, limits::MAX_SLOTS, reuse),
            Capacity::new(
                "imports_per_list",
                imports,
                limits::MAX_IMPORTS_PER_LIST,
                "import into a new list, or imports cannot be undone",
            ),
            Capacity::new(
                "gates",
                self.gates().count(),
                limits::MAX_GATES,
                "share gates between services",
            ),
            Capacity::new(
                "journal_keys",
                self.journal_keys.len(),
                limits::MAX_JOURNAL_KEYS,
                "replace nodes less often, or restore a backup into a new cluster",
            ),
        ]
    }
}
