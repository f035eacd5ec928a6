//! Health checks over gRPC and HTTP, and gRPC reflection.

use refrain::proto::v1::InitRequest;
use test_support::http::get;
use tonic::Code;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};
use tonic_reflection::pb::{
    v1::{
        ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
        server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
    },
    v1alpha,
};

use super::support::Node;

const SERVICES: [&str; 4] = [
    "refrain.v1.DecisionService",
    "refrain.v1.PreferenceService",
    "refrain.v1.WatchService",
    "refrain.v1.RegistryService",
];

async fn health(node: &Node, service: &str) -> Result<ServingStatus, Code> {
    let request = HealthCheckRequest { service: service.to_owned() };
    let response = HealthClient::new(node.channel.clone()).check(request).await;
    response.map(|response| response.into_inner().status()).map_err(|status| status.code())
}

async fn http(node: &Node, path: &str) -> (u16, String) {
    let response = get(node, path).await;
    (response.status, response.body)
}

/// Waits until the node's overall health has the expected status.
async fn wait_for_status(node: &Node, expected: ServingStatus) {
    for _ in 0..200 {
        if health(node, "").await == Ok(expected) {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    panic!("timed out waiting for {expected:?}");
}

#[tokio::test]
async fn readiness_requires_cluster_but_liveness_does_not() {
    let node = Node::start_with(|config| config.join = true).await;
    wait_for_status(&node, ServingStatus::NotServing).await;
    for service in SERVICES {
        assert_eq!(health(&node, service).await, Ok(ServingStatus::NotServing), "{service}");
    }
    for service in ["live", "refrain.v1.ClusterService"] {
        assert_eq!(health(&node, service).await, Ok(ServingStatus::Serving), "{service}");
    }
    // The node has not joined a cluster, so it must not report itself ready for unsubscribe links.
    // Opt-outs spooled to disk at this stage might never be replayed.
    assert_eq!(health(&node, "links").await, Ok(ServingStatus::NotServing));
    assert_eq!(http(&node, "/readyz/links").await.0, 503);
    assert_eq!(health(&node, "nothing").await, Err(Code::NotFound));
    assert_eq!(http(&node, "/livez").await.0, 200);
    let (code, reason) = http(&node, "/readyz").await;
    assert_eq!((code, reason.contains("waiting_for_cluster")), (503, true), "{reason}");

    node.cluster().init(InitRequest {}).await.expect("init");
    wait_for_status(&node, ServingStatus::Serving).await;
    for service in SERVICES {
        assert_eq!(health(&node, service).await, Ok(ServingStatus::Serving), "{service}");
    }
    let (code, reason) = http(&node, "/readyz").await;
    assert_eq!((code, reason.as_str()), (200, r#"{"ready":true,"reason":"ok"}"#));
    assert_eq!(health(&node, "links").await, Ok(ServingStatus::Serving));
    assert_eq!(http(&node, "/readyz/links").await.0, 200);
    assert_eq!(http(&node, "/").await.0, 303);
    let (code, body) = http(&node, "/nothing").await;
    assert_eq!((code, body.contains("ROUTE_UNKNOWN")), (404, true), "{body}");
}

async fn reflected(node: &Node) -> Result<Vec<String>, Code> {
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let stream = ServerReflectionClient::new(node.channel.clone())
        .server_reflection_info(tokio_stream::iter([request]))
        .await
        .map_err(|status| status.code())?;
    let response = stream.into_inner().message().await.map_err(|status| status.code())?;
    match response.and_then(|response| response.message_response) {
        Some(MessageResponse::ListServicesResponse(list)) => {
            Ok(list.service.into_iter().map(|service| service.name).collect())
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn reflection_can_be_disabled() {
    let node = Node::start().await;
    let services = reflected(&node).await.expect("services");
    for service in
        SERVICES.into_iter().chain(["refrain.v1.ClusterService", "grpc.health.v1.Health"])
    {
        assert!(services.iter().any(|name| name == service), "{service}: {services:?}");
    }
    let older =
        v1alpha::server_reflection_client::ServerReflectionClient::new(node.channel.clone())
            .server_reflection_info(tokio_stream::iter(
                Vec::<v1alpha::ServerReflectionRequest>::new(),
            ))
            .await;
    older.expect("v1alpha is served too");

    let disabled = Node::start_with(|config| config.reflection = false).await;
    assert_eq!(reflected(&disabled).await, Err(Code::Unimplemented));
}
