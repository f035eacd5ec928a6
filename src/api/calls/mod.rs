//! Transport-independent implementations of the API calls, as methods of [`Api`] that operate on
//! decoded messages.

mod aftermath;
pub(crate) mod aliases;
mod audit;
mod backup;
mod batch_order;
pub(crate) mod batch_write;
mod changes;
pub mod check;
pub mod check_stream;
mod cluster;
mod conditional;
mod erasure;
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
mod periods;
mod preferences;
pub mod registry;
pub mod reports;
mod rows;
mod set_preferences;
mod signals;
mod stamps;
pub mod statistics;
mod sync;
mod watch;

use refrain_domain::{Namespace, PurposeName, Reason, Rejection, ServiceName, State};

use super::{Api, status::Failure};

/// Message returned to the caller when an opt-out could not be committed and was queued on this
/// node's disk instead.
pub const SPOOLED_MESSAGE: &str = "The opt-out was accepted but is not in effect yet. It will take \
     effect automatically as soon as this node can reach the rest of the cluster.";

impl Api {
    /// Records a call in the per-service usage statistics, and notes whether the caller's schema
    /// version is too old. Counts only calls that succeeded or were rejected by a domain rule.
    /// Other failures provide no information about the calling service.
    fn record_usage<T>(
        &self,
        service: &ServiceName,
        schema_version: u32,
        result: &Result<T, Failure>,
    ) {
        let too_old = match result {
            Ok(_) => false,
            // Match on the reason code instead of the enum variant, because a rejection from
            // another node always has the variant `Relayed`.
            Err(Failure::Rejected(rejection)) => match rejection.reason() {
                // The node repeats the call.
                "SETTINGS_CHANGED" => return,
                reason => reason == "SCHEMA_TOO_OLD",
            },
            Err(_) => return,
        };
        let usage = self.authority().usage();
        usage.count_call(service, schema_version, too_old);
    }

    /// Records a write in the per-service usage statistics. An opt-out is accepted even if the
    /// caller's schema version is below the required minimum, but the call is still counted as
    /// outdated.
    fn record_write_usage<T>(
        &self,
        service: &ServiceName,
        schema_version: u32,
        purposes: &[PurposeName],
        written: &Result<T, Failure>,
    ) {
        if written.is_err() {
            return self.record_usage(service, schema_version, written);
        }
        let below = self.authority().is_below_floor(purposes, schema_version);
        let usage = self.authority().usage();
        usage.count_call(service, schema_version, below);
    }
}

/// Returns whether a check was denied because of an opt-out.
fn is_opt_out(reason: Reason) -> bool {
    match reason {
        Reason::OptedOut => true,
        Reason::DefaultDeny
        | Reason::OptedIn
        | Reason::DefaultAllow
        | Reason::Essential
        | Reason::Overridden
        | Reason::Unconfirmed
        | Reason::Bounced
        | Reason::ConsentEnded => false,
    }
}

fn check_namespace(state: &State, namespace: &Namespace) -> Result<(), Rejection> {
    state.namespace_settings(namespace).map(drop)
}
