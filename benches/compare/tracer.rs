//! Counts events in running processes with `perf` or `strace`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::{Child, ChildStderr, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

/// An attached `perf` or `strace` process that is killed on drop.
pub struct Tracer {
    child: Child,
    report: BufReader<ChildStderr>,
}

impl Drop for Tracer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Tracer {
    fn spawn(command: &mut Command, processes: &[u32]) -> Option<Self> {
        let processes: Vec<String> = processes.iter().map(u32::to_string).collect();
        let mut child = command
            .args(["-p", &processes.join(",")])
            .env("LC_ALL", "C")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .ok()?;
        let report = BufReader::new(child.stderr.take()?);
        Some(Self { child, report })
    }

    /// Starts counting the comma-separated `events`. Returns `None` if `perf` cannot attach.
    pub fn perf(events: &str, processes: &[u32]) -> Option<Self> {
        // The counters start disabled. `perf` acknowledges the `enable` command once they run.
        let mut command = Command::new("perf");
        command.args(["stat", "-x,", "--delay=-1", "--control=fd:0,1", "-e", events]);
        let mut perf = Self::spawn(&mut command, processes)?;
        perf.child.stdin.as_mut()?.write_all(b"enable\n").ok()?;
        let mut reply = [0; 3];
        perf.child.stdout.as_mut()?.read_exact(&mut reply).ok()?;
        (&reply == b"ack").then_some(perf)
    }

    /// Starts counting system calls. Returns `None` if `strace` cannot attach to every process.
    pub fn strace(processes: &[u32]) -> Option<Self> {
        let mut command = Command::new("strace");
        command.args(["-f", "-c", "-U", "calls,name"]);
        let mut strace = Self::spawn(&mut command, processes)?;
        for _ in processes {
            let mut line = String::new();
            strace.report.read_line(&mut line).ok()?;
            if !line.contains(" attached") {
                return None;
            }
        }
        Some(strace)
    }

    /// Detaches the tool and returns its report.
    pub fn finish(mut self) -> Option<Report> {
        kill_process(Pid::from_child(&self.child), Signal::INT).ok()?;
        let mut report = String::new();
        self.report.read_to_string(&mut report).ok()?;
        Some(Report(report))
    }
}

/// Output of either tool. Each line of interest has a count followed by a name.
pub struct Report(String);

impl Report {
    /// Returns the count for an event or system call, or `None` if the tool did not count it.
    pub fn count(&self, name: &str) -> Option<f64> {
        self.0.lines().find_map(|line| {
            let mut fields = line.split([',', ' ']).filter(|field| !field.is_empty());
            let count: f64 = fields.next()?.parse().ok()?;
            (fields.next()? == name).then_some(count)
        })
    }
}
