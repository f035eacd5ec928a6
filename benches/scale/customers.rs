//! Moves ordinary customers into a new cluster by the migration guide.
//!
//! Each has an account, an address and a number. 60% have a consent with evidence, and 20% have
//! opted out of email.

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use test_support::Cluster;

use super::{as_float, finish, max_memory, p99, spawn};

/// The latency that 99% of checks should stay within during a load.
const CHECK_LIMIT_US: u64 = 50_000;

pub struct Options {
    pub nodes: usize,
    pub has_consents: bool,
}

pub async fn run(binary: &Path, options: &Options, sizes: &[u64]) -> anyhow::Result<()> {
    println!(
        "| customers | nodes | links, s | opt-outs, s | consents, s | checks over 50 ms, % | \
         worst check p99, ms | bytes each: at the peak, after a restart | stop, s | startup, s |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |");
    for &customers in sizes {
        let mut cluster = Cluster::start_as(binary, options.nodes, &[]).await;
        write_files(cluster.dir.path(), customers)?;
        let empty = max_memory(&cluster, "VmRSS:")?;
        let is_done = AtomicBool::new(false);
        let (seconds, checks) = thread::scope(|scope| {
            let checks = scope.spawn(|| send_checks(&cluster, &is_done));
            let seconds = load(&cluster, options, customers);
            is_done.store(true, Ordering::Relaxed);
            (seconds, checks.join())
        });
        let [links, opt_outs, consents] = seconds?;
        let Checks { late_percent, worst_p99 } = checks.ok().context("the checks panicked")??;
        let peak = max_memory(&cluster, "VmHWM:")?;

        let (mut stop, mut startup) = (0.0_f64, 0.0_f64);
        for node in &mut cluster.nodes {
            let started = Instant::now();
            node.terminate().await;
            stop = stop.max(started.elapsed().as_secs_f64());
            let started = Instant::now();
            node.restart().await;
            node.until_ready().await;
            startup = startup.max(started.elapsed().as_secs_f64());
        }
        for id in ["account:5", "email:person5@example.com", "phone:+4915110000005"] {
            let check = ["check", "--id", id, "--purpose", "marketing.email"];
            ensure!(cluster.nodes[0].run(&check).status.code() == Some(3), "{id} has no opt-out");
        }
        let [peak, restarted] = [peak, max_memory(&cluster, "VmRSS:")?]
            .map(|mib| (mib - empty) * 1024.0 * 1024.0 / as_float(customers));
        println!(
            "| {customers} | {} | {links:.1} | {opt_outs:.1} | {consents:.1} | \
             {late_percent:.2} | {worst_p99:.1} | {peak:.0}, {restarted:.0} | {stop:.1} | {startup:.1} |",
            options.nodes
        );
    }
    Ok(())
}

fn write_files(dir: &Path, customers: u64) -> anyhow::Result<()> {
    let create = |name: &str, header: &str| -> anyhow::Result<BufWriter<File>> {
        let mut file = BufWriter::new(File::create(dir.join(name))?);
        writeln!(file, "id,email,{header}")?;
        Ok(file)
    };
    let mut links = create("links.csv", "phone")?;
    let mut opt_outs = create("opt-outs.csv", "unsubscribed_at")?;
    let mut consents = create("consents.csv", "consented_at,source")?;
    for id in 1..=customers {
        let row = format!("{id},person{id}@example.com");
        writeln!(links, "{row},+4915{}", 110_000_000 + id)?;
        match id % 5 {
            0 => writeln!(opt_outs, "{row},2026-03-02T09:14:02Z")?,
            1..=3 => writeln!(consents, "{row},2025-05-01T10:00:00Z,checkout form")?,
            _ => {}
        }
    }
    for mut file in [links, opt_outs, consents] {
        file.flush()?;
    }
    Ok(())
}

/// Returns the duration of each step, in seconds.
fn load(cluster: &Cluster, options: &Options, customers: u64) -> anyhow::Result<[f64; 3]> {
    let step = |command: &str, file: &str, (count, expected): (&str, u64)| {
        let path = cluster.dir.path().join(file).display().to_string();
        let mut args: Vec<&str> = command.split(' ').collect();
        args.extend([&path, "--column", "account=id"]);
        let started = Instant::now();
        let summary = finish(spawn(cluster, &args)?)?;
        let seconds = started.elapsed().as_secs_f64();
        ensure!(summary[count] == expected, "rows of {file} are missing: {summary}");
        // About one number in 100,000 ends like a placeholder.
        let left_out = summary["left_out"].as_u64().unwrap_or_default();
        ensure!(left_out <= customers / 10_000, "{file} has {left_out} unlinked identifiers");
        fs::remove_file(path)?;
        Ok(seconds)
    };
    let links = step("identifiers link --file", "links.csv", ("linked", customers))?;
    let import = "import --purpose marketing.email --time-column unsubscribed_at";
    let opt_outs = step(import, "opt-outs.csv", ("changed", customers / 5))?;
    if !options.has_consents {
        return Ok([links, opt_outs, 0.0]);
    }
    let migrate = "migrate consents --purpose marketing.email --time-column consented_at \
        --evidence-column source";
    let recorded = customers / 5 * 3 + (customers % 5).min(3);
    Ok([links, opt_outs, step(migrate, "consents.csv", ("recorded", recorded))?])
}

struct Checks {
    /// The share of checks that failed or exceeded [`CHECK_LIMIT_US`].
    late_percent: f64,
    /// The highest 99th percentile of any five seconds, in milliseconds.
    worst_p99: f64,
}

/// Sends 200 checks per second until `is_done`.
fn send_checks(cluster: &Cluster, is_done: &AtomicBool) -> anyhow::Result<Checks> {
    let args = ["bench", "--purpose", "sale", "--rate", "200", "--duration", "5s"];
    let (mut in_time, mut late, mut worst_p99) = (0, 0, 0.0_f64);
    while !is_done.load(Ordering::Relaxed) {
        let report = finish(spawn(cluster, &args)?)?;
        worst_p99 = worst_p99.max(p99(&report)?);
        let checks = &report["calls"][0];
        late += checks["failed"].as_u64().context("the report has no `failed`")?;
        for bucket in checks["latencies"].as_array().context("the report has no `latencies`")? {
            let calls = bucket["calls"].as_u64().context("a bucket has no `calls`")?;
            if bucket["up_to_us"].as_u64().is_some_and(|limit| limit <= CHECK_LIMIT_US) {
                in_time += calls;
            } else {
                late += calls;
            }
        }
    }
    Ok(Checks { late_percent: 100.0 * as_float(late) / as_float(in_time + late), worst_p99 })
}
