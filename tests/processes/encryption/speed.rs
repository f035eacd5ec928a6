//! TLS overhead for checks on persistent connections.

use std::time::{Duration, Instant};

use futures::future::join_all;
use refrain::client::Client;
use test_support::{Node, builders::check_request, eventually, token_key};

use super::certificate;

const ROUNDS: usize = 7;
const ROUND_DURATION: Duration = Duration::from_secs(3);
/// Number of concurrent clients, each sending checks back to back.
const CALLERS: usize = 4;

async fn checks_per_second(client: &Client) -> f64 {
    let ends = Instant::now() + ROUND_DURATION;
    let callers = (0..CALLERS).map(|_| async {
        let mut checks = 0_u32;
        while Instant::now() < ends {
            client.check(check_request("ada@example.com", "analytics")).await.expect("allowed");
            checks += 1;
        }
        checks
    });
    let checks: u32 = join_all(callers).await.into_iter().sum();
    f64::from(checks) / ROUND_DURATION.as_secs_f64()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "benchmark: takes a minute and needs a release build on an idle machine"]
async fn cost_of_encryption_per_check() {
    let dir = tempfile::tempdir().unwrap();
    let server_cert = certificate(dir.path(), &["localhost"]);
    let key = token_key(dir.path());
    let data = |name| dir.path().join(name);
    let plain = Node::start(&data("plain"), &key, &[]).await;
    let encrypted = Node::start(&data("encrypted"), &key, &["--tls-cert", &server_cert]).await;
    let port = encrypted.client.rsplit_once(':').unwrap().1;
    let authorities = std::fs::read(dir.path().join("ca.pem")).unwrap();
    let client = |endpoint: String| {
        let client = Client::builder().endpoint(endpoint);
        client.authorities(authorities.clone()).build().unwrap()
    };
    let plain = client(format!("http://{}", plain.client));
    let encrypted = client(format!("https://localhost:{port}"));
    for client in [&plain, &encrypted] {
        eventually("the node is ready", || async {
            client.check(check_request("ada@example.com", "analytics")).await.ok()
        })
        .await;
    }
    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let usual = checks_per_second(&plain).await;
        ratios.push(checks_per_second(&encrypted).await / usual);
    }
    ratios.sort_by(f64::total_cmp);
    let (median, min, max) = (ratios[ROUNDS / 2], ratios[0], ratios[ROUNDS - 1]);
    println!("check throughput with TLS relative to plaintext: {median:.2} ({min:.2} to {max:.2})");
}
