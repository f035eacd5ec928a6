//! Merges the librdkafka properties in `--broker-config` with the relay's defaults.

use std::fs;

use anyhow::{Context as _, Result, anyhow, ensure};
use rdkafka::{
    ClientConfig, Offset,
    config::{FromClientConfig, RDKafkaLogLevel},
    consumer::BaseConsumer,
    error::KafkaError,
    producer::BaseProducer,
};

use super::broker::Route;

/// Defaults that are safe to apply regardless of which other properties the user sets.
const DEFAULTS: [(&str, &str); 8] = [
    ("enable.partition.eof", "true"),
    ("allow.auto.create.topics", "false"),
    ("compression.type", "lz4"),
    ("auto.offset.reset", "earliest"),
    ("auto.commit.interval.ms", "500"),
    ("fetch.queue.backoff.ms", "10"),
    // Same partitioner as the Java client.
    ("partitioner", "murmur2_random"),
    ("linger.ms", "0.5"),
];

/// Properties that the user cannot change because the delivery guarantees depend on them. Each
/// entry lists the accepted spellings of the required value.
const FIXED: [(&str, &[&str]); 6] = [
    ("enable.auto.commit", &["true"]),
    ("enable.auto.offset.store", &["false"]),
    ("enable.idempotence", &["false"]),
    ("acks", &["all", "-1"]),
    // Disable librdkafka's retries. The relay retries on its own so that it can check the message
    // again first.
    ("retries", &["0"]),
    ("delivery.report.only.error", &["false"]),
];

/// Property aliases in librdkafka, each paired with the canonical name that this module uses.
///
/// `ClientConfig` applies properties in arbitrary order, so it must never contain two names for one
/// property.
const ALIASES: [(&str, &str); 11] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("max.in.flight.requests.per.connection", "max.in.flight"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"),
    ("sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("message.send.max.retries", "retries"),
    ("compression.codec", "compression.type"),
    ("request.required.acks", "acks"),
    ("delivery.timeout.ms", "message.timeout.ms"),
];

/// The topic properties that the relay sets. librdkafka also accepts them with the prefix `topic.`.
const TOPIC_PROPERTIES: [&str; 4] =
    ["acks", "auto.offset.reset", "message.timeout.ms", "partitioner"];

pub struct Settings {
    pub producer: ClientConfig,
    pub consumer: ClientConfig,
    /// The first offset of a new group. The relay implements `auto.offset.reset=latest` itself,
    /// because librdkafka skips to the end whenever it has no valid offset.
    pub start: Option<Offset>,
}

impl Settings {
    /// Reads `--broker-config` and adds compatible defaults. Fails if librdkafka rejects the
    /// resulting configuration.
    pub fn read(route: &Route) -> Result<Self> {
        ensure!(
            !route.broker.contains('@'),
            "a kafka:// URL must not contain credentials; set `sasl.username` and \
             `sasl.password` in --broker-config"
        );
        let mut shared = ClientConfig::new();
        shared
            // Some connection failures are logged only at this level.
            .set_log_level(RDKafkaLogLevel::Info)
            .set("bootstrap.servers", route.broker.replace("kafka://", ""))
            .set("group.id", route.name());
        let fixed = FIXED.map(|(name, values)| (name, values[0]));
        for (name, value) in DEFAULTS.into_iter().chain(fixed) {
            shared.set(name, value);
        }
        if let Some(path) = &route.broker_config {
            let file = fs::read_to_string(path).context("cannot read --broker-config")?;
            apply(&file, &mut shared)?;
        }
        let milliseconds = |name| shared.get(name)?.parse::<f64>().ok();
        let (mut producer, mut consumer) = (shared.clone(), shared.clone());

        // Raise the producer's message size limit. The broker enforces its own limit, which applies
        // after compression. Do not raise the consumer's limit, because `fetch.max.bytes` would
        // then have to be at least as large.
        set_default(&mut producer, "message.max.bytes", 50_000_000.0);
        // Limit how long a message can sit in the producer's queue after it has been checked. The
        // timeout must exceed `linger.ms`.
        let linger = milliseconds("linger.ms").unwrap_or_default();
        set_default(&mut producer, "message.timeout.ms", linger + 2_000.0);

        // Set a session timeout only for the classic group protocol. With
        // `group.protocol=consumer`, the broker controls the timeout.
        if shared
            .get("group.protocol")
            .is_none_or(|protocol| protocol.eq_ignore_ascii_case("classic"))
        {
            let heartbeats = 3.0 * milliseconds("heartbeat.interval.ms").unwrap_or_default();
            let poll_interval = milliseconds("max.poll.interval.ms").unwrap_or(300_000.0);
            set_default(
                &mut consumer,
                "session.timeout.ms",
                heartbeats.max(10_000.0).min(poll_interval),
            );
        }

        let reset = shared.get("auto.offset.reset").unwrap_or_default().to_ascii_lowercase();
        let start = match reset.as_str() {
            "beginning" | "earliest" | "smallest" => Some(Offset::Beginning),
            "end" | "largest" | "latest" => Some(Offset::End),
            _ => None,
        };
        if start.is_some() {
            consumer.set("auto.offset.reset", "earliest");
        }

        validate::<BaseProducer>(&producer)?;
        validate::<BaseConsumer>(&consumer)?;
        Ok(Self { producer, consumer, start })
    }
}

/// Applies the lines of a properties file. A later line overrides an earlier one.
fn apply(file: &str, config: &mut ClientConfig) -> Result<()> {
    let lines = (1..).zip(file.trim_start_matches('\u{feff}').lines().map(str::trim));
    for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let (name, value) = line
            .split_once('=')
            // An error quotes the name, which must not be the start of a secret.
            .filter(|(name, _)| name.trim().bytes().all(is_name_byte))
            .with_context(|| format!("line {number} of --broker-config is not NAME=VALUE"))?;
        let (name, value) = (canonical(name.trim()), value.trim());
        if let Some((_, allowed)) = FIXED.iter().find(|(fixed, _)| *fixed == name) {
            ensure!(
                allowed.iter().any(|allowed| allowed.eq_ignore_ascii_case(value)),
                "the relay requires `{name}={}`: remove line {number} of --broker-config",
                allowed[0]
            );
        }
        config.set(name, value);
    }
    Ok(())
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"._".contains(&byte)
}

fn canonical(name: &str) -> &str {
    fn resolve(name: &str) -> &str {
        let alias = ALIASES.iter().find(|(alias, _)| *alias == name);
        alias.map_or(name, |(_, canonical)| canonical)
    }
    name.strip_prefix("topic.")
        .map(resolve)
        .filter(|name| TOPIC_PROPERTIES.contains(name))
        .unwrap_or_else(|| resolve(name))
}

fn set_default(config: &mut ClientConfig, name: &str, value: f64) {
    if config.get(name).is_none() {
        config.set(name, format!("{value:.0}"));
    }
}

/// Validates `config` by creating a client with no brokers. librdkafka checks combinations of
/// properties only when it creates a client.
fn validate<C: FromClientConfig>(config: &ClientConfig) -> Result<()> {
    match config.clone().remove("bootstrap.servers").create::<C>() {
        Ok(_) => Ok(()),
        // Omit the property's value from the error, because it may be a password.
        Err(KafkaError::ClientConfig(_, error, ..) | KafkaError::ClientCreation(error)) => {
            Err(anyhow!("--broker-config: {error}"))
        }
        Err(error) => Err(error).context("--broker-config"),
    }
}
