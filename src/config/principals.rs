//! Reads `[[principal]]`: who may call, what proves it, and the grants of each.

use std::{collections::BTreeMap, fmt::Display, sync::Arc};

use refrain_admission::{
    BadEntry, Claim, Entry, Grant, Issuer, Permission, Permissions, Principals, SignOn, TokenHash,
};
use refrain_base::limits;
use refrain_domain::{Namespace, Principal, PurposeName, ServiceName};
use toml::{Table, Value};

use super::{
    issuers,
    layers::{Layers, shown, suggestion, tables, text_of},
};

const TABLE: &str = "principal";

/// The keys of a principal.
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

/// The keys of a grant.
pub(super) const GRANT_KEYS: [&str; 3] = ["permissions", "namespaces", "purposes"];

const HASH: &str =
    "expected the 64 hex digits of a token's SHA-256: `refrain principal new NAME` makes both";

/// Reads all principals. Invalid ones are noted and left out.
pub(super) fn read(layers: &mut Layers) -> Principals {
    let issuers = issuers::read(layers);
    let mut principals = Principals::default();
    let Some(value) = layers.get(TABLE).cloned() else {
        return principals;
    };
    let Some(tables) = tables(&value) else {
        let expected = "begin each principal with a line `[[principal]]`";
        layers.refuse_within(TABLE, "", "not a list of tables", expected);
        return principals;
    };
    for (at, table) in tables.into_iter().enumerate() {
        let mut reading = Reading::of(layers, at + 1, table);
        let Some(entry) = reading.entry(table, &issuers) else {
            continue;
        };
        if let Err(bad) = principals.add(entry) {
            let expected = match bad {
                BadEntry::TooMany | BadEntry::TooManyGrants | BadEntry::Tokens => {
                    "take some out; a grant can name many namespaces and purposes"
                }
                BadEntry::NameReserved | BadEntry::NameTaken => "give it a name of its own",
                BadEntry::TokenTaken => "give each principal tokens of its own",
                BadEntry::CertificateTaken => "let each name stand for one principal",
                BadEntry::ClaimsTaken => "let the claims of each principal tell it from the others",
            };
            reading.refuse("", bad.to_string(), expected);
        }
    }
    principals
}

/// An error that has been noted.
pub(super) struct Noted;

/// One principal that is being read, and its place.
pub(super) struct Reading<'a> {
    layers: &'a mut Layers,
    place: String,
}

impl<'a> Reading<'a> {
    /// The `number`-th principal of the file, from 1.
    fn of(layers: &'a mut Layers, number: usize, table: &Table) -> Self {
        let named = match table.get("name").and_then(text_of) {
            Some(name) => format!(" (`{}`)", name.escape_debug()),
            None => String::new(),
        };
        let place = format!(" {number}{named}");
        Self { layers, place }
    }

    pub(super) fn refuse(&mut self, within: &str, read: impl Display, expected: impl Display) {
        let path = format!("{}{within}", self.place);
        self.layers.refuse_within(TABLE, &path, read, expected);
    }

    /// The principal, if all of it is valid.
    fn entry(&mut self, table: &Table, issuers: &BTreeMap<String, Arc<Issuer>>) -> Option<Entry> {
        let known = self.known(table, "", &PRINCIPAL_KEYS);
        let name = self.name(table);
        let expected = "expected a list of 1 to 64 names in client certificates, such as [\"mailer.example.org\"]";
        let certificate = self.list(table, "", "certificate", expected, |name| {
            let fits = (1..=limits::CERTIFICATE_NAME_BYTES).contains(&name.len());
            let valid = fits && name.bytes().all(|byte| byte.is_ascii_graphic());
            valid.then(|| name.to_owned())
        });
        let sign_on = self.sign_on(table, issuers);
        let proven_otherwise = ["certificate", "issuer", "claims"];
        let proven_otherwise = proven_otherwise.iter().any(|key| table.contains_key(*key));
        let tokens = self.tokens(table, proven_otherwise);
        let expected = "expected a list of 1 to 64 names as services call themselves, such as [\"mailer\"], or no such key \
                        for all";
        let services = self.list(table, "", "services", expected, |name| {
            let name = ServiceName::parse(name).ok();
            name.filter(|name| !name.is_none())
        });
        let allowance = self.allowance(table);
        let grants = self.grants(table);
        let entry = Entry {
            name: name?,
            tokens: tokens?,
            certificate: certificate.ok()?.unwrap_or_default(),
            sign_on: sign_on.ok()?,
            grants: grants?,
            services: services.ok()?,
            allowance: allowance?,
        };
        known.then_some(entry)
    }

