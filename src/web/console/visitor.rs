//! Console authentication, CSRF protection, and API calls on behalf of the signed-in user.

use axum::{
    extract::{FromRequest, FromRequestParts, Request},
    http::{HeaderMap, Method, Uri, header, request::Parts, uri::Authority},
    middleware::Next,
    response::Response,
};
use refrain_api::{
    Call, convert,
    middleware::access::{self, CallPolicy},
    rpcs::{ApiRequest, UnaryRequest},
    status::{Failure, Transport},
};
use refrain_auth::{AccessScope, AuthenticationError, Bearer, Caller, Permission, Requirement};
use refrain_base::limits;

use super::{session, sign_in, sso_session};
use crate::{WebState, fields::Fields};

/// The service name that the console uses in API calls.
pub const SERVICE: &str = "refrain-console";

/// An authenticated console user, identified by a session cookie or a client certificate. On a node
/// with no principals configured, any user connecting from a local address is accepted.
pub struct Visitor {
    pub web: WebState,
    call: Call,
    /// Whether the visitor has a session and can therefore sign out.
    pub signed_in: bool,
    /// The revision that this node had applied before the page's data was read. The page reflects
    /// at least this revision.
    pub revision: u64,
}

impl Visitor {
    /// Returns whether the visitor has a permission for the call `Q` in any scope. For an action in
    /// one namespace, use [`Self::may_in`].
    pub fn may<Q: ApiRequest>(&self) -> bool {
        self.has_permission(Q::POLICY.permissions)
    }

    /// Returns whether the visitor has a permission for the call `Q` in `namespace`, for at least
    /// one purpose.
    pub fn may_in<Q: ApiRequest>(&self, namespace: &str) -> bool {
        convert::namespace(namespace).is_ok_and(|namespace| {
            self.caller().authorize_namespace(Q::POLICY.permissions, &namespace).is_ok()
        })
    }

    /// Returns whether the visitor has any of these permissions in any scope.
    pub fn has_permission(&self, permissions: &[Permission]) -> bool {
        access::require_any_permission(self.call.caller(), permissions).is_ok()
    }

    /// Checks that the visitor has `permission` for all purposes in `namespace`.
    pub fn require_all_purposes(
        &self,
        permission: Permission,
        namespace: &str,
    ) -> Result<(), Failure> {
        let namespace = convert::namespace(namespace)?;
        let requirement = Requirement::over(permission, Some(&namespace)).into();
        Ok(self.call.caller().authorize(&requirement, None)?)
    }

    /// Returns whether [`Self::require_all_purposes`] succeeds.
    pub fn has_all_purposes(&self, permission: Permission, namespace: &str) -> bool {
        self.require_all_purposes(permission, namespace).is_ok()
    }

    /// Returns whether the visitor may change purposes, which all namespaces share.
    pub fn can_edit_purposes(&self) -> bool {
        let requirement = Requirement {
            namespace: AccessScope::All,
            ..Requirement::anywhere(Permission::Registry)
        };
        self.call.caller().authorize(&requirement.into(), None).is_ok()
    }

    /// Returns whether the visitor has `permission` for all namespaces and purposes, as required
    /// for approvals.
    pub fn has_global_permission(&self, permission: Permission) -> bool {
        let requirement = Requirement::everywhere(permission).into();
        self.web.authority().authorize(self.call.caller(), &requirement).is_ok()
    }

    pub fn caller(&self) -> &Caller {
        self.call.caller()
    }

    pub fn name(&self) -> &str {
        self.call.caller().principal().as_str()
    }

    /// Returns the current schema version. Pages are built from the live registry, so they always
    /// satisfy schema floors.
    pub async fn schema_version(&self) -> Result<u32, Failure> {
        let authority = self.web.authority();
        authority.catch_up(self.call.deadline().step()).await?;
        Ok(authority.registry().schema_version())
    }

