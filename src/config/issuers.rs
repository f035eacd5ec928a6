//! Parsing of `[[issuer]]`, the OIDC identity providers whose tokens authenticate callers.

use std::{collections::BTreeMap, sync::Arc};

use refrain_auth::{Issuer, OIDC_CALLBACK_PATH, is_endpoint_url, is_issuer_url};
use toml::{Table, Value};

use super::layers::{Layers, describe_invalid, scalar_text, suggestion, tables};

const TABLE: &str = "issuer";

/// The valid keys of an `[[issuer]]` table.
pub(super) const ISSUER_KEYS: [&str; 7] =
    ["url", "audience", "ca_file", "jwks_url", "redirect_url", "client_secret_file", "scopes"];

/// Maximum number of scopes per issuer.
const MAX_SCOPES: usize = 32;

/// Parses all issuers, keyed by URL. Invalid issuers are reported to `layers` and skipped.
pub(super) fn read(layers: &mut Layers) -> BTreeMap<String, Arc<Issuer>> {
    let mut issuers = BTreeMap::new();
    let Some(value) = layers.get(TABLE).cloned() else {
        return issuers;
    };
    let Some(tables) = tables(&value) else {
        let expected = "start each issuer with an `[[issuer]]` header";
        layers.report_within(TABLE, "", "not a list of tables", expected);
        return issuers;
    };
    for (index, table) in tables.into_iter().enumerate() {
        let location = format!(" {}", index + 1);
        let Some(issuer) = issuer(layers, &location, table) else {
            continue;
        };
        let url = issuer.url.clone();
        if issuers.insert(url, Arc::new(issuer)).is_some() {
            let expected = "list each issuer URL only once; an issuer can have only one audience";
            layers.report_within(TABLE, &location, "duplicate issuer", expected);
        }
    }
    issuers
}

fn issuer(layers: &mut Layers, location: &str, table: &Table) -> Option<Issuer> {
    let mut valid = true;
    let mut report = |key: &str, problem: String, expected: &str| {
        layers.report_within(TABLE, &format!("{location}, {key}"), problem, expected);
        valid = false;
    };
    for key in table.keys().filter(|key| !ISSUER_KEYS.contains(&key.as_str())) {
        let expected = suggestion(key, &ISSUER_KEYS, "valid keys are");
        report(key, "no such setting".to_owned(), &expected);
    }
    // Returns the value of `key` if it is present, non-empty and valid. Reports an invalid value.
    let mut text = |key: &str, is_valid: &dyn Fn(&str) -> bool, expected: &str| {
        let text = scalar_text(table.get(key)?);
        let accepted = text.clone().filter(|text| !text.trim().is_empty() && is_valid(text));
        if accepted.is_none() {
            report(key, describe_invalid(text.as_deref().map(without_query)), expected);
        }
        accepted
    };
    let expected_url = "expected the issuer's https URL as it appears in the `iss` claim, such as \
        \"https://login.example.org\" (http is allowed only for localhost)";
    let url = text("url", &is_issuer_url, expected_url);
    let expected_audience = "expected the value of the `aud` claim in access tokens issued for \
        Refrain";
    let audience = text("audience", &|_| true, expected_audience);
    let ca_file =
        text("ca_file", &|_| true, "expected the path of a PEM file with CA certificates");
    let expected =
        "expected the https URL of the issuer's JWK set; omit this key to use OIDC discovery";
    let jwks_url = text("jwks_url", &is_endpoint_url, expected);
    let is_redirect_url = |url: &str| is_issuer_url(url) && url.ends_with(OIDC_CALLBACK_PATH);
    let expected_redirect = format!(
        "expected the console's redirect URL as registered with the issuer, such as \
         \"https://refrain.example.org{OIDC_CALLBACK_PATH}\""
    );
    let redirect_url = text("redirect_url", &is_redirect_url, &expected_redirect);
    let client_secret_file = text(
        "client_secret_file",
        &|_| true,
        "expected the path of a file that contains the client secret",
    );
    for (key, given, expected) in
        [("url", &url, expected_url), ("audience", &audience, expected_audience)]
    {
        if given.is_none() && !table.contains_key(key) {
            report(key, "missing".to_owned(), expected);
        }
    }
    let scopes = table.get("scopes").and_then(scopes);
    if scopes.is_none() && table.contains_key("scopes") {
        let expected = format!(
            "expected a list of at most {MAX_SCOPES} names without spaces, such as [\"email\", \
             \"profile\", \"groups\"]"
        );
        report("scopes", "not a list of scopes".to_owned(), &expected);
    }
    let issuer = Issuer {
        url: url?,
        audience: audience?,
        ca_file: ca_file.map(Into::into),
        jwks_url,
        redirect_url,
        client_secret_file: client_secret_file.map(Into::into),
        scopes,
    };
    if let Some(jwks_url) = issuer.jwks_url.as_deref().filter(|url| !issuer.allows_endpoint(url)) {
        let expected = "expected an https URL, because the issuer's `url` uses https";
        report("jwks_url", describe_invalid(Some(without_query(jwks_url))), expected);
    }
    valid.then_some(issuer)
}

/// Truncates a URL after its `?`, because the query may contain a credential.
fn without_query(url: &str) -> &str {
    url.find('?').map_or(url, |index| &url[..=index])
}

/// Parses a list of scope tokens (RFC 6749, section 3.3).
fn scopes(value: &Value) -> Option<Vec<String>> {
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\');
    let scope = |value: &Value| {
        let scope = value.as_str()?;
        (!scope.is_empty() && scope.bytes().all(is_allowed)).then(|| scope.to_owned())
    };
    let list = value.as_array().filter(|list| list.len() <= MAX_SCOPES)?;
    list.iter().map(scope).collect()
}
