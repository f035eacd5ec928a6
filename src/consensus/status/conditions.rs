//! Alarms that a node derives without asking the other members.

use std::{sync::Arc, time::Duration};

use refrain_domain::{Capacity, MIN_SERVED_LEVEL, NodeId, State};

use super::memory;
use crate::{
    core::{Core, clocks::too_far_ahead},
    limits::{CAPACITY_ALARM_PERCENT, MAX_CONNECTORS},
    raft::types::Peer,
};

const LOG_INTERVAL: Duration = Duration::from_secs(60);

pub async fn log_alarms(core: Arc<Core>) {
    if let Some(difference) = core.address_difference() {
        tracing::warn!("{difference}");
    }
    loop {
        tokio::time::sleep(LOG_INTERVAL).await;
        for alarm in [core.node_alarms(), core.state_alarms()].concat() {
            tracing::warn!("{alarm}");
        }
    }
}

fn nearly_full(capacity: &Capacity) -> Option<String> {
    let Capacity { name, used, limit, remedy } = capacity;
    let percent = used.saturating_mul(100).checked_div(*limit)?;
    (percent >= CAPACITY_ALARM_PERCENT)
        .then(|| format!("the capacity `{name}` is {percent}% full ({used} of {limit}): {remedy}"))
}

impl Core {
    pub(super) fn table_capacities(&self) -> Vec<Capacity> {
        let mut all = self.with_state(State::capacities);
        let connectors = self.connectors.list(self.now()).len();
        all.push(Capacity::new(
            "connectors",
            connectors,
            MAX_CONNECTORS,
            "remove unused connectors",
        ));
        all
    }

    /// Returns the milliseconds by which expiry checks are ahead of the members' clocks.
    pub(super) fn time_ahead_ms(&self) -> u64 {
        let time = self.with_state(State::log_time).max(self.clocks.confirmed());
        time.0.saturating_sub(self.clocks.median_or(self.now()).0)
    }

    /// Returns the alarms about the replicated state, which are the same on every node.
    pub(super) fn state_alarms(&self) -> Vec<String> {
        let now = self.clocks.median_or(self.now());
        let log_time = self.with_state(State::log_time);
        let time = too_far_ahead(log_time, now).then(|| {
            format!(
                "LOG TIME IS {} s AHEAD of the clocks, so consents expire early, opt-ins can be \
                 rejected and violations can go unreported: make sure that the clocks are right, \
                 then run `refrain cluster reset-time`",
                (log_time.0 - now.0) / 1_000
            )
        });
        time.into_iter().chain(self.table_capacities().iter().filter_map(nearly_full)).collect()
    }

    /// Returns the addresses that the membership has for this node, and whether it is a voter.
    fn own_membership(&self) -> Option<(Peer, bool)> {
        let (_, peer, is_voter) =
            self.members().into_iter().find(|(id, ..)| *id == self.node_id())?;
        Some((peer, is_voter))
    }

    /// Describes how this node's addresses differ from those in the membership, if they do.
    fn address_difference(&self) -> Option<String> {
        let (recorded, is_voter) = self.own_membership()?;
        let Peer { peer_address, client_address } = &self.parts.advertised;
        let id = NodeId(self.node_id());
        let role = if is_voter { "" } else { " --learner" };
        let command = format!("`refrain cluster add {peer_address}{role}`");
        if recorded.peer_address != *peer_address {
            return Some(format!(
                "node {id} has the peer address {peer_address}, but the cluster expects it at {}: \
                 restart it with that address, or run {command} against a node that is ready",
                recorded.peer_address
            ));
        }
        (recorded.client_address != *client_address).then(|| {
            format!(
                "node {id} has the client address {client_address}, but the cluster has recorded \
                 {}: run {command} to update the record",
                recorded.client_address
            )
        })
    }

    /// Explains why this node does not serve, if the cluster's feature level is too low.
    pub(crate) fn unserved_level_alarm(&self) -> Option<String> {
        Some(format!(
            "node {} does not serve at feature level {}. The cluster raises itself to level \
             {MIN_SERVED_LEVEL} once a majority of the voters is running and no running member is \
             outdated, and cannot be rolled back afterward: stop all nodes, copy their data \
             directories, and start this version on all of them. On Kubernetes, delete all pods \
             together",
            NodeId(self.node_id()),
            self.unserved_level()?
        ))
    }

    /// Returns the alarms about this node.
    pub(super) fn node_alarms(&self) -> Vec<String> {
        let id = NodeId(self.node_id());
        let mut alarms = Vec::from_iter(self.unserved_level_alarm());
        // Only other members depend on a recorded address, and only on the peer address.
        if let Some((recorded, _)) = self.own_membership()
            && recorded.peer_address != self.parts.advertised.peer_address
            && !self.other_members().is_empty()
        {
            alarms.extend(self.address_difference());
        }
        if self.is_expected_elsewhere() {
            alarms.push(match self.cluster_id() {
                Some(_) => two_clusters(&format!(
                    "another cluster has a member at the address of node {id}"
                )),
                None => format!(
                    "node {id} has no data, but a running cluster has a member at its address: run \
                     `refrain cluster status` against one of the other nodes"
                ),
            });
        }
        // A restart helps only once log time is right.
        let now = self.clocks.median_or(self.now());
        if too_far_ahead(self.clocks.confirmed(), now)
            && !self.with_state(|state| state.is_ahead_of(now))
        {
            alarms.push(format!(
                "node {id} expires consents by the time from before the clocks were set back: make \
                 sure that the clocks are right, then restart the node"
            ));
        }
        let memory = memory::usage("/".as_ref()).as_ref().and_then(nearly_full);
        alarms.extend(memory.map(|alarm| format!("on node {id}, {alarm}")));
        alarms
    }
}

/// Returns the alarm for nodes of different clusters that serve the same clients.
pub fn two_clusters(evidence: &str) -> String {
    format!(
        "TWO CLUSTERS: {evidence}. Each allows the people who opted out in the other. Keep all \
         data directories, and follow \"Two clusters\" in the operations guide"
    )
}
