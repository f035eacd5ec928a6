//! Crash consistency tests for a node's entire storage. They record the writes of a workload, then
//! run recovery on the disk states that a power failure could leave behind.
//!
//! The approach combines two techniques:
//!
//! - ALICE replays a recorded workload under an abstract model of file system reordering (Pillai et
//!   al., "All File Systems Are Not Created Equal", OSDI 2014).
//! - `CrashMonkey` and B3 test every possible crash in a bounded workload (Mohan et al., "Finding
//!   Crash-Consistency Bugs with Bounded Black-Box Crash Testing", OSDI 2018).
//!
//! The model in [`disk`] gives fewer guarantees than any real file system.
//!
//! The workload and the choice of states are seeded, but thread scheduling is not, so each run
//! covers different states.
//!
//! For a longer run, use `CRASH_STATES=2500 cargo test -p refrain-storage
//! survive_any_power_failure`.

mod disk;
mod node;
mod trace;
mod workload;

pub(crate) use self::node::open_when_unlocked;

use std::collections::HashSet;
use std::io::Write as _;
use std::path::Path;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use disk::{CrashDisk, CrashState};
use node::recover;
use trace::DiskStep;
use workload::Workload;

/// Number of crash states to test if `CRASH_STATES` is not set.
const DEFAULT_STATES: usize = 300;
/// Number of workloads from which the crash states are generated.
const WORKLOADS: u64 = 3;
/// Maximum number of unsynced changes for which every subset is tested.
const MAX_EXHAUSTIVE_CHANGES: usize = 4;
/// Number of random subsets to test when there are too many unsynced changes to test them all.
const RANDOM_SUBSETS: usize = 6;
/// The resume check runs on every Nth crash state, where N is this value. The check writes to the
/// recovered storage, then closes and reopens the storage.
const RESUME_EVERY: usize = 8;
/// The downgrade check runs on one in this many crash states. The check repeats the recovery
/// without the backup copy of the newest log records, because older versions do not read that copy.
/// For every other crash state, the recovery is instead repeated with one bit of the log flipped.
const DOWNGRADE_EVERY: usize = 4;

#[test]
fn acknowledged_writes_survive_any_power_failure() {
    let requested = std::env::var("CRASH_STATES").ok();
    let wanted: usize = requested.map_or(DEFAULT_STATES, |text| text.parse().unwrap());
    let per_workload = wanted.div_ceil(usize::try_from(WORKLOADS).unwrap());
    let mut tally = Tally::default();
    for seed in 0..WORKLOADS {
        let workload = workload::run(seed);
        check_workload(seed, &workload, per_workload, &mut tally);
    }
    let mut err = std::io::stderr();
    let _ = writeln!(
        err,
        "crash states: recovered {} distinct states from {} recorded steps, with no lost writes or \
         failed opens; {} crash points had at most {MAX_EXHAUSTIVE_CHANGES} unsynced changes and \
         were tested exhaustively. {} states were reopened with one bit of the log flipped: {} \
         were reported as damaged, and the rest lost no data",
        tally.opened, tally.steps, tally.exhaustive, tally.damaged, tally.rejected
    );
    assert!(tally.opened >= wanted, "tested only {} of {wanted} states", tally.opened);
}

#[derive(Default)]
struct Tally {
    opened: usize,
    steps: usize,
    exhaustive: usize,
    damaged: usize,
    rejected: usize,
}

