//! Compares Refrain's throughput, latency and CPU cost with etcd, Postgres and a bare gRPC echo
//! server.
//!
//! Run `cargo bench --bench compare [-- [OPTION]... [FILTER]...]`. A `FILTER` is a substring of a
//! row name, such as `check`.
//!
//! | option | effect |
//! | --- | --- |
//! | `--rounds N` | Measures each system `N` times per workload. The default is 5. |
//! | `--seconds N` | Runs each measurement for `N` seconds. The default is 2. |
//! | `--binary PATH` | Adds another Refrain binary, named after its file. Can be repeated. |
//! | `--plot FILE` | Writes an SVG chart of throughput relative to etcd. |
//! | `--sync-delay-us N` | Adds `N` microseconds to each `fsync` and `fdatasync`, using `strace`. |
//! | `--counts` | Reports Refrain's event counts per operation instead of timings. |
//! | `--callgrind` | Reports instructions and allocations per operation, using valgrind. |
//! | `--scrub ROWS` | Reports the duration of `refrain scrub` for a list of that many rows. |
//! | `--import ROWS` | Reports the rate of `refrain import`, for `one node` and `three nodes`. |
//! | `--consents ROWS` | Compares `refrain migrate consents` with concurrent `SetOptIn` calls. |
//! | `--sustained ITEMS` | Reports the rate of batches of opt-outs, at first and over that many items. |
//! | `--regions` | Reports latencies with round trips of 2, 30 and 80 ms between the nodes. |
//! | `--elections` | Counts the elections of idle clusters at those distances, for `--seconds`. |
//!
//! Refrain and etcd each run three nodes on loopback. Postgres runs a primary and one synchronous
//! standby without automatic failover, and its client uses the Postgres protocol instead of gRPC.
//! The echo server is a single process that allows every check without evaluating it. One client
//! thread drives each system in turn and verifies the responses. Absolute numbers vary between
//! machines and over time, so only the ratios are comparable across runs.
//!
//! Single checks also run through the Rust client, plain and with `combine_checks`, in the same
//! rounds and on the same cluster. The other gRPC figures use a minimal client.
//!
//! The benchmark skips etcd and Postgres if they are not installed (Debian packages `etcd-server`
//! and `postgresql`). Without etcd, it reports no ratios. `--counts` uses `perf`, or `strace` for
//! system calls if `perf` fails, and prints `n/a` for each count that it cannot measure.

mod bulk;
mod caller;
mod callgrind;
mod client;
mod counts;
mod delay;
mod disk;
mod echo;
mod etcd;
mod load;
mod options;
mod plot;
mod postgres;
mod postgres_server;
mod procfs;
mod refrain;
mod regions;
mod requests;
mod scrub;
mod slow_disk;
mod table;
mod tracer;

use std::io;
use std::net::TcpListener;
use std::time::Duration;

use anyhow::Context as _;
use test_support::echo_server;

use self::{
    load::{BATCH, Load},
    options::{Mode, Options},
    refrain::Refrain,
    table::{Row, Table},
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Number of people in the data set. Half of them are opted out before measurement starts.
const PEOPLE: u64 = 2_000;

/// Returns `count` consecutive person IDs starting at `from`, wrapping around at `PEOPLE`.
fn people(from: u64, count: usize) -> impl Iterator<Item = u64> {
    (from..).take(count).map(|person| person % PEOPLE)
}

fn is_opted_out(person: u64) -> bool {
    person.is_multiple_of(2)
}

/// Finds unused loopback ports for servers that do not accept port 0.
fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<io::Result<Vec<_>>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}

/// Workloads to run, each with its number of concurrent callers.
const WORKLOADS: [(Workload, usize); 14] = [
    (Workload::Check, 1),
    (Workload::Check, 64),
    (Workload::Check, 256),
    (Workload::CheckAllNodes, 64),
    (Workload::Batch, 1),
    (Workload::Batch, 64),
    (Workload::CheckBesideBatches, 1),
    (Workload::Stream, 4),
    (Workload::OptOut, 1),
    (Workload::OptOut, 64),
    (Workload::OptOut, 256),
    (Workload::BatchOptOut(BATCH), 4),
    (Workload::BatchOptOut(1_000), 4),
    (Workload::Sync, 1),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// A single linearizable check, sent to the leader.
    Check,
    /// A single linearizable check, sent to each node in round-robin order.
    CheckAllNodes,
    /// [`load::BATCH`] checks in one call.
    Batch,
    /// A single check, while 64 callers send batches.
    CheckBesideBatches,
    /// Checks sent over a stream, as fast as the node accepts them.
    Stream,
    /// A single durable write. Each call opts out a new person.
    OptOut,
    /// This many opt-outs of new people in one call. etcd always gets [`BATCH`] puts, because its
    /// limit is 128.
    BatchOptOut(usize),
    /// Like `OptOut`, with evidence. Only Refrain runs it.
    OptIn,
    /// A 200-byte file append followed by `fdatasync`, with no server involved.
    Sync,
}

impl Workload {
    /// Returns the name of the result row.
    fn row(self, callers: usize) -> String {
        let name = match self {
            Self::Check => "check",
            Self::CheckAllNodes => "check across all nodes",
            Self::Batch => "batch of 100 checks",
            Self::CheckBesideBatches => "check beside batches",
            Self::Stream => "streamed checks",
            Self::OptOut => "opt-out",
            Self::BatchOptOut(size) => &format!("batch of {size} opt-outs"),
            Self::OptIn => "opt-in",
            Self::Sync => "append and fdatasync",
        };
        format!("{name}, concurrency {callers}")
    }

