//! Gates as the log knows them, and what they subscribe to.

use std::time::Duration;

use refrain_proto::v1::GateSubscription;

use super::ids::Millis;
use super::names::{Namespace, Principal, PurposeName, ServiceName};
use super::refusal::Refusal;
use crate::limits;

/// One start of a gate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredGate {
    pub id: u64,
    pub principal: Principal,
    pub service: ServiceName,
    pub since: Millis,
    /// Never changes, so that it is the longest that may be in force.
    pub lease_ms: u32,
    /// Whether it gets no more leases.
    pub ending: bool,
}

impl RegisteredGate {
    pub fn lease(&self) -> Duration {
        Duration::from_millis(self.lease_ms.into())
    }
}

/// Changes who has to take a change before it is acknowledged. To repeat it changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangeGates {
    /// A gate of the command's principal.
    pub register: Option<u64>,
    pub service: Option<ServiceName>,
    pub end: Vec<u64>,
    /// Of those that are ending.
    pub strike_off: Vec<u64>,
    pub lease_ms: Option<u32>,
}

impl ChangeGates {
    pub(super) fn validate(&self) -> Result<(), Refusal> {
        if self
            .lease_ms
            .is_some_and(|it| !limits::LEASE_MS_RANGE.contains(&it))
        {
            return Err(Refusal::GateRefused {
                why: "a lease lasts from 200 ms to 30 s",
            });
        }
        Ok(())
    }
}

/// What a gate decides about. Neither list is empty.
#[derive(Debug, Clone)]
pub struct Subscription {
    pub namespaces: Vec<Namespace>,
    /// Each with its parts.
    pub purposes: Vec<PurposeName>,
}

impl Subscription {
    pub fn parse(given: Option<&GateSubscription>) -> Result<Self, Refusal> {
        fn names<T: std::str::FromStr<Err = Refusal>>(
            given: Option<&[String]>,
            none: T,
        ) -> Result<Vec<T>, Refusal> {
            match given.unwrap_or_default() {
                [] => Ok(vec![none]),
                some if some.len() <= limits::WATCH_FILTERS => {
                    some.iter().map(|it| it.parse()).collect()
                }
                _ => Err(Refusal::GateRefused {
                    why: "a gate subscribes to at most 64 namespaces and 64 purposes",
                }),
            }
        }
        Ok(Self {
            namespaces: names(
                given.map(|it| &*it.namespaces),
                Namespace::default_namespace(),
            )?,
            purposes: names(given.map(|it| &*it.purposes), PurposeName::root())?,
        })
    }
}
