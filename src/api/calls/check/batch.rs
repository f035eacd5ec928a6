//! Evaluates a batch of checks at a single revision.
//!
//! Consecutive checks usually differ only in their identifiers. Such a run shares one
//! [`CheckParams`], and is parsed, authorized, planned and counted once.

use std::{cell::OnceCell, mem, sync::Arc};

use prost::Message as _;
use refrain_auth::{Permission, Requirement};
use refrain_domain::{CheckPlan, Millis, Rejection, Revision, State, Tokenizer, Verdict};
use refrain_proto::v1::CheckRequest;
use refrain_storage::Pacer;
use tokio::time::Instant;

use super::{Check, CheckParams, request::BatchRef};
use crate::{Api, Call, convert::RawIdentifiers, limits, status::Failure};

/// Check requests whose raw identifiers are overwritten when they are dropped.
#[derive(Default)]
pub struct RawChecks(pub Vec<CheckRequest>);

impl RawChecks {
    /// Accepts a check for a queue, or returns the error of a check that is too large to be valid.
    pub fn bounded(call: &Call, request: CheckRequest) -> Result<Self, Rejection> {
        let checks = Self(vec![request]);
        let request = &checks.0[0];
        if request.encoded_len() <= limits::MAX_QUEUED_CHECK_BYTES {
            return Ok(checks);
        }
        CheckParams::parse(call, &request.into())?;
        if request.identifiers.len() > limits::MAX_IDENTIFIERS {
            return Err(Rejection::TooManyIdentifiers);
        }
        Err(Rejection::IdentifierInvalid {
            why: "the value must be at most 512 bytes",
        })
    }
}

impl Drop for RawChecks {
    fn drop(&mut self) {
        for request in &mut self.0 {
            drop(RawIdentifiers(mem::take(&mut request.identifiers)));
        }
    }
}

/// The checks of a batch and their verdicts, in request order. An error fails only its own check.
pub struct Decided {
    pub checks: Vec<Result<Check, Failure>>,
    /// Repeats the error of a check that could not be parsed.
    pub verdicts: Vec<Result<Verdict, Failure>>,
    pub revision: Revision,
}

impl Api {
    /// Parses, authorizes and evaluates checks at a single revision.
    pub async fn decide_requests(
        &self,
        call: &Call,
        requests: RawChecks,
        deadline: Instant,
    ) -> Result<Decided, Failure> {
        let batch = BatchRef::of(&requests.0);
        self.decide_batch(call, &batch, deadline).await
    }

    pub(super) async fn decide_batch(
        &self,
        call: &Call,
        batch: &BatchRef<'_>,
        deadline: Instant,
    ) -> Result<Decided, Failure> {
        let len = batch.len();
        let mut decided = Decided {
            checks: Vec::with_capacity(len),
            verdicts: Vec::with_capacity(len),
            revision: 0,
        };
        let mut needs_clone = len > limits::CHECKS_PER_LOCK;
        let need = Requirement::anywhere(Permission::Check);
        let read = self.read_in_steps(call, deadline, need, |state, at, pacer| {
            if !mem::take(&mut needs_clone) {
                self.decide_until_due(call, (state, at), batch, pacer, &mut decided);
            }
            Ok((decided.checks.len() == len).then(|| state.revision()))
        });
        decided.revision = read.await?;
        Ok(decided)
    }

    /// Adds the next checks to `decided`, until the batch or the time slice ends.
    fn decide_until_due(
        &self,
        call: &Call,
        (state, at): (&State, Millis),
        batch: &BatchRef<'_>,
        pacer: &mut Pacer,
        decided: &mut Decided,
    ) {
        for run in batch.runs(decided.checks.len()) {
            let params = CheckParams::parse(call, &run[0].0).map_err(Failure::from);
            let params = params.and_then(|params| {
                (call.caller).authorize(&params.need().into(), Some(state.registry()))?;
                Ok(Arc::new(params))
            });
            let namespace = params.as_ref().ok().map(|params| &params.namespace);
            let parent = namespace.and_then(|namespace| state.parent(namespace));
            let country = namespace.and_then(|namespace| state.phone_country(namespace));
            // The plan is made from the first check that succeeds.
            let first = OnceCell::new();
            let mut plan: Option<CheckPlan<'_>> = None;
            for item in run {
                if pacer.is_due() {
                    return;
                }
                let check = params.clone().and_then(|params| {
                    let tokenizer = Tokenizer {
                        key: &self.parts().token_key,
                        namespace: &params.namespace,
                        parent: parent.as_ref(),
                        country,
                    };
                    let tokens = tokenizer.tokens(batch.identifiers(item))?;
                    Ok(Check { params, tokens })
                });
                let verdict = check.as_ref().map_err(Failure::clone).and_then(|check| {
                    if let Some(plan) = &plan {
                        return Ok(plan.decide(&check.tokens)?);
                    }
                    let verdict = check.decide(state, at)?;
                    plan = Some(state.plan_check(&first.get_or_init(|| check.clone()).query(at))?);
                    Ok(verdict)
                });
                decided.checks.push(check);
                decided.verdicts.push(verdict);
            }
        }
    }
}