    /// Whether a table has no other keys than these.
    pub(super) fn known(&mut self, table: &Table, within: &str, keys: &[&str]) -> bool {
        let unknown: Vec<&String> = table
            .keys()
            .filter(|key| !keys.contains(&key.as_str()))
            .collect();
        for key in &unknown {
            // The token itself belongs neither into the file nor into the message.
            let expected = if *key == "token" {
                HASH.to_owned()
            } else {
                suggestion(key, keys, "the keys are")
            };
            self.refuse(&format!("{within}, {key}"), "no such setting", expected);
        }
        unknown.is_empty()
    }

    fn name(&mut self, table: &Table) -> Option<Principal> {
        let text = table.get("name").and_then(text_of);
        let name = text.as_deref().and_then(|text| Principal::parse(text).ok());
        if name.is_none() {
            let most = limits::PRINCIPAL_BYTES;
            let expected = format!("expected 1 to {most} visible ASCII characters");
            let read = match &text {
                Some(text) => shown(Some(text)),
                None => "no name".to_owned(),
            };
            self.refuse(", name", read, expected);
        }
        name
    }

    /// The hashes of its tokens; none are needed if something else proves it.
    fn tokens(&mut self, table: &Table, proven_otherwise: bool) -> Option<Vec<TokenHash>> {
        let (key, values) = match (table.get("token_sha256"), table.get("token_sha256s")) {
            (Some(one), None) => ("token_sha256", vec![one.clone()]),
            (None, Some(Value::Array(many))) => ("token_sha256s", many.clone()),
            (None, Some(_)) => {
                let expected =
                    "expected a list, such as [\"<64 hex digits>\", \"<64 hex digits>\"]";
                self.refuse(", token_sha256s", "not a list", expected);
                return None;
            }
            (Some(_), Some(_)) => {
                let read = "token_sha256 and token_sha256s";
                self.refuse("", read, "give all hashes in token_sha256s");
                return None;
            }
            (None, None) if proven_otherwise => return Some(Vec::new()),
            (None, None) => {
                self.refuse(", token_sha256", "no hash of a token", HASH);
                return None;
            }
        };
        let mut hashes = Vec::new();
        for value in &values {
            let Some(hash) = text_of(value).as_deref().and_then(TokenHash::parse) else {
                // It may be a token, which no message repeats.
                self.refuse(&format!(", {key}"), "read what is no SHA-256", HASH);
                return None;
            };
            hashes.push(hash);
        }
        Some(hashes)
    }

