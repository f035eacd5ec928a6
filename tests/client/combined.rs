//! Concurrent checks with `combine_checks`.

use std::time::Duration;

use futures::{
    FutureExt as _,
    future::{BoxFuture, join_all},
};
use refrain::{
    client::{Allowed, Client, ClientBuilder, Denied, reason},
    proto::v1::CheckRequest,
};
use test_support::builders::{check_request, opt_out};
use tokio::{task::yield_now, time::Instant};
use tonic::Code;

use super::calls::{ADDRESS, PURPOSE};
use super::fake::{Fake, Fault, error_status, permission_denied};

type Check<'a> = BoxFuture<'a, Result<Allowed, Denied>>;

fn builder(nodes: &[&Fake]) -> ClientBuilder {
    let builder = Fake::client_builder(nodes).combine_checks(true);
    builder.deadline(Duration::from_secs(60))
}

fn request() -> CheckRequest {
    check_request(ADDRESS, PURPOSE)
}

/// Starts a check without letting other tasks run.
fn start(client: &Client, request: CheckRequest) -> Check<'_> {
    let mut check = client.check(request).boxed();
    assert!((&mut check).now_or_never().is_none());
    check
}

fn start_many<const N: usize>(client: &Client) -> [Check<'_>; N] {
    std::array::from_fn(|_| start(client, request()))
}

async fn until_calls(node: &Fake, calls: u32) {
    let started = Instant::now();
    while node.calls() < calls {
        assert!(started.elapsed() < test_support::TEST_TIMEOUT);
        yield_now().await;
    }
}

/// Starts the node's first call, which hangs, so that later checks are not alone.
async fn hang<'a>(node: &Fake, client: &'a Client) -> Check<'a> {
    node.fail([Fault::Hang]);
    let check = start(client, request());
    until_calls(node, 1).await;
    check
}

async fn assert_allowed(checks: impl IntoIterator<Item = Check<'_>>) {
    for result in join_all(checks).await {
        result.unwrap();
    }
}

#[tokio::test]
async fn first_check_goes_alone_and_the_rest_fill_batches() {
    let node = Fake::start();
    let client = builder(&[&node]).build().unwrap();
    client.check(request()).await.unwrap();
    assert_allowed(start_many::<131>(&client)).await;
    assert_eq!((node.calls(), client.combined_checks()), (4, 130));
}

#[tokio::test]
async fn each_check_gets_its_own_result() {
    let node = Fake::start();
    let client = builder(&[&node]).build().unwrap();
    let _first = hang(&node, &client).await;
    let bob = "bob@example.com";
    client.opt_out(opt_out(bob, PURPOSE)).await.unwrap();
    let requests = [
        request(),
        check_request(ADDRESS, "unknown"),
        check_request(bob, PURPOSE),
        CheckRequest { min_revision: 99, ..request() },
        // These two are not combined.
        CheckRequest { want_stamp: true, ..request() },
        check_request(&"a".repeat(5_000), PURPOSE),
    ];
    let results = join_all(requests.clone().map(|request| start(&client, request))).await;
    assert_eq!(client.combined_checks(), 3);
    let summary = |result: Result<Allowed, Denied>| {
        let metadata = |denied: &Denied| denied.error().map(|error| error.metadata().clone());
        (result.map(Allowed::into_answer)).map_err(|denied| (denied.to_string(), metadata(&denied)))
    };
    for (request, result) in requests.into_iter().zip(results) {
        assert_eq!(summary(result), summary(node.client().check(request).await));
    }
}

#[tokio::test]
async fn later_checks_neither_join_nor_wait_for_a_sent_batch() {
    let node = Fake::start();
    let client = builder(&[&node]).build().unwrap();
    let _first = hang(&node, &client).await;
    node.fail([Fault::Hang]);
    let hung = start_many::<2>(&client);
    until_calls(&node, 2).await;
    assert_allowed(start_many::<3>(&client)).await;
    assert_eq!((node.calls(), client.combined_checks()), (3, 3));
    assert!(join_all(hung).now_or_never().is_none());
}

#[tokio::test]
async fn canceled_checks_affect_no_other() {
    let node = Fake::start();
    let client = builder(&[&node]).build().unwrap();
    let first = hang(&node, &client).await;
    let [opener, sent, kept] = start_many(&client);
    let unsent = start(&client, CheckRequest { service: "canceled".into(), ..request() });
    drop((first, opener, unsent));
    until_calls(&node, 2).await;
    drop(sent);
    kept.await.unwrap();
    assert_eq!((node.calls(), client.combined_checks()), (2, 1));
    assert_eq!(node.model().last_caller.1, "");
}

