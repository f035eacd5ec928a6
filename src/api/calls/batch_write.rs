//! `BatchWrite`: independent preference changes and links in one call.
//!
//! Each item runs the handler of its own call. They run concurrently, so they share log entries.

use std::{collections::HashSet, slice};

use futures::future::join_all;
use refrain_auth::Permission;
use refrain_authority::Unavailable;
use refrain_domain::{IdentifierType, Token};
use refrain_proto::v1::{
    BatchWriteItem, BatchWriteRequest, BatchWriteResponse, BatchWriteResult,
    batch_write_result::Result as ItemResult,
};
use tokio::time::timeout_at;

use crate::{
    Api, Call,
    convert::{self, Converter},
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
        let converter = self.write_converter(&namespace, call.deadline.step()).await?;
        let mut named = HashSet::new();
        let writes = request.items.into_iter().enumerate().map(|(index, item)| {
            let tokens = tokens(&converter, &item);
            let is_duplicate = tokens.iter().any(|token| named.contains(token));
            named.extend(tokens);
            let (call, namespace) = (call.clone(), namespace.as_str());
            async move {
                if is_duplicate {
                    return Err(Input::BatchDuplicate.into());
                }
                // The call itself has paid for the first item.
                if index > 0 {
                    call.throttle_call().await?;
                }
                let slot = timeout_at(call.deadline.step(), self.0.batch_writes.acquire());
                let Ok(Ok(_slot)) = slot.await else {
                    return Err(Unavailable::Overloaded.into());
                };
                self.write_item(call, namespace, item).await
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
            return self.set_preferences(call, change).await.map(ItemResult::Change);
        }
        self.link_identifiers(call, item.link.unwrap_or_default()).await.map(ItemResult::Link)
    }
}

/// Returns the tokens that an item may write to. Its handler reports the invalid identifiers.
fn tokens(converter: &Converter<'_>, item: &BatchWriteItem) -> Vec<Token> {
    let changed = item.change.iter().flat_map(|change| &change.identifiers);
    changed
        .chain(item.link.iter().flat_map(|link| &link.identifiers))
        .take(limits::MAX_IDENTIFIERS)
        .filter_map(|identifier| converter.write_tokens(slice::from_ref(identifier)).ok())
        .flatten()
        .filter(|subject| subject.identifier_type != IdentifierType::PLACEHOLDER)
        .map(|subject| subject.token)
        .collect()
}
