//! Measures the log's throughput and latency at several batch sizes, compared with a bare
//! append-and-`fdatasync` loop and, optionally, with other builds.
//!
//! Run `cargo bench --bench log [-- [DIR] [--batch ENTRIES]... [--against BINARY]...]`. `DIR`
//! should be on the disk that you want to measure, not on a tmpfs. The writers share that disk and
//! take turns writing a few batches at a time, so background load affects them equally.
//!
//! A `BINARY` is this benchmark built from another source tree. Copy this file into that tree and
//! run `cargo bench --bench log --no-run`, which prints the binary's path.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use refrain::node::storage::data_dir::DataDir;
use refrain::node::storage::log::{Log as _, LogEntry, LogOptions, SledLog};

/// Payload size of one log entry.
const ENTRY_BYTES: usize = 200;
/// Measurement time per batch size and writer.
const RUN_TIME: Duration = Duration::from_secs(2);
/// Number of batches that a writer appends before the next writer takes its turn.
const BATCHES_PER_TURN: usize = 25;
/// Command-line flag that starts the benchmark binary as a writer subprocess.
const WRITER_FLAG: &str = "--write";

fn main() -> anyhow::Result<()> {
    // Ignore the `--bench` flag that `cargo bench` passes to the binary.
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let (mut dir, mut batches) = (None, Vec::new());
    let mut builds = vec![std::env::current_exe()?];
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            WRITER_FLAG => {
                let (dir, batch) = (arguments.next(), arguments.next());
                let dir = PathBuf::from(dir.context("--write requires a directory")?);
                return write(&dir, batch.context("--write requires a batch size")?.parse()?);
            }
            "--batch" => {
                batches.push(arguments.next().context("--batch requires a number")?.parse()?);
            }
            "--against" => {
                builds.push(
                    arguments.next().context("--against requires the path of a binary")?.into(),
                );
            }
            _ => dir = Some(argument),
        }
    }
    let dir = match dir {
        Some(dir) => tempfile::tempdir_in(dir)?,
        None => tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?,
    };
    if batches.is_empty() {
        batches = vec![1, 8, 64, 256, 2048];
    }
    println!("Single writer, one batch in flight, {ENTRY_BYTES}-byte entries.");
    for (number, build) in builds.iter().enumerate() {
        println!("log {number}: {}", build.display());
    }
    println!("batch | writer    | entries/s | median, µs |   mean, µs | relative to bare loop");
    for batch in batches {
        let mut bare = BareFile::open(dir.path(), batch)?;
        let mut logs = Vec::new();
        for (number, build) in builds.iter().enumerate() {
            let dir = dir.path().join(format!("log-{batch}-{number}"));
            logs.push(WriterProcess::start(build, &dir, batch)?);
        }
        let mut times = vec![Vec::new(); 1 + logs.len()];
        let started = Instant::now();
        let run = RUN_TIME * u32::try_from(times.len())?;
        while started.elapsed() < run {
            bare.turn(&mut times[0])?;
            for (log, times) in logs.iter_mut().zip(&mut times[1..]) {
                log.turn(times)?;
            }
        }
        let mut first = None;
        for (number, times) in times.iter_mut().enumerate() {
            let (median, mean) = median_and_mean(times)?;
            let (bare_median, bare_mean) = *first.get_or_insert((median, mean));
            let writer = match number.checked_sub(1) {
                None => "bare loop".to_owned(),
                Some(log) => format!("log {log}"),
            };
            println!(
                "{batch:5} | {writer:9} | {:9.0} | {:10.0} | {:10.0} | {:.2}, {:.2}",
                f64::from(batch) / mean,
                median * 1e6,
                mean * 1e6,
                median / bare_median,
                mean / bare_mean,
            );
        }
        for (number, log) in logs.into_iter().enumerate() {
            println!("{batch:5} | log {number}     | {}", log.finish()?);
        }
    }
    Ok(())
}

/// Returns the median and the mean of `times`, in seconds.
fn median_and_mean(times: &mut [Duration]) -> anyhow::Result<(f64, f64)> {
    let sum: Duration = times.iter().sum();
    let mean = sum / u32::try_from(times.len())?;
    let middle = times.len() / 2;
    let median = *times.select_nth_unstable(middle).1;
    Ok((median.as_secs_f64(), mean.as_secs_f64()))
}

/// Baseline that only appends to a file and calls `fdatasync`.
struct BareFile {
    file: File,
    bytes: Vec<u8>,
}

