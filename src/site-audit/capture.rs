//! The traffic of a scenario, as recorded by the browser or read from a HAR file. URLs and names
//! are not redacted yet.

use std::collections::HashSet;

use refrain_base::clock::Millis;
use url::Url;

use crate::{limits::MAX_URL_BYTES, payload::Payload, scenario::Scenario};

/// The recording of one scenario.
#[derive(Debug)]
pub struct Run {
    pub(crate) scenario: Scenario,
    pub(crate) visits: Vec<Visit>,
    /// The redacted reason that the run ended early.
    pub(crate) failure: Option<String>,
    /// The name and version of the browser.
    pub browser: String,
    /// The date in a HAR file.
    pub(crate) recorded_on: Option<String>,
}

impl Run {
    pub(crate) fn new(scenario: Scenario) -> Self {
        Self {
            scenario,
            visits: Vec::new(),
            failure: None,
            browser: String::new(),
            recorded_on: None,
        }
    }
}

/// The reason that a page was open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// The page with this index in the plan.
    Listed(usize),
    /// The page on which the scenario's steps ended.
    AfterSteps,
    /// The page on which a step failed.
    FailedStep,
}

#[derive(Debug)]
pub struct Visit {
    pub place: Place,
    /// The URL after redirects, if a page was loaded.
    pub url: Option<Url>,
    /// The letters of the page's title, if known. They are only compared, and never reported.
    pub title: Option<String>,
    pub requests: Vec<Request>,
    /// The requests of the grace period after an opt-out.
    pub excused: Vec<Url>,
    pub cookies: Vec<Cookie>,
    /// The possible IDs in cookies and storage. They are only compared, and never reported.
    pub stored_ids: HashSet<String>,
    /// The redacted reasons that the visit is incomplete.
    pub problems: Vec<String>,
    /// A JPEG image in base64.
    pub screenshot: Option<String>,
}

impl Visit {
    /// Stores a title without the counters that carts and chats add to it.
    pub fn set_title(&mut self, title: &str) {
        self.title = Some(title.replace(|c: char| !c.is_alphabetic(), ""));
    }

    pub fn new(place: Place) -> Self {
        Self {
            place,
            url: None,
            title: None,
            requests: Vec::new(),
            excused: Vec::new(),
            cookies: Vec::new(),
            stored_ids: HashSet::new(),
            problems: Vec::new(),
            screenshot: None,
        }
    }
}

#[derive(Debug, Clone)]
pub struct Request {
    pub url: Url,
    pub source: Source,
    pub payload: Payload,
    pub role: Role,
    pub failure: Option<LoadFailure>,
}

/// The part that a response can play in starting other requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A script or frame.
    Code,
    /// A response that a script reads.
    Data,
    Other,
}

/// The origin of a request or cookie.
#[derive(Debug, Clone, Default)]
pub struct Source {
    /// The script or document that started the request or set the cookie.
    pub initiator: Option<Url>,
    /// The frame or worker that it ran in, unless it ran in the page itself.
    pub frame: Option<Url>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadFailure {
    Status(u64),
    /// A network error, such as `net::ERR_NAME_NOT_RESOLVED`.
    Network(String),
    Unfinished,
}

impl LoadFailure {
    /// Converts the browser's error text. Returns `None` if the browser itself canceled the request
    /// or withheld the response, because it would do the same for any visitor.
    pub fn from_error(error: &str) -> Option<Self> {
        let is_code = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
        let code = error.strip_prefix("net::").unwrap_or(error);
        let code: String = code.chars().take_while(|c| is_code(*c)).take(64).collect();
        let ordinary = ["ERR_ABORTED", "ERR_BLOCKED_BY_ORB", "ERR_BLOCKED_BY_RESPONSE"];
        (!ordinary.contains(&&*code)).then_some(Self::Network(code))
    }

    /// Returns whether another visitor might get a response that this audit did not.
    pub fn is_transient(&self) -> bool {
        !matches!(self, Self::Status(400..=402 | 404..=407 | 409..=428))
    }
}

impl std::fmt::Display for LoadFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Status(status) => write!(f, "HTTP status {status}"),
            Self::Network(code) => write!(f, "network error {code}"),
            Self::Unfinished => f.write_str("no response in time"),
        }
    }
}

/// A cookie without its value.
#[derive(Debug, Clone)]
pub struct Cookie {
    pub name: String,
    pub domain: String,
    /// Whether the cookie was set during the visit. Otherwise, it remains from earlier.
    pub is_new: bool,
    pub source: Source,
}

/// Parses a URL from the browser, of which only the start is kept.
pub fn parse_url(text: &str) -> Option<Url> {
    let end = (0..=MAX_URL_BYTES).rfind(|end| text.is_char_boundary(*end))?;
    Url::parse(&text[..end]).ok()
}

/// Returns the name in a `Set-Cookie` value, and whether the value deletes the cookie if it is
/// received at `now`.
pub fn parse_set_cookie(line: &str, now: Millis) -> (&str, bool) {
    // Scripts often give the zone of `Expires` as UTC, which the `cookie` crate does not accept.
    let Ok(cookie) = cookie::Cookie::parse(line.replace(" UTC", " GMT")) else {
        // Browsers also store a cookie without a name.
        return ("", !line.contains('='));
    };
    let is_expired = match (cookie.max_age(), cookie.expires_datetime()) {
        (Some(max_age), _) => max_age.is_zero(),
        (None, end) => end.is_some_and(|end| end.unix_timestamp() <= now.timestamp().seconds),
    };
    let name = line.split('=').next().unwrap_or_default().trim();
    (name, is_expired || cookie.value().is_empty())
}

/// Returns whether a request for the URL leaves the browser.
pub fn is_network(url: &Url) -> bool {
    matches!(url.scheme(), "http" | "https" | "ws" | "wss")
}

/// Returns the script or document in an initiator, which the browser and HAR files format alike.
pub fn initiator_url(initiator: &serde_json::Value) -> Option<Url> {
    let stacks = std::iter::successors(initiator.get("stack"), |stack| stack.get("parent"));
    let frames = stacks.filter_map(|stack| stack["callFrames"].as_array());
    let mut sources = frames.flatten().chain([initiator]);
    sources.find_map(|source| parse_url(source["url"].as_str()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_or_expired_cookie_is_a_deletion() {
        // 2026-03-10T00:00:00Z
        let now = Millis(1_773_100_800_000);
        for (line, is_deletion) in [
            ("id=1; Path=/", false),
            ("id=; Path=/", true),
            ("id=1; Max-Age=0", true),
            ("id=1; max-age=-1", true),
            ("id=1; Expires=Thu, 01 Jan 1970 00:00:00 GMT", true),
            ("id=1; Expires=Thu, 01 Jan 1970 00:00:00 UTC", true),
            ("id=1; expires=Thu, 01-Jan-1970 00:00:01 GMT", true),
            ("id=1; Expires=Mon, 09 Mar 2026 00:00:00 GMT", true),
            ("id=1; Expires=Wed, 11 Mar 2026 00:00:00 GMT", false),
            ("id=1; Max-Age=60; Expires=Thu, 01 Jan 1970 00:00:00 GMT", false),
        ] {
            assert_eq!(parse_set_cookie(line, now), ("id", is_deletion), "{line}");
        }
    }
}
