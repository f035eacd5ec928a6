//! Exports spans to a collector over OTLP/gRPC. Spans are sent in batches from a bounded queue, so
//! a slow collector cannot block requests or shutdown.
//!
//! Setup has two steps. The tracing layer shares a subscriber with logging, so both are installed
//! together. The tracer is installed later, because it needs the node ID as a resource attribute.

use std::{
    sync::{LazyLock, OnceLock},
    time::Duration,
};

use anyhow::Context as _;
use opentelemetry::{
    Context, KeyValue,
    trace::{SpanBuilder, Tracer, TracerProvider as _},
};
use opentelemetry_otlp::{
    RetryPolicy, SpanExporter as Otlp, WithExportConfig as _, WithTonicConfig as _,
};
use opentelemetry_sdk::{
    Resource,
    error::OTelSdkResult,
    trace::{Sampler, SdkTracer, SdkTracerProvider, Span, SpanData, SpanExporter, SpanProcessor},
};
use refrain_config::TraceSettings;
use refrain_domain::NodeId;
use refrain_telemetry::{metrics::SpanCounters, traces::TARGET};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tonic::transport::Endpoint;
use tracing::{Subscriber, level_filters::LevelFilter};
use tracing_subscriber::{Layer, filter::filter_fn, registry::LookupSpan};

use crate::limits::{
    COLLECTOR_CONNECT_TIMEOUT, EXPORT_PAUSE, EXPORT_TIMEOUT, KEEP_ALIVE, SPAN_LINGER,
    SPAN_QUEUE_CAPACITY, SPANS_FLUSH_TIMEOUT, SPANS_LOST_INTERVAL, SPANS_PER_EXPORT,
};

static SPANS: LazyLock<SpanCounters> = LazyLock::new(SpanCounters::default);

static TRACER: OnceLock<SdkTracer> = OnceLock::new();

/// Returns the process-wide counters of sent and dropped spans.
pub(super) fn spans() -> SpanCounters {
    SPANS.clone()
}

/// Returns a layer that collects only Refrain's own spans, excluding log events and the exporter's
/// spans.
pub(super) fn layer<S>() -> impl Layer<S>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
{
    let noop = SdkTracerProvider::builder().with_sampler(Sampler::AlwaysOff);
    layer_with_tracer(DeferredTracer(noop.build().tracer("none")))
}

fn layer_with_tracer<S, T>(tracer: T) -> impl Layer<S>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    T: Tracer<Span = Span> + Send + Sync + 'static,
{
    tracing_opentelemetry::layer()
        .with_tracer(tracer)
        .with_location(false)
        .with_threads(false)
        .with_target(false)
        .with_level(false)
        .with_tracked_inactivity(false)
        .with_context_activation(false)
        .with_filter(
            filter_fn(|metadata| metadata.is_span() && metadata.target() == TARGET)
                .with_max_level_hint(LevelFilter::INFO),
        )
}

/// Delegates to the process-wide tracer once it is installed, and to a no-op tracer until then.
struct DeferredTracer(SdkTracer);

impl Tracer for DeferredTracer {
    type Span = Span;

    fn build_with_context(&self, builder: SpanBuilder, parent: &Context) -> Span {
        TRACER.get().unwrap_or(&self.0).build_with_context(builder, parent)
    }
}

/// Handle to the span export task. Empty if no collector is configured.
pub(super) struct Traces(Option<ExportTask>);

struct ExportTask {
    stop: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl Traces {
    /// Starts the export task, which connects to the collector lazily. Fails if the OpenTelemetry
    /// environment variables are invalid.
    pub(super) fn start(settings: &TraceSettings, node_id: u64) -> anyhow::Result<Self> {
        let Some(collector) = &settings.collector else {
            return Ok(Self(None));
        };
        let channel = Endpoint::from_shared(collector.clone())
            .context("cannot initialize tracing")?
            .connect_timeout(COLLECTOR_CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .connect_lazy();
        let mut exporter = Otlp::builder()
            .with_tonic()
            .with_channel(channel)
            .with_timeout(EXPORT_TIMEOUT)
            .with_retry_policy(RetryPolicy::disabled())
            .build()
            .context(
                "cannot initialize tracing: check the OTEL_EXPORTER_OTLP_* environment variables",
            )?;
        // Skip resource detection to avoid leaking details about the host or the environment.
        let resource = Resource::builder_empty()
            .with_attributes([
                KeyValue::new("service.name", "refrain"),
                KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
                KeyValue::new("service.instance.id", NodeId(node_id).to_string()),
            ])
            .build();
        exporter.set_resource(&resource);
        let (queue, waiting) = Queue::new(SPANS.clone());
        // Follow the caller's sampling decision if the request is part of an existing trace.
        let sampler = Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(settings.sampled)));
        let provider = SdkTracerProvider::builder()
            .with_span_processor(queue)
            .with_sampler(sampler)
            .with_resource(resource)
            .build();
        let _ = TRACER.set(provider.tracer("refrain"));
        let stop = CancellationToken::new();
        let sender = Sender { exporter, spans: SPANS.clone(), warned: None };
        let task = tokio::spawn(sender.run(waiting, stop.clone()));
        Ok(Self(Some(ExportTask { stop, task: AbortOnDropHandle::new(task) })))
    }

