//! Measures how much a million processing reports slow down concurrent checks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use refrain::proto::v1::{
    CheckRequest, Processing, decision_service_client::DecisionServiceClient,
    monitor_service_client::MonitorServiceClient,
};
use test_support::{
    Cluster,
    builders::{check_request, email, report_request},
    channel,
};

const BATCH: u64 = 1_000;
/// Number of concurrent clients, each sending checks back to back.
const CALLERS: usize = 4;
const BASELINE_DURATION: Duration = Duration::from_secs(20);

fn shop_check() -> CheckRequest {
    CheckRequest { service: "shop".to_owned(), ..check_request("ada@example.com", "analytics") }
}

/// The start time of a measurement and the check count at that time.
struct Span(Instant, u64);

impl Span {
    fn begin(checks: &AtomicU64) -> Self {
        Self(Instant::now(), checks.load(Ordering::Relaxed))
    }

    #[allow(clippy::cast_precision_loss, reason = "the result is only displayed")]
    fn rate(&self, checks: &AtomicU64) -> f64 {
        let count = checks.load(Ordering::Relaxed) - self.1;
        count as f64 / self.0.elapsed().as_secs_f64()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "benchmark: takes minutes and needs a release build on an idle machine"]
async fn check_throughput_during_million_reports() {
    let reports = std::env::var("REPORTS").map_or(1_000_000, |value| value.parse().unwrap());
    let cluster = Cluster::start(3, &[]).await;
    let node = &cluster.nodes[cluster.leader().await].client;
    let checks = Arc::new(AtomicU64::new(0));
    let stop = Arc::new(AtomicBool::new(false));
    let callers: Vec<_> = (0..CALLERS)
        .map(|_| {
            let (checks, stop) = (Arc::clone(&checks), Arc::clone(&stop));
            let mut client = DecisionServiceClient::new(channel(node).unwrap());
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    client.check(shop_check()).await.unwrap();
                    checks.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    let mut client = DecisionServiceClient::new(channel(node).unwrap());
    let decision_id = client.check(shop_check()).await.unwrap().into_inner().decision_id;
    let report = Processing {
        identifiers: vec![email("ada@example.com")],
        purpose: "analytics".to_owned(),
        processed_at: Some(SystemTime::now().into()),
        decision_id,
        ..Processing::default()
    };
    let batch = report_request("shop", vec![report; usize::try_from(BATCH).unwrap()]);
    tokio::time::sleep(Duration::from_secs(3)).await;

    let before = Span::begin(&checks);
    tokio::time::sleep(BASELINE_DURATION).await;
    let before = before.rate(&checks);
    let during = Span::begin(&checks);
    let mut reporter = MonitorServiceClient::new(channel(node).unwrap());
    let batches = tokio_stream::iter((0..reports / BATCH).map(move |_| batch.clone()));
    let mut responses = reporter.report_processing(batches).await.unwrap().into_inner();
    let mut judged = 0;
    while let Some(response) = responses.message().await.unwrap() {
        assert!(response.violations.is_empty() && response.refused.is_empty());
        judged += u64::from(response.judged);
    }
    let (took, during) = (during.0.elapsed(), during.rate(&checks));
    assert_eq!(judged, reports / BATCH * BATCH);
    let after = Span::begin(&checks);
    tokio::time::sleep(BASELINE_DURATION).await;
    let after = after.rate(&checks);
    stop.store(true, Ordering::Relaxed);
    for caller in callers {
        caller.await.unwrap();
    }
    let baseline = f64::midpoint(before, after);
    println!(
        "{judged} reports in {:.0} s; checks per second: {before:.0} before, {during:.0} during \
         ({:.3} of baseline), {after:.0} after",
        took.as_secs_f64(),
        during / baseline
    );
}
