//! The configuration file of `refrain sync`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use refrain_base::redact;
use serde::Deserialize;
use toml::de::{DeTable, Deserializer};

use crate::{
    postfix::PostfixConfig,
    postgres::PostgresConfig,
    provider::{
        generic::Generic, interface::Provider, mailchimp::Mailchimp, mailgun::Mailgun,
        postmark::Postmark, sendgrid::SendGrid, ses::Ses, twilio::Twilio,
    },
    two_way::{
        config::{ProviderConfig, Section},
        operator::StateDir,
    },
    webhooks::{HealthConfig, WebhooksConfig},
};

/// Leaves room for the suffixes of table names within the 63 bytes that Postgres allows.
const MAX_NAME_BYTES: usize = 40;

pub struct Config {
    pub cluster: ClusterConfig,
    /// Whether any connector has no `namespace` setting, and so uses `default`.
    pub omits_namespace: bool,
    pub(crate) postgres: BTreeMap<String, PostgresConfig>,
    pub(crate) postfix: BTreeMap<String, PostfixConfig>,
    pub(crate) providers: Vec<(String, ProviderConfig)>,
    pub(crate) webhooks: Option<WebhooksConfig>,
    pub(crate) health: Option<HealthConfig>,
    state_dir: PathBuf,
}

type Sections<P> = BTreeMap<String, Section<P>>;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    cluster: ClusterConfig,
    state_dir: Option<PathBuf>,
    webhooks: Option<WebhooksConfig>,
    health: Option<HealthConfig>,
    postgres: BTreeMap<String, PostgresConfig>,
    postfix: BTreeMap<String, PostfixConfig>,
    ses: Sections<Ses>,
    sendgrid: Sections<SendGrid>,
    mailgun: Sections<Mailgun>,
    postmark: Sections<Postmark>,
    mailchimp: Sections<Mailchimp>,
    twilio: Sections<Twilio>,
    webhook: Sections<Generic>,
}

impl File {
    fn into_config(mut self, directory: &Path, omits_namespace: bool) -> Config {
        fn erase<P: Provider + 'static>(
            kind: &'static str,
            sections: Sections<P>,
            directory: &Path,
        ) -> Vec<(String, ProviderConfig)> {
            let convert = |(name, section)| (name, ProviderConfig::new(kind, section, directory));
            sections.into_iter().map(convert).collect()
        }
        for Section { settings, provider } in self.webhook.values_mut() {
            provider.subject = (settings.namespace.clone(), settings.purpose.clone());
        }
        let providers = [
            erase("ses", self.ses, directory),
            erase("sendgrid", self.sendgrid, directory),
            erase("mailgun", self.mailgun, directory),
            erase("postmark", self.postmark, directory),
            erase("mailchimp", self.mailchimp, directory),
            erase("twilio", self.twilio, directory),
            erase("webhook", self.webhook, directory),
        ];
        Config {
            cluster: self.cluster,
            omits_namespace,
            postgres: self.postgres,
            postfix: self.postfix,
            providers: providers.into_iter().flatten().collect(),
            webhooks: self.webhooks,
            health: self.health,
            state_dir: directory.join(self.state_dir.unwrap_or("refrain-sync-state".into())),
        }
    }
}

/// Returns whether any `[KIND.NAME]` section of a valid file lacks `namespace`.
fn omits_namespace(file: &DeTable<'_>) -> bool {
    file.values()
        .filter_map(|kind| kind.get_ref().as_table())
        .flat_map(DeTable::values)
        .filter_map(|section| section.get_ref().as_table())
        .any(|section| !section.contains_key("namespace"))
}

/// The connection to the cluster. Command-line flags take precedence.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterConfig {
    pub endpoints: Vec<String>,
    pub token_file: Option<PathBuf>,
    pub ca_file: Option<PathBuf>,
    pub cert_file: Option<PathBuf>,
}

impl Config {
    /// Reads and validates a file. Relative paths in it are resolved against its directory.
    pub fn load(path: &Path) -> Result<Self> {
        let text = fs::read_to_string(path);
        let text = text.with_context(|| format!("cannot read {}", path.display()))?;
        let directory = path.parent().unwrap_or(Path::new(""));
        Self::parse(&text, directory).with_context(|| path.display().to_string())
    }

    /// Returns whether any connector works in `namespace`.
    pub fn uses(&self, namespace: &str) -> bool {
        self.postgres.values().any(|one| one.namespace == namespace)
            || self.postfix.values().any(|one| one.namespace == namespace)
            || self.providers.iter().any(|(_, one)| one.settings.namespace == namespace)
    }

