//! Sign-in, sign-out, and the error pages for requests that are denied access.

use std::sync::Arc;

use axum::{
    extract::State,
    http::{HeaderMap, StatusCode, header},
    response::Response,
};
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_auth::{AuthenticationError, Bearer, Issuer, PresentedCredentials};
use refrain_base::limits;
use refrain_domain::Millis;
use zeroize::Zeroizing;

use super::{
    MENU,
    components::{self, standalone_page, with_code_spans, with_query},
    session::{self, CookieContents, SESSION},
};
use crate::{WebState, fields::Fields};

/// Path that redirects to an SSO provider.
pub const SSO_PATH: &str = "/console/sign-on";

/// Renders the sign-in page for an unauthenticated request. `session_ended` is true if the request
/// had a session cookie that is no longer valid.
pub fn prompt(web: &WebState, session_ended: bool, next: &str) -> Response {
    let message = session_ended
        .then_some("Your session has expired, and no changes were made. Sign in again.");
    sign_in_page(web, message, next)
}

pub fn sign_in_page(web: &WebState, message: Option<&str>, next: &str) -> Response {
    let content = html! {
        @if let Some(message) = message {
            p.notice.bad role="alert" { (message) }
        }
        @for issuer in issuers(web) {
            p { a.button href=(sso_url(&issuer, next)) { "Sign in with " (issuer_name(&issuer)) } }
        }
        form method="post" action="/console/sign-in" {
            input type="hidden" name="next" value=(next);
            label { "Access token"
                input type="password" name="token" autocomplete="current-password" required
                    autofocus;
            }
            button type="submit" { "Sign in" }
        }
        p.soft {
            "Enter the access token that you use with the " code { "refrain" }
            " CLI. Your administrator can create a token with "
            code { "refrain principal new" } "."
        }
    };
    standalone_page(StatusCode::UNAUTHORIZED, "Sign in", &content)
}

/// Returns the issuers that are configured for console SSO.
pub fn issuers(web: &WebState) -> Vec<Arc<Issuer>> {
    let principals = web.parts().principals.current();
    let issuers = principals.issuers().iter().filter(|issuer| issuer.redirect_url.is_some());
    issuers.cloned().collect()
}

/// Returns the issuer's host name for display.
fn issuer_name(issuer: &Issuer) -> &str {
    let (_, host) = issuer.url.split_once("://").unwrap_or_default();
    host.split('/').next().unwrap_or_default()
}

fn sso_url(issuer: &Issuer, next: &str) -> String {
    let fields = [("issuer", &*issuer.url), ("next", next)];
    with_query(SSO_PATH, &fields)
}

/// Renders an error page for a failure that signing in would not fix.
pub fn failure_page(failure: &Failure) -> Response {
    let status = failure.info().status;
    standalone_page(status, "Unable to continue", &components::error_message(failure))
}

/// Renders the error page that is shown when a node with no configured principals receives a
/// non-local `Host` header (DNS rebinding protection).
pub fn host_not_allowed() -> Response {
    let reason = "This node has no principals (users or services) configured, so it accepts only \
         local requests. Open the console at `http://127.0.0.1` or `http://localhost` with the \
         node's port. Other host names are blocked to prevent DNS rebinding attacks.";
    error_page(StatusCode::FORBIDDEN, "Host name not allowed", reason)
}

/// Renders the error page for a cross-origin form submission (CSRF protection).
pub fn cross_origin_blocked() -> Response {
    let reason = "The form was not submitted from this console, so no changes were made. Open the \
         console and try again. If the problem persists, configure the proxy in front of the node \
         to forward the `Host` header, or use TLS.";
    error_page(StatusCode::FORBIDDEN, "Request blocked", reason)
}

fn error_page(status: StatusCode, title: &str, reason: &str) -> Response {
    let content: Markup = html! { p { (with_code_spans(reason)) } };
    standalone_page(status, title, &content)
}

/// Handles the access token sign-in form, and the role switch of a demo node.
pub async fn submit(State(web): State<WebState>, headers: HeaderMap, fields: Fields) -> Response {
    let (principals, name) = (web.parts().principals.current(), fields.get("role"));
    let mut roles = principals.demo_roles().iter();
    if roles.any(|role| role.principal().as_str() == name) {
        let redirect = components::see_other(landing_page(fields.get("next")));
        return with_cookie(redirect, session::DEMO_ROLE, name, is_encrypted(&headers));
    }
    let token = fields.get("token").as_bytes();
    let credentials = PresentedCredentials::from_bearer(Bearer::Token(token));
    if let Err(error) = web.parts().principals.authenticate(&credentials, false) {
        return sign_in_failed(&web, error, fields.get("next"));
    }
    start_session(&web, token, None, fields.get("next"), is_encrypted(&headers))
}

pub fn sign_in_failed(web: &WebState, error: AuthenticationError, next: &str) -> Response {
    let message = format!("Sign-in failed: {}.", Failure::from(error));
    sign_in_page(web, Some(&message), landing_page(next))
}

/// Starts a session with an authenticated `token`. `sso_login_at` is set if the token was just
/// issued by an SSO provider.
pub fn start_session(
    web: &WebState,
    token: &[u8],
    sso_login_at: Option<Millis>,
    next: &str,
    encrypted: bool,
) -> Response {
    let parts = web.parts();
    let next = landing_page(next);
    let mut nonce = [0; 24];
    parts.entropy.fill(&mut nonce);
    let Millis(now) = parts.clock.now();
    let contents = CookieContents {
        expires_at: Millis(now + limits::SESSION_TTL_MS),
        sso_login_at,
        token: Zeroizing::new(token.to_vec()),
    };
    let session = web.shared.session.seal(SESSION, &contents, nonce);
    let Some(session) = session else {
        let reason = "The token is too large for a session cookie. Ask your administrator to \
             reduce the number of groups or other claims that the identity provider includes in \
             the token.";
        return sign_in_page(web, Some(reason), next);
    };
    with_cookie(components::see_other(next), SESSION, &session, encrypted)
}

/// Returns the top-level page for the URL in `next`, never an action URL such as an export. The
/// original form fields are not available after sign-in, so an export would run without its
/// filters and include every person's events.
fn landing_page(next: &str) -> &'static str {
    MENU.iter()
        .flat_map(|(_, items)| *items)
        .map(|(item, _)| item.path)
        .filter(|path| next.starts_with(path))
        .max_by_key(|path| path.len())
        .unwrap_or("/console")
}

/// Signs out by clearing the session cookie.
pub async fn sign_out(headers: HeaderMap) -> Response {
    with_cookie(components::see_other("/console"), SESSION, "", is_encrypted(&headers))
}

pub fn with_cookie(mut response: Response, cookie: &str, value: &str, encrypted: bool) -> Response {
    for header in session::set(cookie, value, encrypted) {
        response.headers_mut().append(header::SET_COOKIE, header);
    }
    response
}

/// Returns whether the browser used HTTPS, including when a proxy terminates TLS.
fn is_encrypted(headers: &HeaderMap) -> bool {
    let origin = headers.get(header::ORIGIN);
    origin.is_some_and(|origin| origin.as_bytes().starts_with(b"https://"))
}
