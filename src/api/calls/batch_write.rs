//! `BatchWrite`: independent preference changes and links in one call.
//!
//! Each item runs the handler of its own call. They run concurrently, so they share log entries.

use std::collections::HashSet;

use futures::future::join_all;
use refrain_auth::Permission;
use refrain_authority::Unavailable;
use refrain_domain::IdentifierType;
use refrain_proto::v1::{
    BatchWriteItem, BatchWriteRequest, BatchWriteResponse, BatchWriteResult,
    batch_write_result::Result as ItemResult,
};
use tokio::time::timeout_at;

use crate::{
    Api, Call,
    convert::{self, Converted, Converter},
    limits,
    status::{Failure, Input},
};

impl Api {
    pub async fn batch_write(
        &self,
        call: Call,
        request: BatchWriteRequest,
    ) -> Result<BatchWriteResponse, Failure> {
        if !(1..=limits::MAX_BATCH_WRITES).contains(&request.items.len()) {
            return Err(Input::BatchSizeInvalid.into());
        }
        let namespace = convert::namespace(&request.namespace)?;
        call.caller.authorize_namespace(&[Permission::OptOut, Permission::OptIn], &namespace)?;
        // An error of the whole call makes clients and load balancers try another node.
        self.authority().ensure_not_cut_off()?;
        let settings = self.write_converter(&namespace, call.deadline.step()).await?.settings;
        // Normalizing and hashing a full batch would occupy the runtime for several milliseconds.
        let api = self.clone();
        let converted = async move { convert_all(&api.converter(settings), request.items) };
        let offload = self.0.batches.of(call.caller.principal().as_str());
        let items = offload.run(converted).await.map_err(|_| Failure::Panicked)?;
        let writes = items.into_iter().enumerate().map(|(index, item)| {
            let (call, namespace) = (call.clone(), namespace.as_str());
            async move {
                let (item, converted) = item?;
                // The call itself has paid for the first item.
                if index > 0 {
                    call.throttle_call().await?;
                }
                let slot = timeout_at(call.deadline.step(), self.0.batch_writes.acquire());
                let Ok(Ok(_slot)) = slot.await else {
                    return Err(Unavailable::Overloaded.into());
                };
                self.write_item(call, namespace, item, &converted).await
            }
        });
        let results = join_all(writes).await;
        let is_unavailable = |one: &Result<_, _>| matches!(one, Err(Failure::Unavailable(_)));
        if let Some(Err(failure)) = results.first()
            && results.iter().all(is_unavailable)
        {
            return Err(failure.clone());
        }
        let results = results.into_iter().map(|one| BatchWriteResult {
            result: Some(one.unwrap_or_else(|failure| ItemResult::Error(failure.into()))),
        });
        Ok(BatchWriteResponse { results: results.collect() })
    }

    async fn write_item(
        &self,
        call: Call,
        namespace: &str,
        mut item: BatchWriteItem,
        converted: &Converted,
    ) -> Result<ItemResult, Failure> {
        let (own_namespace, request_id) = match (&mut item.change, &mut item.link) {
            (Some(change), None) => (&mut change.namespace, &mut change.request_id),
            (None, Some(link)) => (&mut link.namespace, &mut link.request_id),
            _ => return Err(Input::BatchItemInvalid.into()),
        };
        if !request_id.is_empty() || !(own_namespace.is_empty() || own_namespace == namespace) {
            return Err(Input::BatchItemInvalid.into());
        }
        namespace.clone_into(own_namespace);
        *request_id = item.request_id;
        if let Some(change) = item.change {
            let written = self.set_converted_preferences(call, change, Some(converted));
            return written.await.map(ItemResult::Change);
        }
        let link = item.link.unwrap_or_default();
        self.link_converted_identifiers(call, link, Some(converted)).await.map(ItemResult::Link)
    }
}

/// Derives the tokens of each item, and rejects those that share one with an earlier item. The
/// handler of an item reports its invalid identifiers.
fn convert_all(
    converter: &Converter<'_>,
    items: Vec<BatchWriteItem>,
) -> Vec<Result<(BatchWriteItem, Converted), Input>> {
    let mut named = HashSet::new();
    let convert = |item: BatchWriteItem| {
        let (subject, mut stored) = converter.convert(match (&item.change, &item.link) {
            (Some(change), _) => &change.identifiers,
            (None, Some(link)) => &link.identifiers,
            (None, None) => &[],
        });
        stored.retain(|one| one.identifier_type != IdentifierType::PLACEHOLDER);
        let is_duplicate = stored.iter().any(|one| named.contains(&one.token));
        named.extend(stored.iter().map(|one| one.token));
        if is_duplicate { Err(Input::BatchDuplicate) } else { Ok((item, subject)) }
    };
    items.into_iter().map(convert).collect()
}
