//! Measures stalls from outside the node, as the CPU time that its runtime thread uses between two
//! responses to a liveness probe. The result is an upper bound.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    sync::mpsc::{self, RecvTimeoutError},
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Context as _, anyhow, ensure};
use test_support::Node;

const PROBE_PAUSE: Duration = Duration::from_millis(1);

pub struct Meter {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<anyhow::Result<Duration>>,
}

impl Meter {
    /// Starts probing on a thread of its own, so that the driver's work does not delay the probes.
    pub fn start(node: &Node) -> anyhow::Result<Self> {
        let pid = node.pid().context("the node has exited")?.as_raw_nonzero();
        // A current-thread runtime runs on the main thread, whose ID is the process ID.
        let schedstat = format!("/proc/{pid}/task/{pid}/schedstat");
        let mut connection = TcpStream::connect(&node.client)?;
        let (stop, stopped) = mpsc::channel();
        let mut before = cpu_time(&schedstat)?;
        let thread = thread::spawn(move || {
            let mut longest = Duration::ZERO;
            loop {
                let is_last = stopped.recv_timeout(PROBE_PAUSE) != Err(RecvTimeoutError::Timeout);
                probe(&mut connection)?;
                let after = cpu_time(&schedstat)?;
                (longest, before) = (longest.max(after.saturating_sub(before)), after);
                if is_last {
                    return Ok(longest);
                }
            }
        });
        Ok(Self { stop, thread })
    }

    pub fn finish(self) -> anyhow::Result<Duration> {
        drop(self.stop);
        (self.thread.join()).map_err(|_| anyhow!("the probe thread panicked"))?
    }
}

fn probe(connection: &mut TcpStream) -> anyhow::Result<()> {
    connection.write_all(b"HEAD /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
    let (mut response, mut buffer) = (Vec::new(), [0; 1_024]);
    while !response.ends_with(b"\r\n\r\n") {
        let length = connection.read(&mut buffer)?;
        ensure!(length > 0, "the node closed the probe's connection");
        response.extend(&buffer[..length]);
    }
    ensure!(response.starts_with(b"HTTP/1.1 200"), "the probe failed");
    Ok(())
}

fn cpu_time(schedstat: &str) -> anyhow::Result<Duration> {
    let text = fs::read_to_string(schedstat)?;
    let nanos = text.split(' ').next().unwrap_or_default();
    Ok(Duration::from_nanos(nanos.parse()?))
}
