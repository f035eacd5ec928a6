//! Issuing and verifying stamps.

use std::time::Duration;

use refrain::{
    node::storage::{log::MemoryLog, memory::MemoryFiles, secrets::STAMPS},
    proto::v1::{
        BatchCheckRequest, CheckRequest, CheckResponse, Decision, ListStampKeysRequest,
        ListStampKeysResponse, StatusRequest, VerifyStampRequest, VerifyStampResponse,
        batch_check_item, check_stream_response, stamp_service_client::StampServiceClient,
    },
    stamp::{Claims, KeySet, PublicKey, SigningKey, Stamped},
};
use test_support::{
    builders::{check_request, email, stream_request},
    http::send_raw,
};
use tonic::{Code, Status, transport::Channel};

use super::support::{Node, assert_rejected};

pub const ADA: &str = "ada@example.com";
pub const NEWS: &str = "marketing.email";

pub fn stamps(channel: &Channel) -> StampServiceClient<Channel> {
    StampServiceClient::new(channel.clone())
}

fn stamp_request(address: &str, purpose: &str) -> CheckRequest {
    CheckRequest {
        want_stamp: true,
        service: "mailer".to_owned(),
        ..check_request(address, purpose)
    }
}

/// Repeats a check until the response includes a stamp. The first check may return before the
/// node's signing key is ready.
pub async fn stamped(node: &Node, address: &str, purpose: &str) -> CheckResponse {
    for _ in 0..100 {
        let response = node.decisions().check(stamp_request(address, purpose)).await;
        let response = response.expect("check").into_inner();
        if !response.stamp.is_empty() {
            return response;
        }
    }
    panic!("no stamp was issued");
}

pub async fn verify(
    node: &Node,
    stamp: &str,
    purpose: &str,
) -> Result<VerifyStampResponse, Status> {
    let request = VerifyStampRequest {
        stamp: stamp.to_owned(),
        purpose: purpose.to_owned(),
        service: "reader".to_owned(),
        ..VerifyStampRequest::default()
    };
    let response = stamps(&node.channel).verify(request).await;
    response.map(tonic::Response::into_inner)
}

pub async fn list(node: &Node) -> ListStampKeysResponse {
    let listed = stamps(&node.channel).list_keys(ListStampKeysRequest {}).await;
    listed.expect("keys").into_inner()
}

fn key_set(listed: &ListStampKeysResponse) -> KeySet {
    let mut cluster_id = [0; 16];
    hex::decode_to_slice(&listed.cluster_id, &mut cluster_id).expect("cluster ID");
    let public = |bytes: &Vec<u8>| -> PublicKey {
        let bytes = bytes.as_slice().try_into().expect("32 bytes");
        PublicKey::from_bytes(&bytes).expect("public key")
    };
    let keys = listed.keys.iter().map(|key| public(&key.public_key));
    KeySet::new(&cluster_id, keys)
}

fn now() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.expect("after 1970").as_secs()
}

async fn revision(node: &Node) -> u64 {
    let status = node.cluster().status(StatusRequest {}).await.expect("status");
    status.into_inner().members[0].revision
}

#[tokio::test]
async fn stamp_contains_decision_and_is_issued_on_request() {
    let node = Node::start().await;
    let before = revision(&node).await;
    assert_eq!(node.check(ADA, NEWS).await.stamp, "");
    assert_eq!(list(&node).await.keys, []);
    assert_eq!(
        revision(&node).await,
        before,
        "no signing key is created until a stamp is requested"
    );

    let allowed = stamped(&node, ADA, NEWS).await;
    assert_eq!(allowed.decision(), Decision::Allow);
    let keys = list(&node).await;
    let claims = key_set(&keys).verify(&allowed.stamp, now()).expect("genuine");
    let token = claims.subject.clone();
    assert_eq!(
        claims,
        Claims {
            cluster_id: keys.cluster_id.clone(),
            subject: token.clone(),
            tokens: vec![token],
            namespace: "default".to_owned(),
            purposes: vec![NEWS.to_owned()],
            decision: Stamped::Allow,
            revision: allowed.revision,
            service: "mailer".to_owned(),
            issued_at: claims.issued_at,
            expires_at: claims.issued_at + 900,
            decision_id: allowed.decision_id.clone(),
        }
    );
    assert!(!allowed.stamp.contains("example.com"));

    node.opt_out(ADA, "marketing").await;
    let denied = stamped(&node, ADA, NEWS).await;
    assert_eq!(denied.decision(), Decision::Deny);
    let claims = key_set(&keys).verify(&denied.stamp, now()).expect("genuine");
    assert_eq!((claims.decision, claims.revision), (Stamped::Deny, denied.revision));

    // The same keys are served as a JWK set, for callers that do not use a Refrain client.
    let response = send_raw(&node, "GET", "/.well-known/jwks.json", "", b"").await;
    assert_eq!(response.status, 200);
    response.assert_header("content-type", "application/jwk-set+json");
    response.assert_header("cache-control", "public, max-age=60");
    assert_eq!(KeySet::from_json(response.body.as_bytes()), Ok(key_set(&keys)));
    assert_eq!(keys.keys[0].node_id, format!("{:016x}", node.running.node_id));
    assert_eq!(keys.keys[0].accepted_until, None);
}

