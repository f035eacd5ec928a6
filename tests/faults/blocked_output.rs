//! Checks that a node still exits on fatal errors when its output goes to a full pipe that is never
//! read.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use refrain::proto::v1::preference_service_client::PreferenceServiceClient;
use rustix::fs::{CWD, FileType, Mode, OFlags, fcntl_setfl, mknodat};
use test_support::{
    KillOnDrop, Node, binary, channel, retryable_opt_out, serve_args, skip, token_key,
};
use tokio::time::{sleep, timeout};

use crate::disk::Shim;

/// Timeout for detecting a hang.
const HANG_TIMEOUT: Duration = Duration::from_secs(20);

/// A FIFO that replaces a node's log file and is never read.
pub struct Pipe(File);

impl Pipe {
    /// Creates an empty FIFO at `path`.
    pub fn create(path: &Path) -> Self {
        mknodat(CWD, path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
        // Open for both reading and writing, so that `open` does not block.
        Self(File::options().read(true).write(true).open(path).unwrap())
    }

    /// Returns whether the pipe has stopped filling up. Assumes that the node logs continuously.
    pub async fn full(&self) -> bool {
        let before = rustix::io::ioctl_fionread(&self.0).unwrap();
        sleep(Duration::from_secs(1)).await;
        before > 0 && before == rustix::io::ioctl_fionread(&self.0).unwrap()
    }

    /// Writes to the pipe until it is full.
    fn fill(&mut self) {
        fcntl_setfl(&self.0, OFlags::NONBLOCK).unwrap();
        while self.0.write(b"\n").is_ok() {}
    }
}

/// Polls `ended` until it returns the process's exit status.
async fn wait_for_exit(mut ended: impl FnMut() -> Option<ExitStatus>) -> ExitStatus {
    let began = Instant::now();
    loop {
        if let Some(status) = ended() {
            return status;
        }
        assert!(
            began.elapsed() < HANG_TIMEOUT,
            "the node hangs instead of exiting while its output is blocked"
        );
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn failed_startup_exits_with_blocked_output() {
    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let log = dir.path().join("node.log");
    let mut pipe = Pipe::create(&log);
    pipe.fill();
    let held = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = held.local_addr().unwrap().to_string();
    // With an invalid address, the node exits before logging is initialized. With an address that
    // is already in use, the node exits after logging is initialized.
    for (wrong, status) in [(["--listen", "nowhere"], 64), (["--listen", &taken], 1)] {
        let out = File::options().write(true).open(&log).unwrap();
        let child = Command::new(binary())
            .args(serve_args(&dir.path().join("node"), &key))
            .args(wrong)
            .stdin(Stdio::null())
            .stdout(out.try_clone().unwrap())
            .stderr(out)
            .spawn();
        let mut child = KillOnDrop(child.unwrap());
        let ended = wait_for_exit(|| child.0.try_wait().unwrap()).await;
        assert_eq!(ended.code(), Some(status));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_sync_exits_with_blocked_output() {
    let dir = tempfile::tempdir().unwrap();
    let shim = match Shim::compile(dir.path()) {
        Ok(shim) => shim,
        Err(error) => return skip("cc", &format!("cannot inject fsync failures: {error}")),
    };
    let trigger = dir.path().join("fail");
    let key = token_key(dir.path());
    let mut pipe = Pipe::create(&dir.path().join("node.log"));
    pipe.fill();
    let data = dir.path().join("node");
    let mut node =
        Node::start_in(&data, &key, &[], shim.environment(&trigger, Path::new(""))).await;
    node.until_ready().await;
    File::create(&trigger).unwrap();
    let change = retryable_opt_out("ada@example.com");
    let mut client = PreferenceServiceClient::new(channel(&node.client).unwrap());
    let changed = timeout(HANG_TIMEOUT, client.set_opt_out(change)).await;
    assert!(!matches!(changed, Ok(Ok(_))), "the write was acknowledged although its fsync failed");
    let ended = wait_for_exit(|| node.ended()).await;
    assert!(!trigger.exists(), "the node exited before the fsync failure was injected");
    assert_eq!(ended.code(), Some(1));
}
