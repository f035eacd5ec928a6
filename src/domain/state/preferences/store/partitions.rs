//! Finds the partitions that have data about a token. The cost does not depend on the number of
//! lists in the namespace.
//!
//! Each function takes the partition of a namespace or of one of its lists, and searches all
//! partitions of that namespace.

use super::records::SubjectRecords;
use crate::state::State;
use crate::state::preferences::people::links::Identifier;
use crate::state::registry::NamespaceId;
use crate::token::Token;

impl State {
    /// Returns a token's records in each partition that has any, in arbitrary order.
    pub fn records_by_partition(
        &self,
        id: NamespaceId,
        token: Token,
    ) -> impl Iterator<Item = (NamespaceId, SubjectRecords<'_>)> {
        let owner = self.namespaces.owner(id);
        let all = self.records.of_token(token);
        all.filter(move |(partition, _)| self.namespaces.owner(*partition) == owner)
    }

    /// Returns the partitions in which any of the identifiers has a record.
    pub fn record_partitions<'a>(
        &self,
        id: NamespaceId,
        identifiers: impl IntoIterator<Item = &'a Identifier>,
    ) -> Vec<NamespaceId> {
        let tokens = identifiers.into_iter().map(|one| one.key.token());
        let found = tokens.flat_map(|token| self.records.of_token(token));
        self.ordered_partitions(id, found.map(|(partition, _)| partition))
    }

    /// Returns the partitions in which a token is linked.
    pub fn link_partitions(&self, id: NamespaceId, token: Token) -> Vec<NamespaceId> {
        self.ordered_partitions(id, self.records.linked_in(token))
    }

    /// Selects the namespace's partitions and sorts them, starting with the namespace itself. The
    /// order determines the order of events, so it must be the same on every node.
    fn ordered_partitions(
        &self,
        id: NamespaceId,
        found: impl Iterator<Item = NamespaceId>,
    ) -> Vec<NamespaceId> {
        let owner = self.namespaces.owner(id);
        let mut found: Vec<NamespaceId> =
            found.filter(|partition| self.namespaces.owner(*partition) == owner).collect();
        found.sort_unstable_by_key(|partition| (*partition != owner, *partition));
        found.dedup();
        found
    }
}
