//! A script that lets a website stay up to date with a visitor's preferences, and the event stream
//! that the script consumes.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::header,
    response::{IntoResponse as _, Response},
};
use refrain_base::limits::EVENT_SOURCE_RETRY;
use refrain_proto::v1::Decision;
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::holder::LinkHolder;
use crate::WebState;

const SCRIPT: &str = include_str!("refrain.js");
const _: () = assert!(SCRIPT.len() < 3_000);

/// How often an event stream polls for changes to the person's preferences. Each poll reads only
/// local state, so changes to other people's preferences cause no traffic between nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub async fn script() -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/javascript; charset=utf-8"),
        (header::CACHE_CONTROL, "public, max-age=3600"),
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
    ];
    (headers, SCRIPT).into_response()
}

/// Streams the allowed purposes as server-sent events. An event is sent after each change to the
/// person's preferences, and periodically as a heartbeat.
pub fn follow(web: WebState, holder: LinkHolder) -> Response {
    let permit = Arc::clone(&web.shared.public.followers).try_acquire_owned();
    let events = async_stream::stream! {
        let last_change =
            || web.authority().last_change(&holder.namespace, &holder.tokens);
        loop {
            let seen = last_change();
            let preferences = holder.preferences(&web, &holder.tokens).await;
            let keep_open = permit.is_ok() && matches!(preferences, Ok(Some(_)));
            // Fail closed: if the read fails, no purpose is allowed.
            let decisions = preferences.iter().flatten().flat_map(|response| &response.decisions);
            let allowed = decisions.filter(|decision| decision.decision() == Decision::Allow);
            let allowed: Vec<&str> = allowed.map(|decision| decision.purpose.as_str()).collect();
            let data = json!({
                "allowed": allowed,
                "stays": keep_open,
                "expired": matches!(preferences, Ok(None))
            });
            yield Ok::<_, Infallible>(
                format!("retry: {}\ndata: {data}\n\n", EVENT_SOURCE_RETRY.as_millis())
            );
            let next_heartbeat = Instant::now() + EVENT_SOURCE_RETRY;
            loop {
                if !keep_open
                    || timeout(POLL_INTERVAL, web.parts().drain.cancelled()).await.is_ok()
                {
                    return;
                }
                if last_change() != seen || Instant::now() >= next_heartbeat {
                    break;
                }
            }
        }
    };
    // Disable nginx response buffering, which would delay events.
    let headers = [
        ("content-type", "text/event-stream"),
        ("x-accel-buffering", "no"),
    ];
    (headers, Body::from_stream(events)).into_response()
}
