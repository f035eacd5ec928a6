//! Pulls from a `JetStream` consumer with one size-limited request at a time.
//!
//! The message stream in `async_nats` has a fixed byte limit, and stalls forever on a message that
//! exceeds it.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use async_nats::{
    Client, Message, StatusCode, Subject, Subscriber,
    jetstream::consumer::{PullConsumer, pull::BatchConfig},
};
use futures::StreamExt as _;
use tokio::time::timeout;

use super::broker::MAX_BATCH_MESSAGES;

/// Byte limit of a pull request. The server disconnects a client whose pending output exceeds
/// `max_pending`, which defaults to 64 MiB.
const MAX_BYTES: usize = 8 << 20;
const MAX_MESSAGES: usize = 2 * MAX_BATCH_MESSAGES as usize;

/// Lifetime of a pull request. The connection is considered lost if nothing arrives for this long.
const EXPIRY: Duration = Duration::from_secs(3);

pub struct Pull {
    pub consumer: PullConsumer,
    inbox: Subject,
    replies: Subscriber,
    /// Number of messages and bytes that the outstanding pull request can still deliver. The
    /// request ends when either count reaches zero.
    messages: usize,
    bytes: usize,
    /// Whether the next message exceeds [`MAX_BYTES`] and must be requested alone.
    oversized: bool,
}

impl Pull {
    pub async fn new(client: &Client, consumer: PullConsumer) -> Result<Self> {
        let inbox = Subject::from(client.new_inbox());
        Ok(Self {
            consumer,
            replies: client.subscribe(inbox.clone()).await?,
            inbox,
            messages: 0,
            bytes: 0,
            oversized: false,
        })
    }

    /// Sends a pull request unless one is outstanding. Cancel safe.
    pub async fn request(&mut self) -> Result<()> {
        if self.messages > 0 && self.bytes > 0 {
            return Ok(());
        }
        // A `max_bytes` of 0 means unlimited.
        let (batch, max_bytes, budget) =
            if self.oversized { (1, 0, usize::MAX) } else { (MAX_MESSAGES, MAX_BYTES, MAX_BYTES) };
        let request = BatchConfig {
            batch,
            max_bytes,
            expires: Some(EXPIRY),
            idle_heartbeat: EXPIRY / 3,
            ..Default::default()
        };
        self.consumer
            .request_batch(request, self.inbox.clone())
            .await
            .context("cannot read from NATS")?;
        (self.messages, self.bytes, self.oversized) = (batch, budget, false);
        Ok(())
    }

    /// Returns the next delivery. Cancel safe.
    pub async fn next(&mut self) -> Result<Message> {
        loop {
            self.request().await?;
            let reply = timeout(EXPIRY, self.replies.next())
                .await
                .ok()
                .flatten()
                .context("lost the connection to NATS")?;
            let description = reply.description.as_deref().unwrap_or_default();
            match (reply.status.unwrap_or(StatusCode::OK), description) {
                (StatusCode::OK, _) => {
                    self.messages -= 1;
                    self.bytes = self.bytes.saturating_sub(reply.length);
                    return Ok(reply);
                }
                // Ignore heartbeats. Also ignore "Batch Completed", which refers to the previous
                // pull request and arrives after that request's last message.
                (StatusCode::IDLE_HEARTBEAT, _)
                | (StatusCode::REQUEST_TERMINATED, "Batch Completed") => {}
                (StatusCode::TIMEOUT, _)
                | (StatusCode::REQUEST_TERMINATED, "Leadership Change") => self.messages = 0,
                (StatusCode::REQUEST_TERMINATED, "Message Size Exceeds MaxBytes") => {
                    self.oversized = self.bytes == MAX_BYTES;
                    self.messages = 0;
                }
                (status, _) => bail!("cannot read from NATS: {status} {description}"),
            }
        }
    }
}
