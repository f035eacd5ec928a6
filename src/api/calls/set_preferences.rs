//! Preference writes: opt-outs, opt-ins and combined updates.

use std::mem;

use futures::TryFutureExt as _;
use refrain_auth::Permission;
use refrain_authority::AckLevel;
use refrain_domain::{
    Access, Channel, CommandOutcome, Millis, Namespace, Rejection, ServiceName, SetPreference,
};
use refrain_proto::v1::{
    Evidence, Identifier, IdentifierWarning, SetOptInRequest, SetOptInResponse, SetOptOutRequest,
    SetOptOutResponse, SetPreferencesRequest, SetPreferencesResponse,
};
use tokio::time::Instant;

use crate::{
    Api, Call,
    convert::{self, Converted, Converter, RawIdentifiers, RawSubject, responses},
    limits,
    status::{Failure, Input, OptOutsTaken},
};

impl Api {
    pub fn set_opt_out(
        &self,
        call: Call,
        request: SetOptOutRequest,
    ) -> impl Future<Output = Result<SetOptOutResponse, Failure>> + Send {
        let request = SetPreferencesRequest {
            request_id: request.request_id,
            namespace: request.namespace,
            identifiers: request.identifiers,
            opt_out: request.purposes,
            opt_in: Vec::new(),
            signal: request.signal,
            schema_version: request.schema_version,
            min_revision: request.min_revision,
            if_last_revision: request.if_last_revision,
            evidence: None,
            service: request.service,
            receipt: request.receipt,
            expressed_at: request.expressed_at,
            region: request.region,
            valid_for_days: 0,
            consent_text: String::new(),
            confirm: false,
            list: String::new(),
            return_at_commit: request.return_at_commit,
            channel: request.channel,
            reference: request.reference,
        };
        // tonic moves a handler's future several times, so keep it small.
        Box::pin(self.set_preferences(call, request)).ok_into()
    }

    pub async fn set_opt_in(
        &self,
        call: Call,
        request: SetOptInRequest,
    ) -> Result<SetOptInResponse, Failure> {
        let request = SetPreferencesRequest {
            request_id: request.request_id,
            namespace: request.namespace,
            identifiers: request.identifiers,
            opt_out: Vec::new(),
            opt_in: request.purposes,
            signal: request.signal,
            schema_version: request.schema_version,
            min_revision: request.min_revision,
            if_last_revision: request.if_last_revision,
            evidence: Some(request.evidence.ok_or(Rejection::EvidenceRequired)?),
            service: request.service,
            receipt: request.receipt,
            expressed_at: request.expressed_at,
            region: request.region,
            valid_for_days: request.valid_for_days,
            consent_text: request.consent_text,
            confirm: request.confirm,
            list: request.list,
            ..SetPreferencesRequest::default()
        };
        Ok(self.set_preferences(call, request).await?.into())
    }

    /// Records a combination of opt-outs and opt-ins for a subject. Even if the call returns an
    /// error, any valid opt-outs in the request are still recorded.
    pub fn set_preferences(
        &self,
        call: Call,
        request: SetPreferencesRequest,
    ) -> impl Future<Output = Result<SetPreferencesResponse, Failure>> + Send {
        self.set_converted_preferences(call, request, None)
    }

    /// Branches that a plain opt-out does not take are boxed, to keep the future small.
    pub(super) async fn set_converted_preferences(
        &self,
        call: Call,
        mut request: SetPreferencesRequest,
        converted: Option<&Converted>,
    ) -> Result<SetPreferencesResponse, Failure> {
        let identifiers = RawIdentifiers(mem::take(&mut request.identifiers));
        let subject = RawSubject {
            namespace: &convert::namespace(&request.namespace)?,
            identifiers: &identifiers,
            permissions: &[Permission::OptOut, Permission::OptIn],
            converted,
        };
        let deadline = call.deadline.step();
        let written = self.with_converter(&call, subject, deadline, |converter| {
            self.try_set_preferences(&call, &request, &identifiers, converter, deadline)
        });
        let failure = match written.await {
            Err(failure) if !request.opt_out.is_empty() => failure,
            response => return response,
        };
        Err(Box::pin(self.salvage_opt_outs(&call, &request, subject, failure)).await)
    }

