//! Grants leases to gates, and delays each write's acknowledgment until every gate has applied the
//! write or lost its lease. See `docs/design/leases.md` for the design.
//!
//! This file contains the calls, `leases` the leader's state, and `eviction` the background task.

pub mod eviction;
pub mod leases;

use std::collections::HashMap;
use std::time::Duration;

use futures::future::BoxFuture;
use refrain_domain::{
    Body, ChangeGates, ChangeLog, NodeId, Principal, Proposal, RegisteredGate, State, Subscription,
};
use refrain_proto::{
    peer::{GateStatusesRequest, LeaseRequest},
    v1::{GatePosition, GateStatus, RenewLeaseRequest, RenewLeaseResponse},
};
use tokio::time::{Instant, timeout, timeout_at};

use self::leases::Leases;
use crate::core::Core;
use crate::errors::Unavailable;
use crate::limits::{DESCRIBE_TIMEOUT, READ_ROUND_TIMEOUT};
use crate::read_index::LeaderState;

/// The minimum number of renewals per lease duration while there are no writes.
const RENEWALS: u32 = 8;
/// The maximum time that the leader holds a renewal request open while waiting for a new write
/// (long polling). This must be well below the timeout of the gate's request, so that an idle
/// renewal never times out.
const WAIT_MAX: Duration = Duration::from_millis(250);

impl Core {
    /// Handles a gate's lease renewal, forwarding it to the leader if necessary.
    pub fn renew_lease<'a>(
        &'a self,
        principal: &'a Principal,
        request: RenewLeaseRequest,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<RenewLeaseResponse, Unavailable>> {
        Box::pin(async move {
            self.ensure_joined()?;
            let (leader, peer) = self.leader().ok_or(Unavailable::NoQuorum)?;
            let renewed = async {
                if leader == self.node_id() {
                    return self.renew_lease_as_leader(principal.as_str(), &request).await;
                }
                let mut client =
                    self.peers.client(&peer.peer_address).map_err(|_| Unavailable::NoQuorum)?;
                let request = LeaseRequest {
                    envelope: self.peers.envelope(leader),
                    principal: principal.to_string(),
                    request: Some(request),
                };
                let response = client.renew_lease(request);
                let response = self.unless_leader_changes(leader, Duration::ZERO, response).await;
                match response.ok_or(Unavailable::NoQuorum)? {
                    Ok(response) => Ok(response.into_inner()),
                    Err(status) => {
                        Err(Unavailable::from_leader(status.message())
                            .unwrap_or(Unavailable::NoQuorum))
                    }
                }
            };
            timeout_at(deadline, renewed).await.unwrap_or(Err(Unavailable::Deadline))
        })
    }

    /// Handles a gate's lease renewal on the leader.
    pub(crate) async fn renew_lease_as_leader(
        &self,
        principal: &str,
        request: &RenewLeaseRequest,
    ) -> Result<RenewLeaseResponse, Unavailable> {
        let unknown = RenewLeaseResponse { unknown: true, ..Default::default() };
        let mut progress = self.replica.progress();
        // Record the gate's progress first, because writes are waiting for it.
        let poll_wait =
            self.with_leases(self.leader_term().await?, |leases, state, change_log, now| {
                let gate = registered(state, principal, request)?;
                let applied = request
                    .taken
                    .as_ref()
                    .filter(|position| change_log.contains(position))
                    .map_or(0, |position| position.index);
                leases.record_request(
                    gate.id,
                    if request.leaving { u64::MAX } else { applied },
                    now,
                );
                let up_to_date = request.taken == change_log.last_position()
                    && leases.has_active_lease(gate.id, now);
                Some(up_to_date.then(|| WAIT_MAX.min(gate.lease() / RENEWALS)))
            });
        self.confirm_leadership().await?;
        let (Some(wait), Ok(subscription)) =
            (poll_wait, Subscription::parse(request.subscription.as_ref()))
        else {
            return Ok(unknown);
        };
        if request.leaving {
            let eviction = ChangeGates {
                end: vec![request.id],
                evict: vec![request.id],
                ..Default::default()
            };
            let evicted = self.propose(&Proposal::internal(Body::ChangeGates(eviction))).await;
            return evicted.map(|_| unknown).map_err(|_| Unavailable::LeaderLost);
        }
        if let Some(wait) = wait {
            // Long poll: respond when the next entry is applied or the timeout elapses, whichever
            // comes first.
            let _ = timeout(wait, progress.changed()).await;
        }
        let response =
            self.with_leases(self.leader_term().await?, |leases, state, change_log, now| {
                let gate = registered(state, principal, request).filter(|gate| {
                    !gate.ending && request.feature_level >= state.feature_level()
                })?;
                let changes = request
                    .taken
                    .as_ref()
                    .and_then(|applied| change_log.changes_since(state, &subscription, applied));
                let reached = changes.as_ref().and_then(|changes| changes.position.clone());
                let complete = reached
                    .filter(|position| Some(position) == change_log.last_position().as_ref());
                let granted =
                    complete.is_some_and(|position| leases.grant(gate, position.index, now));
                leases.set_backlogged(gate.id, !granted);
                Some(RenewLeaseResponse {
                    changes,
                    lease_ms: if granted { gate.lease_ms } else { 0 },
                    unknown: false,
                })
            });
        self.ensure_state_valid()?;
        Ok(response.unwrap_or(unknown))
    }

