//! Evaluates a batch of checks at a single revision.
//!
//! Consecutive checks usually differ only in their identifiers. Such a run shares one
//! [`CheckParams`], and is parsed, authorized, planned and counted once.

use std::{mem, ops::Range};

use prost::Message as _;
use refrain_auth::{Permission, Requirement};
use refrain_domain::{CheckPlan, Millis, Rejection, Revision, State, SubjectToken, Verdict};
use refrain_proto::v1::{CheckRequest, IdentifierWarning};
use tokio::time::Instant;

use super::{
    Check, CheckParams,
    request::{BatchRef, CheckFields},
};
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
        let rejection = Rejection::IdentifierInvalid { why: "the value must be at most 512 bytes" };
        let largest =
            request.identifiers.iter().enumerate().max_by_key(|(_, one)| one.encoded_len());
        Err(match largest {
            Some((index, identifier)) => rejection.at_identifier(index, &identifier.r#type),
            None => rejection,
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
    runs: Vec<CheckParams>,
    tokens: Vec<SubjectToken>,
    items: Vec<Result<Item, Failure>>,
    pub(super) revision: Revision,
}

/// A check that was parsed and authorized.
struct Item {
    /// An index into [`Decided::runs`].
    run: usize,
    tokens: Range<usize>,
    warnings: Vec<IdentifierWarning>,
    verdict: Result<Verdict, Rejection>,
}

impl Decided {
    pub(super) fn iter(
        &self,
    ) -> impl Iterator<Item = Result<(Check<'_>, &Result<Verdict, Rejection>), &Failure>> + Send
    {
        self.items.iter().map(|item| {
            let item = item.as_ref()?;
            let (params, tokens) = (&self.runs[item.run], &self.tokens[item.tokens.clone()]);
            let warnings = &item.warnings;
            Ok((Check { params, tokens, warnings }, &item.verdict))
        })
    }

    /// Evaluates a run, given the position of each check's tokens and its warnings.
    fn add_run(
        &mut self,
        (state, at): (&State, Millis),
        params: CheckParams,
        subjects: impl Iterator<Item = Result<(Range<usize>, Vec<IdentifierWarning>), Rejection>>,
    ) {
        // The plan is made from the first check that succeeds.
        let mut plan: Option<CheckPlan<'_>> = None;
        self.items.extend(subjects.map(|subject| {
            let (range, warnings) = subject?;
            let (params, tokens) = (&params, &self.tokens[range.clone()]);
            let check = Check::new(params, tokens);
            let verdict = match &plan {
                Some(plan) => plan.decide(tokens),
                None => state
                    .plan_check(&check.query(at))
                    .and_then(|new| plan.insert(new).decide(tokens)),
            }
            .and_then(|verdict| check.honor_signal(state, verdict));
            Ok(Item { run: self.runs.len(), tokens: range, warnings, verdict })
        }));
        self.runs.push(params);
    }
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
            runs: Vec::new(),
            tokens: Vec::with_capacity(len),
            items: Vec::with_capacity(len),
            revision: 0,
        };
        let mut needs_clone = len > limits::CHECKS_PER_LOCK;
        let requirement = Requirement::anywhere(Permission::Check);
        let read = self.read_in_steps(call, deadline, requirement, |state, at, pacer| {
            let mut is_due = mem::take(&mut needs_clone);
            while decided.items.len() < len {
                if is_due {
                    return Ok(None);
                }
                self.decide_group(call, (state, at), batch, &mut decided);
                is_due = pacer.has_ended();
            }
            Ok(Some(state.revision()))
        });
        decided.revision = read.await?;
        Ok(decided)
    }

    /// Adds the next group of checks to `decided`.
    fn decide_group(
        &self,
        call: &Call,
        (state, at): (&State, Millis),
        batch: &BatchRef<'_>,
        decided: &mut Decided,
    ) {
        let authorize = |fields: &CheckFields<'_>| -> Result<_, Failure> {
            let params = CheckParams::parse(call, fields)?;
            call.caller.authorize(&params.requirement().into(), Some(state.registry()))?;
            Ok(params)
        };
        let group = batch.group(decided.items.len());
        let mut settings = None;
        for run in group.chunk_by(|one, next| one.0 == next.0) {
            match authorize(&run[0].0) {
                Ok(params) => {
                    let settings =
                        settings.get_or_insert_with(|| state.read_settings(&params.namespace));
                    let service = params.service.clone();
                    let mut review = self.review(settings, &service);
                    let first_token = decided.tokens.len();
                    let subjects = run.iter().map(|item| {
                        let identifiers = batch.identifiers(item);
                        review.check(state, &params.purpose, identifiers, &mut decided.tokens)
                    });
                    let subjects: Vec<_> = subjects.collect();
                    if run.len() > 1 {
                        state.prefetch_checks(&decided.tokens[first_token..]);
                    }
                    decided.add_run((state, at), params, subjects.into_iter());
                }
                Err(failure) => decided.items.extend(run.iter().map(|_| Err(failure.clone()))),
            }
        }
    }
}
