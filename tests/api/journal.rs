//! Journal verification over gRPC and REST: checkpoints, keys, tiles and receipts.

use refrain::{
    node::{auth::Permission, receipt},
    proof::{
        Checkpoint, VerifierKeys,
        merkle::leaf_hash,
        path::Resource,
        tiles,
        tree::{Part, consistency, extends, parts, range_root},
    },
    proto::v1::{
        GetCheckpointRequest, GetReceiptRequest, ListJournalKeysRequest, SetOptOutRequest,
        journal_service_client::JournalServiceClient,
    },
};
use test_support::{
    builders::{email, opt_out, request_id, with_token},
    http::{Response, get, json, open, send},
};
use tonic::{Code, transport::Channel};

use super::{
    principals::{grant, with_principals},
    support::{Node, assert_rejected},
};

fn journal(node: &Node) -> JournalServiceClient<Channel> {
    JournalServiceClient::new(node.channel.clone())
}

/// Fetches and parses the node's verifier keys.
async fn keys(node: &Node) -> VerifierKeys {
    let text = get(node, "/journal/keys").await;
    assert_eq!(text.header("content-type"), "text/plain; charset=utf-8");
    VerifierKeys::read(&text.body).expect("keys")
}

/// Returns a verified checkpoint. Retries until REST and gRPC return the same one.
async fn checkpoint(node: &Node) -> Checkpoint {
    loop {
        let over_http = get(node, "/checkpoint").await;
        over_http.assert_status(200);
        assert_eq!(over_http.header("cache-control"), "no-store");
        let over_grpc = journal(node)
            .get_checkpoint(GetCheckpointRequest {})
            .await
            .expect("a checkpoint")
            .into_inner();
        if over_grpc.checkpoint == over_http.body {
            let keys = keys(node).await;
            return Checkpoint::verify(&over_http.body, &keys).expect("signed").0;
        }
    }
}

fn with_receipt(address: &str) -> SetOptOutRequest {
    SetOptOutRequest { receipt: true, ..opt_out(address, "analytics") }
}

async fn bytes(node: &Node, resource: Resource) -> Vec<u8> {
    use http_body_util::BodyExt as _;
    let path = format!("/{}", resource.path());
    let response = open(node, "GET", &path, &[], "").await;
    assert_eq!(response.status(), 200, "{path}");
    assert_eq!(response.headers()["content-type"], "application/octet-stream");
    let full = resource.is_full();
    let cached = response.headers()["cache-control"].to_str().expect("text");
    assert_eq!(cached.contains("immutable"), full, "{path}: {cached}");
    response.into_body().collect().await.expect("body").to_bytes().to_vec()
}

#[tokio::test]
async fn checkpoint_is_read_before_key_is_checked() {
    // The node must read the journal first and check its signing key second. In the opposite order,
    // the key could be retired between the two steps and then sign a checkpoint that includes its
    // own retirement.
    //
    // The test observes the order by letting the node create its key on first use. If the journal
    // is read first, the first checkpoint does not include the event that added the key.
    let node = Node::start().await;
    let first = get(&node, "/checkpoint").await.body;
    let listed = journal(&node)
        .list_journal_keys(ListJournalKeysRequest {})
        .await
        .expect("keys")
        .into_inner();
    let (first, _) = Checkpoint::verify(&first, &keys(&node).await).expect("signed");
    assert!(first.size < listed.keys[0].added_at, "{first:?}");

    let node = Node::start().await;
    let with_receipt = with_receipt("ada@example.com");
    let changed = node.preferences().set_opt_out(with_receipt).await;
    let receipt = changed.expect("done").into_inner().receipt;
    let verified = receipt::verify(&receipt.expect("a receipt"), &keys(&node).await);
    let checkpoint = verified.expect("whole").checkpoint;
    let listed = journal(&node)
        .list_journal_keys(ListJournalKeysRequest {})
        .await
        .expect("keys")
        .into_inner();
    assert!(checkpoint.size < listed.keys[0].added_at, "{checkpoint:?}");
}

#[tokio::test]
async fn checkpoint_is_signed_by_registered_key() {
    let node = Node::start().await;
    let first = checkpoint(&node).await;
    assert!(first.origin.starts_with("refrain/"));
    let listed = journal(&node)
        .list_journal_keys(ListJournalKeysRequest {})
        .await
        .expect("keys")
        .into_inner();
    assert_eq!(listed.origin, first.origin);
    let key = &listed.keys[0];
    assert_eq!((listed.keys.len(), key.retired_at), (1, 0));
    assert!((1..=first.size).contains(&key.added_at));
    node.preferences().set_opt_out(opt_out("ada@example.com", "sale")).await.expect("done");
    let second = checkpoint(&node).await;
    assert_eq!(second.size, first.size + 1);
    assert_ne!(second.root, first.root);
}

