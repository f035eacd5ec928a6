//! Webhook that asks the company's mailer to send a person a link to their preferences. Nodes do
//! not store email addresses or send mail themselves.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
};

use anyhow::Context as _;
use axum::{http::StatusCode, response::Response};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use maud::{Markup, html};
use refrain_api::status::{Failure, Input};
use refrain_authority::Unavailable;
use refrain_base::{ignore_poison, limits};
use refrain_domain::{SubjectToken, Token};
use refrain_net::web::Web;
use serde_json::json;
use sha2::Sha256;
use tokio::{sync::Semaphore, task::spawn_blocking, time::Instant};

use super::context::PageContext;
use crate::WebState;

/// Throttles link requests per person, so that a forwarded link cannot be used to flood an inbox.
pub struct MailThrottle {
    /// The time of each recent request, and whether the mailer has acknowledged it.
    recent: Mutex<HashMap<Token, (Instant, bool)>>,
    calls: Arc<Semaphore>,
}

impl MailThrottle {
    pub fn new() -> Self {
        Self {
            recent: Mutex::default(),
            calls: Arc::new(Semaphore::new(limits::MAX_CONCURRENT_MAILER_REQUESTS)),
        }
    }

    fn recent(&self) -> MutexGuard<'_, HashMap<Token, (Instant, bool)>> {
        ignore_poison(self.recent.lock())
    }

    /// Returns `true` if the mailer should be called for this person, or `false` if a link was sent
    /// recently.
    fn begin(&self, person: Token) -> Result<bool, Unavailable> {
        let (mut recent, now) = (self.recent(), Instant::now());
        recent.retain(|_, (at, _)| now < *at + limits::MAILER_COOLDOWN);
        match recent.get(&person) {
            Some((_, true)) => Ok(false),
            None if recent.len() < limits::MAX_MAILER_RECIPIENTS => {
                recent.insert(person, (now, false));
                Ok(true)
            }
            _ => Err(Unavailable::Overloaded),
        }
    }

    fn end(&self, person: Token, succeeded: bool) {
        if succeeded {
            self.recent().insert(person, (Instant::now(), true));
        } else {
            self.recent().remove(&person);
        }
    }
}

/// Renders a button with which the person can request an email that contains a link to their
/// preferences. Renders nothing if no mailer is configured.
///
/// The form sets the query parameter `send=link` to distinguish this request from an opt-out. A
/// field in the body would not work, because a POST to an unsubscribe link is treated as an opt-out
/// regardless of the body.
pub fn request_button(ctx: &PageContext) -> Markup {
    html! {
        @if ctx.pages().mailer.is_some() {
            form method="post" action={ "?send=link&lang=" (ctx.language) } {
                p.note { (ctx.text("send")) }
                button.quiet type="submit" { (ctx.text("send_button")) }
            }
        }
    }
}

pub fn is_link_request(ctx: &PageContext) -> bool {
    ctx.is_post() && ctx.query.get("send") == "link"
}

/// Asks the mailer to send the person an email with a link to their preferences. The `link`
/// argument is not the link to send, but the signed link with which the person opened the current
/// page.
pub async fn request_link(
    ctx: &PageContext,
    tokens: &[SubjectToken],
    link: &str,
) -> Result<Response, Failure> {
    let person = tokens.first().ok_or(Input::LinkUnknown)?.token;
    let throttle = &ctx.web.shared.public.mail_throttle;
    let permit = Arc::clone(&throttle.calls).try_acquire_owned();
    let permit = permit.map_err(|_| Unavailable::Overloaded)?;
    if throttle.begin(person)? {
        let identifiers = tokens.iter().map(|subject| {
            json!({
                "type": subject.identifier_type.as_str(),
                "token": subject.token.to_string()
            })
        });
        let data = json!({
            "namespace": ctx.namespace,
            "identifiers": identifiers.collect::<Vec<_>>(),
            "path": format!("/u/{link}"),
            "language": ctx.language,
        });
        let body = json!({ "type": "page_link.requested", "data": data }).to_string();
        let web = ctx.web.clone();
        // The blocking task runs to completion even if the browser disconnects.
        let result = spawn_blocking(move || {
            let result = send_webhook(&web, &body);
            web.shared.public.mail_throttle.end(person, result.is_ok());
            drop(permit);
            result.map_err(|error| {
                tracing::warn!(
                    why = format!("{error:#}"),
                    "failed to call the mailer webhook to send a preference center link"
                );
            })
        });
        if !matches!(result.await, Ok(Ok(()))) {
            return Ok(ctx.page(StatusCode::BAD_GATEWAY, "later", &ctx.button("later_button", [])));
        }
    }
    Ok(ctx.page(StatusCode::OK, "sent", &html! {}))
}

/// Posts `body` to the mailer, signed according to the Standard Webhooks specification.
fn send_webhook(web: &WebState, body: &str) -> anyhow::Result<()> {
    let pages = web.parts().pages.current();
    let mailer = pages.mailer.as_ref().context("no mailer is configured in the `pages` file")?;
    let (id, at) = (web.request_id("")?, web.parts().clock.now().0 / 1_000);
    let mac =
        Hmac::<Sha256>::new_from_slice(&mailer.secret)?.chain_update(format!("{id}.{at}.{body}"));
    let headers = [
        ("webhook-id", id.to_string()),
        ("webhook-timestamp", at.to_string()),
        ("webhook-signature", format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))),
    ];
    let is_local = mailer.url.starts_with("http:");
    Web::new(mailer.ca_file.as_deref(), is_local, limits::MAILER_TIMEOUT, 0)?.tell(
        &mailer.url,
        &headers,
        body,
    )
}
