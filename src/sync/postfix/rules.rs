//! The configuration of the policy service, including the rules that assign a purpose to a mail.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context as _, Result, ensure};
use refrain_domain::{Namespace, PurposeName};
use serde::Deserialize;

use super::protocol::Request;
use crate::setting::{default_namespace, duration, seconds};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PostfixConfig {
    pub(super) listen: SocketAddr,
    #[serde(default)]
    allow_remote: bool,
    #[serde(default = "default_namespace")]
    pub(super) namespace: String,
    /// The purpose of mail that matches no rule.
    purpose: String,
    #[serde(default)]
    pub(super) region: String,
    #[serde(default)]
    rules: Vec<Rule>,
    #[serde(default)]
    pub(super) gate: bool,
    #[serde(default = "default_max_connections")]
    pub(super) max_connections: usize,
    /// Postfix closes an idle connection after 300 seconds.
    #[serde(default = "seconds::<330>", deserialize_with = "duration")]
    pub(super) idle_timeout: Duration,
}

fn default_max_connections() -> usize {
    256
}

/// A rule matches if all of its conditions do.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    /// An address, `@domain`, or `<>` for bounces.
    sender: Option<String>,
    sasl_username: Option<String>,
    port: Option<u16>,
    purpose: String,
    /// Whether the mail passes without a check, and therefore also during an outage.
    #[serde(default)]
    essential: bool,
}

impl Rule {
    fn matches(&self, request: &Request) -> bool {
        let is_sender = |pattern: &String| match pattern.strip_prefix('@') {
            Some(domain) => (request.sender.rsplit_once('@'))
                .is_some_and(|(_, actual)| actual.eq_ignore_ascii_case(domain)),
            None if pattern == "<>" => request.sender.is_empty(),
            None => request.sender.eq_ignore_ascii_case(pattern),
        };
        self.sender.as_ref().is_none_or(is_sender)
            && (self.sasl_username.as_ref()).is_none_or(|name| *name == request.sasl_username)
            && self
                .port
                .is_none_or(|port| Some(port) == request.server_port)
    }
}

impl PostfixConfig {
    pub fn validate(&self) -> Result<()> {
        ensure!(
            self.listen.ip().is_loopback() || self.allow_remote,
            "the policy protocol has no authentication and reveals opt-outs; listen on a loopback \
             address, or set `allow_remote = true` and restrict the port with a firewall"
        );
        ensure!(
            self.max_connections > 0,
            "`max_connections` must be at least 1"
        );
        Namespace::parse(&self.namespace).context("`namespace`")?;
        for (purpose, _) in self.purposes() {
            PurposeName::parse(purpose).context("`purpose`")?;
        }
        for (number, rule) in (1..).zip(&self.rules) {
            ensure!(
                rule.sender.is_some() || rule.sasl_username.is_some() || rule.port.is_some(),
                "rule {number} needs a `sender`, a `sasl_username` or a `port`"
            );
            ensure!(
                (rule.sender.as_ref()).is_none_or(|sender| sender.contains('@') || sender == "<>"),
                "the `sender` of rule {number} must be an address, `@domain` or `<>`"
            );
        }
        Ok(())
    }

    /// Returns the purpose from the first matching rule, and whether the rule calls it essential.
    pub(super) fn purpose_of(&self, request: &Request) -> (&str, bool) {
        let rule = self.rules.iter().find(|rule| rule.matches(request));
        rule.map_or((&self.purpose, false), |rule| {
            (&rule.purpose, rule.essential)
        })
    }

    pub(super) fn purposes(&self) -> impl Iterator<Item = (&str, bool)> {
        let rules = self
            .rules
            .iter()
            .map(|rule| (&*rule.purpose, rule.essential));
        rules.chain([(&*self.purpose, false)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_rule_whose_conditions_all_match_sets_the_purpose() {
        let config: PostfixConfig = toml::from_str(
            "listen = '127.0.0.1:0'
            purpose = 'other'
            rules = [
                { sender = 'reset@shop.example', sasl_username = 'app', purpose = 'reset' },
                { sender = '@shop.example', purpose = 'shop' },
                { sender = '<>', purpose = 'bounce' },
                { port = 2525, purpose = 'port' },
            ]",
        )
        .unwrap();
        for (sender, login, port, expected) in [
            ("Reset@shop.example", "app", 2525, "reset"),
            ("reset@shop.example", "", 25, "shop"),
            ("news@myshop.example", "app", 25, "other"),
            ("a@shop.example@elsewhere.example", "", 2525, "port"),
            ("", "", 25, "bounce"),
        ] {
            let request = Request {
                sender: sender.to_owned(),
                sasl_username: login.to_owned(),
                server_port: Some(port),
                ..Request::default()
            };
            assert_eq!(config.purpose_of(&request).0, expected, "{sender}");
        }
    }
}
