//! Finds opt-outs that were recorded before their type had an alias.
//!
//! Tokens cannot be converted, so such an opt-out misses the identifiers that are linked under the
//! other name. A later write has the tokens of both names, and links them.

use std::{cell::LazyCell, collections::BTreeSet, slice};

use super::graph::Graph;
use crate::state::{State, preferences::store::record::Statement, registry::NamespaceId};
use crate::{Change, Event, IdentifierType, Mark, Namespace, SubjectToken, TokenRole};

/// A written type, and one of its other names that has links.
type LinkedAlias = (IdentifierType, IdentifierType);

impl State {
    /// Returns the namespaces among `names` that have linked aliases. May scan all links.
    pub fn linked_aliases(&self, names: &[Namespace]) -> Vec<(Namespace, Vec<LinkedAlias>)> {
        let linked = LazyCell::new(|| self.types_with_links());
        let found = names.iter().filter_map(|namespace| {
            let id = self.namespaces.id(namespace).ok()?;
            let types = self.read_settings(namespace).types;
            let mut pairs = Vec::new();
            for name in types.written_aliases() {
                for other in types.other_names(name.as_str()) {
                    if self.namespaces.linked_type(id, other).is_some()
                        && linked.contains(&(self.top_namespace(id), other.clone()))
                    {
                        pairs.push((name.clone(), other.clone()));
                    }
                }
            }
            (!pairs.is_empty()).then(|| (namespace.clone(), pairs))
        });
        found.collect()
    }

    fn top_namespace(&self, partition: NamespaceId) -> NamespaceId {
        let id = self.namespaces.owner(partition);
        self.namespaces.parent(id).unwrap_or(id)
    }

    /// Returns the types that each family has linked to another type.
    fn types_with_links(&self) -> BTreeSet<(NamespaceId, IdentifierType)> {
        let type_of =
            |key| Some(self.namespaces.subject(self.records.linked(key)?)?.identifier_type);
        let mut found = BTreeSet::new();
        for (key, link) in self.records.links() {
            if let Some(name) = type_of(key)
                && type_of(link.next(&key)).is_some_and(|next| next != name)
            {
                found.insert((self.top_namespace(key.namespace()), name));
            }
        }
        for (key, tied) in self.records.all_tied() {
            if tied.ties.iter().any(|tie| tie.kind.is_some()) {
                found.insert((self.top_namespace(key.namespace()), tied.identifier_type.clone()));
            }
        }
        found
    }

    /// Returns the entry of `aliases` under whose first type the event has an opt-out that is still
    /// not linked to the second type.
    pub fn unlinked_alias<'a>(
        &self,
        event: &Event,
        aliases: &'a [LinkedAlias],
    ) -> Option<&'a LinkedAlias> {
        let id = self.namespaces.id(event.namespace.as_ref()?).ok()?;
        event.iter_changes().find(|(_, change)| *change == Change::OptOut)?;
        let is_unlinked = |subject: &SubjectToken, other: &IdentifierType| {
            let tokens = slice::from_ref(subject);
            let mut stored = self.records_by_partition(id, subject.token);
            stored.any(|(_, records)| records.iter().any(Statement::opts_out))
                // A marked identifier is never linked.
                && self.mark(id, tokens) == Mark::Personal
                && Graph::new(self, id, tokens, &[]).with_ties(self).members
                    .iter()
                    .skip(1)
                    .all(|member| member.subject.identifier_type != *other)
        };
        aliases.iter().find(|(name, other)| {
            let of_type = |kind: &IdentifierType, role: TokenRole, one: &SubjectToken| {
                one.role == role && one.identifier_type == *kind
            };
            !event.named_tokens().any(|one| of_type(other, TokenRole::Alias, one))
                && event
                    .named_tokens()
                    .any(|one| of_type(name, TokenRole::Primary, one) && is_unlinked(one, other))
        })
    }
}
