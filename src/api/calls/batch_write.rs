//! `BatchWrite`: independent preference changes and links in one call.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex, Weak},
};

use prost::Message as _;
use refrain_auth::Permission;
use refrain_authority::{Unavailable, own_deadline};
use refrain_base::{Pacer, ignore_poison};
use refrain_domain::{Namespace, Principal};
use refrain_proto::v1::{
    BatchWriteItem, BatchWriteRequest, BatchWriteResponse, BatchWriteResult,
    batch_write_result::Result as ItemResult,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until, timeout_at},
};
use zeroize::Zeroizing;

use super::batch_order::{Turn, schedule};
use super::rows::{Request, Row};
use crate::{
    Api, Call,
    convert::{self, Converter},
    limits,
    status::{Failure, Input},
};

/// The items in progress, by principal, so that no load holds up another principal's batch.
#[derive(Default)]
pub struct BatchSlots(Mutex<BTreeMap<Principal, Weak<Semaphore>>>);

impl BatchSlots {
    fn of(&self, principal: &Principal) -> Arc<Semaphore> {
        let mut all = ignore_poison(self.0.lock());
        all.get(principal).and_then(Weak::upgrade).unwrap_or_else(|| {
            let slots = Arc::new(Semaphore::new(limits::MAX_CONCURRENT_BATCH_WRITES));
            all.retain(|_, slots| slots.strong_count() > 0);
            all.insert(principal.clone(), Arc::downgrade(&slots));
            slots
        })
    }

    /// Waits for a batch's turn. Meanwhile, the batch is kept encoded, which takes a twentieth of
    /// the memory.
    async fn admit(
        &self,
        call: &Call,
        request: BatchWriteRequest,
    ) -> Result<(BatchWriteRequest, OwnedSemaphorePermit), Failure> {
        let slots = self.of(call.caller.principal());
        // The log entries of a large batch are committed in turn.
        let count = request.items.len().min(limits::MAX_CONCURRENT_BATCH_WRITES / 4);
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        if let Ok(permit) = Arc::clone(&slots).try_acquire_many_owned(count) {
            return Ok((request, permit));
        }
        let encoded = Zeroizing::new(request.encode_to_vec());
        drop(request);
        let Ok(Ok(permit)) =
            timeout_at(call.deadline.step(), slots.acquire_many_owned(count)).await
        else {
            return Err(Unavailable::Overloaded.into());
        };
        Ok((BatchWriteRequest::decode(&encoded[..]).map_err(|_| Failure::Panicked)?, permit))
    }
}

impl Api {
    pub async fn batch_write(
        &self,
        mut call: Call,
        request: BatchWriteRequest,
    ) -> Result<BatchWriteResponse, Failure> {
        if !(1..=limits::MAX_BATCH_WRITES).contains(&request.items.len()) {
            return Err(Input::BatchSizeInvalid.into());
        }
        let namespace = convert::namespace(&request.namespace)?;
        call.caller.authorize_namespace(&[Permission::OptOut, Permission::OptIn], &namespace)?;
        // An error of the whole call makes clients and load balancers try another node.
        self.authority().ensure_not_cut_off()?;
        let (request, _permit) = self.0.batch_writes.admit(&call, request).await?;
        // All items share one deadline, even if the caller has set none.
        call.deadline.requested = Some(call.deadline.step());
        let offload = self.0.batches.of(call.caller.principal().as_str());
        let api = self.clone();
        let written = async move { api.write_items(&call, &namespace, request.items).await };
        offload.run(written).await.map_err(|_| Failure::Panicked)?
    }

