//! Finds evidence that can be decrypted by only one node, or by none.

use refrain_domain::{State, WrappingId};
use refrain_proto::peer::DescribeReply;

use super::Member;

pub fn has_key(node: &DescribeReply, key: WrappingId) -> bool {
    node.wrapping_keys.iter().any(|id| id[..] == key.0)
}

/// Sets each member's `unreplicated_evidence`, and flags the members that have not finished an
/// erasure. Returns the number of evidence records that no member can decrypt.
pub fn assess(state: &State, members: &mut [Member]) -> u64 {
    let mut unreadable = 0;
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
            None if holders == 0 => unreadable += count,
            None => {}
        }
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
