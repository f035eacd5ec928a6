//! Cluster membership in the reference model. The latest record for each node determines its
//! status.

use super::Model;
use crate::*;

impl Model {
    /// Records a membership change. Creates an event only if the node's status changes.
    pub(super) fn record_membership(&mut self, done: &RecordMembership) -> CommandOutcome {
        let status = match done.change {
            MembershipChange::Removed { .. } => None,
            MembershipChange::Voter => Some((done.peer_address.clone(), true)),
            MembershipChange::Learner => Some((done.peer_address.clone(), false)),
        };
        let mut before = self.members.iter().rev();
        let last = before.find(|(node, _)| *node == done.node_id);
        if last.and_then(|(_, status)| status.clone()) != status {
            self.members.push((done.node_id, status));
            self.revision += 1;
        }
        CommandOutcome::Done { revision: self.revision }
    }
}
