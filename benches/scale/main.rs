//! What grows with the number of people: memory, imports, starts, snapshots, and how long checks wait meanwhile.
//!
//! `cargo bench --profile shipped --bench scale [-- [--plot FILE.svg] [PEOPLE]...]` imports lists into three nodes on this machine, one after
//! another, until so many people have opted out, and measures each time. By default: 100,000, 1 million and 10 million, which takes some ten minutes,
//! 4 GB of memory and 10 GB on the disk.

#[allow(
    dead_code,
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "it is made for tests, which use the rest too"
)]
#[path = "../../tests/processes/support.rs"]
mod support;

mod plot;

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;

use self::support::{Cluster, Node, REFRAIN};

const PURPOSE: &str = "sale";
/// Checks a second, far below what the nodes answer.
const RATE: &str = "1000";

/// What was measured with so many people.
pub struct Measured {
    people: u64,
    /// Rows a second of the list that brought the last of them.
    import: f64,
    /// Of the largest node, in MiB: after the import, and after a restart.
    memory: [f64; 2],
    /// Of checks, in milliseconds: at rest, and while each node makes a snapshot.
    p99: [f64; 2],
    /// The longest that a node took for its snapshot, in seconds.
    snapshot: f64,
    /// From the start of a process until it answers checks, in seconds: the longest, a while after the import.
    start: f64,
    /// During the import and its snapshots, which keep all cores busy. No node fails then.
    elections: u64,
}

fn main() -> anyhow::Result<()> {
    // Cargo adds its own.
    let mut arguments = std::env::args().skip(1).filter(|word| word != "--bench");
    let (mut sizes, mut plot) = (Vec::new(), None);
    while let Some(word) = arguments.next() {
        if word == "--plot" {
            plot = Some(arguments.next().context("--plot needs a file")?);
        } else {
            sizes.push(word.parse().with_context(|| format!("{word}: no number"))?);
        }
    }
    if sizes.is_empty() {
        sizes = vec![100_000, 1_000_000, 10_000_000];
    }
    sizes.sort_unstable();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let all = runtime.block_on(grow(&sizes))?;
    if let Some(file) = plot {
        fs::write(file, plot::draw(&all))?;
    }
    Ok(())
}

