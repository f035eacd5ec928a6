//! Partial handling of rejected requests. When a request fails validation or authorization, any
//! valid opt-outs in it are still recorded. An error in an unrelated field must never cause an
//! opt-out to be lost.

use refrain_domain::{
    Body, CommandOutcome, PurposeName, Rejection, ServiceName, SetPreference, Signal, SubjectToken,
};
use refrain_proto::v1::{Identifier, SetPreferencesRequest};

use crate::{
    Api, Call,
    convert::{self, Converter, RawSubject},
    limits,
    status::{Failure, OptOutsTaken},
};

impl Api {
    /// Tries to record the valid opt-outs in a failed request. Returns `failure`, with details of
    /// any opt-outs that were recorded.
    pub async fn salvage_opt_outs(
        &self,
        call: &Call,
        request: &SetPreferencesRequest,
        subject: RawSubject<'_>,
        failure: Failure,
    ) -> Failure {
        let rejected = matches!(
            failure,
            Failure::Rejected(_)
                | Failure::Input(_)
                | Failure::Denied(_)
                | Failure::Unavailable(refrain_authority::Unavailable::SealingKeyChanged)
        );
        if !rejected {
            return failure;
        }
        let deadline = call.deadline.step();
        let written = self.with_converter(call, subject, deadline, |converter| async move {
            let (tokens, positions) = converter.valid_tokens(subject.identifiers)?;
            let set = self.valid_opt_outs(request, tokens, subject.identifiers, &converter).await?;
            let requested = set.denied.clone();
            let written =
                self.write_converted(call, &converter, Body::SetPreference(set), deadline);
            Ok((written.await?, requested, positions))
        });
        let (recorded, purposes, positions) = match written.await {
            Ok(
                (CommandOutcome::Preference(recorded), purposes, positions)
                | (CommandOutcome::OptOuts { recorded, purposes, .. }, _, positions),
            ) => (recorded, purposes, positions),
            Err(unknown @ Failure::Unknown(_)) => return unknown,
            _ => return failure,
        };
        let total = subject.identifiers.len();
        OptOutsTaken::wrap_some(failure, &recorded, &purposes, &positions, total)
    }

    /// Builds an opt-out command from the valid parts of a request. Fails unless the request has at
    /// least one valid purpose.
    async fn valid_opt_outs(
        &self,
        request: &SetPreferencesRequest,
        tokens: Vec<SubjectToken>,
        identifiers: &[Identifier],
        converter: &Converter<'_>,
    ) -> Result<SetPreference, Rejection> {
        let mut opt_out: Vec<PurposeName> = Vec::new();
        for name in request.opt_out.iter().take(limits::MAX_PURPOSES_PER_REQUEST) {
            let name = PurposeName::parse(name).ok();
            opt_out.extend(name.filter(|name| !opt_out.contains(name)));
        }
        if opt_out.is_empty() {
            return Err(Rejection::PurposesRequired);
        }
        let signal = match convert::signal(request.signal) {
            Ok(signal @ (Signal::ListUnsubscribe | Signal::Operator | Signal::Probe)) => signal,
            // The channel itself is dropped, because it would record every retry as a new request.
            _ if request.channel != 0 => Signal::Operator,
            _ => Signal::User,
        };
        Ok(SetPreference {
            expressed_at: request.expressed_at.and_then(|at| convert::time(&at).ok()),
            service: ServiceName::parse(&request.service).unwrap_or_else(|_| ServiceName::none()),
            children: converter.child_tokens(identifiers).await,
            // Generate a new request ID, so that the caller can reuse its original ID for the
            // corrected request.
            ..SetPreference::new_opt_out(
                self.request_id("")?,
                converter.settings.namespace.clone(),
                tokens,
                opt_out,
                signal,
            )
        })
    }
}