    async fn write_items(
        &self,
        call: &Call,
        namespace: &Namespace,
        items: Vec<BatchWriteItem>,
    ) -> Result<BatchWriteResponse, Failure> {
        let deadline = call.deadline.step();
        let converter = self.write_converter(namespace, deadline).await?;
        let count = items.len();
        let (mut ready_at, max_ready_at) = (Instant::now(), own_deadline(deadline, count));
        let (mut parsed, mut pacer) = (Vec::with_capacity(count), Pacer::start());
        for item in items {
            parsed.push(parse_item(item, &converter));
            pacer.pace().await;
        }
        // The call itself has paid for the first item.
        if let Some(rate_limiter) = call.rate_limiter() {
            for row in parsed.iter_mut().skip(1).filter(|row| row.result.is_none()) {
                match rate_limiter.call(max_ready_at) {
                    Ok(at) => ready_at = at,
                    Err(exceeded) => row.result = Some(Err(exceeded.into())),
                }
            }
        }
        let turns = schedule(&mut parsed, &converter, self.authority().time_for_ids()).await;
        let mut rows: BTreeMap<Turn, Vec<Row>> = BTreeMap::new();
        if turns.iter().all(|turn| *turn == turns[0]) {
            rows.insert(turns[0], parsed);
        } else {
            turns
                .iter()
                .zip(parsed)
                .for_each(|(turn, row)| rows.entry(*turn).or_default().push(row));
        }
        if ready_at > Instant::now() {
            sleep_until(ready_at).await;
        }
        let early_deadline = own_deadline(deadline, rows.len());
        for (turn, rows) in &mut rows {
            let deadline = if turn.is_early() { early_deadline } else { deadline };
            self.write_rows(call, &converter, rows, deadline).await;
        }
        let mut results = rows.values().flatten().map(|row| row.result.as_ref()?.as_ref().err());
        if let Some(Some(first)) = results.clone().next()
            && results.all(|failure| failure.is_some_and(concerns_whole_call))
        {
            return Err(first.clone());
        }
        let mut rows: BTreeMap<_, _> =
            rows.into_iter().map(|(turn, rows)| (turn, rows.into_iter())).collect();
        let mut results = Vec::with_capacity(count);
        for row in turns.iter().filter_map(|turn| rows.get_mut(turn)?.next()) {
            let result =
                row.into_result().unwrap_or_else(|failure| ItemResult::Error(failure.into()));
            results.push(BatchWriteResult { result: Some(result) });
        }
        Ok(BatchWriteResponse { results })
    }
}

fn concerns_whole_call(failure: &Failure) -> bool {
    match failure {
        Failure::Rejected(rejection) => rejection.reason() == "NAMESPACE_UNKNOWN",
        _ => matches!(failure, Failure::Unavailable(_)),
    }
}

/// Derives an item's tokens. Rejects a malformed item, except for its opt-outs.
fn parse_item(item: BatchWriteItem, converter: &Converter<'_>) -> Row {
    let BatchWriteItem { request_id, change, link } = item;
    let has_one_request = change.is_some() != link.is_some();
    let mut row = Row::new(match change {
        Some(change) => Request::Change(change),
        None => Request::Link(link.unwrap_or_default()),
    });
    let (own_namespace, own_id) = match &mut row.request {
        Request::Change(change) => (&change.namespace, &mut change.request_id),
        Request::Link(link) => (&link.namespace, &mut link.request_id),
    };
    let is_here = ["", converter.settings.namespace.as_str()].contains(&own_namespace.as_str());
    let has_own_id = !mem::replace(own_id, request_id).is_empty();
    row.tokens = Some(converter.lasting_tokens(&row.identifiers.0));
    if !is_here {
        row.result = Some(Err(Input::BatchItemInvalid.into()));
    } else if has_own_id || !has_one_request {
        row.fail(Input::BatchItemInvalid.into());
    }
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_principal_has_its_own_slots_while_it_uses_them() {
        let all = BatchSlots::default();
        let [loader, shop] = ["loader", "shop"].map(|name| Principal::parse(name).unwrap());
        let count = u32::try_from(limits::MAX_CONCURRENT_BATCH_WRITES).unwrap();
        let load = all.of(&loader).try_acquire_many_owned(count).unwrap();
        assert!(all.of(&loader).try_acquire().is_err());
        assert!(all.of(&shop).try_acquire().is_ok());
        drop(load);
        all.of(&shop);
        assert!(!all.0.lock().unwrap().contains_key(&loader));
    }
}
