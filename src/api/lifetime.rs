//! Decides when to close a connection, so that the clients of a TCP balancer spread across the
//! nodes after a restart, and leave a node that is cut off.

use std::time::Duration;

use axum::http::{Request, Version, header};
use tokio::{
    sync::{SetOnce, watch},
    time::{Instant, sleep_until},
};

use crate::{ingress::is_probe, limits};

/// The user agents of gRPC libraries that fail calls when they receive a GOAWAY. The Rust and
/// Python clients use them. Their connections have no maximum age.
const FAIL_ON_GOAWAY: [&str; 2] = ["tonic/", "grpclib/"];

/// The limits that a server's connections share.
pub struct Lifetimes {
    /// Zero means unlimited.
    max_age: Duration,
    cut_off: watch::Receiver<bool>,
    opened: u32,
}

impl Lifetimes {
    pub fn new(max_age: Duration, cut_off: watch::Receiver<bool>) -> Self {
        Self { max_age, cut_off, opened: 0 }
    }

    pub fn unlimited() -> Self {
        Self::new(Duration::ZERO, watch::channel(false).1)
    }

    pub fn open(&mut self) -> Lifetime {
        // Clients that connected together must not reconnect together.
        self.opened = self.opened.wrapping_add(1);
        let max_age = self.max_age * (100 - self.opened % 20) / 100;
        let now = Instant::now();
        Lifetime {
            may_close_at: now + limits::CONNECTION_MIN_AGE,
            expires_at: (!max_age.is_zero()).then(|| now + max_age),
            cut_off: self.cut_off.clone(),
            handles_goaway: SetOnce::new(),
        }
    }
}

/// The lifetime of one connection.
pub struct Lifetime {
    /// Keeps clients from reconnecting in a tight loop while every node is cut off.
    may_close_at: Instant,
    expires_at: Option<Instant>,
    cut_off: watch::Receiver<bool>,
    /// Set by the first HTTP/2 call.
    handles_goaway: SetOnce<bool>,
}

impl Lifetime {
    /// Notes a request, and returns whether its response must carry `Connection: close`. HTTP/1.1
    /// has no other way to close a connection without failing a request that is already on its way.
    pub fn is_last_request<B>(&self, request: &Request<B>) -> bool {
        if self.handles_goaway.initialized() || is_probe(request.uri().path()) {
            return false;
        }
        if request.version() == Version::HTTP_2 {
            let agent = request.headers().get(header::USER_AGENT);
            let agent = agent.and_then(|agent| agent.to_str().ok()).unwrap_or_default();
            // A connection passes on one request at a time, so the value is still unset.
            let _ =
                self.handles_goaway.set(!FAIL_ON_GOAWAY.iter().any(|name| agent.contains(name)));
            return false;
        }
        let now = Instant::now();
        self.expires_at.is_some_and(|at| now >= at)
            || now >= self.may_close_at && *self.cut_off.borrow()
    }

    /// Waits until an HTTP/2 connection is due for its GOAWAY. A connection that carries only
    /// probes never is, because its client would merely reconnect.
    pub async fn until_goaway(&self) {
        let expires_at = if *self.handles_goaway.wait().await { self.expires_at } else { None };
        let expired = async {
            sleep_until(expires_at?).await;
            Some(())
        };
        let cut_off = async {
            sleep_until(self.may_close_at).await;
            self.cut_off.clone().wait_for(|is_cut_off| *is_cut_off).await.ok().map(drop)
        };
        tokio::select! {
            Some(()) = expired => {}
            Some(()) = cut_off => {}
            else => std::future::pending().await,
        }
    }
}
