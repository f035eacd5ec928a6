//! Cluster administration: membership, leadership, status and upgrades.

use std::collections::HashMap;

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use refrain_consensus::{
    AddProgress, AdminError, ClusterStatus, Consensus, ReplacedOptOut, Unavailable, WriteError,
};
use refrain_domain::{NodeId, Principal};
use refrain_proto::v1::GateStatus;
use tokio::time::Instant;

/// Handle for cluster operations, obtained by an authorized administrator. Events that these
/// operations produce are attributed to the administrator's principal.
pub struct Administration<'a> {
    pub(super) consensus: &'a Consensus,
    pub(super) principal: &'a Principal,
}

impl Administration<'_> {
    /// Creates a cluster with this node as its only voter, and returns the cluster ID and the node
    /// ID.
    pub async fn init(&self, deadline: Instant) -> Result<([u8; 16], u64), AdminError> {
        self.consensus.init(deadline).await
    }

    /// Adds a node and streams progress updates. The stream ends with
    /// [`AddStage::Done`](super::AddStage::Done) or an error. Dropping the stream does not undo
    /// completed steps.
    pub fn add(
        &self,
        peer_address: String,
        learner: bool,
    ) -> BoxStream<'static, Result<AddProgress, AdminError>> {
        if is_address(&peer_address) {
            let principal = self.principal.clone();
            return self.consensus.add(peer_address, learner, principal);
        }
        let address = peer_address.chars().take(256).collect();
        stream::iter([Err(AdminError::AddressInvalid { address })]).boxed()
    }

    /// Removes the node with the given ID or unique ID prefix, and returns its full ID. If `force`
    /// is set, removes the node even if journal events could be lost as a result.
    pub async fn remove(
        &self,
        node: &str,
        force: bool,
        deadline: Instant,
    ) -> Result<u64, AdminError> {
        let node = self.member(node)?;
        let removed = self.consensus.remove(node, force, self.principal, deadline);
        removed.await.map(|()| node)
    }

    /// Collects the status of every member that responds before the deadline.
    pub async fn status(&self, deadline: Instant) -> ClusterStatus {
        self.consensus.status(deadline).await
    }

    /// Transfers leadership to the given voter, or to the most up-to-date voter if `node` is empty.
    /// Returns the new leader's ID.
    pub async fn transfer_leader(&self, node: &str, deadline: Instant) -> Result<u64, AdminError> {
        let target = (!node.is_empty()).then(|| self.member(node)).transpose()?;
        self.consensus.transfer_leader(target, deadline).await
    }

    /// Returns the cluster ID of the node at a peer address, which is empty if it has none.
    pub async fn probe_peer(&self, address: &str) -> Result<Vec<u8>, AdminError> {
        self.consensus.probe_peer(address).await
    }

    /// Raises the feature level to the highest level that all members support, and returns it.
    pub async fn upgrade(&self, deadline: Instant) -> Result<u32, AdminError> {
        self.consensus.upgrade(self.principal, deadline).await
    }

    /// Returns the opt-outs that were committed on this node but later overwritten by a leader,
    /// which can happen after another node loses log entries. Also returns the number of other
    /// writes that were overwritten.
    pub fn replaced(&self) -> Result<(Vec<ReplacedOptOut>, u64), Unavailable> {
        self.consensus.replaced().map_err(|error| {
            tracing::error!(%error, "cannot read the saved copies of overwritten log entries");
            Unavailable::StorageFailed
        })
    }

    /// Resubmits the overwritten opt-outs and returns how many were accepted.
    pub async fn send_replaced(&self, deadline: Instant) -> Result<u64, WriteError> {
        self.consensus.resend_replaced(self.principal, deadline).await
    }

    /// Returns the leader's view of each gate, by gate ID.
    pub async fn gate_statuses(
        &self,
        deadline: Instant,
    ) -> Result<HashMap<u64, GateStatus>, Unavailable> {
        self.consensus.gate_statuses(deadline).await
    }

    /// Resolves a node ID prefix that must match exactly one member.
    fn member(&self, prefix: &str) -> Result<u64, AdminError> {
        self.consensus.ensure_joined()?;
        let wanted = prefix.trim().to_ascii_lowercase();
        let id = || prefix.chars().take(32).collect();
        let mut matching = self.consensus.member_ids().into_iter().filter(|member| {
            !wanted.is_empty() && NodeId(*member).to_string().starts_with(&wanted)
        });
        match (matching.next(), matching.next()) {
            (Some(member), None) => Ok(member),
            (Some(_), Some(_)) => Err(AdminError::NodeAmbiguous { id: id() }),
            (None, _) => Err(AdminError::NodeUnknown { id: id() }),
        }
    }
}

/// Returns whether `text` has the form `host:port`. An IPv6 address must be in brackets.
fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else {
        return false;
    };
    let bracketed = host.starts_with('[') && host.ends_with(']');
    let port_valid = port.parse::<u16>().is_ok_and(|port| port != 0);
    let host_valid = (1..=253).contains(&host.len())
        && host.chars().all(|c| c.is_ascii_graphic())
        && (bracketed || !host.contains(':'));
    port_valid && host_valid
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_requires_valid_host_and_port() {
        for good in ["127.0.0.1:7401", "[::1]:7401", "node-1.example.org:1", "localhost:65535"] {
            assert!(is_address(good), "{good}");
        }
        for bad in
            ["", "nowhere", ":1", "node:", "node:0", "node:65536", "::1:7401", "a b:1", "a:b"]
        {
            assert!(!is_address(bad), "{bad}");
        }
    }
}
