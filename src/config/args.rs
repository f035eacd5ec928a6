//! Command-line flags of `refrain serve`. There is one flag per setting, and flags take precedence
//! over all other sources.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

/// Flags for starting a node. All are optional. If a flag is omitted, the setting is read from the
/// environment (`REFRAIN_*`), then from the `--config` file, and otherwise uses its default.
///
/// Values are kept as strings, so that an invalid value produces the same error whether it came
/// from a flag, a variable or the file. The field names are the setting names.
#[derive(Debug, Clone, Default, Args, Serialize)]
pub struct ServeArgs {
    /// TOML configuration file. Its keys are the flag names with `_` instead of `-` [env:
    /// `REFRAIN_CONFIG`]
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,

    /// Data directory [default: ./refrain-data]
    #[arg(long, value_name = "DIR")]
    pub data: Option<String>,

    /// Address to listen on for clients (gRPC and HTTP) [default: 127.0.0.1:7400]
    #[arg(long, value_name = "IP:PORT")]
    pub listen: Option<String>,

    /// Address to listen on for other nodes [default: 127.0.0.1:7401]
    #[arg(long, value_name = "IP:PORT")]
    pub peer_listen: Option<String>,

    /// Separate address to listen on for public pages only, such as unsubscribe pages and the
    /// Global Privacy Control declaration. Point your public reverse proxy at this address, not at
    /// --listen [default: none]
    #[arg(long, value_name = "IP:PORT")]
    pub public_listen: Option<String>,

    /// TOML file with the logo, colors, texts, forms and mailer of the preference center, reloaded
    /// when it changes [default: none]
    #[arg(long, value_name = "FILE")]
    pub pages: Option<String>,

    /// TOML file with proxy authorization rules, which specify where to find the identifiers and
    /// the purpose in a proxied request [default: none]
    #[arg(long, value_name = "FILE")]
    pub proxies: Option<String>,

    /// PEM file with the TLS certificate chain for client connections, reloaded when it changes.
    /// Create one with `refrain cert` [default: none; client connections are not encrypted]
    #[arg(long, value_name = "FILE")]
    pub tls_cert: Option<String>,

    /// PEM file with the private key for --tls-cert [default: the --tls-cert file]
    #[arg(long, value_name = "FILE")]
    pub tls_key: Option<String>,

    /// PEM file with the CA certificates used to verify client certificates. Callers can then
    /// authenticate with a certificate instead of an access token [default: none]
    #[arg(long, value_name = "FILE")]
    pub tls_client_ca: Option<String>,

    /// Address that clients use to reach this node [default: the --listen address]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<String>,

    /// Address that other nodes use to reach this node [default: the --peer-listen address]
    #[arg(long, value_name = "HOST:PORT")]
    pub peer_advertise: Option<String>,

    /// Allow unencrypted client connections on non-loopback addresses. If no principals are
    /// configured, also accept every caller without authentication [default: false]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    pub insecure: Option<String>,

    /// Allow unencrypted client connections on non-loopback addresses, but still authenticate every
    /// caller [default: false]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    pub allow_plaintext: Option<String>,

    /// If the data directory is empty, wait for `cluster init` or `cluster add` instead of forming
    /// a single-node cluster [default: false]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    pub join: Option<String>,

    /// Refuse to form a new cluster unless the peer key and the link key differ from the token key;
    /// set by the container image and the systemd unit [default: false]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    pub separate_keys: Option<String>,

    /// File with the cluster's token key (64 hex digits). Alternatively, set `REFRAIN_TOKEN_KEY` to
    /// the key [default: `token.key` in the data directory, generated on first start unless --join
    /// is set]
    #[arg(long, value_name = "FILE")]
    pub token_key_file: Option<String>,

    /// File with the key that nodes use to authenticate each other (64 hex digits). During a
    /// rotation, put the previous key on a second line [default: the token key]
    #[arg(long, value_name = "FILE")]
    pub peer_key_file: Option<String>,

    /// File with up to four keys for unsubscribe links (64 hex digits per line). The first key
    /// signs, and all keys verify. List the token key too, to keep accepting the links that it
    /// signed [default: the token key]
    #[arg(long, value_name = "FILE")]
    pub link_key_file: Option<String>,

    /// File with this node's sealing key (64 hex digits) [default: `sealing.key` in the data
    /// directory, generated on first start]
    #[arg(long, value_name = "FILE")]
    pub sealing_key_file: Option<String>,

    /// Enable gRPC server reflection [default: true if --listen is a loopback address]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    pub reflection: Option<String>,

    /// Log filter in `tracing` syntax, such as `info,refrain=debug` [default: info, with only
    /// warnings from Raft]
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,

    /// Log format: `text` or `json` [default: text]
    #[arg(long, value_name = "FORMAT")]
    pub log_format: Option<String>,