#[tokio::test]
async fn batches_and_streams_return_requested_stamps() {
    let node = Node::start().await;
    stamped(&node, ADA, NEWS).await;
    let keys = key_set(&list(&node).await);
    let mut items: Vec<_> =
        (0..70).map(|n| stamp_request(&format!("{n}@example.com"), NEWS)).collect();
    items[1].want_stamp = false;
    items[2].purpose = "nothing".to_owned();
    let batch = BatchCheckRequest { items: items.clone() };
    let replies = node.decisions().batch_check(batch).await.expect("batch").into_inner();
    for (number, response) in replies.results.into_iter().enumerate() {
        match (number, response.result.expect("result")) {
            (2, batch_check_item::Result::Error(error)) => {
                assert_eq!(error.reason, "PURPOSE_UNKNOWN");
            }
            (1, batch_check_item::Result::Ok(response)) => assert_eq!(response.stamp, ""),
            (_, batch_check_item::Result::Ok(response)) => {
                let claims = keys.verify(&response.stamp, now()).expect("genuine");
                assert_eq!(claims.decision_id, response.decision_id);
            }
            (_, batch_check_item::Result::Error(error)) => panic!("{error:?}"),
        }
    }
    let requests = items
        .into_iter()
        .take(3)
        .enumerate()
        .map(|(number, check)| stream_request(number.to_string(), check));
    let requests: Vec<_> = requests.collect();
    let replies =
        node.decisions().check_stream(tokio_stream::iter(requests)).await.expect("stream");
    let mut replies = replies.into_inner();
    let mut signed = 0;
    while let Some(response) = replies.message().await.expect("response") {
        if let Some(check_stream_response::Result::Ok(ok)) = response.result {
            assert_eq!(ok.stamp.is_empty(), response.correlation_id == "1");
            signed += usize::from(keys.verify(&ok.stamp, now()).is_ok());
        }
    }
    assert_eq!(signed, 1);
}

#[tokio::test]
async fn stamp_replayed_after_opt_out_verifies_as_deny() {
    let node = Node::start().await;
    let stamp = stamped(&node, ADA, NEWS).await;
    let response = verify(&node, &stamp.stamp, NEWS).await.expect("verified");
    assert_eq!(response.decision(), Decision::Allow);
    assert_eq!(response.stamped_decision(), Decision::Allow);
    assert_eq!(response.stamped_revision, stamp.revision);

    let out = node.opt_out(ADA, "*").await;
    let response = verify(&node, &stamp.stamp, NEWS).await.expect("verified");
    assert_eq!(response.decision(), Decision::Deny);
    assert_eq!(response.stamped_decision(), Decision::Allow);
    assert_eq!(response.event_id, out.event_id);
    assert!(response.revision >= out.revision);

    for other in ["marketing", "marketing.sms"] {
        let response = verify(&node, &stamp.stamp, other).await;
        assert_rejected(response, Code::InvalidArgument, "STAMP_PURPOSE_DIFFERS");
    }
    let response = verify(&node, &stamp.stamp, "").await;
    assert_rejected(response, Code::InvalidArgument, "PURPOSE_INVALID");
    let elsewhere = VerifyStampRequest {
        stamp: stamp.stamp,
        purpose: NEWS.to_owned(),
        namespace: "ours".to_owned(),
        ..VerifyStampRequest::default()
    };
    let response = stamps(&node.channel).verify(elsewhere).await;
    assert_rejected(response, Code::InvalidArgument, "STAMP_NAMESPACE_DIFFERS");
}

