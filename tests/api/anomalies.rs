//! Anomaly detection, listing, watching and settings, over gRPC and REST.

use refrain::proto::v1::{
    AnomalyKind, AnomalySettings, ConfigureAnomaliesRequest, Event, GetAnomalySettingsRequest,
    ListAnomaliesRequest, monitor_service_client::MonitorServiceClient, watch_response::Item,
    watch_service_client::WatchServiceClient,
};
use serde_json::json;
use test_support::{
    builders::watch_from,
    http::{get, json as send_json},
};
use tonic::{Code, transport::Channel};

use super::support::{Node, assert_rejected, assert_status, thresholds};

fn monitor(node: &Node) -> MonitorServiceClient<Channel> {
    MonitorServiceClient::new(node.channel.clone())
}

async fn settings(node: &Node) -> AnomalySettings {
    let mut node = monitor(node);
    let response = node.get_anomaly_settings(GetAnomalySettingsRequest {});
    response.await.unwrap().into_inner().settings.unwrap()
}

fn configure_request(settings: AnomalySettings) -> ConfigureAnomaliesRequest {
    ConfigureAnomaliesRequest { request_id: String::new(), settings: Some(settings) }
}

async fn list_anomalies(node: &Node, request: ListAnomaliesRequest) -> Vec<Event> {
    let page = monitor(node).list_anomalies(request).await.unwrap();
    page.into_inner().events
}

#[tokio::test]
async fn frequent_changes_raise_anomaly_in_watch_and_list() {
    let node = Node::start().await;
    let current = settings(&node).await;
    let next = AnomalySettings { subject_changes: 3, ..current };
    let set = monitor(&node).configure_anomalies(configure_request(next)).await;
    let set = set.unwrap().into_inner();
    assert!(set.changed && !set.event_id.is_empty(), "{set:?}");
    let again = monitor(&node).configure_anomalies(configure_request(next)).await;
    assert!(!again.unwrap().into_inner().changed);
    assert_eq!(settings(&node).await, next);

    for purpose in ["sale", "marketing.email", "analytics"] {
        node.opt_out("often@example.com", purpose).await;
    }
    let all = list_anomalies(&node, ListAnomaliesRequest::default()).await;
    let [event] = &all[..] else {
        panic!("expected exactly one anomaly: {all:?}");
    };
    let found = event.anomaly.clone().unwrap();
    assert_eq!(found.kind(), AnomalyKind::ManyChanges);
    assert_eq!((found.count, found.expected, found.window_s), (3, 3, 600));
    assert_eq!((&*event.namespace, &*found.r#type), ("default", "email"));

    // The anomaly is also delivered to watchers.
    let follow = watch_from(event.revision);
    let mut feed = WatchServiceClient::new(node.channel.clone());
    let mut feed = feed.watch(follow).await.unwrap().into_inner();
    let first = feed.message().await.unwrap().unwrap().item;
    assert_eq!(first, Some(Item::Event(event.clone())));

    let elsewhere = send_json(&node, "PUT", "/admin/v1/namespaces/elsewhere", &json!({})).await;
    elsewhere.ok();
    let others = [
        ListAnomaliesRequest { kind: AnomalyKind::Burst.into(), ..ListAnomaliesRequest::default() },
        ListAnomaliesRequest {
            namespace: "elsewhere".to_owned(),
            ..ListAnomaliesRequest::default()
        },
        ListAnomaliesRequest { before_revision: event.revision, ..ListAnomaliesRequest::default() },
    ];
    for request in others {
        assert_eq!(list_anomalies(&node, request).await, []);
    }
    let page = get(&node, "/admin/v1/anomalies?kind=many_changes").await.ok();
    assert_eq!(page["events"][0]["anomaly"]["token"], found.token, "{page}");
    let page = get(&node, "/metrics").await.body;
    let line = r#"refrain_anomalies{kind="many_changes"} 1"#;
    assert!(page.contains(line), "{page}");
}

#[tokio::test]
async fn invalid_settings_are_rejected() {
    let node = Node::start().await;
    let current = settings(&node).await;
    let wrong = configure_request(AnomalySettings { repeats: 1, ..current });
    let rejected = monitor(&node).configure_anomalies(wrong).await.unwrap_err();
    assert_status(&rejected, Code::InvalidArgument, "THRESHOLD_INVALID");
    let nothing = ConfigureAnomaliesRequest::default();
    let rejected = monitor(&node).configure_anomalies(nothing).await;
    assert_rejected(rejected, Code::InvalidArgument, "SETTINGS_REQUIRED");
    let unknown = ListAnomaliesRequest { kind: 63, ..ListAnomaliesRequest::default() };
    let rejected = monitor(&node).list_anomalies(unknown).await.unwrap_err();
    assert_status(&rejected, Code::InvalidArgument, "ANOMALY_KIND_UNKNOWN");

    let mut values = thresholds();
    values["import_factor"] = json!(1);
    let route = "/admin/v1/anomaly-settings";
    let rejected = send_json(&node, "PUT", route, &json!({ "settings": values })).await;
    rejected.assert_rejected(400, "THRESHOLD_INVALID");
    let set = send_json(&node, "PUT", route, &json!({ "settings": thresholds() })).await;
    assert_eq!(set.ok()["changed"], false);
    assert_eq!(settings(&node).await, current);
}
