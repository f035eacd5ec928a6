//! Who asks for a proxy, and where the person and the purpose stand in its requests: the file that the setting `proxies` names.

use std::{collections::BTreeMap, fs, path::Path};

use http::HeaderName;
use refrain_base::limits;
use refrain_domain::{IdentifierType, Namespace, Principal, PurposeName, Refusal, ServiceName};
use serde::Deserialize;

use super::ConfigError;

/// By the names under which proxies ask.
pub type Rules = BTreeMap<String, Rule>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// Nobody else may ask by this rule.
    pub principal: String,
    pub namespace: Option<String>,
    /// By default the rule's name.
    pub service: Option<String>,
    #[serde(default)]
    pub schema_version: u32,
    pub purpose: Source,
    /// By the types of identifiers.
    pub person: BTreeMap<String, Source>,
    /// Whether a request that names nobody goes on.
    #[serde(default)]
    pub allow_anonymous: bool,
}

/// Where a value stands in a request.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(try_from = "String")]
pub enum Source {
    Fixed(String),
    Header(HeaderName),
    Cookie(String),
    Query(String),
    /// The segment that follows these; `*` stands for any.
    Path(Vec<String>),
    /// Of the JWT in `Authorization`.
    Claim(String),
}

impl TryFrom<String> for Source {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let Some((place, name)) = text.split_once(':') else {
            return Ok(Self::Fixed(text));
        };
        let source = match (place, name.trim()) {
            (_, "") => None,
            ("header", name) => name.parse().ok().map(Self::Header),
            ("cookie", name) => Some(Self::Cookie(name.to_owned())),
            ("query", name) => Some(Self::Query(name.to_owned())),
            ("claim", name) => Some(Self::Claim(name.to_owned())),
            ("path", path) => {
                let before = path.strip_suffix("/{}").filter(|_| path.starts_with('/'));
                // A pattern of another router would match no request, and so name nobody.
                let is_plain = |it: &str| {
                    it == "*"
                        || !(it.is_empty() || it.contains(['{', '}', '<', '%', '?', '*', ':']))
                };
                let before = before.filter(|it| it.split('/').skip(1).all(is_plain));
                before.map(|it| Self::Path(it.split('/').map(str::to_owned).collect()))
            }
            _ => None,
        };
        source.ok_or("expected header:NAME, cookie:NAME, query:NAME, claim:NAME, or a path of plain segments and * that ends with {}, such as path:/*/users/{}")
    }
}

pub fn read(path: &Path) -> Result<Rules, ConfigError> {
    let text = fs::read_to_string(path).map_err(|error| format!("cannot be read: {error}"));
    text.and_then(|it| parse(&it)).map_err(|why| {
        ConfigError::one(
            format!("proxies {}", path.display()),
            why.trim_end(),
            "deploy/proxies/rules.toml is an example",
        )
    })
}

fn parse(text: &str) -> Result<Rules, String> {
    let rules: Rules = toml::from_str(text).map_err(|error| error.to_string())?;
    for (name, rule) in &rules {
        rule.check_names(name)
            .map_err(|why| format!("[{name}]: {why}"))?;
        let fixed = rule
            .person
            .values()
            .any(|it| matches!(it, Source::Fixed(_)));
        if fixed || !(1..=limits::IDENTIFIERS).contains(&rule.person.len()) {
            return Err(format!(
                "[{name}]: `person` has to say where 1 to 16 identifiers stand, such as {{ email = \"header:X-Email\" }}"
            ));
        }
    }
    Ok(rules)
}

impl Rule {
    fn check_names(&self, name: &str) -> Result<(), Refusal> {
        ServiceName::parse(name)?;
        Principal::parse(&self.principal)?;
        self.namespace
            .as_deref()
            .map(Namespace::parse)
            .transpose()?;
        self.service
            .as_deref()
            .map(ServiceName::parse)
            .transpose()?;
        if let Source::Fixed(purpose) = &self.purpose {
            PurposeName::parse(purpose)?;
        }
        self.person
            .keys()
            .try_for_each(|it| IdentifierType::parse(it).map(drop))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_that_would_ask_about_the_wrong_person_is_refused() {
        let of = |person| {
            parse(&format!(
                "[shop]\nprincipal = 'proxy'\npurpose = 'sale'\nperson = {{ {person} }}"
            ))
        };
        assert!(of("account = 'path:/users/{}'").is_ok());
        for (person, says) in [
            ("account = 'X-Account'", "has to say where"),
            ("", "has to say where"),
            ("account = 'heder:X'", "expected header:NAME"),
            ("account = 'path:users/{}'", "expected header:NAME"),
            ("account = 'path:/orgs/{org}/users/{}'", "plain segments"),
            ("account = 'path:/v*/users/{}'", "plain segments"),
            ("E-Mail = 'query:to'", "invalid identifier"),
        ] {
            let said = of(person).unwrap_err();
            assert!(said.contains(says), "{said}");
        }
    }
}
