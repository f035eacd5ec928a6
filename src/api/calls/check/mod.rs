//! `Check` and `BatchCheck`: decide whether a subject's data may be used for a purpose.

mod batch;
mod explain;
mod request;
mod respond;

use bytes::Bytes;
use prost::Message as _;
use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_authority::check_not_ahead;
use refrain_domain::{
    Decision, DecisionQuery, Millis, Namespace, PurposeName, Reason, Region, Rejection, Revision,
    ServiceName, State, SubjectToken, Verdict, wire::Writer,
};
use refrain_proto::{
    RawCodec,
    v1::{
        BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckRequest, CheckResponse,
        IdentifierWarning, ItemError, batch_check_item,
    },
};
use refrain_telemetry::traces;
use tonic::Status;

use self::request::{BatchRef, CheckFields, Wiped};
use crate::{
    Api, Call,
    convert::{self, RawIdentifiers},
    limits,
    proxy::signal,
    status::{Failure, Input},
};

pub use self::{
    batch::{Decided, RawChecks},
    explain::Explained,
    respond::without_prefix,
};

/// The expected size of an encoded result, in bytes.
const RESULT_BYTES: usize = 128;

/// The parsed fields of a check request, except for its identifiers.
pub struct CheckParams {
    pub namespace: Namespace,
    pub purpose: PurposeName,
    pub service: ServiceName,
    /// Whether the caller is authorized to act as `service`. Overrides for the service apply only
    /// if this is true.
    pub can_act_as_service: bool,
    pub schema_version: u32,
    pub min_revision: Revision,
    /// Whether the response should include a signed stamp.
    pub want_stamp: bool,
    pub region: Option<Region>,
    /// Whether the person's browser sent a Global Privacy Control signal with the request.
    pub gpc: bool,
}

/// A parsed check request, with identifiers converted to subject tokens.
#[derive(Clone, Copy)]
pub struct Check<'a> {
    pub params: &'a CheckParams,
    pub tokens: &'a [SubjectToken],
    pub warnings: &'a [IdentifierWarning],
}

static NO_SERVICE: ServiceName = ServiceName::none();

impl CheckParams {
    fn parse(call: &Call, fields: &CheckFields<'_>) -> Result<Self, Rejection> {
        let service = ServiceName::parse(fields.service)?;
        Ok(Self {
            namespace: convert::namespace(fields.namespace)?,
            purpose: PurposeName::parse(fields.purpose)?,
            can_act_as_service: call.caller.can_act_as(&service),
            service,
            schema_version: fields.schema_version,
            min_revision: fields.min_revision,
            want_stamp: fields.want_stamp,
            region: convert::region(fields.region)?,
            gpc: fields.gpc,
        })
    }

    pub fn requirement(&self) -> Requirement<'_> {
        let purpose = AccessScope::One(&self.purpose);
        Requirement::within(Permission::Check, &self.namespace, purpose)
    }
}

impl<'a> Check<'a> {
    pub fn new(params: &'a CheckParams, tokens: &'a [SubjectToken]) -> Self {
        Self { params, tokens, warnings: &[] }
    }

    /// Evaluates this check with [`State::decide`].
    pub fn decide(self, state: &State, at: Millis) -> Result<Verdict, Rejection> {
        self.honor_signal(state, state.decide(&self.query(at))?)
    }

    /// Turns an ALLOW into a DENY if the request has a signal that is not on record yet.
    fn honor_signal(self, state: &State, verdict: Verdict) -> Result<Verdict, Rejection> {
        let CheckParams { namespace, purpose, gpc, .. } = self.params;
        if !gpc || verdict.decision == Decision::Deny {
            return Ok(verdict);
        }
        let covered = state.unrecorded_signal_purposes(namespace, self.tokens, verdict.revision)?;
        let denies = |name: &PurposeName| {
            signal::denies(name.as_str(), &[], purpose.as_str(), state.registry())
        };
        if !covered.iter().any(denies) {
            return Ok(verdict);
        }
        Ok(Verdict {
            decision: Decision::Deny,
            reason: Reason::OptedOut,
            event_id: None,
            override_id: None,
            holds_until: None,
            ..verdict
        })
    }

