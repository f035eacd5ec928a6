//! Client retries when nodes reject requests, hang, crash or are unreachable.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use refrain::{
    client::{Outcome, reason},
    clock::Clock,
    node::domain::Millis,
    proto::v1::Processing,
};
use test_support::builders::{check_request, opt_out, report_request};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use super::calls::{ADDRESS, PURPOSE};
use super::fake::{Fake, Fault, error_status, error_status_with};

/// A clock that is frozen at the Unix epoch.
struct FrozenClock;

impl Clock for FrozenClock {
    fn now(&self) -> Millis {
        Millis(0)
    }
}

fn no_quorum() -> Status {
    error_status(Code::Unavailable, "NO_QUORUM", "not_applied")
}

#[tokio::test]
async fn retries_reuse_request_id() {
    let node = Fake::start();
    let lost = error_status(Code::Unavailable, "OUTCOME_UNKNOWN", "unknown");
    node.fail([Fault::ApplyThenFail(lost.clone()), Fault::ApplyThenFail(lost)]);
    let response = node.client().opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    let model = node.model();
    assert_eq!(model.request_ids.len(), 3);
    assert!(model.request_ids.iter().all(|id| *id == response.request_id));
    assert_eq!(model.events.len(), 1);
    let id = uuid::Uuid::parse_str(&response.request_id).unwrap();
    assert_eq!(id.get_version_num(), 7);
}

#[tokio::test]
async fn new_request_id_is_later_than_observed_writes() {
    let node = Fake::start();
    let client = Fake::client_builder(&[&node]).clock(Arc::new(FrozenClock)).build().unwrap();
    let made_at = |id: &str| {
        let id = uuid::Uuid::parse_str(id).unwrap();
        id.get_timestamp().unwrap().to_unix().0
    };
    assert_eq!(made_at(&client.new_request_id()), 0);
    let response = client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    assert_eq!(made_at(&response.request_id), 0);
    let received_at = u64::try_from(response.received_at.unwrap().seconds).unwrap();
    // The client's clock is behind, so the next request ID uses the server's timestamp plus one
    // millisecond.
    let next = uuid::Uuid::parse_str(&client.new_request_id()).unwrap();
    let (millis, _) = next.as_u64_pair();
    assert_eq!(millis >> 16, received_at * 1_000 + 1);
}

#[tokio::test]
async fn report_batch_with_unknown_outcome_is_not_retried() {
    let (one, two) = Fake::pair();
    let lost = error_status(Code::Unavailable, "OUTCOME_UNKNOWN", "unknown");
    one.fail([Fault::ApplyThenFail(lost)]);
    let client = Fake::client_builder(&[&one, &two]).build().unwrap();
    let batch = || report_request("shop", vec![Processing::default()]);
    let error = client.report_processing(batch()).await.unwrap_err();
    assert_eq!(error.reason(), "OUTCOME_UNKNOWN");
    assert_eq!((error.outcome(), error.attempts()), (Outcome::Unknown, 1));
    // The next batch goes to the other node.
    two.fail([Fault::ApplyThenCrash]);
    let error = client.report_processing(batch()).await.unwrap_err();
    assert_eq!((error.outcome(), error.attempts()), (Outcome::Unknown, 1));
    assert_eq!(one.model().reported, 2);
    // Until its port is closed, the crashed node can accept a connection and then reset it.
    two.kill();
    // A batch that is known not to have been applied is retried.
    one.fail([Fault::Reject(no_quorum())]);
    let response = client.report_processing(batch()).await.unwrap();
    assert_eq!((response.judged, one.model().reported), (1, 3));
}

