//! A node closes connections so that the clients of a TCP balancer move to other nodes.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};
use std::time::Instant;

use http::Request;
use http_body_util::BodyExt as _;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use refrain::proto::v1::{
    decision_service_client::DecisionServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use test_support::{
    Cluster, Node, assert_contains, builders::check_request, channel, eventually, expect,
    opt_out_through, token_key,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional},
    net::{TcpListener, TcpStream},
};
use tonic::transport::Channel;

use crate::no_quorum::{click, link, signal};

/// Returns a channel through a TCP relay to `node`, and the number of connections so far.
async fn relayed_channel(node: &Node) -> (Channel, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel = channel(&listener.local_addr().unwrap().to_string()).unwrap();
    let connections = Arc::new(AtomicUsize::new(0));
    let (counter, target) = (Arc::clone(&connections), node.client.clone());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            counter.fetch_add(1, Relaxed);
            let mut server = TcpStream::connect(&target).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    });
    (channel, connections)
}

/// Sends checks, whether or not they succeed, until the channel has used `count` connections.
async fn check_until_connections(channel: &Channel, connections: &AtomicUsize, count: usize) {
    eventually("the client reconnects", || async {
        let mut client = DecisionServiceClient::new(channel.clone());
        let _ = client.check(check_request("ada@example.com", "sale")).await;
        (connections.load(Relaxed) >= count).then_some(())
    })
    .await;
}

/// Sends HTTP/1.1 requests on one connection until a response announces its end.
async fn until_connection_close(node: &Node) {
    let stream = BufReader::new(TcpStream::connect(&node.client).await.unwrap());
    let stream = tokio::sync::Mutex::new(stream);
    eventually("the node closes the connection", || async {
        let (mut stream, mut head) = (stream.lock().await, String::new());
        stream.write_all(b"HEAD /openapi.json HTTP/1.1\r\nhost: node\r\n\r\n").await.unwrap();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(stream.read_line(&mut head).await.unwrap(), 0, "closed without notice");
        }
        head.contains("connection: close").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_connections_are_closed_without_ending_their_streams() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--connection-max-age-ms", "300"];
    let node = Node::start(&dir.path().join("node"), &token_key(dir.path()), &flags).await;
    node.until_ready().await;
    // tonic would fail a call after a GOAWAY, so its connection stays open.
    let (channel, connections) = relayed_channel(&node).await;
    let mut preferences = PreferenceServiceClient::new(channel);
    opt_out_through(&mut preferences, "bob@example.com").await;

    let stream = TokioIo::new(TcpStream::connect(&node.client).await.unwrap());
    let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    let get = async |path: &str| {
        let request = Request::get(format!("http://node{path}")).body(String::new());
        sender.clone().send_request(request.unwrap()).await
    };
    let mut feed = get("/v1/default/changes").await.unwrap().into_body();
    eventually("the node sends GOAWAY", || async { get("/livez").await.err() }).await;

    opt_out_through(&mut preferences, "ada@example.com").await;
    let mut events = String::new();
    while !events.contains("event: change") {
        let frame = feed.frame().await.unwrap().unwrap().into_data().unwrap();
        events.push_str(std::str::from_utf8(&frame).unwrap());
    }
    assert_eq!(connections.load(Relaxed), 1);
    until_connection_close(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cut_off_node_closes_connections_and_keeps_spooling() {
    let mut cluster = Cluster::start(3, &[]).await;
    let link = link(&cluster.nodes[2], "ada@example.com");
    let started_at = Instant::now();
    let (channel, connections) = relayed_channel(&cluster.nodes[2]).await;
    check_until_connections(&channel, &connections, 1).await;
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    let last = &cluster.nodes[2];
    check_until_connections(&channel, &connections, 2).await;
    check_until_connections(&channel, &connections, 8).await;
    // Each connection lasts at least a second, so a client cannot reconnect in a tight loop.
    assert!(started_at.elapsed().as_secs() >= 7);
    until_connection_close(last).await;

    assert_eq!(click(last, &link, "").0, 202);
    assert_eq!(signal(last, "d-1").0, 202);
    expect(&last.run(&["health", "--service", "links"]), 0);
    // For all that this node knows, the other two are serving.
    let report = expect(&last.run(&["doctor"]), 2);
    assert_contains(&report, &["NO QUORUM", "2 OPT-OUTS ARE NOT IN EFFECT"]);
    assert!(!report.contains("restore"), "{report}");
}
