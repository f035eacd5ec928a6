//! The client's endpoints, each with a lazily connected channel, and failover between them.

use std::{
    io,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::Duration,
};

use hyper_util::rt::TokioIo;
use refrain_base::redact;
use refrain_net::{Connector, tls::Trust};
use tokio::time::{Instant, timeout};
use tonic::{
    service::interceptor::InterceptedService,
    transport::{self, Uri},
};

use super::{
    error::{ConnectFailed, Error},
    headers::Headers,
};
use crate::limits::CONNECTION_WINDOW_BYTES;

/// Time without any response after which a canceled attempt counts against its endpoint.
const SILENCE: Duration = Duration::from_millis(50);

/// A gRPC channel that adds the client's headers to every call.
pub(super) type Channel = InterceptedService<transport::Channel, Headers>;

/// A node, or a proxy in front of a node.
pub(super) struct Endpoint {
    /// The address, such as `http://host:port` or `https://host:port`.
    pub(super) uri: String,
    /// The `host:port` form of the address, for matching leader hints.
    authority: String,
    pub(super) channel: Channel,
}

/// The configured endpoints. All calls use the same preferred endpoint, so a failover in one call
/// also applies to later calls.
pub(super) struct Endpoints {
    all: Vec<Endpoint>,
    preferred: AtomicUsize,
    /// Whether a connection to any endpoint has ever succeeded.
    reached: AtomicBool,
    /// The number of attempts that have finished.
    finished: AtomicUsize,
}

/// Fails over if it is dropped while its endpoint is silent. Callers with short timeouts of their
/// own would otherwise never leave a hung node.
pub(super) struct CancelGuard<'a> {
    endpoints: &'a Endpoints,
    index: usize,
    started: Instant,
    finished_before: usize,
}

impl CancelGuard<'_> {
    pub(super) fn finish(self) {
        self.endpoints.finished.fetch_add(1, Ordering::Relaxed);
    }
}

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if self.endpoints.finished.load(Ordering::Relaxed) == self.finished_before
            && self.started.elapsed() >= SILENCE
        {
            self.endpoints.fail_over(self.index, None);
        }
    }
}

/// Transport and keep-alive settings for connections.
#[derive(Clone)]
pub(super) struct ConnectOptions {
    pub(super) connector: Connector,
    /// TLS settings for `https://` endpoints.
    pub(super) trust: Trust,
    pub(super) timeout: Duration,
    pub(super) keep_alive: Duration,
    pub(super) keep_alive_timeout: Duration,
}

