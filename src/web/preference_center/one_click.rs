//! One-click unsubscribe links. Because these links never expire and may be forwarded, they can be
//! used only to opt out, and they reveal nothing about the person.

use axum::{
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use maud::{Markup, html};
use refrain_api::{calls::SPOOLED_MESSAGE, signed::link::UnsubscribeLink, status::Failure};
use refrain_authority::SubmitOutcome;
use refrain_domain::{PurposeName, Rejection, Signal};

use super::{context::PageContext, mailer};

/// The form field that mail clients send under RFC 8058. The page's button sends it too.
const UNSUBSCRIBE: (&str, &str) = ("List-Unsubscribe", "One-Click");

pub async fn visit(
    ctx: &mut PageContext,
    link: UnsubscribeLink,
    text: &str,
) -> Result<Response, Failure> {
    ctx.namespace = link.namespace.to_string();
    if mailer::is_link_request(ctx) {
        return mailer::request_link(ctx, &link.tokens, text).await;
    }
    // If a purpose is removed during the write, a second attempt records the remaining ones.
    for _ in 0..2 {
        match unsubscribe(ctx, link.clone()).await {
            Err(Failure::Rejected(
                Rejection::PurposeUnknown { .. } | Rejection::NamespaceUnknown { .. },
            )) => {}
            response => return response,
        }
    }
    // Nothing was recorded, so a mail client must not see a successful status.
    let content = html! { (ctx.contact_link()) (ctx.form_links()) (mailer::request_button(ctx)) };
    Ok(ctx.page(StatusCode::GONE, "removed", &content))
}

/// Records the opt-out for a POST, and otherwise asks for confirmation.
async fn unsubscribe(ctx: &PageContext, link: UnsubscribeLink) -> Result<Response, Failure> {
    let (web, deadline) = (&ctx.web, ctx.deadline.step());
    // Ignore the body, because the link is sufficient authorization and the body varies between
    // mail clients. Mail clients do not retry, so the opt-out is spooled if it cannot be committed
    // now.
    if ctx.is_post() {
        let (purposes, outcome) =
            web.unsubscribe(link, Vec::new(), Signal::ListUnsubscribe, deadline).await?;
        return Ok(accepted(ctx, &purposes, &outcome, &mailer::request_button(ctx)));
    }
    let purposes = web.unsubscribe_purposes(&link, deadline).await?;
    let content = html! {
        (ctx.list(&purposes))
        (ctx.button("unsubscribe_button", [UNSUBSCRIBE]))
        (mailer::request_button(ctx))
    };
    Ok(ctx.page(StatusCode::OK, "unsubscribe", &content))
}

/// Confirms that an opt-out was accepted, without revealing anything else about the person.
pub fn accepted(
    ctx: &PageContext,
    purposes: &[(PurposeName, String)],
    outcome: &SubmitOutcome,
    extra: &Markup,
) -> Response {
    // Only messages are subscriptions. An opt-out of the sale of data, for example, is not one.
    let is_unsubscribe =
        purposes.iter().all(|(name, _)| name.as_str().split('.').next() == Some("marketing"));
    let (code, name, plain) = match outcome {
        SubmitOutcome::Applied(_) if is_unsubscribe => (StatusCode::OK, "unsubscribed", ""),
        SubmitOutcome::Applied(_) => (StatusCode::OK, "opted_out", ""),
        SubmitOutcome::Spooled => (StatusCode::ACCEPTED, "kept", SPOOLED_MESSAGE),
    };
    if !ctx.accepts_html() {
        return (code, plain).into_response();
    }
    let content = html! {
        (ctx.list(purposes))
        @if is_unsubscribe {
            p.note { (ctx.text(&format!("{name}_note"))) }
            p.note { (ctx.text("mistake")) }
        } @else {
            p.note { (ctx.text("opted_out_note")) }
        }
        (ctx.contact_link())
        (extra)
    };
    ctx.page(code, name, &content)
}
