//! Construction of a [`Config`] from the merged sources, and validation across settings.

use std::{ffi::OsString, path::Path, time::Duration};

use super::{
    Config, Secret, SecretSource, Timing,
    layers::{Layers, scalar_text},
    principals, secret,
};

/// The default drain delay for a node on a non-loopback address. Traffic keeps arriving for a few
/// seconds after shutdown begins, because load balancers poll readiness periodically and Kubernetes
/// updates its proxies asynchronously.
const DRAIN_DELAY: Duration = Duration::from_secs(5);

impl Config {
    /// Reads all settings. Problems are reported to `layers`, and an invalid setting keeps its
    /// default.
    pub(super) fn read(layers: &mut Layers, token_key: Option<OsString>) -> Self {
        let data = layers.get("data").and_then(scalar_text);
        let data = data.unwrap_or_else(|| "refrain-data".to_owned());
        let mut config = Self::with_data_dir(Path::new(&data));
        for spec in config.table() {
            layers.apply(spec);
        }
        if layers.get("reflection").is_none() {
            config.reflection = config.listen.ip().is_loopback();
        }
        if layers.get("drain_delay_ms").is_none() && !config.listen.ip().is_loopback() {
            config.drain_delay = DRAIN_DELAY;
        }
        config.read_token_key(layers, token_key);
        config.principals = principals::read(layers);
        config.check(layers);
        config
    }

    /// Reads the token key from `REFRAIN_TOKEN_KEY`. Reports an error if `token_key_file` is also
    /// set, or if a joining node sets neither.
    fn read_token_key(&mut self, layers: &mut Layers, variable: Option<OsString>) {
        let has_file = layers.get("token_key_file").is_some();
        match variable {
            Some(_) if has_file => layers.report(
                "token_key_file",
                "the environment variable REFRAIN_TOKEN_KEY is also set",
                "set either token_key_file or REFRAIN_TOKEN_KEY, not both",
            ),
            Some(digits) => match digits.to_str().and_then(|text| Secret::parse(text).ok()) {
                Some(secret) => self.token_key = SecretSource::Inline(secret),
                None => layers.report_at(
                    "variable REFRAIN_TOKEN_KEY",
                    format!("invalid key ({} bytes)", digits.len()),
                    secret::EXPECTED,
                ),
            },
            None if self.join && !has_file && !self.data.join("token.key").exists() => layers.report(
                "token_key_file",
                "a joining node needs the token key of the existing cluster",
                "copy `token.key` from a cluster member's data directory and point token_key_file \
                 at the copy, or set REFRAIN_TOKEN_KEY to the key. For a new cluster, create the \
                 key with `openssl rand -hex 32`",
            ),
            None => {}
        }
    }

    fn check(&self, layers: &mut Layers) {
        self.check_listeners(layers);
        self.check_tls(layers);
        let Timing { heartbeat, election_min, election_max } = self.timing;
        if election_min < heartbeat * 3 {
            layers.report(
                "election_timeout_min_ms",
                format!(
                    "{} ms is less than three times the heartbeat interval ({} ms)",
                    election_min.as_millis(),
                    heartbeat.as_millis()
                ),
                "increase election_timeout_min_ms or decrease heartbeat_ms, so that one late \
                 heartbeat does not trigger an election",
            );
        }
        if election_max < election_min + heartbeat {
            layers.report(
                "election_timeout_max_ms",
                format!(
                    "{} ms is less than the sum of election_timeout_min_ms ({} ms) and \
                     heartbeat_ms",
                    election_max.as_millis(),
                    election_min.as_millis()
                ),
                "increase election_timeout_max_ms (typically to twice the minimum) to leave room \
                 for randomized election timeouts",
            );
        }
        let (default, max) = (self.deadlines.default, self.deadlines.max);
        if default > max {
            layers.report(
                "deadline_default_ms",
                format!(
                    "{} ms exceeds deadline_max_ms ({} ms)",
                    default.as_millis(),
                    max.as_millis()
                ),
                "decrease deadline_default_ms or increase deadline_max_ms",
            );
        }
    }

    fn check_listeners(&self, layers: &mut Layers) {
        let for_clients = [("listen", Some(self.listen)), ("public_listen", self.public_listen)];
        for (name, address) in for_clients {
            let Some(address) = address.filter(|address| !address.ip().is_loopback()) else {
                continue;
            };
            if self.tls_cert.is_none() && !self.accepts_plaintext() {
                layers.report(
                    name,
                    format!(
                        "{address} is reachable from other machines and TLS is not configured, so \
                         access tokens and all other traffic would be unencrypted"
                    ),
                    "set tls_cert (`refrain cert` creates a certificate) or listen on 127.0.0.1. \
                     On a trusted network, you can instead set `allow_plaintext`, or `insecure` to \
                     trust every caller too (--insecure, REFRAIN_INSECURE=true)",
                );
            }
        }
        let advertised = [
            ("listen", self.listen, "advertise", &self.advertise),
            ("peer_listen", self.peer_listen, "peer_advertise", &self.peer_advertise),
        ];
        for (name, address, advertise, advertised) in advertised {
            if address.ip().is_unspecified() && advertised.is_none() {
                layers.report(
                    advertise,
                    format!("required because {name} is the wildcard address {address}"),
                    "specify the host and port at which this node can be reached",
                );
            }
        }
        if self.listen == self.peer_listen && self.listen.port() != 0 {
            layers.report(
                "peer_listen",
                format!("{} is already used by the `listen` setting", self.listen),
                "choose a different port",
            );
        }
        let others = [self.listen, self.peer_listen];
        if let Some(public) = self.public_listen.filter(|address| address.port() != 0)
            && others.contains(&public)
        {
            layers.report(
                "public_listen",
                format!("{public} is already used by the `listen` or `peer_listen` setting"),
                "choose a different port",
            );
        }
    }

    fn check_tls(&self, layers: &mut Layers) {
        if self.tls_cert.is_some() {
            return;
        }
        let hint = "also set tls_cert to the path of the server certificate";
        for (name, file) in [("tls_key", &self.tls_key), ("tls_client_ca", &self.tls_client_ca)] {
            if file.is_some() {
                layers.report(name, "tls_cert is missing", hint);
            }
        }
    }
}
