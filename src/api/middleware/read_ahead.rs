//! Read-ahead buffering for client streams. Incoming messages are packed into fixed-size pages,
//! which uses less memory than leaving many small messages queued in the HTTP/2 layer.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::{body::HttpBody, http::Request};
use bytes::{Bytes, BytesMut};
use http_body::Frame;
use http_body_util::BodyExt as _;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    time::Instant,
};
use tonic::{Status, body::Body};

use crate::limits::{
    FRAME_BYTES, READ_AHEAD_PAGE_BYTES, READ_AHEAD_PAGES, SHARED_READ_AHEAD_PAGES,
};

/// The pool of read-ahead pages shared by all calls on a node.
#[derive(Clone)]
pub struct ReadAhead(Arc<Semaphore>);

impl ReadAhead {
    pub fn new() -> Self {
        Self(Arc::new(Semaphore::new(SHARED_READ_AHEAD_PAGES)))
    }

    /// Spawns a task that reads the request body ahead into fixed-size memory pages, for as long as
    /// free pages are available. Adds an [`ArrivalTime`] to the request's extensions.
    pub fn wrap(&self, request: Request<Body>) -> Request<Body> {
        let (sender, receiver) = mpsc::channel(1);
        let (arrived_at, arrival_updates) = watch::channel(Instant::now());
        let mut request = request.map(|body| {
            tokio::spawn(read(body, sender, Arc::clone(&self.0)));
            Body::new(BufferedBody { chunks: receiver, arrived_at })
        });
        request.extensions_mut().insert(ArrivalTime(arrival_updates));
        request
    }
}

/// The arrival time of the body chunk that the handler read most recently.
#[derive(Clone)]
pub struct ArrivalTime(watch::Receiver<Instant>);

impl ArrivalTime {
    pub fn get(&self) -> Instant {
        *self.0.borrow()
    }
}

struct Page {
    bytes: BytesMut,
    arrived_at: Instant,
    /// The page's permit from the shared pool. A call's first page does not need one.
    _permit: Option<OwnedSemaphorePermit>,
}

impl Page {
    fn new(permit: Option<OwnedSemaphorePermit>) -> Self {
        Self {
            bytes: BytesMut::with_capacity(READ_AHEAD_PAGE_BYTES),
            arrived_at: Instant::now(),
            _permit: permit,
        }
    }

    /// Returns whether the page has too little free space for a frame of the maximum size.
    fn is_full(&self) -> bool {
        self.bytes.len() + FRAME_BYTES > READ_AHEAD_PAGE_BYTES
    }

    fn finish(self) -> (Bytes, Instant) {
        (self.bytes.freeze(), self.arrived_at)
    }
}

/// The bytes and arrival time of a page, or the error that ended the body.
type Chunk = Result<(Bytes, Instant), Status>;

/// Buffers `body` until it ends or the receiver is dropped.
async fn read(mut body: Body, sender: mpsc::Sender<Chunk>, shared: Arc<Semaphore>) {
    let mut pages: VecDeque<Page> = VecDeque::new();
    let error = loop {
        let page_full = pages.back().is_some_and(Page::is_full);
        tokio::select! {
            slot = sender.reserve(), if !pages.is_empty() => {
                let (Ok(slot), Some(page)) = (slot, pages.pop_front()) else {
                    return;
                };
                slot.send(Ok(page.finish()));
            }
            frame = body.frame(), if !page_full => match frame {
                Some(Ok(frame)) => {
                    // Skip frames that are not data. A gRPC request has no trailers.
                    let Ok(data) = frame.into_data() else {
                        continue;
                    };
                    if pages.is_empty() {
                        pages.push_back(Page::new(None));
                    }
                    if let Some(page) = pages.back_mut() {
                        page.bytes.extend_from_slice(&data);
                        page.arrived_at = Instant::now();
                    }
                }
                Some(Err(status)) => break Some(status),
                None => break None,
            },
            permit = Arc::clone(&shared).acquire_owned(),
                if page_full && pages.len() < READ_AHEAD_PAGES =>
            {
                pages.push_back(Page::new(permit.ok()));
            }
            () = sender.closed() => return,
        }
    };
    let remaining = pages.into_iter().map(|page| Ok(page.finish()));
    for chunk in remaining.chain(error.map(Err)) {
        if sender.send(chunk).await.is_err() {
            return;
        }
    }
}

