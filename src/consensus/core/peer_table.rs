//! The reachability and settings of the other members, as of the last poll.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use refrain_base::ignore_poison;
use refrain_proto::peer::{DescribeReply, Setting};

use super::drift::{Drift, NodeSettings, drift};

/// The last known status of each other member. `tasks::handover` refreshes it every few seconds.
#[derive(Default)]
pub struct PeerTable(Mutex<BTreeMap<u64, PeerStatus>>);

#[derive(Default)]
struct PeerStatus {
    reachable: bool,
    /// The settings from the member's last reply. They are assumed unchanged while it is
    /// unreachable.
    settings: Vec<Setting>,
}

impl PeerTable {
    /// Records the result of a poll. Members that are not in `replies` are removed.
    pub fn update<'a>(&self, replies: impl IntoIterator<Item = (u64, Option<&'a DescribeReply>)>) {
        let mut peers = self.peers();
        let mut before = std::mem::take(&mut *peers);
        for (id, reply) in replies {
            let mut status = before.remove(&id).unwrap_or_default();
            status.reachable = reply.is_some();
            if let Some(reply) = reply {
                status.settings.clone_from(&reply.settings);
            }
            peers.insert(id, status);
        }
    }

    /// Returns the ID of each member and whether it responded to the last poll.
    pub fn reachability(&self) -> Vec<(u64, bool)> {
        let peers = self.peers();
        peers.iter().map(|(id, peer)| (*id, peer.reachable)).collect()
    }

    /// Returns the settings whose value on this node differs from the most common value.
    pub fn drift(&self, id: u64, own: &[Setting]) -> Vec<Drift> {
        let peers = self.peers();
        let others =
            peers.iter().map(|(id, peer)| NodeSettings { node: *id, settings: &peer.settings });
        let this = NodeSettings { node: id, settings: own };
        let nodes: Vec<NodeSettings<'_>> = others.chain([this]).collect();
        let mut drift = drift(&nodes);
        drift.retain(|entry| entry.node == id);
        drift
    }

    fn peers(&self) -> MutexGuard<'_, BTreeMap<u64, PeerStatus>> {
        ignore_poison(self.0.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply_with(value: &str) -> DescribeReply {
        DescribeReply {
            settings: vec![Setting {
                name: "max_calls".to_owned(),
                value: value.to_owned(),
                own: false,
            }],
            ..DescribeReply::default()
        }
    }

    #[test]
    fn unreachable_member_keeps_settings_until_removed() {
        let (table, own) = (PeerTable::default(), reply_with("8").settings);
        let (one, two) = (reply_with("9"), reply_with("9"));
        table.update([(1, Some(&one)), (2, Some(&two))]);
        assert_eq!(table.drift(3, &own).len(), 1);
        table.update([(1, None), (2, Some(&two))]);
        assert_eq!(table.reachability(), [(1, false), (2, true)]);
        assert_eq!(table.drift(3, &own).len(), 1);
        // Only two members remain and their values differ, so neither value is in the majority. The
        // difference must still be reported as configuration drift.
        table.update([(2, Some(&two))]);
        assert_eq!(table.reachability(), [(2, true)]);
        assert_eq!(table.drift(3, &own).len(), 1);
        table.update([]);
        assert_eq!(table.drift(3, &own), []);
    }
}
