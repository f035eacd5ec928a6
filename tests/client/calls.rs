//! Basic client calls, and fail-closed handling of every response other than a valid ALLOW.

use futures::StreamExt as _;
use refrain::{
    client::{Client, reason},
    proto::v1::ListEventsRequest,
};
use test_support::builders::{check_request, opt_out, watch_from};
use tonic::Code;

use super::fake::{Fake, Fault, error_status};

/// The person and the purpose of most requests.
pub const ADDRESS: &str = "ada@example.com";
pub const PURPOSE: &str = "marketing.email";

#[tokio::test]
async fn client_settings_are_sent_with_each_request() {
    let node = Fake::start();
    let client = Fake::client_builder(&[&node])
        .namespace("acme")
        .service("newsletter")
        .schema_version(7)
        .build()
        .unwrap();
    client.check(check_request(ADDRESS, PURPOSE)).await.unwrap();
    let expected = ("acme".to_owned(), "newsletter".to_owned(), 7);
    assert_eq!(node.model().last_caller, expected);
    node.model().last_caller = Default::default();
    client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    assert_eq!(node.model().last_caller, expected);
    node.model().last_caller = Default::default();
    let history = ListEventsRequest::default();
    client.list_events(history).await.unwrap();
    assert_eq!(node.model().last_caller, expected);
    let mut feed = client.watch(watch_from(1));
    feed.next().await.unwrap().unwrap();
    // A watch does not inherit the client's namespace. With no namespace set, it covers all
    // namespaces.
    let expected = (String::new(), expected.1, expected.2);
    assert_eq!(node.model().last_caller, expected);
}

#[tokio::test]
async fn unknown_decisions_and_errors_deny() {
    let node = Fake::start();
    let client = node.client();
    // An unspecified decision and unknown enum values must be treated as DENY.
    for decision in [0, 3, 77, -1] {
        node.model().decision = Some(decision);
        let denied = client.check(check_request(ADDRESS, PURPOSE)).await.unwrap_err();
        let error = denied.error().unwrap();
        assert_eq!(error.reason(), reason::ANSWER_INVALID);
        let denied = client.batch_check(vec![check_request(ADDRESS, PURPOSE)]).await;
        assert!(denied[0].is_err());
    }
    // Each of these status codes results in a denial and is not retried.
    node.model().decision = None;
    let final_codes = [
        Code::InvalidArgument,
        Code::NotFound,
        Code::AlreadyExists,
        Code::PermissionDenied,
        Code::Unauthenticated,
        Code::FailedPrecondition,
        Code::OutOfRange,
        Code::Unimplemented,
        Code::DataLoss,
        Code::Internal,
    ];
    for code in final_codes {
        let before = node.calls();
        node.fail([Fault::Reject(error_status(code, "MADE_UP", "not_applied"))]);
        let denied = client.check(check_request(ADDRESS, PURPOSE)).await.unwrap_err();
        let error = denied.error().unwrap();
        assert_eq!((error.code(), error.reason()), (code, "MADE_UP"));
        assert_eq!(node.calls(), before + 1, "{code:?} was retried");
    }
}

#[tokio::test]
async fn response_below_min_revision_denies() {
    let node = Fake::start();
    let client = node.client();
    client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    node.model().revision_offset = -1;
    let mut request = check_request("grace@example.com", PURPOSE);
    request.min_revision = 1;
    let denied = client.check(request).await.unwrap_err();
    assert_eq!(denied.error().unwrap().reason(), reason::ANSWER_INVALID);
}

#[tokio::test]
async fn batch_check_returns_one_result_per_item() {
    let node = Fake::start();
    let client = node.client();
    client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    let mut bad = check_request("grace@example.com", PURPOSE);
    bad.purpose = "unknown.purpose".to_owned();
    let requests =
        vec![check_request(ADDRESS, PURPOSE), bad, check_request("grace@example.com", PURPOSE)];
    let results = client.batch_check(requests.clone()).await;
    assert!(matches!(&results[0], Err(denied) if denied.answer().is_some()));
    assert!(
        matches!(&results[1], Err(denied) if denied.error().unwrap().reason() == "PURPOSE_UNKNOWN")
    );
    assert!(results[2].is_ok());

    // If a result is missing, the results cannot be matched to the requests, so every item is
    // denied.
    node.model().omits_first_result = true;
    let results = client.batch_check(requests).await;
    assert_eq!(results.len(), 3);
    assert!(results.iter().all(Result::is_err));
}

#[tokio::test]
async fn invalid_endpoint_error_includes_example() {
    for bad in
        ["", "http://", "https://a:1/path", "ftp://a:1", "http://a:1/path", "http://a", "a b"]
    {
        let Err(error) = Client::builder().endpoint(bad).build() else {
            panic!("`{bad}` was accepted");
        };
        assert_eq!(error.reason(), reason::SETTING_INVALID);
        assert!(error.to_string().contains("http://127.0.0.1:7400"), "{error}");
    }
    assert!(Client::builder().build().is_err());
    let client = Client::builder()
        .endpoints(["127.0.0.1:7400", "http://127.0.0.1:7400/", "http://[::1]:7400"])
        .build()
        .unwrap();
    let known: Vec<&str> = client.endpoints().collect();
    assert_eq!(known, ["http://127.0.0.1:7400", "http://[::1]:7400"]);
}
