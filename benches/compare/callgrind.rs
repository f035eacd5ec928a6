//! Instructions and allocations per operation, counted by running the nodes under callgrind.
//!
//! Valgrind does not emulate the CPU's SHA extensions, so SHA-256 is excluded from the count.

use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::refrain::Refrain;
use super::{System as _, Workload};

const IMPORT_ROWS: u32 = 50_000;

/// The nodes run about 50 times slower, so their timeouts must be longer.
const SLOW_NODE: &str = "--heartbeat-ms 1000 --election-timeout-min-ms 10000 \
                         --election-timeout-max-ms 20000 --deadline-default-ms 60000";

/// The functions of the global allocator that return new memory.
const ALLOCATING: [&str; 3] = ["mi_malloc_aligned", "mi_zalloc_aligned", "mi_realloc_aligned"];

/// Parts of the names of the SHA-256 compression functions, also in earlier versions.
const SHA_256: [&str; 3] = ["sha2::", "sha256::compress::", "sha256_block"];

/// Prints one table row per operation for `program`.
pub async fn report(name: &str, program: &Path, duration: Duration) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let wrapper = dir.path().join("refrain");
    let script = format!(
        "#!/bin/sh\n[ \"$1\" = serve ] || exec '{program}' \"$@\"\nexec valgrind --tool=callgrind \
         --instr-atstart=no --compress-strings=no --callgrind-out-file='{dir}/%p' '{program}' \
         \"$@\" {SLOW_NODE}\n",
        program = program.display(),
        dir = dir.path().display(),
    );
    fs::write(&wrapper, script)?;
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    let refrain = Refrain::start(name.to_owned(), &wrapper, Duration::ZERO).await?;
    // The leader is first.
    let processes = refrain.processes();
    let mut dumps = 0;
    let mut print = |operation: &str, counted: &[u32], results: f64| {
        control("--dump", &processes)?;
        dumps += 1;
        let (mut instructions, mut allocations) = (0.0, 0.0);
        for process in counted {
            let counts = parse(&fs::read_to_string(dir.path().join(format!("{process}.{dumps}")))?);
            instructions += counts.0 / results;
            allocations += counts.1 / results;
        }
        println!("| {operation} | {name} | {instructions:.0} | {allocations:.1} |");
        anyhow::Ok(())
    };
    control("--instr=on", &processes)?;
    for (operation, workload, callers) in [
        ("one of 64 concurrent opt-outs, all nodes", Workload::OptOut, 64),
        ("batch item, all nodes", Workload::Batch, 64),
    ] {
        let load = refrain.load(workload, callers).context("no such load")?;
        load.warm_up(duration).await?;
        control("--zero", &processes)?;
        print(operation, &processes, load.count_results(duration).await?)?;
    }
    let list = dir.path().join("list.csv");
    let rows = (0..IMPORT_ROWS).fold("email\n".to_owned(), |mut rows, row| {
        let _ = writeln!(rows, "row{row}@example.com");
        rows
    });
    fs::write(&list, rows)?;
    refrain.import(&list).await?;
    print("import row, one follower", &processes[1..2], IMPORT_ROWS.into())
}

fn control(command: &str, processes: &[u32]) -> anyhow::Result<()> {
    let output = Command::new("callgrind_control")
        .arg(command)
        .args(processes.iter().map(u32::to_string))
        .output()
        .context("cannot run callgrind_control; install valgrind")?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

/// Returns the number of instructions and allocations in a callgrind profile.
fn parse(profile: &str) -> (f64, f64) {
    let (mut instructions, mut allocations) = (0.0, 0.0);
    let (mut function, mut callee) = ("", "");
    let mut lines = profile.lines();
    let column = |line: &str, index| {
        let text = line.split(' ').nth(index);
        text.and_then(|text| text.parse().ok()).unwrap_or(0.0)
    };
    while let Some(line) = lines.next() {
        match line.split_once('=') {
            Some(("fn", name)) => function = name,
            Some(("cfn", name)) => callee = name,
            Some(("calls", calls)) => {
                if ALLOCATING.contains(&callee) && !function.contains("mi_") {
                    allocations += column(calls, 0);
                }
                // The next line has the cost of the callee, which is also listed separately.
                lines.next();
            }
            None if line.starts_with(|c: char| c.is_ascii_digit() || "+-*".contains(c))
                && !SHA_256.iter().any(|name| function.contains(name)) =>
            {
                instructions += column(line, 1);
            }
            _ => {}
        }
    }
    (instructions, allocations)
}
