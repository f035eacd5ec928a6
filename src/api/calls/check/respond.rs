//! Converts verdicts to responses, and counts them in the metrics and usage statistics.

use std::{convert::Infallible, ptr};

use prost::Message as _;
use refrain_authority::Signer;
use refrain_domain::{
    Decision, Reason, Rejection, Verdict,
    decision_id::{DecisionIssuer, DecisionResult, DecisionScope},
    wire::Writer,
};
use refrain_proto::v1::{CheckResponse, ItemError};
use tokio::time::Instant;

use super::{Check, CheckParams, Decided};
use crate::{Api, calls::is_opt_out, convert::responses, status::Failure};

/// Number of stamps to sign before yielding to other tasks.
const STAMPS_PER_YIELD: usize = 32;

/// Counts verdicts. Publishes the counts after each run of checks, and when it is dropped.
struct Tally<'a> {
    api: &'a Api,
    run: Option<&'a CheckParams>,
    /// The distinct outcomes in the current run.
    outcomes: Vec<Outcome>,
}

struct Outcome {
    result: DecisionResult,
    reason: Reason,
    issuer: DecisionIssuer,
    count: u64,
}

impl<'a> Tally<'a> {
    fn new(api: &'a Api) -> Self {
        Self { api, run: None, outcomes: Vec::new() }
    }

    /// Counts a verdict and returns the issuer of its decision ID.
    fn count(&mut self, check: Check<'a>, verdict: &Verdict) -> &DecisionIssuer {
        if !self.run.is_some_and(|run| ptr::eq(run, check.params)) {
            self.publish();
            self.run = Some(check.params);
        }
        if let Some(id) = verdict.override_id {
            self.api.authority().usage().count_override(id, &check.params.service);
        }
        let result = DecisionResult {
            node: self.api.authority().node_id(),
            revision: verdict.revision,
            evaluated_at: verdict.evaluated_at,
            decision: verdict.decision,
        };
        let known = self
            .outcomes
            .iter()
            .position(|outcome| outcome.reason == verdict.reason && outcome.result == result);
        let index = known.unwrap_or_else(|| {
            let scope = DecisionScope {
                namespace: &check.params.namespace,
                tokens: check.tokens,
                purpose: &check.params.purpose,
                service: check.params.service.as_str(),
            };
            self.outcomes.push(Outcome {
                result,
                reason: verdict.reason,
                issuer: self.api.parts().decision_key.issuer(&scope, &result),
                count: 0,
            });
            self.outcomes.len() - 1
        });
        self.outcomes[index].count += 1;
        &self.outcomes[index].issuer
    }

    fn publish(&mut self) {
        let Some(params) = self.run.take() else {
            return;
        };
        let mut calls = 0;
        for outcome in self.outcomes.drain(..) {
            let (decision, reason) = labels(outcome.result.decision, outcome.reason);
            self.api.parts().meters.record_decisions(decision, reason, outcome.count);
            calls += outcome.count;
        }
        let usage = self.api.authority().usage();
        usage.count_checks(&params.service, params.schema_version, calls);
    }
}

impl Drop for Tally<'_> {
    fn drop(&mut self) {
        self.publish();
    }
}

impl Api {
    /// Calls `emit` with the response or error for each check, in order.
    pub async fn emit_results(
        &self,
        decided: Decided,
        deadline: Instant,
        mut emit: impl FnMut(Result<&CheckResponse, Failure>),
    ) {
        let needs_signer = decided
            .iter()
            .flatten()
            .any(|(check, verdict)| check.params.want_stamp && verdict.is_ok());
        let signer = if needs_signer { self.authority().signer(deadline).await } else { None };
        let mut tally = Tally::new(self);
        let mut response = CheckResponse::default();
        for (index, item) in decided.iter().enumerate() {
            if needs_signer && index > 0 && index % STAMPS_PER_YIELD == 0 {
                tokio::task::yield_now().await;
            }
            emit(match item {
                Ok((check, Ok(verdict))) => {
                    tally.count(check, verdict).issue_into(check.tokens, &mut response.decision_id);
                    self.fill_response(check, verdict, signer.as_ref(), &mut response);
                    Ok(&response)
                }
                Ok((check, Err(rejection))) => Err(self.rejected(check, rejection.clone())),
                Err(failure) => Err(failure.clone()),
            });
        }
    }

