//! Permits against a real node. A permit stays valid until the person opts out or the node stops
//! responding.

use std::{future::pending, time::Instant};

use refrain::{
    client::{Client, identifier},
    proto::v1::Reason,
};
use rustix::process::{Signal, kill_process};
use test_support::{
    Node, TEST_TIMEOUT,
    builders::{email, opt_out},
    eventually, expect,
};
use tokio::{sync::oneshot, time::timeout};

fn client(node: &Node) -> Client {
    Client::builder()
        .endpoint(format!("http://{}", node.client))
        .deadline(TEST_TIMEOUT)
        .build()
        .unwrap()
}

#[tokio::test]
async fn linked_opt_out_ends_only_that_persons_permit() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    expect(
        &node.run(&["identifiers", "link", "--email", "ada@example.com", "--id", "account:7"]),
        0,
    );
    let (client, ada) = (client(&node), [identifier::value("account", "7")]);
    let ada_permit = client.permit(ada.clone(), "marketing.email").await.unwrap();
    let bob_permit = client.permit([email("bob@example.com")], "marketing.email").await.unwrap();
    let [(token, called), (bob_token, never)] = [&ada_permit, &bob_permit].map(|permit| {
        let (call, called) = oneshot::channel();
        permit.on_end(move |reason| call.send(reason).unwrap());
        (permit.token(), called)
    });
    let decided = || bob_permit.check().unwrap().answer().evaluated_at.unwrap().seconds;
    let first = decided();
    eventually("the permit is renewed", || async { (decided() > first + 3).then_some(()) }).await;

    let out = opt_out("ada@example.com", "marketing");
    client.opt_out(out).await.unwrap();
    let acknowledged = Instant::now();
    let reason = timeout(TEST_TIMEOUT, ada_permit.run(pending::<()>())).await.unwrap().unwrap_err();
    println!("work stopped {:?} after the opt-out", acknowledged.elapsed());
    assert_eq!(reason.answer().unwrap().reason(), Reason::OptedOut);
    assert!(token.is_cancelled() && called.await.is_ok());
    assert!(
        ada_permit.run(async {}).await.is_err()
            && client.permit(ada, "marketing.email").await.is_err()
    );
    assert!(bob_permit.check().is_ok() && !bob_token.is_cancelled());
    drop(bob_permit);
    assert!(bob_token.is_cancelled() && never.await.is_err());
}

#[tokio::test]
async fn unresponsive_cluster_ends_permit_permanently() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    let client = client(&node);
    let request_permit = || client.permit([email("ada@example.com")], "sale");
    let permit = request_permit().await.unwrap();
    node.pause();
    timeout(TEST_TIMEOUT, permit.token().cancelled()).await.unwrap();
    kill_process(node.pid().unwrap(), Signal::CONT).unwrap();
    let next =
        eventually("a new permit is granted", || async { request_permit().await.ok() }).await;
    assert!(next.check().is_ok());
    assert!(permit.check().unwrap_err().error().unwrap().is_temporary());
}
