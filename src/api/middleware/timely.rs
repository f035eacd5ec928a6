//! A body that must arrive in time, so that nobody holds a call's place by sending a message slowly, or half of one.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use axum::body::HttpBody;
use http_body::{Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::{Status, body::Body};

use crate::status::{Failure, Transport};

pub struct Timely {
    body: Body,
    ends: Instant,
    /// Made only if the body has to be waited for: most arrive with their headers.
    late: Option<Pin<Box<Sleep>>>,
}

impl Timely {
    /// The body fails once `ends` has passed.
    pub fn new(body: Body, ends: Instant) -> Self {
        Self {
            body,
            ends,
            late: None,
        }
    }
}

impl HttpBody for Timely {
    type Data = <Body as HttpBody>::Data;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Status>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            return Poll::Ready(frame);
        }
        let ends = self.ends;
        let late = self.late.get_or_insert_with(|| Box::pin(sleep_until(ends)));
        late.as_mut()
            .poll(cx)
            .map(|()| Some(Err(Failure::from(Transport::MessageSlow).into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
