//! A single test run: starts a cluster of real processes along with clients and a fault injector,
//! then checks the recorded history.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use rand::seq::SliceRandom as _;
use test_support::{
    TEST_TIMEOUT,
    invariants::{
        check_invariants,
        coverage::{RequiredCoverage, shortfalls},
        history::History,
        tally::Tally,
    },
    workload::feed,
};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::clients::{Client, Role};
use crate::harness::Harness;
use crate::links::Links;
use crate::nemesis::{FaultKind, MIN_RESPONSES, Nemesis};
use crate::record::{Phase, SharedRecord};
use crate::watchers::watch;

/// Number of clients that send random requests throughout the run.
const CLIENTS: usize = 10;
/// Number of burst writers.
const BURST_WRITERS: usize = 12;
/// Interval after which the clients switch to new subjects.
const GENERATION_INTERVAL: Duration = Duration::from_secs(8);
/// Minimum number of acknowledged writes per injected fault.
const ACKNOWLEDGED: usize = 5;
/// Tolerance added to deadlines, because all nodes and clients share a few cores.
const GRACE: Duration = Duration::from_secs(3);

/// The configuration of a run.
#[derive(Debug, Clone)]
pub struct RunConfig {
    /// Seed for all random choices.
    pub seed: u64,
    /// Initial number of cluster members.
    pub members: usize,
    /// Faults to inject. Each supported fault is injected at least once, in random order.
    pub kinds: Vec<FaultKind>,
    /// How long to keep repeating the faults.
    pub duration: Duration,
    /// Maximum duration of a pause, in election timeouts.
    pub longest_pause: f64,
    /// Probability that a fault targets the leader instead of a random member.
    pub leader_bias: f64,
}

/// Statistics of one or more runs.
#[derive(Debug, Clone, Default)]
pub struct Summary {
    tally: Tally,
    events: u64,
    combined: u64,
    installed: usize,
    unchecked: usize,
    longest_pause: Duration,
    max_recovery_time: Duration,
    reasons: BTreeMap<String, usize>,
}

/// Performs a run and returns its statistics.
///
/// # Panics
/// Panics if the run fails, after printing the seed and the location of the data, logs and history.
pub async fn run(config: RunConfig, links: Links) -> Summary {
    let dir = tempfile::Builder::new().prefix("faults-").tempdir().unwrap();
    eprintln!("faults: seed {}, {} members", config.seed, config.members);
    let record = SharedRecord::new(links.nodes());
    let run = perform(&config, links, dir.path(), &record);
    match AssertUnwindSafe(run).catch_unwind().await {
        Ok(summary) => summary,
        Err(panic) => {
            let kept = dir.keep();
            let _ =
                std::fs::write(kept.join("history.txt"), format_history(&record.lock().history));
            eprintln!(
                "seed {} failed with {} members; the data directories, logs and history are in {}",
                config.seed,
                config.members,
                kept.display()
            );
            std::panic::resume_unwind(panic)
        }
    }
}

async fn perform(config: &RunConfig, links: Links, dir: &Path, record: &SharedRecord) -> Summary {
    let seed = config.seed;
    let harness = Harness::start(dir.to_owned(), links, config.members, record.clone()).await;
    record.lock().history.grace = GRACE;
    let roles = [Role::Random; CLIENTS].into_iter();
    let roles = roles.chain([Role::Probe]).chain([Role::Burst; BURST_WRITERS]);
    let clients = roles.enumerate().map(|(id, role)| {
        let client = Client::new(id, role, record.clone(), seed);
        tokio::spawn(client.run())
    });
    let clients: Vec<_> = clients.collect();
    let combined = tokio::spawn(crate::combined::run(clients.len(), record.clone(), seed));
    let watchers = feed::filters().into_iter().zip(1..);
    let watchers =
        watchers.map(|(filter, at)| tokio::spawn(watch(filter, record.clone(), seed + at)));
    let watchers: Vec<_> = watchers.collect();

    let mut nemesis = Nemesis::new(harness, config);
    let done = inject_faults(&mut nemesis, config).await;
    record.lock().phase = Phase::Healing;
    join_all(clients, "a client").await;
    let combined = timeout(TEST_TIMEOUT, combined).await.unwrap().unwrap();
    nemesis.harness.collect().await;
    join_all(watchers, "a watcher").await;

    let record = record.lock();
    let report = check_invariants(&record.history);
    report.assert_holds();
    let needs = RequiredCoverage {
        faults: done.iter().map(|(kind, times)| (kind.name(), *times, MIN_RESPONSES)).collect(),
        acknowledged: ACKNOWLEDGED * done.values().sum::<usize>(),
        compared: 1,
        gave_up: record.subjects.len() / 20,
    };
    let short = shortfalls(&record.history, &report, &needs);
    assert!(short.is_empty(), "insufficient coverage: {short:#?}");
    assert!(combined > 0, "the Rust client combined no checks");
    Summary {
        tally: Tally::of(&record.history),
        events: record.goal,
        combined,
        installed: nemesis.harness.installed(),
        unchecked: report.gave_up(),
        longest_pause: record.longest_pause,
        max_recovery_time: nemesis.harness.max_recovery_time,
        reasons: record.reasons().clone(),
    }
}

