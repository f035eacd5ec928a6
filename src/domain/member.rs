//! Cluster members, their peer addresses, and membership changes.

use std::fmt;

use super::ids::Revision;
use crate::limits;

/// The address on which a member accepts peer connections: visible ASCII, at most
/// `limits::MEMBER_ADDRESS_BYTES` long.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PeerAddress(String);

impl PeerAddress {
    /// Creates an address by dropping all characters that are not visible ASCII and truncating to
    /// the maximum length.
    pub fn sanitize(text: &str) -> Self {
        let visible = text.chars().filter(char::is_ascii_graphic);
        Self(visible.take(limits::MEMBER_ADDRESS_BYTES).collect())
    }

    /// Parses an address, or returns `None` if it is too long or contains invalid characters.
    pub fn parse(text: &str) -> Option<Self> {
        let sanitized = Self::sanitize(text);
        (sanitized.0 == text).then_some(sanitized)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub node_id: u64,
    pub peer_address: PeerAddress,
    pub voter: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MembershipChange {
    /// The node replicates the log but does not vote.
    Learner,
    Voter,
    Removed {
        /// Whether the removal skipped the check that the remaining members have the complete
        /// journal.
        forced: bool,
    },
}

/// A command that records a membership change after Raft has applied the change. This type is also
/// used as the payload of the resulting event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordMembership {
    pub node_id: u64,
    pub peer_address: PeerAddress,
    pub change: MembershipChange,
}

/// The payload of the event that turns a restored backup into a new cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    pub cluster_id: [u8; 16],
    /// The ID of the cluster that the backup was taken from.
    pub former: [u8; 16],
    /// The last revision that the new cluster's journal has in common with the original cluster's
    /// journal.
    pub until: Revision,
    /// The new cluster's only member.
    pub founder: Member,
}

impl RecordMembership {
    /// Returns the resulting member, or `None` if the node was removed.
    pub fn member(&self) -> Option<Member> {
        let voter = match self.change {
            MembershipChange::Learner => false,
            MembershipChange::Voter => true,
            MembershipChange::Removed { .. } => return None,
        };
        Some(Member { node_id: self.node_id, peer_address: self.peer_address.clone(), voter })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_sanitized_and_truncated() {
        for good in ["127.0.0.1:7401", "[::1]:7401", "node-1.example.org:1", ""] {
            assert_eq!(PeerAddress::parse(good).unwrap().as_str(), good);
        }
        let long = "a".repeat(limits::MEMBER_ADDRESS_BYTES + 1);
        for (bad, sanitized) in [("a b\n:1", "ab:1"), ("\u{1b}[31mü:1", "[31m:1")] {
            assert_eq!(PeerAddress::parse(bad), None);
            assert_eq!(PeerAddress::sanitize(bad).as_str(), sanitized);
        }
        assert_eq!(PeerAddress::parse(&long), None);
        assert_eq!(PeerAddress::sanitize(&long).as_str(), &long[1..]);
    }
}
