//! The settings table, which defines each setting's name, [`Config`] field and valid values.

use std::{
    fmt::Display,
    net::{Ipv6Addr, SocketAddr},
    ops::RangeInclusive,
    path::PathBuf,
    time::Duration,
};

use refrain_base::limits::{MAX_OVERRIDE_MINUTES, MAX_STAMP_KEY_DAYS, MAX_STAMP_SECONDS};
use refrain_proto::peer::Setting;

use super::{Config, Deadlines, LogFormat, SecretSource, Timing, loopback};

/// The setting name used to report the fingerprint of the configured principals.
pub const PRINCIPAL: &str = "principal";
/// The name of a pseudo-setting that appears only in status reports. Its value lists the principals
/// that have no `services` restriction.
pub const WITHOUT_SERVICES: &str = "principals without services";
/// Maximum number of principals listed under `WITHOUT_SERVICES`.
const MAX_LISTED_PRINCIPALS: usize = 8;

/// The name of a pseudo-setting that appears only in status reports. Its presence means that the
/// node has no principals configured and has therefore rejected a request that came through a
/// proxy.
pub const PROXIED: &str = "calls through a proxy";

/// The name of a pseudo-setting that appears only in status reports. Its value, such as `2 of 90`,
/// counts the rejected requests and all requests for unsubscribe links in the last 24 hours.
pub const REJECTED_LINKS: &str = "rejected unsubscribe links";

/// The definition of one setting, bound to its field in a `Config`.
pub(super) struct SettingSpec<'a> {
    pub(super) name: &'static str,
    /// The current value as text.
    value: String,
    /// Whether the setting normally has a different value on each node, as addresses do.
    per_node: bool,
    /// A description of the valid values, for error messages.
    pub(super) expected: String,
    /// Whether the value must be a TOML string, so that numbers and booleans are rejected.
    pub(super) string_only: bool,
    /// Parses and stores a value. Returns `false` if the value is invalid.
    pub(super) set: Box<dyn FnMut(&str) -> bool + 'a>,
}

impl Config {
    /// Returns all settings that can be set by flag, environment variable or file.
    pub(super) fn table(&mut self) -> Vec<SettingSpec<'_>> {
        let Timing { heartbeat, election_min, election_max } = &mut self.timing;
        let Deadlines { default, max } = &mut self.deadlines;
        let minutes = &mut self.override_max_minutes;
        vec![
            path("data", &mut self.data).per_node(),
            address("listen", &mut self.listen).per_node(),
            address("peer_listen", &mut self.peer_listen).per_node(),
            optional_address("public_listen", &mut self.public_listen).per_node(),
            optional_path("pages", &mut self.pages).per_node(),
            optional_path("proxies", &mut self.proxies).per_node(),
            optional_path("tls_cert", &mut self.tls_cert).per_node(),
            optional_path("tls_key", &mut self.tls_key).per_node(),
            optional_path("tls_client_ca", &mut self.tls_client_ca).per_node(),
            advertised("advertise", &mut self.advertise).per_node(),
            advertised("peer_advertise", &mut self.peer_advertise).per_node(),
            boolean("insecure", &mut self.insecure),
            boolean("allow_plaintext", &mut self.allow_plaintext),
            boolean("join", &mut self.join).per_node(),
            boolean("separate_keys", &mut self.separate_keys).per_node(),
            key_file("token_key_file", &mut self.token_key).per_node(),
            optional_path("peer_key_file", &mut self.peer_key_file).per_node(),
            optional_path("link_key_file", &mut self.link_key_file).per_node(),
            key_file("sealing_key_file", &mut self.sealing_key).per_node(),
            boolean("reflection", &mut self.reflection),
            log_filter("log", &mut self.log.filter),
            log_format("log_format", &mut self.log.format),
            collector("traces", &mut self.traces.collector).per_node(),
            fraction("traces_sampled", &mut self.traces.sampled),
            optional_path("ready_file", &mut self.ready_file).per_node(),
            duration("heartbeat_ms", heartbeat, 10..=10_000),
            duration("election_timeout_min_ms", election_min, 30..=60_000),
            duration("election_timeout_max_ms", election_max, 40..=120_000),
            duration("deadline_default_ms", default, 10..=600_000),
            duration("deadline_max_ms", max, 10..=600_000),
            number("max_calls", &mut self.max_calls, 1..=1 << 20),
            number("snapshot_log_bytes", &mut self.snapshot_log_bytes, 1 << 16..=1 << 36),
            duration("connection_max_age_ms", &mut self.connection_max_age, 0..=86_400_000),
            duration("drain_delay_ms", &mut self.drain_delay, 0..=600_000),
            duration("drain_timeout_ms", &mut self.drain_timeout, 0..=600_000),
            number("override_max_minutes", minutes, 1..=MAX_OVERRIDE_MINUTES.into()),
            duration("usage_report_ms", &mut self.usage_report, 100..=60_000),
            duration("erasure_period_minutes", &mut self.erasure_period, 0..=43_200),
            duration("report_retention_days", &mut self.report_retention, 0..=3_660),
            number("report_max_bytes", &mut self.report_max_bytes, 1 << 22..=1 << 36),
            duration("stamp_minutes", &mut self.stamp_life, 1..=MAX_STAMP_SECONDS / 60),
            duration("stamp_key_days", &mut self.stamp_key_life, 1..=MAX_STAMP_KEY_DAYS),
        ]
    }

    /// Returns the effective settings, for comparison between nodes. The principals are represented
    /// by their fingerprint.
    pub fn effective(&self) -> Vec<Setting> {
        let setting =
            |name: &str, value, per_node| Setting { name: name.to_owned(), value, own: per_node };
        let mut config = self.clone();
        let specs = config.table().into_iter();
        let principals = setting(PRINCIPAL, self.principals.fingerprint(), false);
        let unlisted = self.principals.without_services();
        let mut names: Vec<&str> = unlisted.iter().copied().take(MAX_LISTED_PRINCIPALS).collect();
        names.extend((unlisted.len() > MAX_LISTED_PRINCIPALS).then_some("others"));
        let unlisted =
            (!names.is_empty()).then(|| setting(WITHOUT_SERVICES, names.join(", "), true));
        specs
            .map(|spec| setting(spec.name, spec.value, spec.per_node))
            .chain([principals])
            .chain(unlisted)
            .collect()
    }
}

