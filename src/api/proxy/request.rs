//! Field extraction from a proxied request, covering every location that common backend frameworks
//! read.

use axum::http::{HeaderMap, HeaderName, header};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use refrain_config::proxies::Source;
use serde_json::Value;

use super::{
    ProxyDenial, UNCLEAR,
    readings::{Readings, Syntax},
};

pub struct ProxiedRequest<'a> {
    pub headers: &'a HeaderMap,
    /// The raw path and query, not percent-decoded.
    pub target: &'a str,
}

impl ProxiedRequest<'_> {
    /// Returns every value that a backend might read from `source`, since backends parse requests
    /// differently. Fails if the values conflict or there are too many.
    pub fn readings(&self, source: &Source) -> Result<Readings, ProxyDenial> {
        let mut readings = Readings::default();
        match source {
            Source::Fixed(value) => readings.standard = Some(value.clone()),
            Source::Header(name) => {
                // Split at commas, because proxies use them to join repeated headers.
                readings.add_standard(Syntax::Header, &self.parts(name, ','))?;
                for (other, value) in self.headers {
                    if is_alias(other.as_str(), name.as_str()) {
                        for part in String::from_utf8_lossy(value.as_bytes()).split(',') {
                            readings.add_value(Syntax::Header, part.trim())?;
                        }
                    }
                }
            }
            Source::Cookie(name) => {
                let pairs = self.parts(&header::COOKIE, ';');
                let pairs = pairs.iter().map(String::as_str);
                add_pairs(&mut readings, Syntax::Cookie, pairs, name)?;
            }
            Source::Query(name) => {
                let pairs = self.path_and_query()?.1.split('&');
                add_pairs(&mut readings, Syntax::Query, pairs, name)?;
            }
            Source::Path(prefix) => {
                let mut segments = segments(self.path_and_query()?.0)?;
                let standard = segment_after(&segments, prefix).map(str::to_owned);
                readings.add_standard(Syntax::Path, standard.as_slice())?;
                // Ignore `index.php` segments, because PHP frameworks also serve every route with
                // that prefix.
                segments.retain(|segment| Syntax::Path.decode(segment) != "index.php");
                if let Some(segment) = segment_after(&segments, prefix) {
                    readings.add_value(Syntax::Path, segment)?;
                }
            }
            Source::Claim(name) => {
                let tokens = self.parts(&header::AUTHORIZATION, ',');
                let claims = tokens.iter().map(|token| claim(token, name));
                let claims: Vec<_> = claims.collect::<Option<_>>().ok_or(UNCLEAR)?;
                readings.add_standard(Syntax::Literal, &claims)?;
                // The token may also be in the `access_token` query parameter (RFC 6750, section
                // 2.3), which Envoy's JWT filter accepts by default.
                let query = self.target.split_once('?').unwrap_or_default().1;
                for (key, token) in query.split(['&', ';']).map(key_and_value) {
                    if is_alias(&Syntax::Query.decode(key), "access_token")
                        && let Some(claim) = claim(&Syntax::Query.decode(token), name)
                    {
                        readings.add_value(Syntax::Literal, &claim)?;
                    }
                }
            }
        }
        Ok(readings)
    }

    fn parts(&self, name: &HeaderName, separator: char) -> Vec<String> {
        let mut parts = Vec::new();
        for (other, value) in self.headers {
            if names_match(other.as_str(), name.as_str()) {
                let value = String::from_utf8_lossy(value.as_bytes());
                parts.extend(value.split(separator).map(|part| part.trim().to_owned()));
            }
        }
        parts
    }

    fn path_and_query(&self) -> Result<(&str, &str), ProxyDenial> {
        if !self.target.starts_with('/') {
            return Err(ProxyDenial::new(
                "URI_MISSING",
                "the proxy must send the original path and query in `X-Forwarded-Uri`",
            ));
        }
        if self.target.contains('#') {
            return Err(UNCLEAR);
        }
        Ok(self.target.split_once('?').unwrap_or((self.target, "")))
    }
}

/// Adds the candidate values for `name` from the `key=value` pairs of a query string or cookie
/// header.
fn add_pairs<'a>(
    readings: &mut Readings,
    syntax: Syntax,
    pairs: impl Iterator<Item = &'a str>,
    name: &str,
) -> Result<(), ProxyDenial> {
    let is_cookie = syntax == Syntax::Cookie;
    // Some parsers, but not all, also split pairs at these characters.
    let separators: &[char] = if is_cookie { &[',', ' ', '\t'] } else { &[';'] };
    let value_of = |pair: &'a str| {
        let (key, value) = key_and_value(pair);
        is_alias(&syntax.decode(key), name).then_some(value)
    };
    let mut standard = Vec::new();
    for pair in pairs {
        let (key, value) = key_and_value(pair);
        let is_standard = if is_cookie {
            pair.contains('=') && names_match(key.trim(), name)
        } else {
            names_match(&syntax.decode(key), name)
        };
        if is_standard {
            standard.push(value.to_owned());
        }
        let mut pieces = pair.split(separators);
        if let Some(truncated) = pieces.next().and_then(value_of) {
            readings.add_variants(syntax, truncated)?;
        }
        for value in pieces.chain([pair]).filter_map(value_of) {
            readings.add_value(syntax, value)?;
        }
    }
    readings.add_standard(syntax, &standard)
}

fn key_and_value(pair: &str) -> (&str, &str) {
    pair.split_once('=').unwrap_or((pair, ""))
}

