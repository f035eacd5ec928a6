//! Receipts for people: handed out with a change, and verified for whoever has no terminal.

use axum::{body::Body, http::StatusCode, response::Response};
use maud::{Markup, html};
use refrain_api::{
    convert::answers,
    status::{Failure, Input, Transport},
};
use refrain_authority::Unavailable;
use refrain_base::limits;
use refrain_domain::{Change, Event};
use refrain_formats::{receipt, words};
use refrain_proof::VerifierKeys;
use refrain_proto::v1::Receipt;

use super::reader::Reader;
use crate::{download::download, fields::Fields};

/// Says that a change is made.
pub fn saved(reader: &Reader, receipt: Option<&Receipt>) -> Markup {
    // Relative, since a proxy may have put `/u/` anywhere.
    let depth = reader.request.uri.path().matches('/').count();
    let up = "../".repeat(depth.saturating_sub(2));
    html! {
        p.said role="status" {
            (reader.text("saved"))
            @if let Some(Ok(receipt)) = receipt.map(receipt::to_json) {
                " " (download("receipt.json", format!("{receipt:#}\n").as_bytes(), reader.text("receipt")))
                " · " a href={ (up) "verify?lang=" (reader.language) } target="_blank" { (reader.text("verify_title")) }
            }
        }
    }
}

pub async fn visit(reader: Reader, body: Body) -> Response {
    reader.answer(verify(&reader, body).await)
}

async fn verify(reader: &Reader, body: Body) -> Result<Response, Failure> {
    let place = reader.web.shared.public.verifications.try_acquire();
    let _place = place.map_err(|_| Unavailable::Overloaded)?;
    let keys = reader.web.journal_keys_text(&reader.deadline).await?;
    let form = html! {
        form method="post" enctype="multipart/form-data" {
            label { (reader.text("verify_file")) input type="file" name="file" required; }
            button type="submit" { (reader.text("verify_button")) }
        }
        p.note { (download("keys.txt", keys.as_bytes(), reader.text("verify_keys"))) }
    };
    let sent = Fields::with_file(
        &reader.request.headers,
        body,
        limits::RECEIPT_BYTES,
        reader.deadline.step(),
    );
    let keys = VerifierKeys::read(&keys).map_err(|_| Failure::JournalKeyMissing)?;
    let verified = match sent.await {
        Ok((_, file)) => receipt::verify_json(&file.bytes, &keys).ok(),
        Err(Failure::Input(Input::FileRequired)) => {
            return Ok(reader.page(StatusCode::OK, "verify", &form));
        }
        Err(Failure::Transport(Transport::MessageTooLarge)) => None,
        Err(failure) => return Err(failure),
    };
    Ok(match verified {
        Some(verified) => reader.page(StatusCode::OK, "genuine", &proven(reader, &verified.event)),
        None => reader.page(StatusCode::UNPROCESSABLE_ENTITY, "forged", &form),
    })
}

fn proven(reader: &Reader, event: &Event) -> Markup {
    let changes = event.changes();
    html! {
        p.said { (words::minute(&answers::timestamp(event.received_at))) }
        @for (change, heading) in [(Change::OptOut, "turned_off"), (Change::OptIn, "turned_on")] {
            @let purposes: Vec<_> = changes.iter().filter(|it| it.1 == change).map(|it| it.0.clone()).collect();
            @if !purposes.is_empty() {
                h2 { (reader.text(heading)) }
                (reader.list(&reader.web.described(&purposes)))
            }
        }
    }
}
