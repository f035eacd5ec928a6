//! Parsing of `[[issuer]]`, the OIDC identity providers whose tokens authenticate callers.

use std::{collections::BTreeMap, slice, sync::Arc};

use refrain_auth::{Audiences, Issuer, OIDC_CALLBACK_PATH, is_endpoint_url, is_issuer_url};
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
            let expected = "list each issuer URL only once, with all its audiences in a list";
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
            report(key, describe_invalid(text.as_deref()), expected);
        }
        accepted
    };
    let expected_url = "expected the issuer's https URL as it appears in the `iss` claim, such as \
        \"https://login.example.org\" (http is allowed only for localhost)";
    let url = text("url", &is_issuer_url, expected_url);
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
    if !table.contains_key("url") {
        report("url", "missing".to_owned(), expected_url);
    }
    let audience = table.get("audience").and_then(audiences);
    if audience.is_none() {
        let problem = if table.contains_key("audience") { "invalid value" } else { "missing" };
        let expected = "expected the value of the `aud` claim in tokens issued for Refrain, or a \
            list of values that starts with the console's client ID";
        report("audience", problem.to_owned(), expected);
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
        report("jwks_url", describe_invalid(Some(jwks_url)), expected);
    }
    valid.then_some(issuer)
}

fn audiences(value: &Value) -> Option<Audiences> {
    let values = value.as_array().map_or(slice::from_ref(value), Vec::as_slice);
    let mut names =
        values.iter().map(|one| scalar_text(one).filter(|name| !name.trim().is_empty()));
    Some(Audiences { client_id: names.next()??, others: names.collect::<Option<_>>()? })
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
