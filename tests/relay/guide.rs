//! Runs the examples of the relay guide with each broker's command-line tools.

use test_support::script::Guide;

use crate::{kafka::Kafka, rabbitmq::Rabbit, scenarios::TestBroker as _};

#[test]
#[ignore = "slow: .ci/run full relay"]
fn nats_example_works() {
    Guide {
        page: "relay.md",
        setup: r#"start
            stored() {
              { printf 'SUB reply 1\r\nPUB $JS.API.STREAM.INFO.clicks reply 23\r\n'
                printf '{"subjects_filter":">"}\r\n'; } | nc -w 1 127.0.0.1 4222 | grep "\"$1\":1"
            }"#,
        only: &["nats-server -js", "send()"],
        replace: &[
            ("-a 127.0.0.1\n", "-a 127.0.0.1 -p 4222 &\nretry nc -z 127.0.0.1 4222\n"),
            ("nats://127.0.0.1", "nats://127.0.0.1:4222"),
            ("json:email\n", "json:email &\n"),
            ("# relayed to", "; retry stored"),
        ],
        finish: "stored clicks.allowed",
        expect: &[r#""clicks.aside":1"#],
        ..Guide::default()
    }
    .run();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/run full relay"]
async fn rabbitmq_example_works() {
    let dir = tempfile::tempdir().unwrap();
    let rabbit = Rabbit::start(dir.path()).await.unwrap();
    Guide {
        page: "relay.md",
        variables: &[("BROKER", &rabbit.address())],
        setup: "start
            get() { until amqp-get -u amqp://$BROKER -q $1; do sleep 0.1; done; }",
        only: &["amqp-publish"],
        replace: &[
            ("@127.0.0.1", "@$BROKER"),
            ("amqp-declare-queue", "amqp-declare-queue -u amqp://$BROKER"),
            ("amqp-publish", "amqp-publish -u amqp://$BROKER"),
            ("amqp-get -q", "get"),
        ],
        ..Guide::default()
    }
    .run();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/run full relay"]
async fn kafka_example_works() {
    let dir = tempfile::tempdir().unwrap();
    let kafka = Kafka::start(dir.path()).await.unwrap();
    Guide {
        page: "relay.md",
        variables: &[("KAFKA", &kafka.cluster.bootstrap_servers())],
        setup: "start",
        only: &["kcat"],
        // Exit after the first message.
        replace: &[("-C -t allowed", "-C -c 1 -t allowed")],
        expect: &[r#"{"email":"bob@example.com"}"#],
        ..Guide::default()
    }
    .run();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/run full relay"]
async fn debezium_example_works() {
    let dir = tempfile::tempdir().unwrap();
    let kafka = Kafka::start(dir.path()).await.unwrap();
    Guide {
        page: "relay.md",
        variables: &[("KAFKA", &kafka.cluster.bootstrap_servers())],
        setup: r#"start
            refrain opt-out --id account:2 --all
            printf '{"id":2}|{"op":"%s"}\n' u d | kcat -b $KAFKA -P -t customers -K '|'"#,
        only: &["--pass-through"],
        finish: "kcat -b $KAFKA -C -c 1 -t allowed",
        expect: &[r#"{"op":"d"}"#],
        ..Guide::default()
    }
    .run();
}
