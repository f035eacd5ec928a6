//! The body of a call that stays open: it keeps the call's place, and ends when its caller may no longer go on.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use axum::{
    body::HttpBody,
    http::{HeaderMap, header},
};
use futures::{FutureExt as _, future::BoxFuture};
use http_body::Frame;
use tonic::{Status, body::Body};

use super::respond;
use crate::status::Transport;

pub struct UntilOutdated<P> {
    body: Body,
    /// None once it has ended the body.
    outdated: Option<BoxFuture<'static, ()>>,
    grpc: bool,
    _place: P,
}

impl<P> UntilOutdated<P> {
    /// The body ends when `outdated` does; `place` is given back then.
    pub fn new(body: Body, outdated: BoxFuture<'static, ()>, grpc: bool, place: P) -> Self {
        Self {
            body,
            outdated: Some(outdated),
            grpc,
            _place: place,
        }
    }
}

impl<P: Unpin> HttpBody for UntilOutdated<P> {
    type Data = <Body as HttpBody>::Data;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Status>>> {
        // First, since a busy stream always has a frame.
        let Some(outdated) = &mut self.outdated else {
            return Poll::Ready(None);
        };
        if outdated.poll_unpin(cx).is_pending() {
            return Pin::new(&mut self.body).poll_frame(cx);
        }
        self.outdated = None;
        // An event source opens its stream again by itself.
        let last = self.grpc.then(|| Ok(Frame::trailers(changed())));
        Poll::Ready(last)
    }

    fn is_end_stream(&self) -> bool {
        self.outdated.is_none() || self.body.is_end_stream()
    }
}

/// The status at the end of a stream whose caller was changed.
fn changed() -> HeaderMap {
    let (mut head, _) = respond(Transport::PrincipalChanged.into(), true).into_parts();
    head.headers.remove(header::CONTENT_TYPE);
    head.headers
}
