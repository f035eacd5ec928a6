//! Selects the broker, validates the options and runs the relay.

use std::{io, sync::Arc};

use futures::future::LocalBoxFuture;
use refrain_client::Client;
use refrain_command::CommandError;
use refrain_proto::v1::CheckRequest;
use refrain_telemetry::metrics::MetricsPage;
use tokio_util::sync::CancellationToken;

use super::{
    broker::{Broker, Route},
    checker::MessageChecker,
    extract::IdentifierExtractor,
    pipeline::Pipeline,
    stats::{RelayStats, RelayTotals},
};

#[derive(Debug)]
pub struct RelayOptions {
    pub route: Route,
    pub extractor: IdentifierExtractor,
    pub purpose: String,
    /// Region to send with each check. If empty, the region stored for each person is used.
    pub region: String,
    /// Name of the calling service.
    pub service: String,
    pub schema_version: u32,
    /// Whether to evaluate checks locally with a gate (an in-memory replica) instead of calling the
    /// cluster. If set, forwarded messages carry a decision ID but no stamp.
    pub gate: bool,
    /// Whether to add a signed stamp to allowed messages.
    pub stamp: bool,
}

/// A relay with validated options that has not connected yet.
pub struct Relay {
    options: RelayOptions,
    runner: Runner,
    stats: Arc<RelayStats>,
}

/// Runs the pipeline with the selected broker and its settings.
type Runner =
    Box<dyn for<'a> FnOnce(&'a Pipeline<'a>) -> LocalBoxFuture<'a, Result<(), CommandError>>>;

impl Relay {
    /// Validates the route and the broker settings. `notify` receives status messages for the
    /// operator.
    pub async fn new(
        options: RelayOptions,
        notify: impl Fn(&str) + Send + Sync + 'static,
    ) -> Result<Self, CommandError> {
        options.route.check()?;
        let feature = match options.route.broker.split_once("://") {
            Some(("nats" | "tls", _)) => "nats",
            Some(("amqp" | "amqps", _)) => "rabbitmq",
            Some(("kafka", _)) => "kafka",
            _ => {
                return Err(CommandError::usage(
                    "--broker must start with nats://, tls:// (NATS), amqp://, amqps:// or \
                     kafka://",
                ));
            }
        };
        let runner: Result<Runner, CommandError> = match feature {
            #[cfg(feature = "nats")]
            "nats" => Box::pin(runner::<super::nats::Nats>(&options.route)).await,
            #[cfg(feature = "rabbitmq")]
            "rabbitmq" => Box::pin(runner::<super::rabbitmq::RabbitMq>(&options.route)).await,
            #[cfg(feature = "kafka")]
            "kafka" => Box::pin(runner::<super::kafka::Kafka>(&options.route)).await,
            _ => Err(built_without(feature)),
        };
        let stats = Arc::new(RelayStats::new(&options.route, &options.extractor, notify));
        Ok(Self { options, runner: runner?, stats })
    }

    /// Like [`Self::new`], but uses the broker `B` regardless of the route's URL.
    #[doc(hidden)]
    pub fn with_broker<B: Broker + 'static>(
        options: RelayOptions,
        settings: B::Settings,
        notify: impl Fn(&str) + Send + Sync + 'static,
    ) -> Result<Self, CommandError> {
        options.route.check()?;
        Ok(Self {
            stats: Arc::new(RelayStats::new(&options.route, &options.extractor, notify)),
            options,
            runner: runner_with::<B>(settings),
        })
    }

    /// Returns a function that renders the current metrics.
    pub fn metrics(&self) -> impl Fn() -> MetricsPage + Clone + Send + Sync + use<> {
        let stats = Arc::clone(&self.stats);
        move || stats.page()
    }

    /// Returns a function that reports whether the relay is working or on standby.
    pub fn health(&self) -> impl Fn() -> bool + Clone + Send + Sync + use<> {
        let stats = Arc::clone(&self.stats);
        move || stats.status.is_healthy()
    }

    /// Relays messages until the future returned by `shutdown` completes. Kafka requires a
    /// multi-threaded runtime.
    ///
    /// `shutdown` typically installs signal handlers, so it is not called until the first check
    /// against the cluster has completed. Until then, a signal terminates the process immediately.
    pub async fn run<F>(
        self,
        client: Client,
        shutdown: impl FnOnce() -> io::Result<F>,
    ) -> Result<RelayTotals, CommandError>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let Self { options, runner, stats } = self;
        let request = CheckRequest {
            purpose: options.purpose,
            region: options.region,
            service: options.service,
            schema_version: options.schema_version,
            want_stamp: options.stamp && !options.gate,
            ..Default::default()
        };
        let checker = MessageChecker::new(client, request, options.gate).await?;
        let (stop, stopped) = (CancellationToken::new(), shutdown()?);
        let guard = stop.clone().drop_guard();
        tokio::spawn(async move {
            stopped.await;
            drop(guard);
        });
        let pipeline = Pipeline {
            route: &options.route,
            extractor: &options.extractor,
            checker,
            stats: &stats,
            stop,
        };
        let result = runner(&pipeline).await;
        pipeline.checker.close().await;
        stats.log_unmatched();
        result.map(|()| stats.totals())
    }
}

async fn runner<B: Broker + 'static>(route: &Route) -> Result<Runner, CommandError> {
    let settings =
        B::settings(route).await.map_err(|error| CommandError::usage(format!("{error:#}")))?;
    Ok(runner_with::<B>(settings))
}

fn runner_with<B: Broker + 'static>(settings: B::Settings) -> Runner {
    Box::new(move |pipeline| Box::pin(async move { pipeline.run::<B>(&settings).await }))
}

/// Returns the error for a broker whose Cargo feature is disabled.
pub fn built_without(feature: &str) -> CommandError {
    CommandError::usage(format!("this binary was built without the `{feature}` feature")).advise(
        format!(
            "rebuild the binary from the source repository: cargo install --locked --path . \
         --features {feature}"
        ),
    )
}
