//! Tests every gRPC method on a three-node cluster. The tests must call each method that server
//! reflection lists, and must send the call to a follower.

mod administration;
mod gates;
mod members;
mod monitor;
mod preferences;
mod proof;
mod sync;

use std::collections::BTreeSet;

use prost::Message as _;
use prost_types::FileDescriptorProto;
use refrain::proto::v1::{ListPurposesRequest, registry_service_client::RegistryServiceClient};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};

use super::trio::{ADA, STEADY, STRANGER, Trio};

const OPEN: [&str; 3] = [
    "refrain.v1.StampService/ListKeys",
    "refrain.v1.JournalService/GetCheckpoint",
    "refrain.v1.JournalService/ListJournalKeys",
];

/// A cluster, with the indexes of its leader and its two followers.
struct Fixture {
    trio: Trio,
    leader: usize,
    near: usize,
    far: usize,
}

async fn reflect(fixture: &Fixture, request: MessageRequest) -> MessageResponse {
    let mut client = ServerReflectionClient::new(fixture.trio.channel(fixture.near, ADA));
    let request = ServerReflectionRequest {
        message_request: Some(request),
        ..ServerReflectionRequest::default()
    };
    let responses = client.server_reflection_info(tokio_stream::iter([request])).await;
    let response = responses.unwrap().into_inner().message().await.unwrap();
    let ServerReflectionResponse { message_response, .. } = response.unwrap();
    message_response.unwrap()
}

/// Lists all methods of the public services using server reflection on a follower.
async fn methods(fixture: &Fixture) -> BTreeSet<String> {
    let all = MessageRequest::ListServices(String::new());
    let MessageResponse::ListServicesResponse(all) = reflect(fixture, all).await else {
        panic!("expected a list of services");
    };
    let mut methods = BTreeSet::new();
    for service in all.service {
        let Some(name) = service.name.strip_prefix("refrain.v1.") else {
            continue;
        };
        let symbol = MessageRequest::FileContainingSymbol(service.name.clone());
        let MessageResponse::FileDescriptorResponse(files) = reflect(fixture, symbol).await else {
            panic!("no file descriptor for {}", service.name);
        };
        let files = files.file_descriptor_proto.iter();
        for file in files.map(|bytes| FileDescriptorProto::decode(bytes.as_slice()).unwrap()) {
            let described = file.service.iter().filter(|descriptor| descriptor.name() == name);
            let described = described.flat_map(|descriptor| &descriptor.method);
            methods.extend(described.map(|method| format!("{}/{}", service.name, method.name())));
        }
    }
    methods
}

/// Calls a method with one empty message. This works for any method, because unary and streaming
/// calls share a wire format.
async fn call(fixture: &Fixture, method: &str, principal: &'static str) -> Result<(), Status> {
    let mut client = Grpc::new(fixture.trio.channel(fixture.near, principal));
    client.ready().await.unwrap();
    let path: PathAndQuery = format!("/{method}").parse().unwrap();
    let request = Request::new(tokio_stream::iter([()]));
    let codec = ProstCodec::<(), ()>::default();
    client.streaming(request, path, codec).await.map(drop)
}

impl Fixture {
    /// Returns the leader's current revision.
    async fn revision(&self) -> u64 {
        let mut registry = RegistryServiceClient::new(self.trio.channel(self.leader, ADA));
        let found = registry.list_purposes(ListPurposesRequest {}).await;
        found.unwrap().into_inner().revision
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_grpc_method_works_through_followers() {
    let trio = Trio::start(&STEADY).await;
    let [leader, near, far] = trio.roles().await;
    let fixture = Fixture { trio, leader, near, far };
    let methods = methods(&fixture).await;
    assert!(methods.len() > 30, "reflection listed too few methods: {methods:?}");
    // The first checkpoint request creates a signing key, which adds an event. Trigger that event
    // before reading the baseline revision.
    let checkpoint = call(&fixture, OPEN[1], STRANGER);
    checkpoint.await.unwrap();
    let before = fixture.revision().await;
    for method in &methods {
        let rejected = call(&fixture, method, STRANGER).await;
        if OPEN.contains(&method.as_str()) {
            rejected.unwrap();
        } else {
            let code = rejected.as_ref().err().map(Status::code);
            assert_eq!(code, Some(Code::PermissionDenied), "{method}: {rejected:?}");
        }
    }
    assert_eq!(fixture.revision().await, before, "rejected calls must not change the state");

    // Only calls made from this point on count toward coverage.
    fixture.trio.called.lock().unwrap().clear();
    preferences::opt_out_and_opt_in(&fixture).await;
    preferences::linked_identifiers(&fixture).await;
    preferences::import_and_watch(&fixture).await;
    preferences::stamps(&fixture).await;
    proof::receipts_and_checkpoints(&fixture).await;
    proof::backup_export(&fixture).await;
    monitor::reports_and_anomalies(&fixture).await;
    administration::registry(&fixture).await;
    administration::two_person_approval(&fixture).await;
    gates::registration_requires_tls(&fixture).await;
    sync::connector_reports_spread(&fixture).await;
    members::membership_changes(&fixture).await;

    let followers = [near, far].map(|index| fixture.trio.nodes[index].client.clone());
    let called = fixture.trio.called.lock().unwrap();
    let called = called.iter().filter(|(node, _)| followers.contains(node));
    let called: BTreeSet<String> = called.map(|(_, method)| method.clone()).collect();
    let missing: Vec<_> = methods.difference(&called).collect();
    assert!(missing.is_empty(), "never called: {missing:?}");
}
