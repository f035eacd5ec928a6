//! `refrain bench`: measures cluster throughput and latency.

mod load;
mod mix;
mod report;
mod tally;
mod workload;

use std::{
    convert::Infallible,
    io,
    sync::{Arc, Mutex, atomic::AtomicU64},
    time::Duration,
};

use clap::{Args, value_parser};
use hdrhistogram::CreationError;
use indicatif::ProgressBar;
use refrain_cli_client::{
    CallerArgs, ClientArgs, CommandError, CommandFuture, CommandResult, Session, exit, pluralize,
    shutdown_signal, spinner, time,
};
use refrain_client::Client;
use refrain_proto::v1::CheckRequest;
use serde_json::json;
use tokio::time::{Instant, interval};

use self::{
    mix::{CallKind, CallMix},
    report::BenchReport,
    tally::Tally,
    workload::Workload,
};

/// Unmeasured period at the start of a run, during which connections open and the nodes' caches
/// fill.
const WARM_UP: Duration = Duration::from_secs(1);

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// Measure cluster throughput and latency
///
/// Sends calls for synthetic people and starts measuring after a one-second warm-up. By default,
/// each caller sends its next call as soon as the previous one completes. With --rate, calls start
/// at a constant rate instead, and latency is measured from each call's scheduled start, so it
/// includes queueing delay when the cluster falls behind.
///
/// The benchmark competes with your services for cluster capacity. Press Ctrl-C to stop early and
/// print the results so far. If no call succeeds, the exit status is that of the first failure.
#[derive(Debug, Args)]
pub struct BenchArgs {
    /// Purpose to use in the calls, such as marketing.email
    #[arg(long, value_name = "PURPOSE")]
    purpose: String,

    /// Duration of the measurement, such as 500ms, 10s or 5m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time::parse_timeout)]
    duration: Duration,

    /// Number of concurrent callers; with --rate, the maximum number of calls in flight [default:
    /// 32, or 1000 with --rate]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=10_000))]
    callers: Option<u32>,

    /// Number of connections, distributed round-robin over the --endpoint nodes [default: 2 per
    /// node]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=1_000))]
    connections: Option<u32>,

    /// Start this many calls per second, without waiting for earlier calls to complete
    #[arg(long, value_name = "CALLS", value_parser = value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,

    /// Call types and their relative weights; the types are check, opt-out and batch-check
    #[arg(
        long,
        value_name = "CALL=WEIGHT,...",
        default_value = "check=100",
        value_parser = CallMix::parse
    )]
    mix: CallMix,

    /// Number of people in each batch-check call
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 100,
        value_parser = value_parser!(u32).range(1..=1_000)
    )]
    batch_size: u32,

    /// Number of synthetic people; every run uses the same identifiers
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 100_000,
        value_parser = value_parser!(u32).range(1..)
    )]
    people: u32,

    /// Allow opt-outs in --mix; they are real writes and stay in the journal permanently
    #[arg(long)]
    write_opt_outs: bool,

    #[command(flatten)]
    caller: CallerArgs,
}

