//! Fail-closed checks that determine whether a person's data may be processed.

use prost::Message as _;
use refrain_proto::v1::{
    BatchCheckRequest, BatchCheckResponse, CheckRequest, CheckResponse, batch_check_item,
};

use super::{
    Client,
    call::Progress,
    combine::Combiner,
    decision::{Allowed, Denied, evaluate_item, evaluate_response, miscounted},
    encoded::EncodedCall,
    error::{Error, SideEffect},
};

impl Client {
    /// Checks whether a subject's data may be processed for a purpose.
    ///
    /// # Errors
    ///
    /// Returns `Denied` for every result other than ALLOW, including a DENY decision, a rejected
    /// request and a timeout.
    pub async fn check(&self, mut request: CheckRequest) -> Result<Allowed, Denied> {
        self.fill_defaults(&mut request);
        let (call, min_revision) = (EncodedCall::new(&request), request.min_revision);
        // A stamp can wait for the node's signing key, which would delay the whole batch.
        let combiner = self.0.combiner.as_ref().filter(|_| !request.want_stamp);
        drop(request);
        let active = combiner.map(Combiner::enter);
        let batched = match &active {
            Some(active) => active.combine(self, &call).await,
            None => Err(Progress::default()),
        };
        let response = match batched {
            Ok(response) => response,
            Err(progress) => {
                let (timeouts, mut response) = (self.0.settings.timeouts, CheckResponse::default());
                self.resume(progress, timeouts, SideEffect::Read, &call, &mut response).await?;
                response
            }
        };
        self.warn_once(&response.warnings);
        evaluate_response(response, min_revision)
    }

    /// Runs up to 1,000 checks, all evaluated at the same revision.
    ///
    /// The results are in request order. If the call itself fails, every result is a denial.
    pub async fn batch_check(&self, requests: Vec<CheckRequest>) -> Vec<Result<Allowed, Denied>> {
        let min_revisions: Vec<_> = requests.iter().map(|request| request.min_revision).collect();
        let error = match self.batch(requests).await {
            Ok(response) if response.results.len() == min_revisions.len() => {
                let items = response.results.into_iter().zip(min_revisions);
                return items.map(|(item, min)| evaluate_item(item, min)).collect();
            }
            Ok(_) => miscounted(),
            Err(error) => error,
        };
        vec![Err(error.into()); min_revisions.len()]
    }

    /// Runs a batch of checks and returns the raw response.
    #[doc(hidden)]
    pub async fn batch(&self, mut items: Vec<CheckRequest>) -> Result<BatchCheckResponse, Error> {
        let count = items.len();
        for item in &mut items {
            self.fill_defaults(item);
        }
        let message = BatchCheckRequest { items }.encode_to_vec();
        let mut response = BatchCheckResponse::default();
        response.results.reserve(count.min(crate::limits::MAX_BATCH_ITEMS));
        self.send_batch(message, &mut response).await?;
        for item in &response.results {
            if let Some(batch_check_item::Result::Ok(decided)) = &item.result {
                self.warn_once(&decided.warnings);
            }
        }
        Ok(response)
    }
}
