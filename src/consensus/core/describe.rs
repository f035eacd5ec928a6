//! Polls the other members with the `Describe` RPC.
//!
//! Each reply contains the member's clock and settings, and the member's most recent record of this
//! node's state. This node uses that record to detect whether it has lost log entries.

use futures::future::{BoxFuture, join_all};

use refrain_domain::Millis;
use refrain_proto::peer::{DescribeReply, DescribeRequest, Envelope};
use tokio::time::{Instant, timeout};
use tonic::{Response, Status};

use super::Core;
use super::clocks::{add_elapsed, too_far_ahead, too_far_behind};
use crate::{limits::DESCRIBE_TIMEOUT, raft::types::Peer};

impl Core {
    /// Sends `Describe` to a member. The request and the reply both carry the records used for
    /// log-loss detection.
    pub(crate) fn describe_member<'a>(
        &'a self,
        id: u64,
        peer: &'a Peer,
    ) -> BoxFuture<'a, Result<DescribeReply, Status>> {
        Box::pin(async move {
            let envelope = self.peers.envelope(id);
            let node = self.describe_at(&peer.peer_address, envelope).await?;
            // `observe_peer` fails if the member's data has been rolled back to an older copy. The
            // error can be ignored here, because the member detects the rollback itself when it
            // processes our request.
            //
            // With a record of its own progress, this node would reject leadership transfers.
            if id != self.node_id()
                && self.is_from(id, &node)
                && self.loss_detector.observe_peer(id, node.start, node.heard).is_ok()
            {
                self.loss_detector.record_applied(id, node.durable_index);
            }
            Ok(node)
        })
    }

    /// Sends `Describe` to the node at a peer address.
    pub(crate) async fn describe_at(
        &self,
        address: &str,
        envelope: Option<Envelope>,
    ) -> Result<DescribeReply, Status> {
        let client = self.peers.client(address);
        let mut client = client.map_err(|e| Status::invalid_argument(e.to_string()))?;
        let request =
            DescribeRequest { envelope, peer_address: self.parts.advertised.peer_address.clone() };
        let timed_out =
            |_| Status::deadline_exceeded(format!("no response within {DESCRIBE_TIMEOUT:?}"));
        let reply = timeout(DESCRIBE_TIMEOUT, client.describe(request)).await;
        reply.map_err(timed_out)?.map(Response::into_inner)
    }

    /// Returns whether a reply came from member `id` of this cluster. Another node may have taken
    /// over the member's address.
    pub(crate) fn is_from(&self, id: u64, node: &DescribeReply) -> bool {
        let own = self.cluster_id();
        node.node_id == id && own.is_some_and(|own| node.cluster_id[..] == own[..])
    }

    /// Polls all other members and records their reachability, settings and clocks.
    ///
    /// Returns the replies of the members whose clocks are close to the median.
    pub(crate) async fn poll_peers(&self) -> Vec<DescribeReply> {
        let others = self.other_members();
        let requests = others.iter().map(|(id, peer, _)| async {
            let sent = Instant::now();
            let node = self.describe_member(*id, peer).await.ok()?;
            // Assume that the peer read its clock halfway through the round trip.
            let read_at = sent + sent.elapsed() / 2;
            self.is_from(*id, &node).then_some((node, read_at))
        });
        let results = join_all(requests).await;
        for (node, _) in results.iter().flatten() {
            self.connectors.merge(&node.connectors);
            self.backups.merge(&node.backups);
        }
        let replies = results.iter().map(|reply| reply.as_ref().map(|(node, _)| node));
        self.peer_table.update(others.iter().map(|(id, ..)| *id).zip(replies));
        self.polled.notify_one();
        let now = Instant::now();
        let clocks: Vec<(Millis, DescribeReply)> = results
            .into_iter()
            .flatten()
            .map(|(node, read_at)| (add_elapsed(Millis(node.clock_ms), now - read_at), node))
            .collect();
        if clocks.is_empty() && self.has_other_voters() {
            // The previous median is still a better reference than none.
            return Vec::new();
        }
        let times = clocks.iter().map(|(clock, _)| *clock).collect();
        let median = self.clocks.update(self.now(), times);
        clocks
            .into_iter()
            .filter(|(clock, _)| !too_far_ahead(*clock, median) && !too_far_behind(*clock, median))
            .map(|(_, node)| node)
            .collect()
    }
}
