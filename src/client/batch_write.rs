//! Batches of preference changes and links.

use futures::future::join_all;
use refrain_proto::v1::{self, batch_write_result::Result as ItemResult};

use super::{
    Client,
    error::{Error, Outcome, SideEffect},
};

/// The response to one item of [`Client::batch_write`].
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "most values are the large variant")]
pub enum Written {
    /// The response to a `change`.
    Change(v1::SetPreferencesResponse),
    /// The response to a `link`.
    Link(v1::LinkIdentifiersResponse),
}

impl Client {
    /// Records up to 1,000 independent changes and links, and returns the result of each, in order.
    ///
    /// A rejected item affects no other. Items that share an identifier are applied in order. If an
    /// opt-in that reverses an earlier item fails with `BATCH_DUPLICATE`, send it again with a new
    /// request ID. The client's retries are idempotent, as for [`Client::opt_out`]. To retry after
    /// an error yourself, set each item's `request_id`.
    pub async fn batch_write(
        &self,
        mut items: Vec<v1::BatchWriteItem>,
    ) -> Result<Vec<Result<Written, Error>>, Error> {
        if items.is_empty() {
            return Ok(Vec::new());
        }
        for item in &mut items {
            self.set_request_id(&mut item.request_id);
            if let Some(change) = &mut item.change {
                self.set_service(&mut change.service, &mut change.schema_version);
            }
        }
        let mut request = v1::BatchWriteRequest { namespace: String::new(), items };
        self.set_namespace(&mut request.namespace);
        // After an attempt with an unknown outcome, no item is certain to have had no effect.
        let mut sent = self.call(SideEffect::NonIdempotentWrite, request.clone()).await;
        let is_retry = matches!(&sent, Err(error) if error.is_temporary() && error.outcome() == Outcome::Unknown);
        if is_retry {
            sent = self.call(SideEffect::Write, request.clone()).await;
        }
        let mark = |error: Error| if is_retry { error.with_unknown_outcome() } else { error };
        let results = self.finish_batch(request.items, sent.map_err(mark)?.results).await?;
        Ok(results.into_iter().map(|one| one.map_err(mark)).collect())
    }

    /// Converts the results of a batch, and retries the items that failed temporarily.
    async fn finish_batch(
        &self,
        items: Vec<v1::BatchWriteItem>,
        results: Vec<v1::BatchWriteResult>,
    ) -> Result<Vec<Result<Written, Error>>, Error> {
        let incomplete = || Error::invalid_response(Outcome::Unknown, "an item has no result");
        if items.len() != results.len() {
            return Err(incomplete());
        }
        let convert = |result: v1::BatchWriteResult| match result.result.ok_or_else(incomplete)? {
            ItemResult::Change(response) => {
                self.warn_once(&response.warnings);
                self.observe_write_time(response.received_at.as_ref());
                Ok(Written::Change(response))
            }
            ItemResult::Link(response) => {
                self.warn_once(&response.warnings);
                Ok(Written::Link(response))
            }
            ItemResult::Error(error) => Err(Error::from_write(error)),
        };
        let mut results: Vec<_> = results.into_iter().map(convert).collect();
        let mut retries = Vec::new();
        for (item, result) in items.into_iter().zip(&mut results) {
            let outcome = match result {
                Err(error) if error.is_temporary() => error.outcome(),
                Ok(_) | Err(_) => continue,
            };
            retries.push(Box::pin(async move {
                *result = self.write_item(item).await.map_err(|last| match outcome {
                    Outcome::Unknown => last.with_unknown_outcome(),
                    Outcome::NotApplied => last,
                });
            }));
        }
        join_all(retries).await;
        Ok(results)
    }

    /// Sends one item of [`Client::batch_write`] as its own call.
    pub async fn write_item(&self, item: v1::BatchWriteItem) -> Result<Written, Error> {
        let v1::BatchWriteItem { request_id, change, link } = item;
        match (change, link) {
            (Some(change), None) if change.request_id.is_empty() => {
                let request = v1::SetPreferencesRequest { request_id, ..change };
                self.set_preferences(request).await.map(Written::Change)
            }
            (None, Some(link)) if link.request_id.is_empty() => {
                let request = v1::LinkIdentifiersRequest { request_id, ..link };
                self.link_identifiers(request).await.map(Written::Link)
            }
            _ => Err(Error::invalid_setting(
                "an item needs either `change` or `link`, and only the item has a `request_id`",
            )),
        }
    }
}
