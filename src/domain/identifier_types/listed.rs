//! Rebuilds a namespace's type rules from API responses, for tools that preview a write.

use std::sync::Arc;

use refrain_proto::v1::{ListNamespacesResponse, WrittenTypes};

use super::{BUILT_IN, NamespaceTypes, TypeLabel, TypeRules, TypeSettings};
use crate::names::IdentifierType;

impl TypeRules {
    /// Returns the rules of `namespace`. Missing or invalid entries only lead to fewer warnings.
    pub fn listed(namespace: &str, all: &ListNamespacesResponse, written: &[WrittenTypes]) -> Self {
        let settings =
            |name: &str| all.settings.get(all.namespaces.iter().position(|other| other == name)?);
        let table = |name: &str| {
            let settings = settings(name)?;
            let types = TypeSettings::parse(
                &settings.identifier_types,
                &settings.type_aliases,
                &settings.group_types,
            )
            .ok()?;
            let linked =
                settings.linked_types.iter().filter(|name| !BUILT_IN.contains(&name.as_str()));
            let mut table = NamespaceTypes::default();
            table.declared = types.declared.unwrap_or_default();
            table.aliases = types.aliases.unwrap_or_default();
            table.groups = types.groups.unwrap_or_default();
            table.linked = linked.filter_map(|name| IdentifierType::parse(name).ok()).collect();
            let entries = written.iter().filter(|entry| entry.namespace == name);
            for label in entries.flat_map(|entry| &entry.types) {
                table.insert(TypeLabel::parse(label).ok()?);
            }
            Some(Arc::new(table))
        };
        let parent = settings(namespace).and_then(|own| table(&own.parent));
        Self::new(table(namespace), parent, !written.is_empty())
    }
}
