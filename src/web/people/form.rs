//! An open form: anybody types an e-mail address, and it is opted out of what the company has chosen for the form.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use axum::{
    body::Body,
    extract::{Path, rejection::PathRejection},
    http::StatusCode,
    response::Response,
};
use maud::html;
use refrain_api::{
    convert,
    signed::link::Link,
    status::{Failure, Input},
};
use refrain_authority::Unavailable;
use refrain_base::limits;
use refrain_domain::Signal;
use refrain_proto::v1::{Identifier, identifier::Form};
use tokio::time::Instant;

use super::{one_click, reader::Reader};

/// When the current minute began, and how many opt-outs came in it.
pub struct Minute(Mutex<(Instant, u32)>);

impl Minute {
    pub fn new() -> Self {
        Self(Mutex::new((Instant::now(), 0)))
    }

    fn count(&self) -> Result<(), Unavailable> {
        let (began, count) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if began.elapsed() >= Duration::from_secs(60) {
            (*began, *count) = (Instant::now(), 0);
        }
        if *count == limits::FORMS_A_MINUTE {
            return Err(Unavailable::Overloaded);
        }
        *count += 1;
        Ok(())
    }
}

pub async fn visit(
    mut reader: Reader,
    name: Result<Path<String>, PathRejection>,
    body: Body,
) -> Response {
    reader.for_site = true;
    let name = name.map(|Path(name)| name).unwrap_or_default();
    let answer = fill(&mut reader, &name, body).await;
    reader.answer(answer)
}

async fn fill(reader: &mut Reader, name: &str, body: Body) -> Result<Response, Failure> {
    let form = reader.pages().forms.get(name).ok_or(Input::LinkUnknown)?;
    let mut link = Link {
        namespace: convert::namespace(&form.namespace)?,
        tokens: Vec::new(),
        purposes: convert::purposes(&form.purposes)?,
    };
    reader.namespace = link.namespace.to_string();
    let deadline = reader.deadline.step();
    if reader.posts() {
        reader.read_form(body).await?;
        let address = vec![Identifier {
            r#type: "email".to_owned(),
            form: Some(Form::Value(reader.form.get("email").to_owned())),
        }];
        let children = reader.web.in_children(&reader.namespace, &address);
        if let Ok(subject) = reader.web.changed_subject(&reader.namespace, address) {
            reader.web.shared.public.forms.count()?;
            link.tokens = subject.tokens;
            let (purposes, taken) = reader
                .web
                .opt_out_by(link, children, Signal::User, deadline)
                .await?;
            // Without a receipt: it would tell a stranger whether the address is known.
            return Ok(one_click::done(reader, &purposes, &taken, &html! {}));
        }
    }
    let purposes = reader.web.offered(&link, deadline).await?;
    let content = html! {
        (reader.list(&purposes))
        @if reader.posts() { p.said role="alert" { (reader.text("form_invalid")) } }
        form method="post" {
            // Not of the type `email`, which refuses letters beyond ASCII.
            label { (reader.text("form_address"))
                input name="email" inputmode="email" autocomplete="email" spellcheck="false" required value=(reader.form.get("email"));
            }
            button type="submit" { (reader.text("form_button")) }
        }
    };
    let code = if reader.posts() {
        StatusCode::BAD_REQUEST
    } else {
        StatusCode::OK
    };
    Ok(reader.page(code, "form", &content))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_minute_refuses_and_the_next_takes_again() {
        let minute = Minute::new();
        assert!((0..limits::FORMS_A_MINUTE).all(|_| minute.count().is_ok()));
        assert_eq!(minute.count(), Err(Unavailable::Overloaded));
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(minute.count(), Ok(()));
    }
}
