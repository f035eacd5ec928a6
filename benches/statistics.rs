//! Measures how long a year's report takes, and how much statistics slow down checks.
//!
//! `cargo bench --bench statistics [-- EVENTS]` starts one node and records one opt-out for each of
//! `EVENTS` people, 10 million by default. The requests are dated at random over the last year.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod check_rate;

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use refrain::{
    client::Client,
    clock::{Clock as _, DAY_MS, Millis, SystemClock},
    proto::v1::{self, Signal},
};
use test_support::{Node, builders::opt_out, http_client};
use tokio::time::sleep;

use self::check_rate::{check_rate, median};

const PURPOSES: [&str; 6] = ["*", "marketing", "marketing.email", "sale", "sharing", "analytics"];
const SIGNALS: [Signal; 3] = [Signal::User, Signal::ListUnsubscribe, Signal::Operator];
const ROUNDS: usize = 9;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // Ignore the `--bench` flag that `cargo bench` passes to the binary.
    let events = std::env::args().skip(1).find(|one| one != "--bench");
    let events = events.map_or(Ok(10_000_000), |one| one.parse());
    let events: u64 = events.context("expected a number of events")?;
    let dir = tempfile::tempdir()?;
    let mut node = Node::start_single(&dir).await;
    let client = Client::builder().endpoint(&node.client).build()?;
    let year_ago = Millis(SystemClock.now().0 - 365 * DAY_MS);
    let started = Instant::now();
    let writes = stream::iter(0..events).map(|person| client.opt_out(request(person, year_ago)));
    let writes = writes.buffer_unordered(512);
    writes.try_for_each(async |_| Ok(())).await?;
    println!("recorded {events} opt-outs in {:.0?}", started.elapsed());

    node.terminate().await;
    let saved = node.data.join("statistics");
    if saved.exists() {
        std::fs::remove_file(saved)?;
    }
    node.restart().await;
    node.until_ready().await;
    let started = Instant::now();
    let mut rebuilding = Vec::new();
    for _ in 0..ROUNDS {
        rebuilding.push(check_rate(&client).await?);
    }
    let query =
        v1::GetStatisticsRequest { since: Some(year_ago.timestamp()), ..Default::default() };
    let mut total = client.statistics(query.clone()).await;
    let was_rebuilding = total.is_err();
    while total.is_err() && started.elapsed() < Duration::from_secs(3_600) {
        sleep(Duration::from_secs(1)).await;
        total = client.statistics(query.clone()).await;
    }
    let total = total?.total.unwrap_or_default();
    ensure!(total.opt_outs == events, "counted {total:?}");
    println!("caught up {:.0?} after a restart", started.elapsed());

    let since = &year_ago.timestamp().to_string()[..10];
    let url = |page: &str| format!("http://{}/console/{page}?since={since}", node.client);
    for page in ["reports", "reports/compliance", "reports/compliance.csv"] {
        let mut times = Vec::new();
        for _ in 0..ROUNDS {
            times.push(open(&url(page)).await?.as_millis());
        }
        println!("{page}: {times:?} ms");
    }

    // Let the count of people finish, which the first page started.
    let totals = v1::GetStatisticsRequest { totals: true, ..query };
    while client.statistics(totals.clone()).await?.totals.is_none() {}
    // Alternate between the two cases, so that both see the same drift in the machine's speed.
    let (mut idle, mut reading) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        idle.push(check_rate(&client).await?);
        let reader = async {
            loop {
                open(&url("reports")).await?;
                sleep(Duration::from_secs(1)).await;
            }
        };
        tokio::select! {
            rate = check_rate(&client) => reading.push(rate?),
            failed = reader => return failed,
        }
    }
    let baseline = median(&mut idle);
    println!("checks per second when idle: {idle:.0?}");
    if was_rebuilding {
        let relative = median(&mut rebuilding) / baseline;
        println!("relative, while catching up: {relative:.2}");
    }
    let relative = median(&mut reading) / baseline;
    println!("relative, with one report per second: {relative:.2}");
    Ok(())
}

fn request(person: u64, year_ago: Millis) -> v1::SetOptOutRequest {
    let mut random = StdRng::seed_from_u64(person);
    let at = Millis(year_ago.0 + random.random_range(0..365 * DAY_MS));
    v1::SetOptOutRequest {
        signal: (*SIGNALS.choose(&mut random).unwrap()).into(),
        expressed_at: Some(at.timestamp()),
        ..opt_out(&format!("{person}@example.com"), PURPOSES.choose(&mut random).unwrap())
    }
}

/// Returns the time that it takes to download a page.
async fn open(url: &str) -> anyhow::Result<Duration> {
    let (http, started) = (http_client(), Instant::now());
    let response = http.get(url).send().await?.error_for_status()?;
    response.bytes().await?;
    Ok(started.elapsed())
}
