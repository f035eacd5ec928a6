//! Parsing of `[[principal]]`: names, credentials and grants.

use std::{collections::BTreeMap, fmt::Display, sync::Arc};

use refrain_auth::{
    Claim, Grant, Issuer, OidcIdentity, Permission, Permissions, PrincipalEntry,
    PrincipalEntryError, Principals, TokenHash,
};
use refrain_base::limits;
use refrain_domain::{Namespace, Principal, PurposeName, ServiceName};
use toml::{Table, Value};

use super::{
    issuers,
    layers::{Layers, describe_invalid, scalar_text, suggestion, tables},
};

const TABLE: &str = "principal";

/// The valid keys of a `[[principal]]` table.
pub(super) const PRINCIPAL_KEYS: [&str; 9] = [
    "name",
    "token_sha256",
    "token_sha256s",
    "certificate",
    "issuer",
    "claims",
    "services",
    "limits",
    "grant",
];

/// The valid keys of a `[[principal.grant]]` table.
pub(super) const GRANT_KEYS: [&str; 3] = ["permissions", "namespaces", "purposes"];

const EXPECTED_HASH: &str = "expected the SHA-256 hash of the access token, as 64 hex digits \
    (`refrain principal new NAME` generates a token and its hash)";

/// Parses all principals. Invalid principals are reported to `layers` and skipped.
pub(super) fn read(layers: &mut Layers) -> Principals {
    let issuers = issuers::read(layers);
    let mut principals = Principals::default();
    let Some(value) = layers.get(TABLE).cloned() else {
        return principals;
    };
    let Some(tables) = tables(&value) else {
        let expected = "start each principal with a `[[principal]]` header";
        layers.report_within(TABLE, "", "not a list of tables", expected);
        return principals;
    };
    for (index, table) in tables.into_iter().enumerate() {
        let mut parser = PrincipalParser::new(layers, index + 1, table);
        let Some(entry) = parser.entry(table, &issuers) else {
            continue;
        };
        if let Err(error) = principals.add(entry) {
            let expected = match error {
                PrincipalEntryError::TooManyPrincipals
                | PrincipalEntryError::TooManyGrants
                | PrincipalEntryError::TokenCount => {
                    "add or remove entries to stay within the allowed range (to reduce the number \
                     of grants, list several namespaces or purposes in one grant)"
                }
                PrincipalEntryError::ReservedName | PrincipalEntryError::DuplicateName => {
                    "choose a different name"
                }
                PrincipalEntryError::DuplicateToken => {
                    "list each token only once; principals cannot share a token"
                }
                PrincipalEntryError::DuplicateCertificate => {
                    "list each certificate name only once; principals cannot share a certificate \
                     name"
                }
                PrincipalEntryError::DuplicateClaims => {
                    "give each principal a distinct set of claims"
                }
            };
            parser.report("", error.to_string(), expected);
        }
    }
    principals
}

/// Marker for an error that has already been reported to `Layers`.
pub(super) struct Reported;

/// Parser for one `[[principal]]` table, which tracks the table's location for error messages.
pub(super) struct PrincipalParser<'a> {
    layers: &'a mut Layers,
    location: String,
}

impl<'a> PrincipalParser<'a> {
    /// Creates a parser for the principal at the 1-based position `number` in the file.
    fn new(layers: &'a mut Layers, number: usize, table: &Table) -> Self {
        let named = match table.get("name").and_then(scalar_text) {
            Some(name) => format!(" (`{}`)", name.escape_debug()),
            None => String::new(),
        };
        let location = format!(" {number}{named}");
        Self { layers, location }
    }

    pub(super) fn report(&mut self, within: &str, problem: impl Display, expected: impl Display) {
        let path = format!("{}{within}", self.location);
        self.layers.report_within(TABLE, &path, problem, expected);
    }

    /// Parses the principal. Returns `None` if any part is invalid.
    fn entry(
        &mut self,
        table: &Table,
        issuers: &BTreeMap<String, Arc<Issuer>>,
    ) -> Option<PrincipalEntry> {
        let keys_valid = self.check_keys(table, "", &PRINCIPAL_KEYS);
        let name = self.name(table);
        let expected =
            "expected a list of 1 to 64 client certificate names, such as [\"mailer.example.org\"]";
        let certificate = self.list(table, "", "certificate", expected, |name| {
            let fits = (1..=limits::MAX_CERTIFICATE_NAME_BYTES).contains(&name.len());
            let valid = fits && name.bytes().all(|byte| byte.is_ascii_graphic());
            valid.then(|| name.to_owned())
        });
        let oidc = self.oidc(table, issuers);
        let has_other_credentials = ["certificate", "issuer", "claims"];
        let has_other_credentials =
            has_other_credentials.iter().any(|key| table.contains_key(*key));
        let tokens = self.tokens(table, has_other_credentials);
        let expected = "expected a list of 1 to 64 service names, such as [\"mailer\"]; omit this \
             key to allow any service";
        let services = self.list(table, "", "services", expected, |name| {
            let name = ServiceName::parse(name).ok();
            name.filter(|name| !name.is_none())
        });
        let allowance = self.allowance(table);
        let grants = self.grants(table);
        let entry = PrincipalEntry {
            name: name?,
            tokens: tokens?,
            certificate: certificate.ok()?.unwrap_or_default(),
            oidc: oidc.ok()?,
            grants: grants?,
            services: services.ok()?,
            allowance: allowance?,
        };
        keys_valid.then_some(entry)
    }

