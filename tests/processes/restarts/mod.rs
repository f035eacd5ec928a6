//! Rolling restarts under load, through the Rust client and through load balancers.

mod balancers;
mod calls;

use calls::Calls;
use refrain::client::{Client, identifier};
use refrain::proto::v1::{CheckRequest, SetOptOutRequest};
use test_support::{Cluster, binary, expect};

use crate::upgrade::previous;

/// A drain delay long enough for clients and load balancers to notice that a node is not ready.
const DELAY: [&str; 2] = ["--drain-delay-ms", "2500"];

/// Gracefully restarts each node in turn.
async fn restart_all(cluster: &mut Cluster, calls: &Calls) {
    for index in 0..cluster.nodes.len() {
        let node = &mut cluster.nodes[index];
        assert!(node.terminate().await.success(), "{}", node.log());
        node.restart().await;
        node.until_ready().await;
        calls.wait_for_progress().await;
    }
}

/// Starts sending a continuous stream of checks and writes through a Rust client that has the
/// endpoints of all nodes.
pub async fn start_client_load(cluster: &Cluster) -> Calls {
    let endpoints = cluster.nodes.iter().map(|node| node.client.clone());
    let client = Client::builder().endpoints(endpoints).build().unwrap();
    let person = vec![identifier::email("gone@example.com")];
    let opted_out = SetOptOutRequest {
        identifiers: person.clone(),
        purposes: vec!["analytics".to_owned()],
        ..SetOptOutRequest::default()
    };
    client.opt_out(opted_out.clone()).await.unwrap();
    let checks = {
        let client = client.clone();
        move |_| {
            let client = client.clone();
            let identifiers = person.clone();
            async move {
                let request = CheckRequest {
                    identifiers,
                    purpose: "analytics".to_owned(),
                    ..CheckRequest::default()
                };
                match client.check(request).await {
                    Ok(allowed) => Err(format!("allowed: {:?}", allowed.answer())),
                    Err(denied) if denied.answer().is_some() => Ok(()),
                    Err(denied) => Err(denied.to_string()),
                }
            }
        }
    };
    let changes = move |number| {
        let client = client.clone();
        let change = SetOptOutRequest {
            identifiers: vec![identifier::email(format!("{number}@example.com"))],
            ..opted_out.clone()
        };
        async move {
            let done = client.opt_out(change).await;
            done.map(drop).map_err(|error| error.to_string())
        }
    };
    let mut calls = Calls::bounded(4);
    calls.start(checks);
    calls.start(changes);
    calls
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_survives_rolling_restart() {
    let mut cluster = Cluster::start(3, &DELAY).await;
    let calls = start_client_load(&cluster).await;
    restart_all(&mut cluster, &calls).await;
    calls.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full upgrade"]
async fn client_survives_rolling_upgrade_and_downgrade() {
    let before = previous();
    let mut cluster = Cluster::start_as(&before, 3, &[]).await;
    let calls = start_client_load(&cluster).await;
    for program in [binary(), &before, binary()] {
        for node in &mut cluster.nodes {
            program.clone_into(&mut node.program);
        }
        restart_all(&mut cluster, &calls).await;
    }
    calls.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn opt_in_waiting_in_paused_node_keeps_newer_opt_out() {
    use rustix::process::{Signal, kill_process};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let cluster = Cluster::start(3, &[]).await;
    let index = cluster.leader().await;
    let (leader, follower) = (&cluster.nodes[index], &cluster.nodes[(index + 1) % 3]);
    let body = serde_json::json!({
        "identifiers": [{ "type": "email", "value": "ada@example.com" }],
        "preferences": { "sale": "in" },
        "evidence": { "statement": "ticked the box" },
    })
    .to_string();
    let request = format!(
        "PATCH /v1/default/preferences HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = tokio::net::TcpStream::connect(&follower.client).await.unwrap();
    follower.pause();
    stream.write_all(request.as_bytes()).await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    expect(&leader.run(&["opt-out", "--email", "ada@example.com", "--purpose", "sale"]), 0);
    kill_process(follower.pid().unwrap(), Signal::CONT).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(response.contains("OPTED_OUT_SINCE"), "{response}");
    expect(&leader.run(&["check", "--email", "ada@example.com", "--purpose", "sale"]), 3);
}
