//! Reads ahead what a caller streams while its call is busy: many small messages take less room here than in the transport.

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

use crate::limits::{FRAME_BYTES, READ_AHEAD_PAGE_BYTES, READ_AHEAD_PAGES, READ_AHEAD_SHARED};

/// The room that all calls of a node share.
#[derive(Clone)]
pub struct ReadAhead(Arc<Semaphore>);

impl ReadAhead {
    pub fn new() -> Self {
        Self(Arc::new(Semaphore::new(READ_AHEAD_SHARED)))
    }

    /// Has the body of a call read ahead until there is no more room. [`CameIn`] is put into the call's extensions.
    pub fn of(&self, call: Request<Body>) -> Request<Body> {
        let (pages, taken) = mpsc::channel(1);
        let (came_in, told) = watch::channel(Instant::now());
        let mut call = call.map(|body| {
            tokio::spawn(read(body, pages, Arc::clone(&self.0)));
            Body::new(Taken { taken, came_in })
        });
        call.extensions_mut().insert(CameIn(told));
        call
    }
}

/// When the last of what was read from the body had arrived.
#[derive(Clone)]
pub struct CameIn(watch::Receiver<Instant>);

impl CameIn {
    pub fn when(&self) -> Instant {
        *self.0.borrow()
    }
}

struct Page {
    bytes: BytesMut,
    came_in: Instant,
    /// Its place in the shared room; the first page needs none.
    _room: Option<OwnedSemaphorePermit>,
}

impl Page {
    fn new(room: Option<OwnedSemaphorePermit>) -> Self {
        Self {
            bytes: BytesMut::with_capacity(READ_AHEAD_PAGE_BYTES),
            came_in: Instant::now(),
            _room: room,
        }
    }

    /// Whether another frame might not fit.
    fn full(&self) -> bool {
        self.bytes.len() + FRAME_BYTES > READ_AHEAD_PAGE_BYTES
    }

    fn done(self) -> (Bytes, Instant) {
        (self.bytes.freeze(), self.came_in)
    }
}

/// A page, or why there are no more.
type Piece = Result<(Bytes, Instant), Status>;

/// Reads a body to its end, or until it is dropped.
async fn read(mut body: Body, taken: mpsc::Sender<Piece>, shared: Arc<Semaphore>) {
    let mut pages: VecDeque<Page> = VecDeque::new();
    let ended = loop {
        let full = pages.back().is_some_and(Page::full);
        tokio::select! {
            place = taken.reserve(), if !pages.is_empty() => {
                let (Ok(place), Some(page)) = (place, pages.pop_front()) else {
                    return;
                };
                place.send(Ok(page.done()));
            }
            frame = body.frame(), if !full => match frame {
                Some(Ok(frame)) => {
                    // A gRPC request has no trailers.
                    let Ok(data) = frame.into_data() else {
                        continue;
                    };
                    if pages.is_empty() {
                        pages.push_back(Page::new(None));
                    }
                    if let Some(page) = pages.back_mut() {
                        page.bytes.extend_from_slice(&data);
                        page.came_in = Instant::now();
                    }
                }
                Some(Err(status)) => break Some(status),
                None => break None,
            },
            room = Arc::clone(&shared).acquire_owned(), if full && pages.len() < READ_AHEAD_PAGES => {
                pages.push_back(Page::new(room.ok()));
            }
            () = taken.closed() => return,
        }
    };
    let rest = pages.into_iter().map(|page| Ok(page.done()));
    for piece in rest.chain(ended.map(Err)) {
        if taken.send(piece).await.is_err() {
            return;
        }
    }
}

struct Taken {
    taken: mpsc::Receiver<Piece>,
    came_in: watch::Sender<Instant>,
}

impl HttpBody for Taken {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let piece = ready!(self.taken.poll_recv(cx));
        Poll::Ready(piece.map(|piece| {
            let (bytes, came_in) = piece?;
            self.came_in.send_replace(came_in);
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

    /// A body of many small pieces that counts those which were taken, and breaks off after the last.
    fn small_pieces(count: usize, sent: &Arc<AtomicUsize>) -> Body {
        let sent = Arc::clone(sent);
        let pieces = (0..count).map(move |number| {
            sent.store(number + 1, Ordering::Relaxed);
            Ok::<_, Status>(Bytes::from(format!("{number:09},")))
        });
        let pieces = pieces.chain([Err(Status::aborted("broke off"))]);
        Body::new(axum::body::Body::from_stream(futures::stream::iter(pieces)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_sender_waits_when_the_room_is_full_and_nothing_is_lost() {
        const PIECE: usize = 10;
        let shared = 3;
        let ahead = ReadAhead(Arc::new(Semaphore::new(shared)));
        let sent = Arc::new(AtomicUsize::new(0));
        let count = 10 * READ_AHEAD_PAGE_BYTES / PIECE;
        let mut body = ahead
            .of(Request::new(small_pieces(count, &sent)))
            .into_body();
        // The clock moves on when there is nothing left to do.
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(ahead.0.available_permits(), 0);
        let waits = sent.load(Ordering::Relaxed) * PIECE;
        // The piece that is about to be read, its own page, and the shared ones.
        let (least, most) = (
            (1 + shared) * READ_AHEAD_PAGE_BYTES * 3 / 4,
            (2 + shared) * READ_AHEAD_PAGE_BYTES,
        );
        assert!((least..=most).contains(&waits), "{waits}");

        // Another gets its own page all the same.
        let others = Arc::new(AtomicUsize::new(0));
        let other = ahead.of(Request::new(small_pieces(count, &others)));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(others.load(Ordering::Relaxed) * PIECE >= READ_AHEAD_PAGE_BYTES / 2);
        drop(other);

        let mut text = Vec::new();
        let broke_off = loop {
            match body.frame().await {
                Some(Ok(frame)) => text.extend(frame.into_data().expect("data")),
                other => break other,
            }
        };
        assert!(matches!(broke_off, Some(Err(status)) if status.message() == "broke off"));
        let expected = (0..count).map(|number| format!("{number:09},"));
        assert!(text == expected.collect::<String>().into_bytes());
        drop(body);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(ahead.0.available_permits(), shared);
    }

    #[tokio::test(start_paused = true)]
    async fn a_dropped_body_is_not_read_on() {
        let held = Arc::new(());
        let holds = Arc::clone(&held);
        let silent = futures::stream::pending::<Result<Bytes, Infallible>>().map(move |piece| {
            let _ = &holds;
            piece
        });
        let body = Body::new(axum::body::Body::from_stream(silent));
        let read = ReadAhead::new().of(Request::new(body));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(Arc::strong_count(&held), 2);
        drop(read);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
