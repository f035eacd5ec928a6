//! A request body with a deadline, so that a slow or stalled sender cannot hold a concurrency
//! permit indefinitely.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use axum::body::HttpBody;
use http_body::{Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::{Status, body::Body};

use crate::status::{Failure, Transport};

pub struct DeadlineBody {
    body: Body,
    deadline: Instant,
    /// Created lazily, because most bodies arrive together with the headers.
    timer: Option<Pin<Box<Sleep>>>,
}

impl DeadlineBody {
    /// Wraps `body` so that reading fails if it is still pending at `deadline`.
    pub fn new(body: Body, deadline: Instant) -> Self {
        Self { body, deadline, timer: None }
    }
}

impl HttpBody for DeadlineBody {
    type Data = <Body as HttpBody>::Data;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Status>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            return Poll::Ready(frame);
        }
        let deadline = self.deadline;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        timer.as_mut().poll(cx).map(|()| Some(Err(Failure::from(Transport::MessageSlow).into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