    /// Records metrics for a verdict and converts it to a response. The response includes a
    /// decision ID, and a stamp if `signer` is given.
    pub(crate) fn check_result(
        &self,
        check: Check<'_>,
        verdict: Result<Verdict, Rejection>,
        signer: Option<&Signer>,
    ) -> Result<CheckResponse, Failure> {
        let verdict = verdict.map_err(|rejection| self.rejected(check, rejection))?;
        let mut response = CheckResponse {
            decision_id: Tally::new(self).count(check, &verdict).issue(check.tokens),
            ..CheckResponse::default()
        };
        self.fill_response(check, &verdict, signer, &mut response);
        Ok(response)
    }

    /// Counts a rejected check in the usage statistics.
    fn rejected(&self, Check { params, .. }: Check<'_>, rejection: Rejection) -> Failure {
        let result = Err::<Infallible, _>(rejection.into());
        self.record_usage(&params.service, params.schema_version, &result);
        let Err(failure) = result;
        failure
    }

    /// Overwrites every field of `response` except its decision ID.
    fn fill_response(
        &self,
        check: Check<'_>,
        verdict: &Verdict,
        signer: Option<&Signer>,
        response: &mut CheckResponse,
    ) {
        let params = check.params;
        verdict.fill_response(response);
        match signer.filter(|_| params.want_stamp) {
            Some(signer) => {
                response.stamp = self.stamp(signer, check, verdict, &response.decision_id);
            }
            None => response.stamp.clear(),
        }
        if !(check.warnings.is_empty() && response.warnings.is_empty()) {
            check.warnings.clone_into(&mut response.warnings);
        }
        response.no_override_for.clear();
        if is_opt_out(verdict.reason) && !params.can_act_as_service && !params.service.is_none() {
            response.no_override_for.push_str(params.service.as_str());
        }
        tracing::debug!(
            decision_id = response.decision_id,
            decision = response.decision().as_str_name(),
            reason = response.reason().as_str_name(),
            revision = verdict.revision,
            service = params.service.as_str(),
            speaks_for_service = params.can_act_as_service,
            "decided"
        );
    }
}

/// Appends one element of `BatchCheckResponse.results`.
pub fn write_item(batch: &mut Writer<'_>, result: Result<&CheckResponse, ItemError>) {
    batch.nested(1, |item| match result {
        Ok(response) => item.nested(1, |ok| response.encode_raw(ok.0)),
        Err(error) => item.nested(2, |failed| error.encode_raw(failed.0)),
    });
}

fn labels(decision: Decision, reason: Reason) -> (&'static str, &'static str) {
    (
        without_prefix(responses::decision(decision).as_str_name(), "DECISION_"),
        without_prefix(responses::reason(reason).as_str_name(), "REASON_"),
    )
}

/// Strips the type prefix from the name of a protobuf enum value.
pub fn without_prefix(name: &'static str, prefix: &str) -> &'static str {
    name.strip_prefix(prefix).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use refrain_proto::v1::{BatchCheckItem, BatchCheckResponse, batch_check_item};

    use super::*;

    proptest! {
        #[test]
        fn items_are_encoded_like_the_generated_message(
            items in vec((any::<bool>(), prop_oneof![0..140_usize, 16_370..16_390_usize]), 0..4),
        ) {
            let (mut encoded, mut expected) = (Vec::new(), BatchCheckResponse::default());
            for (is_ok, length) in items {
                let text = "x".repeat(length);
                let result = Some(if is_ok {
                    let response = CheckResponse { stamp: text, ..CheckResponse::default() };
                    write_item(&mut Writer(&mut encoded), Ok(&response));
                    batch_check_item::Result::Ok(response)
                } else {
                    let error = ItemError { message: text, ..ItemError::default() };
                    write_item(&mut Writer(&mut encoded), Err(error.clone()));
                    batch_check_item::Result::Error(error)
                });
                expected.results.push(BatchCheckItem { result });
            }
            prop_assert_eq!(encoded, expected.encode_to_vec());
        }
    }
}