#[tokio::test]
async fn call_fails_over_after_node_crash() {
    let (one, two) = Fake::pair();
    one.fail([Fault::ApplyThenCrash]);
    let client = Fake::client_builder(&[&one, &two]).build().unwrap();
    let response = client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    assert_eq!(response.revision, 1);
    assert_eq!((one.calls(), two.calls()), (1, 1));
    assert_eq!(two.model().events.len(), 1);
    // Later calls go directly to the surviving node.
    client.check(check_request(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!(two.calls(), 2);
}

#[tokio::test]
async fn hung_node_costs_one_attempt() {
    let (one, two) = Fake::pair();
    one.fail([Fault::Hang]);
    let client = Fake::client_builder(&[&one, &two])
        .attempt_timeout(Duration::from_millis(100))
        .build()
        .unwrap();
    let started = Instant::now();
    client.check(check_request(ADDRESS, PURPOSE)).await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(2));
}

#[tokio::test]
async fn leader_hint_is_followed_only_to_configured_endpoints() {
    let model = std::sync::Arc::default();
    let nodes = [Fake::with_model(&model), Fake::with_model(&model), Fake::with_model(&model)];
    let unlisted = Fake::with_model(&model);
    let hint = |to: &Fake| {
        let address = to.address.to_string();
        let metadata = [("outcome", "not_applied"), ("leader_client_address", &address)];
        Fault::Reject(error_status_with(Code::Unavailable, "NOT_LEADER", &metadata))
    };
    nodes[0].fail([hint(&nodes[2])]);
    nodes[2].fail([hint(&unlisted)]);
    let client = Fake::client_builder(&[&nodes[0], &nodes[1], &nodes[2]]).build().unwrap();
    client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    let calls = nodes.each_ref().map(Fake::calls);
    assert_eq!((calls, unlisted.calls()), ([2, 0, 1], 0));
}

#[tokio::test]
async fn persistent_rejections_end_at_deadline_as_not_applied() {
    let node = Fake::start();
    node.fail((0..1000).map(|_| Fault::Reject(no_quorum())));
    let client =
        Fake::client_builder(&[&node]).deadline(Duration::from_millis(300)).build().unwrap();
    let started = Instant::now();
    let error = client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap_err();
    assert!(started.elapsed() < Duration::from_secs(2));
    assert_eq!(error.reason(), "NO_QUORUM");
    assert_eq!(error.outcome(), Outcome::NotApplied);
    assert!(error.attempts() > 3 && error.attempts() < 100, "{}", error.attempts());
    assert_eq!(error.tried(), [node.uri()]);
    assert!(!error.is_unreachable());
}

/// Returns a rate-limit rejection with the given retry delay.
pub fn retry_after(pause: Duration) -> Fault {
    let limited = error_status(Code::ResourceExhausted, "PRINCIPAL_LIMIT", "not_applied");
    let info = limited.get_details_error_info().unwrap();
    let mut details = ErrorDetails::new();
    details.set_error_info(info.reason, info.domain, info.metadata);
    details.set_retry_info(Some(pause));
    let code = limited.code();
    Fault::Reject(Status::with_error_details(code, "made up", details))
}

#[tokio::test]
async fn client_honors_retry_delay() {
    let (one, two) = Fake::pair();
    let pause = Duration::from_millis(300);
    one.fail([retry_after(pause)]);
    two.fail([retry_after(4 * pause)]);
    let client = Fake::client_builder(&[&one, &two]).build().unwrap();
    let started = Instant::now();
    client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    assert!(started.elapsed() >= pause);
    assert_eq!(one.calls() + two.calls(), 3);

    // The call fails immediately if the retry delay exceeds its deadline.
    let hour = Duration::from_hours(1);
    let node = Fake::start();
    node.fail([retry_after(hour)]);
    let error = node.client().opt_out(opt_out(ADDRESS, PURPOSE)).await;
    let error = error.unwrap_err();
    assert_eq!((error.retry_after(), error.attempts()), (Some(hour), 1));
    assert_eq!(error.outcome(), Outcome::NotApplied);
}

#[tokio::test]
async fn earlier_error_is_reported_if_last_attempt_times_out() {
    let node = Fake::start();
    node.fail([Fault::Reject(no_quorum()), Fault::Hang]);
    let client =
        Fake::client_builder(&[&node]).deadline(Duration::from_millis(200)).build().unwrap();
    let denied = client.check(check_request(ADDRESS, PURPOSE)).await.unwrap_err();
    let error = denied.error().unwrap();
    assert_eq!((error.reason(), error.attempts()), ("NO_QUORUM", 2));

    // Inject the same faults into a write. The outcome is unknown, because the attempt that timed
    // out may have been applied.
    node.fail([Fault::Reject(no_quorum()), Fault::Hang]);
    let error = client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!(error.reason(), "NO_QUORUM");
    assert_eq!(error.outcome(), Outcome::Unknown);
}

#[tokio::test]
async fn attempts_are_limited() {
    let node = Fake::start();
    node.fail((0..10).map(|_| Fault::Reject(no_quorum())));
    let client = Fake::client_builder(&[&node]).attempts_max(3).build().unwrap();
    let error = client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!((error.attempts(), node.calls()), (3, 3));
}

#[tokio::test]
async fn last_attempt_is_not_followed_by_backoff() {
    let node = Fake::start();
    let hour = Duration::from_hours(1);
    node.fail([retry_after(hour)]);
    // If the client honored the retry delay, the test would take an hour.
    let client =
        Fake::client_builder(&[&node]).deadline(24 * hour).attempts_max(1).build().unwrap();
    let error = client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!((error.attempts(), node.calls()), (1, 1));
}

#[tokio::test]
async fn later_rejection_keeps_outcome_unknown() {
    let node = Fake::start();
    node.fail([
        Fault::ApplyThenFail(error_status(Code::DeadlineExceeded, "OUTCOME_UNKNOWN", "unknown")),
        Fault::Reject(error_status(Code::NotFound, "NAMESPACE_UNKNOWN", "not_applied")),
    ]);
    let error = node.client().opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!(error.reason(), "NAMESPACE_UNKNOWN");
    assert_eq!(error.outcome(), Outcome::Unknown);
}

#[tokio::test]
async fn write_error_without_error_info_has_unknown_outcome() {
    let node = Fake::start();
    // Simulate an error from a proxy, which has no `ErrorInfo`.
    node.fail([Fault::Reject(Status::failed_precondition("a proxy"))]);
    let error = node.client().opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!((error.outcome(), error.reason()), (Outcome::Unknown, ""));
    // A check is read-only, so its outcome is `NotApplied` regardless of the error's source.
    node.fail([Fault::Reject(Status::failed_precondition("a proxy"))]);
    let denied = node.client().check(check_request(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!(denied.error().unwrap().outcome(), Outcome::NotApplied);
}

#[tokio::test]
async fn outcome_is_unknown_after_disconnect_but_not_connect_failure() {
    let node = Fake::start();
    let client =
        Fake::client_builder(&[&node]).deadline(Duration::from_millis(400)).build().unwrap();
    node.fail([Fault::ApplyThenCrash]);
    let error = client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::Unknown);
    assert!(!error.is_unreachable(), "the first attempt reached the node: {error}");

    let error = client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::NotApplied);
    assert_eq!(error.reason(), reason::CONNECTION_FAILED);
    assert!(error.is_unreachable());
    assert!(error.to_string().contains(&node.uri()), "{error}");
    let denied = client.check(check_request(ADDRESS, PURPOSE)).await.unwrap_err();
    assert!(denied.error().unwrap().is_unreachable());
}

#[tokio::test]
async fn cluster_init_uses_only_first_endpoint() {
    let (one, two) = Fake::pair();
    one.fail([Fault::Reject(no_quorum())]);
    let client = Fake::client_builder(&[&one, &two]).build().unwrap();
    client.cluster_init().await.unwrap_err();
    assert_eq!((one.calls(), two.calls()), (1, 0));
}

#[tokio::test]
async fn maximum_durations_do_not_overflow() {
    let node = Fake::start();
    let forever = Duration::MAX;
    let client = Fake::client_builder(&[&node])
        .deadline(forever)
        .import_deadline(forever)
        .attempt_timeout(forever)
        .connect_timeout(forever)
        .build()
        .unwrap();
    node.fail([Fault::Reject(no_quorum())]);
    client.check(check_request(ADDRESS, PURPOSE)).await.unwrap();
    let client = Fake::client_builder(&[&node]).backoff(forever, forever).build().unwrap();
    node.fail([Fault::Reject(no_quorum())]);
    let denied = client.check(check_request(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!(denied.error().unwrap().reason(), "NO_QUORUM");
}

#[tokio::test]
async fn connect_patience_ends_call_early() {
    let node = Fake::start();
    node.kill();
    // Without `connect_patience`, the call would retry until the 24-hour deadline.
    let client = Fake::client_builder(&[&node])
        .deadline(Duration::from_hours(24))
        .attempts_max(u32::MAX)
        .connect_patience(Duration::from_millis(50))
        .build()
        .unwrap();
    assert!(client.purposes().await.unwrap_err().is_unreachable());
}
