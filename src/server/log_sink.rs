//! Writes log lines on a dedicated thread, so that a slow or stalled log consumer cannot block the
//! node.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use tracing_subscriber::fmt::MakeWriter;

/// Retry interval for enqueuing a flush while the queue is full.
const FLUSH_RETRY_INTERVAL: Duration = Duration::from_millis(5);

enum Message {
    Line(Vec<u8>),
    /// Flush request, acknowledged once all earlier lines have been written.
    Flush(SyncSender<()>),
}

/// Non-blocking log writer. If the queue is full, the line is dropped, and the number of dropped
/// lines is logged later.
#[derive(Clone)]
pub struct LogSink {
    lines: SyncSender<Message>,
    lost: Arc<AtomicU64>,
}

impl LogSink {
    /// Spawns a thread that writes to `out`, with a queue of at most `capacity` lines.
    pub fn spawn(out: impl Write + Send + 'static, capacity: usize) -> io::Result<Self> {
        let (lines, queue) = sync_channel(capacity);
        let lost = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&lost);
        thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || write(out, &queue, &counted))?;
        Ok(Self { lines, lost })
    }

    /// Blocks until all queued lines are written or `timeout` elapses.
    pub fn flush(&self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let (written, wait) = sync_channel(1);
        let mut message = Message::Flush(written);
        loop {
            message = match self.lines.try_send(message) {
                Ok(()) => break,
                Err(TrySendError::Disconnected(_)) => return,
                Err(TrySendError::Full(message)) => message,
            };
            if Instant::now() >= deadline {
                return;
            }
            thread::sleep(FLUSH_RETRY_INTERVAL);
        }
        let _ = wait.recv_timeout(deadline.saturating_duration_since(Instant::now()));
    }
}

fn write(mut out: impl Write, queue: &Receiver<Message>, lost: &AtomicU64) {
    for message in queue {
        let count = lost.swap(0, Ordering::Relaxed);
        if count > 0 {
            // Ignore write errors, since there is nowhere left to report them.
            let line = format!(
                "{count} log lines were dropped because the output was not read fast enough\n"
            );
            let _ = out.write_all(line.as_bytes());
        }
        match message {
            Message::Line(line) => {
                let _ = out.write_all(&line);
            }
            Message::Flush(written) => {
                let _ = out.flush();
                let _ = written.send(());
            }
        }
    }
}

impl Write for LogSink {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.lines.try_send(Message::Line(line.to_vec())).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogSink {
    type Writer = Self;

    fn make_writer(&'a self) -> Self {
        self.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// More write permits than any test needs.
    const PERMITS: usize = 1_000;

    /// Writer that blocks on each write until it receives a permit, and records the output.
    struct BlockingWriter {
        permits: Receiver<()>,
        output: Arc<Mutex<Vec<u8>>>,
    }

    impl Write for BlockingWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let permit = self.permits.recv();
            permit.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
            self.output.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn blocking_sink(capacity: usize) -> (LogSink, SyncSender<()>, Arc<Mutex<Vec<u8>>>) {
        let (permit, permits) = sync_channel(PERMITS);
        let output = Arc::default();
        let out = BlockingWriter { permits, output: Arc::clone(&output) };
        (LogSink::spawn(out, capacity).unwrap(), permit, output)
    }

    #[test]
    fn stalled_output_drops_and_counts_lines_without_blocking() {
        let (mut sink, permit, output) = blocking_sink(4);
        for line in 0..100 {
            sink.write_all(format!("line {line}\n").as_bytes()).unwrap();
        }
        // The writer is blocked, so this flush must time out instead of hanging.
        sink.flush(Duration::from_millis(1));
        for _ in 0..PERMITS {
            permit.send(()).unwrap();
        }
        sink.flush(Duration::from_secs(60));
        let text = String::from_utf8(output.lock().unwrap().clone()).unwrap();
        let written: Vec<&str> = text.lines().filter(|line| line.starts_with("line ")).collect();
        let lost = text.lines().filter_map(|line| {
            let count = line.strip_suffix(
                " log lines were dropped because the output was not read fast enough",
            )?;
            count.parse::<usize>().ok()
        });
        // Four lines were queued, and the writer thread may already have dequeued one more.
        assert!((4..=5).contains(&written.len()), "{text}");
        assert_eq!(lost.sum::<usize>(), 100 - written.len(), "{text}");
        assert_eq!(written[..4], ["line 0", "line 1", "line 2", "line 3"]);
    }

    #[test]
    fn responsive_output_receives_all_lines() {
        let (mut sink, permit, output) = blocking_sink(PERMITS);
        for _ in 0..PERMITS {
            permit.send(()).unwrap();
        }
        for line in 0..10 {
            sink.write_all(format!("line {line}\n").as_bytes()).unwrap();
        }
        sink.flush(Duration::from_secs(60));
        let text = String::from_utf8(output.lock().unwrap().clone()).unwrap();
        assert_eq!(text.lines().count(), 10, "{text}");
    }
}
