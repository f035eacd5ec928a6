//! The preferences page, which is accessed through a short-lived link and lets a person turn
//! individual purposes on and off.

use axum::{body::Body, http::StatusCode, response::Response};
use maud::{Markup, html};
use refrain_api::{
    Call,
    calls::link::page_link_permissions,
    convert,
    signed::link::{PageLink, UnsubscribeLink},
    status::{Failure, Input},
};
use refrain_auth::Caller;
use refrain_authority::SubmitOutcome;
use refrain_base::limits;
use refrain_domain::{CommandOutcome, Signal};
use refrain_proto::v1::{Evidence, SetOptInRequest};
use tokio::time::Instant;

use super::{
    context::PageContext, decisions, holder::LinkHolder, mailer, one_click, receipts, site,
    switches::Switches,
};
use crate::linked::opt_in_skips_children;

pub async fn visit(
    ctx: &mut PageContext,
    link: PageLink,
    text: &str,
    body: Body,
) -> Result<Response, Failure> {
    ctx.namespace.clone_from(&link.subject.namespace);
    ctx.for_site = link.for_site;
    let namespace = convert::namespace(&link.subject.namespace)?;
    // The link contains only tokens, whose conversion does not depend on any setting.
    let converter = ctx.web.local_converter(&namespace);
    let (tokenizer, identifiers) = (converter.tokenizer(), &link.subject.identifiers);
    let mut tokens = tokenizer.tokens(identifiers)?;
    if identifiers.len() > 1 {
        refrain_domain::CallingCodes::default().add_suffixes(&mut tokens);
    }
    let holder = LinkHolder {
        tokens,
        namespace,
        call: Call::new(Caller::link(page_link_permissions(link.for_site))?, ctx.deadline, None),
        link,
    };
    if mailer::is_link_request(ctx) {
        return mailer::request_link(ctx, &holder.writable_tokens(), text).await;
    }
    if !ctx.is_post() {
        if ctx.for_site && ctx.query.has("follow") {
            return Ok(site::stream::follow(ctx, holder));
        }
        return holder.show(ctx).await;
    }
    ctx.read_form(body).await?;
    match (ctx.form.get("off"), ctx.form.get("on")) {
        ("", "") if ctx.for_site && ctx.form.has("opted_out") => {
            site::upload::opt_outs(ctx, &holder).await
        }
        ("", "") if ctx.for_site && ctx.form.get("gpc") == "1" => {
            site::upload::signal(ctx, &holder).await
        }
        ("", "") => Err(Input::PurposeRequired.into()),
        ("", purpose) => holder.turn_on(ctx, purpose).await,
        (purpose, _) => holder.turn_off(ctx, purpose).await,
    }
}

impl LinkHolder {
    async fn switches(&self, ctx: &PageContext) -> Result<Option<Switches>, Failure> {
        let web = &ctx.web;
        // Generate the form's request ID now, so that its timestamp is the page's render time. If
        // the person opts out again after this time, submitting the stale form cannot revoke that
        // opt-out.
        let request_id =
            web.linearizable_request_id("", Instant::now(), ctx.deadline.step()).await?;
        let is_parent = opt_in_skips_children(web, &self.namespace);
        let read = self.read(web, self.link.region, limits::MAX_LINKED_TOKENS, |state, query| {
            decisions::read(state, query, is_parent)
        });
        Ok(read.await?.map(|decisions| Switches::new(ctx, &decisions, request_id)))
    }

    async fn show(&self, ctx: &PageContext) -> Result<Response, Failure> {
        Ok(match self.switches(ctx).await? {
            Some(switches) => page(ctx, StatusCode::OK, &switches.form(ctx, "", &html! {})),
            None => expired(ctx),
        })
    }

