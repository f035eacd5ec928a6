//! Measures how the time and memory of a Postgres mirror scale with the number of rows.
//!
//! `cargo bench --bench sync [-- CASE...]` starts three nodes and a Postgres server for each case.
//! A case is `ROWS` for integer keys or `uuid:ROWS` for UUID keys. Each row has an account ID and
//! an email address, and every tenth person has opted out. The default cases are 1 and 10 million
//! integer keys and 1 million UUID keys, which take about 12 minutes on two cores.
//!
//! The last two columns compare `count(*)` through the view and through the policy with the plain
//! query. At one million rows, the targets are at most 5 times with integer keys, and at most 40
//! times through the view with UUID keys.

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

/// The type of the primary key.
#[derive(Debug, Clone, Copy)]
enum Key {
    Integer,
    Uuid,
}

impl Key {
    /// Returns the SQL expression for the key of the person with this number.
    fn of(self, number: &str) -> String {
        match self {
            Self::Integer => number.to_owned(),
            Self::Uuid => format!("md5({number}::text)::uuid"),
        }
    }
}

fn parse_case(case: &str) -> anyhow::Result<(Key, i64)> {
    let (key, rows) = match case.strip_prefix("uuid:") {
        Some(rows) => (Key::Uuid, rows),
        None => (Key::Integer, case),
    };
    Ok((key, rows.parse().context("expected ROWS or uuid:ROWS")?))
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // Ignore the `--bench` flag that `cargo bench` passes to the binary.
    let arguments = std::env::args().skip(1).filter(|one| one != "--bench");
    let cases = arguments.map(|case| parse_case(&case));
    let mut cases = cases.collect::<anyhow::Result<Vec<_>>>()?;
    if cases.is_empty() {
        cases = vec![(Key::Integer, 1_000_000), (Key::Integer, 10_000_000), (Key::Uuid, 1_000_000)];
    }
    println!(
        "| Key | Rows | First run | Run after a restart | Peak memory | Slowest opt-out \
         | Plain count | View | Policy |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- | --- |");
    for (key, rows) in cases {
        ensure!(rows >= 10 * OPT_OUTS, "{rows} rows are too few");
        measure(key, rows).await?;
    }
    Ok(())
}

async fn measure(key: Key, rows: i64) -> anyhow::Result<()> {
    let database = Database::start().context("PostgreSQL is required")?;
    let cluster = Cluster::start(3, &[]).await;
    let mut connector = prepare(&database, &cluster, key, rows)?;
    let url = format!("postgres://postgres@127.0.0.1:{}/postgres", database.port);
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await?;
    tokio::spawn(connection);

    let first = run(&client, &mut connector).await?;
    // Autovacuum would otherwise do this during the measurements.
    client.batch_execute("VACUUM ANALYZE").await?;
    let counts = compare_counts(&client, rows).await?;

    let mut slowest = Duration::ZERO;
    for person in (1..).step_by(10).take(usize::try_from(OPT_OUTS)?) {
        let email = format!("--email=person{person}@example.com");
        expect(&cluster.nodes[0].run(&["opt-out", "--all", &email]), 0);
        let id = key.of(&person.to_string());
        let query = format!("SELECT opted_out FROM refrain.people WHERE id = {id}");
        slowest = slowest.max(until(&client, &query, Duration::from_millis(1)).await?);
    }
    let mut memory = peak_megabytes(&connector)?;

    connector.kill();
    let again = run(&client, &mut connector).await?;
    memory = memory.max(peak_megabytes(&connector)?);
    println!(
        "| {key:?} | {rows} | {first:.1?} | {again:.1?} | {memory} MB | {slowest:.0?} | {counts} |"
    );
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
        ensure!(count == expected, "{query} returned {count}, not {expected}");
    }
    times.sort_unstable();
    Ok(times[COUNT_RUNS / 2])
}

/// Creates the rows and the opt-outs, and applies the connector's setup script.
fn prepare(
    database: &Database,
    cluster: &Cluster,
    key: Key,
    rows: i64,
) -> anyhow::Result<Connector> {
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
    let id = key.of("n");
    let create = format!(
        "CREATE TABLE customers AS SELECT {id} AS id, 'person' || n || '@example.com' AS email
        FROM generate_series(1, {rows}) AS n;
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
