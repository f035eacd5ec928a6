//! Authentication and coarse-grained authorization.
//!
//! The access check runs before the request body is read, so messages from unauthenticated callers
//! are never decoded. The check verifies only that the caller has a permission for this kind of
//! call. The `auth` crate checks namespaces and purposes after the message is decoded.
//!
//! For gRPC, the path identifies the call. For REST, the call is not known until the request has
//! been routed. The access check therefore only authenticates a REST caller, and the route's
//! [`CallPolicy`] performs the authorization.

use std::sync::Arc;

use axum::{
    extract::{Request, State},
    http::{self, Extensions, HeaderMap, HeaderName, HeaderValue, header},
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
    routing::MethodRouter,
};
use futures::{
    FutureExt as _,
    future::{self, BoxFuture},
};
use refrain_auth::{
    AuthenticationError, Bearer, Caller,
    Permission::{self, Cluster, Import, OptOut},
    PermissionDenied, PresentedCredentials, PrincipalStore, RateLimiter, Requirement,
};
use refrain_domain::Millis;
use refrain_net::Remote;
use tokio::time::{Instant, sleep_until};

pub use super::policy::CallPolicy;
use super::policy::{GRPC_PREFIX, PoolKind};
use crate::status::{Failure, Transport};

/// Paths that require no authentication, in addition to `OPEN_PREFIXES` and the public RPCs.
const OPEN_PATHS: [&str; 9] = [
    "/checkpoint",
    "/",
    "/console",
    "/journal/keys",
    "/livez",
    "/readyz",
    "/readyz/links",
    "/openapi.json",
    "/docs",
];
const OPEN_PREFIXES: [&str; 7] = [
    "/docs/",
    // The console authenticates users itself and redirects unauthenticated ones to the sign-in
    // page.
    "/console/",
    "/.well-known/",
    // Links are authenticated by their signature.
    "/u/",
    "/grpc.health.v1.Health/",
    "/grpc.reflection.v1.ServerReflection/",
    "/grpc.reflection.v1alpha.ServerReflection/",
];

const PROXY_PREFIXES: [&str; 2] = ["/authorize/", "/envoy.service.auth.v3.Authorization/"];

fn is_open_path(path: &str) -> bool {
    OPEN_PATHS.contains(&path) || OPEN_PREFIXES.iter().any(|prefix| path.starts_with(prefix))
}

/// A REST caller that has been authenticated, but not yet authorized by the route's [`CallPolicy`].
///
/// Handlers extract a [`Caller`], which only the policy provides. A route without a policy
/// therefore rejects every request.
#[derive(Clone)]
struct Authenticated(Caller);

/// Returns the caller of a request that has passed the access check, unless the path is public.
pub(super) fn caller_of<T>(request: &http::Request<T>) -> Option<&Caller> {
    let extensions = request.extensions();
    let authenticated = || Some(&extensions.get::<Authenticated>()?.0);
    extensions.get::<Caller>().or_else(authenticated)
}

