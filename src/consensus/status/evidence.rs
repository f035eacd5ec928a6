//! Finds evidence that can be decrypted by only one node, or by none.

use refrain_domain::{State, WrappingId};
use refrain_proto::peer::DescribeReply;

use super::Member;
use crate::keys::loss::incident;

pub fn has_key(node: &DescribeReply, key: WrappingId) -> bool {
    node.wrapping_keys.iter().any(|id| id[..] == key.0)
}

/// Sets each member's `unreplicated_evidence`, and flags the members that have not finished an
/// erasure. Returns the number of evidence records that no member can decrypt, and adds an alarm
/// unless their loss has been accepted.
pub fn assess(state: &State, members: &mut [Member], alarms: &mut Vec<String>) -> u64 {
    let (mut unreadable, mut at_risk) = (0, 0);
    let mut lost = Vec::new();
    for (key, count) in state.wrapping_keys() {
        let holds = |member: &Member| member.report.as_ref().is_ok_and(|node| has_key(node, *key));
        let holders = members.iter().filter(|member| holds(member)).count();
        let only_holder = members.iter_mut().find(|member| match holders {
            0 => member.report.is_err() && member.node_id == key.node_id(),
            1 => holds(member),
            _ => false,
        });
        match only_holder {
            Some(member) => member.unreplicated_evidence += count,
            None if holders == 0 => {
                unreadable += count;
                if !state.is_abandoned(*key) {
                    at_risk += count;
                    lost.push(*key);
                }
            }
            None => {}
        }
    }
    if at_risk > 0 {
        alarms.push(format!(
            "UNREADABLE EVIDENCE: no reachable member can decrypt the consent evidence of {at_risk} \
             of the opt-ins. Start any members that are down, and restore the sealing key of any \
             whose log reports a change. If the key is gone, restore a backup, or give up the \
             evidence by restarting a node with --accept-loss {}",
            incident(&lost)
        ));
    }
    // A lagging member may still hold a wrapping key that the cluster has retired. It cannot detect
    // this itself, so mark its key rotation as pending here.
    for node in members.iter_mut().filter_map(|member| member.report.as_mut().ok()) {
        let mut held = node.wrapping_keys.iter().filter_map(|id| id[..].try_into().ok());
        if state.stale_evidence_keys() > 0 && held.any(|id| state.is_retired(WrappingId(id))) {
            node.pending_erasure.get_or_insert_default().rotation = true;
        }
    }
    unreadable
}
