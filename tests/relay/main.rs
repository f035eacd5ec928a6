//! End-to-end tests of `refrain relay` with real nodes and each supported broker.
//!
//! Run them with `cargo test --all-features --test relay`.

#![allow(clippy::too_many_lines)]
#![allow(clippy::unwrap_used, clippy::expect_used)]
#![cfg_attr(
    not(all(feature = "nats", feature = "rabbitmq", feature = "kafka")),
    allow(unused, reason = "some helpers are only used with other broker features")
)]

#[cfg(all(feature = "nats", feature = "rabbitmq", feature = "kafka"))]
mod guide;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "kafka")]
mod kafka_offsets;
#[cfg(feature = "kafka")]
mod kafka_records;
#[cfg(feature = "kafka")]
mod kafka_settings;
#[cfg(feature = "nats")]
mod nats;
mod payloads;
mod process;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
#[cfg(feature = "rabbitmq")]
mod rabbitmq_queues;
mod scenarios;
mod speed;

use test_support::{Node, expect};

#[tokio::test]
async fn invalid_flags_are_rejected_with_hint() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    let mut cases = vec![
        ("nats", "--from a --to b", 64, "--aside"),
        ("nats", "--from a --to b --aside b", 64, "three different"),
        (
            "nats",
            "--from a --to b --drop --person email=json:to[0]",
            64,
            "field names separated by dots",
        ),
        ("mqtt", "--from a --to b --drop", 64, "kafka://"),
    ];
    if cfg!(feature = "nats") {
        cases.push(("nats", "--from a.> --to a.b --drop", 64, "would consume its own output"));
        cases.push(("nats", "--from a --to b --drop --broker-config secret", 64, "cannot read"));
        cases.push(("nats", "--from a --to b --drop", 65, "did you mean `analytics`"));
    } else {
        test_support::skip(
            "features",
            "the brokers are tested by `cargo test --all-features --test relay`",
        );
        cases.push(("nats", "--from a --to b --drop", 64, "--features nats"));
    }
    if cfg!(feature = "rabbitmq") {
        cases.push(("amqp", "--from a --to /a --drop", 64, "three different"));
        cases.push(("amqp", "--from a --to b --aside /b", 64, "three different"));
    }
    if cfg!(feature = "kafka") {
        cases.push(("kafka", "--from a --to b --drop", 64, "sasl.password"));
    }
    for (scheme, flags, status, expected) in cases {
        let line = format!(
            "relay --broker {scheme}://me:secret@{} --purpose analytic --person email=key {flags}",
            node.client
        );
        let output = expect(&node.run(&line.split(' ').collect::<Vec<_>>()), status);
        assert!(output.contains(expected) && !output.contains("secret"), "{output}");
    }
}