/// Simulates power failures at evenly spaced points in the workload until `wanted` distinct disk
/// states have been tested. If one pass yields too few states, further passes try the skipped
/// points until none remain.
///
/// A crash can be simulated before any step except a block write. A crash between two block writes
/// needs no separate test, because the next crash point already tests states in which only some of
/// the unsynced blocks reached the disk.
fn check_workload(seed: u64, workload: &Workload, wanted: usize, tally: &mut Tally) {
    let steps = &workload.steps;
    let is_crash_point =
        |step: &DiskStep| !matches!(step, DiskStep::Block { .. } | DiskStep::Placeholder);
    let crash_points = steps.iter().filter(|step| is_crash_point(step)).count();
    let mut rng = StdRng::seed_from_u64(seed);
    let mut opened = HashSet::new();
    let stride = (crash_points * (RANDOM_SUBSETS + 2) / wanted).max(1);
    for offset in 0..stride {
        let mut disk = CrashDisk::default();
        let mut crash_point = 0;
        for (number, step) in steps.iter().enumerate() {
            if is_crash_point(step) && crash_point % stride == offset {
                tally.exhaustive += usize::from(disk.pending() <= MAX_EXHAUSTIVE_CHANGES);
                for mut state in states(&disk, &mut rng) {
                    if !opened.insert(state.digest()) {
                        continue;
                    }
                    let resume = opened.len() % RESUME_EVERY == 0;
                    check_state((seed, number), workload, &state, "nothing", |dir| {
                        check_recovery(dir, workload, &state, resume)
                    });
                    if opened.len() % DOWNGRADE_EVERY == 1 {
                        // Simulate rolling back to an older version immediately after the power
                        // failure.
                        state.clear_tail_copy();
                        check_state((seed, number), workload, &state, "nothing", |dir| {
                            check_recovery(dir, workload, &state, resume)
                        });
                    } else {
                        let damage = state.damage(&mut rng);
                        tally.damaged += 1;
                        check_state((seed, number), workload, &state, &damage, |dir| {
                            let rejected = check_damaged_recovery(dir, workload, &state)?;
                            tally.rejected += usize::from(rejected);
                            Ok(())
                        });
                    }
                }
            }
            crash_point += usize::from(is_crash_point(step));
            disk.apply(step);
        }
        if opened.len() >= wanted {
            break;
        }
    }
    tally.opened += opened.len();
    tally.steps += steps.len();
}

/// Returns crash states in which none, all, or various subsets of the unsynced changes reached the
/// disk.
fn states(disk: &CrashDisk, rng: &mut StdRng) -> Vec<CrashState> {
    let pending = disk.pending();
    if pending <= MAX_EXHAUSTIVE_CHANGES {
        let all = 0..1_u32 << pending;
        return all.map(|subset| disk.crash(|change| subset >> change & 1 == 1)).collect();
    }
    // Include the reorderings that commonly expose bugs: only the last change survives, or all
    // changes except the first survive.
    let last = pending - 1;
    let mut states = vec![
        disk.crash(|_| false),
        disk.crash(|_| true),
        disk.crash(|change| change == last),
        disk.crash(|change| change != 0),
    ];
    // Add one random prefix of the changes, followed by random subsets.
    let prefix = rng.random_range(1..pending);
    states.push(disk.crash(|change| change < prefix));
    for _ in 1..RANDOM_SUBSETS {
        let odds = rng.random_range(0.05..0.95);
        states.push(disk.crash(|_| rng.random_bool(odds)));
    }
    states
}

fn check_state(
    (seed, step): (u64, usize),
    workload: &Workload,
    state: &CrashState,
    damage: &str,
    check: impl FnOnce(&Path) -> Result<(), String>,
) {
    let dir = workload::new_temp_dir();
    state.write_to(dir.path());
    if let Err(error) = check(dir.path()) {
        let description = format!("{:?}", workload.steps[step]);
        let description: String = description.chars().take(80).collect();
        // Save the failing state, because thread scheduling is nondeterministic and a rerun may not
        // reproduce it.
        let saved_dir = workload::new_temp_dir().keep();
        state.write_to(&saved_dir);
        panic!(
            "workload {seed}, before step {step} ({description}), damaged: {damage}, state saved \
             in {}: {error}",
            saved_dir.display()
        );
    }
}

/// Recovers from a crash state and checks that all acknowledged operations survived. If `resume` is
/// set, also checks that new writes survive a restart.
fn check_recovery(
    dir: &Path,
    workload: &Workload,
    state: &CrashState,
    resume: bool,
) -> Result<(), String> {
    let open_failed = |text| format!("failed to open undamaged storage: {text}");
    let mut node = recover(dir).map_err(open_failed)?;
    workload.history.allows(state.acked(), &node.state)?;
    if resume {
        node.exercise();
        let expected = node.state.clone();
        drop(node);
        let again = recover(dir).map_err(open_failed)?;
        if again.state != expected {
            return Err("writes made after recovery did not survive a restart".to_owned());
        }
    }
    Ok(())
}

/// Attempts recovery from a crash state in which the log is also damaged. The log must either
/// retain all acknowledged operations or fail to open. Returns `true` if it failed to open.
fn check_damaged_recovery(
    dir: &Path,
    workload: &Workload,
    state: &CrashState,
) -> Result<bool, String> {
    match recover(dir) {
        Ok(node) => workload.history.allows_damaged(state.acked(), &node.state).map(|()| false),
        Err(text) if text.starts_with("refusing to start") => Ok(true),
        Err(other) => Err(other),
    }
}
