//! Measures how long it takes to erase many people, and how much that slows down checks. Also
//! measures how soon statistics are available after a restart.
//!
//! `cargo bench --bench erasure [-- EVENTS [DIRECTORY]]` imports one opt-out for each of `EVENTS`
//! people into one node, 10 million by default. It then erases one in a thousand of them at random,
//! at 50 per second. With `DIRECTORY`, later runs reuse the data.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod check_rate;

use std::{
    io::{BufWriter, Write as _},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use refrain::{client::Client, proto::v1};
use test_support::{Node, builders::email, expect, token_key};
use tokio::time::{interval, sleep, timeout};

use self::check_rate::{check_rate, median};

const ERASURE_INTERVAL: Duration = Duration::from_millis(20);
const IDLE_ROUNDS: usize = 9;
const MAX_WAIT: Duration = Duration::from_secs(3_600);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // Ignore the `--bench` flag that `cargo bench` passes to the binary.
    let mut args = std::env::args().skip(1).filter(|one| one != "--bench");
    let events = args.next().map_or(Ok(10_000_000), |one| one.parse());
    let events: usize = events.context("expected a number of events")?;
    let temporary = tempfile::tempdir()?;
    let dir = args.next().map_or_else(|| temporary.path().to_owned(), PathBuf::from);
    let (data, config) = (dir.join("node"), dir.join("refrain.toml"));
    let is_new = !data.exists();
    std::fs::write(&config, "")?;
    let mut node =
        Node::start(&data, &token_key(&dir), &["--config", &config.display().to_string()]).await;
    node.until_ready().await;
    let client = Client::builder().endpoint(&node.client).build()?;
    if is_new {
        import(&node, &dir.join("people.csv"), events)?;
        statistics(&client).await?;
        // The node saves its statistics within a minute.
        sleep(Duration::from_secs(65)).await;
    }
    let before = statistics(&client).await?;
    node.terminate().await;
    let started = Instant::now();
    node.restart().await;
    node.until_ready().await;
    let ready = started.elapsed();
    ensure!(statistics(&client).await? == before);
    println!("after a restart: ready in {ready:.1?}, statistics in {:.1?}", started.elapsed());

    let mut idle = idle_rates(&client).await?;
    let erasures = async {
        let mut ticks = interval(ERASURE_INTERVAL);
        for person in rand::seq::index::sample(&mut rand::rng(), events, events / 1_000) {
            ticks.tick().await;
            let identifiers = vec![email(&format!("{person}@example.com"))];
            client
                .erase_person(v1::ErasePersonRequest { identifiers, ..Default::default() })
                .await?;
        }
        Ok(())
    };
    let erasing = measure(&client, erasures).await?;
    // Skip the waiting period, so that one scan covers all erasures.
    node.terminate().await;
    std::fs::write(&config, "erasure_period_minutes = 0")?;
    node.restart().await;
    node.until_ready().await;
    let removal = async {
        let is_pending = |status: v1::StatusResponse| {
            status.pending_erasures > 0 || status.members[0].pending_erasure.is_some()
        };
        while node.status().await.is_none_or(is_pending) {
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    };
    let removing = measure(&client, removal).await?;
    ensure!(statistics(&client).await? == before);

    idle.extend(idle_rates(&client).await?);
    let baseline = median(&mut idle);
    println!("checks per second when idle: {idle:.0?}");
    for (name, (time, mut rates)) in [("erasing", erasing), ("removing", removing)] {
        let (relative, lowest) = (median(&mut rates) / baseline, rates[0] / baseline);
        println!("{name}: {time:.0?}; relative check rate {relative:.2}, lowest round {lowest:.2}");
    }
    Ok(())
}

fn import(node: &Node, path: &Path, people: usize) -> anyhow::Result<()> {
    let mut file = BufWriter::new(std::fs::File::create(path)?);
    writeln!(file, "email")?;
    (0..people).try_for_each(|person| writeln!(file, "{person}@example.com"))?;
    file.flush()?;
    expect(&node.run(&["import", &path.display().to_string(), "--purpose=sale"]), 0);
    Ok(())
}

/// Waits until the node has statistics, and returns the totals.
async fn statistics(client: &Client) -> anyhow::Result<Option<v1::RequestCounts>> {
    let ready = async {
        loop {
            match client.statistics(v1::GetStatisticsRequest::default()).await {
                Ok(statistics) => break statistics.total,
                Err(_) => sleep(Duration::from_millis(100)).await,
            }
        }
    };
    Ok(timeout(MAX_WAIT, ready).await?)
}

async fn idle_rates(client: &Client) -> anyhow::Result<Vec<f64>> {
    let mut rates = Vec::new();
    for _ in 0..IDLE_ROUNDS {
        rates.push(check_rate(client).await?);
    }
    Ok(rates)
}

/// Runs checks until `work` is done, and returns its duration and the rate of each round.
async fn measure(
    client: &Client,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<(Duration, Vec<f64>)> {
    let (started, mut rates) = (Instant::now(), Vec::new());
    let checks = async {
        loop {
            rates.push(check_rate(client).await?);
        }
    };
    tokio::select! {
        done = timeout(MAX_WAIT, work) => done??,
        failed = checks => return failed,
    }
    ensure!(!rates.is_empty(), "too few events for a measurement");
    Ok((started.elapsed(), rates))
}
