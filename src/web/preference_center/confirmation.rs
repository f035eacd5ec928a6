//! The double opt-in page, where a person confirms an opt-in that was requested for their address.

use axum::{body::Body, http::StatusCode, response::Response};
use maud::html;
use refrain_api::status::{Failure, Input};
use refrain_proto::v1::Evidence;

use super::{context::PageContext, topics::Topics};

/// The form field sent by the confirm button. Mail clients never send it, so they cannot confirm by
/// accident.
const CONFIRM: (&str, &str) = ("Confirm", "Yes");

pub async fn visit(ctx: &mut PageContext, text: &str, body: Body) -> Result<Response, Failure> {
    let mut opt_in = ctx.web.verify_confirmation_link(text)?;
    ctx.namespace = opt_in.namespace.to_string();
    let mut purposes = ctx.list(&ctx.web.describe_purposes(&opt_in.opt_in));
    if !ctx.is_post() {
        let content = html! {
            (purposes)
            (ctx.button("confirm_button", [CONFIRM]))
            p.note { (ctx.text("confirm_note")) }
        };
        return Ok(ctx.page(StatusCode::OK, "confirm", &content));
    }
    ctx.read_form(body).await?;
    if !ctx.form.pairs().any(|field| field == CONFIRM) {
        return Err(Input::LinkBodyInvalid.into());
    }
    // The button for the topics repeats the confirmation with those topics added. It therefore has
    // the same date, and fails after a newer opt-out or a change of the consent text.
    let requested = opt_in.clone();
    let mut statement = String::new();
    if ctx.form.has("shown") {
        let topics = Topics::read(ctx, &requested).await?;
        if topics.digest() == ctx.form.get("shown") {
            opt_in.opt_in.extend(topics.offered);
            purposes = ctx.list(&ctx.web.describe_purposes(&opt_in.opt_in));
            opt_in.region = None;
            statement = topics.statement;
        }
    }
    let is_outdated = ctx.form.has("shown") && statement.is_empty();
    let evidence = Evidence { statement, ..ctx.client_evidence() };
    let Err(failure) = ctx.web.confirm(opt_in, evidence, ctx.deadline.step()).await else {
        // The consent is recorded, even if the topics cannot be read.
        let topics = Topics::read(ctx, &requested).await.unwrap_or_default();
        let content = html! {
            (purposes)
            @if !topics.offered.is_empty() {
                @if is_outdated { p.said role="alert" { (ctx.text("changed")) } }
                p { (ctx.text("topics")) }
                (ctx.list(&ctx.web.describe_purposes(&topics.offered)))
                (ctx.button("topics_button", [CONFIRM, ("shown", &topics.digest())]))
            }
            @if !topics.others.is_empty() {
                p.said { (ctx.text("topics_off")) }
                (ctx.list(&ctx.web.describe_purposes(&topics.others)))
            }
            p.note { (ctx.text("confirmed_note")) }
        };
        return Ok(ctx.page(StatusCode::OK, "confirmed", &content));
    };
    let name = match &failure {
        Failure::Rejected(rejection)
            if matches!(rejection.reason(), "OPTED_OUT_SINCE" | "EXPRESSED_AT_REQUIRED") =>
        {
            "left_since"
        }
        Failure::Rejected(_) => "outdated",
        _ => return Ok(ctx.error_page(&failure)),
    };
    Ok(ctx.page(failure.info().status, name, &html! {}))
}
