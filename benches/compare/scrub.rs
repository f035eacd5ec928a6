//! The duration of `refrain scrub`. Each binary scrubs the list against its own cluster.

use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter, Write as _};
use std::time::{Duration, Instant};

use anyhow::ensure;

use super::{PEOPLE, System as _, options::Options, refrain::Refrain, requests::address};

/// One row in this many belongs to a person who has opted out.
const ROWS_PER_OPT_OUT: u64 = 10;

pub async fn report(options: &Options, rows: u64) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let list = dir.path().join("list.csv");
    let is_denied = |row: u64| row.is_multiple_of(ROWS_PER_OPT_OUT);
    let line = |row: u64| {
        let person = if is_denied(row) { row % PEOPLE } else { PEOPLE + row };
        format!("{},Ada,Lovelace,{}", address(person), row % 1_000)
    };
    let mut file = BufWriter::new(File::create(&list)?);
    writeln!(file, "email,first_name,last_name,points")?;
    (0..rows).try_for_each(|row| writeln!(file, "{}", line(row)))?;
    file.flush()?;
    let clusters = Refrain::start_all(&options.binaries, Duration::ZERO).await?;
    let list = list.display().to_string();
    for _ in 0..options.rounds {
        for cluster in &clusters {
            let started = Instant::now();
            cluster.run(&["scrub", &list, "--purpose", "analytics", "--force"])?;
            let took = started.elapsed();
            let allowed = BufReader::new(File::open(dir.path().join("list.allowed.csv"))?);
            let expected = (0..rows).filter(|row| !is_denied(*row));
            let expected = expected.map(|row| Some(line(row)));
            let allowed = allowed.lines().skip(1).map(Result::ok);
            ensure!(allowed.eq(expected), "the allowed rows are wrong");
            println!("scrub of {rows} rows: {} {took:.1?}", cluster.name());
        }
    }
    Ok(())
}