    fn load(self, system: &dyn System, callers: usize) -> Option<Load> {
        if self != Self::CheckBesideBatches {
            return system.load(self, callers);
        }
        Some((system.load(Self::Check, callers)?).beside(system.load(Self::Batch, 64)?))
    }
}

/// A system under test. Every response is verified before the call is included in the results.
pub trait System: Sync {
    fn name(&self) -> &str;
    /// Returns the load for `workload`, or `None` if this system has no equivalent operation.
    fn load(&self, workload: Workload, callers: usize) -> Option<Load>;
    /// Returns the process IDs of the system's servers.
    fn processes(&self) -> Vec<u32>;
}

fn main() -> anyhow::Result<()> {
    if std::env::args().any(|argument| argument == echo_server::SERVE) {
        return echo_server::serve();
    }
    let options = Options::parse()?;
    if options.sync_delay_us > 0 {
        slow_disk::enable(options.sync_delay_us)?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    println!("SHA instructions: {}", has_sha_instructions());
    match options.mode {
        Mode::Compare => runtime.block_on(compare(&options)),
        Mode::Counts => runtime.block_on(count(&options)),
        Mode::Callgrind => runtime.block_on(profile(&options)),
        Mode::Regions => runtime.block_on(regions::latency(&options)),
        Mode::Elections => runtime.block_on(regions::elections(&options)),
        Mode::Consents { rows } => runtime.block_on(bulk::consents(&options, rows)),
        Mode::Import { rows } => runtime.block_on(bulk::imports(&options, rows)),
        Mode::Sustained { items } => runtime.block_on(bulk::sustained(&options, items)),
        Mode::Scrub { rows } => runtime.block_on(scrub::report(&options, rows)),
    }
}

/// Returns `yes`, `no` or `unknown`. Refrain hashes several times faster with these instructions.
fn has_sha_instructions() -> &'static str {
    match std::fs::read_to_string("/proc/cpuinfo") {
        Ok(cpu) if (cpu.split_whitespace()).any(|flag| matches!(flag, "sha_ni" | "sha2")) => "yes",
        Ok(_) => "no",
        Err(_) => "unknown",
    }
}

/// Returns the row name, workload and number of callers of each selected row.
fn selected(options: &Options) -> impl Iterator<Item = (String, Workload, usize)> {
    let rows =
        WORKLOADS.into_iter().map(|(workload, callers)| (workload.row(callers), workload, callers));
    rows.filter(move |(name, _, _)| options.selects(name))
}

async fn count(options: &Options) -> anyhow::Result<()> {
    let clusters = Refrain::start_all(&options.binaries, Duration::ZERO).await?;
    println!("{}", counts::HEADER);
    for (name, workload, callers) in selected(options) {
        for cluster in &clusters {
            if let Some(load) = workload.load(cluster, callers) {
                let cells = counts::measure(cluster, &load, options.duration).await?;
                println!("| {name} | {} | {cells} |", cluster.name());
            }
        }
    }
    Ok(())
}

async fn profile(options: &Options) -> anyhow::Result<()> {
    println!("| per operation | binary | instructions | allocations |\n| --- | --- | --- | --- |");
    for binary in [&test_support::binary().into()].into_iter().chain(&options.binaries) {
        let name = binary.file_name().unwrap_or_default().to_string_lossy();
        callgrind::report(&name, &binary.canonicalize()?, options.duration).await?;
    }
    Ok(())
}

async fn compare(options: &Options) -> anyhow::Result<()> {
    let mut systems: Vec<Box<dyn System>> = Vec::new();
    match etcd::Etcd::start(Duration::ZERO).await? {
        Some(etcd) => systems.push(Box::new(etcd)),
        None => println!("etcd not found in PATH; skipping it and the ratios"),
    }
    let clusters = Refrain::start_all(&options.binaries, Duration::ZERO).await?;
    let clients = [false, true].map(|combine| client::RustClient::new(&clusters[0], combine));
    for cluster in clusters {
        systems.push(Box::new(cluster));
    }
    for client in clients {
        systems.push(Box::new(client?));
    }
    match postgres::Postgres::start().await? {
        Some(postgres) => systems.push(Box::new(postgres)),
        None => println!("PostgreSQL not found in PATH or /usr/lib/postgresql; skipping it"),
    }
    systems.push(Box::new(echo::Echo::start()?));
    systems.push(Box::new(disk::Disk::new()?));
    let mut names: Vec<String> = Vec::new();
    for system in &systems {
        let name = system.name().to_owned();
        anyhow::ensure!(
            !names.contains(&name),
            "two systems are named {name}; rename the --binary file"
        );
        names.push(name);
    }
    let mut rows = Vec::new();
    for (name, workload, callers) in selected(options) {
        let mut row = Row::new(name);
        for _ in 0..options.rounds {
            for system in &systems {
                if let Some(load) = workload.load(&**system, callers) {
                    let measurement = load.run(options.duration, &**system).await?;
                    row.add(system.name(), measurement);
                }
            }
        }
        println!("{row}");
        let gain = row.ratio_to(client::COMBINED, client::PLAIN, |round| round.rate);
        if let Some((median, min, max)) = gain {
            println!("  combined relative to plain: {median:.3} ({min:.3} to {max:.3})");
        }
        rows.push(row);
    }
    let table = Table { rows, names };
    print!("{table}");
    if let Some(path) = &options.plot {
        anyhow::ensure!(!table.systems().is_empty(), "--plot requires a workload that ran on etcd");
        std::fs::write(path, plot::draw(&table))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}