    fn query(self, at: Millis) -> DecisionQuery<'a> {
        let params = self.params;
        DecisionQuery {
            namespace: &params.namespace,
            tokens: self.tokens,
            purpose: &params.purpose,
            service: if params.can_act_as_service { &params.service } else { &NO_SERVICE },
            schema_version: params.schema_version,
            min_revision: params.min_revision,
            at,
            region: params.region,
        }
    }
}

impl Api {
    pub async fn check(&self, call: Call, request: CheckRequest) -> Result<CheckResponse, Failure> {
        let params = CheckParams::parse(&call, &(&request).into());
        let identifiers = RawIdentifiers(request.identifiers);
        let params = &params?;
        let deadline = call.deadline.step();
        let read = self.read_with_deadline(&call, deadline, params.requirement(), |state, at| {
            let settings = state.read_settings(&params.namespace);
            let mut tokens = Vec::with_capacity(identifiers.len().min(limits::MAX_IDENTIFIERS));
            let mut review = self.review(&settings, &params.service);
            let (_, warnings) = review.check(state, &params.purpose, &identifiers, &mut tokens)?;
            let reached = check_not_ahead(state, params.schema_version, params.min_revision);
            let verdict = reached.and_then(|()| Check::new(params, &tokens).decide(state, at));
            Ok((tokens, warnings, verdict))
        });
        let (tokens, warnings, verdict) = read.await?;
        let check = Check { params, tokens: &tokens, warnings: &warnings };
        let signer = if params.want_stamp && verdict.is_ok() {
            self.authority().signer(deadline).await
        } else {
            None
        };
        let response = self.check_result(check, verdict, signer.as_ref())?;
        let span = traces::current();
        traces::record(&span, "refrain.decision_id", &response.decision_id);
        Ok(response)
    }

    /// Evaluates a batch of checks at a single revision.
    pub async fn batch_check(
        &self,
        call: Call,
        request: BatchCheckRequest,
    ) -> Result<BatchCheckResponse, Failure> {
        let requests = RawChecks(request.items);
        let mut results = Vec::with_capacity(admit_batch(&call, requests.0.len())?);
        let deadline = call.deadline.step();
        let decided = self.decide_requests(&call, requests, deadline).await?;
        let emit = |result: Result<&CheckResponse, Failure>| {
            let result = Some(match result {
                Ok(response) => batch_check_item::Result::Ok(response.clone()),
                Err(error) => batch_check_item::Result::Error(error.into()),
            });
            results.push(BatchCheckItem { result });
        };
        let revision = decided.revision;
        self.emit_results(decided, deadline, emit).await;
        Ok(BatchCheckResponse { results, revision })
    }

    /// Like [`Self::batch_check`], but takes and returns encoded messages without copying their
    /// fields.
    pub async fn batch_check_encoded(&self, call: Call, request: Bytes) -> Result<Vec<u8>, Status> {
        let request = Wiped(request.into());
        let Some(batch) = BatchRef::decode(&request.0) else {
            // The generated decoder produces the error for an invalid request.
            let response = self.batch_check(call, RawCodec::decode_request(&request.0)?);
            drop(request);
            return Ok(Box::pin(response).await?.encode_to_vec());
        };
        let mut encoded = Vec::with_capacity(admit_batch(&call, batch.len())? * RESULT_BYTES);
        let deadline = call.deadline.step();
        let decided = self.decide_batch(&call, &batch, deadline).await?;
        drop(batch);
        drop(request);
        let emit = |result: Result<&CheckResponse, Failure>| {
            respond::write_item(&mut Writer(&mut encoded), result.map_err(ItemError::from));
        };
        let revision = decided.revision;
        self.emit_results(decided, deadline, emit).await;
        Writer(&mut encoded).number(2, revision);
        Ok(encoded)
    }
}

/// Checks the size of a batch and charges it to the caller's rate limit. Returns the item count.
fn admit_batch(call: &Call, items: usize) -> Result<usize, Failure> {
    match items {
        0 => Err(Input::BatchEmpty.into()),
        1..=limits::MAX_BATCH_ITEMS => call.charge_items(items).map(|()| items),
        _ => Err(Input::BatchTooLarge.into()),
    }
}
