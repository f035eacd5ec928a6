//! A reader for server-sent events.

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::Value;

use super::{Server, in_time, open};

/// A server-sent event.
#[derive(Debug, Clone, PartialEq)]
pub struct SseEvent {
    pub kind: String,
    pub id: String,
    pub data: Value,
    /// Reconnection delay in milliseconds, or empty if the event has none.
    pub retry: String,
}

/// A stream of server-sent events.
pub struct EventStream {
    body: Incoming,
    text: String,
}

impl EventStream {
    /// Opens the event stream at `path`.
    pub async fn follow(server: impl Server, path: &str, headers: &[(&str, &str)]) -> Self {
        let response = open(server, "GET", path, headers, "").await;
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        Self { body: response.into_body(), text: String::new() }
    }

    /// Returns the next event, or `None` at the end of the stream.
    pub async fn next(&mut self) -> Option<SseEvent> {
        loop {
            if let Some(end) = self.text.find("\n\n") {
                let block: String = self.text.drain(..end + 2).collect();
                let field = |name: &str| {
                    let line = block.lines().find_map(|line| line.strip_prefix(name));
                    line.unwrap_or_default().trim().to_owned()
                };
                return Some(SseEvent {
                    kind: field("event:"),
                    id: field("id:"),
                    retry: field("retry:"),
                    data: serde_json::from_str(&field("data:")).unwrap(),
                });
            }
            let frame = in_time(self.body.frame()).await?.unwrap();
            let data = frame.into_data().unwrap();
            self.text.push_str(std::str::from_utf8(&data).unwrap());
        }
    }

    /// Returns the next event that is not a heartbeat.
    pub async fn change(&mut self) -> SseEvent {
        loop {
            let event = self.next().await.expect("the stream ended early");
            if event.kind != "heartbeat" {
                return event;
            }
        }
    }
}