struct BufferedBody {
    chunks: mpsc::Receiver<Chunk>,
    arrived_at: watch::Sender<Instant>,
}

impl HttpBody for BufferedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let chunk = ready!(self.chunks.poll_recv(cx));
        Poll::Ready(chunk.map(|chunk| {
            let (bytes, arrived_at) = chunk?;
            self.arrived_at.send_replace(arrived_at);
            Ok(Frame::data(bytes))
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::{
        convert::Infallible,
        sync::atomic::{AtomicUsize, Ordering},
        time::Duration,
    };

    use futures::StreamExt as _;

    use super::*;

    /// Returns a body of `count` small chunks followed by an error. `sent` counts the chunks that
    /// have been read.
    fn small_chunks(count: usize, sent: &Arc<AtomicUsize>) -> Body {
        let sent = Arc::clone(sent);
        let chunks = (0..count).map(move |number| {
            sent.store(number + 1, Ordering::Relaxed);
            Ok::<_, Status>(Bytes::from(format!("{number:09},")))
        });
        let chunks = chunks.chain([Err(Status::aborted("interrupted"))]);
        Body::new(axum::body::Body::from_stream(futures::stream::iter(chunks)))
    }

    #[tokio::test(start_paused = true)]
    async fn full_buffer_applies_backpressure_without_data_loss() {
        const CHUNK_BYTES: usize = 10;
        let shared = 3;
        let ahead = ReadAhead(Arc::new(Semaphore::new(shared)));
        let sent = Arc::new(AtomicUsize::new(0));
        let count = 10 * READ_AHEAD_PAGE_BYTES / CHUNK_BYTES;
        let mut body = ahead.wrap(Request::new(small_chunks(count, &sent))).into_body();
        // Tokio's paused clock advances only when all tasks are idle, so this sleep waits until the
        // reader task is blocked.
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(ahead.0.available_permits(), 0);
        let buffered = sent.load(Ordering::Relaxed) * CHUNK_BYTES;
        // The buffered data consists of at most one chunk in the channel, one page that is reserved
        // for this call, and the pages from the shared pool.
        let (min, max) =
            ((1 + shared) * READ_AHEAD_PAGE_BYTES * 3 / 4, (2 + shared) * READ_AHEAD_PAGE_BYTES);
        assert!((min..=max).contains(&buffered), "{buffered}");

        // A second call still gets its first page while the pool is exhausted.
        let other_sent = Arc::new(AtomicUsize::new(0));
        let other = ahead.wrap(Request::new(small_chunks(count, &other_sent)));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(other_sent.load(Ordering::Relaxed) * CHUNK_BYTES >= READ_AHEAD_PAGE_BYTES / 2);
        drop(other);

        let mut text = Vec::new();
        let last_frame = loop {
            match body.frame().await {
                Some(Ok(frame)) => text.extend(frame.into_data().expect("data")),
                other => break other,
            }
        };
        assert!(matches!(last_frame, Some(Err(status)) if status.message() == "interrupted"));
        let expected = (0..count).map(|number| format!("{number:09},"));
        assert!(text == expected.collect::<String>().into_bytes());
        drop(body);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(ahead.0.available_permits(), shared);
    }

    #[tokio::test(start_paused = true)]
    async fn dropping_body_stops_read_ahead() {
        let tracker = Arc::new(());
        let captured = Arc::clone(&tracker);
        let silent = futures::stream::pending::<Result<Bytes, Infallible>>().map(move |chunk| {
            let _ = &captured;
            chunk
        });
        let body = Body::new(axum::body::Body::from_stream(silent));
        let read = ReadAhead::new().wrap(Request::new(body));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(Arc::strong_count(&tracker), 2);
        drop(read);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(Arc::strong_count(&tracker), 1);
    }
}