/// Injects the configured faults and returns the count for each kind.
async fn inject_faults(nemesis: &mut Nemesis, config: &RunConfig) -> BTreeMap<FaultKind, usize> {
    let began = Instant::now();
    let duration = config.duration;
    let mut done = BTreeMap::new();
    let (mut generation, mut rotated_at) = (0, began);
    loop {
        let mut round = config.kinds.clone();
        round.shuffle(&mut nemesis.random);
        for kind in round {
            let first = !done.contains_key(&kind);
            if !kind.is_supported(&nemesis.harness) || (!first && began.elapsed() > duration) {
                continue;
            }
            let since = Instant::now();
            let description = nemesis.inject(kind).await;
            *done.entry(kind).or_default() += 1;
            let (operations, acknowledged) = {
                let record = nemesis.harness.record.lock();
                (record.history.operations.len(), record.acknowledged())
            };
            eprintln!(
                "{:>6.1} s {kind} took {:.1} s: {description}; {} operations so far, {} writes \
                 acknowledged",
                began.elapsed().as_secs_f64(),
                since.elapsed().as_secs_f64(),
                operations,
                acknowledged,
            );
            if rotated_at.elapsed() > GENERATION_INTERVAL {
                (generation, rotated_at) = (generation + 1, Instant::now());
                nemesis.harness.generation(generation).await;
            }
        }
        if began.elapsed() > duration {
            return done;
        }
    }
}

/// Waits for all `tasks` to finish.
async fn join_all(tasks: Vec<JoinHandle<()>>, name: &str) {
    for task in tasks {
        let ended = timeout(TEST_TIMEOUT, task).await;
        ended.unwrap_or_else(|_| panic!("{name} did not finish in time")).unwrap();
    }
}

/// Formats the whole history for debugging.
fn format_history(history: &History) -> String {
    let mut text = String::new();
    for fault in &history.faults {
        let _ = writeln!(text, "{fault:?}");
    }
    for closure in &history.fail_closed_windows {
        let _ = writeln!(text, "{closure:?}");
    }
    for operation in &history.operations {
        let _ = writeln!(text, "{operation}");
    }
    for journal in &history.journals {
        let _ = writeln!(text, "journal of node {}", journal.node);
        for entry in &journal.entries {
            let _ = writeln!(text, "{entry}");
        }
    }
    text
}

impl Summary {
    /// Adds the statistics of another run.
    pub fn add(&mut self, other: Self) {
        self.tally.add(&other.tally);
        self.events += other.events;
        self.combined += other.combined;
        self.installed += other.installed;
        self.unchecked += other.unchecked;
        self.longest_pause = self.longest_pause.max(other.longest_pause);
        self.max_recovery_time = self.max_recovery_time.max(other.max_recovery_time);
        for (reason, times) in other.reasons {
            *self.reasons.entry(reason).or_default() += times;
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} operations: {} writes acknowledged, {} reads succeeded, {} unknown, {} failed; {} \
             events, {} snapshots installed, {} sub-histories unchecked; longest gap between \
             acknowledged writes {:.1} s, longest recovery after a fault {:.1} s",
            self.tally.operations,
            self.tally.acknowledged,
            self.tally.answered,
            self.tally.unknown,
            self.tally.failed,
            self.events,
            self.installed,
            self.unchecked,
            self.longest_pause.as_secs_f64(),
            self.max_recovery_time.as_secs_f64(),
        )?;
        writeln!(f, "  {} checks decided in combined batches", self.combined)?;
        for (kind, (times, responses)) in &self.tally.faults {
            writeln!(
                f,
                "  {kind}: injected {times} times, {responses} responses during the \
                 fault"
            )?;
        }
        for (reason, times) in &self.reasons {
            writeln!(f, "  {times} calls failed with {reason}")?;
        }
        Ok(())
    }
}
