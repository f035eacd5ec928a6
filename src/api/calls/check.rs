//! `Check`: whether a subject's data may be used for a purpose; alone, or many at once.

use refrain_admission::{Need, Needs, Permission, Touches};
use refrain_authority::{Signer, check_known};
use refrain_domain::{
    Millis, PurposeName, Question, Reason, Refusal, Region, Revision, ServiceName, State, Verdict,
    decision_id::{Answer, Scope},
};
use refrain_proto::v1::{
    BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckRequest, CheckResponse, ItemError,
    batch_check_item,
};
use refrain_telemetry::traces;
use tokio::time::Instant;

use crate::{
    Api, Call,
    convert::{self, Subject, answers},
    limits,
    status::{Failure, Input},
};

/// After so many signatures in a row other calls get their turn.
const STAMPS_IN_A_ROW: usize = 32;

/// A check, with its identifiers as tokens.
pub struct Check {
    pub subject: Subject,
    pub purpose: PurposeName,
    pub service: ServiceName,
    /// Whether the caller speaks for that service: only then do overrides for it apply.
    pub speaks_for_service: bool,
    pub schema_version: u32,
    pub min_revision: Revision,
    /// Whether the answer is to carry a stamp.
    pub want_stamp: bool,
    pub region: Option<Region>,
}

impl Check {
    pub fn need(&self) -> Need<'_> {
        let purpose = Touches::One(&self.purpose);
        Need::within(Permission::Check, &self.subject.namespace, purpose)
    }

    /// The decision itself is made by [`State::decide`].
    pub fn decide(&self, state: &State, at: Millis) -> Result<Verdict, Refusal> {
        let nobody = ServiceName::none();
        state.decide(&Question {
            namespace: &self.subject.namespace,
            tokens: &self.subject.tokens,
            purpose: &self.purpose,
            service: if self.speaks_for_service {
                &self.service
            } else {
                &nobody
            },
            schema_version: self.schema_version,
            min_revision: self.min_revision,
            at,
            region: self.region,
        })
    }
}

impl Api {
    pub async fn check(&self, call: Call, request: CheckRequest) -> Result<CheckResponse, Failure> {
        let check = self.converted(&call, request)?;
        let deadline = call.deadline.step();
        let verdict = self
            .read_by(&call, deadline, check.need(), |state, at| {
                check_known(state, check.schema_version, check.min_revision)?;
                check.decide(state, at)
            })
            .await;
        let signer = if check.want_stamp && verdict.is_ok() {
            self.authority().signer(deadline).await
        } else {
            None
        };
        let answer = self.answer(&check, verdict, signer.as_ref())?;
        let span = traces::current();
        traces::note(&span, "refrain.decision_id", &answer.decision_id);
        Ok(answer)
    }

    /// Decides many checks at one revision.
    pub async fn batch_check(
        &self,
        call: Call,
        request: BatchCheckRequest,
    ) -> Result<BatchCheckResponse, Failure> {
        match request.items.len() {
            0 => return Err(Input::BatchEmpty.into()),
            1..=limits::BATCH_ITEMS => {}
            _ => return Err(Input::BatchTooLarge.into()),
        }
        call.take_items(request.items.len())?;
        let items = request.items.into_iter();
        let checks: Vec<_> = items
            .map(|item| self.convert_permitted(&call, item))
            .collect();
        let deadline = call.deadline.step();
        let (verdicts, revision) = self.decide_all(&call, &checks, deadline).await?;
        let answers = self.answer_all(checks, verdicts, deadline).await;
        let results = answers.into_iter().map(|answer| BatchCheckItem {
            result: Some(match answer {
                Ok(answer) => batch_check_item::Result::Ok(answer),
                Err(error) => batch_check_item::Result::Error(error),
            }),
        });
        Ok(BatchCheckResponse {
            results: results.collect(),
            revision,
        })
    }

    fn converted(&self, call: &Call, request: CheckRequest) -> Result<Check, Failure> {
        let service = ServiceName::parse(&request.service)?;
        Ok(Check {
            speaks_for_service: call.caller.speaks_for(&service),
            service,
            subject: self.subject(&request.namespace, request.identifiers)?,
            purpose: PurposeName::parse(&request.purpose)?,
            schema_version: request.schema_version,
            min_revision: request.min_revision,
            want_stamp: request.want_stamp,
            region: convert::region(&request.region)?,
        })
    }

