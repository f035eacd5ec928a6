//! Power loss tests. At a random time, the kernel shuts down the filesystem that a real node is
//! using. Every acknowledged write must survive.
//!
//! Like xfstests, these tests use `FS_IOC_SHUTDOWN`, which discards all data that was not fsynced.
//! They do not simulate a drive that ignores flushes. They require root, loop devices, `mkfs.ext4`
//! and `cc`. For a long run, use `POWER_CUTS=200 cargo test --test processes power_cuts`.

mod loop_disk;
mod removal;
pub mod traffic;

use std::fmt::Write as _;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use loop_disk::{Cut, LoopDisk};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use test_support::{Node, TEST_TIMEOUT, binary, eventually, serve_args, skip, token_key};
use traffic::{Acknowledged, Traffic, verify_acknowledged};

/// Default number of power cuts. `POWER_CUTS` overrides it.
const CUTS: u64 = 4;
/// Number of power cuts after which the disk is reformatted.
const CUTS_PER_DISK: u64 = 20;
/// Every nth power cut happens during node startup.
const STARTUP_CUT_INTERVAL: u64 = 4;
/// A low snapshot threshold, so that the node takes snapshots and purges its log between power
/// cuts.
const SMALL_LOG: [&str; 2] = ["--snapshot-log-bytes", "65536"];

/// Statistics for a test run.
#[derive(Default)]
struct Tally {
    cuts: u64,
    at_start: u64,
    first_starts: u64,
    acknowledged: usize,
    in_doubt: usize,
    in_doubt_applied: usize,
    slowest_start: Duration,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_power_loss() {
    let mut disk = match LoopDisk::create() {
        Ok(disk) => disk,
        Err(reason) => return skip("power cuts", &reason),
    };
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse().unwrap());
    let cuts = number("POWER_CUTS").unwrap_or(CUTS);
    let seed = number("POWER_SEED").unwrap_or(1);
    print_progress(&format!("power cuts: {cuts}, POWER_SEED={seed}"));
    let mut rng = StdRng::seed_from_u64(seed);
    let mut tally = Tally::default();
    let mut known = Acknowledged::default();
    for cut in 0..cuts {
        if cut % CUTS_PER_DISK == 0 {
            disk.format().unwrap();
            known = Acknowledged::default();
        }
        let mode = if rng.random_ratio(1, 3) { Cut::WithJournal } else { Cut::Immediate };
        let first_start = cut % CUTS_PER_DISK == 0 && cut > 0;
        if first_start || cut % STARTUP_CUT_INTERVAL == STARTUP_CUT_INTERVAL - 1 {
            cut_during_startup(&mut disk, mode, &mut rng).await;
            tally.at_start += 1;
            tally.first_starts += u64::from(first_start);
        } else {
            cut_during_writes(&mut disk, mode, &mut rng, &mut known).await;
        }
        tally.cuts += 1;
        verify_recovery(&mut disk, &mut known, &mut tally).await;
        if cuts > CUTS {
            print_progress(&tally.summary());
        }
    }
    print_progress(&tally.summary());
    assert!(
        tally.acknowledged as u64 >= cuts / 2 * 20,
        "too few writes were acknowledged for a meaningful test"
    );
}

/// Starts a node on the disk and waits until it is ready.
async fn start(disk: &LoopDisk) -> Node {
    let key = token_key(disk.scratch_dir());
    let node = Node::start(disk.mountpoint(), &key, &SMALL_LOG).await;
    node.until_ready().await;
    node
}

/// Cuts the power while clients are writing.
async fn cut_during_writes(
    disk: &mut LoopDisk,
    mode: Cut,
    rng: &mut StdRng,
    known: &mut Acknowledged,
) {
    let mut node = start(disk).await;
    let traffic = Traffic::start(&node, known.runs());
    let enough = rng.random_range(40..400);
    eventually("enough writes are acknowledged", || {
        let so_far = traffic.acknowledged();
        async move { (so_far >= enough).then_some(()) }
    })
    .await;
    assert!(disk.mountpoint().join("log.ring").exists());
    tokio::time::sleep(Duration::from_micros(rng.random_range(0..20_000))).await;
    disk.cut(mode).unwrap();
    known.merge(traffic.end().await);
    // The node detects the failure only on its next disk write.
    eventually("the node exits", || {
        let exited = !node.is_running();
        async move { exited.then_some(()) }
    })
    .await;
    drop(node);
    disk.unmount().unwrap();
    disk.mount().unwrap();
}

/// Cuts the power during node startup.
async fn cut_during_startup(disk: &mut LoopDisk, mode: Cut, rng: &mut StdRng) {
    let key = token_key(disk.scratch_dir());
    let log = std::fs::File::create(disk.scratch_dir().join("start.log")).unwrap();
    let mut child = Command::new(binary())
        .args(serve_args(disk.mountpoint(), &key))
        .args(["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"])
        .args(SMALL_LOG)
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .spawn()
        .unwrap();
    tokio::time::sleep(Duration::from_millis(rng.random_range(0..600))).await;
    disk.cut(mode).unwrap();
    // Kill the node instead of waiting for it to exit. The node detects the failure only when it
    // writes to disk, which may never happen.
    child.kill().unwrap();
    child.wait().unwrap();
    disk.unmount().unwrap();
    disk.mount().unwrap();
}

/// Restarts the node after a power cut, verifies that it has all acknowledged writes, and stops it.
async fn verify_recovery(disk: &mut LoopDisk, known: &mut Acknowledged, tally: &mut Tally) {
    let began = Instant::now();
    let mut node = start(disk).await;
    tally.slowest_start = tally.slowest_start.max(began.elapsed());
    let resolved = verify_acknowledged(&node, known).await.unwrap_or_else(|lost| {
        let seen = node.log();
        panic!("after {} cuts: {lost}\n{}\n{seen}", tally.cuts, tally.summary())
    });
    tally.acknowledged += known.settle();
    tally.in_doubt += resolved.in_doubt;
    tally.in_doubt_applied += resolved.in_doubt_applied;
    assert!(began.elapsed() < TEST_TIMEOUT * 2, "recovery took too long");
    node.kill();
}

impl Tally {
    fn summary(&self) -> String {
        let mut text = String::new();
        let _ = write!(
            text,
            "power cuts: {} in total, {} during startup ({} during the first startup); {} writes \
             acknowledged, none lost; {} in doubt, of which {} were applied; slowest startup {} ms",
            self.cuts,
            self.at_start,
            self.first_starts,
            self.acknowledged,
            self.in_doubt,
            self.in_doubt_applied,
            self.slowest_start.as_millis(),
        );
        text
    }
}

/// Prints progress directly to stderr, bypassing the test harness's output capture.
fn print_progress(description: &str) {
    let _ = writeln!(std::io::stderr(), "{description}");
}
