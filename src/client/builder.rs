//! Client configuration and its defaults.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64},
    },
    time::Duration,
};

use refrain_base::clock::{Clock, Entropy, SystemClock, SystemEntropy};
use refrain_net::{Connector, tls::Trust};
use refrain_proto::v1::IdentifierWarning;

use super::{
    Client, Inner,
    combine::Combiner,
    endpoints::{ConnectOptions, Endpoints},
    error::Error,
    headers::Headers,
    settings::{CallTimeouts, Settings, WAIT_MAX},
    warnings::{self, SeenWarnings},
};

/// Builder for a [`Client`].
///
/// The client connects lazily, on its first call.
#[derive(Clone)]
#[must_use]
pub struct ClientBuilder {
    endpoints: Vec<String>,
    attempt_timeout: Option<Duration>,
    combine_checks: bool,
    headers: Result<Headers, Error>,
    is_namespace_implicit: bool,
    connect_options: ConnectOptions,
    settings: Settings,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        let deadline = Duration::from_secs(5);
        Self {
            endpoints: Vec::new(),
            attempt_timeout: None,
            combine_checks: false,
            headers: Ok(Headers::default()),
            is_namespace_implicit: false,
            connect_options: ConnectOptions {
                connector: Connector::tcp(),
                trust: Trust::default(),
                timeout: Duration::from_secs(1),
                keep_alive: Duration::from_secs(10),
                keep_alive_timeout: Duration::from_secs(10),
            },
            settings: Settings {
                timeouts: CallTimeouts { call: deadline, attempt: deadline },
                import_deadline: Duration::from_secs(60),
                attempts_max: 100,
                initial_connect_timeout: WAIT_MAX,
                backoff_min: Duration::from_millis(20),
                backoff_max: Duration::from_secs(1),
                namespace: String::new(),
                schema_version: 0,
                service: String::new(),
                clock: Arc::new(SystemClock),
                entropy: Arc::new(SystemEntropy),
                on_warning: Arc::new(warnings::log),
            },
        }
    }
}

impl ClientBuilder {
    /// Adds an endpoint.
    ///
    /// The address of a node is `https://host:port`, `http://host:port` or `host:port`. The address
    /// of a gate sidecar can also be `unix:PATH`.
    ///
    /// Add several nodes of the cluster to enable failover. The client uses the first endpoint
    /// until it fails, and then moves to the next.
    pub fn endpoint(mut self, address: impl Into<String>) -> Self {
        self.endpoints.push(address.into());
        self
    }

    /// Adds several endpoints, in order.
    pub fn endpoints<A: Into<String>>(mut self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.endpoints.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// Sets the total time allowed for a call, including retries. Defaults to 5 seconds.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.settings.timeouts.call = deadline;
        self
    }

    /// Sets the total time allowed for importing one batch of up to 1,000 rows, including retries.
    /// Defaults to 60 seconds.
    pub fn import_deadline(mut self, deadline: Duration) -> Self {
        self.settings.import_deadline = deadline;
        self
    }

