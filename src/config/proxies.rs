//! Proxy authorization rules, which specify where to find the identifiers and the purpose in a
//! proxied request.
//!
//! The rules are loaded from the file specified by the `proxies` setting.

use std::{collections::BTreeMap, fs, path::Path};

use http::HeaderName;
use refrain_base::limits;
use refrain_domain::{IdentifierType, Namespace, Principal, PurposeName, Rejection, ServiceName};
use serde::Deserialize;

use super::ConfigError;

/// Rules keyed by name. A proxy selects a rule by its name.
pub type Rules = BTreeMap<String, Rule>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// The only principal that may use this rule.
    pub principal: String,
    pub namespace: Option<String>,
    /// The service name used in checks. Defaults to the rule's name.
    pub service: Option<String>,
    #[serde(default)]
    pub schema_version: u32,
    pub purpose: Source,
    /// The source of each identifier, keyed by identifier type.
    pub person: BTreeMap<String, Source>,
    /// Whether a request without any identifier is allowed.
    #[serde(default)]
    pub allow_anonymous: bool,
}

/// The part of a request from which a value is taken.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(try_from = "String")]
pub enum Source {
    Fixed(String),
    Header(HeaderName),
    Cookie(String),
    Query(String),
    /// The path segment that follows this path prefix. A `*` in the prefix matches any one segment.
    Path(Vec<String>),
    /// A claim of the JWT in the `Authorization` header.
    Claim(String),
}

impl TryFrom<String> for Source {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let Some((kind, name)) = text.split_once(':') else {
            return Ok(Self::Fixed(text));
        };
        let source = match (kind, name.trim()) {
            (_, "") => None,
            ("header", name) => name.parse().ok().map(Self::Header),
            ("cookie", name) => Some(Self::Cookie(name.to_owned())),
            ("query", name) => Some(Self::Query(name.to_owned())),
            ("claim", name) => Some(Self::Claim(name.to_owned())),
            ("path", path) => {
                let prefix = path.strip_suffix("/{}").filter(|_| path.starts_with('/'));
                // Reject placeholders in the style of other routers, such as `:id` or `<id>`. They
                // would be compared literally and never match, so every request would be treated as
                // anonymous.
                let is_plain = |segment: &str| {
                    segment == "*"
                        || !(segment.is_empty()
                            || segment.contains(['{', '}', '<', '%', '?', '*', ':']))
                };
                let prefix = prefix.filter(|prefix| prefix.split('/').skip(1).all(is_plain));
                prefix.map(|prefix| Self::Path(prefix.split('/').map(str::to_owned).collect()))
            }
            _ => None,
        };
        source.ok_or(
            "expected header:NAME, cookie:NAME, query:NAME, claim:NAME or path:PATTERN; a path \
             pattern consists of literal or * segments and ends with /{}, such as path:/*/users/{}",
        )
    }
}

pub fn read(path: &Path) -> Result<Rules, ConfigError> {
    let text = fs::read_to_string(path).map_err(|error| format!("cannot be read: {error}"));
    text.and_then(|text| parse(&text)).map_err(|error| {
        ConfigError::single(
            format!("proxies file {}", path.display()),
            error.trim_end(),
            "see deploy/proxies/rules.toml for an example",
        )
    })
}

fn parse(text: &str) -> Result<Rules, String> {
    let rules: Rules = toml::from_str(text).map_err(|error| error.to_string())?;
    for (name, rule) in &rules {
        rule.check_names(name).map_err(|error| format!("[{name}]: {error}"))?;
        let fixed = rule.person.values().any(|source| matches!(source, Source::Fixed(_)));
        if fixed || !(1..=limits::MAX_IDENTIFIERS).contains(&rule.person.len()) {
            return Err(format!(
                "[{name}]: `person` must map 1 to 16 identifier types to parts of the request, \
                 such as {{ email = \"header:X-Email\" }}"
            ));
        }
    }
    Ok(rules)
}

impl Rule {
    fn check_names(&self, name: &str) -> Result<(), Rejection> {
        ServiceName::parse(name)?;
        Principal::parse(&self.principal)?;
        self.namespace.as_deref().map(Namespace::parse).transpose()?;
        self.service.as_deref().map(ServiceName::parse).transpose()?;
        if let Source::Fixed(purpose) = &self.purpose {
            PurposeName::parse(purpose)?;
        }
        self.person.keys().try_for_each(|kind| IdentifierType::parse(kind).map(drop))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_with_invalid_identifier_source_is_rejected() {
        let parse_rule = |person| {
            parse(&format!(
                "[shop]\nprincipal = 'proxy'\npurpose = 'sale'\nperson = {{ {person} }}"
            ))
        };
        assert!(parse_rule("account = 'path:/users/{}'").is_ok());
        for (person, expected) in [
            ("account = 'X-Account'", "`person` must map"),
            ("", "`person` must map"),
            ("account = 'heder:X'", "expected header:NAME"),
            ("account = 'path:users/{}'", "expected header:NAME"),
            ("account = 'path:/orgs/{org}/users/{}'", "literal or *"),
            ("account = 'path:/v*/users/{}'", "literal or *"),
            ("E-Mail = 'query:to'", "invalid identifier"),
        ] {
            let message = parse_rule(person).unwrap_err();
            assert!(message.contains(expected), "{message}");
        }
    }
}
