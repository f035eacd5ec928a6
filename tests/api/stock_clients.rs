//! What callers with generated stubs rely on: the service config, gzip, repeated identifiers, and
//! errors that name the identifier.

use prost_types::{FileDescriptorSet, MethodDescriptorProto};
use refrain::node::domain::value_sha256;
use refrain::proto::v1::{
    BatchCheckRequest, CheckRequest, DESCRIPTORS, Decision, Identifier, SetOptInRequest,
    SetOptOutRequest, WatchRequest, batch_check_item, identifier::Form, watch_response::Item,
    watch_service_client::WatchServiceClient,
};
use serde_json::{Value, json};
use test_support::{
    assert_contains,
    builders::{check_request, email, evidence, stream_request, value},
    http::{json, send, send_as},
    root,
};
use tonic::{Code, codec::CompressionEncoding::Gzip};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::{
    identifiers::node_that_links_no_numbers,
    parent_namespace::add_company_and_brand,
    principals::ADA,
    support::{Node, assert_rejected},
};

#[test]
fn service_config_retries_only_calls_that_are_safe_to_repeat() {
    let config = std::fs::read(root().join("proto/grpc_service_config.json")).unwrap();
    let config: Value = serde_json::from_slice(&config).unwrap();
    let files: FileDescriptorSet = prost::Message::decode(DESCRIPTORS).unwrap();
    let services: Vec<_> = files.file.iter().flat_map(|file| &file.service).collect();
    let safe = ["Check", "BatchCheck", "Explain", "Get", "List", "Watch", "Verify", "CreateLink"];
    let safe = [&safe[..], &["CreatePageLink", "SetOptOut", "ReportSignal", "LinkIdentifiers"]];
    let methods = config["methodConfig"].as_array().unwrap();
    for name in methods.iter().flat_map(|method| method["name"].as_array().unwrap()) {
        let is_named = |service: &str| name["service"] == format!("refrain.v1.{service}");
        let service = services.iter().find(|service| is_named(service.name())).unwrap();
        let mut methods: Vec<_> = service.method.iter().map(MethodDescriptorProto::name).collect();
        methods.retain(|method| name["method"].is_null() || name["method"] == *method);
        let is_safe = |method: &&str| safe.concat().iter().any(|start| method.starts_with(start));
        assert!(!methods.is_empty() && methods.iter().all(is_safe), "{name}: {methods:?}");
    }
}

#[tokio::test]
async fn gzip_is_accepted_within_the_size_limit() {
    let node = Node::start().await;
    let mut decisions = node.decisions().send_compressed(Gzip);
    let opt_out = SetOptOutRequest {
        identifiers: vec![email(ADA)],
        purposes: vec!["sale".to_owned()],
        ..SetOptOutRequest::default()
    };
    node.preferences().send_compressed(Gzip).set_opt_out(opt_out).await.unwrap();
    let response = decisions.check(check_request(ADA, "sale")).await.unwrap();
    assert_eq!(response.get_ref().decision(), Decision::Deny);
    let mut health = HealthClient::new(node.channel.clone()).send_compressed(Gzip);
    health.check(HealthCheckRequest::default()).await.unwrap();
    let mut updates = health.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    assert!(updates.message().await.unwrap().is_some());

    // The advice for REST must not be to use gzip.
    let headers = [("content-type", "application/json"), ("content-encoding", "gzip")];
    let response = send(&node, "POST", "/v1/default/check", &headers, "{}".to_owned()).await;
    assert_contains(&response.body, &["ENCODING_UNKNOWN", "send the request uncompressed"]);

    let large = CheckRequest { service: "x".repeat(8 << 20), ..check_request(ADA, "sale") };
    let rejected = decisions.check(large.clone()).await;
    assert_rejected(rejected, Code::InvalidArgument, "MESSAGE_TOO_LARGE");
    let requests = [check_request(ADA, "sale"), large];
    let requests = requests.map(|request| stream_request("1".to_owned(), request));
    let responses = decisions.check_stream(tokio_stream::iter(requests)).await;
    let mut responses = responses.unwrap().into_inner();
    assert!(responses.message().await.unwrap().is_some());
    assert_rejected(responses.message().await, Code::InvalidArgument, "MESSAGE_TOO_LARGE");
}

