//! A buffered response, with assertions for JSON and problem details.

use serde_json::Value;

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    /// The header lines, separated by CRLF.
    pub head: String,
    /// The body, decoded lossily because journal tiles are binary.
    pub body: String,
}

impl Response {
    /// Parses the bytes of a complete response. Does not decode a chunked body.
    pub fn parse(text: &str) -> Self {
        let parts = text.split_once("\r\n\r\n");
        let (head, body) = parts.unwrap_or_else(|| panic!("not an HTTP response: {text:?}"));
        let (status_line, head) = head.split_once("\r\n").unwrap_or((head, ""));
        Self {
            status: status_line.split(' ').nth(1).unwrap().parse().unwrap(),
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    /// Returns the first value of a header, or an empty string if the header is missing.
    pub fn header(&self, name: &str) -> &str {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        let header = headers.find(|(key, _)| key.eq_ignore_ascii_case(name));
        header.map_or("", |(_, value)| value)
    }

    /// Asserts that the response has this status.
    #[track_caller]
    pub fn assert_status(&self, status: u16) {
        assert_eq!(self.status, status, "{self:?}");
    }

    /// Asserts that the first value of a header is `value`.
    #[track_caller]
    pub fn assert_header(&self, name: &str, value: &str) {
        assert_eq!(self.header(name), value, "{name}: {self:?}");
    }

    /// Asserts that the body contains `text`.
    #[track_caller]
    pub fn assert_contains(&self, text: &str) {
        assert!(self.body.contains(text), "{text:?} is missing: {self:?}");
    }

    /// Returns the headers and the body as one string.
    pub fn text(&self) -> String {
        format!("{}\r\n\r\n{}", self.head, self.body)
    }

    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Asserts a 200 response with JSON that may be cached, and returns the body.
    #[track_caller]
    pub fn document(&self) -> Value {
        self.assert_status(200);
        self.assert_header("content-type", "application/json");
        self.json()
    }

    /// Asserts a 200 response with uncacheable JSON, and returns the body.
    #[track_caller]
    pub fn ok(&self) -> Value {
        let body = self.document();
        self.assert_header("cache-control", "no-store");
        body
    }

    /// Asserts that the response is a complete problem details document with the given status and
    /// reason, and with the outcome `not_applied`.
    #[track_caller]
    pub fn assert_rejected(&self, status: u16, reason: &str) -> Value {
        self.problem(status, reason, "not_applied")
    }

    /// Asserts that the request failed but its opt-outs for `purposes` were still recorded.
    #[track_caller]
    pub fn assert_opted_out(&self, status: u16, reason: &str, purposes: &str) {
        let problem = self.problem(status, reason, "opt_outs_taken");
        assert_eq!(problem["opted_out"], purposes, "{problem}");
    }

    #[track_caller]
    fn problem(&self, status: u16, reason: &str, outcome: &str) -> Value {
        self.assert_status(status);
        self.assert_header("content-type", "application/problem+json");
        let problem = self.json();
        assert_eq!(problem["status"], status, "{problem}");
        assert_eq!(problem["reason"], reason, "{problem}");
        assert_eq!(problem["type"], format!("urn:refrain:{reason}"));
        assert_eq!(problem["outcome"], outcome, "{problem}");
        assert_eq!(problem["decision"], "deny", "{problem}");
        for member in ["title", "detail", "what_to_do"] {
            let text = problem[member].as_str().expect(member);
            assert!(!text.is_empty(), "{problem}");
        }
        problem
    }
}
