//! Selection of a node's Tokio runtime.
//!
//! A node chooses its runtime from the number of cores, so by default a machine would test only one
//! of the two.

use std::process::Command;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::skip;

const WORKER_THREADS: &str = "TOKIO_WORKER_THREADS";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runtime {
    /// The node's own choice.
    Automatic,
    CurrentThread,
    MultiThread,
}

impl Runtime {
    /// Returns the runtime for the node at `index` in a cluster. The runtimes alternate, and the
    /// test's name determines the first one.
    ///
    /// Returns [`Self::Automatic`] in benchmarks, which are release builds or run on the main
    /// thread.
    pub fn mixed(index: usize) -> Self {
        // Each test runs on a thread that is named after it.
        let thread = std::thread::current();
        let name = thread.name().unwrap_or_default();
        if name == "main" || !cfg!(debug_assertions) {
            return Self::Automatic;
        }
        let offset: usize = name.bytes().map(usize::from).sum();
        if (offset + index).is_multiple_of(2) {
            Self::MultiThread
        } else if has_few_cores() || !CPU_PAIRS.is_empty() {
            Self::CurrentThread
        } else {
            Self::Automatic
        }
    }

    /// Returns a command that runs `program`, which is a node or its wrapper, with this runtime.
    pub(crate) fn command(self, program: &str) -> Command {
        static NEXT_PAIR: AtomicUsize = AtomicUsize::new(0);
        let mut command = Command::new(program);
        match self {
            Self::Automatic => {}
            Self::MultiThread => {
                command.env(WORKER_THREADS, "3");
            }
            Self::CurrentThread => {
                // No setting selects this runtime, so restrict the node to two cores.
                if !has_few_cores() {
                    let pair = NEXT_PAIR.fetch_add(1, Ordering::Relaxed) % CPU_PAIRS.len();
                    command = Command::new("taskset");
                    command.args(["-c", CPU_PAIRS[pair].as_str(), program]);
                }
                command.env_remove(WORKER_THREADS);
            }
        }
        command
    }
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn has_few_cores() -> bool {
    cores() <= 2
}

/// The pairs of CPUs that `taskset` accepts. Nodes rotate through them to spread the load.
static CPU_PAIRS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let pairs: Vec<String> = (0..cores() / 2)
        .map(|pair| format!("{},{}", pair * 2, pair * 2 + 1))
        .filter(|pair| {
            let arguments = ["-c", pair.as_str(), "true"];
            let output = Command::new("taskset").args(arguments).output();
            output.is_ok_and(|output| output.status.success())
        })
        .collect();
    if pairs.is_empty() {
        skip("taskset", "no node will use the current-thread runtime");
    }
    pairs
});
