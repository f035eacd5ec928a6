//! Process statistics from `/proc`. See `proc(5)`.

use std::collections::BTreeMap;
use std::fs;

/// `USER_HZ`, the unit in which Linux reports CPU time. See `time(7)`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns the field of `/proc/PID/stat` with the given number, which must be at least 3.
fn stat_field(stat: &str, number: usize) -> Option<u32> {
    // Field 2 is the command name in parentheses, which can contain spaces.
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_whitespace().nth(number - 3)?.parse().ok()
}

fn read_stat(process: u32) -> Option<String> {
    fs::read_to_string(format!("/proc/{process}/stat")).ok()
}

/// Returns the process or thread IDs in `directory`.
fn ids(directory: &str) -> Vec<u32> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// Returns `parents` and their direct children.
pub fn with_children(parents: &[u32]) -> Vec<u32> {
    let mut processes = ids("/proc");
    processes.retain(|process| {
        let parent = read_stat(*process).and_then(|stat| stat_field(&stat, 4));
        parents.contains(process) || parent.is_some_and(|parent| parents.contains(&parent))
    });
    processes
}

/// Returns the total user and system CPU time of `processes`, in seconds. A child that has exited,
/// such as an autovacuum worker, is included in its parent's time.
pub fn cpu_time(processes: &[u32]) -> f64 {
    let mut ticks = 0.0;
    for stat in processes.iter().copied().filter_map(read_stat) {
        // `utime`, `stime`, `cutime` and `cstime`.
        let fields = (14..=17).filter_map(|number| stat_field(&stat, number));
        ticks += fields.map(f64::from).sum::<f64>();
    }
    ticks / TICKS_PER_SECOND
}

/// Returns the voluntary context switches of each thread of `processes`, by thread ID.
pub fn voluntary_switches(processes: &[u32]) -> BTreeMap<u32, f64> {
    let read = |path: &str| -> Option<f64> {
        let status = fs::read_to_string(path).ok()?;
        let (_, rest) = status.split_once("\nvoluntary_ctxt_switches:")?;
        rest.split_whitespace().next()?.parse().ok()
    };
    let mut switches = BTreeMap::new();
    for process in processes {
        for thread in ids(&format!("/proc/{process}/task")) {
            if let Some(count) = read(&format!("/proc/{process}/task/{thread}/status")) {
                switches.insert(thread, count);
            }
        }
    }
    switches
}