    /// OTLP/gRPC collector to export traces to, such as `http://127.0.0.1:4317` [default: none]
    #[arg(long, value_name = "URL")]
    pub traces: Option<String>,

    /// Fraction of calls to trace, from 0 to 1. Calls that carry a trace context follow the
    /// caller's sampling decision [default: 1]
    #[arg(long, value_name = "FRACTION")]
    pub traces_sampled: Option<String>,

    /// Write a JSON file to this path once the node is listening. The file contains `client`,
    /// `peer`, `node_id` and `pid` [default: none]
    #[arg(long, value_name = "FILE")]
    pub ready_file: Option<String>,

    /// Interval between leader heartbeats, in milliseconds [default: 100]
    #[arg(long, value_name = "MS")]
    pub heartbeat_ms: Option<String>,

    /// Minimum time without a heartbeat before an election starts, in milliseconds [default: 500]
    #[arg(long, value_name = "MS")]
    pub election_timeout_min_ms: Option<String>,

    /// Upper bound of the randomized election timeout, in milliseconds. Applies when the first
    /// election after a leader failure does not produce a leader [default: 1000]
    #[arg(long, value_name = "MS")]
    pub election_timeout_max_ms: Option<String>,

    /// Timeout for calls that set no deadline, in milliseconds [default: 5000]
    #[arg(long, value_name = "MS")]
    pub deadline_default_ms: Option<String>,

    /// Maximum timeout that a call can request, in milliseconds [default: 60000]
    #[arg(long, value_name = "MS")]
    pub deadline_max_ms: Option<String>,

    /// Maximum number of concurrent calls. Further calls are rejected with `RESOURCE_EXHAUSTED`
    /// [default: 4096]
    #[arg(long, value_name = "COUNT")]
    pub max_calls: Option<String>,

    /// Take a snapshot after the log has grown by this many bytes, or by a quarter of the last
    /// snapshot's size, whichever is larger [default: 16777216]
    #[arg(long, value_name = "BYTES")]
    pub snapshot_log_bytes: Option<String>,

    /// Age at which a client connection is closed after its open calls have finished, in
    /// milliseconds. Spreads the clients of a TCP load balancer across the nodes. 0 disables the
    /// limit [default: 600000]
    #[arg(long, value_name = "MS")]
    pub connection_max_age_ms: Option<String>,

    /// Time to keep accepting connections after shutdown begins, in milliseconds. Gives load
    /// balancers time to notice that the node is no longer ready [default: 5000, or 0 if --listen
    /// is a loopback address]
    #[arg(long, value_name = "MS")]
    pub drain_delay_ms: Option<String>,

    /// Maximum duration of a graceful shutdown after the drain delay, in milliseconds [default:
    /// 10000]
    #[arg(long, value_name = "MS")]
    pub drain_timeout_ms: Option<String>,

    /// Maximum duration of an override proposed on this node, in minutes [default: 1440]
    #[arg(long, value_name = "MINUTES")]
    pub override_max_minutes: Option<String>,

    /// Interval between usage reports to the cluster, in milliseconds. Each report contains the
    /// number of checks per service and the number of checks allowed by overrides [default: 60000]
    #[arg(long, value_name = "MS")]
    pub usage_report_ms: Option<String>,

    /// Number of minutes within which the events of an erased person are removed from every node;
    /// 0 starts the removal at once [default: 10080]
    #[arg(long, value_name = "MINUTES")]
    pub erasure_period_minutes: Option<String>,

    /// Number of days for which this node keeps processing reports; 0 keeps none [default: 90]
    #[arg(long, value_name = "DAYS")]
    pub report_retention_days: Option<String>,

    /// Maximum disk space for processing reports, in bytes. The oldest reports are deleted first
    /// [default: 1073741824]
    #[arg(long, value_name = "BYTES")]
    pub report_max_bytes: Option<String>,

    /// Lifetime of the stamps that this node issues, in minutes, from 1 to 15 [default: 15]
    #[arg(long, value_name = "MINUTES")]
    pub stamp_minutes: Option<String>,

    /// Rotation interval of this node's stamp signing key, in days [default: 30]
    #[arg(long, value_name = "DAYS")]
    pub stamp_key_days: Option<String>,

    /// Accept the loss of log entries or evidence that this node cannot recover from other nodes,
    /// and resume with the remaining data. Pass the number shown in the alarm in `cluster status`.
    /// The number is specific to this incident, so the flag has no effect if data is lost again
    /// [default: none]
    #[arg(long, value_name = "NUMBER")]
    #[serde(skip)]
    pub accept_loss: Option<u64>,
}

impl ServeArgs {
    /// Returns the path of the configuration file, from `--config` or `REFRAIN_CONFIG`.
    pub fn file(&self) -> Option<PathBuf> {
        let variable = || std::env::var_os("REFRAIN_CONFIG").filter(|value| !value.is_empty());
        self.config.clone().or_else(|| variable().map(PathBuf::from))
    }
}
