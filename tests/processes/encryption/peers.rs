//! TLS between nodes.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;

use refrain::proto::v1::preference_service_client::PreferenceServiceClient;
use test_support::{
    Cluster, LaunchOptions, Node, assert_contains, channel, eventually, expect, opt_out_through,
    token_key, write_key,
};

/// Starts a TCP proxy that forwards to `to` and records all traffic. Returns the proxy's address
/// and the recorded bytes.
fn recording_proxy(to: SocketAddr) -> (SocketAddr, Arc<Mutex<Vec<u8>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, captured) = (listener.local_addr().unwrap(), Arc::default());
    let copy = Arc::clone(&captured);
    thread::spawn(move || {
        for from in listener.incoming().map_while(Result::ok) {
            let Ok(to) = TcpStream::connect(to) else {
                continue;
            };
            let directions = [(from.try_clone().unwrap(), to.try_clone().unwrap()), (to, from)];
            for (mut from, mut to) in directions {
                let copy: Arc<Mutex<Vec<u8>>> = Arc::clone(&copy);
                thread::spawn(move || {
                    let mut bytes = [0; 16_384];
                    while let Ok(count @ 1..) = from.read(&mut bytes) {
                        copy.lock().unwrap().extend(&bytes[..count]);
                        if to.write_all(&bytes[..count]).is_err() {
                            break;
                        }
                    }
                    let _ = to.shutdown(std::net::Shutdown::Both);
                });
            }
        }
    });
    (address, captured)
}

#[tokio::test]
async fn peer_traffic_is_encrypted() {
    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let first = Node::start(&dir.path().join("a"), &key, &["--join"]).await;
    expect(&first.run(&["cluster", "init"]), 0);
    let peer = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let (between, captured) = recording_proxy(peer);
    let options = LaunchOptions { peer: peer.to_string(), ..LaunchOptions::default() };
    let advertise = between.to_string();
    let extra = ["--join", "--peer-advertise", &advertise];
    let second = Node::start_at(options, &dir.path().join("b"), &key, &extra, Vec::new()).await;
    expect(&first.run(&["cluster", "add", &advertise]), 0);
    second.until_ready().await;
    let client = channel(&first.client).unwrap();
    opt_out_through(&mut PreferenceServiceClient::new(client), "ada@example.com").await;
    let captured = captured.lock().unwrap();
    assert!(
        captured.len() > 10_000,
        "too little traffic passed through the proxy: {} bytes",
        captured.len()
    );
    for plaintext in ["analytics", "marketing", "local", "refrain.peer", "PRI * HTTP"] {
        let found = captured.windows(plaintext.len()).any(|window| window == plaintext.as_bytes());
        assert!(!found, "`{plaintext}` was sent in plaintext");
    }
}

#[tokio::test]
async fn plaintext_peer_is_rejected() {
    let cluster = Cluster::start(1, &[]).await;
    eventually("the node rejects plaintext peers", || async {
        let mut stream = TcpStream::connect(&cluster.nodes[0].peer).unwrap();
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
        stream.set_read_timeout(Some(std::time::Duration::from_secs(1))).unwrap();
        let mut response = Vec::new();
        let _ = stream.read_to_end(&mut response);
        let rejected = String::from_utf8_lossy(&response).contains("requires TLS");
        rejected.then_some(())
    })
    .await;
}

async fn restart_with(node: &mut Node, key: &Path, lines: &str) {
    std::fs::write(key, lines).unwrap();
    expect_stopped(node).await;
    node.restart().await;
    node.until_ready().await;
}

async fn expect_stopped(node: &mut Node) {
    assert!(node.terminate().await.success(), "{}", node.log());
}

#[tokio::test]
async fn peer_key_rotates_with_rolling_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let token = token_key(dir.path());
    let (old, new) = ("5b".repeat(32), "77".repeat(32));
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        let key = dir.path().join(format!("{name}.key"));
        // Start with the token key, which nodes use to authenticate each other when no peer key is
        // configured.
        write_key(&key, "5b");
        let file = key.display().to_string();
        let extra = ["--join", "--peer-key-file", &file];
        let node = Node::start(&dir.path().join(name), &token, &extra).await;
        nodes.push((node, key));
    }
    expect(&nodes[0].0.run(&["cluster", "init"]), 0);
    for (node, _) in &nodes[1..] {
        expect(&nodes[0].0.run(&["cluster", "add", &node.peer]), 0);
    }
    for lines in [format!("{new}\n{old}\n"), format!("{new}\n")] {
        for (node, key) in &mut nodes {
            restart_with(node, key, &lines).await;
        }
    }
    // A node that restarts with only the old key can no longer connect to its peers.
    let (node, key) = &mut nodes[0];
    std::fs::write(key, old).unwrap();
    expect_stopped(node).await;
    node.restart().await;
    let output = eventually("a peer reports the key mismatch", || async {
        let status = nodes[1].0.status().await?;
        let mut errors = status.members.into_iter().map(|member| member.error);
        errors.find(|error| error.contains("peer key"))
    })
    .await;
    assert_contains(&output, &["configure the same keys on all nodes"]);
}
