//! Tests for exporting spans to a collector that accepts them, rejects them or hangs. Also tests
//! the span that is recorded when a request handler panics.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use axum::http::Request;
use opentelemetry::trace::Span as _;
use opentelemetry_sdk::error::OTelSdkError;
use refrain_api::middleware::{Middleware, access::AccessControl};
use refrain_config::Config;
use refrain_telemetry::metrics::Meters;
use tonic::{Status, body::Body};
use tower::{Layer as _, ServiceExt as _, service_fn};
use tracing_subscriber::layer::SubscriberExt as _;

use super::*;

#[derive(Debug, Clone, Copy)]
enum Behavior {
    Accept,
    Reject,
    Hang,
}

/// Mock collector with a fixed behavior that records the size of each batch.
#[derive(Debug, Clone)]
struct Collector(Behavior, Arc<Mutex<Vec<usize>>>);

impl SpanExporter for Collector {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.1.lock().unwrap().push(batch.len());
        match self.0 {
            Behavior::Accept => Ok(()),
            Behavior::Reject => Err(OTelSdkError::InternalFailure("refused".to_owned())),
            Behavior::Hang => std::future::pending().await,
        }
    }
}

struct Harness {
    tracer: SdkTracer,
    spans: SpanCounters,
    batches: Arc<Mutex<Vec<usize>>>,
    sending: Traces,
    _provider: SdkTracerProvider,
}

fn harness(behavior: Behavior) -> Harness {
    let spans = SpanCounters::default();
    let (queue, waiting) = Queue::new(spans.clone());
    let provider = SdkTracerProvider::builder().with_span_processor(queue).build();
    let batches = Arc::default();
    let sender = Sender {
        exporter: Collector(behavior, Arc::clone(&batches)),
        spans: spans.clone(),
        warned: None,
    };
    let stop = CancellationToken::new();
    let task = tokio::spawn(sender.run(waiting, stop.clone()));
    Harness {
        tracer: provider.tracer("test"),
        spans,
        batches,
        sending: Traces(Some(ExportTask { stop, task: AbortOnDropHandle::new(task) })),
        _provider: provider,
    }
}

impl Harness {
    fn emit(&self, count: usize) {
        for _ in 0..count {
            self.tracer.start("span").end();
        }
    }

    /// Shuts down the exporter. Returns the numbers of sent and dropped spans, and the shutdown
    /// duration.
    async fn shutdown(self) -> (u64, u64, Duration) {
        let started = Instant::now();
        self.sending.shutdown().await;
        (self.spans.total_sent(), self.spans.total_lost(), started.elapsed())
    }
}

#[tokio::test(start_paused = true)]
async fn spans_are_batched_and_flushed_on_shutdown() {
    let harness = harness(Behavior::Accept);
    harness.emit(3);
    sleep(SPAN_LINGER * 2).await;
    assert_eq!(*harness.batches.lock().unwrap(), [3]);
    harness.emit(SPANS_PER_EXPORT + 1);
    let batches = Arc::clone(&harness.batches);
    let (sent, lost, took) = harness.shutdown().await;
    let all = u64::try_from(SPANS_PER_EXPORT + 4).unwrap();
    assert_eq!((sent, lost), (all, 0));
    assert_eq!(*batches.lock().unwrap(), [3, SPANS_PER_EXPORT, 1]);
    assert!(took < SPANS_FLUSH_TIMEOUT, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn queue_overflow_drops_and_counts_spans() {
    let harness = harness(Behavior::Accept);
    harness.emit(SPAN_QUEUE_CAPACITY + 7);
    let (sent, lost, _) = harness.shutdown().await;
    assert_eq!((sent, lost), (u64::try_from(SPAN_QUEUE_CAPACITY).unwrap(), 7));
}

#[tokio::test(start_paused = true)]
async fn failing_collector_drops_spans_without_blocking_shutdown() {
    for behavior in [Behavior::Reject, Behavior::Hang] {
        let harness = harness(behavior);
        harness.emit(1);
        sleep(SPAN_LINGER + EXPORT_TIMEOUT * 2).await;
        assert_eq!(harness.spans.total_lost(), 1, "{behavior:?}");
        harness.emit(SPANS_PER_EXPORT * 2);
        let (sent, _, took) = harness.shutdown().await;
        assert_eq!(sent, 0);
        assert!(took <= SPANS_FLUSH_TIMEOUT, "{behavior:?} took {took:?}");
    }
}

/// Span processor that records finished spans.
#[derive(Debug, Clone, Default)]
struct Recorder(Arc<Mutex<Vec<SpanData>>>);

impl SpanProcessor for Recorder {
    fn on_start(&self, _span: &mut Span, _context: &Context) {}

    fn on_end(&self, span: SpanData) {
        self.0.lock().unwrap().push(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _timeout: Duration) -> OTelSdkResult {
        Ok(())
    }
}

#[tokio::test]
async fn panic_marks_span_failed_without_leaking_data() {
    let recorder = Recorder::default();
    let provider = SdkTracerProvider::builder().with_span_processor(recorder.clone());
    let provider = provider.build();
    let subscriber =
        tracing_subscriber::registry().with(layer_with_tracer(provider.tracer("test")));
    let _default = tracing::subscriber::set_default(subscriber);
    let panics = service_fn(|_: Request<Body>| async {
        tracing::error!("about lovelace@example.com");
        assert!(!refrain_telemetry::traces::enabled(), "lovelace@example.com");
        Ok::<_, Infallible>(Status::ok("").into_http())
    });
    let deadlines = Config::with_data_dir("data".as_ref()).deadlines;
    let access = AccessControl::new(Arc::default(), true);
    let middleware = Middleware::new(access, 1, deadlines, Meters::default());
    let request = Request::builder()
        .uri("/refrain.v1.DecisionService/Check")
        .header("content-type", "application/grpc")
        .header("x-anything", "lovelace@example.com")
        .body(Body::empty())
        .unwrap();
    let response = middleware.layer(panics).oneshot(request).await.unwrap();
    drop(response);
    let spans = recorder.0.lock().unwrap();
    let [span] = &spans[..] else {
        panic!("expected exactly one span: {spans:?}");
    };
    assert_eq!(span.name, "refrain.v1.DecisionService/Check");
    assert_eq!(span.status, opentelemetry::trace::Status::error(""));
    let debug = format!("{span:?}");
    assert!(debug.contains("INTERNAL") && debug.contains("I64(13)"), "{debug}");
    assert!(!debug.contains("lovelace"), "{debug}");
}
