//! Converts verdicts to responses, and counts them in the metrics and usage statistics.

use prost::Message as _;
use refrain_authority::Signer;
use refrain_domain::{
    Decision, Reason, Verdict,
    decision_id::{DecisionIssuer, DecisionResult, DecisionScope},
    wire::Writer,
};
use refrain_proto::v1::{CheckResponse, ItemError};
use tokio::time::Instant;

use super::{Check, Decided};
use crate::{Api, convert::responses, status::Failure};

/// Number of stamps to sign before yielding to other tasks.
const STAMPS_PER_YIELD: usize = 32;

/// Builds responses in one reused message. Publishes its counts after each run of checks, and when
/// it is dropped.
struct Responder<'a> {
    api: &'a Api,
    /// A check from the current run.
    run: Option<&'a Check>,
    /// The distinct outcomes in the current run.
    outcomes: Vec<Outcome>,
    response: CheckResponse,
}

struct Outcome {
    result: DecisionResult,
    reason: Reason,
    issuer: DecisionIssuer,
    count: u64,
}

impl<'a> Responder<'a> {
    fn new(api: &'a Api) -> Self {
        Self {
            api,
            run: None,
            outcomes: Vec::new(),
            response: CheckResponse::default(),
        }
    }

    fn respond(
        &mut self,
        check: &'a Check,
        verdict: Result<Verdict, Failure>,
        signer: Option<&Signer>,
    ) -> Result<&mut CheckResponse, Failure> {
        let (api, params) = (self.api, &*check.params);
        if verdict.is_err() {
            api.record_usage(&params.service, params.schema_version, &verdict);
        }
        let verdict = verdict?;
        if let Some(id) = verdict.override_id {
            api.authority().usage().count_override(id, &params.service);
        }
        let outcome = self.count(check, &verdict);
        let response = &mut self.response;
        let issuer = &self.outcomes[outcome].issuer;
        issuer.write(&check.tokens, &mut response.decision_id);
        verdict.fill_response(response);
        response.stamp = signer.map_or_else(String::new, |signer| {
            api.stamp(signer, check, &verdict, &response.decision_id)
        });
        response.no_override_for.clear();
        if verdict.reason == Reason::OptedOut
            && !params.speaks_for_service
            && !params.service.is_none()
        {
            response.no_override_for.push_str(params.service.as_str());
        }
        tracing::debug!(
            decision_id = response.decision_id,
            decision = response.decision().as_str_name(),
            reason = response.reason().as_str_name(),
            revision = verdict.revision,
            service = params.service.as_str(),
            speaks_for_service = params.speaks_for_service,
            "decided"
        );
        Ok(response)
    }

    /// Counts a verdict and returns the index of its outcome.
    fn count(&mut self, check: &'a Check, verdict: &Verdict) -> usize {
        if !self.run.is_some_and(|run| check.is_in_run_of(run)) {
            self.publish();
            self.run = Some(check);
        }
        let result = DecisionResult {
            node: self.api.authority().node_id(),
            revision: verdict.revision,
            evaluated_at: verdict.evaluated_at,
            decision: verdict.decision,
        };
        let known = (self.outcomes.iter())
            .position(|outcome| outcome.reason == verdict.reason && outcome.result == result);
        let index = known.unwrap_or_else(|| {
            let scope = DecisionScope {
                namespace: &check.params.namespace,
                tokens: &check.tokens,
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
        index
    }

    fn publish(&mut self) {
        let Some(Check { params, .. }) = self.run.take() else {
            return;
        };
        let mut calls = 0;
        for outcome in self.outcomes.drain(..) {
            let (decision, reason) = labels(outcome.result.decision, outcome.reason);
            (self.api.parts().meters).record_decisions(decision, reason, outcome.count);
            calls += outcome.count;
        }
        let usage = self.api.authority().usage();
        usage.count_calls(&params.service, params.schema_version, false, calls);
    }
}

impl Drop for Responder<'_> {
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
        mut emit: impl FnMut(Result<&CheckResponse, ItemError>),
    ) {
        let Decided {
            checks, verdicts, ..
        } = decided;
        let needs_signer = (checks.iter().flatten()).any(|check| check.params.want_stamp);
        let signer = if needs_signer && verdicts.iter().any(Result::is_ok) {
            self.authority().signer(deadline).await
        } else {
            None
        };
        let mut responder = Responder::new(self);
        let mut signed_since_yield = 0;
        for (check, verdict) in checks.iter().zip(verdicts) {
            let response = check.as_ref().map_err(Failure::clone).and_then(|check| {
                let signer = signer.as_ref().filter(|_| check.params.want_stamp);
                signed_since_yield += usize::from(signer.is_some());
                responder.respond(check, verdict, signer)
            });
            emit(response.map(|response| &*response).map_err(ItemError::from));
            if signed_since_yield == STAMPS_PER_YIELD {
                signed_since_yield = 0;
                tokio::task::yield_now().await;
            }
        }
    }

    /// Records metrics for a verdict and converts it to a response. The response includes a
    /// decision ID, and a stamp if `signer` is given.
    pub fn check_result(
        &self,
        check: &Check,
        verdict: Result<Verdict, Failure>,
        signer: Option<&Signer>,
    ) -> Result<CheckResponse, Failure> {
        let mut responder = Responder::new(self);
        let response = responder.respond(check, verdict, signer);
        response.map(std::mem::take)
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
