//! Runs many seeds, each in its own process and two at a time. A failure prints the command that
//! reproduces it.

use std::io::Read as _;
use std::ops::ControlFlow;
use std::process::{Child, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use test_support::invariants::tally::Tally;

use crate::faults::KINDS;
use crate::run::{Summary, run};
use crate::subprocess;

/// Default number of seeds.
const SEEDS: u64 = 2;
/// A run of at least this many seeds must cover every kind of fault.
const COVERING_SEEDS: u64 = 100;
/// Default length of the fault phase, in simulated seconds.
const SECONDS: u64 = 8;
/// Maximum number of concurrent child processes.
const CONCURRENCY: usize = 2;
/// Time after which a seed is considered hung.
const SEED_TIMEOUT: Duration = Duration::from_secs(300);
/// Prefix of the summary line in a child process's stdout.
const SUMMARY_PREFIX: &str = "summary: ";

/// Parses a number from an environment variable.
fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Returns the failure messages listed in the environment variable `UNTIL`, separated by `|`.
/// Mutation tests set this variable to stop the run as soon as all of these messages have appeared.
fn expected_failures() -> Vec<String> {
    let fragment = std::env::var("UNTIL").unwrap_or_default();
    let fragment = fragment.split('|').filter(|fragment| !fragment.is_empty());
    fragment.map(str::to_owned).collect()
}

fn seconds() -> u64 {
    env_number("SECONDS").unwrap_or(SECONDS)
}

#[test]
#[ignore = "runs the seed given in SEED; spawned by the other tests"]
fn one_seed() {
    subprocess::assert_deterministic();
    let seed = env_number("SEED").expect("set SEED to the number of the seed to run");
    if !subprocess::is_child() {
        let status = subprocess::command("seeds::one_seed").status().unwrap();
        assert!(status.success(), "seed {seed}");
        return;
    }
    let verbose = std::env::var_os("TOLD").is_some();
    let summary = run(seed, Duration::from_secs(seconds()), verbose);
    println!("\n{SUMMARY_PREFIX}{}", serde_json::to_string(&summary).unwrap());
}

/// A child process that runs one seed.
struct SeedProcess {
    seed: u64,
    child: Child,
    since: Instant,
    output: thread::JoinHandle<(String, String)>,
}

/// The summary of a seed, or its failure message.
type SeedResult = Result<Summary, String>;

impl SeedProcess {
    fn start(seed: u64) -> Self {
        let mut child = subprocess::command("seeds::one_seed")
            .env("SEED", seed.to_string())
            .env("SECONDS", seconds().to_string())
            .env("RUST_BACKTRACE", "0")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut out, mut err) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
        let output = thread::spawn(move || {
            let errors = thread::spawn(move || {
                let mut text = String::new();
                err.read_to_string(&mut text).map(|_| text)
            });
            let mut text = String::new();
            out.read_to_string(&mut text).unwrap();
            (text, errors.join().unwrap().unwrap())
        });
        Self { seed, child, since: Instant::now(), output }
    }

    /// Returns whether the process has finished, killing it if it has timed out.
    fn poll_finished(&mut self) -> bool {
        if self.child.try_wait().unwrap().is_some() {
            return true;
        }
        if self.since.elapsed() > SEED_TIMEOUT {
            self.child.kill().unwrap();
            return true;
        }
        false
    }

    fn end(mut self) -> (u64, SeedResult) {
        let hung = self.since.elapsed() > SEED_TIMEOUT;
        let status = self.child.wait().unwrap();
        let (out, err) = self.output.join().unwrap();
        let summary = out.lines().find_map(|line| line.strip_prefix(SUMMARY_PREFIX));
        let summary = summary.map(|json| serde_json::from_str(json).unwrap());
        let result = match summary {
            Some(summary) if status.success() => Ok(summary),
            _ => Err(format!(
                "seed {} failed{}; to reproduce:\n  SEED={} SECONDS={} cargo test{} --test \
                 simulation -- --exact seeds::one_seed --ignored --nocapture\n\
                 (set TOLD=1 to print every observation, or SIMULATION_LOG=refrain=debug to print \
                 the node logs)\n\
                 {err}",
                self.seed,
                if hung { ": timed out" } else { "" },
                self.seed,
                seconds(),
                if cfg!(debug_assertions) { "" } else { " --release" },
            )),
        };
        (self.seed, result)
    }
}

