//! Tells the company's mailer that a person wants a link to her choices: the node knows no address, and sends no mail.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use anyhow::Context as _;
use axum::{http::StatusCode, response::Response};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, Mac as _};
use maud::{Markup, html};
use refrain_api::status::{Failure, Input};
use refrain_authority::Unavailable;
use refrain_base::limits;
use refrain_domain::{SubjectToken, Token};
use refrain_net::web::Web;
use serde_json::json;
use sha2::Sha256;
use tokio::{sync::Semaphore, task::spawn_blocking, time::Instant};

use super::reader::Reader;
use crate::WebState;

/// Whom the mailer was told of lately, so that a forwarded link floods nobody's mailbox.
pub struct Mailed {
    /// When, and whether the mailer has answered.
    lately: Mutex<HashMap<Token, (Instant, bool)>>,
    calls: Arc<Semaphore>,
}

impl Mailed {
    pub fn new() -> Self {
        Self {
            lately: Mutex::default(),
            calls: Arc::new(Semaphore::new(limits::MAILINGS)),
        }
    }

    fn lately(&self) -> MutexGuard<'_, HashMap<Token, (Instant, bool)>> {
        self.lately.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the mailer is to be told of her now; not if a link is on its way.
    fn begin(&self, who: Token) -> Result<bool, Unavailable> {
        let (mut lately, now) = (self.lately(), Instant::now());
        lately.retain(|_, (at, _)| now < *at + limits::MAILED_PAUSE);
        match lately.get(&who) {
            Some((_, true)) => Ok(false),
            None if lately.len() < limits::MAILED => {
                lately.insert(who, (now, false));
                Ok(true)
            }
            _ => Err(Unavailable::Overloaded),
        }
    }

    fn end(&self, who: Token, is_told: bool) {
        if is_told {
            self.lately().insert(who, (Instant::now(), true));
        } else {
            self.lately().remove(&who);
        }
    }
}

/// The button, if there is a mailer. It asks by the query, since any body opts out.
pub fn offer(reader: &Reader) -> Markup {
    html! {
        @if reader.pages().mailer.is_some() {
            form method="post" action={ "?send=link&lang=" (reader.language) } {
                p.note { (reader.text("send")) }
                button.quiet type="submit" { (reader.text("send_button")) }
            }
        }
    }
}

pub fn is_asked(reader: &Reader) -> bool {
    reader.posts() && reader.query.get("send") == "link"
}

/// `link` is the one on whose page she has asked.
pub async fn ask(
    reader: &Reader,
    tokens: &[SubjectToken],
    link: &str,
) -> Result<Response, Failure> {
    let who = tokens.first().ok_or(Input::LinkUnknown)?.token;
    let mailed = &reader.web.shared.public.mailed;
    let place = Arc::clone(&mailed.calls).try_acquire_owned();
    let place = place.map_err(|_| Unavailable::Overloaded)?;
    if mailed.begin(who)? {
        let identifiers = tokens.iter().map(
            |it| json!({ "type": it.identifier_type.as_str(), "token": it.token.to_string() }),
        );
        let data = json!({
            "namespace": reader.namespace,
            "identifiers": identifiers.collect::<Vec<_>>(),
            "path": format!("/u/{link}"),
            "language": reader.language,
        });
        let body = json!({ "type": "page_link.requested", "data": data }).to_string();
        let web = reader.web.clone();
        // To its end, also if the browser goes away.
        let told = spawn_blocking(move || {
            let told = tell(&web, &body);
            web.shared.public.mailed.end(who, told.is_ok());
            drop(place);
            told.map_err(|error| {
                tracing::warn!(
                    why = format!("{error:#}"),
                    "the mailer wasn't told that a person wants a link"
                );
            })
        });
        if !matches!(told.await, Ok(Ok(()))) {
            return Ok(reader.page(
                StatusCode::BAD_GATEWAY,
                "later",
                &reader.button("later_button", []),
            ));
        }
    }
    Ok(reader.page(StatusCode::OK, "sent", &html! {}))
}

/// Signed as Standard Webhooks are.
fn tell(web: &WebState, body: &str) -> anyhow::Result<()> {
    let mailer = web
        .parts()
        .pages
        .mailer
        .as_ref()
        .context("the file of `pages` names no mailer")?;
    let (id, at) = (web.request_id("")?, web.parts().clock.now().0 / 1_000);
    let mac =
        Hmac::<Sha256>::new_from_slice(&mailer.secret)?.chain_update(format!("{id}.{at}.{body}"));
    let headers = [
        ("webhook-id", id.to_string()),
        ("webhook-timestamp", at.to_string()),
        (
            "webhook-signature",
            format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes())),
        ),
    ];
    let here = mailer.url.starts_with("http:");
    Web::new(mailer.ca_file.as_deref(), here, limits::MAILER_TIMEOUT, 0)?.tell(
        &mailer.url,
        &headers,
        body,
    )
}
