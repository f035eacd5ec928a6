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
    pub(crate) namespace: String,
    /// The purpose of mail that matches no rule.
    purpose: String,
    #[serde(default)]
    pub(super) region: String,
    #[serde(default)]
    rules: Vec<Rule>,
    /// The characters that can start an address extension.
    #[serde(default = "default_recipient_delimiter")]
    recipient_delimiter: String,
    #[serde(default)]
    pub(super) gate: bool,
    #[serde(default = "default_max_connections")]
    pub(super) max_connections: usize,
    /// Postfix closes an idle connection after 300 seconds.
    #[serde(default = "seconds::<330>", deserialize_with = "duration")]
    pub(super) idle_timeout: Duration,
}

fn default_recipient_delimiter() -> String {
    "+".to_owned()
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

/// A purpose that a mail may have.
pub(super) struct Candidate<'a> {
    pub purpose: &'a str,
    pub is_essential: bool,
    /// Whether none of the rule's conditions could be evaluated.
    pub is_guess: bool,
}

impl Rule {
    fn matches_sender(&self, sender: &str) -> bool {
        self.sender.as_ref().is_none_or(|pattern| match pattern.strip_prefix('@') {
            Some(domain) => sender
                .rsplit_once('@')
                .is_some_and(|(_, actual)| actual.eq_ignore_ascii_case(domain)),
            None if pattern == "<>" => sender.is_empty(),
            None => sender.eq_ignore_ascii_case(pattern),
        })
    }

    fn matches_client(&self, request: &Request) -> bool {
        self.sasl_username.as_ref().is_none_or(|name| *name == request.sasl_username)
            && self.port.is_none_or(|port| Some(port) == request.server_port)
    }
}

impl PostfixConfig {
    pub fn validate(&self) -> Result<()> {
        ensure!(
            self.listen.ip().is_loopback() || self.allow_remote,
            "the policy protocol has no authentication and reveals opt-outs; listen on a loopback \
             address, or set `allow_remote = true` and restrict the port with a firewall"
        );
        ensure!(self.max_connections > 0, "`max_connections` must be at least 1");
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

    /// Returns the purpose from the first matching rule. For reinjected mail, it is preceded by the
    /// purposes of earlier rules that may have matched the original login or port.
    pub(super) fn candidates(&self, request: &Request) -> Vec<Candidate<'_>> {
        let base = self.base_address(&request.sender);
        let sender = base.as_ref().unwrap_or(&request.sender);
        let mut candidates = Vec::new();
        for rule in self.rules.iter().filter(|rule| rule.matches_sender(sender)) {
            let is_match = rule.matches_client(request);
            if is_match || request.is_reinjected {
                candidates.push(Candidate {
                    purpose: &rule.purpose,
                    is_essential: rule.essential,
                    is_guess: !is_match && rule.sender.is_none(),
                });
            }
            if is_match {
                return candidates;
            }
        }
        candidates.push(Candidate { purpose: &self.purpose, is_essential: false, is_guess: false });
        candidates
    }

    /// Removes the address extension. Returns `None` if there is none, or if a rule names the full
    /// address, which takes precedence as it does in Postfix's tables.
    fn base_address(&self, sender: &str) -> Option<String> {
        let (local, domain) = sender.rsplit_once('@')?;
        let (user, _) = local.split_once(|c: char| self.recipient_delimiter.contains(c))?;
        let mut patterns = self.rules.iter().filter_map(|rule| rule.sender.as_ref());
        let is_named = patterns.any(|pattern| pattern.eq_ignore_ascii_case(sender));
        (!user.is_empty() && !is_named).then(|| format!("{user}@{domain}"))
    }

    pub(super) fn purposes(&self) -> impl Iterator<Item = (&str, bool)> {
        let rules = self.rules.iter().map(|rule| (&*rule.purpose, rule.essential));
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
            assert_eq!(purposes(&config, &request), [expected], "{sender}");
        }
    }

    fn purposes<'a>(config: &'a PostfixConfig, request: &Request) -> Vec<&'a str> {
        let candidates = config.candidates(request).into_iter();
        candidates.map(|candidate| candidate.purpose).collect()
    }

    #[test]
    fn sender_matches_with_and_without_extension() {
        for (setting, sender, expected) in [
            ("", "shop@a.example", "base"),
            ("", "Shop+1+2@a.example", "base"),
            ("", "shop+Reset@a.example", "full"),
            ("", "shop+reset2@a.example", "base"),
            ("", "shop-1@a.example", "other"),
            ("", "shop+1@b.example", "other"),
            ("recipient_delimiter = '+-'", "shop-1+2@a.example", "base"),
            ("recipient_delimiter = ''", "shop+1@a.example", "other"),
        ] {
            let config = format!(
                "listen = '127.0.0.1:0'
                purpose = 'other'
                {setting}
                rules = [
                    {{ sender = 'shop@a.example', purpose = 'base' }},
                    {{ sender = 'shop+reset@a.example', purpose = 'full' }},
                ]"
            );
            let config: PostfixConfig = toml::from_str(&config).unwrap();
            let request = Request { sender: sender.to_owned(), ..Request::default() };
            assert_eq!(purposes(&config, &request), [expected], "{sender}");
        }
    }

    #[test]
    fn reinjected_mail_may_match_any_login_or_port() {
        let config: PostfixConfig = toml::from_str(
            "listen = '127.0.0.1:0'
            purpose = 'other'
            rules = [
                { sender = 'reset@a.example', sasl_username = 'app', purpose = 'reset' },
                { sender = '@a.example', purpose = 'shop' },
                { port = 2525, purpose = 'port' },
            ]",
        )
        .unwrap();
        for (sender, expected) in [
            ("reset@a.example", vec!["reset", "shop"]),
            ("news@a.example", vec!["shop"]),
            ("news@b.example", vec!["port", "other"]),
        ] {
            let request =
                Request { sender: sender.to_owned(), is_reinjected: true, ..Request::default() };
            assert_eq!(purposes(&config, &request), expected, "{sender}");
        }
    }
}
