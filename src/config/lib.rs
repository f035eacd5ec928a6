//! Node configuration from flags, environment variables, a TOML file and defaults, in that order of
//! precedence.
//!
//! Every error names the source of the invalid value.

#![cfg_attr(test, allow(clippy::too_many_lines))]

mod allowance;
mod args;
mod error;
mod issuers;
mod layers;
pub mod pages;
mod principals;
pub mod proxies;
mod secret;
mod settings;
#[cfg(test)]
mod tests;
mod validation;

use std::{
    ffi::OsString,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

pub use self::{
    args::ServeArgs,
    error::ConfigError,
    layers::closest_match,
    secret::{Secret, SecretSource, read_keys},
    settings::{PRINCIPAL, PROXIED, REJECTED_LINKS, WITHOUT_SERVICES},
};

use refrain_auth::Principals;
use refrain_base::limits;

use self::layers::Layers;

/// The default log filter. It limits openraft to warnings and errors. It also hides openraft's
/// warning for each failed heartbeat, because Refrain already logs once when a peer becomes
/// unreachable.
pub const DEFAULT_FILTER: &str = "info,openraft=warn,openraft::core::heartbeat=error";

/// The validated configuration of a node.
#[derive(Debug, Clone, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// The data directory.
    pub data: PathBuf,
    /// The listen address for clients.
    pub listen: SocketAddr,
    /// The listen address for other nodes.
    pub peer_listen: SocketAddr,
    /// The listen address that serves only the public pages.
    pub public_listen: Option<SocketAddr>,
    /// The configuration file of the preference center.
    pub pages: Option<PathBuf>,
    /// The file with proxy authorization rules.
    pub proxies: Option<PathBuf>,
    /// The PEM certificate chain for client connections. If `None`, those connections are not
    /// encrypted.
    pub tls_cert: Option<PathBuf>,
    /// The private key for `tls_cert`, if it is in a separate file.
    pub tls_key: Option<PathBuf>,
    /// The CAs trusted for client certificates.
    pub tls_client_ca: Option<PathBuf>,
    /// The `host:port` that clients use to reach this node. Defaults to `listen`.
    pub advertise: Option<String>,
    /// The `host:port` that other nodes use to reach this node. Defaults to `peer_listen`.
    pub peer_advertise: Option<String>,
    /// Like `allow_plaintext`, and a node without principals also trusts every caller.
    pub insecure: bool,
    /// Whether unencrypted client connections are allowed on non-loopback addresses.
    pub allow_plaintext: bool,
    /// The principals that may call this node. If empty, its own user and root are trusted.
    pub principals: Principals,
    /// Whether a new node waits to be added to a cluster instead of forming its own.
    pub join: bool,
    /// Whether a new cluster needs a peer key and a link key that differ from the token key.
    pub separate_keys: bool,
    /// The cluster's token key, which must be the same on every node.
    pub token_key: SecretSource,
    /// The file with the keys that nodes use to authenticate each other. If `None`, the token key
    /// is used.
    pub peer_key_file: Option<PathBuf>,
    /// The file with the keys for unsubscribe links. If `None`, the token key is used.
    pub link_key_file: Option<PathBuf>,
    /// This node's sealing key, which is never replicated.
    pub sealing_key: SecretSource,
    /// Whether gRPC server reflection is enabled.
    pub reflection: bool,
    pub log: LogSettings,
    pub traces: TraceSettings,
    /// The file to write once the node is listening.
    pub ready_file: Option<PathBuf>,
    pub timing: Timing,
    pub deadlines: Deadlines,
    /// Maximum number of concurrent calls.
    pub max_calls: usize,
    /// A snapshot is taken after the log has grown by this many bytes, or by a quarter of the last
    /// snapshot's size, whichever is larger.
    pub snapshot_log_bytes: u64,
    /// Number of log entries retained when the log is purged after a snapshot. Only tests change
    /// this, to force snapshot transfers.
    pub log_entries_kept: u64,
    /// Age at which a client connection is closed gracefully, or zero for no limit.
    pub connection_max_age: Duration,
    /// Time to keep accepting connections after shutdown begins, so that load balancers can notice
    /// that the node is no longer ready.
    pub drain_delay: Duration,
    /// Maximum duration of a graceful shutdown after the drain delay.
    pub drain_timeout: Duration,
    /// Maximum duration of an override proposed on this node, in minutes.
    pub override_max_minutes: u32,
    /// Interval between usage reports to the cluster.
    pub usage_report: Duration,
    /// Time within which the events of an erased person are removed.
    pub erasure_period: Duration,
    /// Time for which this node keeps processing reports. Zero disables their storage.
    pub report_retention: Duration,
    /// Maximum disk space for processing reports on this node.
    pub report_max_bytes: u64,
    /// Lifetime of the stamps that this node issues.
    pub stamp_life: Duration,
    /// Rotation interval of this node's stamp signing key, measured with the timestamps in the Raft
    /// log.
    pub stamp_key_life: Duration,
    /// The value of `--accept-loss`, which lets a node resume operation after losing log entries or
    /// wrapping keys. The value identifies the incident. It applies to a single restart, so it can
    /// be set only on the command line.
    pub accept_loss: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSettings {
    /// A valid tracing filter, such as `info,refrain=debug`.
    pub filter: String,
    pub format: LogFormat,
}

#[derive(Debug, Clone, PartialEq)]
pub struct TraceSettings {
    /// The OTLP/gRPC collector, as `http://host:port`. If `None`, tracing is disabled.
    pub collector: Option<String>,
    /// The fraction of calls to trace, from 0 to 1. A caller's sampling decision takes precedence.
    pub sampled: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    /// One JSON object per line.
    Json,
}

/// Raft heartbeat and election timing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Interval between leader heartbeats.
    pub heartbeat: Duration,
    /// Minimum time without a heartbeat before an election. Must be at least three heartbeat
    /// intervals.
    pub election_min: Duration,
    /// Upper bound of the randomized election timeout. The randomized timeout is a fallback, used
    /// only if the first election after a leader failure is unsuccessful.
    pub election_max: Duration,
}

