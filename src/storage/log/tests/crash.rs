//! Power failure tests. A failure can occur at any step, and each disk block independently keeps
//! its old or new contents. The reopened log must contain every acknowledged write.

use std::fs;
use std::path::Path;
use std::sync::Mutex;

use super::super::*;
use super::support::*;

/// Size of the disk's atomic write unit in bytes.
const BLOCK: usize = 512;

/// Returns whether `found` can result from applying `change` to `before`, either fully or
/// partially.
fn is_intermediate_state(before: &Model, change: &Change, found: &Model) -> bool {
    let mut after = before.clone();
    after.apply(change);
    if *found == after {
        return true;
    }
    let (longer, shorter) = match change {
        Change::Append(_) => (&after, before),
        Change::TruncateAfter(_) => (before, &after),
        Change::Purge(_) | Change::Vote(_) | Change::Scrub => return false,
    };
    found.purged == longer.purged
        && found.vote == longer.vote
        && found.entries.len() >= shorter.entries.len()
        && longer.entries.starts_with(&found.entries)
}

#[derive(Default)]
struct History {
    changes: Vec<Change>,
    acked: usize,
}

impl History {
    /// Returns whether `found` is a valid state after a crash in which the first `acked` changes
    /// had been acknowledged.
    fn allows(&self, acked: usize, found: &Model) -> bool {
        let mut model = Model::default();
        for change in &self.changes[..acked] {
            model.apply(change);
        }
        if model == *found {
            return true;
        }
        for change in &self.changes[acked..] {
            if is_intermediate_state(&model, change, found) {
                return true;
            }
            model.apply(change);
        }
        false
    }
}

/// The contents of the data directory after a simulated power failure.
struct CrashImage {
    dir: TestDir,
    acked: usize,
    step: LogStep,
}

/// Captures crash images of a data directory while its log is being written.
struct ImageRecorder {
    dir: std::path::PathBuf,
    history: Arc<Mutex<History>>,
    inner: Mutex<RecorderState>,
}

struct RecorderState {
    rng: SplitMix64,
    durable_db: Vec<u8>,
    durable_mark: Vec<u8>,
    /// Whether the high-water mark has been written but is not durable yet. It becomes durable with
    /// the log's next sync.
    mark_pending: bool,
    images: Vec<CrashImage>,
    enabled: bool,
}

impl ImageRecorder {
    fn on_step(&self, step: LogStep) {
        let mut inner = self.inner.lock().unwrap();
        if step == LogStep::MarkWritten {
            inner.mark_pending = true;
        }
        if step == LogStep::MarkSynced
            || step == LogStep::Synced && std::mem::take(&mut inner.mark_pending)
        {
            inner.durable_mark = fs::read(self.dir.join("log.mark")).unwrap();
        }
        if step == LogStep::Synced {
            inner.durable_db = fs::read(self.dir.join("log/db")).unwrap();
        }
        if inner.enabled && inner.rng.next_below(25) == 0 {
            let image = self.capture(step, &mut inner);
            inner.images.push(image);
        }
    }

    fn capture(&self, step: LogStep, inner: &mut RecorderState) -> CrashImage {
        // The order of these reads matters: the image must contain every write counted in `acked`,
        // and the high-water mark must not be ahead of the database.
        let acked = self.history.lock().unwrap().acked;
        let mark = fs::read(self.dir.join("log.mark")).unwrap();
        let mark = mix_blocks(&inner.durable_mark, &mark, &mut inner.rng);
        let vote = fs::read(self.dir.join("vote")).ok();
        let db = fs::read(self.dir.join("log/db")).unwrap();
        let db = mix_blocks(&inner.durable_db, &db, &mut inner.rng);
        let dir = TestDir::new();
        let to = dir.path();
        fs::create_dir_all(to.join("log/blobs")).unwrap();
        fs::write(to.join("log.mark"), mark).unwrap();
        fs::write(to.join("log/db"), db).unwrap();
        if let Some(vote) = vote {
            fs::write(to.join("vote"), vote).unwrap();
        }
        for file in fs::read_dir(self.dir.join("log")).unwrap() {
            let name = file.unwrap().file_name();
            let text = name.to_string_lossy();
            if text == "conf" || text.starts_with("snap.") {
                fs::copy(self.dir.join("log").join(&name), to.join("log").join(&name)).unwrap();
            }
        }
        CrashImage { dir, acked, step }
    }
}

/// Builds a file in which each block randomly comes from either the durable or the current
/// contents.
fn mix_blocks(durable: &[u8], current: &[u8], rng: &mut SplitMix64) -> Vec<u8> {
    let length = if rng.next_below(2) == 0 { durable.len() } else { current.len() };
    let keep = rng.next_below(5);
    let mut mixed = vec![0; length];
    for (number, block) in mixed.chunks_mut(BLOCK).enumerate() {
        let at = number * BLOCK;
        let source = if rng.next_below(4) < keep { durable } else { current };
        let Some(source) = source.get(at..) else {
            continue;
        };
        let part = block.len().min(source.len());
        block[..part].copy_from_slice(&source[..part]);
    }
    mixed
}

