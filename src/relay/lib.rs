//! Message broker relay. For each person identified in a message, the relay checks whether that
//! person's data may be used for a given purpose. It forwards the message if every check returns
//! ALLOW, and otherwise sends the message to a dead-letter topic.
//!
//! The `pipeline` module processes each batch in four steps: it receives the messages (`broker`),
//! finds their identifiers (`extract`), gets the decisions (`checker`), and then publishes and
//! acknowledges the messages.

#![cfg_attr(
    not(any(feature = "nats", feature = "rabbitmq", feature = "kafka")),
    allow(
        unused,
        clippy::unused_async,
        reason = "this code is unused when no broker feature is \
        enabled"
    )
)]

mod broker;
mod checker;
mod extract;
mod json_path;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "kafka")]
mod kafka_settings;
#[cfg(feature = "nats")]
mod nats;
#[cfg(feature = "nats")]
mod nats_pull;
mod pipeline;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
#[cfg(feature = "rabbitmq")]
mod rabbitmq_source;
mod relay;
mod stats;

#[doc(hidden)]
pub use self::broker::{Broker, Message, Outgoing};
pub use self::{
    broker::Route,
    extract::{IdentifierExtractor, Selector, parse_person, parse_selector},
    relay::{Relay, RelayOptions, built_without},
    stats::RelayTotals,
};
