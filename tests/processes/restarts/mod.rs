//! A rolling restart while calls go on: through the Rust client, and through load balancers.

mod balancers;
mod calls;

use std::path::Path;

use calls::Calls;
use refrain::client::{Client, identifier};
use refrain::proto::v1::{CheckRequest, SetOptOutRequest};

use crate::support::{Cluster, REFRAIN};
use crate::upgrade::previous;

/// Long enough for clients and balancers to notice that a node isn't ready.
const DELAY: [&str; 2] = ["--drain-delay-ms", "2500"];

/// Restarts each node as an operator does, one after the other.
async fn restart_all(cluster: &mut Cluster, calls: &Calls) {
    for place in 0..cluster.nodes.len() {
        let node = &mut cluster.nodes[place];
        assert!(node.terminate().await.success(), "{}", node.log());
        node.restart().await;
        node.until_ready().await;
        calls.go_on().await;
    }
}

/// Checks and changes through the Rust client, which knows all nodes.
async fn through_the_client(cluster: &Cluster) -> Calls {
    let endpoints = cluster.nodes.iter().map(|node| node.client.clone());
    let client = Client::builder().endpoints(endpoints).build().unwrap();
    let gone = vec![identifier::email("gone@example.com")];
    let opted_out = SetOptOutRequest {
        identifiers: gone.clone(),
        purposes: vec!["analytics".to_owned()],
        ..SetOptOutRequest::default()
    };
    client.opt_out(opted_out.clone()).await.unwrap();
    let checks = {
        let client = client.clone();
        move |_| {
            let (client, identifiers) = (client.clone(), gone.clone());
            async move {
                let question = CheckRequest {
                    identifiers,
                    purpose: "analytics".to_owned(),
                    ..CheckRequest::default()
                };
                match client.check(question).await {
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
    let mut calls = Calls::default();
    calls.start(checks);
    calls.start(changes);
    calls
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_loses_no_call() {
    let mut cluster = Cluster::start(3, &DELAY).await;
    let calls = through_the_client(&cluster).await;
    restart_all(&mut cluster, &calls).await;
    calls.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full upgrade"]
async fn the_client_loses_no_call_while_nodes_get_another_program_and_the_former_one_again() {
    let before = previous();
    let mut cluster = Cluster::start_as(&before, 3, &[]).await;
    let calls = through_the_client(&cluster).await;
    for program in [Path::new(REFRAIN), &before, Path::new(REFRAIN)] {
        for node in &mut cluster.nodes {
            program.clone_into(&mut node.program);
        }
        restart_all(&mut cluster, &calls).await;
    }
    calls.end().await;
}
