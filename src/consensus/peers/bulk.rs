//! Selects the connection for large transfers to one member: snapshots, large appends and journal
//! bundles.
//!
//! On a slow link, a keepalive ping waits behind the buffered data and times out, which closes the
//! connection on every attempt. A slow transfer therefore moves to a dedicated connection, whose
//! timeout grows with each failure. Heartbeats stay on the shared connection, and a fast link keeps
//! its short timeout, so that a broken connection is still replaced quickly.

use std::io;
use std::time::Duration;

use super::{Client, Peers};
use crate::limits::{FAST_TRANSFER, MAX_PING_TIMEOUT, PING_TIMEOUT, SLOW_TRANSFER};

#[derive(Default)]
pub struct BulkLink {
    /// The ping timeout of the dedicated connection, or `None` while the link is fast.
    ping_timeout: Option<Duration>,
    dedicated: Option<Client>,
}

impl BulkLink {
    pub fn is_slow(&self) -> bool {
        self.ping_timeout.is_some()
    }

    /// Returns the time to add to a request's timeout.
    pub fn extra_time(&self) -> Duration {
        self.ping_timeout.unwrap_or_default()
    }

    /// Returns a client for the dedicated connection.
    pub fn client(&mut self, peers: &Peers, address: &str) -> io::Result<Client> {
        if let Some(client) = &self.dedicated {
            return Ok(client.clone());
        }
        let client = peers.dedicated_client(address, self.ping_timeout.unwrap_or(PING_TIMEOUT))?;
        Ok(self.dedicated.insert(client).clone())
    }

    /// Adapts to the outcome of a transfer. A quick failure means that the member is down or has
    /// rejected the request, and implies nothing about the link's speed.
    pub fn record(&mut self, took: Duration, succeeded: bool) {
        if succeeded && took < FAST_TRANSFER {
            *self = Self::default();
        } else if took > SLOW_TRANSFER && !(succeeded && self.is_slow()) {
            let longer = self.ping_timeout.unwrap_or(PING_TIMEOUT) * 3;
            self.ping_timeout = Some(longer.min(MAX_PING_TIMEOUT));
            self.dedicated = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_grows_only_with_slow_failures_and_resets_on_a_fast_link() {
        let mut link = BulkLink::default();
        let mut after = |seconds, succeeded| {
            link.record(Duration::from_secs(seconds), succeeded);
            link.extra_time().as_secs()
        };
        assert_eq!([after(0, false), after(1, false)], [0, 0]);
        assert_eq!([after(3, true), after(3, true), after(0, false)], [6; 3]);
        assert_eq!([8, 20, 56].map(|took| after(took, false)), [18, 54, 54]);
        assert_eq!(after(0, true), 0);
    }
}
