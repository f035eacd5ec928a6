//! `Check` and `BatchCheck`: decide whether a subject's data may be used for a purpose.
//!
//! Consecutive checks in a batch usually differ only in their identifiers. Such a run shares one
//! [`CheckParams`], and is parsed, authorized, planned and counted once.

mod request;
mod respond;

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use refrain_admission::{AccessScope, Permission, Requirement, Requirements};
use refrain_authority::check_not_ahead;
use refrain_domain::{
    CheckPlan, DecisionQuery, IdentifierRef, Millis, Namespace, PurposeName, Region, Rejection,
    Revision, ServiceName, State, SubjectToken, Verdict, wire::Writer,
};
use refrain_proto::{
    RawCodec,
    v1::{
        BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckRequest, CheckResponse,
        ItemError, batch_check_item,
    },
};
use refrain_telemetry::traces;
use tokio::time::Instant;
use tonic::Status;

use self::request::{BatchRef, CheckFields, Wiped};
use crate::{
    Api, Call, convert, limits,
    status::{Failure, Input},
};

pub use self::respond::without_prefix;

/// The expected size of an encoded result, in bytes.
const RESULT_BYTES: usize = 128;

/// The parsed fields of a check request, except for its identifiers.
pub struct CheckParams {
    pub namespace: Namespace,
    pub purpose: PurposeName,
    pub service: ServiceName,
    /// Whether the caller is authorized to act as `service`. Overrides for the service apply only
    /// if this is true.
    pub speaks_for_service: bool,
    pub schema_version: u32,
    pub min_revision: Revision,
    /// Whether the response should include a signed stamp.
    pub want_stamp: bool,
    pub region: Option<Region>,
}

/// A parsed check request, with identifiers converted to subject tokens.
pub struct Check {
    pub params: Arc<CheckParams>,
    pub tokens: Vec<SubjectToken>,
}

static NO_SERVICE: ServiceName = ServiceName::none();

impl Check {
    pub fn need(&self) -> Requirement<'_> {
        let purpose = AccessScope::One(&self.params.purpose);
        Requirement::within(Permission::Check, &self.params.namespace, purpose)
    }

    /// Evaluates this check with [`State::decide`].
    pub fn decide(&self, state: &State, at: Millis) -> Result<Verdict, Rejection> {
        state.decide(&self.query(at))
    }

    fn query(&self, at: Millis) -> DecisionQuery<'_> {
        let params = &*self.params;
        DecisionQuery {
            namespace: &params.namespace,
            tokens: &self.tokens,
            purpose: &params.purpose,
            service: if params.speaks_for_service {
                &params.service
            } else {
                &NO_SERVICE
            },
            schema_version: params.schema_version,
            min_revision: params.min_revision,
            at,
            region: params.region,
        }
    }

    fn is_in_run_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.params, &other.params)
    }
}

impl Api {
    pub async fn check(&self, call: Call, request: CheckRequest) -> Result<CheckResponse, Failure> {
        let check = self.parse_check(&call, &(&request).into(), &request.identifiers);
        convert::zeroize_identifiers(request.identifiers);
        let check = check?;
        let deadline = call.deadline.step();
        let verdict = self
            .read_with_deadline(&call, deadline, check.need(), |state, at| {
                let params = &check.params;
                check_not_ahead(state, params.schema_version, params.min_revision)?;
                check.decide(state, at)
            })
            .await;
        let signer = if check.params.want_stamp && verdict.is_ok() {
            self.authority().signer(deadline).await
        } else {
            None
        };
        let response = self.check_result(&check, verdict, signer.as_ref())?;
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
        let mut results = Vec::with_capacity(admit_batch(&call, request.items.len())?);
        let checks = self.parse_authorized_checks(&call, request.items);
        let emit = |result: Result<&CheckResponse, ItemError>| {
            let result = Some(match result {
                Ok(response) => batch_check_item::Result::Ok(response.clone()),
                Err(error) => batch_check_item::Result::Error(error),
            });
            results.push(BatchCheckItem { result });
        };
        let revision = self.evaluate_batch(&call, checks, emit).await?;
        Ok(BatchCheckResponse { results, revision })
    }

    /// Like [`Self::batch_check`], but takes and returns encoded messages without copying their
    /// fields.
    pub async fn batch_check_encoded(&self, call: Call, request: Bytes) -> Result<Vec<u8>, Status> {
        // The request contains raw identifiers, so it is wiped before the call waits for a quorum.
        let request = Wiped(request.into());
        let Some(batch) = BatchRef::decode(&request.0) else {
            // The generated decoder produces the error for an invalid request.
            let response = self.batch_check(call, RawCodec::decode_request(&request.0)?);
            drop(request);
            return Ok(Box::pin(response).await?.encode_to_vec());
        };
        let mut encoded =
            Vec::with_capacity(admit_batch(&call, batch.items().len())? * RESULT_BYTES);
        let checks = self.parse_runs(&call, batch.items());
        drop(batch);
        drop(request);
        let emit = |result: Result<&CheckResponse, ItemError>| {
            respond::write_item(&mut Writer(&mut encoded), result);
        };
        let revision = self.evaluate_batch(&call, checks, emit).await?;
        Writer(&mut encoded).number(2, revision);
        Ok(encoded)
    }

