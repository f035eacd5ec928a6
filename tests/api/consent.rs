//! Consent: double opt-in, regional defaults and expiry.

use refrain::proto::v1::{
    CheckRequest, Decision, Purpose, Reason, RegionalDefault, SetOptInRequest,
};
use test_support::{
    builders::{check_request, email, evidence, new_purpose, purpose_request},
    http::send_raw,
};
use tonic::Code;

use super::stamp::stamped;
use super::support::{Node, assert_rejected};

const ADA: &str = "ada@example.com";
const FORM: &str = "Content-Type: application/x-www-form-urlencoded\r\n";
const PAGE: &str = "Accept: text/html\r\n";

fn sign_up(purpose: &str) -> SetOptInRequest {
    SetOptInRequest {
        identifiers: vec![email(ADA)],
        purposes: vec![purpose.to_owned()],
        evidence: Some(evidence("typed an address into the form")),
        ..SetOptInRequest::default()
    }
}

#[tokio::test]
async fn double_opt_in_applies_after_confirmation() {
    let node = Node::start().await;
    let request = SetOptInRequest { confirm: true, ..sign_up("marketing.email") };
    let response = node.preferences().set_opt_in(request).await;
    let path = response.expect("asked").into_inner().confirmation_path;
    assert!(path.starts_with("/u/") && !path.contains("example.com"), "{path}");
    let pending = node.check(ADA, "marketing.email").await;
    assert_eq!(pending.reason(), Reason::Unconfirmed);

    let page = send_raw(&node, "GET", &path, PAGE, b"").await;
    page.assert_contains("Confirm your consent");
    // A one-click unsubscribe request must not confirm the opt-in.
    let other = send_raw(&node, "POST", &path, FORM, b"List-Unsubscribe=One-Click").await;
    other.assert_status(400);
    assert_eq!(node.check(ADA, "marketing.email").await.decision(), Decision::Deny);

    let headers = format!("{FORM}{PAGE}");
    let done = send_raw(&node, "POST", &path, &headers, b"Confirm=Yes").await;
    done.assert_status(200);
    done.assert_contains("Thank you");
    assert_eq!(node.check(ADA, "marketing.email").await.reason(), Reason::OptedIn);

    node.opt_out(ADA, "marketing").await;
    let late = send_raw(&node, "POST", &path, &headers, b"Confirm=Yes").await;
    late.assert_contains("You unsubscribed after signing up");
    assert_eq!(node.check(ADA, "marketing.email").await.decision(), Decision::Deny);
}

#[tokio::test]
async fn default_decision_depends_on_region() {
    let node = Node::start().await;
    let put = purpose_request(Purpose {
        regions: vec![RegionalDefault { region: "eu".to_owned(), deny: true }],
        ..new_purpose("marketing.email", false)
    });
    let put = node.registry().put_purpose(put).await.expect("put");
    assert_eq!(put.into_inner().purpose.unwrap().regions[0].region, "EU");
    let check_in = async |region: &str| {
        let request =
            CheckRequest { region: region.to_owned(), ..check_request(ADA, "marketing.email") };
        node.decisions().check(request).await
    };
    for (region, decision) in
        [("FR", Decision::Deny), ("US", Decision::Allow), ("", Decision::Deny)]
    {
        let response = check_in(region).await.expect("check").into_inner();
        assert_eq!(response.decision(), decision, "{region}");
    }
    assert_rejected(check_in("USA").await, Code::InvalidArgument, "REGION_INVALID");
}

#[tokio::test]
async fn stamp_expires_with_consent() {
    let node = Node::start().await;
    let day = 24 * 60 * 60;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let now = i64::try_from(now.expect("after 1970").as_secs()).expect("timestamp");
    let request = SetOptInRequest {
        valid_for_days: 1,
        // The consent expires in one minute, which is less than a stamp's normal lifetime.
        expressed_at: Some(prost_types::Timestamp { seconds: now - day + 60, nanos: 0 }),
        ..sign_up("ai_training")
    };
    node.preferences().set_opt_in(request).await.expect("opted in");
    let stamp = stamped(&node, ADA, "ai_training").await.stamp;
    let claims = stamp.split('.').nth(1).expect("claims");
    let claims = base64::Engine::decode(&base64::prelude::BASE64_URL_SAFE_NO_PAD, claims);
    let claims: serde_json::Value = serde_json::from_slice(&claims.unwrap()).unwrap();
    assert_eq!(claims["exp"], now + 60);
}