    /// Reports every key of `table` that is not in `keys`. Returns `true` if all keys are valid.
    pub(super) fn check_keys(&mut self, table: &Table, within: &str, keys: &[&str]) -> bool {
        let unknown: Vec<&String> =
            table.keys().filter(|key| !keys.contains(&key.as_str())).collect();
        for key in &unknown {
            // A `token` key means that the file contains a plaintext access token, which is not
            // allowed. Suggest storing the hash instead, and do not echo the value.
            let expected = if *key == "token" {
                EXPECTED_HASH.to_owned()
            } else {
                suggestion(key, keys, "valid keys are")
            };
            self.report(&format!("{within}, {key}"), "no such setting", expected);
        }
        unknown.is_empty()
    }

    fn name(&mut self, table: &Table) -> Option<Principal> {
        let text = table.get("name").and_then(scalar_text);
        let name = text.as_deref().and_then(|text| Principal::parse(text).ok());
        if name.is_none() {
            let max = limits::MAX_PRINCIPAL_BYTES;
            let expected = format!("expected 1 to {max} visible ASCII characters");
            let problem = match &text {
                Some(text) => describe_invalid(Some(text)),
                None => "missing".to_owned(),
            };
            self.report(", name", problem, expected);
        }
        name
    }

    /// Parses the access token hashes. They are optional if the principal has other credentials.
    fn tokens(&mut self, table: &Table, has_other_credentials: bool) -> Option<Vec<TokenHash>> {
        let (key, values) = match (table.get("token_sha256"), table.get("token_sha256s")) {
            (Some(one), None) => ("token_sha256", vec![one.clone()]),
            (None, Some(Value::Array(many))) => ("token_sha256s", many.clone()),
            (None, Some(_)) => {
                let expected =
                    "expected a list, such as [\"<64 hex digits>\", \"<64 hex digits>\"]";
                self.report(", token_sha256s", "not a list", expected);
                return None;
            }
            (Some(_), Some(_)) => {
                let problem = "both token_sha256 and token_sha256s are set";
                self.report("", problem, "put all hashes in token_sha256s");
                return None;
            }
            (None, None) if has_other_credentials => return Some(Vec::new()),
            (None, None) => {
                self.report(", token_sha256", "missing", EXPECTED_HASH);
                return None;
            }
        };
        let mut hashes = Vec::new();
        for value in &values {
            let Some(hash) = scalar_text(value).as_deref().and_then(TokenHash::parse) else {
                // Do not echo the invalid value, because the user may have pasted the access token
                // instead of its hash.
                self.report(&format!(", {key}"), "invalid hash", EXPECTED_HASH);
                return None;
            };
            hashes.push(hash);
        }
        Some(hashes)
    }

    /// Parses the `issuer` and `claims` keys, which must be set together.
    fn oidc(
        &mut self,
        table: &Table,
        issuers: &BTreeMap<String, Arc<Issuer>>,
    ) -> Result<Option<OidcIdentity>, Reported> {
        let (issuer, claims) = match (table.get("issuer"), table.get("claims")) {
            (None, None) => return Ok(None),
            (Some(issuer), Some(claims)) => (scalar_text(issuer), claims.as_table()),
            (Some(_), None) => {
                let expected = "list the claims that identify this principal, such as \
                    claims = { sub = \"...\" }";
                self.report(
                    ", claims",
                    "missing (without this key, any token from the issuer would be accepted)",
                    expected,
                );
                return Err(Reported);
            }
            (None, Some(_)) => {
                self.report(
                    ", issuer",
                    "missing",
                    "to use `claims`, set `issuer` to the `url` of an `[[issuer]]` table",
                );
                return Err(Reported);
            }
        };
        let Some(issuer) = issuer.as_ref().and_then(|url| issuers.get(url)) else {
            let expected = "expected the `url` of a valid `[[issuer]]` table";
            self.report(", issuer", describe_invalid(issuer.as_deref()), expected);
            return Err(Reported);
        };
        Ok(Some(OidcIdentity {
            issuer: Arc::clone(issuer),
            claims: self.claims(claims, ", claims")?,
        }))
    }