    async fn try_set_preferences(
        &self,
        call: &Call,
        request: &SetPreferencesRequest,
        identifiers: &[Identifier],
        converter: Converter<'_>,
        deadline: Instant,
    ) -> Result<SetPreferencesResponse, Failure> {
        let channel = checked_channel(request)?;
        let service = ServiceName::parse(&request.service)?;
        let mut warnings = self.review_change(&converter, &service, identifiers, request)?;
        if request.confirm {
            let requested =
                self.request_confirmation(call, request, identifiers, &converter, deadline);
            return Ok(SetPreferencesResponse { warnings, ..Box::pin(requested).await? });
        }
        // There is no need to check here that evidence and opt-ins come together. Domain validation
        // rejects a request that has one without the other.
        let reference = (!request.reference.trim().is_empty())
            .then(|| Evidence { statement: request.reference.clone(), ..Evidence::default() });
        let evidence = match request.evidence.clone().or(reference) {
            Some(evidence) => Some(Box::pin(self.encrypt_evidence(evidence, deadline)).await?),
            None => None,
        };
        let list = convert::optional_list(&request.list)?;
        let namespace = &converter.settings.namespace;
        let affects_opt_outs = !request.opt_out.is_empty() || list.is_some();
        let tokens = converter.preference_tokens(identifiers, affects_opt_outs)?;
        let children = if affects_opt_outs {
            converter.child_tokens(identifiers).await
        } else {
            converter.child_tokens_for_linking(identifiers).await
        };
        let purposes = convert::purposes(request.opt_out.iter().chain(&request.opt_in))?;
        let (opt_out, opt_in) = purposes.split_at(request.opt_out.len());
        let signal = convert::signal(request.signal)?;
        let expressed_at = request.expressed_at.as_ref().map(convert::time).transpose()?;
        let (id, opaque_key) = self.idempotency_key(call, &request.request_id)?;
        let request_id = if opt_in.is_empty() {
            self.request_id(id)?
        } else {
            Box::pin(self.linearizable_request_id(id, call.deadline.arrived_at, deadline)).await?
        };
        let set = SetPreference {
            request_id,
            namespace: namespace.clone(),
            tokens,
            denied: opt_out.to_vec(),
            opt_in: opt_in.to_vec(),
            signal,
            schema_version: request.schema_version,
            min_revision: request.min_revision,
            if_last_revision: request.if_last_revision,
            expressed_at,
            arrived_at: None,
            evidence,
            service: service.clone(),
            region: convert::region(&request.region)?,
            valid_for_days: request.valid_for_days,
            consent_text: request.consent_text.clone(),
            children,
            list,
            opaque_key,
            channel,
        };
        self.warn_of_marks(namespace, set.recorded_tokens(), &mut warnings);
        let may_be_outranked =
            !opt_out.is_empty() && expressed_at.is_some_and(|at| self.is_old(at));
        let needs_read = may_be_outranked || !opt_in.is_empty();
        let recorded = if needs_read { set.recorded_tokens().to_vec() } else { Vec::new() };
        let written = self
            .write_preference(
                call,
                deadline,
                set,
                &converter,
                AckLevel::requested(request.return_at_commit),
            )
            .await;
        self.record_write_usage(&service, request.schema_version, &purposes, &written);
        let response = self.preferences_response(
            call,
            convert::response_request_id(&request.request_id, request_id),
            namespace,
            written?,
            request.receipt,
        );
        let mut response = response.await?;
        let subject = (namespace, &recorded[..]);
        if !opt_in.is_empty() {
            let remaining = self.remaining_opt_outs(call, subject, opt_in, response.revision);
            response.remaining_opt_outs = Box::pin(remaining).await;
        }
        if may_be_outranked {
            let outranked =
                self.outranked_purposes(call, subject, (opt_out, opt_in), response.revision);
            response.outranked_purposes = Box::pin(outranked).await;
        }
        Ok(SetPreferencesResponse { warnings, effective: !request.return_at_commit, ..response })
    }

    /// Returns whether `at` can be old enough to backdate an opt-out. That takes a minute by the
    /// leader's clock, so half a minute leaves room for clock skew.
    fn is_old(&self, at: Millis) -> bool {
        at.0.saturating_add(30_000) < self.authority().time_for_ids().0
    }

    /// Returns the warnings for a change. Only an opt-in can be rejected for its types.
    fn review_change(
        &self,
        converter: &Converter<'_>,
        service: &ServiceName,
        identifiers: &[Identifier],
        request: &SetPreferencesRequest,
    ) -> Result<Vec<IdentifierWarning>, Rejection> {
        let mut review = self.review(&converter.settings, service);
        if request.opt_in.is_empty() {
            Ok(review.add(identifiers, Access::Write).warnings())
        } else {
            let warnings = review.strictly(identifiers, Access::Write)?;
            let all = review.of_groups(identifiers).into_iter().chain(warnings);
            Ok(all.take(limits::MAX_IDENTIFIER_WARNINGS).collect())
        }
    }

    /// Builds the response for a committed preference change.
    pub async fn preferences_response(
        &self,
        call: &Call,
        request_id: String,
        namespace: &Namespace,
        outcome: CommandOutcome,
        receipt: bool,
    ) -> Result<SetPreferencesResponse, Failure> {
        let done = match outcome {
            CommandOutcome::Preference(done) => done,
            CommandOutcome::OptOuts { recorded, purposes, refusal: rejection } => {
                return Err(OptOutsTaken::wrap(rejection.into(), &recorded, &purposes));
            }
            _ => return Err(Failure::Panicked),
        };
        // The write is committed, so a failure to create the receipt must not fail the call.
        let (receipt, receipt_missing) = if receipt {
            Box::pin(self.receipt_for_write(call, namespace, &done)).await
        } else {
            (None, String::new())
        };
        Ok(SetPreferencesResponse {
            event_id: done.event_id.to_string(),
            revision: done.revision,
            changed: done.changed,
            received_at: Some(responses::timestamp(done.received_at)),
            request_id,
            receipt,
            receipt_missing,
            confirmation_path: String::new(),
            warnings: Vec::new(),
            remaining_opt_outs: Vec::new(),
            outranked_purposes: Vec::new(),
            committed: true,
            effective: true,
            joined_accounts: done.joined_accounts,
        })
    }
}

/// Rejects fields that exclude each other, and returns the channel.
fn checked_channel(request: &SetPreferencesRequest) -> Result<Option<Channel>, Failure> {
    if request.confirm && !request.list.is_empty() {
        return Err(Rejection::ConsentInvalid {
            why: "`confirm` cannot be combined with `list`, because confirmation applies only \
                    to opt-ins. Removing a person from a suppression list is not an opt-in, so \
                    omit `confirm`",
        }
        .into());
    }
    let channel = convert::channel(request.channel)?;
    let is_valid = match channel {
        Some(_) => request.evidence.is_none() && !request.confirm,
        None => request.reference.is_empty(),
    };
    if !is_valid || request.reference.len() > limits::MAX_EVIDENCE_STATEMENT_BYTES {
        return Err(Input::ChannelInvalid.into());
    }
    Ok(channel)
}
