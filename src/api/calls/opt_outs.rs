//! Partial handling of rejected requests. When a request fails validation or authorization, any
//! valid opt-outs in it are still recorded. An error in an unrelated field must never cause an
//! opt-out to be lost.

use refrain_auth::{Permission, Requirements};
use refrain_domain::{CommandOutcome, PurposeName, Rejection, ServiceName, SetPreference, Signal};
use refrain_proto::v1::{Identifier, SetPreferencesRequest};

use super::rows::Round;
use crate::{
    convert, limits,
    status::{Failure, OptOutsTaken},
};

/// The valid parts of a failed request.
pub struct SentOptOuts {
    purposes: Vec<PurposeName>,
    /// The positions of the identifiers, counted from 1.
    positions: Vec<usize>,
}

impl SentOptOuts {
    /// Adds the opt-outs that were recorded to the failure of a request with `total` identifiers.
    pub fn report(self, failure: Failure, outcome: CommandOutcome, total: usize) -> Failure {
        let (recorded, purposes) = match outcome {
            CommandOutcome::Preference(recorded) => (recorded, self.purposes),
            CommandOutcome::OptOuts { recorded, purposes, .. } => (recorded, purposes),
            _ => return failure,
        };
        OptOutsTaken::wrap_some(failure, &recorded, &purposes, &self.positions, total)
    }
}

impl Round<'_> {
    /// Builds an opt-out command from the valid parts of a request. Fails unless the request has at
    /// least one valid identifier and one permitted purpose.
    pub(super) async fn convert_opt_outs(
        &self,
        request: &SetPreferencesRequest,
        identifiers: &[Identifier],
    ) -> Result<(SetPreference, SentOptOuts), Rejection> {
        let (tokens, positions) = self.converter.valid_tokens(identifiers)?;
        let mut opt_out: Vec<PurposeName> = Vec::new();
        for name in request.opt_out.iter().take(limits::MAX_PURPOSES_PER_REQUEST) {
            let name = PurposeName::parse(name).ok();
            opt_out.extend(name.filter(|name| !opt_out.contains(name)));
        }
        opt_out.retain(|name| {
            let needed = Requirements::for_each(Permission::OptOut, self.namespace(), [name]);
            self.api.authority().authorize(&self.call.caller, &needed).is_ok()
        });
        if opt_out.is_empty() {
            return Err(Rejection::PurposesRequired);
        }
        let signal = match convert::signal(request.signal) {
            Ok(signal @ (Signal::ListUnsubscribe | Signal::Operator | Signal::Probe)) => signal,
            // The channel itself is dropped, because it would record every retry as a new request.
            _ if request.channel != 0 => Signal::Operator,
            _ => Signal::User,
        };
        let set = SetPreference {
            expressed_at: request.expressed_at.and_then(|at| convert::time(&at).ok()),
            service: ServiceName::parse(&request.service).unwrap_or_else(|_| ServiceName::none()),
            children: self.converter.child_tokens(identifiers).await,
            // Generate a new request ID, so that the caller can reuse its original ID for the
            // corrected request.
            ..SetPreference::new_opt_out(
                self.api.request_id("")?,
                self.namespace().clone(),
                tokens,
                opt_out.clone(),
                signal,
            )
        };
        Ok((set, SentOptOuts { purposes: opt_out, positions }))
    }
}
