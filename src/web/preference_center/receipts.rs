//! Receipt downloads and the public receipt verification page.

use axum::{body::Body, http::StatusCode, response::Response};
use maud::{Markup, html};
use refrain_api::{
    convert::responses,
    status::{Failure, Input, Transport},
};
use refrain_authority::Unavailable;
use refrain_base::limits;
use refrain_domain::{Change, Event};
use refrain_formats::{labels, receipt};
use refrain_proof::{VerifierKeys, document};
use refrain_proto::v1::Receipt;

use super::context::PageContext;
use crate::{download::download, fields::Fields};

/// Renders the confirmation of a saved change, with links to download and verify its receipt.
pub fn saved(ctx: &PageContext, receipt: Option<&Receipt>) -> Markup {
    // Use a relative URL, because a proxy may serve `/u/` under any prefix.
    let depth = ctx.request.uri.path().matches('/').count();
    let up = "../".repeat(depth.saturating_sub(2));
    html! {
        p.said role="status" {
            (ctx.text("saved"))
            @if let Some(Ok(receipt)) = receipt.map(receipt::to_json) {
                " "
                (download("receipt.json", format!("{receipt:#}\n").as_bytes(), ctx.text("receipt")))
                " · "
                a href={ (up) "verify?lang=" (ctx.language) } target="_blank" {
                    (ctx.text("verify_title"))
                }
            }
        }
    }
}

pub async fn visit(ctx: PageContext, body: Body) -> Response {
    ctx.response(verify(&ctx, body).await)
}

async fn verify(ctx: &PageContext, body: Body) -> Result<Response, Failure> {
    let permit = ctx.web.shared.public.verifications.try_acquire();
    let _permit = permit.map_err(|_| Unavailable::Overloaded)?;
    let keys = ctx.web.journal_keys_text(&ctx.deadline).await?;
    let form = html! {
        form method="post" enctype="multipart/form-data" {
            label { (ctx.text("verify_file")) input type="file" name="file" required; }
            button type="submit" { (ctx.text("verify_button")) }
        }
        p.note { (download("keys.txt", keys.as_bytes(), ctx.text("verify_keys"))) }
    };
    let upload = Fields::with_file(
        &ctx.request.headers,
        body,
        limits::MAX_RECEIPT_BYTES,
        ctx.deadline.step(),
    );
    let keys = VerifierKeys::read(&keys).map_err(|_| Failure::JournalKeyMissing)?;
    let verified = match upload.await {
        Ok((_, file)) if document::is_document(&file.bytes) => {
            let verified = document::verify(&file.bytes, &keys).ok();
            verified.map(|verified| {
                html! {
                    ul { @for (name, value) in &verified.summary { li { (name) ": " (value) } } }
                }
            })
        }
        Ok((_, file)) => {
            let verified = receipt::verify_json(&file.bytes, &keys).ok();
            verified.map(|verified| event_summary(ctx, &verified.event))
        }
        Err(Failure::Input(Input::FileRequired)) => {
            return Ok(ctx.page(StatusCode::OK, "verify", &form));
        }
        Err(Failure::Transport(Transport::MessageTooLarge)) => {
            return Ok(ctx.page(StatusCode::UNPROCESSABLE_ENTITY, "too_large", &form));
        }
        Err(failure) => return Err(failure),
    };
    Ok(match verified {
        Some(summary) => ctx.page(StatusCode::OK, "genuine", &summary),
        None => ctx.page(StatusCode::UNPROCESSABLE_ENTITY, "forged", &form),
    })
}

fn event_summary(ctx: &PageContext, event: &Event) -> Markup {
    let changes = event.changes();
    html! {
        p.said { (labels::utc_minute(&responses::timestamp(event.received_at))) }
        @for (change, heading) in [(Change::OptOut, "turned_off"), (Change::OptIn, "turned_on")] {
            @let purposes: Vec<_> = changes
                .iter()
                .filter(|entry| entry.1 == change)
                .map(|entry| entry.0.clone())
                .collect();
            @if !purposes.is_empty() {
                h2 { (ctx.text(heading)) }
                (ctx.list(&ctx.web.describe_purposes(&purposes)))
            }
        }
    }
}