/// Compares two names, ignoring case and the difference between `_` and `-`.
fn names_match(left: &str, right: &str) -> bool {
    let fold = |byte: u8| match byte {
        b'_' => b'-',
        _ => byte.to_ascii_lowercase(),
    };
    left.bytes().map(fold).eq(right.bytes().map(fold))
}

/// Returns whether any common backend would treat the parameter `key` as the field `name`.
///
/// Rails, PHP, Express and Spring treat `name[]`, `name[key]` or `name.0` as items of `name`. PHP
/// also replaces dots, spaces and an unmatched `[` with `_`, and truncates a key at the first NUL
/// byte.
fn is_alias(key: &str, name: &str) -> bool {
    fn significant(text: &str) -> impl Iterator<Item = u8> {
        let text = text.trim_start_matches(['[', ']', '?', ' ', '+']);
        text.bytes().filter(|byte| *byte != b']')
    }
    let fold = |byte: u8| match byte {
        b'-' | b'.' | b' ' | b'+' | b'[' => b'_',
        _ => byte.to_ascii_lowercase(),
    };
    let mut key = significant(key);
    significant(name.trim_end_matches("[]")).all(|byte| key.next().map(fold) == Some(fold(byte)))
        && matches!(
            (key.next(), key.next()),
            (None | Some(b'[' | 0), _) | (Some(b'.'), Some(b'0'..=b'9'))
        )
}

/// Splits a path without decoding it. Rejects dot segments, double or encoded slashes and matrix
/// parameters, because routers handle them inconsistently.
fn segments(path: &str) -> Result<Vec<&str>, ProxyDenial> {
    let is_ambiguous = |raw: &str| {
        let segment = Syntax::Path.decode(raw);
        segment == "." || segment == ".." || segment.contains(['/', '\\', ';'])
    };
    if path.contains("//") || path.split('/').any(is_ambiguous) {
        return Err(UNCLEAR);
    }
    Ok(path.split('/').collect())
}

fn segment_after<'a>(segments: &[&'a str], prefix: &[String]) -> Option<&'a str> {
    let matches = prefix.iter().zip(segments).all(|(wanted, segment)| {
        wanted == "*" || wanted.eq_ignore_ascii_case(&Syntax::Path.decode(segment))
    });
    segments.get(prefix.len()).copied().filter(|_| matches)
}

/// Extracts a JWT claim without verifying the signature. Verification is left to the service that
/// acts on the token.
fn claim(authorization: &str, name: &str) -> Option<String> {
    let claims = URL_SAFE_NO_PAD.decode(authorization.split('.').nth(1)?).ok()?;
    match serde_json::from_slice::<Value>(&claims).ok()?.get(name)? {
        Value::String(text) if !text.is_empty() => Some(text.clone()),
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn read(source: &str, target: &str, lines: &str) -> String {
        let headers = lines.lines().map(|line| line.split_once(": ").unwrap());
        let headers = headers.map(|(name, value)| {
            (
                name.parse::<HeaderName>().unwrap(),
                HeaderValue::from_bytes(value.as_bytes()).unwrap(),
            )
        });
        let request = ProxiedRequest { headers: &headers.collect(), target };
        match request.readings(&source.to_owned().try_into().unwrap()) {
            Ok(readings) => readings.standard.unwrap_or_default(),
            Err(denial) => denial.reason.to_owned(),
        }
    }

    fn bearer(claims: &str) -> String {
        format!("authorization: Bearer e30.{}.c2ln", URL_SAFE_NO_PAD.encode(claims))
    }

    #[test]
    fn value_is_extracted_from_configured_source() {
        for (source, target, headers, value) in [
            ("header:X-Who", "", "x-who: ädä", "ädä"),
            ("cookie:who", "", "cookie: whom=x\ncookie: a=b; who=\"a+b%40c\"", "a+b@c"),
            ("query:who", "/?a=1&wh%6F=a%2Bb", "", "a+b"),
            ("path:/*/users/{}", "/v1/Users/%34711/offers?a=/", "", "4711"),
            ("path:/users/{}", "/about/us", "", ""),
            ("claim:sub", "", &*bearer(r#"{"sub":4711}"#), "4711"),
            ("claim:sub", "", "", ""),
        ] {
            assert_eq!(read(source, target, headers), value, "{source}");
        }
    }

    #[test]
    fn ambiguous_request_is_rejected() {
        for (source, target, headers) in [
            ("header:X-Who", "", "x-who: 1\nx-who: 2"),
            ("header:X-Who", "", "x-who: 1,2"),
            ("cookie:who", "", "cookie: who=1; who="),
            ("query:who", "/?who=1&who=2", ""),
            ("query:who", "/?who=%e4", ""),
            ("query:who", "/?who=1&Who=2", ""),
            ("header:X-Who", "", "x-who: 1\nx_who: 2"),
            ("cookie:who", "", r#"cookie: who="\064711""#),
            ("query:who", "/?who=1#x", ""),
            ("path:/users/{}", "/users/1/%2e%2e/2", ""),
            ("path:/users/{}", "//users/2", ""),
            ("path:/users/{}", "/users%2f2", ""),
            ("path:/users/{}", "/users/2;a", ""),
            ("claim:sub", "", "authorization: Basic YTpi"),
            ("claim:sub", "", &*bearer(r#"{"name":"x"}"#)),
        ] {
            assert_eq!(read(source, target, headers), UNCLEAR.reason, "{target} {headers}");
        }
        assert_eq!(read("query:who", "", ""), "URI_MISSING");
    }
}
