//! A link in a mail: it lives for ever and gets forwarded, so it only opts out, and shows nothing of the person.

use axum::{
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use maud::{Markup, html};
use refrain_api::{calls::KEPT, signed::link::Link, status::Failure};
use refrain_authority::Taken;
use refrain_domain::{PurposeName, Signal};

use super::{mailer, reader::Reader};

/// The field and its value that RFC 8058 has a mail program send, and that the page's button sends.
const UNSUBSCRIBE: (&str, &str) = ("List-Unsubscribe", "One-Click");

pub async fn visit(reader: &mut Reader, link: Link, text: &str) -> Result<Response, Failure> {
    reader.namespace = link.namespace.to_string();
    let (web, deadline) = (&reader.web, reader.deadline.step());
    if mailer::is_asked(reader) {
        return mailer::ask(reader, &link.tokens, text).await;
    }
    // Whoever sends this has the link, and that says enough: mail programs differ in what they write into the body. None of them sends it again,
    // so the node keeps what it can't record now.
    if reader.posts() {
        let (purposes, taken) = web
            .opt_out_by(link, Vec::new(), Signal::ListUnsubscribe, deadline)
            .await?;
        return Ok(done(reader, &purposes, &taken, &mailer::offer(reader)));
    }
    let purposes = web.offered(&link, deadline).await?;
    let content = html! {
        (reader.list(&purposes))
        (reader.button("unsubscribe_button", [UNSUBSCRIBE]))
        (mailer::offer(reader))
    };
    Ok(reader.page(StatusCode::OK, "unsubscribe", &content))
}

/// Says that an opt-out was taken, and nothing else about the person.
pub fn done(
    reader: &Reader,
    purposes: &[(PurposeName, String)],
    taken: &Taken,
    more: &Markup,
) -> Response {
    let (code, name, plain) = match taken {
        Taken::InForce(_) => (StatusCode::OK, "unsubscribed", ""),
        Taken::Kept => (StatusCode::ACCEPTED, "kept", KEPT),
    };
    if !reader.wants_page() {
        return (code, plain).into_response();
    }
    let content = html! {
        (reader.list(purposes))
        p.note { (reader.text(&format!("{name}_note"))) }
        (more)
    };
    reader.page(code, name, &content)
}
