//! Preference writes: opt-outs, opt-ins, combined updates and browser signals.

use refrain_admission::Permission;
use refrain_authority::{AckLevel, SubmitOutcome};
use refrain_domain::{
    Body, CommandOutcome, Namespace, PurposeName, Rejection, ReportSignal, ServiceName,
    SetPreference,
};
use refrain_proto::v1::{
    Evidence, ReportSignalRequest, ReportSignalResponse, SetOptInRequest, SetOptInResponse,
    SetOptOutRequest, SetOptOutResponse, SetPreferencesRequest, SetPreferencesResponse,
};

use crate::{
    Api, Call,
    convert::{self, responses},
    limits,
    status::{Failure, Input, OptOutsTaken},
};

/// Returns a copy of the signal command with the schema version cleared. This lets the cluster
/// accept the signal even if the calling service was built for a newer schema version.
fn without_schema_version(report: &ReportSignal) -> Body {
    Body::ReportSignal(ReportSignal {
        schema_version: 0,
        ..report.clone()
    })
}

impl Api {
    pub async fn set_opt_out(
        &self,
        call: Call,
        request: SetOptOutRequest,
    ) -> Result<SetOptOutResponse, Failure> {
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
        Ok(self.set_preferences(call, request).await?.into())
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
    ///
    /// Branches that a plain opt-out does not take are boxed, to keep the future small.
    pub async fn set_preferences(
        &self,
        call: Call,
        request: SetPreferencesRequest,
    ) -> Result<SetPreferencesResponse, Failure> {
        let opt_outs = (!request.opt_out.is_empty()).then(|| request.clone());
        match (self.try_set_preferences(&call, request).await, opt_outs) {
            (Err(failure), Some(request)) => {
                Err(Box::pin(self.salvage_opt_outs(&call, request, failure)).await)
            }
            (response, _) => response,
        }
    }

    async fn try_set_preferences(
        &self,
        call: &Call,
        request: SetPreferencesRequest,
    ) -> Result<SetPreferencesResponse, Failure> {
        call.authorize_namespace(&[Permission::OptOut, Permission::OptIn], &request.namespace)?;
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
        if request.confirm {
            return Box::pin(self.request_confirmation(call, request)).await;
        }
        // There is no need to check here that evidence and opt-ins come together. Domain validation
        // rejects a request that has one without the other.
        let deadline = call.deadline.step();
        let reference = (!request.reference.trim().is_empty()).then(|| Evidence {
            statement: request.reference,
            ..Evidence::default()
        });
        let evidence = match request.evidence.or(reference) {
            Some(evidence) => Some(Box::pin(self.encrypt_evidence(evidence, deadline)).await?),
            None => None,
        };
        let list = convert::optional_list(&request.list)?;
        let children = if request.opt_out.is_empty() && list.is_none() {
            self.child_tokens_for_linking(&request.namespace, &request.identifiers)
        } else {
            self.child_tokens(&request.namespace, &request.identifiers)
        };
        let subject = self.subject_for_preferences(&request.namespace, request.identifiers)?;
        let service = ServiceName::parse(&request.service)?;
        let purposes = convert::purposes(&[&request.opt_out[..], &request.opt_in].concat())?;
        let (opt_out, opt_in) = purposes.split_at(request.opt_out.len());
        let signal = convert::signal(request.signal)?;
        let expressed_at = request.expressed_at.as_ref().map(convert::time);
        let expressed_at = expressed_at.transpose()?;
        let (id, opaque_key) =
            self.idempotency_key(call, &request.request_id, !opt_in.is_empty())?;
        let request_id = if opt_in.is_empty() {
            self.request_id(id)?
        } else {
            Box::pin(self.linearizable_request_id(id, deadline)).await?
        };
        let set = SetPreference {
            request_id,
            namespace: subject.namespace.clone(),
            tokens: subject.tokens,
            opt_out: opt_out.to_vec(),
            opt_in: opt_in.to_vec(),
            signal,
            schema_version: request.schema_version,
            min_revision: request.min_revision,
            if_last_revision: request.if_last_revision,
            expressed_at,
            evidence,
            service: service.clone(),
            region: convert::region(&request.region)?,
            valid_for_days: request.valid_for_days,
            consent_text: request.consent_text,
            children,
            list,
            opaque_key,
            channel,
        };
        let written = self
            .write_preference(
                call,
                deadline,
                set,
                AckLevel::requested(request.return_at_commit),
            )
            .await;
        self.record_write_usage(&service, request.schema_version, &purposes, &written);
        let response = self.preferences_response(
            call,
            convert::response_request_id(&request.request_id, request_id),
            &subject.namespace,
            written?,
            request.receipt,
        );
        Ok(SetPreferencesResponse {
            effective: !request.return_at_commit,
            ..response.await?
        })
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
            CommandOutcome::OptOuts {
                recorded,
                purposes,
                refusal: rejection,
            } => return Err(OptOutsTaken::wrap(rejection.into(), &recorded, &purposes)),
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
            committed: true,
            effective: true,
        })
    }

    /// Records a browser privacy signal, such as Global Privacy Control.
    pub async fn report_signal(
        &self,
        call: Call,
        request: ReportSignalRequest,
    ) -> Result<ReportSignalResponse, Failure> {
        let (report, request_id) = self.signal_command(&call, request)?;
        let written = self.write(&call, without_schema_version(&report));
        self.signal_response(&report, request_id, written.await)
    }

    /// Like `report_signal`, but for callers that do not retry. If the signal cannot be committed
    /// immediately, queues it on this node's disk and returns `None`.
    pub async fn report_or_spool_signal(
        &self,
        call: Call,
        request: ReportSignalRequest,
    ) -> Result<Option<ReportSignalResponse>, Failure> {
        let (report, request_id) = self.signal_command(&call, request)?;
        let (body, deadline) = (without_schema_version(&report), call.deadline.step());
        let submitted = self
            .authority()
            .write_or_spool(&call.caller, body, deadline);
        let written = match submitted.await {
            Ok(SubmitOutcome::Spooled) => return Ok(None),
            Ok(SubmitOutcome::Applied(outcome)) => Ok(outcome),
            Err(error) => Err(error.into()),
        };
        self.signal_response(&report, request_id, written).map(Some)
    }

    /// Returns the command for a signal, and the request ID for the response.
    fn signal_command(
        &self,
        call: &Call,
        request: ReportSignalRequest,
    ) -> Result<(ReportSignal, String), Failure> {
        call.authorize_namespace(&[Permission::OptOut], &request.namespace)?;
        let children = self.child_tokens(&request.namespace, &request.identifiers);
        let subject = self.subject_for_write(&request.namespace, request.identifiers)?;
        let (id, opaque_key) = self.idempotency_key(call, &request.request_id, false)?;
        let report = ReportSignal {
            service: ServiceName::parse(&request.service)?,
            request_id: self.request_id(id)?,
            namespace: subject.namespace,
            tokens: subject.tokens,
            signal: convert::signal(request.signal)?,
            schema_version: request.schema_version,
            children,
            opaque_key,
        };
        let request_id = convert::response_request_id(&request.request_id, report.request_id);
        Ok((report, request_id))
    }

    fn signal_response(
        &self,
        report: &ReportSignal,
        request_id: String,
        written: Result<CommandOutcome, Failure>,
    ) -> Result<ReportSignalResponse, Failure> {
        let signaled: &[PurposeName] = match &written {
            Ok(CommandOutcome::Signal { purposes, .. }) => purposes,
            _ => &[],
        };
        self.record_write_usage(&report.service, report.schema_version, signaled, &written);
        let CommandOutcome::Signal { recorded, purposes } = written? else {
            return Err(Failure::Panicked);
        };
        Ok(ReportSignalResponse {
            event_id: recorded.event_id.to_string(),
            revision: recorded.revision,
            changed: recorded.changed,
            received_at: Some(responses::timestamp(recorded.received_at)),
            request_id,
            purposes: purposes.iter().map(PurposeName::to_string).collect(),
        })
    }
}
