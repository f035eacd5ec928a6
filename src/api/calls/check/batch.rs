//! Evaluates a batch of checks at a single revision.
//!
//! Consecutive checks usually differ only in their identifiers. Such a run shares one
//! [`CheckParams`], and is parsed, authorized, planned and counted once.

use std::{mem, ops::Range, sync::Arc};

use prost::Message as _;
use refrain_admission::{Permission, Requirement};
use refrain_domain::{CheckPlan, Millis, Rejection, Revision, State, Tokenizer, Verdict};
use refrain_proto::v1::CheckRequest;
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
        let is_small = batch.end_of_work(0, limits::TOKENIZING_WORK_PER_LOCK) == len;
        let need = Requirement::anywhere(Permission::Check);
        let frozen = self.read_with_deadline(call, deadline, need, |state, at| {
            decided.revision = state.revision();
            if is_small {
                self.decide_items(call, (state, at), batch, 0..len, &mut decided);
            }
            Ok((!is_small).then(|| Box::new((state.clone(), at))))
        });
        if let Some(frozen) = frozen.await? {
            loop {
                let start = decided.checks.len();
                let end = batch.end_of_work(start, limits::TOKENIZING_WORK_PER_YIELD);
                self.decide_items(call, (&frozen.0, frozen.1), batch, start..end, &mut decided);
                if end == len {
                    break;
                }
                tokio::task::yield_now().await;
            }
        }
        Ok(decided)
    }

    fn decide_items(
        &self,
        call: &Call,
        (state, at): (&State, Millis),
        batch: &BatchRef<'_>,
        items: Range<usize>,
        decided: &mut Decided,
    ) {
        for run in batch.runs(items.clone()) {
            let params = CheckParams::parse(call, &run[0].0).map_err(Failure::from);
            let params = params.and_then(|params| {
                (call.caller).authorize(&params.need().into(), Some(state.registry()))?;
                Ok(Arc::new(params))
            });
            let params = match params {
                Ok(params) => params,
                Err(failure) => {
                    decided
                        .checks
                        .extend(run.iter().map(|_| Err(failure.clone())));
                    continue;
                }
            };
            let parent = state.parent(&params.namespace);
            let tokenizer = Tokenizer {
                key: &self.parts().token_key,
                namespace: &params.namespace,
                parent: parent.as_ref(),
                country: state.phone_country(&params.namespace),
            };
            decided.checks.extend(run.iter().map(|item| {
                let tokens = tokenizer.tokens(batch.identifiers(item))?;
                let params = Arc::clone(&params);
                Ok(Check { params, tokens })
            }));
        }
        let mut run: Option<(&Check, CheckPlan<'_>)> = None;
        let verdicts = decided.checks[items].iter().map(|check| {
            let check = check.as_ref().map_err(Failure::clone)?;
            let (_, plan) = match &run {
                Some(run) if check.is_in_run_of(run.0) => run,
                _ => run.insert((check, state.plan_check(&check.query(at))?)),
            };
            Ok(plan.decide(&check.tokens)?)
        });
        decided.verdicts.extend(verdicts);
    }
}