    /// Returns the current time in seconds since the Unix epoch.
    pub fn now(&self) -> i64 {
        i64::try_from(self.web.parts().clock.now().0 / 1_000).unwrap_or(i64::MAX)
    }

    /// Fails if the principal was changed or removed, or its credentials expired, after the request
    /// was authenticated. That happens before the request body is read.
    pub fn ensure_valid(&self) -> Result<(), Failure> {
        let is_valid = self.web.parts().principals.is_valid(self.call.caller());
        Ok(is_valid.then_some(()).ok_or(Transport::PrincipalChanged)?)
    }

    /// Makes an API call under its own policy.
    pub async fn send<Q: UnaryRequest>(&self, request: Q) -> Result<Q::Response, Failure> {
        request.serve(&self.web, self.call(Q::POLICY)?).await
    }

    /// Authorizes and rate-limits an API call in the same way as for gRPC and REST. Use
    /// [`Self::send`] instead if the page makes a single call to an RPC.
    pub fn call(&self, policy: CallPolicy) -> Result<Call, Failure> {
        self.ensure_valid()?;
        access::require_any_permission(self.call.caller(), policy.permissions)?;
        self.call.charge_call()?;
        Ok(self.call.clone())
    }
}

impl FromRequestParts<WebState> for Visitor {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, web: &WebState) -> Result<Self, Response> {
        let cookie = session::session_value(&parts.headers);
        let now = web.parts().clock.now();
        let session =
            cookie.as_ref().and_then(|value| web.shared.session.open(session::SESSION, value, now));
        let bearer = match &session {
            Some(contents) => Bearer::Token(&contents.token),
            None => Bearer::Missing,
        };
        let (principals, insecure) = (&web.parts().principals, web.parts().insecure);
        let caller = if let Some(contents) = &session
            && contents.sso_login_at.is_some()
        {
            sso_session::resume(web, &contents.token, contents.expires_at).await
        } else {
            let credentials =
                access::credentials(parts.version, &parts.headers, &parts.extensions, bearer);
            principals.authenticate(&credentials, insecure)
        };
        let caller = match caller {
            Ok(caller) => caller,
            // Signing in cannot fix these errors, so show the error instead of the sign-in form.
            Err(
                error @ (AuthenticationError::NotLoopback
                | AuthenticationError::OtherUser
                | AuthenticationError::Proxied { .. }
                | AuthenticationError::IssuerUnavailable { .. }),
            ) => return Err(sign_in::failure_page(&error.into())),
            Err(_) => return Err(sign_in::prompt(web, cookie.is_some(), parts.uri.path())),
        };
        if is_local(&caller) && !is_local_host(&parts.headers, &parts.uri) {
            return Err(sign_in::host_not_allowed());
        }
        let caller = demo_role(web, &caller, &parts.headers).unwrap_or(caller);
        let limiter = principals.rate_limiter(&caller);
        let deadline = web.deadline(&parts.headers).with_arrival(&parts.extensions);
        Ok(Self {
            web: web.clone(),
            call: Call::new(caller, deadline, limiter),
            signed_in: session.is_some(),
            revision: web.authority().revision(),
        })
    }
}

impl FromRequest<WebState> for Fields {
    type Rejection = Response;

    async fn from_request(request: Request, web: &WebState) -> Result<Self, Response> {
        if *request.method() != Method::POST {
            return Ok(Self::from_query(request.uri()));
        }
        let deadline = web.deadline(request.headers()).step();
        let read = Self::read(request.into_body(), limits::MAX_FORM_BYTES, deadline).await;
        read.map_err(|failure| sign_in::failure_page(&failure))
    }
}

/// Returns the role that a local visitor of a demo node selected, or else the first role. Returns
/// `None` for every other caller and node.
fn demo_role(web: &WebState, caller: &Caller, headers: &HeaderMap) -> Option<Caller> {
    let principals = is_local(caller).then(|| web.parts().principals.current())?;
    let roles = principals.demo_roles();
    let name = session::cookie_value(headers, session::DEMO_ROLE);
    let selected = roles.iter().find(|role| Some(role.principal().as_str()) == name);
    selected.or(roles.first()).cloned()
}

