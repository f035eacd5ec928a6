//! Reads `[[issuer]]`, whose signed tokens prove who calls, and what these have to say of a principal.

use std::{collections::BTreeMap, sync::Arc};

use refrain_admission::{Claim, Issuer, SIGNED_ON, SignOn, is_issuer};
use refrain_base::limits;
use toml::{Table, Value};

use super::{
    layers::{Layers, shown, suggestion, text_of},
    principals::{Noted, Reading, tables},
};

const TABLE: &str = "issuer";

/// The keys of an issuer.
pub(super) const ISSUER_KEYS: [&str; 6] = [
    "url",
    "audience",
    "ca_file",
    "jwks_url",
    "redirect_url",
    "client_secret_file",
];

/// Reads all issuers, by their URLs. Invalid ones are noted and left out.
pub(super) fn read(layers: &mut Layers) -> BTreeMap<String, Arc<Issuer>> {
    let mut issuers = BTreeMap::new();
    let Some(value) = layers.get(TABLE).cloned() else {
        return issuers;
    };
    let Some(tables) = tables(&value) else {
        let expected = "begin each issuer with a line `[[issuer]]`";
        layers.refuse_within(TABLE, "", "not a list of tables", expected);
        return issuers;
    };
    for (at, table) in tables.into_iter().enumerate() {
        let place = format!(" {}", at + 1);
        let Some(issuer) = issuer(layers, &place, table) else {
            continue;
        };
        let url = issuer.url.clone();
        if issuers.insert(url, Arc::new(issuer)).is_some() {
            let expected = "name each once: its tokens for Refrain have one audience";
            layers.refuse_within(TABLE, &place, "this issuer is given twice", expected);
        }
    }
    issuers
}

fn issuer(layers: &mut Layers, place: &str, table: &Table) -> Option<Issuer> {
    let mut valid = true;
    let mut refuse = |key: &str, read: String, expected: &str| {
        layers.refuse_within(TABLE, &format!("{place}, {key}"), read, expected);
        valid = false;
    };
    for key in table
        .keys()
        .filter(|it| !ISSUER_KEYS.contains(&it.as_str()))
    {
        let expected = suggestion(key, &ISSUER_KEYS, "the keys are");
        refuse(key, "no such setting".to_owned(), &expected);
    }
    // A text that isn't empty and passes, or none if there is no such key.
    let mut text = |key: &str, fits: &dyn Fn(&str) -> bool, expected: &str| {
        let text = text_of(table.get(key)?);
        let fitting = text.clone().filter(|it| !it.trim().is_empty() && fits(it));
        if fitting.is_none() {
            refuse(key, shown(text.as_deref()), expected);
        }
        fitting
    };
    let expected = "expected an https address as the issuer's tokens have it in `iss`, such as \
                    \"https://sign-on.example.org\"; http is for one on this machine";
    let url = text("url", &is_issuer, expected);
    let name_it = "name whom the issuer's tokens for Refrain are for, as in their `aud`";
    let audience = text("audience", &|_| true, name_it);
    let ca_file = text("ca_file", &|_| true, "name a file with certificates in PEM");
    let expected = "expected the https address of its JWK set, or no such key: then its configuration document tells it";
    let jwks_url = text("jwks_url", &is_issuer, expected);
    let back = |url: &str| is_issuer(url) && url.ends_with(SIGNED_ON);
    let expected_back = format!(
        "expected the address under which browsers reach the console, as the issuer knows it, such as \
         \"https://refrain.example.org{SIGNED_ON}\""
    );
    let redirect_url = text("redirect_url", &back, &expected_back);
    let client_secret_file = text(
        "client_secret_file",
        &|_| true,
        "name a file with the secret",
    );
    for (key, given, expected) in [("url", &url, expected), ("audience", &audience, name_it)] {
        if given.is_none() && !table.contains_key(key) {
            refuse(key, "not given".to_owned(), expected);
        }
    }
    let issuer = Issuer {
        url: url?,
        audience: audience?,
        ca_file: ca_file.map(Into::into),
        jwks_url,
        redirect_url,
        client_secret_file: client_secret_file.map(Into::into),
    };
    if let Some(jwks_url) = issuer.jwks_url.as_deref().filter(|it| !issuer.may_ask(it)) {
        let expected = "expected an https address, since the issuer's own is one";
        refuse("jwks_url", shown(Some(jwks_url)), expected);
    }
    valid.then_some(issuer)
}

impl Reading<'_> {
    /// What an issuer's tokens have to say of it.
    pub(super) fn sign_on(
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
}