/// Runs seeds concurrently and passes each result to `each`. No new seeds start after `each`
/// returns [`ControlFlow::Break`].
fn run_all(
    seeds: impl IntoIterator<Item = u64>,
    mut each: impl FnMut(u64, SeedResult) -> ControlFlow<()>,
) {
    let mut seeds = seeds.into_iter();
    let mut stop = false;
    let mut running: Vec<SeedProcess> = Vec::new();
    loop {
        while !stop
            && running.len() < CONCURRENCY
            && let Some(seed) = seeds.next()
        {
            running.push(SeedProcess::start(seed));
        }
        if running.is_empty() {
            return;
        }
        match running.iter_mut().position(SeedProcess::poll_finished) {
            Some(result) => {
                let (seed, result) = running.swap_remove(result).end();
                stop |= each(seed, result).is_break();
            }
            None => thread::sleep(Duration::from_millis(10)),
        }
    }
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn seed_is_reproducible_across_processes() {
    subprocess::assert_deterministic();
    for seed in [1, 2] {
        let mut traces = Vec::new();
        run_all([seed, seed], |_, result| {
            let summary = result.unwrap_or_else(|message| panic!("{message}"));
            traces.push((summary.trace, summary.tally.operations));
            ControlFlow::Continue(())
        });
        assert_eq!(traces[0], traces[1], "seed {seed}");
    }
}

#[test]
fn many_seeds_hold_every_invariant() {
    subprocess::assert_deterministic();
    let (from, count) = (env_number("FROM").unwrap_or(1), env_number("SEEDS").unwrap_or(SEEDS));
    let mut unseen = expected_failures();
    let stop_early = !unseen.is_empty();
    let start = Instant::now();
    let mut total = Total::default();
    run_all(from..from + count, |seed, result| {
        match result {
            Ok(summary) => total.add(&summary),
            Err(message) => {
                eprintln!("{message}");
                unseen.retain(|fragment| !message.contains(fragment.as_str()));
                total.failed.push(seed);
            }
        }
        let done = total.seeds + total.failed.len();
        if done.is_multiple_of(20) {
            let (operations, failed) = (total.tally.operations, total.failed.len());
            let spent = start.elapsed().as_secs();
            eprintln!(
                "{done} of {count} seeds in {spent} s: {operations} operations, {failed} failed"
            );
        }
        if stop_early && unseen.is_empty() {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    });
    total.print(start.elapsed());
    assert!(total.failed.is_empty(), "seeds {:?} failed", total.failed);
    if count >= COVERING_SEEDS {
        total.assert_covers();
    }
}

/// Minimum average number of acknowledged writes per seed.
const MIN_WRITES_PER_SEED: usize = 30;
/// If a seed completes too few writes, its fault injection phase is extended. The test fails if
/// this happens to more than one in every `PROLONGED_ONE_IN` seeds, which is about five times the
/// usual rate.
const PROLONGED_ONE_IN: usize = 25;

/// Results aggregated over all seeds.
#[derive(Default)]
struct Total {
    seeds: usize,
    failed: Vec<u64>,
    tally: Tally,
    events: u64,
    terms: u64,
    installed: usize,
    by_gates: usize,
    slowest_ms: u64,
    prolonged: usize,
}

impl Total {
    fn add(&mut self, summary: &Summary) {
        self.seeds += 1;
        self.tally.add(&summary.tally);
        self.events += summary.events;
        self.terms += summary.terms;
        self.installed += summary.installed;
        self.by_gates += summary.by_gates;
        self.prolonged += usize::from(summary.prolonged);
        self.slowest_ms = self.slowest_ms.max(summary.served_after_ms);
    }

    fn print(&self, spent: Duration) {
        eprintln!(
            "{} seeds passed in {} s, {} failed: {} operations ({} writes acknowledged, {} reads \
             served, {} unknown, {} definitely failed), {} events, {} terms, {} snapshots \
             installed; slowest recovery {} ms",
            self.seeds,
            spent.as_secs(),
            self.failed.len(),
            self.tally.operations,
            self.tally.acknowledged,
            self.tally.answered,
            self.tally.unknown,
            self.tally.failed,
            self.events,
            self.terms,
            self.installed,
            self.slowest_ms,
        );
        eprintln!("  gates allowed {} checks locally", self.by_gates);
        eprintln!("  the fault phase was extended in {} seeds", self.prolonged);
        for (kind, (times, responses)) in &self.tally.faults {
            eprintln!("  {kind}: injected {times} times, {responses} responses while active");
        }
    }

    /// Asserts sufficient coverage. Every kind of fault must have occurred, with at least one
    /// response received while it was active.
    fn assert_covers(&self) {
        assert!(self.by_gates >= 100 * self.seeds, "gates decided too few checks locally");
        for kind in KINDS.into_iter().chain(crate::gates::KINDS) {
            let (times, responses) = self.tally.faults.get(kind).copied().unwrap_or_default();
            assert!(
                times > 0 && responses > 0,
                "insufficient coverage of {kind}: injected {times} times, {responses} responses \
                 while active"
            );
        }
        let prolonged = self.prolonged;
        assert!(
            prolonged * PROLONGED_ONE_IN <= self.seeds,
            "too many seeds ({prolonged}) needed an extended fault phase because almost no writes \
             succeeded"
        );
        assert!(self.installed > 0, "no snapshot was installed");
        let (acknowledged, seeds) = (self.tally.acknowledged, self.seeds);
        assert!(
            acknowledged >= MIN_WRITES_PER_SEED * seeds,
            "only {acknowledged} writes were acknowledged in {seeds} seeds"
        );
    }
}
