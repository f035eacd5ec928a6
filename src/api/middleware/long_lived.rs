//! The response body of a long-lived call. The body holds the call's concurrency permit, ends the
//! stream when the caller's credentials become invalid, and shares the runtime thread with other
//! tasks.
//!
//! A stream yields after each time slice. Watches and exports then wait in one queue, and backups
//! and gate snapshots in another. Check and report streams do not wait for other streams.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::{
    body::HttpBody,
    http::{HeaderMap, header},
};
use futures::{FutureExt as _, future::BoxFuture};
use http_body::Frame;
use refrain_base::TIME_SLICE;
use tokio::{sync::Mutex, task::JoinHandle, time::Instant};
use tonic::{Status, body::Body};

use super::error_response;
use crate::status::Transport;

/// A FIFO queue of streams that have used up their time slice. Other tasks run before each stream
/// resumes, so that many busy streams do not delay Raft's heartbeats.
#[derive(Clone, Default)]
pub struct StreamQueue(Arc<Mutex<()>>);

impl StreamQueue {
    /// Waits in a separate task, so that a body that hyper stops polling cannot block the queue.
    fn next_turn(&self) -> JoinHandle<()> {
        let queue = Arc::clone(&self.0);
        tokio::spawn(async move {
            let _front = queue.lock().await;
            tokio::task::yield_now().await;
        })
    }
}

pub struct LongLivedBody<P> {
    body: Body,
    /// Resolves when the caller's credentials become invalid. Set to `None` once the body has ended
    /// for that reason.
    invalidated: Option<BoxFuture<'static, ()>>,
    grpc: bool,
    /// Time spent producing frames since the body last yielded.
    busy: Duration,
    queue: StreamQueue,
    turn: Option<JoinHandle<()>>,
    _permit: P,
}

impl<P> LongLivedBody<P> {
    /// Wraps `body` so that it ends when `invalidated` resolves. `permit` is released when the body
    /// is dropped.
    pub fn new(
        body: Body,
        invalidated: BoxFuture<'static, ()>,
        grpc: bool,
        queue: StreamQueue,
        permit: P,
    ) -> Self {
        Self {
            body,
            invalidated: Some(invalidated),
            grpc,
            busy: Duration::ZERO,
            queue,
            turn: None,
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
                self.turn = Some(self.queue.next_turn());
            }
            if let Some(turn) = &mut self.turn {
                // The task fails only if the runtime is shutting down.
                let _ = ready!(turn.poll_unpin(cx));
                self.turn = None;
            }
            let started_at = Instant::now();
            let frame = Pin::new(&mut self.body).poll_frame(cx);
            self.busy += started_at.elapsed();
            return frame;
        }
        self.invalidated = None;
        // Only gRPC needs a final status. An `EventSource` client reconnects automatically.
        let last = self.grpc.then(|| Ok(Frame::trailers(principal_changed_trailers())));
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
    use std::{
        convert::Infallible,
        sync::atomic::{AtomicUsize, Ordering::Relaxed},
    };

    use futures::{future, stream};
    use http_body_util::BodyExt as _;

    use super::*;

    /// Returns a body of ten frames, each of which takes a time slice and increments `produced`.
    fn busy_body(queue: &StreamQueue, produced: Arc<AtomicUsize>) -> LongLivedBody<()> {
        let frames = stream::iter((0..10).map(move |_| {
            // Simulates the CPU time of a frame.
            std::thread::sleep(TIME_SLICE);
            produced.fetch_add(1, Relaxed);
            Ok::<_, Infallible>("frame")
        }));
        let body = Body::new(axum::body::Body::from_stream(frames));
        LongLivedBody::new(body, future::pending().boxed(), true, queue.clone(), ())
    }

    #[tokio::test]
    async fn busy_streams_share_one_time_slice() {
        let (queue, produced) = (StreamQueue::default(), Arc::new(AtomicUsize::new(0)));
        let mut bodies = Vec::new();
        for _ in 0..16 {
            let mut body = busy_body(&queue, Arc::clone(&produced));
            body.frame().await.unwrap().unwrap();
            bodies.push(body.collect());
        }
        let readers: Vec<_> = bodies.into_iter().map(tokio::spawn).collect();
        while !readers.iter().all(JoinHandle::is_finished) {
            let before = produced.load(Relaxed);
            tokio::task::yield_now().await;
            let slices = produced.load(Relaxed) - before;
            assert!(slices <= 2, "another task waited for {slices} time slices");
        }
        assert_eq!(produced.load(Relaxed), 160);
    }

    #[tokio::test]
    async fn stalled_stream_does_not_block_the_queue() {
        let queue = StreamQueue::default();
        let mut stalled = busy_body(&queue, Arc::default());
        stalled.frame().await.unwrap().unwrap();
        assert!(stalled.frame().now_or_never().is_none());

        let other = busy_body(&queue, Arc::default()).collect();
        let other = tokio::time::timeout(Duration::from_secs(60), other).await;
        assert_eq!(other.unwrap().unwrap().to_bytes(), "frame".repeat(10));
        let rest = stalled.collect().await.unwrap();
        assert_eq!(rest.to_bytes(), "frame".repeat(9));
    }
}
