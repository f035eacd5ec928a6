//! Writes the rows of a load in batches.

use std::{
    collections::{HashSet, VecDeque},
    hash::{BuildHasher as _, RandomState},
};

use futures::future::BoxFuture;
use refrain_client::{Client, Error, Written};
use refrain_proto::v1::{BatchWriteItem, Identifier, identifier::Form};
use tokio::{sync::watch, time::Instant};

use crate::rate_limit::{RATE_LIMIT_TIMEOUT, wait_for_retry};

/// The number of rows in a batch. A node splits a larger one, so that would save little.
pub const BATCH_ROWS: usize = 100;

/// The number of batches in flight. A node works on four of a principal's batches at a time.
pub const CONCURRENT_BATCHES: usize = 4;

/// Keeps the order of concurrent batches that share an identifier, so that a later row wins.
#[derive(Default)]
pub struct BatchOrder {
    hasher: RandomState,
    /// The hashed identifiers of each batch in flight, and a channel that closes when it is done.
    recent: VecDeque<(HashSet<u64>, watch::Receiver<()>)>,
}

impl BatchOrder {
    /// Adds a batch, and waits for its turn. The caller must keep the result until it is done.
    pub fn enter<'a>(
        &mut self,
        identifiers: impl Iterator<Item = &'a Identifier>,
    ) -> BoxFuture<'static, watch::Sender<()>> {
        let hash = |one: &Identifier| match &one.form {
            // The spellings of a number differ in their separators and prefixes.
            Some(Form::Value(value)) if one.r#type == "phone" => {
                let digits = value.bytes().rev().filter(u8::is_ascii_digit);
                self.hasher.hash_one(digits.take(7).collect::<Vec<_>>())
            }
            Some(Form::Value(value)) => self.hasher.hash_one(value.trim().to_lowercase()),
            other => self.hasher.hash_one(other),
        };
        let own: HashSet<_> = identifiers.map(hash).collect();
        let earlier = self.recent.iter().filter(|(other, _)| !own.is_disjoint(other));
        let earlier: Vec<_> = earlier.map(|(_, done)| done.clone()).collect();
        let (sender, done) = watch::channel(());
        self.recent.push_front((own, done));
        self.recent.truncate(CONCURRENT_BATCHES);
        Box::pin(async move {
            for mut done in earlier {
                while done.changed().await.is_ok() {}
            }
            sender
        })
    }
}

/// Writes one item for each row, and returns their results. Sends an item again if it has to wait
/// for the principal's rate limit.
pub async fn write_batch<T>(
    client: &Client,
    rows: &[T],
    item: impl Fn(&T) -> BatchWriteItem,
) -> Vec<Result<Written, Error>> {
    let send = |items: Vec<_>| async move {
        let count = items.len();
        client.batch_write(items).await.unwrap_or_else(|error| vec![Err(error); count])
    };
    let mut deadline = Instant::now() + RATE_LIMIT_TIMEOUT;
    let mut results = send(rows.iter().map(&item).collect()).await;
    loop {
        let errors =
            results.iter().enumerate().filter_map(|(at, one)| Some((at, one.as_ref().err()?)));
        let (again, errors): (Vec<_>, Vec<_>) =
            errors.filter(|(_, error)| error.reason() == "PRINCIPAL_LIMIT").unzip();
        match errors.first() {
            Some(&error) if wait_for_retry(error.clone(), deadline).await.is_ok() => {}
            Some(_) | None => return results,
        }
        let retried = send(again.iter().map(|at| item(&rows[*at])).collect()).await;
        if retried.iter().any(Result::is_ok) {
            deadline = Instant::now() + RATE_LIMIT_TIMEOUT;
        }
        again.into_iter().zip(retried).for_each(|(at, result)| results[at] = result);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn batch_waits_only_for_those_that_share_an_identifier() {
        let mut order = BatchOrder::default();
        let mut enter = |value: &str| {
            let form = Some(Form::Value(value.to_owned()));
            order.enter([&Identifier { r#type: "email".to_owned(), form }].into_iter())
        };
        let first = enter("ada@example.com").await;
        let mut repeated = enter("Ada@example.com");
        assert!(enter("bob@example.com").now_or_never().is_some());
        assert!((&mut repeated).now_or_never().is_none());
        drop(first);
        repeated.await;
    }
}
