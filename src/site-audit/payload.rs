//! The parts of a request's URL and body that indicate tracking.

use std::collections::HashSet;

use percent_encoding::percent_decode_str;
use url::Url;

use crate::limits::MAX_URL_BYTES;

/// Common names of a visitor ID, in lowercase and without underscores.
const ID_NAMES: &str = "uid cid vid duid visitor visitorid anonymousid distinctid deviceid fbp";

/// Common subdomains and path segments of collectors.
const COLLECTOR_WORDS: &str = "analytics beacon collect collector metrics pixel telemetry track";

const ASSET_EXTENSIONS: &str = "js mjs css woff woff2 ttf svg ico jpg jpeg webp avif mp4 wasm";

#[derive(Debug, Clone, Default)]
pub struct Payload {
    /// The values that may be IDs. They are only compared, and never reported.
    tokens: HashSet<String>,
    /// Whether the request reports on the visitor, even if it contains no stored value.
    pub is_report: bool,
    /// The mode in which the request asks its recipient to limit the use of the data.
    pub restricted_mode: Option<&'static str>,
}

impl Payload {
    pub fn parse(url: &Url, body: &str, has_cookies: bool) -> Self {
        let body = String::from_utf8_lossy(&body.as_bytes()[..body.len().min(MAX_URL_BYTES)]);
        // Some tags separate parameters with semicolons in the path.
        let (path, parameters) = url.path().split_once(';').unwrap_or((url.path(), ""));
        let data = format!("{parameters}&{}&{body}", url.query().unwrap_or_default());
        let text = percent_decode_str(&data).decode_utf8_lossy();
        let text = text.to_lowercase().replace('_', "");
        // A value follows its name in queries, JSON and multipart forms alike.
        let words = text.split(|c: char| !c.is_alphanumeric() && !matches!(c, '-' | '.'));
        let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
        let pairs = || words.iter().zip(words.iter().skip(1));
        let mut payload = Self {
            restricted_mode: pairs().find_map(|(name, value)| restricted_mode(name, value)),
            ..Self::default()
        };
        let extension = path.rsplit_once('.').map(|(_, extension)| extension);
        payload.is_report = pairs().any(|(name, value)| lists(ID_NAMES, name) && value.len() >= 6);
        // An asset's version can be in storage too.
        if !extension.is_some_and(|extension| lists(ASSET_EXTENSIONS, extension)) {
            let subdomain = url.host_str().and_then(|host| host.split('.').next());
            let mut names = path.split(['/', '.']).chain(subdomain);
            payload.is_report |= has_cookies && names.any(|name| lists(COLLECTOR_WORDS, name));
            payload.tokens = id_tokens(&format!("{path}&{data}"));
        }
        payload
    }

    /// Returns whether the request seems to identify a visitor whose browser stores these IDs.
    pub fn identifies(&self, stored: &HashSet<String>) -> bool {
        self.is_report || !self.tokens.is_disjoint(stored)
    }
}

fn lists(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

fn restricted_mode(name: &str, value: &str) -> Option<&'static str> {
    match (name, value.as_bytes()) {
        ("dpo" | "dpm" | "dataprocessingoptions", b"ldu") | ("limiteddatause", b"1" | b"true") => {
            Some("Limited Data Use")
        }
        ("rdp" | "restricteddataprocessing", b"1" | b"true") => Some("restricted data processing"),
        ("npa", b"1") => Some("non-personalized ads"),
        ("usprivacy", [b'1', _, b'y', _]) => Some("US Privacy opt-out"),
        _ => None,
    }
}

/// Returns the parts of a text that have at least eight characters, including a digit.
pub fn id_tokens(text: &str) -> HashSet<String> {
    let text = percent_decode_str(text).decode_utf8_lossy();
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-')
        .filter(|token| token.len() >= 8 && token.contains(|c: char| c.is_ascii_digit()))
        .map(str::to_owned)
        .collect()
}