/// Returns whether the caller was accepted only because it connected from this machine.
fn is_local(caller: &Caller) -> bool {
    !caller.is_authenticated() && caller.principal().as_str() == "local"
}

/// Returns whether `Host` is an IP address, `localhost` or a subdomain of `localhost`. Other names
/// could be used for DNS rebinding.
fn is_local_host(headers: &HeaderMap, uri: &Uri) -> bool {
    let host = host(headers, uri).unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, port)| {
        let is_port = port.bytes().all(|byte| byte.is_ascii_digit());
        if is_port { name } else { host }
    });
    let address = name.trim_start_matches('[').trim_end_matches(']');
    let is_address = address.parse::<std::net::IpAddr>().is_ok();
    is_address || name == "localhost" || name.ends_with(".localhost")
}

/// Returns the request's host and port from the `Host` header, or from the URI authority for
/// HTTP/2.
fn host<'a>(headers: &'a HeaderMap, uri: &'a Uri) -> Option<&'a str> {
    let host_header = headers.get(header::HOST).and_then(|value| value.to_str().ok());
    host_header.or_else(|| uri.authority().map(Authority::as_str))
}

/// CSRF protection: rejects cross-origin writes based on `Sec-Fetch-Site` or `Origin`.
pub async fn require_same_origin(request: Request, next: Next) -> Response {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    if is_read || is_same_origin(request.headers(), request.uri()) {
        return next.run(request).await;
    }
    sign_in::cross_origin_blocked()
}

fn is_same_origin(headers: &HeaderMap, uri: &Uri) -> bool {
    let get_header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    // Browsers omit `Sec-Fetch-Site` for plain HTTP origins other than localhost, so fall back to
    // `Origin`.
    if let Some(site) = get_header("sec-fetch-site") {
        return site == "same-origin";
    }
    let origin = get_header("origin").and_then(|origin| origin.split_once("://"));
    origin.is_some_and(|(_, origin)| host(headers, uri) == Some(origin))
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let entries = pairs.iter().map(|(name, value)| {
            let name = HeaderName::from_static(name);
            (name, HeaderValue::from_static(value))
        });
        entries.collect()
    }

    #[test]
    fn csrf_check_accepts_only_same_origin() {
        let uri = Uri::from_static("/console/person");
        for (sent, expected) in [
            (&[("sec-fetch-site", "same-origin")][..], true),
            (&[("sec-fetch-site", "same-site")], false),
            (&[("sec-fetch-site", "cross-site")], false),
            (&[("sec-fetch-site", "cross-site"), ("origin", "http://a:1"), ("host", "a:1")], false),
            (&[("origin", "http://a:1"), ("host", "a:1")], true),
            (&[("origin", "http://a:2"), ("host", "a:1")], false),
            (&[("origin", "null"), ("host", "a:1")], false),
            (&[("host", "a:1")], false),
            (&[("origin", "http://")], false),
            (&[], false),
        ] {
            let headers = headers(sent);
            assert_eq!(is_same_origin(&headers, &uri), expected, "{sent:?}");
        }
        let uri = Uri::from_static("https://a:1/console/person");
        assert!(is_same_origin(&headers(&[("origin", "https://a:1")]), &uri));
    }

    #[test]
    fn host_check_accepts_only_localhost_and_ip_addresses() {
        let uri = Uri::from_static("/console");
        for (host, expected) in [
            ("127.0.0.1:7400", true),
            ("localhost:7400", true),
            ("localhost", true),
            ("refrain.localhost:7400", true),
            ("[::1]:7400", true),
            ("[::1]", true),
            ("example.org:7400", false),
            ("localhost.example.org", false),
            ("127.0.0.1.example.org", false),
            ("", false),
        ] {
            let headers = headers(&[("host", host)]);
            assert_eq!(is_local_host(&headers, &uri), expected, "{host}");
        }
    }
}
