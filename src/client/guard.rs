//! A `tower` middleware that calls the inner service only after a fresh ALLOW from the cluster.
//!
//! You provide a function that maps each request to a check. The layer runs the check and forwards
//! the request only on ALLOW. It returns a denial response instead if the decision is DENY, if the
//! check fails or times out, or if the request does not identify a subject.
//!
#![doc = include_str!("doc/guard.md")]
//!
//! The middleware is ready when the inner service is ready, so backpressure propagates to the
//! caller. The inner service stays reserved for a request during its check, which takes no longer
//! than the client's deadline.

use std::{
    fmt, mem,
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use http::StatusCode;
use refrain_base::browser_cookie;
use refrain_proto::v1::{CheckRequest, Reason};
use tonic::Code;
use tower::{Layer, Service};

use super::{
    Client, Error,
    decision::{Allowed, Cause, Denied},
    error::reason,
};

/// A layer that checks each request before the inner service handles it. See the
/// [module documentation](self).
pub struct GuardLayer<Req, Q, A> {
    client: Client,
    make_check: Arc<Q>,
    denied: Arc<A>,
    hand_over: fn(&mut Req, Allowed),
    cookie_denies: fn(&Req, &str) -> bool,
    has_signal: fn(&Req) -> bool,
    allow_anonymous: bool,
}

/// A service wrapped by a `GuardLayer`.
pub struct Guard<S, Req, Q, A> {
    inner: S,
    layer: GuardLayer<Req, Q, A>,
}

impl<Req, Q, A> GuardLayer<Req, Q, A> {
    /// Creates a layer that calls `make_check` to build the check for each request, and `denied` to
    /// build the response to a denial.
    ///
    /// `make_check` returns `None` for a request that does not identify a subject. By default, such
    /// a request is denied with the reason [`NOBODY_NAMED`](reason::NOBODY_NAMED). Call
    /// [`GuardLayer::let_others_pass`] to forward it instead.
    pub fn new<Res>(client: Client, make_check: Q, denied: A) -> Self
    where
        Q: Fn(&Req) -> Option<CheckRequest>,
        A: Fn(Denied) -> Res,
    {
        Self {
            client,
            make_check: Arc::new(make_check),
            denied: Arc::new(denied),
            hand_over: |_, _| {},
            cookie_denies: |_, _| false,
            has_signal: |_| false,
            allow_anonymous: false,
        }
    }

    /// Sets the function that attaches the [`Allowed`] decision to the request, for use by the
    /// inner service.
    #[must_use]
    pub fn hand_over(mut self, hand_over: fn(&mut Req, Allowed)) -> Self {
        self.hand_over = hand_over;
        self
    }

    /// Forwards requests without a check if `make_check` returns `None`. Use this if some routes do
    /// not process personal data.
    ///
    /// With this option, do not return `None` when a route needs a subject and the request lacks
    /// one, because the request would bypass the check. Return a check with no identifiers instead.
    /// The cluster rejects that check, so the request is denied.
    #[must_use]
    pub fn let_others_pass(mut self) -> Self {
        self.allow_anonymous = true;
        self
    }

    /// Replaces the function that builds the response to a denial.
    #[must_use]
    pub fn denied<Res, D: Fn(Denied) -> Res>(self, denied: D) -> GuardLayer<Req, Q, D> {
        GuardLayer {
            client: self.client,
            make_check: self.make_check,
            denied: Arc::new(denied),
            hand_over: self.hand_over,
            has_signal: self.has_signal,
            cookie_denies: self.cookie_denies,
            allow_anonymous: self.allow_anonymous,
        }
    }
}

impl<B, C: Default, Q> GuardLayer<http::Request<B>, Q, fn(Denied) -> http::Response<C>> {
    /// Creates a layer for HTTP services. See [`GuardLayer::new`].
    ///
    /// The [`Allowed`] decision is inserted into the request's extensions. A denial produces an
    /// empty response with the code returned by [`status`]. An opt-out in the cookie of
    /// `refrain.js` also denies a nonessential purpose, with the reason
    /// [`BROWSER_OPT_OUT`](reason::BROWSER_OPT_OUT). The header `Sec-GPC: 1` sets
    /// [`CheckRequest::gpc`].
    pub fn http(client: Client, make_check: Q) -> Self
    where
        Q: Fn(&http::Request<B>) -> Option<CheckRequest>,
    {
        let denied: fn(Denied) -> http::Response<C> = |denied| {
            let mut response = http::Response::new(C::default());
            *response.status_mut() = status(&denied);
            response
        };
        Self {
            hand_over: |request, allowed| {
                request.extensions_mut().insert(allowed);
            },
            cookie_denies: |request, purpose| cookie_denies(request.headers(), purpose, true),
            has_signal: |request| has_signal(request.headers()),
            ..Self::new(client, make_check, denied)
        }
    }
}

/// Returns whether a request has the Global Privacy Control header, `Sec-GPC: 1`.
pub fn has_signal(headers: &http::HeaderMap) -> bool {
    // Some proxies join repeated headers with commas.
    let values = headers.get_all("sec-gpc").into_iter();
    let mut items = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    items.any(|item| item.trim_ascii() == b"1")
}

/// Returns whether the cookie of `refrain.js` contains an opt-out of `purpose`.
///
/// Use this for requests that no guard handles, such as anonymous ones. The cookie can only deny:
/// `false` does not replace a check. Do not call this for an essential purpose.
pub fn cookie_denies(headers: &http::HeaderMap, purpose: &str, signed_in: bool) -> bool {
    let cookies = headers.get_all(http::header::COOKIE).into_iter();
    let cookies = browser_cookie::read(cookies.map(http::HeaderValue::as_bytes), signed_in);
    cookies.iter().any(|choices| choices.deny(purpose))
}

/// Returns the HTTP status code for a denial.
///
/// The code is 403 for a DENY decision, an opt-out in the cookie or a request without a subject,
/// and 503 if the check failed.
pub fn status(denied: &Denied) -> StatusCode {
    match &denied.cause {
        Cause::Decided(_) => StatusCode::FORBIDDEN,
        Cause::Unanswered(error) => match error.reason() {
            reason::NOBODY_NAMED | reason::BROWSER_OPT_OUT => StatusCode::FORBIDDEN,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        },
    }
}

impl<S, Req, Q, A> Layer<S> for GuardLayer<Req, Q, A> {
    type Service = Guard<S, Req, Q, A>;

    fn layer(&self, inner: S) -> Self::Service {
        Guard { inner, layer: self.clone() }
    }
}

impl<S, Req, Q, A> Service<Req> for Guard<S, Req, Q, A>
where
    S: Service<Req> + Clone + Send + 'static,
    S::Future: Send,
    Req: Send + 'static,
    Q: Fn(&Req) -> Option<CheckRequest> + Send + Sync + 'static,
    A: Fn(Denied) -> S::Response + Send + Sync + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Req) -> Self::Future {
        // Call the instance on which `poll_ready` succeeded, because its clone may not be ready.
        let clone = self.inner.clone();
        let mut ready = mem::replace(&mut self.inner, clone);
        let layer = self.layer.clone();
        let check = (layer.make_check)(&request)
            .map(|check| CheckRequest { gpc: check.gpc || (layer.has_signal)(&request), ..check });
        let has_opt_out =
            check.as_ref().is_some_and(|check| (layer.cookie_denies)(&request, &check.purpose));
        Box::pin(async move {
            match check {
                Some(check) => match layer.client.check(check).await {
                    Ok(allowed) if has_opt_out && !ignores_cookie(allowed.answer().reason()) => {
                        return Ok((layer.denied)(browser_opt_out()));
                    }
                    Ok(allowed) => (layer.hand_over)(&mut request, allowed),
                    Err(denied) => return Ok((layer.denied)(denied)),
                },
                None if layer.allow_anonymous => {}
                None => return Ok((layer.denied)(missing_subject())),
            }
            ready.call(request).await
        })
    }
}

