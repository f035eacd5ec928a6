//! Stamp verification across nodes. A stamp stays valid after key rotation and after the signing
//! node fails, but becomes invalid after an opt-out.

use std::path::Path;

use refrain::client::Client;
use refrain::client::stamps::{LiveStamps, NoGoAhead, Whose};
use refrain::clock::{Clock as _, SystemClock};
use refrain::node::storage::secrets::STAMPS;
use refrain::proto::v1::{
    CheckResponse, Decision, ListStampKeysRequest, Reason, StampKey, VerifyStampRequest,
    VerifyStampResponse, stamp_service_client::StampServiceClient,
};
use refrain::stamp::{KeySet, Offline, Wanted};
use test_support::{TEST_TIMEOUT, builders::check_request, eventually, http::get};
use tokio::time::timeout;

use super::trio::{ADA, Trio, unless_unavailable};

const GRACE: &str = "grace@example.com";
const PURPOSE: &str = "analytics";
const WANTED: Wanted<'_> = Wanted { namespace: "default", purpose: PURPOSE };

/// Returns a check response with a stamp signed by the given node.
async fn signed(trio: &Trio, index: usize) -> CheckResponse {
    let mut request = check_request(GRACE, PURPOSE);
    request.want_stamp = true;
    eventually("a stamp is issued", || async {
        let response = unless_unavailable(trio.check(index, ADA, request.clone()).await)?;
        (!response.stamp.is_empty()).then_some(response)
    })
    .await
}

/// Verifies a stamp online on the given node.
async fn verified(trio: &Trio, index: usize, stamp: &str) -> VerifyStampResponse {
    let verify = VerifyStampRequest {
        stamp: stamp.to_owned(),
        purpose: PURPOSE.to_owned(),
        ..VerifyStampRequest::default()
    };
    let response = eventually("a stamp is verified", || async {
        let mut client = StampServiceClient::new(trio.channel(index, ADA));
        unless_unavailable(client.verify(verify.clone()).await)
    })
    .await;
    response.into_inner()
}

/// Fetches a node's public JWKS.
async fn jwks(trio: &Trio, index: usize) -> KeySet {
    let set = eventually("the keys are served", || async {
        let response = get(&trio.nodes[index], "/.well-known/jwks.json").await;
        (response.status == 200).then_some(response.body)
    })
    .await;
    KeySet::from_json(set.as_bytes()).unwrap()
}

/// Asserts that the stamp verifies on each of the given nodes, both online and offline with that
/// node's JWKS.
async fn assert_valid_on(trio: &Trio, indexes: &[usize], response: &CheckResponse) {
    for index in indexes {
        let now = verified(trio, *index, &response.stamp).await;
        assert_eq!(now.decision(), Decision::Allow, "node {index}: {now:?}");
        assert_eq!(now.stamped_revision, response.revision);
        let seconds = SystemClock.now().0 / 1_000;
        match jwks(trio, *index).await.judge(&response.stamp, WANTED, seconds) {
            Offline::AllowedAsOf(allowed) => assert_eq!(allowed.revision(), response.revision),
            Offline::Deny(reason) => panic!("node {index}: {reason}"),
        }
    }
}

async fn keys_of(trio: &Trio, index: usize, node: &str) -> Vec<StampKey> {
    let keys = eventually("the keys are listed", || async {
        let mut client = StampServiceClient::new(trio.channel(index, ADA));
        unless_unavailable(client.list_keys(ListStampKeysRequest {}).await)
    })
    .await;
    let keys = keys.into_inner().keys.into_iter();
    keys.filter(|key| key.node_id == node).collect()
}

/// Waits until `stamps`, which verifies stamps locally using a watch, accepts `stamp`.
async fn wait_until_accepted(stamps: &LiveStamps, stamp: &str) {
    eventually("the client accepts the stamp", || async {
        let result = stamps.check(stamp, WANTED, Whose::TheStamps).await;
        result.ok().map(|allowed| assert!(allowed.age() < TEST_TIMEOUT))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stamp_survives_signer_loss_but_not_opt_out() {
    let mut trio = Trio::start(&[]).await;
    let [signer, near, far] = trio.roles().await;
    let client = Client::builder()
        .endpoints([near, far].map(|index| trio.nodes[index].client.clone()))
        .bearer(ADA)
        .build()
        .unwrap();
    let live = client.live_stamps().start().unwrap();
    timeout(TEST_TIMEOUT, live.until_live()).await.unwrap();

    let first = signed(&trio, signer).await;
    assert_valid_on(&trio, &[near, far, signer], &first).await;
    wait_until_accepted(&live, &first.stamp).await;

    // Delete the signer's key so that it generates a new one. Its earlier stamp must remain valid.
    trio.nodes[signer].terminate().await;
    let secrets = trio.nodes[signer].data.join(Path::new(STAMPS.name));
    std::fs::remove_file(&secrets).unwrap();
    trio.nodes[signer].restart().await;
    let second = eventually("the node signs with a new key", || async {
        let response = signed(&trio, signer).await;
        let header = |stamp: &str| stamp.split('.').next().map(str::to_owned);
        (header(&response.stamp) != header(&first.stamp)).then_some(response)
    })
    .await;
    let keys = keys_of(&trio, near, &trio.nodes[signer].id).await;
    let retired = keys.iter().map(|key| key.accepted_until.is_some());
    assert_eq!(retired.collect::<Vec<_>>(), [true, false], "{keys:?}");
    for stamp in [&first, &second] {
        assert_valid_on(&trio, &[near, far, signer], stamp).await;
        wait_until_accepted(&live, &stamp.stamp).await;
    }

    // The other nodes can still verify the stamps after the signer is killed.
    trio.nodes[signer].kill();
    for stamp in [&first, &second] {
        assert_valid_on(&trio, &[near, far], stamp).await;
        wait_until_accepted(&live, &stamp.stamp).await;
    }

    // After an opt-out on one node, the stamps must be rejected both by the other node and by the
    // client that verifies them locally.
    let done = trio.opt_out(far, GRACE, PURPOSE).await;
    for stamp in [&first, &second] {
        let now = verified(&trio, near, &stamp.stamp).await;
        assert_eq!((now.decision(), now.reason()), (Decision::Deny, Reason::OptedOut));
        assert_eq!(now.stamped_decision(), Decision::Allow);
    }
    eventually("the watch reaches the opt-out", || async {
        (live.revision() >= done.revision).then_some(())
    })
    .await;
    let changed = done.revision;
    for CheckResponse { stamp, revision, .. } in [first, second] {
        let reason = NoGoAhead::SubjectChanged { revision, changed };
        eventually("the client denies because of the opt-out", || async {
            let no = live.check(&stamp, WANTED, Whose::TheStamps).await;
            // The client must never accept the stamp. On a slow machine, the client's watch may be
            // stale at first, which causes a rejection for a different reason. Retry until the
            // stamp is rejected because of the opt-out.
            (no.expect_err("the stamp was accepted after the opt-out") == reason).then_some(())
        })
        .await;
    }
}