#[tokio::test]
async fn tiles_and_bundles_match_checkpoint_root() {
    let node = Node::start().await;
    let before = checkpoint(&node).await;
    node.opt_out_many(600).await;
    let after = checkpoint(&node).await;
    assert!(after.size > 600);
    let mut leaves = Vec::new();
    for number in 0..after.size.div_ceil(256) {
        let width = u16::try_from((after.size - number * 256).min(256)).expect("width");
        let resource = Resource { level: None, number, width };
        let bundle = bytes(&node, resource).await;
        let entries = tiles::entries(&bundle, width).expect("whole");
        leaves.extend(entries.into_iter().map(leaf_hash));
        let tile = Resource { level: Some(0), ..resource };
        let hashes = tiles::hashes(&bytes(&node, tile).await, width).expect("whole");
        assert!(leaves.ends_with(&hashes));
    }
    let mut peaks = refrain::proof::merkle::Peaks::default();
    peaks.extend(&leaves);
    assert_eq!(peaks.root(), after.root);
    let mut proof = Vec::new();
    for range in consistency(before.size, after.size) {
        let mut hashes = Vec::new();
        for part in parts(&range) {
            hashes.push(fetch_hashes(&node, &part, after.size).await);
        }
        proof.push(range_root(hashes.iter().map(Vec::as_slice)));
    }
    assert!(extends((before.size, &before.root), (after.size, &after.root), &proof));
}

async fn fetch_hashes(node: &Node, part: &Part, size: u64) -> Vec<[u8; 32]> {
    let tile = part.tile(size);
    let bytes = bytes(node, tile).await;
    tiles::hashes(&bytes, tile.width).expect("whole")[part.within()].to_vec()
}

#[tokio::test]
async fn invalid_tile_is_not_found() {
    let node = Node::start().await;
    for path in [
        "/tile/0/000",
        "/tile/0/000.p/200",
        "/tile/0/000.p/0",
        "/tile/0/0",
        "/tile/entries/000",
        "/tile/entries/x001/000",
        "/tile/9/000",
        "/tile/-1/000",
        "/tile/0/000/",
        "/tile/entries/..%2f000",
    ] {
        get(&node, path).await.assert_rejected(404, "TILE_UNKNOWN");
    }
    get(&node, "/tile/%ff").await.assert_rejected(400, "PATH_INVALID");
}

#[tokio::test]
async fn write_returns_receipt_on_request() {
    let node = Node::start().await;
    let done = node.preferences().set_opt_out(opt_out("eve@example.com", "sale")).await;
    let done = done.expect("done").into_inner();
    assert_eq!((done.receipt, done.receipt_missing), (None, String::new()));

    let mut client = node.preferences();
    let done = client.set_opt_out(with_receipt("ada@example.com")).await;
    let done = done.expect("done").into_inner();
    assert_eq!(done.receipt_missing, "");
    let keys = keys(&node).await;
    let verified = receipt::verify(&done.receipt.expect("a receipt"), &keys).expect("whole");
    assert_eq!(verified.event.id.to_string(), done.event_id);
    assert_eq!(verified.event.revision, done.revision);
    // A repeated opt-out changes nothing and returns the receipt of the original event.
    let again = client.set_opt_out(with_receipt("ada@example.com")).await;
    let again = again.expect("done").into_inner();
    assert!(!again.changed);
    let same = receipt::verify(&again.receipt.expect("a receipt"), &keys).expect("whole");
    assert_eq!(same.event, verified.event);

    let body = serde_json::json!({
        "identifiers": [{ "type": "email", "value": "bob.lee@example.com" }],
        "preferences": { "sale": "out" },
        "receipt": true,
    });
    let changed = json(&node, "PATCH", "/v1/default/preferences", &body).await.ok();
    let document = changed["receipt"].to_string();
    let verified = receipt::verify_json(document.as_bytes(), &keys).expect("whole");
    assert_eq!(verified.event.id.to_string(), changed["event_id"]);
    // The dot keeps the name from occurring in a base64 signature by chance.
    assert!(!document.contains("bob.lee"));
}

