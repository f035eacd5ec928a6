//! The throughput of large loads. Each round starts new clusters.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use super::{System as _, Workload, load::BATCH, options::Options, refrain::Refrain};

/// Concurrency of the `SetOptIn` calls against which a load is measured.
const CALLERS: usize = 64;

/// Compares `refrain migrate consents` with concurrent `SetOptIn` calls.
pub async fn consents(options: &Options, rows: u32) -> anyhow::Result<()> {
    let file = write("email,at,source", rows, |row| {
        format!("reader{row}@example.com,2024-03-02 09:14:02+00,ticked the box")
    })?;
    let command = "migrate consents --time-column at --evidence-column source";
    for _ in 0..options.rounds {
        for cluster in Refrain::start_all(&options.binaries, Duration::ZERO).await? {
            let rate = rate(&cluster, command, file.path(), ("recorded", rows))?;
            let calls = cluster.load(Workload::OptIn, CALLERS).context("no load")?;
            let calls = calls.run(options.duration, &cluster).await?.rate;
            let (name, ratio) = (cluster.name(), rate / calls);
            println!("{name}: {rate:.0} rows/s, {ratio:.2} of {calls:.0} calls/s");
        }
    }
    Ok(())
}

/// Sends batches of opt-outs for at least `items` people, and reports the rate every five seconds.
pub async fn sustained(options: &Options, items: u32) -> anyhow::Result<()> {
    for _ in 0..options.rounds {
        for cluster in Refrain::start_all(&options.binaries, Duration::ZERO).await? {
            let load = cluster.load(Workload::BatchOptOut(BATCH), 4).context("no load")?;
            let (mut rates, mut total, started) = (Vec::new(), 0.0, Instant::now());
            while total < f64::from(items) {
                let window = Instant::now();
                let results = load.count_results(Duration::from_secs(5)).await?;
                rates.push(results / window.elapsed().as_secs_f64());
                total += results;
            }
            let rate = total / started.elapsed().as_secs_f64();
            let (name, ratio) = (cluster.name(), rate / rates[0]);
            println!(
                "{name}: {rate:.0} items/s, {ratio:.2} of the first five seconds: {rates:.0?}"
            );
        }
    }
    Ok(())
}

/// Imports an address and a phone number per row, into one node and into three.
pub async fn imports(options: &Options, rows: u32) -> anyhow::Result<()> {
    let file = write("email,phone", rows, |row| {
        format!("reader{row}@example.com,+1202{}", 6_000_000 + row)
    })?;
    for (nodes, name) in [(1, "one node"), (3, "three nodes")] {
        for _ in (0..options.rounds).filter(|_| options.selects(name)) {
            for program in [&test_support::binary().into()].into_iter().chain(&options.binaries) {
                let program = program.canonicalize()?;
                let cluster = Refrain::with_nodes(nodes, String::new(), &program, Duration::ZERO);
                let rate = rate(&cluster.await?, "import", file.path(), ("changed", rows))?;
                println!("import, {name}: {} {rate:.0} rows/s", program.display());
            }
        }
    }
    Ok(())
}

fn write(
    header: &str,
    rows: u32,
    line: impl Fn(u32) -> String,
) -> anyhow::Result<tempfile::NamedTempFile> {
    let list = tempfile::NamedTempFile::new()?;
    let mut file = BufWriter::new(File::create(&list)?);
    writeln!(file, "{header}")?;
    (0..rows).try_for_each(|row| writeln!(file, "{}", line(row)))?;
    file.flush()?;
    Ok(list)
}

/// Runs a command, verifies that `field` of its summary counts all rows, and returns rows per
/// second.
fn rate(
    cluster: &Refrain,
    command: &str,
    file: &Path,
    (field, rows): (&str, u32),
) -> anyhow::Result<f64> {
    let (file, started) = (file.display().to_string(), Instant::now());
    let args = command.split(' ').chain([&file, "--purpose=sale", "-ojson"]);
    let summary = cluster.run(&args.collect::<Vec<_>>())?;
    let rate = f64::from(rows) / started.elapsed().as_secs_f64();
    let summary: serde_json::Value = serde_json::from_slice(&summary)?;
    ensure!(summary[field] == rows, "{summary}");
    Ok(rate)
}
