//! A broker or relay child process whose process group is killed on drop.

use std::{
    fs::{self, File},
    io,
    ops::RangeBounds,
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process_group};
use test_support::{eventually, get_page};

pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    pub fn start(command: &mut Command, log: PathBuf) -> io::Result<Self> {
        let file = File::create(&log)?;
        let child = command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .process_group(0)
            .spawn()?;
        Ok(Self { child, log })
    }

    pub fn signal(&self, signal: Signal) {
        kill_process_group(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Waits for the process to exit and returns its exit code.
    pub async fn exit_code(&mut self) -> Option<i32> {
        eventually("the process exits", || std::future::ready(self.child.try_wait().unwrap()))
            .await
            .code()
    }

    /// Fetches a page from a relay's metrics listener.
    pub async fn get(&self, path: &str) -> Result<String, String> {
        get_page(&self.wait_for_log(0, "metrics at ").await.replace("/metrics", path))
    }

    /// Waits until the metric `refrain_relay_{name}` is in `range`, and returns its value.
    pub async fn wait_for_metric(&self, name: &str, range: impl RangeBounds<u32>) -> u32 {
        eventually(name, || async {
            let page = self.get("/metrics").await.unwrap();
            let line =
                page.lines().find(|line| line.starts_with(&format!("refrain_relay_{name}")))?;
            let value = line.rsplit(' ').next()?.trim_end_matches(".0").parse().unwrap();
            range.contains(&value).then_some(value)
        })
        .await
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Waits for `text` to appear in the log after byte `offset`, and returns the remainder of that
    /// line.
    pub async fn wait_for_log(&self, offset: usize, text: &str) -> String {
        eventually(text, || async {
            Some(self.log()[offset..].split_once(text)?.1.split_once('\n')?.0.to_owned())
        })
        .await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
        if std::thread::panicking() {
            println!("{}:\n{}", self.log.display(), self.log());
        }
    }
}
