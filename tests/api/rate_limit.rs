//! Per-principal rate limits. Calls over the limit are rejected, except opt-outs, which are
//! delayed.

use std::time::Duration;

use refrain::{
    node::auth::{Allowance, Permission, PrincipalEntry},
    proto::v1::{
        BatchCheckRequest, ImportHeader, ImportOptOutsRequest, ImportRows, WatchRequest,
        import_opt_outs_request::Part,
    },
};
use test_support::{
    builders::{check_request, import_row, opt_out, request_id, with_token},
    http,
};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::{
    principals::{entry, grant},
    support::{Node, assert_status},
};

const ADA: &str = "ada@example.com";

/// Starts a node on which `mailer` has all permissions and the given quota.
async fn node(allowance: Allowance) -> Node {
    let entry = entry("mailer", vec![grant(&Permission::ALL, None, None)]);
    let entry = PrincipalEntry { allowance, ..entry };
    Node::start_with(|config| config.principals.add(entry).expect("principal")).await
}

/// Repeats a call until it is rate limited, and returns the suggested retry delay.
async fn until_limited<T>(call: impl AsyncFn() -> Result<T, Status>) -> Duration {
    loop {
        if let Err(status) = call().await {
            assert_status(&status, Code::ResourceExhausted, "PRINCIPAL_LIMIT");
            let info = status.get_details_retry_info().expect("retry info");
            return info.retry_delay.expect("retry delay");
        }
    }
}

#[tokio::test]
async fn rate_limit_rejects_checks_and_delays_opt_outs() {
    let node = node(Allowance { calls_per_second: Some(2), ..Allowance::default() }).await;
    let check =
        async || node.decisions().check(with_token("mailer", check_request(ADA, "sale"))).await;
    let delay = until_limited(check).await;
    assert!(delay <= Duration::from_secs(1), "{delay:?}");
    for _ in 0..3 {
        let stop = with_token("mailer", opt_out(ADA, "sale"));
        node.preferences()
            .set_opt_out(stop)
            .await
            .expect("opt-outs should be delayed, not rejected");
    }
    // The limit also applies to REST, where the response includes `Retry-After`.
    let by_mailer = "Authorization: Bearer mailer\r\nContent-Type: application/json\r\n";
    let check_body =
        br#"{"identifiers":[{"type":"email","value":"ada@example.com"}],"purpose":"sale"}"#;
    let rejected = loop {
        let response =
            http::send_raw(&node, "POST", "/v1/default/check", by_mailer, check_body).await;
        if response.status != 200 {
            break response;
        }
    };
    rejected.assert_status(429);
    rejected.assert_header("retry-after", "1");
    let stop = br#"{"identifiers":[{"type":"email","value":"ada@example.com"}],"preferences":{"sale":"out"}}"#;
    let slowed = http::send_raw(&node, "PATCH", "/v1/default/preferences", by_mailer, stop).await;
    slowed.assert_status(200);
}

#[tokio::test]
async fn each_batch_item_counts_against_limit() {
    let node = node(Allowance { items_per_second: Some(100), ..Allowance::default() }).await;
    let batch = BatchCheckRequest { items: vec![check_request(ADA, "sale"); 1_000] };
    let send_batch =
        async || node.decisions().batch_check(with_token("mailer", batch.clone())).await;
    send_batch().await.expect("the first batch should be accepted");
    let delay = until_limited(send_batch).await;
    assert!(delay > Duration::ZERO, "{delay:?}");
    node.decisions()
        .check(with_token("mailer", check_request(ADA, "sale")))
        .await
        .expect("a single check should not count against the item limit");

    // An import is rejected if its turn would come after its deadline.
    let header = Part::Header(ImportHeader { import_id: request_id(), ..ImportHeader::default() });
    let rows = Part::Rows(ImportRows { first_row: 0, rows: vec![import_row(ADA, "sale")] });
    let parts = [header, rows].map(|part| ImportOptOutsRequest { part: Some(part) });
    let mut request = with_token("mailer", tokio_stream::iter(parts));
    request.set_timeout(Duration::from_secs(3));
    let status = node.preferences().import_opt_outs(request).await.unwrap_err();
    assert_status(&status, Code::ResourceExhausted, "PRINCIPAL_LIMIT");
}

#[tokio::test]
async fn watch_over_limit_is_rejected_until_another_ends() {
    let node = node(Allowance { watches: Some(1), ..Allowance::default() }).await;
    let watch = async || node.watches().watch(with_token("mailer", WatchRequest::default())).await;
    let first = watch().await.expect("first watch");
    until_limited(watch).await;
    drop(first);
    while watch().await.is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
