//! A minimal HTTP client that opens one connection per request and records each request for
//! coverage checks.

use std::sync::Mutex;

use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::HeaderMap;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use test_support::TEST_TIMEOUT;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// An HTTP response with a fully buffered body.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    pub headers: HeaderMap,
    pub text: String,
}

impl HttpResponse {
    /// Returns a header value, or an empty string if the header is missing.
    pub fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value.map_or("", |value| value.to_str().unwrap())
    }

    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Asserts a 200 response and returns its JSON body.
    #[track_caller]
    pub fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        assert_eq!(self.header("content-type"), "application/json");
        self.json()
    }

    /// Asserts that the response is a problem document with the given status and reason, the
    /// outcome `not_applied`, and a suggested fix. Returns the document.
    #[track_caller]
    pub fn assert_rejected(&self, status: u16, reason: &str) -> Value {
        assert_eq!(self.header("content-type"), "application/problem+json");
        let problem = self.json();
        let actual = (self.status, &problem["reason"], &problem["outcome"]);
        let expected = (status, &reason.into(), &"not_applied".into());
        assert_eq!(actual, expected, "{problem}");
        assert!(problem["what_to_do"].is_string(), "{problem}");
        problem
    }
}

struct RecordedCall {
    method: String,
    path: String,
    status: u16,
}

/// An HTTP client that records the method, path and status of each call.
#[derive(Default)]
pub struct Calls(Mutex<Vec<RecordedCall>>);

impl Calls {
    /// Sends a request and waits for the response headers.
    async fn send(&self, node: &str, request: Request<Full<Bytes>>) -> Response<Incoming> {
        let method = request.method().to_string();
        let path = request.uri().path().to_owned();
        let answered = async {
            let stream = TcpStream::connect(node).await.unwrap();
            let created = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
            let (mut sender, connection) = created.unwrap();
            tokio::spawn(connection);
            sender.send_request(request).await.unwrap()
        };
        let response = timeout(TEST_TIMEOUT, answered)
            .await
            .expect("timed out waiting for the response");
        self.0.lock().unwrap().push(RecordedCall {
            method,
            path,
            status: response.status().as_u16(),
        });
        response
    }

    /// Sends a request and reads the entire response.
    pub async fn call(
        &self,
        node: &str,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> HttpResponse {
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", node);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::new(body.to_owned().into())).unwrap();
        let (head, body) = self.send(node, request).await.into_parts();
        let body = timeout(TEST_TIMEOUT, body.collect())
            .await
            .expect("timed out reading the body");
        HttpResponse {
            status: head.status.as_u16(),
            headers: head.headers,
            // Decode lossily, because tiles are binary. No test inspects their contents here.
            text: String::from_utf8_lossy(&body.unwrap().to_bytes()).into_owned(),
        }
    }

    /// Opens a stream of server-sent events.
    pub async fn follow(&self, node: &str, path: &str, headers: &[(&str, &str)]) -> Events {
        let mut request = Request::get(path).header("host", node);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::default()).unwrap();
        let response = self.send(node, request).await;
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        Events {
            body: response.into_body(),
            text: String::new(),
        }
    }

    /// Returns the operations in the `OpenAPI` `document` for which no recorded status satisfies
    /// `accepts`.
    pub fn missing(&self, document: &Value, accepts: impl Fn(&Value, u16) -> bool) -> Vec<String> {
        let created = self.0.lock().unwrap();
        let mut missing = Vec::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                let called = created.iter().any(|call| {
                    call.method.eq_ignore_ascii_case(method)
                        && matches_template(path, &call.path)
                        && accepts(operation, call.status)
                });
                if !called {
                    missing.push(format!("{} {path}", method.to_uppercase()));
                }
            }
        }
        missing
    }
}

/// Returns whether `path` matches a template such as `/v1/{namespace}/check`.
fn matches_template(template: &str, path: &str) -> bool {
    // The `{path}` parameter of a tile can contain slashes.
    if let Some(before) = template.strip_suffix("{path}") {
        return path.starts_with(before);
    }
    let (expected, given) = (template.split('/'), path.split('/'));
    expected.clone().count() == given.clone().count()
        && expected
            .zip(given)
            .all(|(expected, given)| expected.starts_with('{') || expected == given)
}

/// The type, ID and data of a server-sent event.
pub type SseEvent = (String, String, Value);

pub struct Events {
    body: Incoming,
    text: String,
}

impl Events {
    /// Returns the next event that is not a heartbeat.
    pub async fn change(&mut self) -> SseEvent {
        loop {
            let sent = timeout(TEST_TIMEOUT, self.next())
                .await
                .expect("timed out waiting for an event");
            if sent.0 != "heartbeat" {
                return sent;
            }
        }
    }

    async fn next(&mut self) -> SseEvent {
        loop {
            if let Some(end) = self.text.find("\n\n") {
                let block: String = self.text.drain(..end + 2).collect();
                let field = |name: &str| {
                    let line = block.lines().find_map(|line| line.strip_prefix(name));
                    line.unwrap_or_default().trim().to_owned()
                };
                let data = serde_json::from_str(&field("data:")).unwrap();
                return (field("event:"), field("id:"), data);
            }
            let frame = self
                .body
                .frame()
                .await
                .expect("the stream ended unexpectedly");
            let data = frame.unwrap().into_data().unwrap();
            self.text.push_str(std::str::from_utf8(&data).unwrap());
        }
    }
}
