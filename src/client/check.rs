//! Asking whether data may be used: an ALLOW of this very call, or a denial with its cause.

use std::fmt;

use refrain_proto::v1::{
    BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckRequest, CheckResponse, Decision,
    batch_check_item, decision_service_client::DecisionServiceClient,
};

use super::{
    Client,
    error::{Effect, Error, Outcome},
};

/// Processing is permitted. Made only from the answer to a call of this client, or by a gate under its lease: never from a cache,
/// an error, a timeout or
/// an unknown value.
#[derive(Clone)]
pub struct Allowed(Box<CheckResponse>);

impl Allowed {
    /// The full answer.
    pub fn answer(&self) -> &CheckResponse {
        &self.0
    }

    /// The same, to keep.
    pub fn into_answer(self) -> CheckResponse {
        *self.0
    }
}

/// Do not process.
#[derive(Debug, Clone)]
pub struct Denied {
    /// The denial, or the error that left no answer.
    pub cause: Cause,
}

/// Why processing is denied.
#[derive(Clone)]
pub enum Cause {
    /// The cluster decided so.
    Decided(Box<CheckResponse>),
    /// There is no answer, which is a denial too.
    Unanswered(Error),
}

impl fmt::Debug for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Allowed").field(&Shown(&self.0)).finish()
    }
}

impl fmt::Debug for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decided(answer) => f.debug_tuple("Decided").field(&Shown(answer)).finish(),
            Self::Unanswered(error) => f.debug_tuple("Unanswered").field(error).finish(),
        }
    }
}

/// Prints an answer without its stamp, which contains the person's tokens.
struct Shown<'a>(&'a CheckResponse);

impl fmt::Debug for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CheckResponse")
            .field("decision", &self.0.decision())
            .field("reason", &self.0.reason())
            .field("revision", &self.0.revision)
            .finish_non_exhaustive()
    }
}

impl Denied {
    /// The error, if there was no answer.
    pub fn error(&self) -> Option<&Error> {
        match &self.cause {
            Cause::Decided(_) => None,
            Cause::Unanswered(error) => Some(error),
        }
    }

    /// The decision, if there was one.
    pub fn answer(&self) -> Option<&CheckResponse> {
        match &self.cause {
            Cause::Decided(answer) => Some(answer),
            Cause::Unanswered(_) => None,
        }
    }
}

impl From<Error> for Denied {
    fn from(error: Error) -> Self {
        Self {
            cause: Cause::Unanswered(error),
        }
    }
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            Cause::Decided(answer) => write!(
                f,
                "denied at revision {}: {}",
                answer.revision,
                answer.reason().as_str_name()
            ),
            Cause::Unanswered(error) => write!(f, "denied, because there is no answer: {error}"),
        }
    }
}

impl std::error::Error for Denied {}

impl Client {
    /// Asks about one subject and purpose. Everything but an ALLOW is an error: a denial by the cluster, a refusal, no
    /// answer in time.
    pub async fn check(&self, mut question: CheckRequest) -> Result<Allowed, Denied> {
        self.complete(&mut question);
        let min_revision = question.min_revision;
        let method = DecisionServiceClient::check;
        let answer = self.call(Effect::Reads, question, method).await?;
        judge(answer, min_revision)
    }

    /// Asks up to 1,000 questions, answered at one revision. The results are in the order of the questions; if the call
    /// as a whole fails, each is denied.
    pub async fn batch_check(&self, questions: Vec<CheckRequest>) -> Vec<Result<Allowed, Denied>> {
        let min_revisions: Vec<u64> = questions.iter().map(|it| it.min_revision).collect();
        let error = match self.batch(questions).await {
            Ok(answer) if answer.results.len() == min_revisions.len() => {
                let items = answer.results.into_iter().zip(min_revisions);
                return items.map(|(item, min)| judge_item(item, min)).collect();
            }
            Ok(_) => contradicts("not as many results as questions"),
            Err(error) => error,
        };
        vec![Err(error.into()); min_revisions.len()]
    }

    /// The answer to a batch as it came.
    #[doc(hidden)]
    pub async fn batch(&self, mut items: Vec<CheckRequest>) -> Result<BatchCheckResponse, Error> {
        for question in &mut items {
            self.complete(question);
        }
        self.call(
            Effect::Reads,
            BatchCheckRequest { items },
            DecisionServiceClient::batch_check,
        )
        .await
    }

    fn complete(&self, question: &mut CheckRequest) {
        self.set_namespace(&mut question.namespace);
        self.set_service(&mut question.service, &mut question.schema_version);
    }
}

fn judge_item(item: BatchCheckItem, min_revision: u64) -> Result<Allowed, Denied> {
    match item.result {
        Some(batch_check_item::Result::Ok(answer)) => judge(answer, min_revision),
        Some(batch_check_item::Result::Error(error)) => Err(Error::from_item(error).into()),
        None => Err(contradicts("an item without a result").into()),
    }
}

/// The one place where an answer becomes an ALLOW.
pub(super) fn judge(answer: CheckResponse, min_revision: u64) -> Result<Allowed, Denied> {
    if answer.revision < min_revision {
        return Err(contradicts(&format!(
            "the answer is of revision {}, older than the {min_revision} asked for",
            answer.revision
        ))
        .into());
    }
    match Decision::try_from(answer.decision) {
        Ok(Decision::Allow) => Ok(Allowed(Box::new(answer))),
        Ok(Decision::Deny) => Err(Denied {
            cause: Cause::Decided(Box::new(answer)),
        }),
        Ok(Decision::Unspecified) | Err(_) => {
            Err(contradicts("the answer holds no decision").into())
        }
    }
}

fn contradicts(message: &str) -> Error {
    Error::invalid_answer(Outcome::NotApplied, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_stamp_is_printed() {
        let answer = CheckResponse {
            revision: 4_711,
            stamp: "header.claims.signature".to_owned(),
            ..CheckResponse::default()
        };
        let allowed = Allowed(Box::new(answer.clone()));
        let denied = Denied {
            cause: Cause::Decided(Box::new(answer)),
        };
        for printed in [format!("{allowed:?}"), format!("{denied:?}")] {
            assert!(printed.contains("revision: 4711"), "{printed}");
            assert!(!printed.contains("claims"), "{printed}");
        }
    }
}
