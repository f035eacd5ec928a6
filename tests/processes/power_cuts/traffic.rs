//! Clients that write until the node fails, and a record of the acknowledged writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use refrain::proto::v1::{
    BatchCheckRequest, Decision, SetOptInRequest, batch_check_item,
    decision_service_client::DecisionServiceClient,
    preference_service_client::PreferenceServiceClient, watch_response::Item,
    watch_service_client::WatchServiceClient,
};
use test_support::{
    Node, TEST_TIMEOUT,
    builders::{check_request, opt_in, request_id, watch_from},
    channel, retryable_opt_out,
};
use tokio::task::JoinSet;
use tonic::transport::Channel;

const CLIENTS: usize = 8;
/// Every nth opt-out is followed by an opt-in with evidence.
const OPT_INS: usize = 5;

#[derive(Debug, Clone)]
struct AcknowledgedWrite {
    address: String,
    decision: Decision,
    revision: u64,
    event_id: String,
}

/// The writes of one client.
#[derive(Default)]
pub struct Client {
    writes: Vec<AcknowledgedWrite>,
    /// The write that was in flight when the node failed: its email address, and the decision to
    /// expect if it was applied.
    in_doubt: Option<(String, Decision)>,
}

/// All writes acknowledged on one disk, across power cuts.
#[derive(Default, Clone)]
pub struct Acknowledged {
    runs: usize,
    /// The expected decision for each address.
    decisions: BTreeMap<String, Decision>,
    /// The event ID at each revision.
    events: BTreeMap<u64, String>,
    /// Writes with an unknown outcome. Maps each email address to the decision to expect if its
    /// write was applied.
    in_doubt: BTreeMap<String, Decision>,
    unsettled: usize,
    /// The revisions whose events were removed after an erasure.
    pub removed: Vec<u64>,
}

impl Acknowledged {
    /// Returns the number of times that the clients have been run so far. Each run uses a distinct
    /// set of email addresses.
    pub fn runs(&self) -> usize {
        self.runs
    }

    /// Merges the results of one traffic run.
    pub fn merge(&mut self, clients: Vec<Client>) {
        self.runs += 1;
        for client in clients {
            self.unsettled += client.writes.len();
            for write in client.writes {
                self.decisions.insert(write.address, write.decision);
                let other = self.events.insert(write.revision, write.event_id);
                assert_eq!(other, None, "two writes were assigned the same revision");
            }
            self.in_doubt.extend(client.in_doubt);
        }
    }

    /// Returns the number of writes acknowledged since the previous call.
    pub fn settle(&mut self) -> usize {
        std::mem::take(&mut self.unsettled)
    }
}

pub struct Traffic {
    clients: JoinSet<Client>,
    count: Arc<AtomicUsize>,
}

impl Traffic {
    /// Starts clients that write to `node` until a request fails.
    pub fn start(node: &Node, run: usize) -> Self {
        Self::with_clients(node, run, CLIENTS)
    }

    pub fn with_clients(node: &Node, run: usize, concurrency: usize) -> Self {
        let count = Arc::new(AtomicUsize::new(0));
        let mut clients = JoinSet::new();
        for client in 0..concurrency {
            let channel = channel(&node.client).unwrap();
            let name = format!("{run}-{client}");
            clients.spawn(write(channel, name, Arc::clone(&count)));
        }
        Self { clients, count }
    }

    /// Returns the number of writes acknowledged so far.
    pub fn acknowledged(&self) -> usize {
        self.count.load(Ordering::SeqCst)
    }

    /// Waits until every client has stopped on an error, and returns their results.
    pub async fn end(self) -> Vec<Client> {
        tokio::time::timeout(TEST_TIMEOUT, self.clients.join_all())
            .await
            .expect("every client should fail once the node is down")
    }
}

async fn write(channel: Channel, name: String, count: Arc<AtomicUsize>) -> Client {
    let mut preferences = PreferenceServiceClient::new(channel);
    let mut client = Client::default();
    for number in 0.. {
        let address = format!("{name}-{number}@example.com");
        let done = preferences.set_opt_out(retryable_opt_out(&address)).await;
        let Ok(done) = done.map(tonic::Response::into_inner) else {
            client.in_doubt = Some((address, Decision::Deny));
            break;
        };
        count.fetch_add(1, Ordering::SeqCst);
        client.writes.push(AcknowledgedWrite {
            address: address.clone(),
            decision: Decision::Deny,
            revision: done.revision,
            event_id: done.event_id,
        });
        if number % OPT_INS != 0 {
            continue;
        }
        let done = preferences.set_opt_in(retryable_opt_in(&address)).await;
        let Ok(done) = done.map(tonic::Response::into_inner) else {
            client.in_doubt = Some((address, Decision::Allow));
            break;
        };
        count.fetch_add(1, Ordering::SeqCst);
        client.writes.push(AcknowledgedWrite {
            address,
            decision: Decision::Allow,
            revision: done.revision,
            event_id: done.event_id,
        });
    }
    client
}

