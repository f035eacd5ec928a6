//! `BatchWrite`: independent preference changes and links in one call.
//!
//! Each item runs the handler of its own call. They run concurrently, so they share log entries.
//! Items that opt in run first, so that an item that only opts out wins even through a link.

use std::{collections::HashSet, mem};

use futures::{FutureExt as _, future::join_all};
use refrain_auth::Permission;
use refrain_authority::Unavailable;
use refrain_domain::{IdentifierType, Namespace};
use refrain_proto::v1::{
    BatchWriteItem, BatchWriteRequest, BatchWriteResponse, BatchWriteResult,
    batch_write_result::Result as ItemResult,
};
use tokio::time::{Instant, timeout_at};

use crate::{
    Api, Call,
    convert::{self, Converted, Converter, RawIdentifiers, RawSubject},
    limits,
    status::{Failure, Input},
};

struct Item {
    index: usize,
    write: BatchWriteItem,
    converted: Converted,
    /// Whether an earlier item has one of its identifiers.
    is_duplicate: bool,
}

impl Item {
    fn opts_in(&self) -> bool {
        self.write.change.as_ref().is_some_and(|change| !change.opt_in.is_empty())
    }
}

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
        let (opt_ins, others): (Vec<_>, Vec<_>) =
            items.into_iter().partition(|item| item.opts_in() && !item.is_duplicate);
        let mut results = Vec::new();
        let mut first_call = call.clone();
        if !others.is_empty() {
            // Slow opt-ins must leave time for the opt-outs.
            let now = Instant::now();
            first_call.deadline.requested = Some(now + (call.deadline.step() - now) / 2);
        }
        for (items, call) in [(opt_ins, first_call), (others, call)] {
            let writes = items.into_iter().map(|item| {
                let index = item.index;
                self.write_item(call.clone(), &namespace, item).map(move |result| (index, result))
            });
            results.extend(join_all(writes).await);
        }
        results.sort_by_key(|(index, _)| *index);
        if let Some((_, Err(failure))) = results.first()
            && results.iter().all(|(_, result)| result.as_ref().is_err_and(concerns_whole_call))
        {
            return Err(failure.clone());
        }
        let results = results.into_iter().map(|(_, one)| BatchWriteResult {
            result: Some(one.unwrap_or_else(|failure| ItemResult::Error(failure.into()))),
        });
        Ok(BatchWriteResponse { results: results.collect() })
    }

    async fn write_item(
        &self,
        call: Call,
        namespace: &Namespace,
        item: Item,
    ) -> Result<ItemResult, Failure> {
        let Item { index, mut write, converted, is_duplicate } = item;
        let has_opt_outs = write.change.as_ref().is_some_and(|change| {
            !change.opt_out.is_empty() && ["", namespace.as_str()].contains(&&*change.namespace)
        });
        let rejection = complete(&mut write, namespace.as_str())
            .err()
            .or(is_duplicate.then_some(Input::BatchDuplicate));
        if !has_opt_outs && let Some(rejection) = rejection {
            return Err(rejection.into());
        }
        // The call itself has paid for the first item.
        if index > 0 {
            call.throttle_call().await?;
        }
        let slot = timeout_at(call.deadline.step(), self.0.batch_writes.acquire());
        let Ok(Ok(_slot)) = slot.await else {
            return Err(Unavailable::Overloaded.into());
        };
        let converted = Some(&converted);
        match (write.change, rejection) {
            (Some(mut change), Some(rejection)) => {
                let identifiers = &RawIdentifiers(mem::take(&mut change.identifiers));
                let permissions = &[Permission::OptOut, Permission::OptIn];
                let subject = RawSubject { namespace, identifiers, permissions, converted };
                Err(Box::pin(self.salvage_opt_outs(&call, &change, subject, rejection.into()))
                    .await)
            }
            (Some(change), None) => {
                let written = self.set_converted_preferences(call, change, converted);
                written.await.map(ItemResult::Change)
            }
            (None, _) => {
                let link = write.link.unwrap_or_default();
                self.link_converted_identifiers(call, link, converted).await.map(ItemResult::Link)
            }
        }
    }
}

fn concerns_whole_call(failure: &Failure) -> bool {
    match failure {
        Failure::Rejected(rejection) => rejection.reason() == "NAMESPACE_UNKNOWN",
        _ => matches!(failure, Failure::Unavailable(_)),
    }
}

/// Copies the namespace and the request ID into the item's change or link.
fn complete(item: &mut BatchWriteItem, namespace: &str) -> Result<(), Input> {
    let (own_namespace, request_id) = match (&mut item.change, &mut item.link) {
        (Some(change), None) => (&mut change.namespace, &mut change.request_id),
        (None, Some(link)) => (&mut link.namespace, &mut link.request_id),
        _ => return Err(Input::BatchItemInvalid),
    };
    if !request_id.is_empty() || !(own_namespace.is_empty() || own_namespace == namespace) {
        return Err(Input::BatchItemInvalid);
    }
    namespace.clone_into(own_namespace);
    *request_id = mem::take(&mut item.request_id);
    Ok(())
}

/// Derives the tokens of each item, and finds those that share one with an earlier item. The
/// handler of an item reports its invalid identifiers.
fn convert_all(converter: &Converter<'_>, items: Vec<BatchWriteItem>) -> Vec<Item> {
    let mut named = HashSet::new();
    let convert = |(index, write): (usize, BatchWriteItem)| {
        let (tokens, mut stored) = converter.convert(match (&write.change, &write.link) {
            (Some(change), _) => &change.identifiers,
            (None, Some(link)) => &link.identifiers,
            (None, None) => &[],
        });
        stored.retain(|one| one.identifier_type != IdentifierType::PLACEHOLDER);
        let is_duplicate = stored.iter().any(|one| named.contains(&one.token));
        named.extend(stored.iter().map(|one| one.token));
        Item { index, write, converted: tokens, is_duplicate }
    };
    items.into_iter().enumerate().map(convert).collect()
}
