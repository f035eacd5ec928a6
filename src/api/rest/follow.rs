//! The feed as server-sent events: a page, or a service without gRPC, follows what changes.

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
use refrain_formats::json::{Form, Json};
use refrain_proto::v1::{self, watch_response::Item};
use serde::Serialize;

use super::{
    super::{Api, Call, status::Failure},
    problem::Problem,
};
use crate::limits::{EVENT_SOURCE_RETRY, PROBLEM_BYTES};

/// Sends `change` with each event, `heartbeat` with the revision up to which there is nothing else, and `problem` where the
/// feed ends. The `id` of each is its revision, so that an event source goes on where it was by itself.
pub(super) async fn watch(
    api: Api,
    call: Call,
    asked: v1::WatchRequest,
) -> Result<Sse<impl Stream<Item = Result<sse::Event, Infallible>>>, Failure> {
    let (from, items) = api.watch(call, asked).await?;
    // At once, so that who is cut off before anything happened goes on from here all the same.
    let begin = Item::Heartbeat(v1::Heartbeat {
        revision: from - 1,
        sent_at: None,
    });
    let begin = v1::WatchResponse { item: Some(begin) };
    let items = stream::once(future::ready(Ok(begin))).chain(items);
    Ok(Sse::new(items.map(shown).map(Ok)))
}

/// Has a browser's event source try again later. It gives up for good on any answer but a stream (HTML Standard, 9.2.3), so where none can
/// begin now, it gets one that says when to come back, and ends.
pub(super) async fn or_later(request: Request, next: Next) -> Response {
    let accept = request.headers().get(header::ACCEPT);
    let is_event_source = accept.is_some_and(|it| it.as_bytes() == b"text/event-stream");
    let answer = next.run(request).await;
    let is_for_now = matches!(
        answer.status(),
        StatusCode::TOO_MANY_REQUESTS
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT
    );
    if !is_event_source || !is_for_now {
        return answer;
    }
    let problem = to_bytes(answer.into_body(), PROBLEM_BYTES).await;
    let problem = problem.unwrap_or_default();
    let last = sse::Event::default()
        .retry(EVENT_SOURCE_RETRY)
        .event("problem")
        .data(String::from_utf8_lossy(&problem));
    Sse::new(stream::once(future::ready(Ok::<_, Infallible>(last)))).into_response()
}

fn shown(item: Result<v1::WatchResponse, Failure>) -> sse::Event {
    match item.map(|answer| answer.item) {
        Ok(Some(Item::Event(event))) => {
            of("change", &Json::new(&event, Form::Rest)).id(event.revision.to_string())
        }
        Ok(Some(Item::Heartbeat(beat))) => {
            of("heartbeat", &Json::new(&beat, Form::Rest)).id(beat.revision.to_string())
        }
        // Not asked for: they come with snapshots alone.
        Ok(Some(Item::Standing(_) | Item::Synced(_)) | None) => sse::Event::default().comment(""),
        Err(failure) => of("problem", &Problem::of(&failure)),
    }
}

/// An event of the stream. JSON has no line breaks but those that it escapes.
fn of(kind: &str, data: &impl Serialize) -> sse::Event {
    let data = serde_json::to_string(data).unwrap_or_default();
    sse::Event::default().event(kind).data(data)
}
