//! Measures how memory use, import and scrub rates, startup time, snapshot time and check latency
//! scale with the number of people.
//!
//! `cargo bench --profile shipped --bench scale [-- [--plot FILE.svg] [--binary PATH] [PEOPLE]...]`
//! starts three local nodes. For each size in `PEOPLE`, it imports opt-outs until the cluster
//! reaches that size and then takes measurements. The default sizes are 100,000, 1 million and 10
//! million, which need about five minutes, 4 GB of memory and 10 GB of disk space. `--binary`
//! selects another build for the nodes and the CLI.
//!
//! With `--customers NODES`, it instead moves that many ordinary customers into a new cluster of
//! `NODES` nodes. `--no-consents` then leaves out the consents and their evidence.

mod customers;
mod plot;

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use test_support::{Cluster, Node};

const PURPOSE: &str = "sale";
/// Checks per second during latency measurements, far below the cluster's capacity.
const RATE: &str = "1000";
/// Maximum number of rows in the scrubbed list.
const SCRUB_ROWS: u64 = 1_000_000;
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);

/// Results for one data set size.
pub struct SizeResult {
    people: u64,
    /// Throughput, in rows per second, of the import that grew the data set to this size.
    import: f64,
    /// Throughput, in rows per second, of scrubbing the most recently imported people.
    scrub: f64,
    /// Highest resident memory of any node, in MiB. Measured after the import and again after a
    /// restart.
    memory: [f64; 2],
    /// 99th percentile check latency in milliseconds. Measured first with no snapshot running, and
    /// then for 15 seconds after triggering a snapshot on every node.
    p99: [f64; 2],
    /// Longest snapshot duration of any node, in seconds.
    snapshot: f64,
    /// Longest time from process start until a node serves checks, in seconds. Measured once the
    /// cluster is idle after the import.
    start: f64,
    /// Number of leader elections during the import and the snapshots that it triggers. No node
    /// fails during this period, but all cores are saturated.
    elections: u64,
}

fn main() -> anyhow::Result<()> {
    // Ignore the `--bench` flag that `cargo bench` passes to the binary.
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let (mut sizes, mut plot) = (Vec::new(), None);
    let mut binary = test_support::binary().to_owned();
    let (mut nodes, mut has_consents) = (None, true);
    while let Some(argument) = arguments.next() {
        if argument == "--plot" {
            plot = Some(arguments.next().context("--plot requires a file name")?);
        } else if argument == "--customers" {
            nodes = Some(arguments.next().context("--customers requires a node count")?.parse()?);
        } else if argument == "--no-consents" {
            has_consents = false;
        } else if argument == "--binary" {
            binary = fs::canonicalize(arguments.next().context("--binary requires a path")?)?;
        } else {
            sizes.push(argument.parse().with_context(|| format!("`{argument}` is not a number"))?);
        }
    }
    if sizes.is_empty() && nodes.is_some() {
        sizes = vec![1_000_000];
    } else if sizes.is_empty() {
        sizes = vec![100_000, 1_000_000, 10_000_000];
    }
    sizes.sort_unstable();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    if let Some(nodes) = nodes {
        let options = customers::Options { nodes, has_consents };
        return runtime.block_on(customers::run(&binary, &options, &sizes));
    }
    let results = runtime.block_on(grow(&binary, &sizes))?;
    if let Some(file) = plot {
        fs::write(file, plot::draw(&results))?;
    }
    Ok(())
}

async fn grow(binary: &Path, sizes: &[u64]) -> anyhow::Result<Vec<SizeResult>> {
    let mut cluster = Cluster::start_as(binary, 3, &[]).await;
    println!(
        "| people | import, rows/s | scrub, rows/s | memory, MiB: after import, after restart | \
         check p99, ms: idle, during snapshots | snapshot, s | startup, s | elections |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- |");
    let (mut results, mut before) = (Vec::new(), 0);
    for &people in sizes {
        let result = measure(&mut cluster, before, people).await?;
        println!(
            "| {people} | {:.0} | {:.0} | {:.0}, {:.0} | {:.1}, {:.1} | {:.1} | {:.1} | {} |",
            result.import,
            result.scrub,
            result.memory[0],
            result.memory[1],
            result.p99[0],
            result.p99[1],
            result.snapshot,
            result.start,
            result.elections,
        );
        results.push(result);
        before = people;
    }
    Ok(results)
}