impl BenchArgs {
    /// Runs the benchmark. Do not call this on a worker thread that sends requests, because
    /// `load::wait` blocks the current thread.
    pub fn run(self, session: &Session) -> CommandFuture<'_> {
        Box::pin(self.execute(session))
    }

    async fn execute(self, session: &Session) -> CommandResult {
        self.check_writes_allowed(session)?;
        let template = CheckRequest {
            purpose: self.purpose.clone(),
            service: self.caller.service.clone(),
            schema_version: self.caller.schema_version,
            ..CheckRequest::default()
        };
        let workload = Arc::new(Workload {
            connections: self.connections(session)?,
            mix: self.mix.clone(),
            template,
            batch_size: self.batch_size,
            people: self.people,
            next: AtomicU64::new(0),
            tally: Mutex::new(Tally::new(Instant::now()).map_err(histogram_failure)?),
        });
        // Fail early on errors that would affect every call, such as an unknown purpose.
        workload.preflight(&session.client).await?;

        let stopped = shutdown_signal()?;
        let started_at = Instant::now();
        let measure_from = started_at + WARM_UP;
        let deadline = measure_from + self.duration;
        *workload.tally() = Tally::new(measure_from).map_err(histogram_failure)?;
        let bar = spinner();
        let interrupted = tokio::select! {
            done = self.load(&workload, started_at, deadline) => {
                done?;
                false
            }
            () = stopped => true,
            never = show_progress(&bar, &workload, deadline) => match never {},
        };
        // Responses that arrive after the deadline are counted too, so measure the elapsed time up
        // to the last response.
        let elapsed = Instant::now().saturating_duration_since(measure_from);
        bar.finish_and_clear();
        if elapsed.is_zero() {
            return Err(CommandError::other("interrupted before anything was measured"));
        }
        let tally = workload.tally();
        let report = BenchReport::new(&tally, &self.mix, elapsed, interrupted);
        let output = &session.output;
        output.show(report.text(output.paint), json!(report))?;
        match &tally.first_error {
            Some(error) if tally.answered() == 0 => {
                let failure = CommandError::from(error.clone());
                Err(failure.advise("every call failed; only the first error is shown"))
            }
            _ => Ok(exit::OK),
        }
    }

    /// Returns an error if `--mix` includes opt-outs, unless the user passed `--write-opt-outs` and
    /// specified a namespace.
    fn check_writes_allowed(&self, session: &Session) -> Result<(), CommandError> {
        if !self.mix.kinds().any(|kind| kind == CallKind::OptOut) {
            return Ok(());
        }
        if !self.write_opt_outs {
            let message = "--mix includes opt-outs, which are real writes that stay in the \
                journal permanently";
            return Err(CommandError::usage(message)
                .advise("pass --write-opt-outs to let the benchmark record real opt-outs"));
        }
        let namespace = session.flags.namespace.as_deref();
        if namespace.unwrap_or_default().is_empty() {
            let message = "benchmarking opt-outs requires an explicit namespace";
            let advice = "pass --namespace, preferably with a dedicated namespace created by \
                 `refrain namespace add NAME`";
            return Err(CommandError::usage(message).advise(advice));
        }
        Ok(())
    }

    /// Builds one client per connection. The client library enables `TCP_NODELAY`.
    fn connections(&self, session: &Session) -> Result<Vec<Client>, CommandError> {
        let nodes = session.flags.endpoints().into_iter().map(|address| {
            let node_args =
                ClientArgs { endpoint: vec![address.to_owned()], ..session.flags.clone() };
            // Disable retries, so that every failure is counted.
            Ok(node_args.builder()?.attempts_max(1))
        });
        let nodes = nodes.collect::<Result<Vec<_>, CommandError>>()?;
        let count = self.connections.map_or(2 * nodes.len(), |count| count as usize);
        let round_robin = nodes.iter().cycle().take(count);
        round_robin.map(|node| Ok(node.clone().build()?)).collect()
    }

    /// Generates the load and waits for all calls to complete.
    async fn load(
        &self,
        workload: &Arc<Workload>,
        started_at: Instant,
        deadline: Instant,
    ) -> io::Result<()> {
        let Some(rate) = self.rate else {
            let workload = Arc::clone(workload);
            let call = move || Arc::clone(&workload).send_next(None);
            return load::closed_loop(self.callers.unwrap_or(32), deadline, call).await;
        };
        let max_in_flight = self.callers.unwrap_or(1_000);
        let schedule = load::schedule(rate, started_at, deadline);
        let start = |due| Arc::clone(workload).send_next(Some(due));
        let skip = |due| workload.tally().record_skipped(due);
        load::open_loop(schedule, max_in_flight, load::wait, start, skip).await
    }
}

/// Updates the spinner with the number of responses received and the remaining time.
async fn show_progress(bar: &ProgressBar, workload: &Workload, deadline: Instant) -> Infallible {
    let mut tick = interval(PROGRESS_INTERVAL);
    loop {
        tick.tick().await;
        let answered = pluralize(workload.tally().answered(), "call");
        let left = deadline.saturating_duration_since(Instant::now()).as_secs();
        bar.set_message(format!("{answered} answered, {left} s left"));
    }
}

fn histogram_failure(error: CreationError) -> CommandError {
    CommandError::other(format!("cannot create the latency histogram: {error}"))
}
