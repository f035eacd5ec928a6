//! What each call does, whichever way it came in: a method of [`Api`] that takes the plain message and knows no codec.

mod audit;
mod backup;
mod changes;
pub mod check;
pub mod check_stream;
mod cluster;
mod conditional;
mod evidence;
mod findings;
mod gates;
mod identifiers;
mod import;
mod journal;
pub mod link;
mod metrics;
mod opt_outs;
mod overrides;
mod preferences;
pub mod registry;
pub mod reports;
mod set_preferences;
mod stamps;
mod watch;

use refrain_domain::{Namespace, PurposeName, Refusal, ServiceName, State};

use super::{Api, status::Failure};

/// What is said of an opt-out that this node keeps until it can be recorded.
pub const KEPT: &str = "The opt-out was taken and is not in force yet. It takes effect, without another request, as soon as this node \
     reaches the rest of the cluster.";

impl Api {
    /// Counts a service that asked, and whether its schema version is too old. If the node could not answer, that says
    /// nothing of the service.
    fn count_use<T>(
        &self,
        service: &ServiceName,
        schema_version: u32,
        answered: &Result<T, Failure>,
    ) {
        let too_old = match answered {
            Ok(_) => false,
            // By its reason, which it keeps if another node made it.
            Err(Failure::Refused(refusal)) => refusal.reason() == "SCHEMA_TOO_OLD",
            Err(_) => return,
        };
        let usage = self.authority().usage();
        usage.call(service, schema_version, too_old);
    }

    /// Counts a service that made a change. Below a floor an opt-out is accepted all the same, and counted as below it.
    fn count_change<T>(
        &self,
        service: &ServiceName,
        schema_version: u32,
        purposes: &[PurposeName],
        written: &Result<T, Failure>,
    ) {
        if written.is_err() {
            return self.count_use(service, schema_version, written);
        }
        let below = self.authority().is_below_floor(purposes, schema_version);
        let usage = self.authority().usage();
        usage.call(service, schema_version, below);
    }
}

fn check_namespace(state: &State, namespace: &Namespace) -> Result<(), Refusal> {
    if state.namespaces().any(|known| known == namespace) {
        return Ok(());
    }
    let namespace = namespace.to_string();
    Err(Refusal::NamespaceUnknown { namespace })
}
