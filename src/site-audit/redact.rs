//! Removes identifiers and credentials from the URLs and names in a report.

use percent_encoding::percent_decode_str;
use sha2::{Digest as _, Sha256};
use url::Url;

use crate::site::{host, registrable_domain};

/// Replaces everything but ordinary words with `*`.
#[derive(Debug, Clone, Default)]
pub struct Redactor {
    /// Lowercase values that are removed even if they look like ordinary words.
    secrets: Vec<String>,
}

impl Redactor {
    pub fn add_secret(&mut self, secret: &str) {
        // A site may show the local part of an email address as the user name.
        let local_part = secret.split('@').next().unwrap_or_default();
        let values = [secret, local_part].into_iter();
        self.secrets.extend(values.filter(|value| value.len() >= 3).map(str::to_lowercase));
    }

    pub fn secrets(&self) -> &[String] {
        &self.secrets
    }

    /// Returns whether a URL or request body contains a typed email address or its SHA-256 hash.
    pub fn is_disclosed_by(&self, text: &str) -> bool {
        let mut addresses = self.secrets.iter().filter(|secret| secret.contains('@'));
        addresses.any(|address| {
            let text = percent_decode_str(text).decode_utf8_lossy().to_lowercase();
            text.contains(address) || text.contains(&hex::encode(Sha256::digest(address)))
        })
    }

    /// Removes the secrets from text that the user wrote.
    pub fn text(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for secret in &self.secrets {
            let lowercase = text.to_lowercase();
            if lowercase.contains(secret) {
                text = lowercase.replace(secret, "*");
            }
        }
        text
    }

    /// Redacts a path segment or cookie name. The result is a pattern that matches the input.
    pub fn name(&self, name: &str) -> String {
        let is_separator = |c: char| matches!(c, '.' | '-' | '_');
        let is_simple = name.chars().all(|c| c.is_alphanumeric() || is_separator(c));
        let lowercase = name.to_lowercase();
        let has_secret = self.secrets.iter().any(|secret| lowercase.contains(secret));
        if !is_simple || has_secret || name.is_empty() || name.len() > 100 {
            return "*".to_owned();
        }
        // Everything from the first to the last part of an identifier goes, as in a UUID.
        let parts: Vec<&str> = name.split_inclusive(is_separator).collect();
        let is_identifier = |part: &&str| !is_word(part.trim_end_matches(is_separator));
        let first = parts.iter().position(is_identifier);
        let Some((first, last)) = first.zip(parts.iter().rposition(is_identifier)) else {
            return name.to_owned();
        };
        let separator = parts[last].trim_start_matches(|c| !is_separator(c));
        let (before, after) = (parts[..first].concat(), parts[last + 1..].concat());
        format!("{before}*{separator}{after}")
    }

    /// Drops the subdomains of a host up to the last one that may be an identifier.
    pub fn host<'a>(&self, host: &'a str) -> &'a str {
        let mut start = host.len() - registrable_domain(host).len();
        for label in host[..start].rsplit('.').skip(1) {
            if self.name(label) != label {
                break;
            }
            start -= label.len() + 1;
        }
        &host[start..]
    }

    /// Describes a page that the user has listed, with every segment of its path.
    pub fn page(&self, url: &Url) -> String {
        format!("{}/{}", host(url), self.segments(url).join("/"))
    }

    /// Describes a URL that is known to contain no user name, with every segment of its path.
    pub fn endpoint(&self, url: &Url) -> String {
        format!("{}/{}", self.host(host(url)), self.segments(url).join("/"))
    }

    /// Describes a URL that the site has chosen. Of its path, only the first segment and a file
    /// name are kept, because any other segment could be a user name.
    pub fn url(&self, url: &Url) -> String {
        if url.host().is_none() {
            return "inline code".to_owned();
        }
        let path = match &*self.segments(url) {
            [first, between @ .., last] => {
                let is_file = [".js", ".mjs", ".html", ".php"]
                    .iter()
                    .any(|extension| last.ends_with(extension));
                match (is_file || last.is_empty(), between.is_empty()) {
                    (true, true) => format!("{first}/{last}"),
                    (true, false) => format!("{first}/*/{last}"),
                    (false, _) => format!("{first}/*"),
                }
            }
            segments => segments.concat(),
        };
        format!("{}/{path}", self.host(host(url)))
    }

    fn segments(&self, url: &Url) -> Vec<String> {
        let redact = |segment: &str| match segment {
            "" => String::new(),
            _ => self.name(&percent_decode_str(segment).decode_utf8_lossy()),
        };
        let segments = url.path_segments().into_iter().flatten();
        segments.map(redact).collect()
    }
}

/// Returns whether a string looks like a word, such as `checkout`, `v2` or `OptanonConsent`.
fn is_word(word: &str) -> bool {
    let digits = word.chars().filter(|c| c.is_numeric()).count();
    let capitals = word.chars().filter(|c| c.is_uppercase()).count();
    let length = word.chars().count();
    let has_digits_inside = word.trim_end_matches(char::is_numeric).contains(char::is_numeric);
    let is_mixed_case = capitals < length && capitals > 2 && capitals * 3 > length;
    length <= 24 && digits <= 2 && !(has_digits_inside && length > 3) && !is_mixed_case
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_keeps_only_host_and_ordinary_names() {
        let mut redactor = Redactor::default();
        redactor.add_secret("Lovelace@example.com");
        for (url, expected) in [
            ("https://u:p@a.example/tag.js?id=7#x", "a.example/tag.js"),
            ("https://a.example/", "a.example/"),
            ("https://a.example/js/app.3f2a1b.js", "a.example/js/app.*.js"),
            ("https://a.example/users/ada/t.js", "a.example/users/*/t.js"),
            ("https://a.example/users/ada.king", "a.example/users/*"),
            ("https://a.example/ada%40example.com", "a.example/*"),
            ("https://a.example/lovelace/", "a.example/*/"),
            ("https://a.example/p;uid=ada", "a.example/*"),
            ("https://a.example/xKqPzRtYwBn", "a.example/*"),
            ("https://a.example/550e8400-beef-41d4", "a.example/*"),
            ("https://x.u4711.px.a.example/", "px.a.example/"),
            ("https://d123.cloudfront.net/", "d123.cloudfront.net/"),
            ("data:text/javascript,secret", "inline code"),
        ] {
            assert_eq!(redactor.url(&Url::parse(url).unwrap()), expected);
        }
    }

    #[test]
    fn cookie_name_loses_its_identifier() {
        for (name, expected) in [
            ("PHPSESSID", "PHPSESSID"),
            ("OptanonConsent", "OptanonConsent"),
            ("__Host-session", "__Host-session"),
            ("logged_in_9f86d081", "logged_in_*"),
            ("<b>", "*"),
        ] {
            assert_eq!(Redactor::default().name(name), expected);
        }
    }
}