    /// Waits until no gate can answer a check from a replica that lacks the given log entry. The
    /// wait for a gate ends when the gate applies the entry, or when the gate's last lease from
    /// before the entry expires.
    ///
    /// Must be called on the leader that committed and applied the entry.
    pub(crate) async fn await_gates(&self, (term, index): (u64, u64)) {
        if !self.with_state(State::has_gates) {
            return;
        }
        let gates = self.with_leases(term, |leases, _, _, _| leases.expiries_not_covering(index));
        self.await_gates_applied(gates, index).await;
    }

    /// Waits for backlogged gates to catch up. This applies backpressure to imports that otherwise
    /// do not wait for gates.
    ///
    /// A gate is granted a lease only when it is up to date. If an import outpaced a gate, the gate
    /// would lose its lease and have to forward every check to the cluster.
    ///
    /// A gate is marked as backlogged only when it sends a request, so a dead gate does not slow
    /// down the import.
    pub(crate) async fn await_backlogged(&self, (term, index): (u64, u64)) {
        let gates = self.with_leases(term, |leases, _, _, _| leases.backlogged());
        self.await_gates_applied(gates, index).await;
    }

    /// Waits until each gate has applied `index` or its lease has expired.
    async fn await_gates_applied(&self, gates: Vec<(u64, Duration)>, index: u64) {
        let mut leases = self.leases.subscribe();
        for (gate, expires_at) in gates {
            // Lease expiry is measured on the boot clock, but Tokio's timers use a different clock.
            // Recheck the expiry after each timeout.
            while let Some(remaining) = expires_at.checked_sub(self.parts.clock.since_boot())
                && timeout(
                    remaining + Duration::from_millis(1),
                    leases.wait_for(|table| table.has_applied(gate, index)),
                )
                .await
                .is_err()
            {
                tracing::debug!(
                    gate = %NodeId(gate),
                    "a gate did not acknowledge a write in time; the write was delayed until the \
                     gate's lease expired"
                );
            }
        }
    }

    /// Returns the leader's view of each gate, by gate ID.
    pub fn gate_statuses(
        &self,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<HashMap<u64, GateStatus>, Unavailable>> {
        Box::pin(async move {
            let (leader, peer) = self.leader().ok_or(Unavailable::NoQuorum)?;
            let statuses = async {
                if leader == self.node_id() {
                    return self.local_gate_statuses().await;
                }
                let client = self.peers.client(&peer.peer_address);
                let mut client = client.map_err(|_| Unavailable::NoQuorum)?;
                let envelope = self.peers.envelope(leader);
                let reply = client.gate_statuses(GateStatusesRequest { envelope }).await;
                Ok(reply.map_err(|_| Unavailable::LeaderLost)?.into_inner().gates)
            };
            timeout_at(deadline.min(Instant::now() + DESCRIBE_TIMEOUT), statuses)
                .await
                .unwrap_or(Err(Unavailable::Deadline))
        })
    }

    pub(crate) async fn local_gate_statuses(
        &self,
    ) -> Result<HashMap<u64, GateStatus>, Unavailable> {
        Ok(self.with_leases(self.leader_term().await?, |leases, state, _, now| {
            let status = |gate: &RegisteredGate| Some((gate.id, leases.status(gate, now)?));
            state.gates().filter_map(status).collect()
        }))
    }

    /// Waits until all committed entries are applied, and returns the term in which this node is
    /// the leader. Leadership is based on local state only and is not confirmed with a quorum.
    pub(crate) async fn leader_term(&self) -> Result<u64, Unavailable> {
        let leadership = LeaderState::current(&self.raft).await?.ok_or(Unavailable::NoQuorum)?;
        self.await_applied(leadership.committed, Instant::now() + READ_ROUND_TIMEOUT).await?;
        Ok(leadership.term())
    }

    /// Calls `f` with the lease table while holding the state lock.
    ///
    /// The lock serializes lease grants with writes. If a write is applied first, a gate must apply
    /// that write before it can use a lease granted by `f`. If the lease is granted first, the
    /// write finds the lease in the table and waits for the gate.
    pub(crate) fn with_leases<T: Default>(
        &self,
        term: u64,
        f: impl FnOnce(&mut Leases, &State, &ChangeLog, Duration) -> T,
    ) -> T {
        let mut result = T::default();
        self.replica.with_change_log(|state, change_log| {
            self.leases.send_if_modified(|leases| {
                let now = self.parts.clock.since_boot();
                leases.begin_term(term, state, now);
                result = f(leases, state, change_log, now);
                std::mem::take(&mut leases.progressed)
            })
        });
        result
    }

    /// Returns a cheap clone of the state and its log position, or `None` if no gates are
    /// registered.
    pub fn state_for_gate(&self) -> Option<(State, GatePosition)> {
        self.replica.with_change_log(|state, change_log| {
            change_log.last_position().map(|end| (state.clone(), end))
        })
    }
}

fn registered<'a>(
    state: &'a State,
    principal: &str,
    request: &RenewLeaseRequest,
) -> Option<&'a RegisteredGate> {
    state.gate(request.id).filter(|gate| gate.principal.as_str() == principal)
}
