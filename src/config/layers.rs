//! Merging of flags, environment variables and the configuration file, with the origin of each
//! value.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fmt::Display,
    path::Path,
};

use refrain_base::redact;
use toml::{Table, Value};

use super::{Config, args::ServeArgs, error::ConfigError, settings::SettingSpec};

/// Tables that can be set only in the configuration file.
pub(super) const TABLES: [&str; 2] = ["issuer", "principal"];

/// `REFRAIN_*` variables that are not node settings: the configuration path, the token key and the
/// CLI's own variables.
const OTHER_VARIABLES: [&str; 10] = [
    "REFRAIN_CA_FILE",
    "REFRAIN_CERT_FILE",
    "REFRAIN_CONFIG",
    "REFRAIN_CONTEXT",
    "REFRAIN_TOKEN_KEY",
    "REFRAIN_ENDPOINT",
    "REFRAIN_NAMESPACE",
    "REFRAIN_OUTPUT",
    "REFRAIN_TIMEOUT",
    "REFRAIN_TOKEN",
];

const PREFIX: &str = "REFRAIN_";

/// Returns the names of all settings.
pub(super) fn names() -> Vec<&'static str> {
    let mut config = Config::with_data_dir(Path::new(""));
    config.table().iter().map(|spec| spec.name).collect()
}

/// The merged setting values, and the problems found so far.
#[derive(Default)]
pub(super) struct Layers {
    /// The origin and value of each setting that was specified, keyed by name.
    values: BTreeMap<String, (String, Value)>,
    problems: Vec<String>,
}

impl Layers {
    /// Merges `file` (path and contents), the environment and the flags, in increasing order of
    /// precedence.
    pub(super) fn merge(
        args: &ServeArgs,
        environment: &[(OsString, OsString)],
        file: Option<(&Path, &str)>,
    ) -> Result<Self, ConfigError> {
        let mut layers = Self::default();
        let names = names();
        if let Some((path, text)) = file {
            layers.add_file(path, text, &names)?;
        }
        for (variable, value) in environment {
            let Some(variable) = variable.to_str().filter(|name| name.starts_with(PREFIX)) else {
                continue;
            };
            if !OTHER_VARIABLES.contains(&variable) && !is_service_link(variable) {
                layers.add_variable(variable, value, &names);
            }
        }
        let flags = Table::try_from(args).map_err(|error| {
            ConfigError::single(
                "command-line flags",
                error,
                "use a configuration file or environment variables instead",
            )
        })?;
        for (name, value) in flags {
            if let Value::String(..) = value {
                let flag = format!("flag --{}", name.replace('_', "-"));
                layers.values.insert(name, (flag, value));
            }
        }
        Ok(layers)
    }

    fn add_file(&mut self, path: &Path, text: &str, names: &[&str]) -> Result<(), ConfigError> {
        let file = format!("file {}", path.display());
        let entries: Table = toml::from_str(text).map_err(|error| {
            // Report the error's position instead of using its `Display` output. That output quotes
            // the offending line, which may contain a secret.
            let before = error.span().and_then(|span| text.get(..span.start));
            let line = 1 + before.unwrap_or_default().matches('\n').count();
            let problem = format!("invalid TOML on line {line}: {}", error.message().trim_end());
            ConfigError::single(&file, problem, "fix the syntax error")
        })?;
        let known = [names, &TABLES].concat();
        for (name, value) in entries {
            let location = format!("{file}, key {name}");
            if known.contains(&name.as_str()) {
                self.values.insert(name, (location, value));
                continue;
            }
            let expected = if name == "token_key" {
                "do not put secrets in this file: set token_key_file or the environment variable \
                 REFRAIN_TOKEN_KEY"
                    .to_owned()
            } else {
                suggestion(&name, &known, "valid keys are")
            };
            self.report_at(location, "no such setting", expected);
        }
        Ok(())
    }

