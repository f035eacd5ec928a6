//! Model-based tests that run random operations and restarts, and tests of sled's disk usage.

use super::super::*;
use super::support::*;

fn check(model: &Model, log: &dyn Log) {
    assert_eq!(log.ends().last, model.last());
    assert_eq!(Model::of(log), *model);
}

/// Runs `steps` random operations against the log and the model, occasionally calling `restart`.
fn run_model(
    seed: u64,
    steps: usize,
    longest: u64,
    mut log: Arc<dyn Log>,
    restart: impl Fn(Arc<dyn Log>) -> Arc<dyn Log>,
) {
    let mut rng = SplitMix64(seed);
    let mut model = Model { vote: log.vote(), ..Model::default() };
    let mut pending = Vec::new();
    for step in 0..steps {
        let (done, ack) = waiter();
        pending.push(ack);
        let change = match rng.next_below(20) {
            0..=11 => {
                let mut term = model.term();
                let entries = (model.next()..model.next() + rng.next_below(20)).map(|index| {
                    term += u64::from(rng.next_below(20) == 0);
                    let max_length = if rng.next_below(10) == 0 { longest } else { 150 };
                    entry(term, index, usize::try_from(rng.next_below(max_length)).unwrap())
                });
                Change::Append(entries.collect())
            }
            12..=13 => {
                let back = rng.next_below(30).min(model.next());
                Change::TruncateAfter((model.next() - back).checked_sub(1))
            }
            14 => {
                let past = rng.next_below(25);
                let first = model.purged.map_or(0, |(_, index)| index + 1);
                let index = first + past;
                Change::Purge(match model.entries.iter().find(|entry| entry.index == index) {
                    Some(entry) => entry.position(),
                    None => (model.term(), index.max(model.next())),
                })
            }
            15 => Change::Vote(Bytes::from(format!("vote {step}"))),
            16 => {
                for pending in pending.drain(..pending.len() - 1) {
                    wait(&pending).unwrap();
                }
                pending.clear();
                check(&model, &*log);
                log = restart(log);
                check(&model, &*log);
                continue;
            }
            _ => {
                pending.pop();
                let start = rng.next_below(model.next() + 3);
                let end = start + rng.next_below(40);
                let budget = usize::try_from(rng.next_below(3000)).unwrap();
                let got = log.read(start..end, budget).unwrap();
                let in_range =
                    model.entries.iter().filter(|entry| (start..end).contains(&entry.index));
                let mut sum = 0;
                let expected: Vec<_> = in_range
                    .enumerate()
                    .take_while(|(at, entry)| {
                        sum += entry.payload.len();
                        *at == 0 || sum <= budget
                    })
                    .map(|(_, entry)| entry.clone())
                    .collect();
                assert_eq!(got, expected, "reading {start}..{end} in step {step}");
                continue;
            }
        };
        model.apply(&change);
        log.submit(change, done).map_err(|(error, _)| error).unwrap();
    }
    for pending in pending {
        wait(&pending).unwrap();
    }
    check(&model, &*log);
    check(&model, &*restart(log));
}

fn run_model_on_disk(seed: u64, steps: usize, longest: u64, options: &LogOptions) {
    let dir = TestDir::new();
    let open = || -> Arc<dyn Log> {
        let log = dir.try_open(options).unwrap();
        if log.vote().is_none() {
            log.vote_sync(b"vote");
        }
        if seed % 2 == 1 {
            log.enable_ring();
        }
        Arc::new(log)
    };
    let log = open();
    let restart = |log: Arc<dyn Log>| {
        drop(log);
        open()
    };
    run_model(seed, steps, longest, log, restart);
}

#[test]
fn sled_log_matches_model() {
    for seed in 0..6 {
        run_model_on_disk(seed, 250, 3000, &small());
    }
}

#[test]
fn sled_log_matches_model_at_production_sizes() {
    let options = LogOptions { recent_bytes: 100 << 10, ..LogOptions::default() };
    for seed in 100..102 {
        run_model_on_disk(seed, 150, 300 << 10, &options);
    }
}

#[test]
fn memory_log_matches_model() {
    for seed in 0..30 {
        let log = MemoryLog::new();
        log.vote_sync(b"vote");
        run_model(seed, 300, 3000, Arc::new(log.clone()), |dying| {
            drop(dying);
            log.crash();
            Arc::new(log.clone())
        });
    }
}

#[test]
fn maximum_size_records_never_become_blobs() {
    let dir = TestDir::new();
    let log = dir.open();
    log.vote_sync(b"vote");
    let mut rng = SplitMix64(5);
    let mut next = 0;
    for round in 0..12 {
        for _ in 0..6 {
            log.append_sync(entries(1 + round, next..next + 4, (120 << 10) - 60));
            next += 4;
        }
        let back = rng.next_below(20);
        next -= back;
        log.truncate_sync(Some(next - 1));
        if round % 3 == 2 {
            log.purge_sync((log.term_at(next - 8).unwrap(), next - 8));
        }
    }
    drop(log);
    assert_eq!(dir.open().ends().last.unwrap().1, next - 1);
}

#[test]
fn file_size_stays_proportional_to_live_data() {
    let dir = TestDir::new();
    let log = dir.open_small();
    log.vote_sync(b"vote");
    let (mut early, mut late) = (0, 0);
    for round in 0..100 {
        for batch in 0..10 {
            let next = round * 200 + batch * 20;
            log.append_sync(entries(1, next..next + 20, 140));
        }
        // Each round writes about 30 KB. Purge all but roughly the last five rounds.
        if round >= 4 {
            log.purge_sync((1, (round - 3) * 200));
        }
        let db = dir.path().join("log/db");
        let size = std::fs::metadata(db).unwrap().len();
        match round {
            10..50 => early = size.max(early),
            50.. => late = size.max(late),
            _ => {}
        }
    }
    assert!(late <= early + early / 2, "{late} bytes in the second half, {early} in the first");
}
