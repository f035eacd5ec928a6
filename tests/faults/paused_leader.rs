//! Checks that a paused leader does not serve stale ALLOW decisions on existing streams after it
//! resumes.
//!
//! Requests sent during the pause wait in the old leader's socket buffers. When the old leader
//! resumes, it may read these requests before it discovers that a new leader was elected. In
//! alternate rounds, the test forces this order by delaying messages from the peers.

use std::time::{Duration, Instant};

use refrain::proto::v1::{
    CheckStreamRequest, CheckStreamResponse, Decision, WatchRequest, WatchResponse,
    check_stream_response::Result as Checked, decision_service_client::DecisionServiceClient,
    preference_service_client::PreferenceServiceClient, watch_response::Item,
    watch_service_client::WatchServiceClient,
};
use rustix::process::Signal;
use test_support::{
    Node, TEST_TIMEOUT,
    builders::{check_request, stream_request},
    channel, check, eventually, retryable_opt_out,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Streaming, transport::Channel};

use crate::SERIAL;
use crate::harness::Harness;
use crate::links::{LinkState, Links};
use crate::nemesis::ELECTION_TIMEOUT;
use crate::record::SharedRecord;

/// Duration of the pause in each round, in election timeouts.
const PAUSES: [f64; 8] = [0.5, 1.0, 2.0, 3.0, 3.5, 4.0, 5.0, 10.0];
/// Threshold for long pauses, in election timeouts. If the planned pause is at least this long, the
/// old leader stays paused until a new leader has committed the opt-out.
const FAILOVER_THRESHOLD: f64 = 4.0;
/// Extra delay for peer messages after the leader resumes, applied in every other round.
const PEER_DELAY: Duration = Duration::from_millis(100);
/// Number of checks queued in the socket buffer at a time.
const BATCH_SIZE: usize = 64;
/// Number of unary checks sent on the same connection as the stream.
const UNARY_CHECKS: usize = 8;
/// Timeout for one write attempt, which may be forwarded to the paused leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(300);

/// Streams opened to the leader before it is paused.
struct LeaderStreams {
    client: DecisionServiceClient<Channel>,
    submit: mpsc::Sender<CheckStreamRequest>,
    responses: Streaming<CheckStreamResponse>,
    feed: Streaming<WatchResponse>,
}

impl LeaderStreams {
    /// Opens the check and watch streams, and asserts that an initial check is allowed.
    async fn open(node: &Node, person: &str) -> Self {
        let channel = channel(&node.client).unwrap();
        let (submit, receiver) = mpsc::channel(BATCH_SIZE * 4);
        let mut client = DecisionServiceClient::new(channel.clone());
        let opened = client.check_stream(ReceiverStream::new(receiver));
        let watch = WatchRequest { heartbeat_interval_ms: 100, ..WatchRequest::default() };
        let feed = WatchServiceClient::new(channel).watch(watch).await;
        let mut streams = Self {
            responses: opened.await.unwrap().into_inner(),
            feed: feed.unwrap().into_inner(),
            client,
            submit,
        };
        streams.submit(person, "first", 1).await;
        let first = streams.responses.message().await.unwrap().unwrap();
        assert!(allows(first.result.as_ref()), "expected ALLOW before the opt-out: {first:?}");
        streams
    }

    async fn submit(&self, person: &str, when: &str, times: usize) {
        for _ in 0..times {
            let check_request = stream_request(when, check_request(person, "analytics"));
            self.submit.send(check_request).await.unwrap();
        }
    }

    /// Asserts that none of the checks sent after the opt-out returns ALLOW. Returns the number of
    /// responses to those checks.
    async fn assert_no_allow(&mut self, paused_for: Duration) -> usize {
        let mut late = 0;
        while late < BATCH_SIZE {
            let response = timeout(TEST_TIMEOUT, self.responses.message()).await;
            let response = response.expect("the stream should respond or end in time");
            let Ok(Some(response)) = response else { break };
            if response.correlation_id != "late" {
                continue;
            }
            late += 1;
            assert!(
                !allows(response.result.as_ref()),
                "a leader that was paused for {paused_for:?} returned ALLOW after an acknowledged \
                 opt-out: {response:?}"
            );
        }
        late
    }