    fn claims(
        &mut self,
        claims: Option<&Table>,
        location: &str,
    ) -> Result<BTreeMap<String, Claim>, Reported> {
        fn count(claims: &Table) -> usize {
            claims.values().map(|value| value.as_table().map_or(1, count)).sum()
        }
        let Some(claims) =
            claims.filter(|claims| (1..=limits::MAX_CLAIMS).contains(&count(claims)))
        else {
            let expected = format!(
                "expected a table of 1 to {} claims, such as {{ sub = \"...\" }}",
                limits::MAX_CLAIMS
            );
            self.report(
                location,
                "the value is not a table, is empty, or has too many claims",
                expected,
            );
            return Err(Reported);
        };
        let mut parsed = BTreeMap::new();
        for (name, value) in claims {
            let location = format!("{location}, {name}");
            let claim = match value {
                Value::Table(inner) => Some(Claim::Nested(self.claims(Some(inner), &location)?)),
                Value::Boolean(flag) => Some(Claim::Truth(*flag)),
                // Reject `*`, because it looks like a wildcard but would be matched literally.
                Value::String(text) if !text.trim().is_empty() && !text.contains('*') => {
                    Some(Claim::Text(text.clone()))
                }
                _ => None,
            };
            let Some(claim) = claim else {
                let expected = "expected true, false, or a string to match exactly against the \
                    claim (or against any element of an array claim); `*` wildcards are not \
                    supported";
                self.report(&location, describe_invalid(scalar_text(value).as_deref()), expected);
                return Err(Reported);
            };
            parsed.insert(name.clone(), claim);
        }
        Ok(parsed)
    }

    fn grants(&mut self, table: &Table) -> Option<Vec<Grant>> {
        let Some(value) = table.get("grant") else {
            return Some(Vec::new());
        };
        let Some(tables) = tables(value) else {
            let expected =
                "start each grant with a `[[principal.grant]]` header below its principal";
            self.report(", grant", "not a list of tables", expected);
            return None;
        };
        let mut grants = Some(Vec::new());
        for (index, table) in tables.into_iter().enumerate() {
            let grant = self.grant(table, &format!(", grant {}", index + 1));
            grants = grants.zip(grant).map(|(mut grants, grant)| {
                grants.push(grant);
                grants
            });
        }
        grants
    }

    fn grant(&mut self, table: &Table, within: &str) -> Option<Grant> {
        let keys_valid = self.check_keys(table, within, &GRANT_KEYS);
        let names = Permission::ALL.map(Permission::name).join(", ");
        let expected = format!("expected a list with one or more of {names}");
        let permissions = self.list(table, within, "permissions", &expected, Permission::parse);
        let expected = "expected a list of 1 to 64 namespaces, such as [\"default\"]; omit this \
             key to cover all namespaces";
        let namespaces =
            self.list(table, within, "namespaces", expected, |name| Namespace::parse(name).ok());
        let expected = "expected a list of 1 to 64 purposes, such as [\"marketing\"] (each purpose \
            includes its descendants); omit this key to cover all purposes";
        let purposes =
            self.list(table, within, "purposes", expected, |name| PurposeName::parse(name).ok());
        let (permissions, namespaces, purposes) =
            (permissions.ok()?, namespaces.ok()?, purposes.ok()?);
        let Some(permissions) = permissions else {
            let expected = format!("set `permissions` to a list with one or more of {names}");
            self.report(within, "no permissions", expected);
            return None;
        };
        let grant = Grant { permissions: Permissions::of(&permissions), namespaces, purposes };
        keys_valid.then_some(grant)
    }

    /// Parses a list of 1 to 64 names. Returns `None` if the key is absent.
    fn list<T>(
        &mut self,
        table: &Table,
        within: &str,
        key: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<Vec<T>>, Reported> {
        let Some(value) = table.get(key) else {
            return Ok(None);
        };
        let location = format!("{within}, {key}");
        let values = match value {
            Value::Array(values) if (1..=limits::MAX_GRANT_NAMES).contains(&values.len()) => values,
            Value::Array(values) => {
                self.report(&location, format!("the list has {} items", values.len()), expected);
                return Err(Reported);
            }
            _ => {
                self.report(&location, "not a list", expected);
                return Err(Reported);
            }
        };
        let mut parsed = Vec::new();
        for value in values {
            let text = scalar_text(value);
            let Some(item) = text.as_deref().and_then(&parse) else {
                self.report(&location, describe_invalid(text.as_deref()), expected);
                return Err(Reported);
            };
            parsed.push(item);
        }
        Ok(Some(parsed))
    }
}