impl BareFile {
    fn open(dir: &Path, batch: u32) -> anyhow::Result<Self> {
        Ok(Self {
            file: File::create(dir.join(format!("bare-{batch}")))?,
            bytes: vec![7; ENTRY_BYTES * usize::try_from(batch)?],
        })
    }

    fn turn(&mut self, times: &mut Vec<Duration>) -> anyhow::Result<()> {
        for _ in 0..BATCHES_PER_TURN {
            let start = Instant::now();
            self.file.write_all(&self.bytes)?;
            self.file.sync_data()?;
            times.push(start.elapsed());
        }
        Ok(())
    }
}

/// A subprocess that appends batches using the log implementation from one build of Refrain.
struct WriterProcess {
    process: Child,
    commands: ChildStdin,
    replies: Lines<BufReader<ChildStdout>>,
}

impl WriterProcess {
    fn start(build: &Path, dir: &Path, batch: u32) -> anyhow::Result<Self> {
        let mut process = Command::new(build)
            .arg(WRITER_FLAG)
            .arg(dir)
            .arg(batch.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let commands = process.stdin.take().context("cannot open the writer's stdin")?;
        let replies = process.stdout.take().context("cannot capture the writer's stdout")?;
        Ok(Self { process, commands, replies: BufReader::new(replies).lines() })
    }

    fn turn(&mut self, times: &mut Vec<Duration>) -> anyhow::Result<()> {
        writeln!(self.commands)?;
        let line = self.replies.next().context("a writer process exited unexpectedly")??;
        for time in line.split(' ') {
            times.push(Duration::from_nanos(time.parse()?));
        }
        Ok(())
    }

    /// Stops the writer subprocess and returns its report of how long it took to close and reopen
    /// the log.
    fn finish(self) -> anyhow::Result<String> {
        let Self { mut process, commands, mut replies } = self;
        drop(commands);
        let report = replies.next().context("a writer process exited unexpectedly")??;
        process.wait()?;
        Ok(report)
    }
}

/// Runs the writer subprocess. For each line on stdin, appends `BATCHES_PER_TURN` batches and
/// prints the latency of each batch in nanoseconds. When stdin is closed, reopens the log and
/// prints how long that took.
fn write(dir: &Path, batch: u32) -> anyhow::Result<()> {
    let mut log = LogWriter::open(dir, batch)?;
    for command in std::io::stdin().lines() {
        command?;
        let mut times = Vec::new();
        for _ in 0..BATCHES_PER_TURN {
            let start = Instant::now();
            log.write()?;
            times.push(start.elapsed().as_nanos().to_string());
        }
        println!("{}", times.join(" "));
    }
    let bytes = log.store.bytes();
    drop(log);
    let start = Instant::now();
    let store = open(dir)?;
    let time = start.elapsed();
    anyhow::ensure!(store.bytes() == bytes, "the log has a different size after reopening");
    println!("reopened with {bytes} bytes of records in {time:.0?}");
    Ok(())
}

fn open(dir: &Path) -> anyhow::Result<SledLog> {
    let files = Arc::new(DataDir::open(dir)?);
    let fatal = Arc::new(|error: &std::io::Error| eprintln!("the log failed: {error}"));
    Ok(SledLog::open(files, dir, &LogOptions::default(), fatal)?)
}

/// Appends batches to the same log implementation that the server uses.
struct LogWriter {
    store: SledLog,
    batch: u32,
    next: u64,
    payload: Bytes,
    sender: Sender<std::io::Result<()>>,
    receiver: Receiver<std::io::Result<()>>,
}

impl LogWriter {
    fn open(dir: &Path, batch: u32) -> anyhow::Result<Self> {
        let store = open(dir)?;
        let (vote_sender, vote) = channel();
        store.save_vote(
            Bytes::from_static(b"vote"),
            Box::new(move |result| {
                let _ = vote_sender.send(result);
            }),
        );
        vote.recv()??;
        let (sender, receiver) = channel();
        Ok(Self { store, batch, next: 0, payload: vec![7; ENTRY_BYTES].into(), sender, receiver })
    }

    fn write(&mut self) -> anyhow::Result<()> {
        let end = self.next + u64::from(self.batch);
        let entries = (self.next..end).map(|index| LogEntry {
            term: 1,
            index,
            payload: self.payload.clone(),
        });
        let sender = self.sender.clone();
        let done = Box::new(move |result| {
            // The send cannot fail, because the receiver outlives every batch.
            let _ = sender.send(result);
        });
        self.store.append(entries.collect(), done)?;
        self.next = end;
        self.receiver.recv().context("the log stopped before the append completed")??;
        Ok(())
    }
}
