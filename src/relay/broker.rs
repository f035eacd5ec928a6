//! The `Broker` trait and the route configuration.

use std::{error::Error, fmt, path::PathBuf};

use anyhow::Result;
use refrain_cli_support::Failure;

/// Maximum number of messages that are checked and acknowledged together. The prefetch count is
/// twice this value.
pub const MAX_BATCH_MESSAGES: u16 = 1_000;

pub const STAMP: &str = "Refrain-Stamp";
pub const DECISION_ID: &str = "Refrain-Decision-Id";
pub const REASON: &str = "Refrain-Reason";

/// The broker and the source and destination topics.
#[derive(Debug, Clone)]
pub struct Route {
    /// Broker URL. Its scheme selects the broker implementation.
    pub broker: String,
    /// A NATS credentials file or a librdkafka properties file.
    pub broker_config: Option<PathBuf>,
    pub from: String,
    /// Destination topic for allowed messages.
    pub to: String,
    /// Dead-letter topic for denied and unreadable messages.
    pub dead_letter: Option<String>,
    /// Whether to discard denied messages instead of sending them to the dead-letter topic.
    pub drop: bool,
    /// Consumer name. The default is derived from `from` and `to`.
    pub name: Option<String>,
}

impl Route {
    pub(crate) fn check(&self) -> Result<(), Failure> {
        if self.from == self.to
            || self
                .dead_letter
                .as_ref()
                .is_some_and(|topic| [&self.from, &self.to].contains(&topic))
        {
            return Err(Failure::usage(
                "--from, --to and --aside must be three different topics",
            ));
        }
        Ok(())
    }

    /// Returns the consumer name. The default name is unique to the route, because relays that
    /// share a name would consume each other's messages.
    pub(crate) fn name(&self) -> String {
        let escape = |topic: &str| -> String {
            let escape_byte = |byte: u8| {
                if byte.is_ascii_alphanumeric() || byte == b'-' {
                    char::from(byte).into()
                } else {
                    format!("_{byte:02x}")
                }
            };
            topic.bytes().map(escape_byte).collect()
        };
        self.name
            .clone()
            .unwrap_or_else(|| format!("refrain__{}__{}", escape(&self.from), escape(&self.to)))
    }
}

pub trait Message {
    /// Whether the broker guarantees the order of messages with the same [`Self::key`].
    const ORDERED_BY_KEY: bool = false;

    fn body(&self) -> &[u8];

    fn key(&self) -> &[u8];

    /// Returns whether the message is a tombstone: a message without a value that deletes earlier
    /// messages with the same key.
    fn is_tombstone(&self) -> bool {
        false
    }

    /// Calls `visit` with the name and value of each header. The value is `None` if it cannot be
    /// read as text.
    fn headers(&self, visit: impl FnMut(&str, Option<&str>));
}

/// A message to publish to the destination or the dead-letter topic.
pub struct Outgoing<'a, M> {
    pub message: &'a M,
    pub topic: &'a str,
    /// Headers to add. They replace all original headers that are reserved for the relay.
    pub headers: Vec<(&'static str, &'a str)>,
}

/// Returns whether `header` is reserved for the relay. Such headers are stripped from incoming
/// messages, so that producers cannot forge them.
pub fn is_reserved_header(header: &str) -> bool {
    [STAMP, DECISION_ID, REASON]
        .iter()
        .any(|reserved| reserved.eq_ignore_ascii_case(header))
        || header
            .as_bytes()
            .last_chunk::<12>()
            .is_some_and(|suffix| suffix.eq_ignore_ascii_case(b"refrainstamp"))
}

/// An error from [`Broker::open`] that a retry cannot fix. It causes the relay to exit.
#[derive(Debug)]
#[cfg_attr(
    not(feature = "rabbitmq"),
    allow(dead_code, reason = "only the RabbitMQ broker returns this error")
)]
pub struct Unsupported(pub String);

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for Unsupported {}

/// A connection to a message broker.
///
/// Messages that are unacknowledged when the connection ends must be redelivered on the next
/// connection, in order and before any newer messages.
#[allow(
    async_fn_in_trait,
    reason = "the pipeline does not need `Send` futures"
)]
pub trait Broker: Sized {
    type Settings;
    type Message: Message;

    /// Builds the connection settings for `route`. Fails if the command-line flags are invalid for
    /// this broker.
    async fn settings(route: &Route) -> Result<Self::Settings>;

    async fn open(route: &Route, settings: &Self::Settings) -> Result<Self>;

    /// Returns a warning for the operator if this connection provides weaker guarantees than usual.
    fn warning(&self) -> Option<&str> {
        None
    }

    /// Receives the next message. Must be cancel safe.
    async fn next(&mut self) -> Result<Self::Message>;

    /// Publishes each message once and waits until the broker has stored all of them. After an
    /// error, any subset may have been stored.
    async fn send(&mut self, messages: Vec<Outgoing<'_, Self::Message>>) -> Result<()>;

    /// Returns whether the connection is still usable after an error.
    fn is_open(&self) -> bool;

    /// Acknowledges `messages`, which must be the oldest unacknowledged messages.
    async fn acknowledge(&mut self, messages: &[Self::Message]) -> Result<()>;

    /// Closes the connection once all acknowledgments have reached the broker.
    async fn close(self) -> Result<()>;
}