    /// Converts a check that is asked with others; one that the caller may not make is refused by itself.
    pub fn convert_permitted(&self, call: &Call, request: CheckRequest) -> Result<Check, Failure> {
        let check = self.converted(call, request)?;
        self.authority().admit(&call.caller, &check.need().into())?;
        Ok(check)
    }

    /// Decides those of the checks that have no failure yet, all at the revision that it returns.
    pub async fn decide_all(
        &self,
        call: &Call,
        checks: &[Result<Check, Failure>],
        deadline: Instant,
    ) -> Result<(Vec<Result<Verdict, Failure>>, Revision), Failure> {
        let each = checks.iter().flatten().map(Check::need);
        let needs = Needs::from(Need::anywhere(Permission::Check)).and(each);
        self.read_by(call, deadline, needs, |state, at| {
            let decide = |check: &Result<Check, Failure>| match check {
                Ok(check) => Ok(check.decide(state, at)?),
                Err(failure) => Err(failure.clone()),
            };
            Ok((checks.iter().map(decide).collect(), state.revision()))
        })
        .await
    }

    /// Answers checks with their verdicts, in the same order.
    pub async fn answer_all(
        &self,
        checks: Vec<Result<Check, Failure>>,
        verdicts: Vec<Result<Verdict, Failure>>,
        deadline: Instant,
    ) -> Vec<Result<CheckResponse, ItemError>> {
        let wanted = checks.iter().flatten().any(|check| check.want_stamp);
        let signer = if wanted && verdicts.iter().any(Result::is_ok) {
            self.authority().signer(deadline).await
        } else {
            None
        };
        let mut answers = Vec::with_capacity(checks.len());
        let mut in_a_row = 0;
        for (check, verdict) in checks.into_iter().zip(verdicts) {
            let answer = check.and_then(|check| {
                let signer = signer.as_ref().filter(|_| check.want_stamp);
                in_a_row += usize::from(signer.is_some());
                self.answer(&check, verdict, signer)
            });
            answers.push(answer.map_err(ItemError::from));
            if in_a_row == STAMPS_IN_A_ROW {
                in_a_row = 0;
                tokio::task::yield_now().await;
            }
        }
        answers
    }

    /// Counts a verdict and converts it, with the id of the decision and, if there is a signer, a stamp.
    pub fn answer(
        &self,
        check: &Check,
        verdict: Result<Verdict, Failure>,
        signer: Option<&Signer>,
    ) -> Result<CheckResponse, Failure> {
        self.count_use(&check.service, check.schema_version, &verdict);
        let verdict = verdict?;
        if let Some(id) = verdict.override_id {
            self.authority().usage().lifted(id, &check.service);
        }
        let scope = Scope {
            namespace: &check.subject.namespace,
            tokens: &check.subject.tokens,
            purpose: &check.purpose,
            service: check.service.as_str(),
        };
        let answer = Answer {
            node: self.authority().node_id(),
            revision: verdict.revision,
            evaluated_at: verdict.evaluated_at,
            decision: verdict.decision,
        };
        let decision_id = self.parts().decision_key.name(&scope, &answer);
        let decision = answers::decision(verdict.decision);
        let reason = answers::reason(verdict.reason);
        self.parts().meters.decided(
            without_prefix(decision.as_str_name(), "DECISION_"),
            without_prefix(reason.as_str_name(), "REASON_"),
        );
        tracing::debug!(
            decision_id,
            decision = decision.as_str_name(),
            reason = reason.as_str_name(),
            revision = verdict.revision,
            service = check.service.as_str(),
            speaks_for_service = check.speaks_for_service,
            "decided"
        );
        let no_override = verdict.reason == Reason::OptedOut && !check.speaks_for_service;
        let stamp = signer.map(|signer| self.stamp(signer, check, &verdict, &decision_id));
        Ok(CheckResponse {
            stamp: stamp.unwrap_or_default(),
            no_override_for: if no_override {
                check.service.to_string()
            } else {
                String::new()
            },
            ..verdict.answer(decision_id)
        })
    }
}

/// The name of an enumeration's value without the name of its type.
pub fn without_prefix(name: &'static str, prefix: &str) -> &'static str {
    name.strip_prefix(prefix).unwrap_or(name)
}