    /// What an issuer's tokens have to say of it.
    fn sign_on(
        &mut self,
        table: &Table,
        issuers: &BTreeMap<String, Arc<Issuer>>,
    ) -> Result<Option<SignOn>, Noted> {
        let (issuer, claims) = match (table.get("issuer"), table.get("claims")) {
            (None, None) => return Ok(None),
            (Some(issuer), Some(claims)) => (text_of(issuer), claims.as_table()),
            (Some(_), None) => {
                let expected =
                    "say what its tokens have to claim, such as claims = { sub = \"...\" }";
                self.refuse(
                    ", claims",
                    "not given, so whoever has a token of the issuer would do",
                    expected,
                );
                return Err(Noted);
            }
            (None, Some(_)) => {
                self.refuse(
                    ", issuer",
                    "not given",
                    "say whose tokens claim that: the `url` of an `[[issuer]]`",
                );
                return Err(Noted);
            }
        };
        let Some(issuer) = issuer.as_ref().and_then(|url| issuers.get(url)) else {
            let expected = "expected the `url` of a valid `[[issuer]]`";
            self.refuse(", issuer", shown(issuer.as_deref()), expected);
            return Err(Noted);
        };
        let Some(claims) = claims.filter(|it| (1..=limits::CLAIMS).contains(&it.len())) else {
            let expected = format!(
                "expected 1 to {} claims, such as {{ sub = \"...\" }}",
                limits::CLAIMS
            );
            self.refuse(", claims", "not so many claims", expected);
            return Err(Noted);
        };
        let mut read = BTreeMap::new();
        for (name, value) in claims {
            let claim = match value {
                Value::Boolean(truth) => Some(Claim::Truth(*truth)),
                // Whoever writes a `*` means more than that sign.
                Value::String(text) if !text.trim().is_empty() && !text.contains('*') => {
                    Some(Claim::Text(text.clone()))
                }
                _ => None,
            };
            let Some(claim) = claim else {
                let expected = "expected the whole text that the claim has or lists, without a `*` for others, or true or false";
                let place = format!(", claims, {name}");
                self.refuse(&place, shown(text_of(value).as_deref()), expected);
                return Err(Noted);
            };
            read.insert(name.clone(), claim);
        }
        Ok(Some(SignOn {
            issuer: Arc::clone(issuer),
            claims: read,
        }))
    }

    fn grants(&mut self, table: &Table) -> Option<Vec<Grant>> {
        let Some(value) = table.get("grant") else {
            return Some(Vec::new());
        };
        let Some(tables) = tables(value) else {
            let expected =
                "begin each grant with a line `[[principal.grant]]`, beneath its principal";
            self.refuse(", grant", "not a list of tables", expected);
            return None;
        };
        let mut grants = Some(Vec::new());
        for (at, table) in tables.into_iter().enumerate() {
            let grant = self.grant(table, &format!(", grant {}", at + 1));
            grants = grants.zip(grant).map(|(mut grants, grant)| {
                grants.push(grant);
                grants
            });
        }
        grants
    }

    fn grant(&mut self, table: &Table, within: &str) -> Option<Grant> {
        let known = self.known(table, within, &GRANT_KEYS);
        let names = Permission::ALL.map(Permission::name).join(", ");
        let expected = format!("expected a list of some of {names}");
        let permissions = self.list(table, within, "permissions", &expected, Permission::parse);
        let expected =
            "expected a list of up to 64 namespaces, such as [\"default\"], or no such key for all";
        let namespaces = self.list(table, within, "namespaces", expected, |name| {
            Namespace::parse(name).ok()
        });
        let expected = "expected a list of up to 64 purposes, such as [\"marketing\"], which includes those under them, or \
                        no such key for all";
        let purposes = self.list(table, within, "purposes", expected, |name| {
            PurposeName::parse(name).ok()
        });
        let (permissions, namespaces, purposes) =
            (permissions.ok()?, namespaces.ok()?, purposes.ok()?);
        let Some(permissions) = permissions else {
            let expected = format!("say which: some of {names}");
            self.refuse(within, "no permissions", expected);
            return None;
        };
        let grant = Grant {
            permissions: Permissions::of(&permissions),
            namespaces,
            purposes,
        };
        known.then_some(grant)
    }

    /// Reads a list of 1 to 64 names; `None` if there is no such key.
    fn list<T>(
        &mut self,
        table: &Table,
        within: &str,
        key: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<Vec<T>>, Noted> {
        let Some(value) = table.get(key) else {
            return Ok(None);
        };
        let place = format!("{within}, {key}");
        let values = match value {
            Value::Array(values) if (1..=limits::GRANT_NAMES).contains(&values.len()) => values,
            Value::Array(values) => {
                self.refuse(&place, format!("a list of {}", values.len()), expected);
                return Err(Noted);
            }
            _ => {
                self.refuse(&place, "not a list", expected);
                return Err(Noted);
            }
        };
        let mut read = Vec::new();
        for value in values {
            let text = text_of(value);
            let Some(one) = text.as_deref().and_then(&parse) else {
                self.refuse(&place, shown(text.as_deref()), expected);
                return Err(Noted);
            };
            read.push(one);
        }
        Ok(Some(read))
    }
}