    pub(crate) fn parse(text: &str, directory: &Path) -> Result<Self> {
        // The error's own text quotes the line, which may contain a password.
        let invalid = |error: toml::de::Error| {
            let before = error.span().and_then(|span| text.get(..span.start));
            let line = before.map_or(0, |before| before.matches('\n').count()) + 1;
            anyhow!("line {line}: {}", redact::type_error(error.message()))
        };
        let table = DeTable::parse(text).map_err(invalid)?;
        let omits_namespace = omits_namespace(table.get_ref());
        let file = File::deserialize(Deserializer::from(table)).map_err(invalid)?;
        let mut config = file.into_config(directory, omits_namespace);
        config.check_names()?;
        config.check_providers()?;
        let cluster = &mut config.cluster;
        let mut paths = vec![&mut cluster.ca_file];
        let mut secrets = vec![&mut cluster.token_file, &mut cluster.cert_file];
        for (name, postgres) in &mut config.postgres {
            postgres.validate().with_context(|| format!("[postgres.{name}]"))?;
            paths.extend(postgres.paths());
        }
        if let Some(webhooks) = &mut config.webhooks {
            webhooks.validate().context("[webhooks]")?;
            secrets.extend([&mut webhooks.cert_file, &mut webhooks.key_file]);
        }
        for path in paths.into_iter().flatten() {
            *path = directory.join(&*path);
        }
        for path in secrets.into_iter().flatten() {
            // A value that may be the secret itself stays unresolved, so that errors redact it.
            let resolved = directory.join(&*path);
            if resolved.exists() || redact::path(path) == path.to_string_lossy() {
                *path = resolved;
            }
        }
        for (name, postfix) in &config.postfix {
            postfix.validate().with_context(|| format!("[postfix.{name}]"))?;
        }
        Ok(config)
    }

    fn check_names(&self) -> Result<()> {
        let (providers, mut names) = (self.providers.iter(), BTreeSet::new());
        let all = self.postgres.keys().chain(self.postfix.keys());
        for name in all.chain(providers.map(|(name, _)| name)) {
            let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
            ensure!(
                (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed),
                "the connector name `{name}` must have 1 to {MAX_NAME_BYTES} characters from a-z, \
                 0-9 and `_`"
            );
            ensure!(names.insert(name), "two connectors are named `{name}`");
        }
        ensure!(
            !names.is_empty(),
            "no connector is configured; add a section such as [postgres.NAME], [postfix.NAME] or \
             [sendgrid.NAME]"
        );
        Ok(())
    }

    fn check_providers(&self) -> Result<()> {
        let lacks_url = self.webhooks.as_ref().is_some_and(|hooks| hooks.public_url.is_none());
        for (name, provider) in &self.providers {
            let check = || {
                ensure!(
                    provider.kind != "twilio" || !lacks_url,
                    "Twilio signs the webhook's URL; set `public_url` in [webhooks]"
                );
                ensure!(
                    provider.kind != "webhook"
                        || self.webhooks.is_some()
                        || provider.settings.audience.is_some(),
                    "add a [webhooks] section with the address to listen on"
                );
                provider.validate()?;
                self.providers.iter().try_for_each(|(_, other)| provider.check_sibling(other))
            };
            check().with_context(|| format!("[{}.{name}]", provider.kind))?;
        }
        Ok(())
    }

    /// Returns the state directory of a provider connector.
    pub fn state_dir(&self, name: &str) -> Result<StateDir> {
        ensure!(
            self.providers.iter().any(|(other, _)| other == name),
            "no provider connector is named `{name}`"
        );
        Ok(StateDir(self.state_dir.join(name)))
    }

    /// Removes all connectors but one provider connector.
    pub fn select(&mut self, name: &str) -> Result<()> {
        self.state_dir(name)?;
        self.providers.retain(|(other, _)| other == name);
        self.postgres.clear();
        Ok(())
    }

    /// Returns the SQL script that prepares the database of a Postgres connector. The name may be
    /// omitted if there is only one.
    pub fn sql(&self, name: Option<&str>) -> Result<String> {
        let names: Vec<&str> = self.postgres.keys().map(String::as_str).collect();
        ensure!(!names.is_empty(), "there is no [postgres.NAME] section");
        let name = name.or_else(|| (names.len() == 1).then(|| names[0]));
        let found = name.and_then(|name| self.postgres.get_key_value(name));
        let (name, postgres) =
            found.with_context(|| format!("name one of these connectors: {}", names.join(", ")))?;
        postgres.sql(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSTGRES: &str = "[postgres.shop]\npurpose = 'sale'\ntable = 'customers'\n\
                            columns = { id = 'account' }\n";

    const SENDGRID: &str = "[sendgrid.news]\npurpose = 'sale'\napi_key_file = 'key'\n";

    #[test]
    fn invalid_file_is_rejected_without_quoting_a_password() {
        let url = "url = 'postgres://sync:hunter2@db/shop'";
        for (text, expected) in [
            (String::new(), "no connector is configured"),
            (format!("{POSTGRES}url = 'postgres://a:hunter2@db"), "line 5"),
            (format!("{POSTGRES}url = 'hunter2'"), "`url` is invalid"),
            (format!("{POSTGRES}{url}\nfreshness = '5'"), "a duration"),
            (format!("{POSTGRES}{url}\nfreshnes = '5s'"), "unknown field"),
            ("[postfix.mail]\npurpose = 'sale'\nlisten = '0.0.0.0:1'".to_owned(), "allow_remote"),
            (format!("{SENDGRID}api_key = 'hunter2'"), "unknown field `api_key`"),
            (format!("{SENDGRID}audience = 'hunter2'"), "`audience` must be"),
            (format!("{SENDGRID}audience.file = 'a'"), "password resets"),
            (
                format!(
                    "{SENDGRID}group = 7\naudience.file = 'a'\n{}",
                    SENDGRID.replace("news", "other")
                ),
                "another connector writes to `7`",
            ),
        ] {
            let error = Config::parse(&text, Path::new("")).err().unwrap();
            let error = format!("{error:#}");
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