/// Timeouts for calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deadlines {
    /// The timeout for a call that sets no deadline.
    pub default: Duration,
    /// The maximum timeout that a call can request.
    pub max: Duration,
}

impl Config {
    /// Loads the configuration from `args`, the process environment and the configuration file.
    pub fn load(args: &ServeArgs) -> Result<Self, ConfigError> {
        Self::from_layers(args, &std::env::vars_os().collect::<Vec<_>>())
    }

    /// Returns the default configuration with `data` as the data directory.
    pub fn with_data_dir(data: &Path) -> Self {
        Self {
            data: data.to_owned(),
            listen: loopback(7400),
            peer_listen: loopback(7401),
            public_listen: None,
            pages: None,
            proxies: None,
            tls_cert: None,
            tls_key: None,
            tls_client_ca: None,
            advertise: None,
            peer_advertise: None,
            insecure: false,
            allow_plaintext: false,
            principals: Principals::default(),
            join: false,
            separate_keys: false,
            token_key: SecretSource::Generated(data.join("token.key")),
            peer_key_file: None,
            link_key_file: None,
            sealing_key: SecretSource::Generated(data.join("sealing.key")),
            reflection: true,
            log: LogSettings { filter: DEFAULT_FILTER.to_owned(), format: LogFormat::Text },
            traces: TraceSettings { collector: None, sampled: 1.0 },
            ready_file: None,
            timing: Timing {
                heartbeat: Duration::from_millis(100),
                election_min: Duration::from_millis(500),
                election_max: Duration::from_secs(1),
            },
            deadlines: Deadlines { default: Duration::from_secs(5), max: Duration::from_secs(60) },
            max_calls: 4096,
            // A restarting node can replay a log of this size in a few seconds.
            snapshot_log_bytes: 16 << 20,
            log_entries_kept: limits::RETAINED_LOG_ENTRIES,
            connection_max_age: Duration::from_secs(600),
            drain_delay: Duration::ZERO,
            drain_timeout: Duration::from_secs(10),
            override_max_minutes: 24 * 60,
            usage_report: Duration::from_secs(60),
            erasure_period: Duration::from_hours(168),
            report_retention: Duration::from_hours(2160),
            report_max_bytes: 1 << 30,
            stamp_life: Duration::from_secs(limits::MAX_STAMP_SECONDS),
            stamp_key_life: Duration::from_hours(720),
            accept_loss: None,
        }
    }

    pub fn accepts_plaintext(&self) -> bool {
        self.insecure || self.allow_plaintext
    }

    /// Loads the configuration without reading environment variables. Used to compare a
    /// configuration file with the settings of running nodes.
    pub fn load_without_env(args: &ServeArgs) -> Result<Self, ConfigError> {
        Self::from_layers(args, &[])
    }

    /// Validates `text` as the contents of the configuration file at `path`. Skips the rules that
    /// combine several settings, because flags or the environment may supply the others.
    pub fn check_file(path: &Path, text: &str) -> Result<(), ConfigError> {
        let mut layers = Layers::merge(&ServeArgs::default(), &[], Some((path, text)))?;
        for spec in Self::with_data_dir(Path::new("")).table() {
            layers.apply(spec);
        }
        principals::read(&mut layers);
        layers.finish()
    }

    fn from_layers(
        args: &ServeArgs,
        environment: &[(OsString, OsString)],
    ) -> Result<Self, ConfigError> {
        let get = |name: &str| {
            let (_, value) = environment.iter().find(|(key, _)| key == name)?;
            (!value.is_empty()).then(|| value.clone())
        };
        let path = args.config.clone().or_else(|| get("REFRAIN_CONFIG").map(PathBuf::from));
        let text = path.as_deref().map(read_file).transpose()?;
        let file = path.as_deref().zip(text.as_deref());
        let mut layers = Layers::merge(args, environment, file)?;
        let config = Self::read(&mut layers, get("REFRAIN_TOKEN_KEY"));
        layers.finish()?;
        Ok(Self { accept_loss: args.accept_loss, ..config })
    }
}

/// Fuzz target: any configuration file or token key must either be accepted or produce an error
/// message.
#[cfg(any(test, feature = "test-util"))]
pub fn settings(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    let args = ServeArgs::default();
    let file = (Path::new("refrain.toml"), text);
    let result = Layers::merge(&args, &[], Some(file)).and_then(|mut layers| {
        let config = Config::read(&mut layers, Some(text.into()));
        layers.finish().map(|()| config)
    });
    if let Err(error) = result {
        assert!(!error.to_string().is_empty(), "error message is empty");
    }
}

fn read_file(path: &Path) -> Result<String, ConfigError> {
    std::fs::read_to_string(path).map_err(|error| {
        ConfigError::single(
            format!("configuration file {}", path.display()),
            format!("cannot be read: {error}"),
            "set --config or REFRAIN_CONFIG to a readable TOML file",
        )
    })
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}