    fn add_variable(&mut self, variable: &str, value: &OsStr, names: &[&str]) {
        let location = format!("variable {variable}");
        let variables = names.iter().map(|name| format!("{PREFIX}{}", name.to_uppercase()));
        let variables: Vec<String> = variables.collect();
        let Some(index) = variables.iter().position(|candidate| candidate == variable) else {
            let known = variables.iter().map(String::as_str).chain(OTHER_VARIABLES);
            let known: Vec<&str> = known.collect();
            let expected = suggestion(variable, &known, "unset the variable, or use one of");
            return self.report_at(location, "no such setting", expected);
        };
        match value.to_str() {
            // Treat an empty variable as unset, because Compose files and systemd units pass unset
            // variables as empty strings.
            Some("") => {}
            Some(value) => {
                let value = (location, Value::from(value));
                self.values.insert(names[index].to_owned(), value);
            }
            None => self.report_at(location, "not valid UTF-8", "expected UTF-8 text"),
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.values.get(name).map(|(_, value)| value)
    }

    /// Applies the configured value of a setting, if there is one. Reports a problem if the value
    /// is invalid.
    pub(super) fn apply(&mut self, mut spec: SettingSpec<'_>) {
        let name = spec.name;
        let (problem, expected) = match self.get(name) {
            None => return,
            Some(Value::Boolean(_) | Value::Integer(_) | Value::Float(_)) if spec.string_only => {
                ("not a string".to_owned(), format!("{}, as a quoted string", spec.expected))
            }
            Some(value) => {
                let text = scalar_text(value);
                if text.as_deref().is_some_and(|text| (spec.set)(text)) {
                    return;
                }
                (describe_invalid(text.as_deref()), spec.expected)
            }
        };
        self.report(name, problem, expected);
    }

    /// Reports a problem with a setting.
    pub(super) fn report(&mut self, name: &str, problem: impl Display, expected: impl Display) {
        self.report_within(name, "", problem, expected);
    }

    /// Reports a problem inside the table `name`. `path` is appended to the table's location in the
    /// message.
    pub(super) fn report_within(
        &mut self,
        name: &str,
        path: &str,
        problem: impl Display,
        expected: impl Display,
    ) {
        let location = match self.values.get(name) {
            Some((location, _)) => format!("{location}{path}"),
            None => format!("setting {name} (not set, using the default)"),
        };
        self.report_at(location, problem, expected);
    }

    /// Reports a problem at an arbitrary location.
    pub(super) fn report_at(
        &mut self,
        location: impl Display,
        problem: impl Display,
        expected: impl Display,
    ) {
        self.problems.push(format!("{location}: {problem}; {expected}"));
    }

    /// Returns an error if any problem was reported.
    pub(super) fn finish(self) -> Result<(), ConfigError> {
        if self.problems.is_empty() { Ok(()) } else { Err(ConfigError(self.problems)) }
    }
}

/// Returns `true` for the service discovery variables that Kubernetes injects into pods when a
/// Service is named `refrain` or `refrain-peers`. Examples are `REFRAIN_SERVICE_HOST` and
/// `REFRAIN_PORT_7400_TCP_ADDR`.
fn is_service_link(variable: &str) -> bool {
    let rest = &variable[PREFIX.len()..];
    let port = rest.rfind("PORT").map(|index| &rest[index + "PORT".len()..]);
    rest.ends_with("SERVICE_HOST")
        || rest.contains("SERVICE_PORT")
        || port.is_some_and(|after| {
            after.is_empty() || after.contains("_TCP") || after.contains("_UDP")
        })
}

/// Returns a hint for an unknown name: the closest match if there is one, or else `intro` followed
/// by all known names.
pub(super) fn suggestion(name: &str, known: &[&str], intro: &str) -> String {
    match closest_match(name, known) {
        Some(closest) => format!("did you mean `{closest}`?"),
        None => format!("{intro} {}", known.join(", ")),
    }
}

/// Returns the known name closest to `name`, if the two are similar enough that `name` is probably
/// a typo.
pub fn closest_match<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let (distance, closest) =
        known.iter().map(|known| (strsim::damerau_levenshtein(name, known), *known)).min()?;
    (distance <= 1 + name.len() / 5).then_some(closest)
}

/// Converts a TOML scalar to the string that the equivalent flag would take. Returns `None` for a
/// table, array or date.
pub(super) fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Boolean(flag) => Some(flag.to_string()),
        Value::Integer(number) => Some(number.to_string()),
        Value::Float(number) => Some(number.to_string()),
        Value::Datetime(_) | Value::Table(_) | Value::Array(_) => None,
    }
}

/// Describes an invalid value for an error message. The value may be a URL with credentials.
pub(super) fn describe_invalid(text: Option<&str>) -> String {
    text.map_or("unexpected table, list or date".to_owned(), |text| {
        format!("invalid value `{}`", redact::url(text).escape_debug())
    })
}

/// Returns the tables of a TOML array of tables, or `None` for any other value.
pub(super) fn tables(value: &Value) -> Option<Vec<&Table>> {
    let Value::Array(values) = value else {
        return None;
    };
    values.iter().map(Value::as_table).collect()
}
