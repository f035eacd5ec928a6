//! Preference writes: opt-outs, opt-ins and combined updates.

use futures::TryFutureExt as _;
use refrain_domain::{
    Access, Channel, CommandOutcome, Millis, PurposeName, Rejection, RequestId, ServiceName,
    SetPreference, SubjectToken,
};
use refrain_proto::v1::{
    Evidence, Identifier, IdentifierWarning, SetOptInRequest, SetOptInResponse, SetOptOutRequest,
    SetOptOutResponse, SetPreferencesRequest, SetPreferencesResponse,
    batch_write_result::Result as Response,
};

use super::{
    conditional::Condition,
    rows::{Request, Round, Tokens},
};
use crate::{
    Api, Call,
    convert::{self, responses},
    limits,
    status::{Failure, Input, OptOutsTaken},
};

/// The part of a converted change that its response needs.
pub struct SentChange {
    pub returns_at_commit: bool,
    request_id: RequestId,
    service: ServiceName,
    /// The opt-outs, followed by the opt-ins.
    purposes: Vec<PurposeName>,
    /// The tokens of the event, if the response needs the decisions for them.
    recorded: Vec<SubjectToken>,
    may_be_outranked: bool,
    warnings: Vec<IdentifierWarning>,
    confirmation_path: String,
    condition: Option<Condition>,
}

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
    pub async fn set_preferences(
        &self,
        call: Call,
        request: SetPreferencesRequest,
    ) -> Result<SetPreferencesResponse, Failure> {
        match self.write_row(&call, Request::Change(request)).await? {
            Response::Change(response) => Ok(response),
            Response::Link(_) | Response::Error(_) => Err(Failure::Panicked),
        }
    }
}

