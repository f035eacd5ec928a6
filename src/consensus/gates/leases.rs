//! The leader's table of gate leases. The methods in this module never block. See
//! `docs/design/leases.md` for the protocol.
//!
//! All times are durations since this machine booted.

use std::collections::BTreeMap;
use std::time::Duration;

use refrain_domain::{ChangeGates, RegisteredGate, State};
use refrain_proto::v1::GateStatus;

/// A gate is evicted if it sends no request for this many lease durations.
const SILENT_LEASES: u32 = 5;
/// A gate is reported as late if its lease has not been renewed for this long. This is twice the
/// longest renewal interval.
const LATE_AFTER: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Leases {
    /// The most recent term in which this node was the leader.
    term: u64,
    gates: BTreeMap<u64, Lease>,
    /// Whether any gate has reported progress (a higher applied index) since the last time that the
    /// writes waiting for gates were woken up.
    pub progressed: bool,
}

#[derive(Default)]
struct Lease {
    /// The log index that the gate reports as applied.
    applied: u64,
    /// The log index that the gate must apply before its latest lease is valid.
    required_index: u64,
    expires_at: Duration,
    /// The expiry time of the lease that preceded the latest one.
    previous_expiry: Duration,
    last_seen: Duration,
    /// The time at which this node first saw the gate marked for eviction. A marked gate is granted
    /// no further leases.
    ending_since: Option<Duration>,
    /// Whether the gate's last renewal request was answered without a lease, because the pending
    /// changes did not fit in one response.
    backlogged: bool,
}

impl Leases {
    /// Resets the table if `term` is new. Call this before any other method in each term. `state`
    /// must include the committed entries of all earlier terms.
    ///
    /// The new leader does not know which leases its predecessors granted, so it assumes that every
    /// gate holds a full-length lease starting at `now`. The real leases expire no later than that,
    /// because they were requested before this node was elected.
    pub fn begin_term(&mut self, term: u64, state: &State, now: Duration) {
        if term > self.term {
            let assumed = |gate: &RegisteredGate| Lease {
                expires_at: now + gate.lease(),
                last_seen: now,
                ..Lease::default()
            };
            self.gates = state.gates().map(|gate| (gate.id, assumed(gate))).collect();
            self.term = term;
        }
    }

    pub fn record_request(&mut self, gate: u64, applied: u64, now: Duration) {
        let lease = self.gates.entry(gate).or_default();
        self.progressed |= applied > lease.applied;
        (lease.applied, lease.last_seen) = (lease.applied.max(applied), now);
    }

    /// Grants a lease that becomes valid once the gate has applied `required_index`.
    ///
    /// Returns false, and grants nothing, if the gate has not applied the changes sent with its
    /// previous lease.
    pub fn grant(&mut self, gate: &RegisteredGate, required_index: u64, now: Duration) -> bool {
        let lease = self.gates.entry(gate.id).or_default();
        let caught_up = lease.applied >= lease.required_index;
        if caught_up {
            (lease.previous_expiry, lease.expires_at, lease.required_index) =
                (lease.expires_at, now + gate.lease(), required_index);
        }
        caught_up
    }

    /// Returns, for each gate, the time until which the gate may answer checks without having
    /// applied log index `index`. This is the expiry time of the gate's latest lease whose required
    /// index is below `index`. This node must already have applied `index`.
    pub fn expiries_not_covering(&self, index: u64) -> Vec<(u64, Duration)> {
        let end = |lease: &Lease| {
            if lease.required_index < index { lease.expires_at } else { lease.previous_expiry }
        };
        self.gates.iter().map(|(id, lease)| (*id, end(lease))).collect()
    }

    pub fn set_backlogged(&mut self, gate: u64, backlogged: bool) {
        self.gates.entry(gate).or_default().backlogged = backlogged;
    }

    /// Returns each gate that is catching up, with the expiry time of its latest lease.
    pub fn backlogged(&self) -> Vec<(u64, Duration)> {
        let gates = self.gates.iter().filter(|(_, lease)| lease.backlogged);
        gates.map(|(id, lease)| (*id, lease.expires_at)).collect()
    }

    pub fn status(&self, gate: &RegisteredGate, now: Duration) -> Option<GateStatus> {
        let lease = self.gates.get(&gate.id)?;
        let millis = |span: Duration| span.as_millis().try_into().unwrap_or(u32::MAX);
        let age = (now + gate.lease()).saturating_sub(lease.expires_at);
        Some(GateStatus {
            late: !lease.expires_at.is_zero() && age > LATE_AFTER.min(gate.lease() / 2),
            last_seen_ms: millis(now.saturating_sub(lease.last_seen)),
            lease_left_ms: millis(lease.expires_at.saturating_sub(now)),
        })
    }

    /// Returns whether the gate holds an unexpired lease that this node granted.
    pub fn has_active_lease(&self, gate: u64, now: Duration) -> bool {
        self.gates
            .get(&gate)
            .is_some_and(|lease| lease.required_index > 0 && now < lease.expires_at)
    }

    pub fn has_applied(&self, gate: u64, index: u64) -> bool {
        self.gates.get(&gate).is_none_or(|lease| lease.applied >= index)
    }

    /// Returns the eviction steps that are due. Eviction has two steps: an unresponsive gate first
    /// stops receiving leases, and is removed one lease duration later.
    pub fn due_evictions(&mut self, state: &State, now: Duration) -> ChangeGates {
        self.gates.retain(|id, _| state.gate(*id).is_some());
        let mut due_evictions = ChangeGates::default();
        for gate in state.gates() {
            let lease =
                self.gates.entry(gate.id).or_insert(Lease { last_seen: now, ..Lease::default() });
            if gate.ending && now >= *lease.ending_since.get_or_insert(now) + gate.lease() {
                due_evictions.evict.push(gate.id);
            } else if !gate.ending && now >= lease.last_seen + gate.lease() * SILENT_LEASES {
                due_evictions.end.push(gate.id);
            }
        }
        due_evictions
    }
}