    async fn evaluate_batch(
        &self,
        call: &Call,
        checks: Vec<Result<Check, Failure>>,
        emit: impl FnMut(Result<&CheckResponse, ItemError>),
    ) -> Result<Revision, Failure> {
        let deadline = call.deadline.step();
        let (verdicts, revision) = self.decide_all(call, &checks, deadline).await?;
        self.emit_results(&checks, verdicts, deadline, emit).await;
        Ok(revision)
    }

    fn parse_check<'i, I>(
        &self,
        call: &Call,
        fields: &CheckFields<'_>,
        identifiers: &'i [I],
    ) -> Result<Check, Failure>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let service = ServiceName::parse(fields.service)?;
        let namespace = convert::namespace(fields.namespace)?;
        let parent = self.authority().parent(&namespace);
        let tokens = self.tokenize(&namespace, parent.as_ref(), identifiers)?;
        let params = Arc::new(CheckParams {
            namespace,
            purpose: PurposeName::parse(fields.purpose)?,
            speaks_for_service: call.caller.can_act_as(&service),
            service,
            schema_version: fields.schema_version,
            min_revision: fields.min_revision,
            want_stamp: fields.want_stamp,
            region: convert::region(fields.region)?,
        });
        Ok(Check { params, tokens })
    }

    /// Parses and authorizes one check of a stream.
    pub fn parse_authorized_check(
        &self,
        call: &Call,
        request: CheckRequest,
    ) -> Result<Check, Failure> {
        let check = self.parse_check(call, &(&request).into(), &request.identifiers);
        convert::zeroize_identifiers(request.identifiers);
        let check = check?;
        (self.authority()).authorize(&call.caller, &check.need().into())?;
        Ok(check)
    }

    /// Parses and authorizes the checks of a batch. An error fails only its own check.
    pub fn parse_authorized_checks(
        &self,
        call: &Call,
        requests: Vec<CheckRequest>,
    ) -> Vec<Result<Check, Failure>> {
        let items = requests.iter();
        let checks = self.parse_runs(call, items.map(|item| (item.into(), &item.identifiers[..])));
        for request in requests {
            convert::zeroize_identifiers(request.identifiers);
        }
        checks
    }

    fn parse_runs<'a, I: 'a>(
        &self,
        call: &Call,
        items: impl Iterator<Item = (CheckFields<'a>, &'a [I])>,
    ) -> Vec<Result<Check, Failure>>
    where
        &'a I: Into<IdentifierRef<'a>>,
    {
        // The fields, parameters and parent namespace of the last valid and authorized check.
        let mut run: Option<(CheckFields<'a>, Arc<CheckParams>, _)> = None;
        let parse = |(fields, identifiers)| {
            if let Some((_, params, parent)) = run.as_ref().filter(|run| run.0 == fields) {
                let tokens =
                    self.tokenize(&params.namespace, Option::as_ref(parent), identifiers)?;
                let params = Arc::clone(params);
                return Ok(Check { params, tokens });
            }
            let check = self.parse_check(call, &fields, identifiers)?;
            let authority = self.authority();
            authority.authorize(&call.caller, &check.need().into())?;
            let parent = authority.parent(&check.params.namespace);
            run = Some((fields, Arc::clone(&check.params), parent));
            Ok(check)
        };
        items.map(parse).collect()
    }

    /// Evaluates all valid checks at a single revision. Returns the verdicts and that revision.
    /// Errors in `checks` are passed through unchanged.
    pub async fn decide_all(
        &self,
        call: &Call,
        checks: &[Result<Check, Failure>],
        deadline: Instant,
    ) -> Result<(Vec<Result<Verdict, Failure>>, Revision), Failure> {
        let mut runs: Vec<&Check> = checks.iter().flatten().collect();
        runs.dedup_by(|check, previous| check.is_in_run_of(previous));
        let needs = Requirements::from(Requirement::anywhere(Permission::Check))
            .and(runs.into_iter().map(Check::need));
        let mut verdicts = Vec::with_capacity(checks.len());
        let revision = self.read_in_steps(call, deadline, needs, |state, at, pacer| {
            let mut run: Option<(&Check, CheckPlan<'_>)> = None;
            let remaining = checks[verdicts.len()..].iter();
            verdicts.extend(remaining.take_while(|_| !pacer.is_due()).map(|check| {
                let check = check.as_ref().map_err(Failure::clone)?;
                let (_, plan) = match &run {
                    Some(run) if check.is_in_run_of(run.0) => run,
                    _ => run.insert((check, state.plan_check(&check.query(at))?)),
                };
                Ok(plan.decide(&check.tokens)?)
            }));
            Ok((verdicts.len() == checks.len()).then(|| state.revision()))
        });
        let revision = revision.await?;
        Ok((verdicts, revision))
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
