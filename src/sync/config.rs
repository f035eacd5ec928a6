//! The configuration file of `refrain sync`.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use refrain_base::clock::duration_ms;
use serde::{Deserialize, Deserializer, de::Error as _};

use crate::{postfix::PostfixConfig, postgres::PostgresConfig};

/// Leaves room for the suffixes of table names within the 63 bytes that Postgres allows.
const MAX_NAME_BYTES: usize = 40;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    #[serde(default)]
    pub cluster: ClusterConfig,
    #[serde(default)]
    pub(crate) postgres: BTreeMap<String, PostgresConfig>,
    #[serde(default)]
    pub(crate) postfix: BTreeMap<String, PostfixConfig>,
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

    pub(crate) fn parse(text: &str, directory: &Path) -> Result<Self> {
        // The error's own text quotes the line, which may contain a password.
        let mut config: Self = toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start));
            let line = before.map_or(0, |before| before.matches('\n').count()) + 1;
            anyhow!("line {line}: {}", error.message())
        })?;
        ensure!(
            config.postgres.len() + config.postfix.len() > 0,
            "no connector is configured; add a [postgres.NAME] or [postfix.NAME] section"
        );
        for name in config.postgres.keys().chain(config.postfix.keys()) {
            let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
            ensure!(
                (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed),
                "the connector name `{name}` must have 1 to {MAX_NAME_BYTES} characters from a-z, \
                 0-9 and `_`"
            );
            ensure!(
                !(config.postgres.contains_key(name) && config.postfix.contains_key(name)),
                "two connectors are named `{name}`"
            );
        }
        let cluster = &mut config.cluster;
        let mut paths = vec![
            &mut cluster.token_file,
            &mut cluster.ca_file,
            &mut cluster.cert_file,
        ];
        for (name, postgres) in &mut config.postgres {
            (postgres.validate()).with_context(|| format!("[postgres.{name}]"))?;
            paths.extend(postgres.paths());
        }
        for path in paths.into_iter().flatten() {
            *path = directory.join(&*path);
        }
        for (name, postfix) in &config.postfix {
            (postfix.validate()).with_context(|| format!("[postfix.{name}]"))?;
        }
        Ok(config)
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

pub fn default_namespace() -> String {
    "default".to_owned()
}

pub fn seconds<const SECONDS: u64>() -> Duration {
    Duration::from_secs(SECONDS)
}

/// Parses a duration such as `30s`, `5m` or `1h`.
pub fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(deserializer)?;
    match duration_ms(&text, &["s", "m", "h", "d"]) {
        Some(millis @ 1..=604_800_000) => Ok(Duration::from_millis(millis)),
        _ => Err(D::Error::custom(
            "expected a duration from 1s to 7d, such as \"30s\", \"5m\" or \"1h\"",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSTGRES: &str = "[postgres.shop]\npurpose = 'sale'\ntable = 'customers'\n\
                            columns = { id = 'account' }\n";

    #[test]
    fn invalid_file_is_rejected_without_quoting_a_password() {
        let url = "url = 'postgres://sync:hunter2@db/shop'";
        for (text, expected) in [
            (String::new(), "no connector is configured"),
            (
                format!("{POSTGRES}url = 'postgres://a:hunter2@db"),
                "line 5",
            ),
            (format!("{POSTGRES}url = 'hunter2'"), "`url` is invalid"),
            (format!("{POSTGRES}{url}\nfreshness = '5'"), "a duration"),
            (format!("{POSTGRES}{url}\nfreshnes = '5s'"), "unknown field"),
            (
                "[postfix.mail]\npurpose = 'sale'\nlisten = '0.0.0.0:1'".to_owned(),
                "allow_remote",
            ),
        ] {
            let error = Config::parse(&text, Path::new("")).err().unwrap();
            let error = format!("{error:#}");
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
