//! Reads values out of a visitor's request, and refuses what the service behind the proxy could read as somebody else.

use axum::http::{HeaderMap, HeaderName, header};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use percent_encoding::percent_decode_str;
use refrain_config::proxies::Source;
use serde_json::Value;

use super::Refused;

pub const UNCLEAR: Refused = Refused(
    "REQUEST_UNCLEAR",
    "whose request it is, or what for, can be read in several ways or in none",
);

pub struct Visit<'a> {
    pub headers: &'a HeaderMap,
    /// The path with its query, not decoded.
    pub target: &'a str,
}

impl Visit<'_> {
    /// None if the request has none.
    pub fn value(&self, source: &Source) -> Result<Option<String>, Refused> {
        let mut all = match source {
            Source::Fixed(value) => vec![value.clone()],
            // Proxies join headers of one name by commas.
            Source::Header(name) => self.parts(name, ',').collect(),
            Source::Cookie(name) => {
                let values = self.parts(&header::COOKIE, ';').filter_map(|pair| {
                    let (known, value) = pair.split_once('=')?;
                    is_alike(known.trim(), name).then(|| decoded(value.trim().trim_matches('"')))
                });
                values.collect()
            }
            Source::Query(name) => {
                let pairs = form_urlencoded::parse(self.path_and_query()?.1.as_bytes());
                pairs
                    .filter(|it| is_alike(&it.0, name))
                    .map(|it| it.1.into_owned())
                    .collect()
            }
            Source::Path(before) => Vec::from_iter(segment(self.path_and_query()?.0, before)?),
            Source::Claim(name) => {
                let claims = self
                    .parts(&header::AUTHORIZATION, ',')
                    .map(|it| claim(&it, name));
                claims.collect::<Option<_>>().ok_or(UNCLEAR)?
            }
        };
        all.dedup();
        // The first stands for bytes that are no UTF-8; some servers read the second as an escape.
        let odd = [char::REPLACEMENT_CHARACTER, '\\'];
        if all.len() > 1 || all.iter().any(|it| it.contains(odd)) {
            return Err(UNCLEAR);
        }
        Ok(all.pop().filter(|it| !it.is_empty()))
    }

    fn parts(&self, name: &HeaderName, between: char) -> impl Iterator<Item = String> {
        self.headers
            .iter()
            .filter(move |it| is_alike(it.0.as_str(), name.as_str()))
            .flat_map(move |(_, value)| {
                let value = String::from_utf8_lossy(value.as_bytes());
                value
                    .split(between)
                    .map(|it| it.trim().to_owned())
                    .collect::<Vec<_>>()
            })
    }

    fn path_and_query(&self) -> Result<(&str, &str), Refused> {
        if !self.target.starts_with('/') {
            return Err(Refused(
                "URI_MISSING",
                "the proxy has to send the path and the query in `X-Forwarded-Uri`",
            ));
        }
        if self.target.contains('#') {
            return Err(UNCLEAR);
        }
        Ok(self.target.split_once('?').unwrap_or((self.target, "")))
    }
}

/// Some servers ignore the case of a name, or read `_` as `-`.
fn is_alike(one: &str, other: &str) -> bool {
    let plain = |it: u8| {
        if it == b'_' {
            b'-'
        } else {
            it.to_ascii_lowercase()
        }
    };
    one.bytes().map(plain).eq(other.bytes().map(plain))
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Servers differ in what they make of dots, double and encoded slashes, and parameters in a path; some don't mind the case.
fn segment(path: &str, before: &[String]) -> Result<Option<String>, Refused> {
    let segments: Vec<String> = path.split('/').map(decoded).collect();
    let is_odd = |it: &String| it == "." || it == ".." || it.contains(['/', '\\', ';']);
    if path.contains("//") || segments.iter().any(is_odd) {
        return Err(UNCLEAR);
    }
    let fits = before
        .iter()
        .zip(&segments)
        .all(|(wanted, it)| wanted == "*" || wanted.eq_ignore_ascii_case(it));
    Ok(segments.into_iter().nth(before.len()).filter(|_| fits))
}

/// Without a look at the signature: whoever acts on the token verifies it.
fn claim(authorization: &str, name: &str) -> Option<String> {
    let claims = URL_SAFE_NO_PAD
        .decode(authorization.split('.').nth(1)?)
        .ok()?;
    match serde_json::from_slice::<Value>(&claims).ok()?.get(name)? {
        Value::String(text) if !text.is_empty() => Some(text.clone()),
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(source: &str, target: &str, lines: &str) -> String {
        let headers = lines.lines().map(|it| it.split_once(": ").unwrap());
        let headers = headers
            .map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap()));
        let visit = Visit {
            headers: &headers.collect(),
            target,
        };
        match visit.value(&source.to_owned().try_into().unwrap()) {
            Ok(value) => value.unwrap_or_default(),
            Err(Refused(reason, _)) => reason.to_owned(),
        }
    }

    fn bearer(claims: &str) -> String {
        format!(
            "authorization: Bearer e30.{}.c2ln",
            URL_SAFE_NO_PAD.encode(claims)
        )
    }

    #[test]
    fn a_value_is_found_wherever_the_rule_says() {
        for (source, target, headers, value) in [
            ("header:X-Who", "", "x-who: ädä", "ädä"),
            (
                "cookie:who",
                "",
                "cookie: whom=x\ncookie: a=b; who=\"a+b%40c\"",
                "a+b@c",
            ),
            ("query:who", "/?a=1&wh%6F=a%2Bb", "", "a+b"),
            (
                "path:/*/users/{}",
                "/v1/Users/%34711/offers?a=/",
                "",
                "4711",
            ),
            ("path:/users/{}", "/about/us", "", ""),
            ("claim:sub", "", &*bearer(r#"{"sub":4711}"#), "4711"),
            ("claim:sub", "", "", ""),
        ] {
            assert_eq!(read(source, target, headers), value, "{source}");
        }
    }

    #[test]
    fn what_a_service_could_read_as_somebody_else_is_refused() {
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
            assert_eq!(
                read(source, target, headers),
                UNCLEAR.0,
                "{target} {headers}"
            );
        }
        assert_eq!(read("query:who", "", ""), "URI_MISSING");
    }
}
