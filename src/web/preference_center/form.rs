//! Public opt-out forms. Anyone can submit an email address. The form then records an opt-out for
//! that address, covering the purposes configured for the form. On a page that has `refrain.js`,
//! `form.js` first opts the browser out, and the address is optional.

use std::{sync::Mutex, time::Duration};

use axum::{
    body::Body,
    extract::{Path, rejection::PathRejection},
    http::StatusCode,
    response::Response,
};
use maud::html;
use refrain_api::{
    convert::{self, RawIdentifiers},
    signed::link::UnsubscribeLink,
    status::{Failure, Input},
};
use refrain_authority::{SubmitOutcome, Unavailable};
use refrain_base::{ignore_poison, limits};
use refrain_domain::{PurposeName, Signal, default_purposes};
use refrain_proto::v1::{Identifier, identifier::Form};
use tokio::time::Instant;

use super::{context::PageContext, one_click};

/// Fixed-window rate limiter for form submissions. Stores the start of the current one-minute
/// window and its submission count.
pub struct FormRateLimiter(Mutex<(Instant, u32)>);

impl FormRateLimiter {
    pub fn new() -> Self {
        Self(Mutex::new((Instant::now(), 0)))
    }

    fn count(&self) -> Result<(), Unavailable> {
        let (window_start, count) = &mut *ignore_poison(self.0.lock());
        if window_start.elapsed() >= Duration::from_secs(60) {
            (*window_start, *count) = (Instant::now(), 0);
        }
        if *count == limits::MAX_FORM_OPT_OUTS_PER_MINUTE {
            return Err(Unavailable::Overloaded);
        }
        *count += 1;
        Ok(())
    }
}

pub async fn visit(
    mut ctx: PageContext,
    name: Result<Path<String>, PathRejection>,
    body: Body,
) -> Response {
    ctx.for_site = true;
    let name = name.map_or_default(|Path(name)| name);
    let result = handle_form(&mut ctx, &name, body).await;
    ctx.response(result)
}

async fn handle_form(ctx: &mut PageContext, name: &str, body: Body) -> Result<Response, Failure> {
    let form = ctx.pages().forms.get(name).ok_or(Input::LinkUnknown)?;
    let mut link = UnsubscribeLink {
        namespace: convert::namespace(&form.namespace)?,
        tokens: Vec::new(),
        purposes: convert::purposes(&form.purposes)?,
    };
    ctx.namespace = link.namespace.to_string();
    let deadline = ctx.deadline.step();
    if ctx.is_post() {
        ctx.read_form(body).await?;
        let address = RawIdentifiers(vec![Identifier {
            r#type: "email".to_owned(),
            form: Some(Form::Value(ctx.form.get("email").to_owned())),
        }]);
        if ctx.web.local_converter(&link.namespace).tokens(&address).is_ok() {
            ctx.web.shared.public.forms.count()?;
            // Without a quorum, the opt-out is spooled with the local settings. An address has the
            // same token under any settings, and a child that is missed consults its parent.
            let until = ctx.web.authority().deadline_before_spooling(deadline);
            let converter = ctx.web.current_converter(&link.namespace, until).await;
            let converter = converter.unwrap_or_else(|_| ctx.web.local_converter(&link.namespace));
            link.tokens = converter.write_tokens(&address)?;
            let children = converter.child_tokens(&address).await;
            let (purposes, outcome) =
                ctx.web.unsubscribe(link, children, Signal::User, deadline).await?;
            // Replay discards a misspelled name, so do not acknowledge one that this node lacks.
            let has_namespace = converter.settings.index.is_some() || ctx.namespace == "default";
            if matches!(outcome, SubmitOutcome::Spooled)
                && !(has_namespace && purposes.iter().all(|(name, _)| is_known(ctx, name)))
            {
                return Err(Failure::Unknown(Unavailable::NoQuorum));
            }
            // Omit the receipt. Anyone can submit this form, and a receipt would reveal whether the
            // address is already on record.
            return Ok(one_click::accepted(ctx, &purposes, &outcome, &html! {}));
        }
    }
    let purposes = ctx.web.unsubscribe_purposes(&link, deadline).await?;
    let names: Vec<_> = purposes.iter().map(|(name, _)| name.as_str()).collect();
    let content = html! {
        (ctx.list(&purposes))
        button #browser type="button" hidden data-intro=(ctx.text("form_browser"))
            data-namespace=(ctx.namespace)
            data-purposes=(names.join(" ")) { (ctx.text("form_button")) }
        p #status role="status" data-signal=(ctx.text("site_signal"))
            data-pending=(ctx.text("site_pending"))
            data-opted-out=(ctx.text("site_opted_out")) data-unsaved=(ctx.text("site_unsaved")) {}
        @if ctx.is_post() { p.said role="alert" { (ctx.text("form_invalid")) } }
        form #address method="post" {
            p #optional hidden { (ctx.text("form_optional")) }
            // Avoid `type="email"`, because browsers would reject non-ASCII addresses.
            label { (ctx.text("form_address"))
                input name="email" inputmode="email" autocomplete="email" spellcheck="false"
                    required value=(ctx.form.get("email"));
            }
            button type="submit" { (ctx.text("form_button")) }
        }
    };
    let code = if ctx.is_post() { StatusCode::BAD_REQUEST } else { StatusCode::OK };
    // A browser cannot stop email, for example, so such a form always needs an address.
    let (registry, tags) =
        (ctx.web.authority().registry(), ctx.pages().tag_purposes(&ctx.namespace));
    let related = tags.iter().flat_map(|tag| registry.related(tag));
    let stops_tags = tags
        .iter()
        .chain(related)
        .any(|tag| purposes.iter().any(|(name, _)| name.is_within(tag) || tag.is_within(name)));
    let script = stops_tags.then_some(include_str!("form.js"));
    Ok(ctx.page_with_script(code, "form", &content, script))
}

/// Returns whether a purpose is in the local registry or built in. The registry can be empty after
/// a restart, until there is a quorum.
fn is_known(ctx: &PageContext, name: &PurposeName) -> bool {
    name.is_root()
        || ctx.web.authority().registry().get(name).is_some()
        || default_purposes().iter().any(|known| known.name == *name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn form_rate_limit_resets_after_one_minute() {
        let limiter = FormRateLimiter::new();
        assert!((0..limits::MAX_FORM_OPT_OUTS_PER_MINUTE).all(|_| limiter.count().is_ok()));
        assert_eq!(limiter.count(), Err(Unavailable::Overloaded));
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(limiter.count(), Ok(()));
    }
}
