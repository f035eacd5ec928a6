//! Fault injection tests. They run real nodes on loopback and check the invariants against the
//! history observed by clients.

#![allow(clippy::too_many_lines)]
#![allow(clippy::unwrap_used, clippy::expect_used)]
#![cfg(target_os = "linux")]

mod alerts;
mod blocked_output;
mod clients;
mod combined;
mod disk;
mod gates;
mod harness;
mod inspect;
mod links;
mod nemesis;
mod node_faults;
mod paused_leader;
mod record;
mod run;
mod slow_reader;
mod stock_clients;
mod synced;
mod watchers;

use std::time::{Duration, Instant};

use links::Links;
use nemesis::FaultKind;
use run::{RunConfig, Summary, run};
use test_support::skip;
use tokio::sync::Mutex;

/// Serializes the tests, because each runs up to five nodes and is sensitive to timing.
static SERIAL: Mutex<()> = Mutex::const_new(());

/// Maximum number of nodes in a cluster.
const MAX_NODES: usize = 5;

/// Probability that a fault targets the leader.
const LEADER_BIAS: f64 = 0.6;

/// Maximum run time per cluster. This bounds the size of each history, which is checked as a whole.
const MAX_RUN_TIME: Duration = Duration::from_secs(180);

/// Parses the environment variable `name` as a number, if it is set.
fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Returns `NEMESIS_SEED`, or a fixed seed.
fn seed() -> u64 {
    number("NEMESIS_SEED").unwrap_or(1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_hold_invariants_under_faults() {
    let _serial = SERIAL.lock().await;
    let kinds = vec![
        FaultKind::Kill,
        FaultKind::StartsAlone,
        FaultKind::Pause,
        FaultKind::Isolated,
        FaultKind::Deaf,
        FaultKind::Mute,
        FaultKind::OneWay,
        FaultKind::FailedSync,
        FaultKind::BlockedLog,
        FaultKind::NearlyFull,
        FaultKind::Snapshots,
    ];
    let config = RunConfig {
        seed: seed(),
        members: 3,
        kinds,
        duration: Duration::ZERO,
        longest_pause: 4.0,
        leader_bias: LEADER_BIAS,
    };
    let summary = run(config, Links::with_proxies(MAX_NODES)).await;
    eprintln!("{summary}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full faults"]
async fn five_nodes_hold_invariants_under_faults() {
    let _serial = SERIAL.lock().await;
    let config = RunConfig {
        seed: seed(),
        members: 5,
        kinds: vec![FaultKind::KillAll, FaultKind::Broken, FaultKind::Membership],
        duration: Duration::ZERO,
        longest_pause: 4.0,
        leader_bias: LEADER_BIAS,
    };
    let summary = run(config, Links::with_proxies(MAX_NODES)).await;
    eprintln!("{summary}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full faults"]
async fn three_nodes_hold_invariants_under_kernel_partitions() {
    let _serial = SERIAL.lock().await;
    let links = match Links::with_namespaces(3) {
        Ok(links) => links,
        Err(error) => {
            return skip("namespaces", &format!("cannot create network namespaces: {error}"));
        }
    };
    let config = RunConfig {
        seed: seed(),
        members: 3,
        kinds: vec![
            FaultKind::Isolated,
            FaultKind::Deaf,
            FaultKind::Mute,
            FaultKind::OneWay,
            FaultKind::SlowLinks,
        ],
        duration: Duration::ZERO,
        longest_pause: 4.0,
        leader_bias: 1.0,
    };
    let summary = run(config, links).await;
    eprintln!("{summary}");
}

/// Returns the faults listed in `NEMESIS_KINDS` (for example, `full,pause`), or all faults if it is
/// unset.
fn kinds() -> Vec<FaultKind> {
    let Ok(names) = std::env::var("NEMESIS_KINDS") else {
        return FaultKind::ALL.to_vec();
    };
    let kind = |name: &str| {
        let found = FaultKind::ALL.into_iter().find(|kind| kind.name() == name);
        found.unwrap_or_else(|| panic!("unknown fault {name} in NEMESIS_KINDS"))
    };
    names.split(',').map(kind).collect()
}

/// Returns the link implementation selected by `NEMESIS_LINKS`: `namespaces` or `proxies` (the
/// default).
fn links() -> Links {
    match std::env::var("NEMESIS_LINKS").as_deref() {
        Ok("namespaces") => Links::with_namespaces(MAX_NODES).unwrap(),
        Ok("proxies") | Err(_) => Links::with_proxies(MAX_NODES),
        Ok(other) => panic!("NEMESIS_LINKS must be `namespaces` or `proxies`, but is {other}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: runs for NEMESIS_SECONDS seconds (default 1200)"]
async fn nemesis() {
    let _serial = SERIAL.lock().await;
    let duration = Duration::from_secs(number("NEMESIS_SECONDS").unwrap_or(1_200));
    let began = Instant::now();
    let mut total = Summary::default();
    let mut runs = 0;
    for (seed, members) in (seed()..).zip([3, 5].into_iter().cycle()) {
        let left = duration.saturating_sub(began.elapsed());
        if left.is_zero() {
            break;
        }
        let config = RunConfig {
            seed,
            members,
            kinds: kinds(),
            duration: left.min(MAX_RUN_TIME),
            longest_pause: 10.0,
            leader_bias: LEADER_BIAS,
        };
        let summary = run(config, links()).await;
        runs += 1;
        eprintln!("seed {seed}, {members} members: {summary}");
        total.add(summary);
    }
    eprintln!(
        "all invariants held for {runs} clusters in {} s: {total}",
        began.elapsed().as_secs()
    );
}
