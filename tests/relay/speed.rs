//! Benchmarks of one relay against a three-node cluster. `RELAY_FLAGS` passes extra flags to it.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use test_support::gated::Gated;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::mpsc,
};

use crate::scenarios::{PASSED, ROUTE, TEST_LOCK, TestBroker, message, start_relay};

pub const ROUND_TRIP: Duration = Duration::from_millis(10);

#[cfg(feature = "nats")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "benchmark: run in a release build on an idle machine"]
async fn nats_throughput() {
    local::<crate::nats::Nats>(300_000).await;
}

#[cfg(feature = "nats")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "benchmark: run in a release build on an idle machine"]
async fn nats_runs_of_ten() {
    runs::<crate::nats::Nats>(100_000).await;
}

#[cfg(feature = "rabbitmq")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "benchmark: run in a release build on an idle machine"]
async fn rabbitmq_throughput() {
    local::<crate::rabbitmq::Rabbit>(50_000).await;
}

#[cfg(feature = "rabbitmq")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "benchmark: run in a release build on an idle machine"]
async fn rabbitmq_runs_of_ten() {
    runs::<crate::rabbitmq::Rabbit>(30_000).await;
}

#[cfg(feature = "kafka")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "benchmark: run in a release build on an idle machine"]
async fn kafka_throughput() {
    local::<crate::kafka::Kafka>(300_000).await;
}

#[cfg(feature = "kafka")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "benchmark: run in a release build on an idle machine"]
async fn kafka_runs_of_ten() {
    runs::<crate::kafka::Kafka>(100_000).await;
}

/// Prints the throughput with a different person in each message.
async fn local<S: TestBroker>(count: u32) {
    let _serial = TEST_LOCK.lock().await;
    let dir = tempfile::tempdir().unwrap();
    let broker = S::start(dir.path()).await.unwrap();
    let gated = Gated::start(3).await;
    let rate = rate(&broker, &broker.url(), &gated, count, |number| number).await;
    println!("{rate:.0} messages per second");
}

/// Compares interleaved messages with runs of ten per person, with a distant broker.
async fn runs<S: TestBroker>(count: u32) {
    let _serial = TEST_LOCK.lock().await;
    let dir = tempfile::tempdir().unwrap();
    let broker = S::start(dir.path()).await.unwrap();
    let gated = Gated::start(3).await;
    let url = broker.distant_url().await;
    let people = u64::from(count / 10);
    let mixed = rate(&broker, &url, &gated, count, |number| number % people).await;
    let runs = rate(&broker, &url, &gated, count, |number| number / 10).await;
    println!("interleaved: {mixed:.0}/s, runs of ten: {runs:.0}/s, ratio: {:.2}", runs / mixed);
}

async fn rate(
    broker: &impl TestBroker,
    url: &str,
    gated: &Gated,
    count: u32,
    person: impl Fn(u64) -> u64,
) -> f64 {
    let messages = (0..count.into()).map(|number| message(number, person(number)));
    broker.publish(messages.collect()).await;
    let extra = std::env::var("RELAY_FLAGS").unwrap_or_default();
    let flags = format!("{ROUTE} {extra} {}", gated.flags().join(" "));
    let mut relay = start_relay(url, &gated.cluster.nodes[0], &flags);
    let (first, started) = (relay.wait_for_metric(PASSED, 1..).await, Instant::now());
    relay.wait_for_metric(PASSED, count..=count).await;
    let elapsed = started.elapsed();
    relay.signal(Signal::TERM);
    assert_eq!(relay.exit_code().await, Some(0));
    f64::from(count - first) / elapsed.as_secs_f64()
}

/// Starts a proxy that adds [`ROUND_TRIP`] to a local port. Returns the proxy's port.
pub async fn delayed_port(port: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (own, target) = (listener.local_addr().unwrap(), format!("127.0.0.1:{port}"));
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(server) = TcpStream::connect(&target).await else {
                continue;
            };
            let [client, server] = [client, server].map(|stream| {
                stream.set_nodelay(true).unwrap();
                stream.into_split()
            });
            delay(client.0, server.1);
            delay(server.0, client.1);
        }
    });
    own.port().to_string()
}

fn delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut receiver) = mpsc::channel(4_096);
    tokio::spawn(async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let due = tokio::time::Instant::now() + ROUND_TRIP / 2;
            if sender.send((due, buffer[..length].to_vec())).await.is_err() {
                break;
            }
        }
    });
    tokio::spawn(async move {
        while let Some((due, bytes)) = receiver.recv().await {
            tokio::time::sleep_until(due).await;
            if to.write_all(&bytes).await.is_err() {
                break;
            }
        }
    });
}