    /// Exports the remaining spans, waiting at most `SPANS_FLUSH_TIMEOUT`.
    pub(super) async fn shutdown(self) {
        if let Some(export) = self.0 {
            export.stop.cancel();
            if timeout(SPANS_FLUSH_TIMEOUT, export.task).await.is_err() {
                tracing::warn!("timed out exporting the remaining spans at shutdown");
            }
        }
    }
}

/// Non-blocking span processor. If the queue is full, the span is dropped and counted.
#[derive(Debug)]
struct Queue {
    waiting: mpsc::Sender<SpanData>,
    spans: SpanCounters,
}

impl Queue {
    fn new(spans: SpanCounters) -> (Self, mpsc::Receiver<SpanData>) {
        let (waiting, receiver) = mpsc::channel(SPAN_QUEUE_CAPACITY);
        (Self { waiting, spans }, receiver)
    }
}

impl SpanProcessor for Queue {
    fn on_start(&self, _span: &mut Span, _context: &Context) {}

    fn on_end(&self, span: SpanData) {
        if span.span_context.is_sampled() && self.waiting.try_send(span).is_err() {
            self.spans.lost(1);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _timeout: Duration) -> OTelSdkResult {
        Ok(())
    }
}

struct Sender<E> {
    exporter: E,
    spans: SpanCounters,
    /// Time of the last warning about dropped spans.
    warned: Option<Instant>,
}

impl<E: SpanExporter> Sender<E> {
    /// Exports batches until `stop` is canceled and the queue is drained.
    async fn run(mut self, mut waiting: mpsc::Receiver<SpanData>, stop: CancellationToken) {
        loop {
            if stop.is_cancelled() {
                // Closing the channel rejects new spans, but queued spans can still be received.
                waiting.close();
            }
            let first = tokio::select! {
                first = waiting.recv() => first,
                () = stop.cancelled(), if !waiting.is_closed() => continue,
            };
            let Some(first) = first else {
                return;
            };
            let mut batch = vec![first];
            if waiting.len() < SPANS_PER_EXPORT {
                pause(SPAN_LINGER, &stop).await;
            }
            while batch.len() < SPANS_PER_EXPORT
                && let Ok(span) = waiting.try_recv()
            {
                batch.push(span);
            }
            if !self.send(batch).await {
                pause(EXPORT_PAUSE, &stop).await;
            }
        }
    }

    /// Sends a batch, and returns whether the collector accepted it.
    async fn send(&mut self, batch: Vec<SpanData>) -> bool {
        let count = u64::try_from(batch.len()).unwrap_or(u64::MAX);
        let reason = match timeout(EXPORT_TIMEOUT, self.exporter.export(batch)).await {
            Ok(Ok(())) => {
                self.spans.sent(count);
                return true;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {EXPORT_TIMEOUT:?}"),
        };
        self.spans.lost(count);
        if self.warned.is_none_or(|warned| warned.elapsed() >= SPANS_LOST_INTERVAL) {
            self.warned = Some(Instant::now());
            tracing::warn!(
                why = reason,
                lost = self.spans.total_lost(),
                "cannot export spans to the trace collector; dropping them (requests are not \
                 affected)"
            );
        }
        false
    }
}

/// Sleeps for `time` or until `stop` is canceled.
async fn pause(time: Duration, stop: &CancellationToken) {
    tokio::select! {
        () = sleep(time) => {}
        () = stop.cancelled() => {}
    }
}

#[cfg(test)]
mod tests;