    /// Reads the watch stream until the event at `revision` arrives. Asserts that every event or
    /// heartbeat before it has a lower revision.
    async fn expect_event(&mut self, revision: u64) {
        loop {
            let item = timeout(TEST_TIMEOUT, self.feed.message()).await;
            let item = item.expect("the watch should deliver an item in time").unwrap().unwrap();
            match item.item {
                Some(Item::Event(event)) if event.revision == revision => return,
                Some(Item::Event(event)) => assert!(event.revision < revision, "{event:?}"),
                Some(Item::Heartbeat(beat)) => assert!(
                    beat.revision < revision,
                    "the watch sent a heartbeat for revision {} before the event at revision \
                     {revision}",
                    beat.revision
                ),
                other => panic!("{other:?}"),
            }
        }
    }
}

fn allows(result: Option<&Checked>) -> bool {
    matches!(result, Some(Checked::Ok(response)) if response.decision() == Decision::Allow)
}

/// Retries an opt-out across `addresses` until it is acknowledged, and returns its revision.
async fn opt_out_with_retries(addresses: Vec<String>, person: String) -> u64 {
    let change = retryable_opt_out(&person);
    let began = Instant::now();
    for address in addresses.iter().cycle() {
        let mut client = PreferenceServiceClient::new(channel(address).unwrap());
        if let Ok(Ok(done)) = timeout(ATTEMPT_TIMEOUT, client.set_opt_out(change.clone())).await {
            return done.into_inner().revision;
        }
        assert!(began.elapsed() < TEST_TIMEOUT, "no node accepted the opt-out");
        sleep(Duration::from_millis(20)).await;
    }
    unreachable!("the address list is not empty")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_leader_never_allows_on_open_stream() {
    let _serial = SERIAL.lock().await;
    let dir = tempfile::tempdir().unwrap();
    let links = Links::with_proxies(3);
    let harness = Harness::start(dir.path().to_owned(), links, 3, SharedRecord::new(3)).await;
    let (mut overtaken, mut late) = (0, 0);
    for (round, pause) in PAUSES.iter().enumerate() {
        let person = format!("round{round}@example.com");
        let leader = harness.leader().await;
        let node = harness.node(leader);
        let mut others = harness.members();
        others.retain(|member| *member != leader);
        let addresses = others.iter().map(|member| harness.node(*member).client.clone());
        let addresses = addresses.collect();
        let mut streams = LeaderStreams::open(node, &person).await;

        let paused_for = ELECTION_TIMEOUT.mul_f64(*pause);
        if round % 2 == 1 {
            let inward = others.iter().map(|member| (*member, leader, LinkState::Blackholed));
            harness.links.set(inward);
        }
        harness.signal(leader, Signal::STOP);
        let stopped = Instant::now();
        // These checks are concurrent with the opt-out, so either decision is valid.
        streams.submit(&person, "early", BATCH_SIZE).await;
        let change = opt_out_with_retries(addresses, person.clone());
        tokio::pin!(change);
        let waits = if *pause < FAILOVER_THRESHOLD { paused_for } else { TEST_TIMEOUT };
        let mut revision = timeout(waits, &mut change).await.ok();
        let mut unary = JoinSet::new();
        let overtook = revision.is_some();
        if overtook {
            overtaken += 1;
            streams.submit(&person, "late", BATCH_SIZE).await;
            for _ in 0..UNARY_CHECKS {
                let mut client = streams.client.clone();
                let check_request = check_request(&person, "analytics");
                unary.spawn(async move { client.check(check_request).await });
            }
            sleep(paused_for.saturating_sub(stopped.elapsed())).await;
        }
        harness.signal(leader, Signal::CONT);
        sleep(PEER_DELAY).await;
        harness.links.open();
        if revision.is_none() {
            revision = Some(change.await);
            streams.submit(&person, "late", BATCH_SIZE).await;
        }
        let answered = streams.assert_no_allow(paused_for).await;
        late += if overtook { answered } else { 0 };
        while let Some(response) = unary.join_next().await {
            if let Ok(response) = response.unwrap() {
                let decision = response.get_ref().decision();
                assert_eq!(decision, Decision::Deny, "{response:?}");
            }
        }
        streams.expect_event(revision.unwrap()).await;
        let now = eventually("the old leader serves requests again", || async {
            check(&node.client, &person).await.ok()
        });
        assert_eq!(now.await, Decision::Deny);
    }
    let sure = PAUSES.iter().filter(|pause| **pause >= FAILOVER_THRESHOLD).count();
    assert!(overtaken >= sure, "the leader was replaced during only {overtaken} pauses");
    assert!(
        late >= BATCH_SIZE * sure,
        "deposed leaders sent only {late} responses on their existing streams"
    );
    eprintln!(
        "the leader was replaced {overtaken} times; {late} responses arrived on existing \
         streams"
    );
}
