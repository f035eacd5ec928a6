//! The console's preview of a namespace's preference center.

use axum::{http::StatusCode, response::Response};
use maud::html;

use super::{context::PageContext, switches::Switches};

/// Renders the page of a person without preferences. The caller must authorize the request. The
/// page has neither a signed link nor a form, so it cannot record anything.
pub fn preview(mut ctx: PageContext, namespace: String) -> Response {
    ctx.namespace = namespace;
    let registry = ctx.web.authority().registry();
    let switches = Switches::defaults(&ctx);
    let content = html! {
        p.said lang="en" {
            strong { "Preview." } " This is the page of a person who has made no choices yet. The \
                buttons record nothing."
            @for name in ctx.pages().unknown_shown(&ctx.namespace, &registry) {
                " The pages file lists an unknown purpose: " code { (name.as_str()) } "."
            }
        }
        (switches.controls(&ctx, "", &html! {}))
        (switches.always_on(&ctx))
    };
    ctx.response(Ok(ctx.page(StatusCode::OK, "choices", &content)))
}
