//! The change feed as server-sent events, for browsers and services without gRPC.

use std::convert::Infallible;

use axum::{
    body::to_bytes,
    extract::Request,
    http::{StatusCode, header},
    middleware::Next,
    response::{
        IntoResponse as _, Response,
        sse::{self, Sse},
    },
};
use futures::{Stream, StreamExt as _, future, stream};
use refrain_formats::json::{Json, JsonStyle};
use refrain_proto::v1::{self, watch_response::Item};
use serde::Serialize;

use super::{
    super::{Api, Call, status::Failure},
    problem::Problem,
};
use crate::limits::{EVENT_SOURCE_RETRY, MAX_PROBLEM_BYTES};

/// Streams the feed as server-sent events. Sends `change` for each event, `heartbeat` to report the
/// latest revision, and `problem` if the feed fails.
///
/// The SSE `id` is the revision, so an `EventSource` resumes automatically after reconnecting.
pub async fn watch(
    api: Api,
    call: Call,
    request: v1::WatchRequest,
) -> Result<Sse<impl Stream<Item = Result<sse::Event, Infallible>>>, Failure> {
    let (from, items) = api.watch(call, request).await?;
    // Send a heartbeat immediately, so that a client that disconnects before the first event still
    // resumes from this revision.
    let initial = Item::Heartbeat(v1::Heartbeat { revision: from - 1, sent_at: None });
    let initial = v1::WatchResponse { item: Some(initial) };
    let items = stream::once(future::ready(Ok(initial))).chain(items);
    Ok(Sse::new(items.map(item_event).map(Ok)))
}

/// Converts temporary errors to an event stream with a `retry` delay, for `EventSource` clients.
///
/// An `EventSource` stops reconnecting after any response that is not an event stream (HTML
/// Standard, section 9.2.3).
pub(super) async fn retry_as_event_stream(request: Request, next: Next) -> Response {
    let accept = request.headers().get(header::ACCEPT);
    let is_event_source = accept.is_some_and(|value| value.as_bytes() == b"text/event-stream");
    let response = next.run(request).await;
    let is_temporary = matches!(
        response.status(),
        StatusCode::TOO_MANY_REQUESTS
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT
    );
    if !is_event_source || !is_temporary {
        return response;
    }
    let problem = to_bytes(response.into_body(), MAX_PROBLEM_BYTES).await.unwrap_or_default();
    let last = sse::Event::default()
        .retry(EVENT_SOURCE_RETRY)
        .event("problem")
        .data(String::from_utf8_lossy(&problem));
    Sse::new(stream::once(future::ready(Ok::<_, Infallible>(last)))).into_response()
}

fn item_event(item: Result<v1::WatchResponse, Failure>) -> sse::Event {
    match item.map(|response| response.item) {
        Ok(Some(Item::Event(event))) => {
            json_event("change", &Json::new(&event, JsonStyle::Rest)).id(event.revision.to_string())
        }
        Ok(Some(Item::Heartbeat(heartbeat))) => {
            json_event("heartbeat", &Json::new(&heartbeat, JsonStyle::Rest))
                .id(heartbeat.revision.to_string())
        }
        // These items occur only in snapshots, which this route never requests.
        Ok(Some(Item::Standing(_) | Item::Synced(_)) | None) => sse::Event::default().comment(""),
        Err(failure) => json_event("problem", &Problem::of(&failure)),
    }
}

/// Builds a server-sent event. Compact JSON contains no line breaks, so the data fits on one line.
fn json_event(kind: &str, data: &impl Serialize) -> sse::Event {
    let data = serde_json::to_string(data).unwrap_or_default();
    sse::Event::default().event(kind).data(data)
}
