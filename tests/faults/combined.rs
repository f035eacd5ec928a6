//! Overlapping checks through the Rust client with `combine_checks`.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use refrain::client::{Cause, Client};
use test_support::{
    invariants::history::{CallTiming, Node, Outcome},
    workload::{
        calls,
        requests::{self, CheckQuery},
    },
};
use tokio::time::{Instant, sleep};

use crate::{
    clients::subject,
    record::{Phase, SharedRecord},
};

const DEADLINE: Duration = Duration::from_millis(800);
/// Start times of a round's checks. The later ones begin while a batch is in flight.
const START_MS: [u64; 7] = [0, 0, 0, 1, 1, 3, 3];

/// Checks until the fault phase ends, and returns how many checks were decided in batches.
pub async fn run(id: usize, record: SharedRecord, seed: u64) -> u64 {
    let mut random = StdRng::seed_from_u64(seed ^ ((id as u64 + 1) << 32));
    // Each client has one endpoint, because the history attributes each call to a node.
    let mut clients = BTreeMap::new();
    while record.lock().phase == Phase::Faults {
        sleep(Duration::from_millis(random.random_range(20..120))).await;
        let (node, address, generation) = {
            let record = record.lock();
            let node = random.random_range(0..record.addresses.len());
            (node, record.addresses[node].clone(), record.generation)
        };
        let Some(address) = address else { continue };
        let client = &*clients.entry(address).or_insert_with_key(|address| {
            let builder = Client::builder().endpoint(address).deadline(DEADLINE);
            builder.attempts_max(2).combine_checks(true).build().unwrap()
        });
        let record = &record;
        let checks = START_MS.map(|start| {
            let query = requests::random_check(&mut random, |number| subject(generation, number));
            async move {
                sleep(Duration::from_millis(start)).await;
                check(id, node, client, record, query).await;
            }
        });
        join_all(checks).await;
    }
    clients.values().map(Client::combined_checks).sum()
}

async fn check(id: usize, node: Node, client: &Client, record: &SharedRecord, query: CheckQuery) {
    let begun = record.lock().begin(id, node, requests::check(&query));
    let start = Instant::now();
    let result = client.check(calls::subjects_check(&query.0, &query.1)).await;
    let decided = |allow, revision| (Outcome::Decided { allow, revision }, true);
    let (outcome, by_node) = match result.map_err(|denied| denied.cause) {
        Ok(allowed) => decided(true, allowed.answer().revision),
        Err(Cause::Decided(response)) => decided(false, response.revision),
        Err(Cause::Unanswered(error)) => {
            record.lock().count_error(error.reason().to_owned());
            (Outcome::Failed, error.metadata().contains_key("outcome"))
        }
    };
    let timing = CallTiming { elapsed: start.elapsed(), deadline: DEADLINE, by_node };
    record.lock().end(begun, outcome, timing);
}