async fn measure(cluster: &mut Cluster, before: u64, people: u64) -> anyhow::Result<SizeResult> {
    let list = write_list(cluster.dir.path(), before, people)?;
    let first_term = term(cluster).await?;
    let started = Instant::now();
    let imported = refrain(cluster, &["import", &list.display().to_string()])?;
    let imported = finish(imported)?;
    let import = as_float(people - before) / started.elapsed().as_secs_f64();
    ensure!(
        imported["changed"] == people - before,
        "the import did not create an opt-out for every row: {imported}"
    );
    fs::remove_file(list)?;

    let imported = max_memory(cluster, "VmRSS:")?;
    until_quiet(cluster).await;
    let elections = term(cluster).await? - first_term;
    let mut start = 0.0;
    for node in &mut cluster.nodes {
        node.terminate().await;
        let started = Instant::now();
        node.restart().await;
        node.until_ready().await;
        start = started.elapsed().as_secs_f64().max(start);
    }
    let memory = [imported, max_memory(cluster, "VmRSS:")?];
    let scrub = scrub_rate(cluster, people)?;

    let at_rest = p99(&finish(start_bench(cluster, "5s")?)?)?;
    let snapshots: Vec<usize> =
        cluster.nodes.iter().map(|node| snapshot_durations(node).len()).collect();
    // Erase consent evidence to trigger a snapshot on every node. An erasure requires purging the
    // Raft log, which in turn requires a snapshot. The nodes were just restarted, so they take that
    // snapshot immediately.
    let person = ["--email", "consents@example.com"];
    let opt_in = ["opt-in", "--evidence", "clicked"];
    finish(refrain(cluster, &[&opt_in, &person[..]].concat())?)?;
    let bench = start_bench(cluster, "15s")?;
    let erase = ["evidence", "erase"];
    finish(refrain(cluster, &[&erase, &person[..]].concat())?)?;
    let during_snapshots = p99(&finish(bench)?)?;
    let snapshot = longest_new_snapshot(cluster, &snapshots).await?;
    Ok(SizeResult {
        people,
        import,
        scrub,
        memory,
        p99: [at_rest, during_snapshots],
        snapshot,
        start,
        elections,
    })
}

fn scrub_rate(cluster: &Cluster, people: u64) -> anyhow::Result<f64> {
    let rows = people.min(SCRUB_ROWS);
    let list = write_list(cluster.dir.path(), people - rows, people)?;
    let started = Instant::now();
    let args = ["scrub", &list.display().to_string(), "--force"];
    let summary = finish(refrain(cluster, &args)?)?;
    ensure!(summary["denied"] == rows, "not every row was denied: {summary}");
    Ok(as_float(rows) / started.elapsed().as_secs_f64())
}

async fn term(cluster: &Cluster) -> anyhow::Result<u64> {
    let leader = &cluster.nodes[cluster.leader().await];
    Ok(leader.status().await.context("cannot get the leader's status")?.term)
}

fn write_list(dir: &Path, from: u64, to: u64) -> anyhow::Result<PathBuf> {
    let path = dir.join("list.csv");
    let mut file = BufWriter::new(File::create(&path)?);
    writeln!(file, "email")?;
    for person in from..to {
        writeln!(file, "person{person}@example.com")?;
    }
    file.flush()?;
    Ok(path)
}

