//! The response body of a long-lived call. The body holds the call's concurrency permit, ends the
//! stream when the caller's credentials become invalid, and shares the runtime thread with other
//! tasks.

use std::{
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::{
    body::HttpBody,
    http::{HeaderMap, header},
};
use futures::{FutureExt as _, future::BoxFuture};
use http_body::Frame;
use refrain_storage::TIME_SLICE;
use tokio::time::Instant;
use tonic::{Status, body::Body};

use super::error_response;
use crate::status::Transport;

pub struct LongLivedBody<P> {
    body: Body,
    /// Resolves when the caller's credentials become invalid. Set to `None` once the body has ended
    /// for that reason.
    invalidated: Option<BoxFuture<'static, ()>>,
    grpc: bool,
    /// Time spent producing frames since the body last yielded.
    busy: Duration,
    _permit: P,
}

impl<P> LongLivedBody<P> {
    /// Wraps `body` so that it ends when `invalidated` resolves. `permit` is released when the body
    /// is dropped.
    pub fn new(body: Body, invalidated: BoxFuture<'static, ()>, grpc: bool, permit: P) -> Self {
        Self {
            body,
            invalidated: Some(invalidated),
            grpc,
            busy: Duration::ZERO,
            _permit: permit,
        }
    }
}

impl<P: Unpin> HttpBody for LongLivedBody<P> {
    type Data = <Body as HttpBody>::Data;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Status>>> {
        // Poll `invalidated` before the body. A busy stream always has a frame ready, so polling
        // the body first could hide the invalidation forever.
        let Some(invalidated) = &mut self.invalidated else {
            return Poll::Ready(None);
        };
        if invalidated.poll_unpin(cx).is_pending() {
            // A stream cannot yield by itself: if tonic has buffered a message, it turns `Pending`
            // into a frame, and hyper polls again immediately.
            if self.busy >= TIME_SLICE {
                self.busy = Duration::ZERO;
                ready!(pin!(tokio::task::yield_now()).poll(cx));
            }
            let started_at = Instant::now();
            let frame = Pin::new(&mut self.body).poll_frame(cx);
            self.busy += started_at.elapsed();
            return frame;
        }
        self.invalidated = None;
        // Only gRPC needs a final status. An `EventSource` client reconnects automatically.
        let last = self
            .grpc
            .then(|| Ok(Frame::trailers(principal_changed_trailers())));
        Poll::Ready(last)
    }

    fn is_end_stream(&self) -> bool {
        self.invalidated.is_none() || self.body.is_end_stream()
    }
}

/// Returns the trailers that end a gRPC stream with `PRINCIPAL_CHANGED`.
fn principal_changed_trailers() -> HeaderMap {
    let (mut head, _) = error_response(Transport::PrincipalChanged.into(), true).into_parts();
    head.headers.remove(header::CONTENT_TYPE);
    head.headers
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::{future, stream};
    use http_body_util::BodyExt as _;

    use super::*;

    #[tokio::test]
    async fn stream_that_is_always_ready_lets_other_tasks_run() {
        let frames = stream::repeat_with(|| {
            // Simulates the CPU time of a frame.
            std::thread::sleep(TIME_SLICE);
            Ok::<_, Infallible>("frame")
        });
        let body = Body::new(axum::body::Body::from_stream(frames));
        let mut body = LongLivedBody::new(body, future::pending().boxed(), true, ());
        let other = tokio::spawn(async {});
        for _ in 0..3 {
            body.frame().await.unwrap().unwrap();
        }
        assert!(other.is_finished());
    }
}
