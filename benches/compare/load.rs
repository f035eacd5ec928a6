//! Closed-loop load generator. Each caller sends its next request as soon as the previous one
//! completes.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;

use super::{System, procfs};

/// Number of checks or opt-outs per batch.
pub const BATCH: usize = 100;

type CallFuture = Pin<Box<dyn Future<Output = anyhow::Result<()>> + Send>>;
/// Issues the next request for the caller with the given index.
type Call = Arc<dyn Fn(usize) -> CallFuture + Send + Sync>;

/// A benchmark load: the request to repeat, the number of concurrent callers, and the number of
/// results per call.
pub struct Load {
    callers: usize,
    results_per_call: usize,
    call: Call,
    /// Upper bound of the random pause before each call.
    max_pause: Duration,
    /// A load that runs at the same time and is not measured.
    background: Option<Box<Self>>,
}

#[derive(Debug, Clone, Copy)]
pub struct Measurement {
    /// Results per second.
    pub rate: f64,
    /// Median call latency, in seconds.
    pub median: f64,
    /// 99th percentile call latency, in seconds.
    pub p99: f64,
    /// Server CPU time per result, in seconds.
    pub cpu_per_result: f64,
}

impl Load {
    pub fn new<F>(
        callers: usize,
        results_per_call: usize,
        call: impl Fn(usize) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        let call: Call = Arc::new(move |caller| Box::pin(call(caller)));
        Self { callers, results_per_call, call, max_pause: Duration::ZERO, background: None }
    }

    pub fn with_pauses_up_to(self, max_pause: Duration) -> Self {
        Self { max_pause, ..self }
    }

    pub fn beside(self, background: Self) -> Self {
        let background = Some(Box::new(background));
        Self { background, ..self }
    }

    /// Runs the load for `duration`, and measures throughput, latency and the CPU time used by the
    /// servers of `system`.
    pub async fn run(
        &self,
        duration: Duration,
        system: &dyn System,
    ) -> anyhow::Result<Measurement> {
        self.warm_up(duration).await?;
        let (cpu_before, started) = (procfs::cpu_time(&system.processes()), Instant::now());
        let mut latencies = self.generate(duration).await?;
        let seconds = started.elapsed().as_secs_f64();
        let cpu_time = procfs::cpu_time(&system.processes()) - cpu_before;
        latencies.sort_unstable();
        let results = as_float(latencies.len() * self.results_per_call);
        Ok(Measurement {
            rate: results / seconds,
            median: latencies[latencies.len() / 2].as_secs_f64(),
            p99: latencies[(latencies.len() * 99 / 100).min(latencies.len() - 1)].as_secs_f64(),
            cpu_per_result: cpu_time / results,
        })
    }

    /// Prepares for a measurement of `duration`. Connections, caches and branch predictors go cold
    /// while the benchmark runs the other systems.
    pub async fn warm_up(&self, duration: Duration) -> anyhow::Result<()> {
        self.generate(duration / 5).await?;
        Ok(())
    }

    /// Runs the load for `duration` and returns the number of results.
    pub async fn count_results(&self, duration: Duration) -> anyhow::Result<f64> {
        let calls = self.generate(duration).await?.len();
        Ok(as_float(calls * self.results_per_call))
    }

    /// Runs all callers for `duration` and returns the latency of every call.
    async fn generate(&self, duration: Duration) -> anyhow::Result<Vec<Duration>> {
        let deadline = Instant::now() + duration;
        let callers = (0..self.callers).map(|caller| {
            let (call, max_pause) = (Arc::clone(&self.call), self.max_pause);
            let calls = async move {
                let (mut latencies, mut now) = (Vec::new(), Instant::now());
                while now < deadline || latencies.is_empty() {
                    if !max_pause.is_zero() {
                        tokio::time::sleep(max_pause.mul_f64(rand::random())).await;
                        now = Instant::now();
                    }
                    call(caller).await?;
                    latencies.push(now.elapsed());
                    now = Instant::now();
                }
                anyhow::Ok(latencies)
            };
            async { tokio::spawn(calls).await? }
        });
        let background = (self.background.iter()).map(|load| Box::pin(load.generate(duration)));
        let (latencies, _) = tokio::try_join!(try_join_all(callers), try_join_all(background))?;
        Ok(latencies.concat())
    }
}

#[allow(clippy::cast_precision_loss, reason = "the value is only displayed")]
fn as_float(number: usize) -> f64 {
    number as f64
}
