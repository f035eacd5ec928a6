//! Per-request context for preference center pages: the request data and localized strings.

use std::{convert::Infallible, sync::Arc};

use axum::{
    body::Body,
    extract::FromRequestParts,
    http::{HeaderMap, Method, header, request::Parts},
};
use refrain_api::{middleware::deadline::Deadline, status::Failure};
use refrain_base::limits;
use refrain_config::pages::{Brand, Pages};
use refrain_net::Remote;
use refrain_proto::v1::Evidence;

use crate::{WebState, fields::Fields};

pub struct PageContext {
    pub web: WebState,
    /// A snapshot, so that a reload cannot change the text between verifying a form and recording
    /// that text as evidence.
    pages: Arc<Pages>,
    pub request: Parts,
    pub deadline: Deadline,
    pub language: String,
    pub query: Fields,
    /// The submitted form. Empty until `read_form` is called.
    pub form: Fields,
    /// The namespace whose branding the page uses. Empty until the link or form is resolved.
    pub namespace: String,
    /// Whether the page is intended for embedding in the company's websites.
    pub for_site: bool,
}

impl FromRequestParts<WebState> for PageContext {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, web: &WebState) -> Result<Self, Infallible> {
        let query = Fields::from_query(&parts.uri);
        let preferred =
            format!("{},{}", query.get("lang"), header_value(&parts.headers, "accept-language"));
        let pages = web.parts().pages.current();
        Ok(Self {
            web: web.clone(),
            request: parts.clone(),
            deadline: web.deadline(&parts.headers).with_arrival(&parts.extensions),
            language: pages.language_for(&preferred).to_owned(),
            pages,
            query,
            form: Fields::default(),
            namespace: String::new(),
            for_site: false,
        })
    }
}

fn header_value<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value.unwrap_or_default()
}

/// Returns whether `given` has the media type `kind`, ignoring parameters and case.
fn is_media_type(given: &str, kind: &str) -> bool {
    let essence = given.split(';').next().unwrap_or_default();
    essence.trim().eq_ignore_ascii_case(kind)
}

impl PageContext {
    pub fn pages(&self) -> &Pages {
        &self.pages
    }

    pub fn brand(&self) -> &Brand {
        self.pages().brand(&self.namespace)
    }

    pub fn text(&self, name: &str) -> &str {
        self.pages().text(&self.language, name)
    }

    /// Returns a purpose's localized description as a single line.
    pub fn describe_purpose(&self, name: &str, description: &str) -> String {
        let registry = self.web.authority().registry();
        let key = self.pages.description_key(&registry, &self.language, name);
        let text = match name {
            "*" => self.text("everything"),
            _ => self.pages().purpose_description(&self.language, &key, description),
        };
        text.replace(['\n', '\r', '\t'], " ")
    }

    pub fn is_post(&self) -> bool {
        self.request.method == Method::POST
    }

    /// Returns whether the client accepts HTML, which distinguishes browsers from mail clients.
    pub fn accepts_html(&self) -> bool {
        let accepts = self.request.headers.get_all(header::ACCEPT).iter();
        let accepts = accepts.filter_map(|value| value.to_str().ok());
        accepts
            .flat_map(|value| value.split(','))
            .any(|media_type| is_media_type(media_type, "text/html"))
    }

    /// Reads the POST body into `self.form`. The body is ignored unless it is a URL-encoded form.
    pub async fn read_form(&mut self, body: Body) -> Result<(), Failure> {
        let form = Fields::read(body, limits::MAX_LINK_BODY_BYTES, self.deadline.step()).await?;
        if is_media_type(
            header_value(&self.request.headers, "content-type"),
            "application/x-www-form-urlencoded",
        ) {
            self.form = form;
        }
        Ok(())
    }

    /// Returns the client's IP address and user agent as opt-in evidence. The last
    /// `X-Forwarded-For` entry takes precedence over the peer address.
    pub fn client_evidence(&self) -> Evidence {
        let headers = &self.request.headers;
        let forwarded = header_value(headers, "x-forwarded-for").rsplit(',').next();
        let forwarded = forwarded.and_then(|entry| entry.trim().parse().ok());
        let remote = self.request.extensions.get::<Remote>();
        let address = forwarded.or(remote.and_then(|remote| Some(remote.address?.ip())));
        let user_agent = header_value(headers, "user-agent").chars();
        Evidence {
            statement: String::new(),
            ip_address: address.map_or_else(String::new, |address| address.to_string()),
            user_agent: user_agent.take(limits::MAX_EVIDENCE_USER_AGENT_BYTES).collect(),
        }
    }
}
