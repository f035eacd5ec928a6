//! Measures the cost of a check at a gate, which answers checks from a local in-memory replica.
//! There are two comparisons:
//!
//! - An embedded gate against an in-process LRU cache and against a cluster node.
//! - The `refrain gate` sidecar against a bare echo server.
//!
//! `cargo bench --bench gate` starts three nodes, opts out 100,000 of one million people, and
//! checks every person in turn.

#![allow(clippy::too_many_lines)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::cast_precision_loss)]

use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

use refrain::client::{Client, gate::Answer, identifier::email};
use refrain::proto::v1::SetOptOutRequest;
use test_support::{builders::check_request, echo_server, gated::Gated};

/// Use the same allocator as the `refrain` binary, so that the comparison with the echo server is
/// fair.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PEOPLE: usize = 1_000_000;
/// Every tenth person is opted out.
const OPT_OUT_EVERY: usize = 10;
const PURPOSE: &str = "marketing.email";
const ROUNDS: usize = 7;

fn address(person: usize) -> String {
    format!("person.{person}@example.com")
}

fn main() -> anyhow::Result<()> {
    if std::env::args().any(|argument| argument == echo_server::SERVE) {
        return echo_server::serve();
    }
    tokio::runtime::Runtime::new()?.block_on(measure())
}

async fn measure() -> anyhow::Result<()> {
    let gated = Gated::start(3).await;
    let (node, list) = (&gated.cluster.nodes[0], gated.cluster.dir.path().join("list.csv"));
    std::fs::write(
        &list,
        (0..PEOPLE)
            .step_by(OPT_OUT_EVERY)
            .fold("email".to_owned(), |csv, person| csv + "\n" + &address(person)),
    )?;
    test_support::expect(
        &node.run(&["import", list.to_str().unwrap(), "--purpose", "marketing"]),
        0,
    );
    let client = gated.client().build()?;
    let gate = client.gate().await?;
    let addresses: Vec<String> = (0..PEOPLE).map(address).collect();
    let raw: Vec<_> = addresses.iter().map(|address| [email(address)]).collect();
    let tokenized: Vec<_> =
        raw.iter().map(|identifiers| gate.person(identifiers).unwrap()).collect();
    let cache = Mutex::new(lru::LruCache::new(PEOPLE.try_into()?));
    for person in 0..PEOPLE {
        cache.lock().unwrap().put(address(person), expected(person));
    }
    println!("median of {ROUNDS} rounds (min to max)");
    for threads in [1, 2, 10] {
        let rounds = [(); ROUNDS].map(|()| {
            [
                nanos_per_check(threads, |person| gate.check(&raw[person], PURPOSE)),
                nanos_per_check(threads, |person| gate.check_person(&tokenized[person], PURPOSE)),
                nanos_per_check(threads, |person| {
                    *cache.lock().unwrap().get(&addresses[person]).unwrap()
                }),
            ]
        });
        for (index, name) in
            ["gate, raw address", "gate, subject token", "LRU cache"].iter().enumerate()
        {
            print(
                &format!("{threads} threads, ns per check: {name}"),
                rounds.iter().map(|round| round[index]),
            );
        }
    }
    gate.close().await;

    let (sidecar, echo, mut rounds) =
        (gated.sidecar(&[]), echo_server::Process::start()?, Vec::new());
    for _ in 0..ROUNDS {
        rounds.push([
            check_rate(&echo.address, 64).await,
            check_rate(&sidecar.address, 64).await,
            check_rate(&node.client, 64).await,
            check_rate(&node.client, 1).await,
        ]);
    }
    print("concurrency 1, ns per check: node", rounds.iter().map(|round| 1e9 / round[3]));
    print("concurrency 64, checks per second: echo", rounds.iter().map(|round| round[0]));
    print(
        "concurrency 64, relative to echo: refrain gate",
        rounds.iter().map(|round| round[1] / round[0]),
    );
    print("concurrency 64, relative to echo: node", rounds.iter().map(|round| round[2] / round[0]));
    sidecar.signal(rustix::process::Signal::TERM);

    for callers in [1, 64] {
        let opt_outs = || {
            rate(callers, async |_| {
                let identifiers = vec![email(format!("{}@example.com", client.new_request_id()))];
                client
                    .opt_out(SetOptOutRequest {
                        identifiers,
                        purposes: vec![PURPOSE.to_owned()],
                        ..Default::default()
                    })
                    .await
                    .unwrap();
            })
        };
        let mut rounds = Vec::new();
        for _ in 0..ROUNDS {
            let (without, gate) = (opt_outs().await, client.gate().await?);
            rounds.push(opt_outs().await / without);
            gate.close().await;
        }
        print(
            &format!("concurrency {callers}, opt-out rate with/without a gate"),
            rounds.into_iter(),
        );
    }
    Ok(())
}

fn expected(person: usize) -> Answer {
    if person.is_multiple_of(OPT_OUT_EVERY) { Answer::Deny } else { Answer::Allow }
}

/// Runs a check for every person, using `threads` threads. Returns the wall-clock time per check in
/// nanoseconds.
fn nanos_per_check(threads: usize, check: impl Fn(usize) -> Answer + Sync) -> f64 {
    let (started, check, per_thread) = (Instant::now(), &check, PEOPLE / threads);
    std::thread::scope(|scope| {
        for thread in 0..threads {
            scope.spawn(move || {
                (thread * per_thread..(thread + 1) * per_thread)
                    .for_each(|person| assert_eq!(check(person), expected(person)));
            });
        }
    });
    started.elapsed().as_secs_f64() * 1e9 / PEOPLE as f64
}

async fn check_rate(endpoint: &str, callers: usize) -> f64 {
    let client = Client::builder().endpoint(endpoint).build().unwrap();
    rate(callers, async |person| {
        let result = client.check(check_request(&address(person), PURPOSE)).await;
        assert!(result.is_ok() || expected(person) == Answer::Deny);
    })
    .await
}

/// Runs `callers` concurrent call loops for one second and returns the calls per second.
async fn rate(callers: usize, call: impl AsyncFn(usize)) -> f64 {
    let (started, calls) = (Instant::now(), std::cell::Cell::new(0));
    let callers = (0..callers).map(async |_| {
        while started.elapsed() < Duration::from_secs(1) {
            call(calls.replace(calls.get() + 1)).await;
        }
    });
    futures::future::join_all(callers).await;
    calls.get() as f64 / started.elapsed().as_secs_f64()
}

fn print(name: &str, rounds: impl Iterator<Item = f64>) {
    let mut values: Vec<f64> = rounds.collect();
    values.sort_by(f64::total_cmp);
    println!(
        "{name:<56} {:>10.2} ({:.2} to {:.2})",
        values[ROUNDS / 2],
        values[0],
        values[ROUNDS - 1]
    );
}
