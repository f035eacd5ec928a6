//! The `Broker` trait and the route configuration.

use std::{
    error::Error,
    fmt,
    path::PathBuf,
    sync::{Arc, Mutex, atomic::AtomicU64},
    time::{Duration, Instant},
};

use anyhow::Result;
use futures::future::LocalBoxFuture;
use refrain_base::ignore_poison;
use refrain_command::CommandError;

/// Maximum number of messages that are checked and published together.
pub const MAX_BATCH_MESSAGES: u16 = 1_000;
/// Maximum number of unacknowledged messages, from which the relay chooses each batch.
pub const MAX_WINDOW_MESSAGES: u16 = 5_000;

pub const STAMP: &str = "Refrain-Stamp";
pub const DECISION_ID: &str = "Refrain-Decision-Id";
pub const REASON: &str = "Refrain-Reason";
pub const ROUTING_KEY: &str = "Refrain-Routing-Key";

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
    /// Dead-letter topic for denied, unreadable and undeliverable messages.
    pub dead_letter: Option<String>,
    /// Whether to discard denied messages instead of sending them to the dead-letter topic.
    pub drop: bool,
    /// Consumer name. The default is derived from `from` and `to`.
    pub name: Option<String>,
}

impl Route {
    pub(crate) fn check(&self) -> Result<(), CommandError> {
        if self.from == self.to
            || self
                .dead_letter
                .as_ref()
                .is_some_and(|topic| [&self.from, &self.to].contains(&topic))
        {
            return Err(CommandError::usage(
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

    /// Returns the routing key or subject with which the message was published.
    fn routing_key(&self) -> Option<&str> {
        None
    }

    /// Returns whether the broker has reassigned the message, and will deliver it again.
    fn is_revoked(&self) -> bool {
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
    pub is_dead_letter: bool,
    /// Headers to add. They replace all original headers that are reserved for the relay.
    pub headers: Vec<(&'static str, &'a str)>,
}

/// Returns whether `header` is reserved for the relay. Such headers are stripped from incoming
/// messages, so that producers cannot forge them.
pub fn is_reserved_header(header: &str) -> bool {
    [STAMP, DECISION_ID, REASON, ROUTING_KEY]
        .iter()
        .any(|reserved| reserved.eq_ignore_ascii_case(header))
        || header
            .as_bytes()
            .last_chunk::<12>()
            .is_some_and(|suffix| suffix.eq_ignore_ascii_case(b"refrainstamp"))
}

/// An error from [`Broker::open`] that is not a stall.
#[derive(Debug)]
#[cfg_attr(
    not(feature = "rabbitmq"),
    allow(dead_code, reason = "only RabbitMQ uses every variant")
)]
pub enum OpenError {
    /// A retry cannot fix the error, so the relay exits.
    Unsupported(String),
    Standby,
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unsupported(text) => text,
            Self::Standby => "another consumer is active; this relay is on standby until it stops",
        })
    }
}

impl Error for OpenError {}

/// Marks an error from [`Broker::send`] as caused by the message itself, so that a retry is futile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerRejection {
    Unroutable,
    TooLarge,
    Invalid,
}

impl BrokerRejection {
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Unroutable => "UNROUTABLE",
            Self::TooLarge => "MESSAGE_TOO_LARGE",
            Self::Invalid => "MESSAGE_REJECTED",
        }
    }
}

impl fmt::Display for BrokerRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason())
    }
}

/// The problems that a client library reports through callbacks.
#[derive(Clone)]
pub struct ClientErrors {
    /// The last error. For TLS, SASL and permission errors, the affected operation itself often
    /// reports only a timeout.
    last: Arc<Mutex<Option<(Instant, String)>>>,
    /// The number of times that the broker had deleted unread messages.
    pub(crate) gaps: Arc<AtomicU64>,
    pub(crate) failed_commits: Arc<AtomicU64>,
    pub(crate) notify: Arc<dyn Fn(&str) + Send + Sync>,
}

impl ClientErrors {
    pub(crate) fn new(notify: impl Fn(&str) + Send + Sync + 'static) -> Self {
        let (last, gaps, failed_commits) = Default::default();
        Self { last, gaps, failed_commits, notify: Arc::new(notify) }
    }

    pub fn record(&self, text: &str) {
        *ignore_poison(self.last.lock()) = Some((Instant::now(), text.to_owned()));
    }

    pub(crate) fn recent(&self) -> Option<String> {
        let (time, text) = ignore_poison(self.last.lock()).clone()?;
        (time.elapsed() < Duration::from_secs(30)).then_some(text)
    }
}

/// Asks the broker how many messages it has yet to deliver. The result is `None` if the broker has
/// assigned nothing to this relay.
pub type BacklogProbe = Box<dyn Fn() -> LocalBoxFuture<'static, Result<Option<u64>>>>;

/// A connection to a message broker.
///
/// Messages that are unacknowledged when the connection ends must be redelivered on the next
/// connection, in order and before any newer messages.
#[allow(async_fn_in_trait, reason = "the pipeline does not need `Send` futures")]
pub trait Broker: Sized {
    type Settings;
    type Message: Message;

    /// Builds the connection settings for `route`. Fails if the command-line flags are invalid for
    /// this broker.
    async fn settings(route: &Route) -> Result<Self::Settings>;

    async fn open(route: &Route, settings: &Self::Settings, errors: &ClientErrors) -> Result<Self>;

    /// Returns a probe that can run concurrently with the other methods.
    fn backlog_probe(&self) -> BacklogProbe;

    /// Returns a warning about this connection for the operator.
    fn warning(&self) -> Option<&str> {
        None
    }

    /// Receives the next message. Must be cancel safe.
    async fn next(&mut self) -> Result<Self::Message>;

    /// Prepares for [`Self::send`]. Runs before the check, so that a delay cannot age a decision.
    async fn prepare(&mut self) -> Result<()> {
        Ok(())
    }

    /// Publishes each message once, and returns for each whether the broker has stored it. A failed
    /// message may have been stored too.
    async fn send(&mut self, messages: Vec<Outgoing<'_, Self::Message>>)
    -> Result<Vec<Result<()>>>;

    /// Returns whether the connection is still usable after an error.
    fn is_open(&self) -> bool;

    /// Acknowledges `messages`, which must be the oldest unacknowledged messages.
    async fn acknowledge(&mut self, messages: &[Self::Message]) -> Result<()>;

    /// Closes the connection once all acknowledgments have reached the broker.
    async fn close(self) -> Result<()>;
}
