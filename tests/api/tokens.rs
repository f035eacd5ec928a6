//! Authentication with and without an access token, including through the Rust client.

use futures::StreamExt as _;
use refrain::{
    client::Client,
    proto::v1::{ListEventsRequest, WatchRequest},
};
use test_support::builders::{check_request, email, with_token};
use tonic::{Code, Request};

use super::{
    principals::{ADA, mailer_and_root},
    support::{Node, assert_rejected},
};

#[tokio::test]
async fn loopback_caller_is_local_without_principals() {
    let node = Node::start().await;
    // A node without principals ignores the access token.
    let response = node.decisions().check(with_token("nobody's", check_request(ADA, "sale"))).await;
    response.expect("local");
    node.opt_out(ADA, "sale").await;
    let history =
        ListEventsRequest { identifiers: vec![email(ADA)], ..ListEventsRequest::default() };
    let events = node.preferences().list_events(history).await;
    assert_eq!(events.expect("history").into_inner().events[0].principal, "local");
}

#[tokio::test]
async fn unauthenticated_request_is_not_decoded() {
    let node = mailer_and_root().await;
    let raw = |token: Option<&'static str>| {
        let mut client = tonic::client::Grpc::new(node.channel.clone());
        async move {
            client.ready().await.expect("ready");
            // Put invalid UTF-8 in a string field.
            let message = Garbled { namespace: vec![0xff, 0xfe] };
            let request = match token {
                Some(token) => with_token(token, message),
                None => Request::new(message),
            };
            let path = "/refrain.v1.DecisionService/Check".parse().expect("path");
            let codec = tonic_prost::ProstCodec::<Garbled, Garbled>::default();
            client.unary(request, path, codec).await
        }
    };
    assert_rejected(raw(None).await, Code::Unauthenticated, "UNAUTHENTICATED");
    let known = raw(Some("root")).await;
    assert_rejected(known, Code::InvalidArgument, "MESSAGE_INVALID");
}

/// A check request with `namespace` declared as bytes, so that it can contain invalid UTF-8.
#[derive(Clone, PartialEq, prost::Message)]
struct Garbled {
    #[prost(bytes = "vec", tag = "1")]
    namespace: Vec<u8>,
}

#[tokio::test]
async fn client_sends_token_with_calls_and_watches() {
    let node = mailer_and_root().await;
    let client = |token: Option<&str>| {
        let builder =
            Client::builder().endpoint(node.running.client_address.to_string()).namespace("shop");
        let builder = match token {
            Some(token) => builder.bearer(token),
            None => builder,
        };
        builder.build().expect("client")
    };
    let request = || check_request(ADA, "marketing.email");
    client(Some("mailer")).check(request()).await.expect("allowed");
    let denied = client(None).check(request()).await.expect_err("no token");
    let error = denied.error().expect("error");
    assert_eq!((error.code(), error.attempts()), (Code::Unauthenticated, 1));
    let denied = client(Some("else")).check(request()).await.expect_err("unknown token");
    assert!(!format!("{denied} {denied:?}").contains("else"), "{denied:?}");

    let filtered = WatchRequest {
        namespaces: vec!["shop".to_owned()],
        purposes: vec!["marketing".to_owned()],
        heartbeat_interval_ms: 100,
        ..WatchRequest::default()
    };
    let mut feed = client(Some("mailer")).watch(filtered.clone());
    feed.next().await.expect("one").expect("granted");
    let mut feed = client(None).watch(filtered);
    let error = feed.next().await.expect("one").expect_err("no token");
    assert_eq!(error.code(), Code::Unauthenticated);
    client(Some("root")).cluster_status().await.expect("status");
}