    /// Sets the timeout of a single attempt, after which the client tries the next endpoint.
    ///
    /// Defaults to the whole deadline if there is one endpoint, half of the deadline if there are
    /// two, and a third if there are three or more.
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.attempt_timeout = Some(timeout);
        self
    }

    /// Sets the maximum number of attempts per call. Defaults to 100, so most calls reach their
    /// deadline first.
    pub fn attempts_max(mut self, attempts: u32) -> Self {
        self.settings.attempts_max = attempts.max(1) as usize;
        self
    }

    /// Sets how long a call keeps retrying before the client's first successful connection to any
    /// endpoint.
    ///
    /// A short value lets interactive applications fail fast when the cluster is unreachable. By
    /// default, a call retries until its deadline.
    pub fn connect_patience(mut self, timeout: Duration) -> Self {
        self.settings.initial_connect_timeout = timeout;
        self
    }

    /// Sets the initial and maximum delay of the exponential backoff between rounds of attempts.
    ///
    /// Random jitter shortens each delay by up to half. Defaults to 20 milliseconds and 1 second.
    pub fn backoff(mut self, initial: Duration, max: Duration) -> Self {
        self.settings.backoff_min = initial.max(Duration::from_millis(1));
        self.settings.backoff_max = max.max(self.settings.backoff_min);
        self
    }

    /// Sends concurrent [`Client::check`] calls, including those of guards and clones, as one
    /// batch. Off by default.
    ///
    /// A lone check is sent at once, and no check waits for a timer or an earlier request. Answers
    /// stay linearizable. Each call keeps its own deadline, cancellation, error and decision ID: a
    /// check that its batch does not decide is repeated alone. Checks that request a stamp, belong
    /// to a sampled trace or exceed 1 KiB are always sent alone. So are all checks for a minute
    /// after a batch exceeds a quota.
    ///
    /// Leave this off for a gate sidecar, which forwards a whole batch to the cluster if it cannot
    /// decide one item.
    pub fn combine_checks(mut self, combine: bool) -> Self {
        self.combine_checks = combine;
        self
    }

    /// Sets the timeout for establishing a connection. Defaults to 1 second.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_options.timeout = timeout;
        self
    }

    /// Sets the interval between HTTP/2 keep-alive pings, and how long to wait for a reply before
    /// closing the connection. Both default to 10 seconds.
    ///
    /// Pings detect idle connections that have broken. Calls detect failures through their
    /// deadlines instead, and watches use heartbeats.
    pub fn keep_alive(mut self, interval: Duration, timeout: Duration) -> Self {
        self.connect_options.keep_alive = interval;
        self.connect_options.keep_alive_timeout = timeout;
        self
    }

    /// Sets the PEM-encoded CA certificates used to verify the nodes' certificates. Defaults to the
    /// system's root certificates.
    pub fn authorities(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.connect_options.trust.authorities = pem.into();
        self
    }

    /// Sets the PEM-encoded client certificate chain and private key for mutual TLS. By default,
    /// the client presents no certificate.
    pub fn certificate(mut self, chain: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Self {
        self.connect_options.trust.identity = Some((chain.into(), key.into()));
        self
    }

    /// Sets the access token that is sent with every call and watch. By default, no token is sent.
    ///
    /// Over `http://`, the token is sent in plaintext and can be intercepted on the network.
    pub fn bearer(mut self, token: impl AsRef<str>) -> Self {
        self.headers = Headers::with_token(token.as_ref());
        self
    }

    /// Reads the access token from a file, and reloads the file every minute.
    ///
    /// Use this for tokens that are rotated, such as Kubernetes service account tokens.
    pub fn bearer_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.headers = Headers::with_token_file(path.into());
        self
    }

    /// Makes calls fail with `NAMESPACE_REQUIRED` if `default` is unused although others are not.
    #[doc(hidden)]
    pub fn implicit_namespace(mut self, is_implicit: bool) -> Self {
        self.is_namespace_implicit = is_implicit;
        self
    }

    /// Sets the namespace for requests that do not specify one. If it is unset, the server uses
    /// `default`.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.settings.namespace = namespace.into();
        self
    }

    /// Sets the schema version of the purpose registry that your application was built for.
    /// Defaults to 0, which means unknown.
    pub fn schema_version(mut self, version: u32) -> Self {
        self.settings.schema_version = version;
        self
    }

    /// Sets the service name for requests that do not specify one. Unset by default.
    pub fn service(mut self, service: impl Into<String>) -> Self {
        self.settings.service = service.into();
        self
    }

    /// Sets the connector that opens the underlying connections, before any TLS handshake. Defaults
    /// to TCP with `TCP_NODELAY`.
    pub fn connector(mut self, connector: Connector) -> Self {
        self.connect_options.connector = connector;
        self
    }

    /// Sets the clock used to generate request IDs and validate stamps. Defaults to the system
    /// clock.
    pub fn clock(mut self, clock: Arc<dyn Clock>) -> Self {
        self.settings.clock = clock;
        self
    }

    /// Sets the source of randomness for request IDs and backoff jitter. Defaults to the operating
    /// system's generator.
    pub fn entropy(mut self, entropy: Arc<dyn Entropy>) -> Self {
        self.settings.entropy = entropy;
        self
    }

    /// Sets the handler for warnings about identifiers, such as a misspelled type. Defaults to
    /// `tracing::warn!` for all but the informational `GROUP_UNCHANGED`.
    ///
    /// The handler runs once for each reason and identifier type. It must not block or call the
    /// client.
    pub fn on_warning(
        mut self,
        handler: impl Fn(&IdentifierWarning) + Send + Sync + 'static,
    ) -> Self {
        self.settings.on_warning = Arc::new(handler);
        self
    }

    /// Builds the client. Must be called from within a Tokio runtime.
    ///
    /// # Errors
    ///
    /// Returns an error if no endpoint was added, or if an address, the access token or a
    /// certificate is invalid.
    pub fn build(self) -> Result<Client, Error> {
        let Self { mut connect_options, mut settings, .. } = self;
        for duration in [
            &mut connect_options.timeout,
            &mut connect_options.keep_alive,
            &mut connect_options.keep_alive_timeout,
            &mut settings.timeouts.call,
            &mut settings.initial_connect_timeout,
            &mut settings.import_deadline,
            &mut settings.backoff_min,
            &mut settings.backoff_max,
        ] {
            *duration = (*duration).min(WAIT_MAX);
        }
        let mut headers = self.headers?;
        headers.is_namespace_implicit = self.is_namespace_implicit;
        let endpoints = Endpoints::new(&self.endpoints, &connect_options, &headers)?;
        let deadline = settings.timeouts.call;
        settings.timeouts.attempt = match self.attempt_timeout {
            Some(timeout) => timeout.min(deadline),
            None => deadline / endpoints.attempts_per_deadline(),
        };
        Ok(Client(Arc::new(Inner {
            endpoints,
            settings,
            latest_write_ms: AtomicU64::new(0),
            has_level_19: AtomicBool::new(false),
            combiner: self.combine_checks.then(Combiner::new),
            permits: super::permit::Permits::default(),
            seen_warnings: SeenWarnings::new(),
            #[cfg(feature = "gate")]
            gate: std::sync::Mutex::default(),
        })))
    }
}
