//! Partial handling of rejected requests. When a request fails validation or authorization, any
//! valid opt-outs in it are still recorded. An error in an unrelated field must never cause an
//! opt-out to be lost.

use refrain_domain::{
    Body, CommandOutcome, PurposeName, ServiceName, SetPreference, Signal, SubjectToken,
};
use refrain_proto::v1::SetPreferencesRequest;

use crate::{
    Api, Call, convert, limits,
    status::{Failure, OptOutsTaken},
};

impl Api {
    /// Tries to record the valid opt-outs in a failed request. Returns `failure`, with details of
    /// any opt-outs that were recorded.
    pub async fn salvage_opt_outs(
        &self,
        call: &Call,
        request: SetPreferencesRequest,
        failure: Failure,
    ) -> Failure {
        let rejected = matches!(
            failure,
            Failure::Rejected(_) | Failure::Input(_) | Failure::Denied(_)
        );
        let set = rejected.then(|| self.valid_opt_outs(request)).flatten();
        let Some(set) = set else {
            return failure;
        };
        let requested = set.opt_out.clone();
        let deadline = call.deadline.step();
        let written = self.write_with_deadline(call, deadline, Body::SetPreference(set));
        let (recorded, purposes) = match written.await {
            Ok(CommandOutcome::Preference(recorded)) => (recorded, requested),
            Ok(CommandOutcome::OptOuts {
                recorded, purposes, ..
            }) => (recorded, purposes),
            _ => return failure,
        };
        OptOutsTaken::wrap(failure, &recorded, &purposes)
    }

    /// Builds an opt-out command from the valid parts of a request. Returns `None` unless the
    /// request has a valid namespace, at least one valid identifier and at least one valid purpose.
    fn valid_opt_outs(&self, request: SetPreferencesRequest) -> Option<SetPreference> {
        let namespace = convert::namespace(&request.namespace).ok()?;
        let children = self.child_tokens(&request.namespace, &request.identifiers);
        let mut tokens: Vec<SubjectToken> = Vec::new();
        for identifier in request
            .identifiers
            .into_iter()
            .take(limits::MAX_IDENTIFIERS)
        {
            let token = self.tokens(&namespace, vec![identifier]).ok();
            for token in token
                .into_iter()
                .flat_map(|parsed| self.writable_tokens(parsed))
            {
                if !tokens.iter().any(|existing| existing.token == token.token) {
                    tokens.push(token);
                }
            }
        }
        let mut opt_out: Vec<PurposeName> = Vec::new();
        for name in request
            .opt_out
            .iter()
            .take(limits::MAX_PURPOSES_PER_REQUEST)
        {
            let name = PurposeName::parse(name).ok();
            opt_out.extend(name.filter(|name| !opt_out.contains(name)));
        }
        if tokens.is_empty() || opt_out.is_empty() {
            return None;
        }
        let signal = match convert::signal(request.signal) {
            Ok(signal @ (Signal::ListUnsubscribe | Signal::Operator | Signal::Probe)) => signal,
            // The channel itself is dropped, because it would record every retry as a new request.
            _ if request.channel != 0 => Signal::Operator,
            _ => Signal::User,
        };
        Some(SetPreference {
            expressed_at: request.expressed_at.and_then(|at| convert::time(&at).ok()),
            service: ServiceName::parse(&request.service).unwrap_or_else(|_| ServiceName::none()),
            children,
            // Generate a new request ID, so that the caller can reuse its original ID for the
            // corrected request.
            ..SetPreference::new_opt_out(
                self.request_id("").ok()?,
                namespace,
                tokens,
                opt_out,
                signal,
            )
        })
    }
}
