//! Rolling restarts behind the load balancers configured in `deploy/balancers`.

use futures::{TryStreamExt as _, stream};
use refrain::proto::v1::{CheckRequest, decision_service_client::DecisionServiceClient};
use test_support::{
    Cluster,
    builders::{check_request, stream_request, value},
    channel, eventually,
    http::{get, send_raw},
    proxy::Proxy,
};
use tokio::net::TcpStream;

use super::{Calls, DELAY, restart_all};
use crate::no_quorum::{link, until_quorum_lost};

/// Returns the node flags for running behind a load balancer. The test configures no principals, so
/// the nodes need `--insecure` to accept proxied calls.
fn node_flags() -> Vec<&'static str> {
    [&DELAY[..], &["--insecure"]].concat()
}

/// Starts a load balancer in front of the cluster, using its example configuration.
fn start_balancer(program: &str, example: &str, cluster: &Cluster) -> Option<Proxy> {
    let nodes = cluster.nodes.iter().map(|node| &*node.client);
    let upstreams: Vec<_> = ["7400", "7420", "7430"].into_iter().zip(nodes).collect();
    Proxy::start(program, &format!("balancers/{example}"), "7500", &upstreams, cluster.dir.path())
}

/// Sends 2 MB of checks on one stream.
async fn assert_carries_long_stream(balancer: &Proxy) {
    let identifiers = (0..10).map(|number| value("account", &format!("{number:x<400}")));
    let check = CheckRequest { identifiers: identifiers.collect(), ..check_request("", "sale") };
    let requests = (0..500).map(move |number| stream_request(number.to_string(), check.clone()));
    let mut client = DecisionServiceClient::new(channel(&balancer.address).unwrap());
    let responses = client.check_stream(stream::iter(requests)).await.unwrap().into_inner();
    assert_eq!(responses.try_collect::<Vec<_>>().await.unwrap().len(), 500);
}

/// Restarts each node under load and asserts that no call through the load balancer fails.
async fn assert_loses_no_call(balancer: Proxy, mut cluster: Cluster) {
    let client = DecisionServiceClient::new(channel(&balancer.address).unwrap());
    let send_check = move |_| {
        let mut client = client.clone();
        async move {
            let request = check_request("ada@example.com", "analytics");
            let response = client.check(request).await;
            response.map(drop).map_err(|status| status.to_string())
        }
    };
    eventually("the load balancer forwards calls", || async { send_check(0).await.ok() }).await;
    assert_carries_long_stream(&balancer).await;
    let mut calls = Calls::default();
    calls.start(send_check);
    restart_all(&mut cluster, &calls).await;
    calls.end().await;
    let output = std::fs::read_to_string(&balancer.log).unwrap();
    assert!(!output.contains("panic"), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn haproxy_survives_rolling_restart() {
    let cluster = Cluster::start(3, &node_flags()).await;
    if let Some(balancer) = start_balancer("haproxy", "haproxy.cfg", &cluster) {
        eventually("HAProxy listens", || async {
            TcpStream::connect(&balancer.address).await.ok()
        })
        .await;
        get(balancer.address.as_str(), "/livez").await.assert_status(200);
        assert_loses_no_call(balancer, cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn haproxy_passes_unsubscribes_to_a_node_without_quorum() {
    let mut cluster = Cluster::start(3, &node_flags()).await;
    let link = link(&cluster.nodes[2], "ada@example.com");
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    until_quorum_lost(&cluster.nodes[2]).await;
    let Some(balancer) = start_balancer("haproxy", "haproxy.cfg", &cluster) else {
        return;
    };
    eventually("HAProxy has checked the nodes", || async {
        let log = std::fs::read_to_string(&balancer.log).unwrap();
        log.contains("backend 'nodes' has no server available").then_some(())
    })
    .await;
    let form = "Content-Type: application/x-www-form-urlencoded\r\n";
    let address = balancer.address.as_str();
    send_raw(address, "POST", &link, form, b"List-Unsubscribe=One-Click").await.assert_status(202);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nginx_survives_rolling_restart() {
    let cluster = Cluster::start(3, &node_flags()).await;
    if let Some(balancer) = start_balancer("nginx", "nginx.conf", &cluster) {
        assert_loses_no_call(balancer, cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envoy_survives_rolling_restart() {
    let cluster = Cluster::start(3, &node_flags()).await;
    if let Some(balancer) = start_balancer("envoy", "envoy.yaml", &cluster) {
        assert_loses_no_call(balancer, cluster).await;
    }
}
