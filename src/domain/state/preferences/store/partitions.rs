//! Finds the partitions that have data about a token. The cost does not depend on the number of
//! lists in the namespace.
//!
//! Each function takes the partition of a namespace or of one of its lists, and searches all
//! partitions of that namespace.

use super::records::SubjectRecords;
use crate::SubjectToken;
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

    /// Returns whether a namespace or one of its lists has linked or attached a token.
    pub fn has_links_in(&self, id: NamespaceId, token: Token) -> bool {
        let tied =
            self.records.ties_of(token).into_iter().filter(|(_, tied)| !tied.ties.is_empty());
        let keys =
            tied.map(|(key, _)| key).chain(self.records.attachments(token).map(|(key, _)| key));
        let mut partitions = keys.map(|key| key.namespace()).chain(self.records.linked_in(token));
        partitions.any(|partition| self.namespaces.owner(partition) == id)
    }

    /// Returns whether a token, or its counterpart in the parent, has any record or link.
    pub fn is_stored(&self, subject: &SubjectToken) -> bool {
        subject
            .parts()
            .any(|token| self.records.of_token(token).next().is_some() || self.is_linked(token))
    }

    pub(crate) fn is_linked(&self, token: Token) -> bool {
        self.records.linked_in(token).next().is_some() || self.records.is_tied(token)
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