impl Endpoints {
    /// Creates a channel for each distinct address, without connecting.
    pub(super) fn new(
        addresses: &[String],
        options: &ConnectOptions,
        headers: &Headers,
    ) -> Result<Self, Error> {
        let mut all: Vec<Endpoint> = Vec::with_capacity(addresses.len());
        for address in addresses {
            let endpoint = Endpoint::new(address, options, headers)?;
            if !all.iter().any(|known| known.uri == endpoint.uri) {
                all.push(endpoint);
            }
        }
        if all.is_empty() {
            return Err(Error::invalid_setting(
                "no endpoint configured: add at least one, such as http://127.0.0.1:7400",
            ));
        }
        Ok(Self {
            all,
            preferred: AtomicUsize::new(0),
            reached: AtomicBool::new(false),
            finished: AtomicUsize::new(0),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns the number of attempts that should fit within a call's deadline: one per endpoint,
    /// up to 3.
    pub(super) fn attempts_per_deadline(&self) -> u32 {
        u32::try_from(self.len().min(3)).unwrap_or(3)
    }

    pub(super) fn first(&self) -> &Endpoint {
        &self.all[0]
    }

    /// Returns the endpoint to use for the next attempt, and its index.
    pub(super) fn preferred(&self) -> (usize, &Endpoint) {
        let index = self.preferred.load(Ordering::Relaxed) % self.all.len();
        (index, &self.all[index])
    }

    /// Starts an attempt on the endpoint at `index`.
    pub(super) fn start_attempt(&self, index: usize) -> CancelGuard<'_> {
        CancelGuard {
            endpoints: self,
            index,
            started: Instant::now(),
            finished_before: self.finished.load(Ordering::Relaxed),
        }
    }

    /// Fails over from the endpoint at `index`. Switches to `leader` if it is a configured
    /// endpoint, and otherwise to the next endpoint.
    ///
    /// Does nothing if another call has already failed over.
    pub(super) fn fail_over(&self, index: usize, leader: Option<&str>) {
        // Follow the leader hint only if it matches a configured endpoint. An address reported by a
        // node may resolve to a different host on the client's network.
        let leader = leader.and_then(|leader| {
            let position = self.all.iter().position(|endpoint| endpoint.authority == leader);
            position.filter(|&target| target != index)
        });
        let target = leader.unwrap_or((index + 1) % self.all.len());
        let _ =
            self.preferred.compare_exchange(index, target, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Records whether an attempt reached an endpoint, and returns whether any attempt ever has.
    pub(super) fn reached(&self, succeeded: bool) -> bool {
        // This runs on every call. Read the flag before writing it, to avoid cache line contention.
        let before = self.reached.load(Ordering::Relaxed);
        if succeeded && !before {
            self.reached.store(true, Ordering::Relaxed);
        }
        before || succeeded
    }

    pub(super) fn uri(&self, index: usize) -> &str {
        &self.all[index].uri
    }

    /// Returns the addresses in configuration order.
    pub(super) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|endpoint| endpoint.uri.as_str())
    }
}

impl Endpoint {
    fn new(address: &str, options: &ConnectOptions, headers: &Headers) -> Result<Self, Error> {
        let address = address.trim().trim_end_matches('/');
        #[cfg(unix)]
        if let Some(path) = address.strip_prefix("unix:") {
            let options =
                ConnectOptions { connector: Connector::unix(path.into()), ..options.clone() };
            return Ok(Self {
                uri: address.to_owned(),
                ..Self::new("localhost:80", &options, headers)?
            });
        }
        let text =
            if address.contains("://") { address.to_owned() } else { format!("http://{address}") };
        let invalid = |reason: &str| {
            let address = redact::url(address);
            Error::invalid_setting(format!(
                "invalid endpoint `{address}`: {reason}; expected http://HOST:PORT or \
                 https://HOST:PORT, such as http://127.0.0.1:7400"
            ))
        };
        let uri: Uri = text.parse().map_err(|_| invalid("not a valid URL"))?;
        let encrypted = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(invalid("the scheme must be http or https")),
        };
        if !matches!(uri.path(), "" | "/") || uri.query().is_some() {
            return Err(invalid("a path or query is not allowed"));
        }
        let host = uri.host().ok_or_else(|| invalid("the host is missing"))?;
        let Some(port) = uri.port_u16().filter(|port| *port > 0) else {
            // `port_u16` returns `None` for both a missing and an invalid port, so inspect the
            // authority to distinguish the two cases.
            let authority = uri.authority().map_or("", |authority| authority.as_str());
            return Err(invalid(match authority.strip_prefix(host) {
                Some(rest) if rest.len() > 1 => "the port must be between 1 and 65535",
                _ => "the port is missing",
            }));
        };
        let authority = format!("{host}:{port}");
        let mut options = options.clone();
        if encrypted {
            let config = options.trust.config("h2").map_err(|reason| {
                Error::invalid_setting(format!("invalid TLS configuration: {reason}"))
            })?;
            options.connector = options.connector.encrypted(config);
        }
        let plain =
            format!("http://{authority}").parse().map_err(|_| invalid("not a valid URL"))?;
        // Drop any user information, because errors quote the address.
        let text = format!("{}://{authority}", if encrypted { "https" } else { "http" });
        let uri = text.parse().map_err(|_| invalid("not a valid URL"))?;
        let channel = connect(plain, uri, authority.clone(), options);
        Ok(Self {
            uri: text,
            authority,
            channel: InterceptedService::new(channel, headers.clone()),
        })
    }
}

/// Creates a channel that connects on first use and reconnects after a failure. Requests use `uri`
/// as their origin.
///
/// `plain` is the same address with an `http` scheme. TLS is handled by our connector, so tonic has
/// no TLS configuration. Tonic would therefore reject an `https` address whenever another crate
/// enables its TLS feature.
fn connect(plain: Uri, uri: Uri, address: String, options: ConnectOptions) -> transport::Channel {
    transport::Endpoint::from(plain)
        .origin(uri)
        // A large window prevents a slow watch consumer from blocking other calls. It also keeps
        // `h2` from closing the connection when a burst of small frames is buffered.
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(options.keep_alive)
        .keep_alive_timeout(options.keep_alive_timeout)
        .keep_alive_while_idle(true)
        .connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let (options, address) = (options.clone(), address.clone());
            async move {
                // Apply the timeout here instead of in tonic, so that a timeout is reported as
                // `ConnectFailed`. That error guarantees that nothing was sent.
                let limit = options.timeout;
                let connected = timeout(limit, options.connector.connect(address)).await;
                let connection = connected.unwrap_or_else(|_| {
                    let message = format!("connection timed out after {} ms", limit.as_millis());
                    Err(io::Error::new(io::ErrorKind::TimedOut, message))
                });
                connection.map(TokioIo::new).map_err(ConnectFailed)
            }
        }))
}