async fn grow(sizes: &[u64]) -> anyhow::Result<Vec<Measured>> {
    let mut cluster = Cluster::start(3, &[]).await;
    println!(
        "| people | import, rows/s | memory, MiB: after it, after a restart | p99 of a check, ms: at rest, during snapshots | snapshot, s | start, s | elections |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    let (mut all, mut before) = (Vec::new(), 0);
    for &people in sizes {
        let measured = measure(&mut cluster, before, people).await?;
        println!(
            "| {people} | {:.0} | {:.0}, {:.0} | {:.1}, {:.1} | {:.1} | {:.1} | {} |",
            measured.import,
            measured.memory[0],
            measured.memory[1],
            measured.p99[0],
            measured.p99[1],
            measured.snapshot,
            measured.start,
            measured.elections,
        );
        all.push(measured);
        before = people;
    }
    Ok(all)
}

async fn measure(cluster: &mut Cluster, before: u64, people: u64) -> anyhow::Result<Measured> {
    let list = write_list(cluster.folder.path(), before, people)?;
    let first_term = term(cluster).await?;
    let begun = Instant::now();
    let imported = refrain(cluster, &["import", &list.display().to_string()])?;
    let imported = finish(imported)?;
    let import = as_float(people - before) / begun.elapsed().as_secs_f64();
    ensure!(
        imported["changed"] == people - before,
        "not all are new: {imported}"
    );
    fs::remove_file(list)?;

    let imported = most_memory(cluster)?;
    until_quiet(cluster).await;
    let elections = term(cluster).await? - first_term;
    let mut start = 0.0;
    for node in &mut cluster.nodes {
        node.terminate().await;
        let begun = Instant::now();
        node.restart().await;
        node.until_ready().await;
        start = begun.elapsed().as_secs_f64().max(start);
    }
    let memory = [imported, most_memory(cluster)?];

    let at_rest = p99(&finish(ask(cluster, "5s")?)?)?;
    let snapshots: Vec<usize> = cluster.nodes.iter().map(|node| made(node).len()).collect();
    // What was erased has to leave the log, for which each node that has just started makes a snapshot at once.
    let person = ["--email", "consents@example.com"];
    let consents = ["opt-in", "--evidence", "clicked"];
    finish(refrain(cluster, &[&consents, &person[..]].concat())?)?;
    let asked = ask(cluster, "15s")?;
    let erases = ["evidence", "erase"];
    finish(refrain(cluster, &[&erases, &person[..]].concat())?)?;
    let meanwhile = p99(&finish(asked)?)?;
    let new = cluster.nodes.iter().zip(snapshots);
    let new: Vec<f64> = new
        .flat_map(|(node, old)| made(node).split_off(old))
        .collect();
    ensure!(new.len() >= 3, "not all nodes have made a snapshot");
    Ok(Measured {
        people,
        import,
        memory,
        p99: [at_rest, meanwhile],
        snapshot: new.into_iter().fold(0.0, f64::max),
        start,
        elections,
    })
}

async fn term(cluster: &Cluster) -> anyhow::Result<u64> {
    let leader = &cluster.nodes[cluster.leader().await];
    Ok(leader.status().await.context("no status")?.term)
}

fn write_list(folder: &Path, from: u64, to: u64) -> anyhow::Result<PathBuf> {
    let path = folder.join("list.csv");
    let mut file = BufWriter::new(File::create(&path)?);
    writeln!(file, "email")?;
    for person in from..to {
        writeln!(file, "person{person}@example.com")?;
    }
    file.flush()?;
    Ok(path)
}

/// Starts the program, which may call any of the nodes.
fn refrain(cluster: &Cluster, words: &[&str]) -> anyhow::Result<Child> {
    let nodes = cluster.nodes.iter().map(|node| &*node.client);
    let nodes: Vec<&str> = nodes.collect();
    let mut command = Command::new(REFRAIN);
    command.args(words).args(["-o", "json", "--endpoint"]);
    command.arg(nodes.join(",")).stdin(Stdio::null());
    if words[0] != "evidence" {
        command.args(["--purpose", PURPOSE]);
    }
    Ok(command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?)
}

/// What it printed, once it has ended well.
fn finish(child: Child) -> anyhow::Result<Value> {
    let output = child.wait_with_output()?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{complaint}");
    Ok(serde_json::from_slice(&output.stdout)?)
}

fn ask(cluster: &Cluster, duration: &str) -> anyhow::Result<Child> {
    let words = ["bench", "--rate", RATE, "--duration", duration];
    refrain(cluster, &words)
}

fn p99(benched: &Value) -> anyhow::Result<f64> {
    let p99 = benched["calls"][0]["p99_us"].as_f64();
    Ok(p99.context("no call was answered")? / 1e3)
}

/// How long a node took for each snapshot that it has made, in seconds, as its log tells.
fn made(node: &Node) -> Vec<f64> {
    let log = node.log();
    let lines = log.lines().filter(|line| line.contains("made a snapshot"));
    let took = lines.filter_map(|line| {
        let (_, took) = line.split_once("took_ms=")?;
        took.split_whitespace().next()?.parse::<f64>().ok()
    });
    took.map(|ms| ms / 1e3).collect()
}

/// Waits until no node makes snapshots of the import any more.
async fn until_quiet(cluster: &Cluster) {
    let made = || -> Vec<f64> { cluster.nodes.iter().flat_map(made).collect() };
    let (mut last, mut since) = (made(), Instant::now());
    let longest = |all: &[f64]| all.iter().copied().fold(1.0, f64::max);
    while since.elapsed().as_secs_f64() < 3.0 * longest(&last) {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let now = made();
        if now != last {
            (last, since) = (now, Instant::now());
        }
    }
}

fn most_memory(cluster: &Cluster) -> anyhow::Result<f64> {
    let nodes = cluster.nodes.iter().map(memory_of);
    let nodes = nodes.collect::<anyhow::Result<Vec<_>>>()?;
    Ok(nodes.into_iter().fold(0.0, f64::max))
}

/// What a node has in memory, in MiB.
fn memory_of(node: &Node) -> anyhow::Result<f64> {
    let pid = node.pid().context("the node has ended")?;
    let status = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero()))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next());
    Ok(kib.context("no VmRSS")?.parse::<f64>()? / 1024.0)
}

#[allow(clippy::cast_precision_loss, reason = "for people to read")]
pub fn as_float(number: u64) -> f64 {
    number as f64
}
