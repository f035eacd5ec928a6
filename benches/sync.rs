//! Measures how the time and memory of a Postgres mirror scale with the number of rows.
//!
//! `cargo bench --bench sync [-- ROWS...]` starts three nodes and a Postgres server for each size.
//! Each row has an account ID and an email address, and every tenth person has opted out. The
//! default sizes are 1 and 10 million, which take about 9 minutes on two cores.
//!
//! The last two columns compare `count(*)` through the view and through the policy with the plain
//! query. The target is at most 5 times at one million rows.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use test_support::{Cluster, connector::Connector, database::Database, expect};
use tokio_postgres::{Client, NoTls};

const RUN_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Number of opt-outs whose delay is measured.
const OPT_OUTS: i64 = 20;
/// Number of runs of each count, of which the median is reported.
const COUNT_RUNS: usize = 7;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // Ignore the `--bench` flag that `cargo bench` passes to the binary.
    let arguments = std::env::args().skip(1).filter(|one| one != "--bench");
    let sizes = arguments.map(|one| one.parse().context("expected a number of rows"));
    let mut sizes = sizes.collect::<anyhow::Result<Vec<i64>>>()?;
    if sizes.is_empty() {
        sizes = vec![1_000_000, 10_000_000];
    }
    println!(
        "| Rows | First run | Run after a restart | Peak memory | Slowest opt-out | Plain count \
         | View | Policy |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- |");
    for rows in sizes {
        ensure!(rows >= 10 * OPT_OUTS, "{rows} rows are too few");
        measure(rows).await?;
    }
    Ok(())
}

async fn measure(rows: i64) -> anyhow::Result<()> {
    let database = Database::start().context("PostgreSQL is required")?;
    let cluster = Cluster::start(3, &[]).await;
    let mut connector = prepare(&database, &cluster, rows)?;
    let url = format!("postgres://postgres@127.0.0.1:{}/postgres", database.port);
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await?;
    tokio::spawn(connection);

    let first = run(&client, &mut connector).await?;
    let counts = compare_counts(&client, rows).await?;

    let mut slowest = Duration::ZERO;
    for person in (1..).step_by(10).take(usize::try_from(OPT_OUTS)?) {
        let email = format!("--email=person{person}@example.com");
        expect(&cluster.nodes[0].run(&["opt-out", "--all", &email]), 0);
        let query = format!("SELECT opted_out FROM refrain.people WHERE id = {person}");
        slowest = slowest.max(until(&client, &query, Duration::from_millis(1)).await?);
    }
    let mut memory = peak_megabytes(&connector)?;

    connector.kill();
    let again = run(&client, &mut connector).await?;
    memory = memory.max(peak_megabytes(&connector)?);
    println!("| {rows} | {first:.1?} | {again:.1?} | {memory} MB | {slowest:.0?} | {counts} |");
    Ok(())
}

/// Returns the cells for the plain count, the view and the policy.
async fn compare_counts(client: &Client, rows: i64) -> anyhow::Result<String> {
    let allowed = rows - rows / 10;
    let plain = time_count(client, "customers", rows).await?;
    let view = time_count(client, "refrain.people WHERE NOT opted_out", allowed).await?;
    client.batch_execute("SET ROLE analyst").await?;
    let policy = time_count(client, "customers", allowed).await?;
    client.batch_execute("RESET ROLE").await?;
    let [view, policy] = [view, policy]
        .map(|time| format!("{time:.0?} ({:.1} times)", time.div_duration_f64(plain)));
    Ok(format!("{plain:.0?} | {view} | {policy}"))
}

/// Returns the median time to count the rows of `source`.
async fn time_count(client: &Client, source: &str, expected: i64) -> anyhow::Result<Duration> {
    let (query, mut times) = (format!("SELECT count(*) FROM {source}"), Vec::new());
    for _ in 0..COUNT_RUNS {
        let started = Instant::now();
        let count: i64 = client.query_one(&query, &[]).await?.get(0);
        times.push(started.elapsed());
        ensure!(
            count == expected,
            "{query} returned {count}, not {expected}"
        );
    }
    times.sort_unstable();
    Ok(times[COUNT_RUNS / 2])
}

/// Creates the rows and the opt-outs, and applies the connector's setup script.
fn prepare(database: &Database, cluster: &Cluster, rows: i64) -> anyhow::Result<Connector> {
    let config = format!(
        "[postgres.people]
        url = 'postgres://sync@127.0.0.1:{}/postgres'
        purpose = 'analytics'
        table = 'customers'
        readers = ['postgres']
        restricted_roles = ['analyst']
        columns = {{ id = 'account', email = 'email' }}",
        database.port
    );
    let connector = Connector::new(&cluster.nodes, &config);
    let create = format!(
        "CREATE TABLE customers AS SELECT id, 'person' || id || '@example.com' AS email
        FROM generate_series(1, {rows}) AS id;
        ALTER TABLE customers ADD PRIMARY KEY (id);
        CREATE ROLE analyst;
        GRANT SELECT ON customers TO analyst;
        VACUUM ANALYZE customers;
        CHECKPOINT;"
    );
    database.sql("postgres", &(create + &expect(&connector.run(&["sql"]), 0)));
    database.configure("fsync = on");
    database.restart();

    let list = connector.path("opt-outs.csv");
    let mut file = BufWriter::new(File::create(&list)?);
    writeln!(file, "email")?;
    for person in 1..=rows / 10 {
        writeln!(file, "person{person}0@example.com")?;
    }
    file.flush()?;
    let import = ["import", &list.to_string_lossy(), "--purpose=analytics"];
    expect(&cluster.nodes[0].run(&import), 0);
    Ok(connector)
}

/// Starts the connector and returns the time until the mirror is fresh.
async fn run(client: &Client, connector: &mut Connector) -> anyhow::Result<Duration> {
    let expire =
        "UPDATE refrain_internal.people_status SET fresh_until = '-infinity', writer = NULL";
    client.execute(expire, &[]).await?;
    connector.start();
    let is_fresh = "SELECT fresh_until > now() FROM refrain_internal.people_status";
    let time = until(client, is_fresh, Duration::from_millis(100)).await;
    time.with_context(|| connector.log())
}

/// Returns the time until `query` returns true.
async fn until(client: &Client, query: &str, interval: Duration) -> anyhow::Result<Duration> {
    let started = Instant::now();
    while !client.query_one(query, &[]).await?.get::<_, bool>(0) {
        ensure!(started.elapsed() < RUN_TIMEOUT, "timed out: {query}");
        tokio::time::sleep(interval).await;
    }
    Ok(started.elapsed())
}

fn peak_megabytes(connector: &Connector) -> anyhow::Result<u64> {
    let child = connector.child.as_ref().context("no connector")?;
    let status = fs::read_to_string(format!("/proc/{}/status", child.id()))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.split_whitespace().next());
    Ok(kib.context("VmHWM is missing")?.parse::<u64>()? * 1_024 / 1_000_000)
}