impl<'a> SettingSpec<'a> {
    fn new<T>(
        name: &'static str,
        field: &'a mut T,
        expected: impl Into<String>,
        show: impl Fn(&T) -> String,
        parse: impl Fn(&str) -> Option<T> + 'a,
    ) -> Self {
        let value = show(field);
        Self {
            name,
            value,
            per_node: false,
            expected: expected.into(),
            string_only: false,
            set: Box::new(move |text| parse(text).map(|value| *field = value).is_some()),
        }
    }

    fn per_node(mut self) -> Self {
        self.per_node = true;
        self
    }

    fn string_only(mut self) -> Self {
        self.string_only = true;
        self
    }
}

fn path<'a>(name: &'static str, field: &'a mut PathBuf) -> SettingSpec<'a> {
    let show = |path: &PathBuf| path.display().to_string();
    SettingSpec::new(name, field, "expected a directory path", show, |text| {
        Some(not_empty(text)?.into())
    })
    .string_only()
}

fn optional_path<'a>(name: &'static str, field: &'a mut Option<PathBuf>) -> SettingSpec<'a> {
    let show = |path: &Option<PathBuf>| {
        let path = path.as_ref();
        path.map_or_else(String::new, |path| path.display().to_string())
    };
    SettingSpec::new(name, field, "expected a file path", show, |text| {
        Some(Some(not_empty(text)?.into()))
    })
    .string_only()
}

fn key_file<'a>(name: &'static str, field: &'a mut SecretSource) -> SettingSpec<'a> {
    let expected = "expected the path of a key file";
    SettingSpec::new(name, field, expected, SecretSource::name, |text| {
        Some(SecretSource::File(not_empty(text)?.into()))
    })
    .string_only()
}

fn not_empty(text: &str) -> Option<&str> {
    (!text.trim().is_empty()).then_some(text)
}

const EXPECTED_BIND_ADDRESS: &str = "expected an IP address and port, such as 127.0.0.1:7400";

fn address<'a>(name: &'static str, field: &'a mut SocketAddr) -> SettingSpec<'a> {
    SettingSpec::new(name, field, EXPECTED_BIND_ADDRESS, SocketAddr::to_string, parse_bind_address)
}

fn optional_address<'a>(name: &'static str, field: &'a mut Option<SocketAddr>) -> SettingSpec<'a> {
    let show = |address: &Option<SocketAddr>| {
        address.map_or_else(String::new, |address| address.to_string())
    };
    SettingSpec::new(name, field, EXPECTED_BIND_ADDRESS, show, |text| {
        parse_bind_address(text).map(Some)
    })
}

/// Parses `IP:PORT` or `localhost:PORT`.
fn parse_bind_address(text: &str) -> Option<SocketAddr> {
    match text.strip_prefix("localhost:") {
        Some(port) => port.parse().ok().map(loopback),
        None => text.parse().ok(),
    }
}

