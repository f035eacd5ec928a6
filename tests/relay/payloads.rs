//! Broker-independent scenarios with partly invalid messages, deletes and renamed fields.

use serde_json::{Value, json};
use test_support::{Node, expect};

use crate::scenarios::{PASSED, TEST_LOCK, TestBroker, receive, relay};

const OUT: &str = "out@example.com";

async fn publish(broker: &impl TestBroker, bodies: impl IntoIterator<Item = Value>) {
    let messages = bodies.into_iter().map(|body| ("0".into(), body.to_string()));
    broker.publish(messages.collect()).await;
}

pub async fn each_message_takes_the_right_route<S: TestBroker>() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(mut broker) = S::start(dir.path()).await else {
        return;
    };
    let node = Node::start_single(&dir).await;
    expect(&node.run(&["opt-out", "--email", OUT, "--all"]), 0);
    let relay = relay(
        &broker,
        &node,
        "--person account=json:id --pass-through json:op=d --no-stamp --pass-through json:a.op=d",
    );

    println!("phase: an opt-out takes precedence over other problems");
    for (last, is_denied) in [(OUT, true), ("in@example.com", false)] {
        let many = (0..300).map(|number| format!("p{number}@example.com"));
        let many: Vec<_> = many.chain([last.into()]).collect();
        let lists = [json!(["nobody", last]), json!([{}, last]), json!(many)];
        publish(&broker, lists.map(|list| json!({ "to": { "email": list }, "id": 1 }))).await;
        for message in receive(&mut broker, "aside", 3).await {
            assert_eq!(message.headers["Refrain-Reason"] == "OPTED_OUT", is_denied);
        }
    }
    relay.wait_for_log(0, "For Avro and Protobuf").await;

    println!("phase: deletes pass unchecked and keep their place");
    let update = |number| json!({ "op": "u", "to.email": "in@example.com", "number": number });
    let deletes = [json!({ "op": "d" }), json!({ "op": "d", "to.email": OUT })];
    let sent: Vec<_> = (0..20).map(update).chain(deletes).collect();
    publish(&broker, sent.clone()).await;
    for (message, body) in receive(&mut broker, "allowed", 22).await.iter().zip(sent) {
        assert_eq!(message.body, body.to_string().as_bytes());
        let expected = ["Refrain-Decision-Id", "Trace"];
        assert!(message.headers.keys().eq(&expected[usize::from(body["op"] == "d")..]));
    }
    relay.wait_for_metric(r#"pass_through_total{condition="json:op=d"}"#, 2..=2).await;

    println!("phase: a field has disappeared");
    assert!(!relay.log().contains("matched none"));
    publish(&broker, (0..80).map(update)).await;
    relay.wait_for_log(0, "`account=json:id` matched none").await;
    for (name, count) in [("matches", 6), ("misses", 100)] {
        let metric = format!(r#"selector_{name}_total{{selector="account=json:id"}}"#);
        relay.wait_for_metric(&metric, count..=count).await;
    }
    relay.wait_for_log(0, "`json:a.op=d` selects a field").await;
    assert_eq!(relay.log().matches("selects a field").count(), 1);
    relay.wait_for_metric(PASSED, 100..=100).await;
    assert_eq!(relay.log().matches("matched none").count(), 1);
}
