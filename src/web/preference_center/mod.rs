//! The preference center: public pages under `/u/` that are authorized by signed links and need no
//! account or JavaScript.
//!
//! [`context`] holds the request and its language, and [`layout`] renders the shared page layout.
//! Depending on its kind, a link is handled by [`one_click`], [`confirmation`] or [`choices`].
//! [`mailer`] requests links to the [`choices`] page. [`site`] and [`form`] integrate with a
//! company's own website.

mod choices;
mod confirmation;
mod context;
mod decisions;
mod form;
mod holder;
mod layout;
mod mailer;
mod one_click;
mod outline;
mod preview;
mod receipts;
mod site;
mod switches;
mod topics;

use std::{collections::HashMap, sync::Arc};

use axum::{
    Router,
    body::Body,
    extract::{Path, rejection::PathRejection},
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse as _, Redirect, Response},
    routing::get,
};
use maud::html;
use refrain_api::handler::erased;
use refrain_base::limits;
use tokio::sync::Semaphore;

pub use self::{context::PageContext, preview::preview, site::script::ScriptCache};
use crate::WebState;
use refrain_api::status::Transport;

/// Rate and concurrency limits for unauthenticated requests.
pub struct PublicLimits {
    mail_throttle: mailer::MailThrottle,
    forms: form::FormRateLimiter,
    followers: Arc<Semaphore>,
    verifications: Arc<Semaphore>,
}

impl PublicLimits {
    pub fn new() -> Self {
        Self {
            mail_throttle: mailer::MailThrottle::new(),
            forms: form::FormRateLimiter::new(),
            followers: Arc::new(Semaphore::new(limits::MAX_SITE_STREAMS)),
            verifications: Arc::new(Semaphore::new(limits::MAX_CONCURRENT_VERIFICATIONS)),
        }
    }
}

/// Returns the preference center's routes. Trailing characters that mail clients append to links,
/// such as `/`, `.` or `>`, are ignored.
pub fn routes() -> Router<WebState> {
    let visit = || get(erased(visit)).post(erased(visit)).fallback(other_method);
    Router::new()
        .route("/u/", get(erased(home)).post(erased(self::visit)).fallback(other_method))
        .route("/u/refrain.js", get(erased(site::script::serve)))
        .route("/u/defaults/{namespace}", get(erased(site::defaults::serve)))
        .route("/u/verify", get(erased(receipts::visit)).post(erased(receipts::visit)))
        .route("/u/form/{name}", get(erased(form::visit)).post(erased(form::visit)))
        .route("/u/{link}", visit())
        .route("/u/{link}/", visit())
        .route("/u/{link}/{*rest}", visit())
}

/// Serves visitors without a link. A POST is rejected as an unknown link instead, so that a mail
/// client does not report a truncated unsubscribe link as successful.
async fn home(ctx: PageContext) -> Response {
    let content = html! {
        p { a href={ "verify?lang=" (ctx.language) } { (ctx.text("verify_title")) } }
    };
    ctx.response(Ok(ctx.page(StatusCode::OK, "home", &content)))
}

type PathParams = Result<Path<HashMap<String, String>>, PathRejection>;

/// Extracts the signed link from the path, dropping any trailing characters.
fn link_from_path(params: PathParams) -> String {
    let text = params.map(|Path(mut parts)| parts.remove("link"));
    let mut text = text.ok().flatten().unwrap_or_default();
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
    text.truncate(text.find(|letter| !is_part(letter)).unwrap_or(text.len()));
    text
}

/// Dispatches on the kind of link. Only POST requests make changes, because mail scanners follow
/// links with GET.
async fn visit(mut ctx: PageContext, params: PathParams, body: Body) -> Response {
    // Redirect to the same URL without the `send` parameter. Forms post to the current URL, so if
    // `send` remained, submitting a form would request another email.
    if !ctx.is_post() && ctx.query.has("send") {
        return ctx.response(Ok(Redirect::to(&format!("?lang={}", ctx.language)).into_response()));
    }
    let text = link_from_path(params);
    let web = ctx.web.clone();
    let response = if let Some(link) = web.parts().link_key.verify_unsubscribe(&text) {
        web.parts().link_key.count_accepted();
        one_click::visit(&mut ctx, link, &text).await
    } else if let Some(link) = web.parts().opt_in_link_key.verify_page(&text) {
        Box::pin(choices::visit(&mut ctx, link, &text, body)).await
    } else {
        web.parts().link_key.count_unverified(&text, ctx.is_post());
        confirmation::visit(&mut ctx, &text, body).await
    };
    ctx.response(response)
}

async fn other_method(ctx: PageContext) -> Response {
    let mut response = ctx.response(Err(Transport::MethodNotAllowed.into()));
    let allowed = HeaderValue::from_static("GET, HEAD, POST");
    response.headers_mut().insert(header::ALLOW, allowed);
    response
}
