//! What the relay needs of a broker, and the flags that say where messages come from and go to.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;

use crate::cli::program::Failure;

/// The most messages that are decided and acknowledged together. Brokers send twice as many ahead.
pub const BATCH: u16 = 1_000;

pub const STAMP: &str = "Refrain-Stamp";
pub const DECISION_ID: &str = "Refrain-Decision-Id";
pub const REASON: &str = "Refrain-Reason";

#[derive(Debug, Clone, Args)]
#[allow(clippy::doc_markdown, reason = "it is the text of --help")]
pub struct Route {
    /// The broker: `nats://HOST:PORT`, `amqp://USER:PASSWORD@HOST:PORT` or `kafka://HOST:PORT,HOST:PORT`
    #[arg(
        long,
        env = "REFRAIN_BROKER",
        hide_env_values = true,
        value_name = "URL"
    )]
    pub broker: String,

    /// A file for the broker's library: the credentials of NATS, or the properties of librdkafka
    #[arg(long, value_name = "FILE")]
    pub broker_config: Option<PathBuf>,

    /// The subject, queue or topic to read
    #[arg(long, value_name = "TOPIC")]
    pub from: String,

    /// Where allowed messages go
    #[arg(long, value_name = "TOPIC")]
    pub to: String,

    /// Where the others go: those that are denied, and those that can't be read
    #[arg(long, value_name = "TOPIC", required_unless_present = "drop")]
    pub aside: Option<String>,

    /// Count the others and keep none, also if --person finds nobody in any; with --aside, only those that are denied
    #[arg(long)]
    pub drop: bool,

    /// Under which name the broker remembers how far this relay has come [default: made of --from and --to]
    #[arg(long)]
    name: Option<String>,
}

impl Route {
    pub fn check(&self) -> Result<(), Failure> {
        if self.from == self.to
            || self
                .aside
                .as_ref()
                .is_some_and(|it| [&self.from, &self.to].contains(&it))
        {
            return Err(Failure::usage(
                "--from, --to and --aside have to be three different topics",
            ));
        }
        Ok(())
    }

    /// Two routes never have the same by default: each would take messages away from the other.
    pub fn name(&self) -> String {
        let plain = |topic: &str| -> String {
            let byte = |it: u8| {
                if it.is_ascii_alphanumeric() || it == b'-' {
                    char::from(it).into()
                } else {
                    format!("_{it:02x}")
                }
            };
            topic.bytes().map(byte).collect()
        };
        self.name
            .clone()
            .unwrap_or_else(|| format!("refrain__{}__{}", plain(&self.from), plain(&self.to)))
    }
}

pub trait Message {
    /// Whether the broker itself promises an order by [`Self::key`].
    const ORDERED_BY_KEY: bool = false;

    fn body(&self) -> &[u8];

    fn key(&self) -> &[u8];

    /// Visits each name with its value; none for one that is no text.
    fn headers(&self, visit: impl FnMut(&str, Option<&str>));
}

/// A message on its way on or aside.
pub struct Outgoing<'a, M> {
    pub message: &'a M,
    pub topic: &'a str,
    /// In place of all for which [`is_ours`] holds.
    pub headers: Vec<(&'static str, &'a str)>,
}

/// Whether a header says what only the relay may say.
pub fn is_ours(header: &str) -> bool {
    [STAMP, DECISION_ID, REASON]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(header))
        || header
            .as_bytes()
            .last_chunk::<12>()
            .is_some_and(|it| it.eq_ignore_ascii_case(b"refrainstamp"))
}

/// A connection. What isn't acknowledged when it ends comes again on the next one, first and in its order.
pub trait Broker: Sized {
    type Settings;
    type Message: Message;

    /// Refuses flags with which it could never work.
    async fn settings(route: &Route) -> Result<Self::Settings>;

    async fn open(route: &Route, settings: &Self::Settings) -> Result<Self>;

    /// Loses nothing if it is cancelled.
    async fn next(&mut self) -> Result<Self::Message>;

    /// Sends each once, and returns when the broker has stored all. After an error it may have any of them.
    async fn send(&mut self, messages: Vec<Outgoing<'_, Self::Message>>) -> Result<()>;

    /// Whether to send on it again after an error.
    fn is_open(&self) -> bool;

    /// Acknowledges the oldest messages that are not acknowledged yet.
    async fn acknowledge(&mut self, messages: &[Self::Message]) -> Result<()>;

    /// Returns when the acknowledgements have arrived.
    async fn close(self) -> Result<()>;
}
