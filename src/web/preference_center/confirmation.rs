//! The double opt-in page, where a person confirms an opt-in that was requested for their address.

use axum::{body::Body, http::StatusCode, response::Response};
use maud::html;
use refrain_api::status::{Failure, Input};

use super::context::PageContext;

/// The form field sent by the confirm button. Mail clients never send it, so they cannot confirm by
/// accident.
const CONFIRM: (&str, &str) = ("Confirm", "Yes");

pub async fn visit(ctx: &mut PageContext, text: &str, body: Body) -> Result<Response, Failure> {
    let opt_in = ctx.web.verify_confirmation_link(text)?;
    ctx.namespace = opt_in.namespace.to_string();
    let purposes = ctx.list(&ctx.web.describe_purposes(&opt_in.opt_in));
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
    let confirmed = ctx.web.confirm(opt_in, ctx.client_evidence(), ctx.deadline.step());
    let Err(failure) = confirmed.await else {
        let content = html! { (purposes) p.note { (ctx.text("confirmed_note")) } };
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