/// Defines an advertised address: any host with a non-zero port.
fn advertised<'a>(name: &'static str, field: &'a mut Option<String>) -> SettingSpec<'a> {
    let expected = "expected a host and port, such as node-1.example.org:7400";
    let show = |host: &Option<String>| host.clone().unwrap_or_default();
    SettingSpec::new(name, field, expected, show, |text| {
        is_host_and_port(text).then(|| Some(text.to_owned()))
    })
}

/// Defines a trace collector URL of the form `http://HOST:PORT`.
fn collector<'a>(name: &'static str, field: &'a mut Option<String>) -> SettingSpec<'a> {
    let expected = "expected the http URL of an OTLP/gRPC collector, such as \
        http://127.0.0.1:4317; TLS is not supported (to reach an https endpoint, forward traces \
        through a local collector)";
    let show = |host: &Option<String>| host.clone().unwrap_or_default();
    SettingSpec::new(name, field, expected, show, |text| {
        let address = text.strip_prefix("http://")?;
        let address = address.strip_suffix('/').unwrap_or(address);
        is_host_and_port(address).then(|| Some(format!("http://{address}")))
    })
    .string_only()
}

fn is_host_and_port(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else {
        return false;
    };
    let in_brackets = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let valid_host = match in_brackets {
        Some(inner) => inner.parse::<Ipv6Addr>().is_ok(),
        None => host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)),
    };
    valid_host && (1..=253).contains(&host.len()) && port.parse::<u16>().is_ok_and(|port| port != 0)
}

fn boolean<'a>(name: &'static str, field: &'a mut bool) -> SettingSpec<'a> {
    let expected = "expected `true` or `false`";
    SettingSpec::new(name, field, expected, bool::to_string, |text| {
        match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Some(true),
            "false" | "no" | "off" | "0" => Some(false),
            _ => None,
        }
    })
}

fn log_filter<'a>(name: &'static str, field: &'a mut String) -> SettingSpec<'a> {
    let expected = "expected a log filter, such as `info` or `warn,refrain=debug`";
    SettingSpec::new(name, field, expected, String::clone, |text| {
        tracing_subscriber::EnvFilter::try_new(text).ok()?;
        not_empty(text).map(str::to_owned)
    })
    .string_only()
}

fn log_format<'a>(name: &'static str, field: &'a mut LogFormat) -> SettingSpec<'a> {
    let show = |format: &LogFormat| match format {
        LogFormat::Text => "text".to_owned(),
        LogFormat::Json => "json".to_owned(),
    };
    SettingSpec::new(name, field, "expected `text` or `json`", show, |text| match text {
        "text" => Some(LogFormat::Text),
        "json" => Some(LogFormat::Json),
        _ => None,
    })
}

fn fraction<'a>(name: &'static str, field: &'a mut f64) -> SettingSpec<'a> {
    let expected = "expected a number from 0 to 1, such as 0.01";
    SettingSpec::new(name, field, expected, f64::to_string, |text| {
        text.parse().ok().filter(|value| (0.0..=1.0).contains(value))
    })
}

fn number<'a, T: TryFrom<u64> + Display>(
    name: &'static str,
    field: &'a mut T,
    range: RangeInclusive<u64>,
) -> SettingSpec<'a> {
    let expected = expected_number(name, &range);
    SettingSpec::new(name, field, expected, T::to_string, move |text| {
        let number = text.parse().ok().filter(|number| range.contains(number))?;
        T::try_from(number).ok()
    })
}

fn duration<'a>(
    name: &'static str,
    field: &'a mut Duration,
    range: RangeInclusive<u64>,
) -> SettingSpec<'a> {
    let unit = match unit(name) {
        "minutes" => Duration::from_secs(60),
        "days" => Duration::from_hours(24),
        _ => Duration::from_millis(1),
    };
    let show = |value: &Duration| (value.as_millis() / unit.as_millis()).to_string();
    let expected = expected_number(name, &range);
    SettingSpec::new(name, field, expected, show, move |text| {
        let number = text.parse().ok().filter(|number| range.contains(number))?;
        Some(unit * u32::try_from(number).ok()?)
    })
}

fn expected_number(name: &str, range: &RangeInclusive<u64>) -> String {
    let unit = match unit(name) {
        "ms" => " of milliseconds".to_owned(),
        "calls" => String::new(),
        unit => format!(" of {unit}"),
    };
    let (min, max) = (range.start(), range.end());
    format!("expected a whole number{unit} from {min} to {max}")
}

/// Returns the last word of a setting's name, which is its unit.
fn unit(name: &str) -> &str {
    name.rsplit('_').next().unwrap_or_default()
}
