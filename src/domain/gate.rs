//! Gate registrations in the replicated state, and gate subscriptions.

use std::time::Duration;

use refrain_proto::v1::GateSubscription;

use super::ids::Millis;
use super::names::{Namespace, Principal, PurposeName, ServiceName};
use super::rejection::Rejection;
use crate::limits;

/// A registered gate instance. A gate registers again each time it starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredGate {
    pub id: u64,
    pub principal: Principal,
    pub service: ServiceName,
    pub since: Millis,
    /// The lease duration in milliseconds. The value is fixed at registration and is an upper bound
    /// on every lease granted to this gate.
    pub lease_ms: u32,
    /// Whether the gate is being removed and can no longer renew its lease.
    pub ending: bool,
}

impl RegisteredGate {
    pub fn lease(&self) -> Duration {
        Duration::from_millis(self.lease_ms.into())
    }
}

/// Updates the set of registered gates. A write is acknowledged only after these gates have applied
/// it. This command is idempotent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangeGates {
    /// The ID of a gate to register. The principal that sent the command is recorded as the gate's
    /// owner.
    pub register: Option<u64>,
    pub service: Option<ServiceName>,
    pub end: Vec<u64>,
    /// The gates to evict, which must already be marked as `ending`.
    pub evict: Vec<u64>,
    pub lease_ms: Option<u32>,
}

impl ChangeGates {
    pub(super) fn validate(&self) -> Result<(), Rejection> {
        if self.lease_ms.is_some_and(|lease_ms| !limits::LEASE_MS_RANGE.contains(&lease_ms)) {
            return Err(Rejection::GateRefused {
                why: "the gate lease duration must be between 200 ms and 30 s",
            });
        }
        Ok(())
    }
}

/// The namespaces and purposes for which a gate can make decisions. Neither list is empty.
#[derive(Debug, Clone)]
pub struct Subscription {
    pub namespaces: Vec<Namespace>,
    /// The subscribed purposes, each including its descendants.
    pub purposes: Vec<PurposeName>,
}

impl Subscription {
    pub fn parse(given: Option<&GateSubscription>) -> Result<Self, Rejection> {
        fn names<T: std::str::FromStr<Err = Rejection>>(
            given: Option<&[String]>,
            default: T,
        ) -> Result<Vec<T>, Rejection> {
            match given.unwrap_or_default() {
                [] => Ok(vec![default]),
                values if values.len() <= limits::MAX_WATCH_FILTERS => {
                    values.iter().map(|name| name.parse()).collect()
                }
                _ => Err(Rejection::GateRefused {
                    why: "a gate can subscribe to at most 64 namespaces and 64 purposes",
                }),
            }
        }
        Ok(Self {
            namespaces: names(
                given.map(|subscription| &*subscription.namespaces),
                Namespace::default_namespace(),
            )?,
            purposes: names(
                given.map(|subscription| &*subscription.purposes),
                PurposeName::root(),
            )?,
        })
    }
}
