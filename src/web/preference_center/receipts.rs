//! Receipt downloads and the public receipt verification page.

use std::sync::Arc;

use axum::{body::Body, http::StatusCode, response::Response};
use maud::{Markup, html};
use refrain_api::{
    convert::responses,
    status::{Failure, Input, Transport},
};
use refrain_authority::Unavailable;
use refrain_base::limits;
use refrain_domain::{Change, Event};
use refrain_formats::{
    labels, receipt,
    signed_file::{self, FileInvalid, VerifiedFile},
};
use refrain_proof::VerifierKeys;
use refrain_proto::v1::Receipt;
use tokio::task::spawn_blocking;

use super::context::PageContext;
use crate::{download::download, fields::Fields};

/// Maximum size of an uploaded dossier after unpacking, in bytes.
const UNPACKED_BYTES_MAX: u64 = 4 << 20;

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
    let permit = Arc::clone(&ctx.web.shared.public.verifications).try_acquire_owned();
    let permit = permit.map_err(|_| Unavailable::Overloaded)?;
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
        (limits::MAX_RECEIPT_BYTES, limits::MAX_FORM_BYTES),
        ctx.deadline.step(),
    );
    let keys = VerifierKeys::read(&keys).map_err(|_| Failure::JournalKeyMissing)?;
    let verified = match upload.await {
        Ok((_, file)) => {
            let verified = spawn_blocking(move || {
                let _permit = permit;
                signed_file::verify(&file.bytes, &keys, UNPACKED_BYTES_MAX)
            });
            verified.await.map_err(|_| Failure::Panicked)?
        }
        Err(Failure::Input(Input::FileRequired)) => {
            return Ok(ctx.page(StatusCode::OK, "verify", &form));
        }
        Err(Failure::Transport(Transport::MessageTooLarge)) => Err(FileInvalid::TooLarge),
        Err(failure) => return Err(failure),
    };
    let problem = match verified {
        Ok(file) => return Ok(ctx.page(StatusCode::OK, "genuine", &summary(ctx, &file))),
        Err(FileInvalid::Unsupported(_)) => "unsupported",
        Err(FileInvalid::TooLarge) => "too_large",
        Err(FileInvalid::NotGenuine(_)) => "forged",
    };
    Ok(ctx.page(StatusCode::UNPROCESSABLE_ENTITY, problem, &form))
}

fn summary(ctx: &PageContext, file: &VerifiedFile) -> Markup {
    match file {
        VerifiedFile::Receipt(receipt) => event_summary(ctx, &receipt.event),
        VerifiedFile::Document(document, attachments) => html! {
            ul {
                @for (name, value) in &document.summary {
                    li { @if name == "Document" { (label(ctx, value)) } @else { (label(ctx, name)) ": " (value) } }
                }
            }
            @if let Some(attachments) = attachments {
                p { (ctx.text("dossier_signed")) }
                @if !attachments.unsigned.is_empty() {
                    p { (ctx.text("dossier_unsigned")) " " (attachments.unsigned.join(", ")) }
                }
            }
        },
    }
}

/// Translates a title or a field name of a signed summary, which is always in English.
fn label<'a>(ctx: &'a PageContext, name: &'a str) -> &'a str {
    ctx.text(match name {
        "Confirmation of your privacy choices" => "record_title",
        "Confirmation of erasure" => "erasure_title",
        "Company" => "document_company",
        "Concerns" => "document_concerns",
        "Issued" => "document_issued",
        "Issued by" | "Erased by" => "document_staff",
        "Namespace" | "All namespaces" => "document_records",
        "Erased" => "erasure_date",
        "Revision" => "erasure_reference",
        _ => return name,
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