impl Round<'_> {
    /// Branches that a plain opt-out does not take are boxed, to keep the future small.
    pub(super) async fn convert_change(
        &mut self,
        request: &SetPreferencesRequest,
        identifiers: &[Identifier],
        tokens: Tokens,
    ) -> Result<(SetPreference, SentChange), Failure> {
        let channel = checked_channel(request)?;
        let service = ServiceName::parse(&request.service)?;
        let mut warnings = self.review_change(&service, identifiers, request)?;
        let (mut set, confirmation_path) = if request.confirm {
            Box::pin(self.convert_unconfirmed(request, identifiers.len(), tokens)).await?
        } else {
            let set =
                self.preference_command(request, identifiers, tokens, (&service, channel)).await?;
            self.api.warn_of_marks(self.namespace(), set.recorded_tokens(), &mut warnings);
            (set, String::new())
        };
        let condition = match set.if_last_revision {
            Some(requested) => Box::pin(self.translate_condition(&mut set, requested)).await?,
            None => None,
        };
        let may_be_outranked =
            set.has_opt_out() && set.expressed_at.is_some_and(|at| self.is_old(at));
        let needs_read = may_be_outranked || !set.opt_in.is_empty();
        let kept = SentChange {
            returns_at_commit: request.return_at_commit && !request.confirm,
            request_id: set.request_id,
            service,
            purposes: [&set.denied[..], &set.opt_in].concat(),
            recorded: if needs_read { set.recorded_tokens().to_vec() } else { Vec::new() },
            may_be_outranked,
            warnings,
            confirmation_path,
            condition,
        };
        Ok((set, kept))
    }

    async fn preference_command(
        &mut self,
        request: &SetPreferencesRequest,
        identifiers: &[Identifier],
        tokens: Tokens,
        (service, channel): (&ServiceName, Option<Channel>),
    ) -> Result<SetPreference, Failure> {
        let (api, converter) = (self.api, self.converter);
        // There is no need to check here that evidence and opt-ins come together. Domain validation
        // rejects a request that has one without the other.
        let reference = (!request.reference.trim().is_empty())
            .then(|| Evidence { statement: request.reference.clone(), ..Evidence::default() });
        let evidence = match request.evidence.clone().or(reference) {
            Some(evidence) => Some(Box::pin(api.encrypt_evidence(evidence, self.deadline)).await?),
            None => None,
        };
        let list = convert::optional_list(&request.list)?;
        let affects_opt_outs = !request.opt_out.is_empty() || list.is_some();
        let tokens = convert::preference_tokens(tokens?, affects_opt_outs);
        let children = if affects_opt_outs {
            converter.child_tokens(identifiers).await
        } else {
            converter.child_tokens_for_linking(identifiers).await
        };
        let mut denied = convert::purposes(request.opt_out.iter().chain(&request.opt_in))?;
        let opt_in = denied.split_off(request.opt_out.len());
        let signal = convert::signal(request.signal)?;
        let expressed_at = request.expressed_at.as_ref().map(convert::time).transpose()?;
        let (id, opaque_key) = api.idempotency_key(self.call, &request.request_id)?;
        let request_id = if opt_in.is_empty() {
            api.request_id(id)?
        } else {
            self.linearizable_request_id(id).await?
        };
        Ok(SetPreference {
            request_id,
            namespace: self.namespace().clone(),
            tokens,
            denied,
            opt_in,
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
        })
    }

    /// Returns whether `at` can be old enough to backdate an opt-out. That takes a minute by the
    /// leader's clock, so half a minute leaves room for clock skew.
    fn is_old(&self, at: Millis) -> bool {
        at.0.saturating_add(30_000) < self.api.authority().time_for_ids().0
    }

    /// Returns the warnings for a change. Only an opt-in can be rejected for its types.
    fn review_change(
        &self,
        service: &ServiceName,
        identifiers: &[Identifier],
        request: &SetPreferencesRequest,
    ) -> Result<Vec<IdentifierWarning>, Rejection> {
        let mut review = self.api.review(&self.converter.settings, service);
        if request.opt_in.is_empty() {
            Ok(review.add(identifiers, Access::Write).warnings())
        } else {
            let warnings = review.strictly(identifiers, Access::Write)?;
            let all = review.of_groups(identifiers).into_iter().chain(warnings);
            Ok(all.take(limits::MAX_IDENTIFIER_WARNINGS).collect())
        }
    }

    /// Builds the response to a change. Returns `None` if the change must be sent again.
    pub(super) async fn respond_to_change(
        &mut self,
        request: &SetPreferencesRequest,
        sent: SentChange,
        mut written: Result<CommandOutcome, Failure>,
    ) -> Result<Option<SetPreferencesResponse>, Failure> {
        if sent.condition.is_some_and(|condition| !condition.restate(&mut written)) {
            return Ok(None);
        }
        let api = self.api;
        api.record_write_usage(&sent.service, request.schema_version, &sent.purposes, &written);
        let done = match written? {
            CommandOutcome::Preference(done) => done,
            CommandOutcome::OptOuts { recorded, purposes, refusal: rejection } => {
                return Err(OptOutsTaken::wrap(rejection.into(), &recorded, &purposes));
            }
            _ => return Err(Failure::Panicked),
        };
        let mut response = SetPreferencesResponse {
            event_id: done.event_id.to_string(),
            revision: done.revision,
            changed: done.changed,
            received_at: Some(responses::timestamp(done.received_at)),
            request_id: convert::response_request_id(&request.request_id, sent.request_id),
            receipt: None,
            receipt_missing: String::new(),
            confirmation_path: sent.confirmation_path,
            warnings: sent.warnings,
            remaining_opt_outs: Vec::new(),
            outranked_purposes: Vec::new(),
            committed: true,
            effective: !sent.returns_at_commit,
            joined_accounts: done.joined_accounts,
        };
        // The write is committed, so a failure to create the receipt must not fail the call.
        if request.receipt {
            (response.receipt, response.receipt_missing) =
                Box::pin(api.receipt_for_write(self.call, self.namespace(), &done, self.deadline))
                    .await;
        }
        if !sent.recorded.is_empty() && self.can_read_after(done.revision).await {
            let (opt_out, opt_in) = sent.purposes.split_at(request.opt_out.len());
            if !opt_in.is_empty() {
                response.remaining_opt_outs = self.remaining_opt_outs(&sent.recorded, opt_in);
            }
            if sent.may_be_outranked {
                response.outranked_purposes =
                    self.outranked_purposes(&sent.recorded, opt_out, opt_in);
            }
        }
        Ok(Some(response))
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
