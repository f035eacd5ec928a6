//! What a check costs at a gate, beside a cache in the process and a node; and at `refrain gate`, beside a bare echo.
//!
//! `cargo bench --bench gate` starts three nodes, opts 100,000 of a million people out, and asks about all of them in turn.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::cast_precision_loss)]

#[path = "compare/echo_server.rs"]
mod echo_server;
#[allow(dead_code, reason = "it is made for tests, which use the rest too")]
#[path = "../tests/processes/gated.rs"]
mod gated;
#[allow(dead_code, reason = "it is made for tests, which use the rest too")]
#[path = "../tests/processes/support.rs"]
mod support;

use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

use refrain::client::{Client, gate::Answer, identifier::email};
use refrain::proto::v1::{CheckRequest, SetOptOutRequest};

/// As the program has it, so that the echo differs in its work alone.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PEOPLE: usize = 1_000_000;
/// One in so many is out.
const OUT: usize = 10;
const PURPOSE: &str = "marketing.email";
const ROUNDS: usize = 7;

fn address(person: usize) -> String {
    format!("person.{person}@example.com")
}

fn main() -> anyhow::Result<()> {
    if std::env::args().any(|it| it == echo_server::SERVE) {
        return echo_server::serve();
    }
    tokio::runtime::Runtime::new()?.block_on(measure())
}

async fn measure() -> anyhow::Result<()> {
    let gated = gated::Gated::start(3).await;
    let (node, list) = (
        &gated.cluster.nodes[0],
        gated.cluster.folder.path().join("list.csv"),
    );
    std::fs::write(
        &list,
        (0..PEOPLE)
            .step_by(OUT)
            .fold("email".to_owned(), |all, it| all + "\n" + &address(it)),
    )?;
    support::expect(
        &node.run(&["import", list.to_str().unwrap(), "--purpose", "marketing"]),
        0,
    );
    let client = gated.client().build()?;
    let gate = client.gate().await?;
    let addresses: Vec<String> = (0..PEOPLE).map(address).collect();
    let raw: Vec<_> = addresses.iter().map(|it| [email(it)]).collect();
    let made: Vec<_> = raw.iter().map(|it| gate.person(it).unwrap()).collect();
    let cache = Mutex::new(lru::LruCache::new(PEOPLE.try_into()?));
    for person in 0..PEOPLE {
        cache.lock().unwrap().put(address(person), right(person));
    }
    println!("medians of {ROUNDS} rounds, from the least to the most");
    for threads in [1, 2, 10] {
        let rounds = [(); ROUNDS].map(|()| {
            [
                nanoseconds(threads, |it| gate.check(&raw[it], PURPOSE)),
                nanoseconds(threads, |it| gate.check_person(&made[it], PURPOSE)),
                nanoseconds(threads, |it| {
                    *cache.lock().unwrap().get(&addresses[it]).unwrap()
                }),
            ]
        });
        for (at, name) in ["gate, raw address", "gate, token", "LRU cache"]
            .iter()
            .enumerate()
        {
            print(
                &format!("{threads} threads, ns a check: {name}"),
                rounds.iter().map(|it| it[at]),
            );
        }
    }
    gate.close().await;

    let (sidecar, echo, mut rounds) = (
        gated.sidecar(&[]),
        echo_server::Process::start()?,
        Vec::new(),
    );
    for _ in 0..ROUNDS {
        rounds.push([
            checks(&echo.address, 64).await,
            checks(&sidecar.address, 64).await,
            checks(&node.client, 64).await,
            checks(&node.client, 1).await,
        ]);
    }
    print(
        "one at a time, ns a check: node",
        rounds.iter().map(|it| 1e9 / it[3]),
    );
    print(
        "64 at a time, checks a second: echo",
        rounds.iter().map(|it| it[0]),
    );
    print(
        "64 at a time, by the echo: refrain gate",
        rounds.iter().map(|it| it[1] / it[0]),
    );
    print(
        "64 at a time, by the echo: node",
        rounds.iter().map(|it| it[2] / it[0]),
    );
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
            &format!("{callers} at a time, opt-outs with a gate by those without"),
            rounds.into_iter(),
        );
    }
    Ok(())
}

fn right(person: usize) -> Answer {
    if person.is_multiple_of(OUT) {
        Answer::Deny
    } else {
        Answer::Allow
    }
}

/// The time that passes, by all checks of all threads.
fn nanoseconds(threads: usize, check: impl Fn(usize) -> Answer + Sync) -> f64 {
    let (began, check, each) = (Instant::now(), &check, PEOPLE / threads);
    std::thread::scope(|scope| {
        for thread in 0..threads {
            scope.spawn(move || {
                (thread * each..(thread + 1) * each)
                    .for_each(|it| assert_eq!(check(it), right(it)));
            });
        }
    });
    began.elapsed().as_secs_f64() * 1e9 / PEOPLE as f64
}

async fn checks(endpoint: &str, callers: usize) -> f64 {
    let client = Client::builder().endpoint(endpoint).build().unwrap();
    rate(callers, async |person| {
        let answer = client
            .check(CheckRequest {
                identifiers: vec![email(address(person))],
                purpose: PURPOSE.to_owned(),
                ..Default::default()
            })
            .await;
        assert!(answer.is_ok() || right(person) == Answer::Deny);
    })
    .await
}

/// Calls a second.
async fn rate(callers: usize, call: impl AsyncFn(usize)) -> f64 {
    let (began, made) = (Instant::now(), std::cell::Cell::new(0));
    let callers = (0..callers).map(async |_| {
        while began.elapsed() < Duration::from_secs(1) {
            call(made.replace(made.get() + 1)).await;
        }
    });
    futures::future::join_all(callers).await;
    made.get() as f64 / began.elapsed().as_secs_f64()
}

fn print(name: &str, rounds: impl Iterator<Item = f64>) {
    let mut all: Vec<f64> = rounds.collect();
    all.sort_by(f64::total_cmp);
    println!(
        "{name:<56} {:>10.2} ({:.2} to {:.2})",
        all[ROUNDS / 2],
        all[0],
        all[ROUNDS - 1]
    );
}