/// Spawns the CLI for [`PURPOSE`].
fn refrain(cluster: &Cluster, args: &[&str]) -> anyhow::Result<Child> {
    if args[0] == "evidence" {
        return spawn(cluster, args);
    }
    spawn(cluster, &[args, &["--purpose", PURPOSE]].concat())
}

/// Spawns the CLI with all nodes as endpoints.
fn spawn(cluster: &Cluster, args: &[&str]) -> anyhow::Result<Child> {
    let nodes = cluster.nodes.iter().map(|node| &*node.client);
    let nodes: Vec<&str> = nodes.collect();
    let mut command = Command::new(&cluster.nodes[0].program);
    command.args(args).args(["-o", "json", "--endpoint"]);
    command.arg(nodes.join(",")).stdin(Stdio::null());
    Ok(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
}

/// Waits for the CLI to exit successfully and parses its JSON output.
fn finish(child: Child) -> anyhow::Result<Value> {
    let output = child.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{stderr}");
    Ok(serde_json::from_slice(&output.stdout)?)
}

fn start_bench(cluster: &Cluster, duration: &str) -> anyhow::Result<Child> {
    let args = ["bench", "--rate", RATE, "--duration", duration];
    refrain(cluster, &args)
}

fn p99(report: &Value) -> anyhow::Result<f64> {
    let p99 = report["calls"][0]["p99_us"].as_f64();
    Ok(p99.context("the benchmark completed no calls")? / 1e3)
}

/// Returns the duration of each snapshot in the node's log output, in seconds.
fn snapshot_durations(node: &Node) -> Vec<f64> {
    let log = node.log();
    let lines = log.lines().filter(|line| line.contains("made a snapshot"));
    let took = lines.filter_map(|line| {
        let (_, took) = line.split_once("took_ms=")?;
        took.split_whitespace().next()?.parse::<f64>().ok()
    });
    took.map(|ms| ms / 1e3).collect()
}

/// Waits until each node has taken more snapshots than its entry in `counts`. Returns the longest
/// duration among the new ones, in seconds.
async fn longest_new_snapshot(cluster: &Cluster, counts: &[usize]) -> anyhow::Result<f64> {
    let (deadline, mut longest) = (Instant::now() + SNAPSHOT_TIMEOUT, 0.0);
    for (node, &count) in cluster.nodes.iter().zip(counts) {
        while snapshot_durations(node).len() <= count {
            ensure!(Instant::now() < deadline, "not every node took a snapshot");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let new = snapshot_durations(node).split_off(count);
        longest = new.into_iter().fold(longest, f64::max);
    }
    Ok(longest)
}

/// Waits until the nodes have finished the snapshots that the import triggered.
async fn until_quiet(cluster: &Cluster) {
    let all_durations =
        || -> Vec<f64> { cluster.nodes.iter().flat_map(snapshot_durations).collect() };
    let (mut last, mut since) = (all_durations(), Instant::now());
    let longest = |durations: &[f64]| durations.iter().copied().fold(1.0, f64::max);
    while since.elapsed().as_secs_f64() < 3.0 * longest(&last) {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let now = all_durations();
        if now != last {
            (last, since) = (now, Instant::now());
        }
    }
}

fn max_memory(cluster: &Cluster, field: &str) -> anyhow::Result<f64> {
    let nodes = cluster.nodes.iter().map(|node| memory_of(node, field));
    let nodes = nodes.collect::<anyhow::Result<Vec<_>>>()?;
    Ok(nodes.into_iter().fold(0.0, f64::max))
}

/// Returns a field of the node's process status, such as `VmRSS:`, in MiB.
fn memory_of(node: &Node, field: &str) -> anyhow::Result<f64> {
    let pid = node.pid().context("the node has exited")?;
    let status = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero()))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.split_whitespace().next());
    Ok(kib.context("the process status lacks the memory use")?.parse::<f64>()? / 1024.0)
}

#[allow(clippy::cast_precision_loss, reason = "the value is only displayed")]
pub fn as_float(number: u64) -> f64 {
    number as f64
}
