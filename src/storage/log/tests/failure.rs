//! Tests that the first storage error is fatal: every later operation fails, and the fatal hook is
//! called.

use std::sync::Mutex;
use std::time::Duration;

use super::super::*;
use super::support::*;

struct FaultyLog {
    log: SledLog,
    steps: StepRecorder,
    fatal: Arc<Mutex<Vec<String>>>,
}

fn open_faulty(dir: &TestDir) -> FaultyLog {
    let steps = StepRecorder::default();
    let fatal: Arc<Mutex<Vec<String>>> = Arc::default();
    let errors = Arc::clone(&fatal);
    let options = LogOptions { probe: steps.probe(), ..small() };
    let hook: FatalHook = Arc::new(move |error| errors.lock().unwrap().push(error.to_string()));
    let log = SledLog::open(dir.files(), &dir.path(), &options, hook).unwrap();
    FaultyLog { log, steps, fatal }
}

#[test]
fn failed_sync_is_never_acknowledged_or_retried() {
    for step in
        [LogStep::Put, LogStep::Flushed, LogStep::Synced, LogStep::MarkBegun, LogStep::MarkSynced]
    {
        let dir = TestDir::new();
        let FaultyLog { log, steps, fatal } = open_faulty(&dir);
        log.vote_sync(b"vote");
        log.append_sync(entries(1, 0..10, 50));
        steps.fail_at(step);
        let (done, ack) = waiter();
        log.append(entries(1, 10..11, 50), done).unwrap();
        let error = wait(&ack).unwrap_err();
        assert!(error.to_string().contains("injected disk failure"), "{step:?}: {error}");
        steps.take();

        let error = log.append(entries(1, 30..31, 5), Box::new(|_| unreachable!())).unwrap_err();
        assert!(error.to_string().contains("after an earlier failure"), "{error}");
        log.read(0..5, 100).unwrap_err();
        for operation in 0..3 {
            let (done, ack) = waiter();
            match operation {
                0 => log.truncate_after(Some(3), done),
                1 => log.purge((1, 3), done),
                _ => log.save_vote(Bytes::from_static(b"other"), done),
            }
            wait(&ack).unwrap_err();
        }
        assert_eq!(fatal.lock().unwrap().len(), 1, "{step:?}");
        drop(log);
        // Ignore writes to the high-water mark. One may have started concurrently with the failing
        // step and completed after the failure.
        let mut after = steps.take();
        after.retain(|step| !matches!(step, LogStep::MarkBegun | LogStep::MarkSynced));
        assert_eq!(after, [], "{step:?}: nothing may be written after a failure");
    }
}

#[test]
fn failed_vote_or_truncation_is_fatal() {
    for truncate in [false, true] {
        let dir = TestDir::new();
        let FaultyLog { log, steps, fatal } = open_faulty(&dir);
        log.vote_sync(b"vote");
        log.append_sync(entries(1, 0..40, 50));
        let (done, ack) = waiter();
        if truncate {
            steps.fail_at(LogStep::Removed);
            log.truncate_after(Some(3), done);
        } else {
            // Replace the vote file with a directory so that the rename fails.
            std::fs::remove_file(dir.path().join("vote")).unwrap();
            std::fs::create_dir(dir.path().join("vote")).unwrap();
            log.save_vote(Bytes::from_static(b"second"), done);
        }
        wait(&ack).unwrap_err();
        assert_eq!(fatal.lock().unwrap().len(), 1);
        assert_eq!(log.vote().unwrap(), "vote", "a vote that is not durable must not be visible");
        log.append(entries(1, 40..41, 5), Box::new(|_| unreachable!())).unwrap_err();
    }
}

#[test]
fn blob_file_is_fatal() {
    let dir = TestDir::new();
    let FaultyLog { log, fatal, .. } = open_faulty(&dir);
    log.vote_sync(b"vote");
    log.append_sync(entries(1, 0..5, 50));
    std::fs::write(dir.path().join("log/blobs/123"), b"blob").unwrap();
    let (done, ack) = waiter();
    log.append(entries(1, 5..6, 50), done).unwrap();
    assert!(wait(&ack).unwrap_err().to_string().contains("blob"));
    assert_eq!(fatal.lock().unwrap().len(), 1);
}

#[test]
fn panic_on_storage_thread_is_fatal() {
    let dir = TestDir::new();
    let FaultyLog { log, fatal, .. } = open_faulty(&dir);
    log.vote_sync(b"vote");
    log.append(entries(1, 0..1, 5), Box::new(|_| panic!("a callback that panics"))).unwrap();
    let mut waits = 0;
    while fatal.lock().unwrap().is_empty() {
        std::thread::sleep(Duration::from_millis(5));
        waits += 1;
        assert!(waits < 1000);
    }
    assert!(fatal.lock().unwrap()[0].contains("a callback that panics"));
    log.append(entries(1, 1..2, 5), Box::new(|_| unreachable!())).unwrap_err();
}
