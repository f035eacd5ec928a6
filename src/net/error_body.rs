//! Reduces the body of a server's error response to one line that is safe to log.

use serde_json::Value;

/// The fields that describe an error in OAuth 2.0 (RFC 6749, section 5.2), Okta and Kubernetes
/// responses. Other fields are not logged, because they may contain tokens.
const FIELDS: [&str; 5] = ["error", "error_description", "errorCode", "errorSummary", "message"];

/// Maximum number of body characters included in a summary.
const MAX_CHARS: usize = 512;

/// Alphanumeric runs of at least this many bytes within a secret are also redacted individually.
/// This catches a secret that the provider echoes with its special characters escaped.
const MIN_FRAGMENT_BYTES: usize = 8;

/// Summarizes an error response body. Returns the error fields if the body is a JSON object, and
/// the beginning of the body otherwise. Redacts `secrets`, JWTs and email addresses.
pub fn summary(body: &[u8], secrets: &[&str]) -> String {
    let text = match serde_json::from_slice(body) {
        Ok(Value::Object(object)) => {
            let fields = FIELDS.iter().filter_map(|name| object.get(*name)?.as_str());
            fields.collect::<Vec<_>>().join(": ")
        }
        _ => String::from_utf8_lossy(body).into_owned(),
    };
    let hidden = sensitive_bytes(&text, secrets);
    let mut line = String::new();
    for (at, character) in text.char_indices().take(MAX_CHARS) {
        if !hidden[at] {
            line.push(if character.is_control() { ' ' } else { character });
        } else if at == 0 || !hidden[at - 1] {
            line.push_str("[redacted]");
        }
    }
    if line.trim().is_empty() {
        return "no description".to_owned();
    }
    line
}

/// Marks the bytes to redact. All matches are marked before any is replaced, so that overlapping
/// secrets are still found.
fn sensitive_bytes(text: &str, secrets: &[&str]) -> Vec<bool> {
    let mut hidden = vec![false; text.len()];
    for secret in secrets {
        let encoded: String = form_urlencoded::byte_serialize(secret.as_bytes()).collect();
        let parts = secret.split(|character: char| !character.is_ascii_alphanumeric());
        let parts = parts.filter(|part| part.len() >= MIN_FRAGMENT_BYTES);
        for needle in parts.chain([*secret, &encoded]) {
            for (at, found) in text.match_indices(needle) {
                hidden[at..at + found.len()].fill(true);
            }
        }
    }
    let mut at = 0;
    for word in text.split_inclusive([' ', '\n', '&', '=']) {
        if word.contains('@') || word.contains("eyJ") {
            let word = word.trim_end_matches([' ', '\n', '&', '=']);
            hidden[at..at + word.len()].fill(true);
        }
        at += word.len();
    }
    hidden
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_omits_secrets_tokens_and_addresses() {
        let secrets = ["", "ii", "abcdefgh<iii"];
        for (body, expected) in [
            (r#"{"error":"a","access_token":"b"}"#, "a"),
            (r#"{"access_token":"b"}"#, "no description"),
            ("bad abcdefgh<iii\r\n.", "bad [redacted]  ."),
            ("bad abcdefgh%3Ciii", "bad [redacted]"),
            ("<p>abcdefgh&lt;", "<p>[redacted]&lt;"),
            ("ada@example.com has eyJh.b.c", "[redacted] has [redacted]"),
        ] {
            assert_eq!(summary(body.as_bytes(), &secrets), expected);
        }
        let long = summary("ä".repeat(10_000).as_bytes(), &secrets);
        assert_eq!(long.chars().count(), MAX_CHARS);
    }
}
