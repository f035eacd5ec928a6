//! Runs a cluster, its clients and the fault injector from one seed, then checks the recorded
//! history.

use std::time::Duration;

use rand::RngExt as _;
use serde::{Deserialize, Serialize};
use test_support::{
    invariants::{
        self,
        coverage::{RequiredCoverage, shortfalls},
        tally::Tally,
    },
    workload::feed,
};

use crate::clients::Client;
use crate::faults::{KINDS, enabled_kinds};
use crate::gates::Gates;
use crate::hosts::Host;
use crate::log_counter::LogCounter;
use crate::nemesis::Nemesis;
use crate::operator::Operator;
use crate::person::Person;
use crate::random::stream;
use crate::record::{Phase, Record};
use crate::settings;
use crate::watchers::watch;
use crate::world::network;

const CLIENTS: usize = 5;
/// Sets the minimum write rate: a run must acknowledge one write for every `SECONDS_PER_WRITE`
/// seconds of planned fault injection. A run with fewer writes is not a meaningful test.
///
/// The requirement is lenient because some seeds produce severe faults. The average over many seeds
/// is checked separately.
const SECONDS_PER_WRITE: u64 = 4;
/// Maximum length of the fault injection phase, as a multiple of its planned length. The phase is
/// extended if frequent faults allow too few writes to succeed.
const MAX_FAULT_ROUNDS: u32 = 3;

/// The results of one run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Summary {
    /// Hash of all observations.
    pub trace: String,
    /// Counts of outcomes and faults.
    pub tally: Tally,
    /// The final Raft term, which approximates the number of elections.
    pub terms: u64,
    /// Number of snapshots installed.
    pub installed: usize,
    /// Number of checks that gates allowed locally.
    pub by_gates: usize,
    /// Final number of events.
    pub events: u64,
    /// Milliseconds from the end of the faults until every member served requests again.
    pub served_after_ms: u64,
    /// Whether the fault phase was extended because too few writes had succeeded.
    pub prolonged: bool,
}

/// Runs one seed, injecting faults for the duration `faults`. With `verbose`, prints every
/// observation.
///
/// # Panics
/// Panics if an invariant is violated or the run has insufficient coverage.
pub fn run(seed: u64, faults: Duration, verbose: bool) -> Summary {
    let logs = LogCounter::install();
    let mut random = stream(seed, "world");
    // Use either three members and a spare host, or five members.
    let (nodes, members) = if random.random_bool(0.8) { (4, 3) } else { (5, 5) };
    let compaction = (random.random_range(512..4_096), random.random_range(0..20));
    let mut sim = network(seed, faults * MAX_FAULT_ROUNDS + Duration::from_secs(300));
    let record = Record::new(verbose);
    record.borrow_mut().note(format_args!(
        "seed {seed}: {members} members of {nodes} hosts, compaction {compaction:?}"
    ));
    let hosts = (0..nodes).map(|node| Host::start(&mut sim, seed, node, Some(compaction), |_| {}));
    let hosts = hosts.collect();
    for id in 0..CLIENTS + 2 {
        let random = stream(seed, &format!("client {id}"));
        let client = Client::new(id, nodes, record.clone(), random);
        record.borrow_mut().active_clients += 1;
        let ended = record.clone();
        sim.client(format!("client-{id}"), async move {
            match id {
                ..CLIENTS => client.run().await,
                CLIENTS => client.probe().await,
                _ => client.overtake_opt_ins().await,
            }
            ended.borrow_mut().active_clients -= 1;
            Ok(())
        });
    }
    let person = Person::new(nodes, record.clone(), stream(seed, "person"));
    sim.client("person", async move {
        person.run().await;
        Ok(())
    });
    let changes = settings::run(nodes, record.clone(), stream(seed, "settings"));
    sim.client("settings", async move {
        changes.await;
        Ok(())
    });
    for (id, filter) in feed::filters().into_iter().enumerate() {
        let random = stream(seed, &format!("watcher {id}"));
        let watching = watch(nodes, filter, record.clone(), random);
        sim.client(format!("watcher-{id}"), async move {
            watching.await;
            Ok(())
        });
    }
    let operator = Operator::new(nodes, members, record.clone());
    sim.client("operator", async move {
        operator.run().await;
        Ok(())
    });

    let mut nemesis = Nemesis::new(hosts, members, record.clone(), stream(seed, "nemesis"));
    let mut gates = (enabled_kinds().len() == KINDS.len())
        .then(|| Gates::start(&mut sim, seed, nodes, record.clone()));
    let needed = needed(faults);
    let (mut over_at, mut times) = (None, 1);
    loop {
        let done = sim.step().unwrap_or_else(|error| panic!("the simulation failed: {error}"));
        let now = sim.elapsed();
        record.borrow_mut().set_now(now);
        nemesis.tick(&mut sim);
        if let Some(gates) = &mut gates {
            gates.act(&mut sim);
        }
        let phase = record.borrow().phase;
        if phase == Phase::Faults {
            let over = *over_at.get_or_insert(now + faults);
            if now < over {
                nemesis.act(&mut sim, over);
            } else if times < MAX_FAULT_ROUNDS
                && Tally::of(&record.borrow().history).acknowledged < needed
            {
                (over_at, times) = (None, times + 1);
            } else {
                nemesis.heal(&mut sim);
                let mut record = record.borrow_mut();
                record.phase = Phase::Healing;
                record.note("all faults healed");
            }
        } else if phase == Phase::Healing {
            nemesis.process_operator_result(&mut sim);
        }
        if done {
            break;
        }
    }
    drop(sim);
    // Allow for the millisecond resolution of timers.
    record.borrow_mut().history.grace = Duration::from_millis(2);
    let record = record.borrow();
    let report = invariants::check_invariants(&record.history);
    report.assert_holds();
    assert_eq!(
        record.divergence_alarm, None,
        "a node raised a divergence alarm although the checker found no violation"
    );
    let summary = Summary {
        trace: record.trace(),
        tally: Tally::of(&record.history),
        terms: record.term,
        installed: logs.count("installed a snapshot"),
        by_gates: record.history.at_gates.len(),
        events: record.goal,
        served_after_ms: record
            .recovery_time
            .map_or(0, |elapsed| u64::try_from(elapsed.as_millis()).unwrap()),
        prolonged: times > 1,
    };
    let needs =
        RequiredCoverage { faults: Vec::new(), acknowledged: needed, compared: 1, gave_up: 0 };
    let short = shortfalls(&record.history, &report, &needs);
    assert!(short.is_empty(), "the run has insufficient coverage: {short:#?}");
    summary
}

/// Returns the minimum number of writes that a run must acknowledge.
fn needed(faults: Duration) -> usize {
    // Skip the minimum if some fault kinds are disabled. A run that injects only the most severe
    // faults may acknowledge almost no writes.
    if enabled_kinds().len() < KINDS.len() {
        return 0;
    }
    usize::try_from(faults.as_secs() / SECONDS_PER_WRITE).unwrap()
}