fn retryable_opt_in(address: &str) -> SetOptInRequest {
    SetOptInRequest { request_id: request_id(), ..opt_in(address, "analytics") }
}

/// Counts of writes whose outcome was unknown to the client.
pub struct InDoubtCounts {
    pub in_doubt: usize,
    pub in_doubt_applied: usize,
}

/// Verifies that `node` has lost no acknowledged write: each check must return the expected
/// decision, and each event must be at the expected revision. On failure, the error describes the
/// first lost write.
///
/// Also determines whether each write with an unknown outcome was applied, and records the result
/// in `known`.
pub async fn verify_acknowledged(
    node: &Node,
    known: &mut Acknowledged,
) -> Result<InDoubtCounts, String> {
    let addresses: Vec<String> = known.decisions.keys().cloned().collect();
    let responses = decisions(node, &addresses).await?;
    for (address, response) in addresses.iter().zip(responses) {
        let expected = known.decisions[address];
        if response != expected && known.in_doubt.get(address) != Some(&response) {
            return Err(format!(
                "{address}: {expected:?} was acknowledged, but the node returns {response:?}"
            ));
        }
    }
    let events = events(node, known.events.keys().last().copied(), &known.removed).await?;
    for (revision, id) in &known.events {
        if events.get(revision) != Some(id) {
            return Err(format!(
                "revision {revision}: event {id} was acknowledged, but the journal has {:?}",
                events.get(revision)
            ));
        }
    }
    let doubted = std::mem::take(&mut known.in_doubt);
    let addresses: Vec<String> = doubted.keys().cloned().collect();
    let responses = decisions(node, &addresses).await?;
    let mut applied = 0;
    for (address, response) in addresses.into_iter().zip(responses) {
        applied += usize::from(doubted[&address] == response);
        known.decisions.insert(address, response);
    }
    Ok(InDoubtCounts { in_doubt: doubted.len(), in_doubt_applied: applied })
}

/// Returns the node's decision for each address.
async fn decisions(node: &Node, addresses: &[String]) -> Result<Vec<Decision>, String> {
    let mut client = DecisionServiceClient::new(channel(&node.client).unwrap());
    let mut decisions = Vec::new();
    for chunk in addresses.chunks(1_000) {
        let item = |address: &String| check_request(address, "analytics");
        let items = chunk.iter().map(item).collect();
        let response = client.batch_check(BatchCheckRequest { items }).await;
        let response = response.map_err(|status| status.to_string())?.into_inner();
        for item in response.results {
            match item.result {
                Some(batch_check_item::Result::Ok(ok)) => decisions.push(ok.decision()),
                other => return Err(format!("a check failed: {other:?}")),
            }
        }
    }
    Ok(decisions)
}

/// Returns the event IDs for revisions 1 through `upto`. Fails if the events have gaps or are out
/// of order.
async fn events(
    node: &Node,
    upto: Option<u64>,
    removed: &[u64],
) -> Result<BTreeMap<u64, String>, String> {
    let mut events = BTreeMap::new();
    let Some(upto) = upto else {
        return Ok(events);
    };
    let request = watch_from(1);
    let mut watch = WatchServiceClient::new(channel(&node.client).unwrap());
    let watch_error = |status: tonic::Status| format!("the watch ended: {status}");
    let mut items = watch.watch(request).await.map_err(watch_error)?.into_inner();
    while (events.len() as u64) < upto {
        if removed.contains(&(events.len() as u64 + 1)) {
            events.insert(events.len() as u64 + 1, String::new());
            continue;
        }
        let next = tokio::time::timeout(TEST_TIMEOUT, items.message()).await;
        let next = next.map_err(|_| format!("no event after {} of {upto}", events.len()))?;
        let item = next.map_err(watch_error)?.ok_or("the watch ended")?.item;
        let Some(Item::Event(event)) = item else {
            continue;
        };
        if event.revision != events.len() as u64 + 1 {
            return Err(format!("revision {} comes after {}", event.revision, events.len()));
        }
        events.insert(event.revision, event.id);
    }
    Ok(events)
}