#[tokio::test]
async fn forged_foreign_truncated_and_expired_stamps_are_rejected() {
    let (log, files) = (MemoryLog::new(), MemoryFiles::new());
    let node = Node::start_on(log.clone(), files.clone(), |_| {}).await;
    let genuine = stamped(&node, ADA, NEWS).await.stamp;
    let keys = key_set(&list(&node).await);
    let claims = keys.verify(&genuine, now()).expect("genuine");
    let rejected = async |stamp: &str, code, reason| {
        assert_rejected(verify(&node, stamp, NEWS).await, code, reason);
    };
    let invalid = async |stamp: &str| rejected(stamp, Code::InvalidArgument, "STAMP_INVALID").await;

    for at in [0, 20, genuine.len() / 2, genuine.len() - 40, genuine.len() - 1] {
        let mut forged = genuine.clone().into_bytes();
        forged[at] = if forged[at] == b'A' { b'B' } else { b'A' };
        invalid(&String::from_utf8(forged).expect("ascii")).await;
    }
    for cut in [0, 10, genuine.len() / 2, genuine.len() - 1] {
        invalid(&genuine[..cut]).await;
    }
    invalid(&format!("{genuine}=")).await;
    invalid(&"A".repeat(8_193)).await;
    invalid(&SigningKey::new(&[5; 32]).sign(&claims).expect("signed")).await;

    // A stamp from another cluster must be rejected. So must stamps that are signed with this
    // node's own key but have invalid claims.
    let other = Node::start().await;
    invalid(&stamped(&other, ADA, NEWS).await.stamp).await;
    let secrets = STAMPS.load(&files).expect("stamp key file");
    let own = SigningKey::new(&secrets[0]);
    let sign = |claims: Claims| own.sign(&claims).expect("signed");
    assert_eq!(sign(claims.clone()), genuine);
    invalid(&sign(Claims { cluster_id: "0".repeat(32), ..claims.clone() })).await;
    let (issued_at, expires_at) = (now() + 120, now() + 600);
    invalid(&sign(Claims { issued_at, expires_at, ..claims.clone() })).await;
    let (issued_at, expires_at) = (now() - 900, now() - 1);
    let expired = sign(Claims { issued_at, expires_at, ..claims.clone() });
    rejected(&expired, Code::FailedPrecondition, "STAMP_EXPIRED").await;
    // Simulate a stamp issued before the cluster was restored from a backup. Such a stamp can have
    // a higher revision than the restored cluster.
    let ahead = sign(Claims { revision: claims.revision + 1_000, ..claims.clone() });
    rejected(&ahead, Code::FailedPrecondition, "REVISION_AHEAD").await;
    assert!(verify(&node, &genuine, NEWS).await.is_ok());
}

#[tokio::test]
async fn stamp_lifetime_is_configurable() {
    let node = Node::start_with(|config| config.stamp_life = Duration::from_secs(60)).await;
    let stamp = stamped(&node, ADA, NEWS).await.stamp;
    let keys = key_set(&list(&node).await);
    let claims = keys.verify(&stamp, now()).expect("genuine");
    assert_eq!(claims.expires_at - claims.issued_at, 60);
}

#[tokio::test]
async fn stamp_covers_all_identifiers_of_subject() {
    let node = Node::start().await;
    stamped(&node, ADA, NEWS).await;
    let many = CheckRequest {
        identifiers: (0..16).map(|n| email(&format!("{n}@example.com"))).collect(),
        ..stamp_request(ADA, NEWS)
    };
    let response = node.decisions().check(many).await.expect("check").into_inner();
    let stamp = response.stamp;
    let keys = key_set(&list(&node).await);
    assert_eq!(keys.verify(&stamp, now()).expect("genuine").tokens.len(), 16);
    assert_eq!(verify(&node, &stamp, NEWS).await.expect("verified").decision(), Decision::Allow);
    node.opt_out("15@example.com", NEWS).await;
    assert_eq!(verify(&node, &stamp, NEWS).await.expect("verified").decision(), Decision::Deny);
}