/// Response extension with the name of the API call that a REST route maps to.
#[derive(Debug, Clone, Copy)]
pub struct CallName(pub &'static str);

impl CallPolicy {
    /// Wraps `handlers` in a layer that enforces this policy.
    pub fn guard<S>(self, handlers: MethodRouter<S>) -> MethodRouter<S>
    where
        S: Clone + Send + Sync + 'static,
    {
        handlers.route_layer(middleware::from_fn_with_state(self, enforce_policy))
    }
}

async fn enforce_policy(
    State(policy): State<CallPolicy>,
    mut request: Request,
    next: Next,
) -> Response {
    let authenticated = request.extensions_mut().remove::<Authenticated>();
    let caller = authenticated
        .ok_or_else(|| Failure::from(AuthenticationError::TokenMissing))
        .and_then(|Authenticated(caller)| {
            require_any_permission(&caller, policy.permissions)?;
            Ok((caller, apply_rate_limit(&request, policy.permissions)?))
        });
    let mut response = match caller {
        Ok((caller, ready_at)) => {
            if let Some(ready_at) = ready_at {
                sleep_until(ready_at).await;
            }
            request.extensions_mut().insert(caller);
            next.run(request).await
        }
        Err(failure) => failure.into_response(),
    };
    response.extensions_mut().insert(CallName(policy.call));
    response
}

/// Rejects a caller that has none of `permissions` in any scope.
pub fn require_any_permission(caller: &Caller, permissions: &[Permission]) -> Result<(), Failure> {
    if permissions.iter().any(|permission| caller.has_permission(*permission)) {
        return Ok(());
    }
    let missing = permissions.first().copied().unwrap_or(Cluster);
    let principal = caller.principal().clone();
    Err(PermissionDenied::new(principal, &Requirement::anywhere(missing)).into())
}

/// Applies the principal's rate limit. If the call must be delayed, returns the time at which it
/// may proceed.
///
/// An opt-out or import that exceeds the limit is delayed, provided that it can still meet its
/// deadline. Any other call that exceeds the limit is rejected.
fn apply_rate_limit<T>(
    request: &http::Request<T>,
    permissions: &[Permission],
) -> Result<Option<Instant>, Failure> {
    let Some(CallerLimits { rate_limiter, wait_deadline }) = request.extensions().get() else {
        return Ok(None);
    };
    let now = Instant::now();
    let may_wait = permissions.iter().any(|permission| matches!(permission, OptOut | Import));
    let start_at = rate_limiter.call(if may_wait { *wait_deadline } else { now })?;
    Ok((start_at > now).then_some(start_at))
}

/// Request extension with the caller's rate limiter. Absent if the caller has no limits.
#[derive(Clone)]
pub struct CallerLimits {
    pub rate_limiter: RateLimiter,
    /// The latest time until which the rate limiter may delay the call.
    wait_deadline: Instant,
}

/// Authenticates callers and checks their permission for the kind of call.
pub struct AccessControl {
    principals: Arc<PrincipalStore>,
    insecure: bool,
}

impl AccessControl {
    pub fn new(principals: Arc<PrincipalStore>, insecure: bool) -> Self {
        Self { principals, insecure }
    }

    /// Waits until the pending attempt to fetch an OIDC issuer's keys has finished.
    pub async fn wait_for_issuer_keys(&self, issuer: &str) {
        self.principals.keys().wait_for_fetch(issuer).await;
    }

    /// Returns a future that resolves when the caller's credentials expire or its principal
    /// changes, so that a long-lived call can be ended.
    pub fn caller_invalidated<T>(&self, request: &http::Request<T>) -> BoxFuture<'static, ()> {
        match caller_of(request) {
            Some(caller) => self.principals.invalidated(caller).boxed(),
            None => future::pending().boxed(),
        }
    }

    /// Authenticates and authorizes a request based on its path and headers, and stores the caller
    /// in the request's extensions. `policy` is `None` unless the path is that of a known RPC.
    ///
    /// If the rate limiter delays the call, returns the time at which the call may proceed.
    /// `wait_deadline` returns the latest time until which the call may be delayed.
    pub fn check<T>(
        &self,
        request: &mut http::Request<T>,
        policy: Option<&CallPolicy>,
        wait_deadline: impl FnOnce(&HeaderMap) -> Instant,
    ) -> Result<Option<Instant>, Failure> {
        let path = request.uri().path();
        if policy.map_or_else(|| is_open_path(path), CallPolicy::is_public) {
            return Ok(None);
        }
        let authorization = request.headers().get_all(header::AUTHORIZATION);
        let bearer = Bearer::from_values(authorization.iter().map(HeaderValue::as_bytes));
        let mut presented =
            credentials(request.version(), request.headers(), request.extensions(), bearer);
        // Proxies run as users of their own, and get only the checks of rules that name `local`.
        presented.is_other_user &= !PROXY_PREFIXES.iter().any(|prefix| path.starts_with(prefix));
        let caller = self.principals.authenticate(&presented, self.insecure)?;
        if let Some(rate_limiter) = self
            .principals
            .rate_limiter(&caller)
            .filter(|_| policy.is_none_or(|policy| policy.pool != PoolKind::Renewals))
        {
            let wait_deadline = wait_deadline(request.headers());
            request.extensions_mut().insert(CallerLimits { rate_limiter, wait_deadline });
        }
        match policy {
            Some(policy) => {
                require_any_permission(&caller, policy.permissions)?;
                let ready_at = apply_rate_limit(request, policy.permissions)?;
                request.extensions_mut().insert(caller);
                Ok(ready_at)
            }
            None if request.uri().path().starts_with(GRPC_PREFIX) => {
                Err(Transport::MethodUnknown.into())
            }
            None => {
                request.extensions_mut().insert(Authenticated(caller));
                Ok(None)
            }
        }
    }
}

/// Collects the credentials that a request presents.
pub fn credentials<'a>(
    version: http::Version,
    headers: &'a HeaderMap,
    extensions: &'a Extensions,
    bearer: Bearer<'a>,
) -> PresentedCredentials<'a> {
    let remote = extensions.get::<Remote>();
    let certificate = remote.and_then(|remote| remote.certificate.as_deref());
    PresentedCredentials {
        bearer,
        address: remote.and_then(|remote| remote.address),
        is_other_user: remote.is_some_and(|remote| remote.is_other_user),
        certificate: certificate
            .map(|certificate| (&*certificate.names, Millis(certificate.expires_at))),
        // By default, nginx adds no header, but uses a version that clients have abandoned.
        proxied: proxy_header(headers)
            .or((version == http::Version::HTTP_10).then_some("HTTP/1.0")),
    }
}

/// Returns the name of a header that shows that the request came through a proxy, if there is one.
fn proxy_header(headers: &HeaderMap) -> Option<&str> {
    let mut names = headers.keys().map(HeaderName::as_str);
    names.find(|name| is_proxy_header(name))
}

pub fn is_proxy_header(header: &str) -> bool {
    matches!(header, "forwarded" | "via" | "x-real-ip") || header.starts_with("x-forwarded-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_headers_are_detected() {
        for name in ["Forwarded", "Via", "X-Real-IP", "X-Forwarded-For", "x-forwarded-proto"] {
            let mut headers = HeaderMap::new();
            headers.insert("x-forwarder", HeaderValue::from_static("1"));
            headers.insert("host", HeaderValue::from_static("x-forwarded-for"));
            assert_eq!(proxy_header(&headers), None);
            let name: HeaderName = name.parse().expect("valid header name");
            // The header marks the request as proxied even if its value is empty.
            headers.insert(name.clone(), HeaderValue::from_static(""));
            assert_eq!(proxy_header(&headers), Some(name.as_str()));
        }
    }
}