    /// Records an opt-out. Expired links are accepted, and the opt-out is spooled if it cannot be
    /// committed now.
    async fn turn_off(&self, ctx: &PageContext, purpose: &str) -> Result<Response, Failure> {
        let (web, namespace) = (&ctx.web, &self.namespace);
        let link = UnsubscribeLink {
            namespace: namespace.clone(),
            tokens: self.writable_tokens(),
            purposes: convert::purposes(&ctx.form.all("off"))?,
        };
        let (purposes, outcome) =
            web.unsubscribe(link, Vec::new(), Signal::User, ctx.deadline.step()).await?;
        // If the preferences cannot be shown, fall through to a plain confirmation of the opt-out.
        if let SubmitOutcome::Applied(CommandOutcome::Preference(result)) = &outcome
            && ctx.accepts_html()
            && let Ok(Some(switches)) = self.switches(ctx).await
        {
            let (receipt, _) = web
                .receipt_for_write(&self.call, namespace, result, self.call.deadline().step())
                .await;
            let notice = receipts::saved(ctx, receipt.as_ref());
            return Ok(page(ctx, StatusCode::OK, &switches.form(ctx, purpose, &notice)));
        }
        Ok(one_click::accepted(ctx, &purposes, &outcome, &mailer::request_button(ctx)))
    }

    async fn turn_on(&self, ctx: &PageContext, purpose: &str) -> Result<Response, Failure> {
        let Some(switches) = self.switches(ctx).await? else {
            return Ok(expired(ctx));
        };
        let consent = switches.consent(ctx, purpose);
        let Some(consent) = consent.filter(|_| switches.match_submitted_form(ctx)) else {
            return Ok(outdated(ctx, &switches, purpose));
        };
        let request = SetOptInRequest {
            request_id: ctx.form.get("request_id").to_owned(),
            namespace: self.link.subject.namespace.clone(),
            identifiers: self.link.subject.identifiers.clone(),
            purposes: consent.purposes,
            consent_text: consent.text,
            evidence: Some(Evidence { statement: consent.statement, ..ctx.client_evidence() }),
            // Prevents a resubmitted form from revoking a newer opt-out.
            if_last_revision: Some(ctx.form.number("last_revision")),
            schema_version: ctx.web.authority().registry().schema_version(),
            service: "refrain-page".to_owned(),
            receipt: true,
            ..Default::default()
        };
        let stale_reasons = [
            "SUBJECT_CHANGED",
            "OPTED_OUT_SINCE",
            "CONSENT_TEXT_DIFFERS",
            "REQUEST_ID_EXPIRED",
            "REQUEST_ID_REUSED",
        ];
        let notice = match ctx.web.set_opt_in(self.call.clone(), request).await {
            Ok(result) => Some(receipts::saved(ctx, result.receipt.as_ref())),
            Err(Failure::Rejected(rejection)) if stale_reasons.contains(&rejection.reason()) => {
                None
            }
            Err(failure) => return Err(failure),
        };
        Ok(match (self.switches(ctx).await?, notice) {
            (Some(switches), Some(saved)) => {
                page(ctx, StatusCode::OK, &switches.form(ctx, purpose, &saved))
            }
            (Some(switches), None) => outdated(ctx, &switches, purpose),
            (None, _) => expired(ctx),
        })
    }
}

/// Answers an outdated form. After a double click, the first request has turned the switch on.
fn outdated(ctx: &PageContext, switches: &Switches, purpose: &str) -> Response {
    if switches.is_on(purpose) {
        return page(ctx, StatusCode::OK, &switches.form(ctx, purpose, &html! {}));
    }
    let changed = html! { p.said role="alert" { (ctx.text("changed")) } };
    page(ctx, StatusCode::CONFLICT, &switches.form(ctx, purpose, &changed))
}

fn page(ctx: &PageContext, code: StatusCode, switches: &Markup) -> Response {
    let content = html! { (switches) @if ctx.for_site { (mailer::request_button(ctx)) } };
    ctx.page(code, "choices", &content)
}

fn expired(ctx: &PageContext) -> Response {
    let content = html! { (ctx.button("all_off", [("off", "*")])) (mailer::request_button(ctx)) };
    ctx.page(StatusCode::GONE, "expired", &content)
}