#[tokio::test]
async fn repeated_identifier_counts_once() {
    let node = Node::start().await;
    let identifiers = vec![email(ADA), value("account", "42"), email(&ADA.to_uppercase())];
    let purposes = vec!["sale".to_owned()];
    let check = CheckRequest { identifiers: identifiers.clone(), ..check_request(ADA, "sale") };
    let assert_decision = async |expected: Decision| {
        let response = node.decisions().check(check.clone()).await.unwrap();
        assert_eq!(response.get_ref().decision(), expected);
        let batch = BatchCheckRequest { items: vec![check.clone(); 2] };
        for item in node.decisions().batch_check(batch).await.unwrap().into_inner().results {
            let Some(batch_check_item::Result::Ok(response)) = item.result else {
                panic!("{item:?}");
            };
            assert_eq!(response.decision(), expected);
        }
    };
    assert_decision(Decision::Allow).await;
    let opt_out = SetOptOutRequest {
        identifiers: identifiers.clone(),
        purposes: purposes.clone(),
        ..SetOptOutRequest::default()
    };
    node.preferences().set_opt_out(opt_out).await.unwrap();
    assert_decision(Decision::Deny).await;
    let evidence = Some(evidence("ticked the box"));
    let opt_in = SetOptInRequest { identifiers, purposes, evidence, ..SetOptInRequest::default() };
    node.preferences().set_opt_in(opt_in).await.unwrap();
    assert_decision(Decision::Allow).await;
}

#[tokio::test]
async fn repeated_identifier_keeps_the_spellings_of_every_copy() {
    let node = Node::start().await;
    let hash = |text: &str| Identifier {
        r#type: "phone".to_owned(),
        form: Some(Form::Sha256(value_sha256(text).to_vec())),
    };
    let opt_out = SetOptOutRequest {
        identifiers: vec![hash("12025550100")],
        purposes: vec!["sale".to_owned()],
        ..SetOptOutRequest::default()
    };
    node.preferences().set_opt_out(opt_out).await.unwrap();
    // Only the value leads to the spelling without a plus sign.
    let identifiers = vec![hash("+12025550100"), email(ADA), value("phone", "+1 202 555 0100")];
    let check = CheckRequest { identifiers, ..check_request(ADA, "sale") };
    assert_eq!(node.decisions().check(check).await.unwrap().get_ref().decision(), Decision::Deny);
}

#[tokio::test]
async fn error_names_the_position_and_type_of_the_identifier() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let token = format!("1:{}", "0".repeat(32));
    let extended = format!("{token}.0001{}", "1".repeat(32));
    for (namespace, second, expected) in [
        ("default", json!({ "type": "phone", "value": "12" }), "identifier 2, type `phone`"),
        ("default", json!({ "type": "phone", "sha256": "xy" }), "identifier 2, type `phone`"),
        ("default", json!({ "type": "phone" }), "identifier 2, type `phone`"),
        ("default", json!({ "type": "device", "token": "1:x" }), "identifier 2, type `device`"),
        ("brand", json!({ "type": "device", "token": token }), "identifier 2, type `device`"),
        ("default", json!({ "type": "device", "token": extended }), "identifier 2, type `device`"),
        // The type and the value are swapped.
        ("default", json!({ "type": ADA, "value": "email" }), "(identifier 2)"),
    ] {
        let body = json!({ "identifiers": [{ "type": "account", "value": "42" }, second], "purpose": "sale" });
        let response = json(&node, "POST", &format!("/v1/{namespace}/check"), &body).await;
        assert_contains(&response.body, &[expected]);
        assert!(!response.body.contains(ADA), "{}", response.body);
    }
    let node = node_that_links_no_numbers().await;
    let body = json!({ "identifiers": [{ "type": "account", "value": "42" }, { "type": "phone", "value": "+12025550142" }] });
    let response = send_as(&node, "ada", "POST", "/v1/default/identifiers:link", &body).await;
    assert_contains(&response.body, &["LINK_INVALID", "identifier 2, type `phone`"]);
}

#[tokio::test]
async fn watch_of_new_events_starts_with_its_resume_position() {
    let node = Node::start().await;
    let request = WatchRequest { heartbeat_interval_ms: 60_000, ..WatchRequest::default() };
    let watch = WatchServiceClient::new(node.channel.clone()).watch(request).await;
    let revision = node.opt_out(ADA, "sale").await.revision;
    let first = watch.unwrap().into_inner().message().await.unwrap().unwrap().item;
    assert!(
        matches!(first, Some(Item::Heartbeat(beat)) if beat.revision == revision - 1),
        "{first:?}"
    );
}
