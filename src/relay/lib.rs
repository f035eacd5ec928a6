//! Message broker relay. For each person identified in a message, the relay checks whether that
//! person's data may be used for a given purpose. It forwards the message if every check returns
//! ALLOW, and otherwise sends the message to a dead-letter topic.
//!
//! The `pipeline` module receives messages (`broker`), finds their identifiers (`extract`), chooses
//! a batch that preserves the order per key (`window`), gets the decisions (`checker`), and then
//! publishes and acknowledges the messages.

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
mod found;
mod json_path;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "kafka")]
mod kafka_group;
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
mod selector;
mod stats;
mod status;
mod window;

#[doc(hidden)]
pub use self::broker::{BacklogProbe, Broker, BrokerRejection, ClientErrors, Message, Outgoing};
pub use self::{
    broker::Route,
    extract::IdentifierExtractor,
    relay::{Relay, RelayOptions, built_without},
    selector::{Condition, Selector, parse_condition, parse_person, parse_selector},
    stats::RelayTotals,
};
