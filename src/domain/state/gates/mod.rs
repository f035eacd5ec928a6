//! Support for gates, which are clients that evaluate checks against a local replica while they
//! hold a lease.
//!
//! This module contains the table of registered gates. `scope` selects the rows that a gate needs,
//! `change_log` tracks recent changes to those rows, and `partial_replica` is the gate's local
//! copy.

mod change_log;
mod partial_replica;
mod scope;

use std::collections::BTreeMap;

use refrain_proto::persisted::StateHeader;

use super::State;
use super::apply::Apply;
use super::snapshot::append;
use crate::{
    encoding::{DecodeError, Stored as _},
    gate::{ChangeGates, RegisteredGate},
    limits,
    names::ServiceName,
    outcome::Reply,
    rejection::Rejection,
};

pub use change_log::{ChangeLog, GateDelta};
pub use partial_replica::PartialReplica;

/// The registered gates. Changes to this table produce no events. Gates come and go with every
/// deployment, and such events would accumulate forever in the append-only journal.
#[derive(Clone, Default)]
pub struct Gates {
    registered: BTreeMap<u64, RegisteredGate>,
    pub lease_ms: Option<u32>,
}

impl Gates {
    pub fn restore(&mut self, header: &StateHeader) -> Result<(), DecodeError> {
        self.lease_ms = header.gate_lease_ms;
        header
            .gates
            .iter()
            .try_for_each(|row| append(&mut self.registered, row.id, RegisteredGate::load(row)?))
    }
}

impl State {
    pub fn gates(&self) -> impl Iterator<Item = &RegisteredGate> {
        self.gates.registered.values()
    }

    pub fn gate(&self, id: u64) -> Option<&RegisteredGate> {
        self.gates.registered.get(&id)
    }

    pub fn has_gates(&self) -> bool {
        !self.gates.registered.is_empty()
    }

    /// Returns the lease duration for newly registered gates, in milliseconds.
    pub fn lease_ms(&self) -> u32 {
        self.gates.lease_ms.unwrap_or(limits::DEFAULT_LEASE_MS)
    }
}

impl Apply<'_> {
    pub fn change_gates(&mut self, change: &ChangeGates) -> Reply {
        let lease_ms = change.lease_ms.unwrap_or(self.state.lease_ms());
        let gates = &mut self.state.gates;
        if let Some(id) = change.register.filter(|id| !gates.registered.contains_key(id)) {
            if gates.registered.len() >= limits::MAX_GATES {
                return Err(Rejection::RegistryFull { what: "gates", limit: limits::MAX_GATES });
            }
            let principal = self.command.principal.clone();
            let service = change.service.clone().unwrap_or_else(ServiceName::none);
            gates.registered.insert(
                id,
                RegisteredGate {
                    id,
                    principal,
                    service,
                    since: self.state.log_time,
                    lease_ms,
                    ending: false,
                },
            );
        }
        gates.lease_ms = change.lease_ms.or(gates.lease_ms);
        gates.registered.retain(|id, gate| {
            gate.ending |= change.end.contains(id) || gate.lease_ms != lease_ms;
            !(gate.ending && change.evict.contains(id))
        });
        Ok(self.done())
    }
}