#[tokio::test]
async fn failed_batch_costs_an_attempt_only_if_the_endpoint_failed() {
    let reject = |code| Fault::Reject(error_status(code, "MADE_UP", "not_applied"));
    for (fault, attempts, allowed) in [
        (permission_denied(), 1, true),
        (reject(Code::ResourceExhausted), 1, true),
        (reject(Code::Unavailable), 1, false),
        (reject(Code::Unavailable), 2, true),
    ] {
        let node = Fake::start();
        let client = builder(&[&node]).attempts_max(attempts).build().unwrap();
        let _first = hang(&node, &client).await;
        node.fail([fault]);
        for result in join_all(start_many::<2>(&client)).await {
            assert_eq!(result.is_ok(), allowed, "{result:?}");
        }
    }
}

#[tokio::test]
async fn miscounted_response_decides_nothing() {
    let node = Fake::start();
    let client = builder(&[&node]).build().unwrap();
    let _first = hang(&node, &client).await;
    let bob = "bob@example.com";
    client.opt_out(opt_out(bob, PURPOSE)).await.unwrap();
    // Matching the results by position would give Bob the other person's ALLOW.
    node.model().omits_first_result = true;
    let before = node.calls();
    let (denied, allowed) =
        tokio::join!(start(&client, check_request(bob, PURPOSE)), start(&client, request()));
    assert!(denied.unwrap_err().answer().is_some());
    allowed.unwrap();
    assert_eq!(node.calls() - before, 3, "expected one batch, and then each check alone");
    assert_eq!(client.combined_checks(), 0);
}

#[tokio::test]
async fn hung_batch_fails_over() {
    let (node, other) = Fake::pair();
    let client = builder(&[&node, &other]).build().unwrap();
    let _first = hang(&node, &client).await;
    node.fail([Fault::Hang]);
    let checks = start_many::<2>(&client);
    until_calls(&node, 2).await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(31)).await;
    tokio::time::resume();
    assert_allowed(checks).await;
    assert_eq!((node.calls(), other.calls()), (2, 2));
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
fn stalled_client_keeps_deadlines_and_bounds_its_queue() {
    let (node, stalled) = (Fake::start(), runtime());
    let client = stalled.block_on(async { builder(&[&node]).build().unwrap() });
    let tasks = stalled.metrics().num_alive_tasks();
    runtime().block_on(async {
        tokio::time::pause();
        let _first = start(&client, request());
        let (started, early) = (Instant::now(), start(&client, request()));
        tokio::time::advance(Duration::from_secs(10)).await;
        for (check, seconds) in [(early, 60), (start(&client, request()), 70)] {
            let denied = check.await.unwrap_err();
            assert_eq!(denied.error().unwrap().reason(), reason::CLIENT_DEADLINE);
            assert_eq!(started.elapsed().as_secs(), seconds);
        }
        (0..8_200).for_each(|_| drop(start(&client, request())));
    });
    assert_eq!(stalled.metrics().num_alive_tasks() - tasks, 64);
}

#[tokio::test]
async fn batch_outlives_the_runtime_of_its_first_check() {
    let node = Fake::start();
    let client = builder(&[&node]).build().unwrap();
    let _first = hang(&node, &client).await;
    std::thread::scope(|scope| {
        scope.spawn(|| runtime().block_on(async { drop(start(&client, request())) }));
    });
    assert_allowed(start_many::<2>(&client)).await;
    assert_eq!(client.combined_checks(), 2);
}

#[tokio::test]
async fn caller_timeout_fails_over_from_hung_node() {
    for is_batched in [false, true] {
        let (hung, other) = Fake::pair();
        let client = builder(&[&hung, &other]).build().unwrap();
        let mut checks = vec![hang(&hung, &client).await];
        if is_batched {
            hung.fail([Fault::Hang]);
            checks.extend(start_many::<2>(&client));
            until_calls(&hung, 2).await;
        }
        let canceled = join_all(checks.split_off(usize::from(is_batched)));
        let last = tokio::time::timeout(Duration::from_millis(60), canceled);
        assert!(last.await.is_err());
        // Lets the batch notice that its callers are gone.
        yield_now().await;
        client.check(request()).await.unwrap();
        assert_eq!(other.calls(), 1);
    }
}

#[tokio::test]
async fn exceeded_quota_pauses_combining() {
    let node = Fake::start();
    let client = builder(&[&node]).build().unwrap();
    let _first = hang(&node, &client).await;
    let limit = error_status(Code::ResourceExhausted, "PRINCIPAL_LIMIT", "not_applied");
    node.fail([Fault::Reject(limit)]);
    for _ in 0..2 {
        assert_allowed(start_many::<2>(&client)).await;
    }
    assert_eq!(client.combined_checks(), 0);
}