/// The receipt for a repeated opt-out contains the event of the original opt-out. If the two
/// opt-outs came from different callers, the receipt could reveal the first caller's identifiers
/// and purposes to the second caller.
#[tokio::test]
async fn receipt_of_another_caller_requires_audit_permission() {
    let permissions = [Permission::OptOut];
    let narrow = grant(&permissions, None, Some(&["marketing"]));
    let audit = grant(&[Permission::Audit], Some(&["default"]), None);
    let node = with_principals([
        ("shop".to_owned(), vec![grant(&permissions, None, None)]),
        ("mailer".to_owned(), vec![narrow]),
        ("officer".to_owned(), vec![grant(&permissions, None, None), audit]),
    ])
    .await;
    let mut first = with_receipt("ada@example.com");
    first.purposes = vec!["marketing".to_owned(), "sale".to_owned()];
    first.identifiers.push(email("lovelace@example.com"));
    let mut client = node.preferences();
    let first = client.set_opt_out(with_token("shop", first)).await;
    let first = first.expect("done").into_inner();
    assert!(first.receipt.is_some());

    let mut again = with_receipt("ada@example.com");
    again.purposes = vec!["marketing".to_owned()];
    for (name, gets) in [("mailer", false), ("officer", true), ("shop", true)] {
        let again = SetOptOutRequest { request_id: request_id(), ..again.clone() };
        let again = client.set_opt_out(with_token(name, again)).await;
        let again = again.expect("done").into_inner();
        assert!(!again.changed);
        assert_eq!(again.event_id, first.event_id);
        assert_eq!(again.receipt.is_some(), gets, "{name}");
        let missing = if gets { "" } else { "PERMISSION_DENIED" };
        assert_eq!(again.receipt_missing, missing, "{name}");
    }
}

#[tokio::test]
async fn get_receipt_requires_audit_permission() {
    let audit = |namespaces: Option<&[&str]>| vec![grant(&[Permission::Audit], namespaces, None)];
    let all = vec![grant(&Permission::ALL, None, None)];
    let node = with_principals([
        ("root".to_owned(), all),
        ("auditor".to_owned(), audit(None)),
        ("tenant".to_owned(), audit(Some(&["default"]))),
    ])
    .await;
    let set = with_token("root", opt_out("ada@example.com", "sale"));
    let set = node.preferences().set_opt_out(set).await;
    let revision = set.expect("done").into_inner().revision;
    let get_receipt = |token: &'static str, namespace: &str, revision| {
        let request = GetReceiptRequest { namespace: namespace.to_owned(), revision };
        let mut client = journal(&node);
        async move { client.get_receipt(with_token(token, request)).await }
    };
    for token in ["auditor", "tenant"] {
        let response =
            get_receipt(token, "default", revision).await.expect("a receipt").into_inner();
        let verified = receipt::verify(&response.receipt.expect("one"), &keys(&node).await);
        assert_eq!(verified.expect("whole").event.revision, revision);
    }
    // Event 1 is cluster-wide, so a caller limited to one namespace cannot get its receipt.
    get_receipt("auditor", "", 1).await.expect("a receipt");
    assert_rejected(
        get_receipt("tenant", "", 1).await,
        Code::PermissionDenied,
        "PERMISSION_DENIED",
    );
    assert_rejected(get_receipt("tenant", "default", 1).await, Code::NotFound, "EVENT_UNKNOWN");
    assert_rejected(get_receipt("auditor", "", revision).await, Code::NotFound, "EVENT_UNKNOWN");
    assert_rejected(
        get_receipt("auditor", "default", 0).await,
        Code::InvalidArgument,
        "REVISION_INVALID",
    );
    let ahead = get_receipt("auditor", "default", 99).await;
    assert_rejected(ahead, Code::FailedPrecondition, "REVISION_AHEAD");

    let get_as = |path: String, token: &'static str| {
        let node = &node;
        async move {
            let bearer = format!("Bearer {token}");
            send(node, "GET", &path, &[("authorization", &bearer)], "").await
        }
    };
    let document: Response = get_as(format!("/v1/default/receipts/{revision}"), "tenant").await;
    let document = document.ok().to_string();
    receipt::verify_json(document.as_bytes(), &keys(&node).await).expect("whole");
    get_as("/admin/v1/receipts/1".to_owned(), "auditor").await.ok();
    let denied = get_as("/admin/v1/receipts/1".to_owned(), "tenant").await;
    denied.assert_rejected(403, "PERMISSION_DENIED");
    // Tiles contain events from all namespaces, so a grant for one namespace is not enough.
    let tile = get_as("/tile/entries/000.p/1".to_owned(), "tenant").await;
    tile.assert_rejected(403, "PERMISSION_DENIED");
    let tile = get_as("/tile/0/000.p/1".to_owned(), "auditor").await;
    assert_eq!(tile.status, 200);
}
