//! The page of a short-lived link: what a person's data may be used for, to be turned off and on.

use axum::{body::Body, http::StatusCode, response::Response};
use maud::{Markup, html};
use refrain_admission::Caller;
use refrain_api::{
    Call,
    calls::link::of_page,
    convert,
    signed::link::{Link, PageLink},
    status::{Failure, Input},
};
use refrain_authority::Taken;
use refrain_domain::{CommandOutcome, Signal, SubjectToken};
use refrain_proto::v1::{Evidence, SetOptInRequest};

use super::{
    holder::Holder, mailer, one_click, reader::Reader, receipts, site, switches::Switches,
};

pub async fn visit(
    reader: &mut Reader,
    link: PageLink,
    text: &str,
    body: Body,
) -> Result<Response, Failure> {
    reader.namespace.clone_from(&link.who.namespace);
    reader.for_site = link.for_site;
    let holder = Holder {
        subject: reader
            .web
            .subject(&link.who.namespace, link.who.identifiers.clone())?,
        call: Call::new(Caller::link(of_page(link.for_site))?, reader.deadline, None),
        link,
    };
    if mailer::is_asked(reader) {
        return mailer::ask(reader, &reader.web.written(holder.subject.tokens), text).await;
    }
    if !reader.posts() {
        if reader.for_site && reader.query.has("follow") {
            return Ok(site::follow(reader.web.clone(), holder));
        }
        return holder.show(reader, StatusCode::OK, "", &html! {}).await;
    }
    reader.read_form(body).await?;
    match (reader.form.get("off"), reader.form.get("on")) {
        ("", "") => Err(Input::PurposeRequired.into()),
        ("", purpose) => holder.turn_on(reader, purpose).await,
        (purpose, _) => holder.turn_off(reader, purpose).await,
    }
}

impl Holder {
    async fn switches(&self, reader: &Reader) -> Result<Option<Switches>, Failure> {
        let web = &reader.web;
        // Of the time at which she looks, so that the form lifts no opt-out that is said again later.
        let request_id = web
            .request_id_of_knowing("", reader.deadline.step())
            .await?;
        // A service may know her by one identifier alone.
        let mut each = Vec::new();
        for tokens in SubjectToken::identifiers(&self.subject.tokens).collect::<Vec<_>>() {
            each.push(self.standing(web, tokens).await?);
        }
        let each: Option<Vec<_>> = each.into_iter().collect();
        Ok(each.map(|it| Switches::new(reader, &it, request_id)))
    }

    async fn show(
        &self,
        reader: &Reader,
        code: StatusCode,
        pressed: &str,
        said: &Markup,
    ) -> Result<Response, Failure> {
        Ok(match self.switches(reader).await? {
            Some(switches) => page(reader, code, &switches.form(reader, pressed, said)),
            None => expired(reader),
        })
    }

    /// A no is taken from an expired link too, and kept if it can't be recorded now.
    async fn turn_off(&self, reader: &Reader, purpose: &str) -> Result<Response, Failure> {
        let (web, namespace) = (&reader.web, &self.subject.namespace);
        let link = Link {
            namespace: namespace.clone(),
            tokens: web.written(self.subject.tokens.clone()),
            purposes: convert::purposes(&reader.form.all("off"))?,
        };
        let (purposes, taken) = web
            .opt_out_by(link, Vec::new(), Signal::User, reader.deadline.step())
            .await?;
        // That it was taken is said also if her choices can't be shown.
        if let Taken::InForce(CommandOutcome::Preference(done)) = &taken
            && reader.wants_page()
            && let Ok(Some(switches)) = self.switches(reader).await
        {
            let (receipt, _) = web.receipt_of(&self.call, namespace, done).await;
            let said = receipts::saved(reader, receipt.as_ref());
            return Ok(page(
                reader,
                StatusCode::OK,
                &switches.form(reader, purpose, &said),
            ));
        }
        Ok(one_click::done(
            reader,
            &purposes,
            &taken,
            &mailer::offer(reader),
        ))
    }

    async fn turn_on(&self, reader: &Reader, purpose: &str) -> Result<Response, Failure> {
        let Some(switches) = self.switches(reader).await? else {
            return Ok(expired(reader));
        };
        let changed = html! { p.said role="alert" { (reader.text("changed")) } };
        let consent = switches.consent(reader, purpose);
        let Some(consent) = consent.filter(|_| switches.are_as_shown(reader)) else {
            return Ok(page(
                reader,
                StatusCode::CONFLICT,
                &switches.form(reader, purpose, &changed),
            ));
        };
        let request = SetOptInRequest {
            request_id: reader.form.get("request_id").to_owned(),
            namespace: self.link.who.namespace.clone(),
            identifiers: self.link.who.identifiers.clone(),
            purposes: consent.purposes,
            consent_text: consent.text,
            evidence: Some(Evidence {
                statement: consent.statement,
                ..reader.seen()
            }),
            // So that a form which is sent again lifts no opt-out that came since.
            if_last_revision: Some(reader.form.number("last_revision")),
            schema_version: reader.web.authority().registry().schema_version(),
            service: "refrain-page".to_owned(),
            receipt: true,
            ..Default::default()
        };
        let since = [
            "SUBJECT_CHANGED",
            "OPTED_OUT_SINCE",
            "CONSENT_TEXT_DIFFERS",
            "REQUEST_ID_EXPIRED",
            "REQUEST_ID_REUSED",
        ];
        let (code, said) = match reader.web.set_opt_in(self.call.clone(), request).await {
            Ok(done) => (
                StatusCode::OK,
                receipts::saved(reader, done.receipt.as_ref()),
            ),
            Err(Failure::Refused(why)) if since.contains(&why.reason()) => {
                (StatusCode::CONFLICT, changed)
            }
            Err(failure) => return Err(failure),
        };
        self.show(reader, code, purpose, &said).await
    }
}

fn page(reader: &Reader, code: StatusCode, switches: &Markup) -> Response {
    let content = html! { (switches) @if reader.for_site { (mailer::offer(reader)) } };
    reader.page(code, "choices", &content)
}

fn expired(reader: &Reader) -> Response {
    let content = html! { (reader.button("all_off", [("off", "*")])) (mailer::offer(reader)) };
    reader.page(StatusCode::GONE, "expired", &content)
}