/// Returns whether an ALLOW applies even if the browser's cookie has an opt-out.
fn ignores_cookie(reason: Reason) -> bool {
    match reason {
        Reason::Essential => true,
        Reason::Unspecified
        | Reason::OptedOut
        | Reason::DefaultDeny
        | Reason::OptedIn
        | Reason::DefaultAllow
        | Reason::Overridden
        | Reason::Unconfirmed
        | Reason::Bounced
        | Reason::ConsentEnded => false,
    }
}

fn missing_subject() -> Denied {
    let message = "the request contains no identifier for the opt-out check";
    Error::local(Code::InvalidArgument, reason::NOBODY_NAMED, message).into()
}

fn browser_opt_out() -> Denied {
    let message = "the visitor opted out in this browser";
    Error::local(Code::PermissionDenied, reason::BROWSER_OPT_OUT, message).into()
}

// Implemented manually, because `#[derive(Clone)]` would require the request type and the closures
// to be `Clone`.

impl<Req, Q, A> Clone for GuardLayer<Req, Q, A> {
    fn clone(&self) -> Self {
        Self {
            client: self.client.clone(),
            make_check: Arc::clone(&self.make_check),
            denied: Arc::clone(&self.denied),
            hand_over: self.hand_over,
            has_signal: self.has_signal,
            cookie_denies: self.cookie_denies,
            allow_anonymous: self.allow_anonymous,
        }
    }
}

impl<S: Clone, Req, Q, A> Clone for Guard<S, Req, Q, A> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), layer: self.layer.clone() }
    }
}

impl<Req, Q, A> fmt::Debug for GuardLayer<Req, Q, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GuardLayer").finish_non_exhaustive()
    }
}
