//! Permits against a real node: they last while the person says nothing, and end when she does or the node falls silent.

use std::{future::pending, time::Instant};

use refrain::{
    client::{Client, identifier},
    proto::v1::{Reason, SetOptOutRequest},
};
use rustix::process::{Signal, kill_process};
use tokio::{sync::oneshot, time::timeout};

use crate::support::{Node, PATIENCE, email, eventually, expect};

fn client(node: &Node) -> Client {
    Client::builder()
        .endpoint(format!("http://{}", node.client))
        .deadline(PATIENCE)
        .build()
        .unwrap()
}

#[tokio::test]
async fn an_opt_out_by_another_identifier_ends_her_work_and_nobody_elses() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_single(&folder).await;
    expect(
        &node.run(&[
            "identifiers",
            "link",
            "--email",
            "ada@example.com",
            "--id",
            "account:7",
        ]),
        0,
    );
    let (client, ada) = (client(&node), [identifier::value("account", "7")]);
    let hers = client.permit(ada.clone(), "marketing.email").await.unwrap();
    let his = client
        .permit([email("bob@example.com")], "marketing.email")
        .await
        .unwrap();
    let [(token, called), (his_token, never)] = [&hers, &his].map(|permit| {
        let (call, called) = oneshot::channel();
        permit.on_end(move |why| call.send(why).unwrap());
        (permit.token(), called)
    });
    let decided = || his.check().unwrap().answer().evaluated_at.unwrap().seconds;
    let first = decided();
    eventually("it outlives its first answer", || async {
        (decided() > first + 3).then_some(())
    })
    .await;

    let out = SetOptOutRequest {
        identifiers: vec![email("ada@example.com")],
        purposes: vec!["marketing".to_owned()],
        ..Default::default()
    };
    client.opt_out(out).await.unwrap();
    let acknowledged = Instant::now();
    let why = timeout(PATIENCE, hers.run(pending::<()>()))
        .await
        .unwrap()
        .unwrap_err();
    println!(
        "her work stopped {:?} after the opt-out",
        acknowledged.elapsed()
    );
    assert_eq!(why.answer().unwrap().reason(), Reason::OptedOut);
    assert!(token.is_cancelled() && called.await.is_ok());
    assert!(
        hers.run(async {}).await.is_err() && client.permit(ada, "marketing.email").await.is_err()
    );
    assert!(his.check().is_ok() && !his_token.is_cancelled());
    drop(his);
    assert!(his_token.is_cancelled() && never.await.is_err());
}

#[tokio::test]
async fn a_silent_cluster_ends_a_permit_for_good() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_single(&folder).await;
    let client = client(&node);
    let ask = || client.permit([email("ada@example.com")], "sale");
    let permit = ask().await.unwrap();
    node.pause();
    timeout(PATIENCE, permit.token().cancelled()).await.unwrap();
    kill_process(node.pid().unwrap(), Signal::CONT).unwrap();
    let next = eventually("another permit", || async { ask().await.ok() }).await;
    assert!(next.check().is_ok());
    assert!(permit.check().unwrap_err().error().unwrap().is_temporary());
}