/// Runs `steps` random operations, and returns the captured crash images and the history of
/// changes.
fn run_workload(seed: u64, steps: usize) -> (Vec<CrashImage>, Arc<Mutex<History>>) {
    let dir = TestDir::new();
    let history: Arc<Mutex<History>> = Arc::default();
    let recorder = Arc::new(ImageRecorder {
        dir: dir.path(),
        history: Arc::clone(&history),
        inner: Mutex::new(RecorderState {
            rng: SplitMix64(seed),
            durable_db: Vec::new(),
            durable_mark: Vec::new(),
            mark_pending: false,
            images: Vec::new(),
            enabled: false,
        }),
    });
    let probe_recorder = Arc::clone(&recorder);
    let options = LogOptions {
        probe: Probe(Some(Arc::new(move |step| {
            probe_recorder.on_step(step);
            Ok(())
        }))),
        ..small()
    };
    let log = dir.try_open(&options).unwrap();
    {
        let mut inner = recorder.inner.lock().unwrap();
        inner.durable_db = fs::read(dir.path().join("log/db")).unwrap();
        inner.durable_mark = fs::read(dir.path().join("log.mark")).unwrap();
        inner.enabled = true;
    }
    let mut rng = SplitMix64(seed + 1000);
    let mut model = Model::default();
    let mut waits = Vec::new();
    for step in 0..steps {
        let last = model.term();
        let change = match rng.next_below(16) {
            _ if step == 0 => Change::Vote(Bytes::from_static(b"vote")),
            0 if model.next() > 0 => {
                Change::TruncateAfter((model.next() - 1).checked_sub(rng.next_below(40)))
            }
            1 if model.entries.len() > 10 => {
                Change::Purge(model.entries[model.entries.len() / 3].position())
            }
            2 if rng.next_below(4) == 0 => Change::Purge((last, model.next() + rng.next_below(9))),
            3 => Change::Vote(Bytes::from(format!("vote {step}"))),
            _ => {
                let term = last + u64::from(rng.next_below(9) == 0);
                let length = if rng.next_below(12) == 0 { 3000 } else { 90 };
                let count = 1 + rng.next_below(12);
                Change::Append(
                    (model.next()..model.next() + count)
                        .map(|index| entry(term, index, length))
                        .collect(),
                )
            }
        };
        model.apply(&change);
        history.lock().unwrap().changes.push(change.clone());
        let (notify, ack) = waiter();
        let count = Arc::clone(&history);
        let done: Done = Box::new(move |result| {
            count.lock().unwrap().acked += 1;
            notify(result);
        });
        log.submit(change, done).map_err(|(error, _)| error).unwrap();
        waits.push(ack);
        if rng.next_below(3) == 0 {
            for ack in waits.drain(..) {
                wait(&ack).unwrap();
            }
        }
    }
    for ack in waits {
        wait(&ack).unwrap();
    }
    let images = std::mem::take(&mut recorder.inner.lock().unwrap().images);
    assert!(images.len() > 5, "{} images", images.len());
    (images, history)
}

#[test]
fn acknowledged_writes_survive_power_failure() {
    for seed in 0..4 {
        let (images, history) = run_workload(seed, 120);
        let history = history.lock().unwrap();
        for (number, CrashImage { dir, acked, step }) in images.into_iter().enumerate() {
            let log = dir
                .try_open(&small())
                .unwrap_or_else(|error| panic!("seed {seed}, image {number} at {step:?}: {error}"));
            let found = Model::of(&log);
            assert!(
                history.allows(acked, &found),
                "seed {seed}, image {number} at {step:?}: {acked} operations were acknowledged, \
                 but the recovered log spans {:?} to {:?}",
                found.purged,
                found.last(),
            );
            // The recovered log must accept new writes.
            let next = found.next();
            let term = found.last().map_or(1, |(term, _)| term);
            if log.vote().is_none() {
                log.vote_sync(b"vote");
            }
            log.append_sync(entries(term, next..next + 5, 50));
            drop(log);
            assert_eq!(dir.open_small().ends().last, Some((term, next + 4)));
        }
    }
}

#[test]
fn copy_taken_between_syncs_opens() {
    let dir = TestDir::new();
    let copies: Arc<Mutex<Vec<TestDir>>> = Arc::default();
    let (from, into) = (dir.path(), Arc::clone(&copies));
    let count = std::sync::atomic::AtomicUsize::new(0);
    let options = LogOptions {
        probe: Probe(Some(Arc::new(move |step| {
            if step == LogStep::Flushed
                && count.fetch_add(1, std::sync::atomic::Ordering::SeqCst) % 7 == 3
            {
                into.lock().unwrap().push(copy(&from));
            }
            Ok(())
        }))),
        ..LogOptions::default()
    };
    let log = dir.try_open(&options).unwrap();
    log.vote_sync(b"vote");
    for index in 0..30 {
        log.append_sync(entries(1, index * 5..index * 5 + 5, 2000));
    }
    drop(log);
    let copies = std::mem::take(&mut *copies.lock().unwrap());
    assert!(copies.len() >= 3);
    let mut before = 0;
    for copy in copies {
        let log = copy.open();
        let next = log.ends().last.map_or(0, |(_, index)| index + 1);
        assert!(next > before, "each copy must contain more entries than the previous one");
        assert_eq!(log.all(), entries(1, 0..next, 2000));
        before = next;
    }
}

fn copy(from: &Path) -> TestDir {
    let to = TestDir::new();
    fs::create_dir_all(to.path().join("log/blobs")).unwrap();
    for name in ["log.mark", "vote", "log/conf", "log/db"] {
        fs::copy(from.join(name), to.path().join(name)).unwrap();
    }
    to
}
