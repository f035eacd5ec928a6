//! The watch that tells a mirror which identifiers to check again.

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, stream::BoxStream};
use refrain_client::{Client, Error, Seen};
use refrain_proto::v1::{Event, EventKind, WatchRequest};
use tokio::time::Instant;

use super::index::TokenPrefix;
use crate::limits;

/// The effect of a watch item on the stored decisions.
#[derive(Debug, PartialEq, Eq)]
pub enum FeedEffect {
    /// The decisions for these tokens may have changed.
    Tokens(Vec<TokenPrefix>),
    /// Any decision may have changed, but all identifiers have kept their tokens.
    Decisions,
    /// Any decision or token may have changed.
    Everything,
}

pub struct Feed {
    client: Client,
    namespaces: Vec<String>,
    stream: BoxStream<'static, Result<Seen, Error>>,
    /// The revision up to which all events have been returned.
    pub revision: u64,
    advanced_at: Instant,
}

impl Feed {
    pub fn new(client: &Client, namespaces: Vec<String>, revision: u64) -> Self {
        Self {
            client: client.clone(),
            stream: open(client, &namespaces, revision),
            namespaces,
            revision,
            advanced_at: Instant::now(),
        }
    }

    /// Waits for the next item. Cancel safe.
    pub async fn next(&mut self) -> Result<FeedEffect> {
        let seen = self.stream.next().await.context("the watch ended")?;
        let (revision, effect) = match seen? {
            Seen::Event(event) => (event.revision, effect(&event)),
            Seen::Heartbeat(heartbeat) => (heartbeat.revision, FeedEffect::Tokens(Vec::new())),
            _ => (0, FeedEffect::Tokens(Vec::new())),
        };
        if revision > self.revision {
            (self.revision, self.advanced_at) = (revision, Instant::now());
        }
        Ok(effect)
    }

    /// Reopens the watch if it has made no progress toward `revision` since `since`. A node that is
    /// cut off from the others may still send heartbeats, but it cannot accept a new watch.
    pub fn reopen_if_stalled(&mut self, revision: u64, since: Instant) {
        let idle = self.advanced_at.max(since).elapsed();
        if self.revision < revision && idle > limits::STALLED_WATCH {
            self.stream = open(&self.client, &self.namespaces, self.revision);
            self.advanced_at = Instant::now();
        }
    }
}

fn open(
    client: &Client,
    namespaces: &[String],
    revision: u64,
) -> BoxStream<'static, Result<Seen, Error>> {
    // There is no purpose filter, because a change to another purpose can affect the decision
    // by recording a region.
    client.watch(WatchRequest {
        from_revision: revision + 1,
        namespaces: namespaces.to_vec(),
        heartbeat_interval_ms: limits::HEARTBEAT_MS,
        ..WatchRequest::default()
    })
}

fn effect(event: &Event) -> FeedEffect {
    match event.kind() {
        // An unspecified kind comes from a newer version.
        EventKind::Unspecified
        | EventKind::Created
        | EventKind::Restored
        | EventKind::TimeReset
        | EventKind::FeatureLevel
        | EventKind::NamespaceSettings
        | EventKind::NamespaceRemoved => FeedEffect::Everything,
        EventKind::Purpose => FeedEffect::Decisions,
        _ => {
            let prefixes = event.tokens.iter().map(|token| {
                let (_, digits) = token.token.split_once(':')?;
                TokenPrefix::from_str_radix(digits.get(..8)?, 16).ok()
            });
            let prefixes: Option<_> = prefixes.collect();
            prefixes.map_or(FeedEffect::Everything, FeedEffect::Tokens)
        }
    }
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::EventToken;

    use super::*;

    #[test]
    fn unknown_kind_or_token_format_invalidates_everything() {
        let effect_of = |kind: i32, token: &str| {
            effect(&Event {
                kind,
                tokens: vec![EventToken { token: token.to_owned(), ..EventToken::default() }],
                ..Event::default()
            })
        };
        let (opt_out, token) = (EventKind::OptOut.into(), "1:0000012f00000000");
        assert_eq!(effect_of(opt_out, token), FeedEffect::Tokens(vec![0x12f]));
        assert_eq!(effect_of(999, token), FeedEffect::Everything);
        assert_eq!(effect_of(opt_out, "other"), FeedEffect::Everything);
    }
}
