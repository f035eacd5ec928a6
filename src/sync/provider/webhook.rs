//! Webhook requests and responses, and the primitives that authenticate them.

use aws_lc_rs::{constant_time::verify_slices_are_equal, hmac};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, header::CONTENT_TYPE};
use serde_json::{Map, Value};

use super::event::Event;

pub struct Request {
    pub method: Method,
    /// The URL that the provider requested, if `public_url` is set. Includes the query.
    pub public_url: Option<String>,
    pub query: String,
    pub headers: HeaderMap,
    pub body: Bytes,
}

pub struct Response {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// The content of an authenticated request.
#[derive(Default)]
pub struct Delivery {
    pub events: Vec<Event>,
    pub nonce: Option<Nonce>,
}

/// A signed value that is valid for one content only, because the signature omits the content.
pub struct Nonce {
    pub value: String,
    pub content: String,
}

/// The reason that a request was not accepted. The messages never quote the request.
#[derive(Debug)]
pub enum WebhookRejection {
    Malformed(&'static str),
    Unauthenticated(&'static str),
    /// A temporary failure, after which the provider must retry.
    Unavailable(anyhow::Error),
}

pub const BAD_SIGNATURE: WebhookRejection =
    WebhookRejection::Unauthenticated("the signature is missing or invalid");
pub const NO_SECRET: WebhookRejection =
    WebhookRejection::Unauthenticated("the connector has no webhook secret or key");

impl From<anyhow::Error> for WebhookRejection {
    fn from(error: anyhow::Error) -> Self {
        Self::Unavailable(error)
    }
}

impl From<Vec<Event>> for Delivery {
    fn from(events: Vec<Event>) -> Self {
        Self { events, nonce: None }
    }
}

impl Request {
    /// Returns a header's value, or an empty string.
    pub fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name).map(HeaderValue::to_str);
        value.and_then(Result::ok).unwrap_or_default()
    }

    pub fn json(&self) -> Result<Value, WebhookRejection> {
        match serde_json::from_slice(&self.body) {
            Ok(value @ (Value::Object(_) | Value::Array(_))) => Ok(value),
            _ => Err(WebhookRejection::Malformed("the body must be a JSON object or array")),
        }
    }
}

impl Response {
    pub fn new(status: u16, content_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self {
            status,
            headers: HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]),
            body: body.into(),
        }
    }

    pub fn text(status: u16, message: &str) -> Self {
        Self::new(status, "text/plain; charset=utf-8", format!("{message}\n"))
    }
}

/// Parses a form or a query into a JSON object.
pub fn form(encoded: &[u8]) -> Value {
    let pairs = form_urlencoded::parse(encoded);
    let pairs = pairs.map(|(name, value)| (name.into_owned(), value.into()));
    pairs.collect::<Map<_, _>>().into()
}

/// Computes the HMAC of the concatenated parts.
pub fn mac(algorithm: hmac::Algorithm, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    let mut context = hmac::Context::with_key(&hmac::Key::new(algorithm, key));
    for part in parts {
        context.update(part);
    }
    context.sign().as_ref().to_vec()
}

/// Compares a presented secret or signature in constant time.
pub fn is_equal(presented: impl AsRef<[u8]>, expected: impl AsRef<[u8]>) -> bool {
    verify_slices_are_equal(presented.as_ref(), expected.as_ref()).is_ok()
}

/// Decodes base64. Invalid text results in no bytes, which match no signature.
pub fn unbase64(text: &str) -> Vec<u8> {
    STANDARD.decode(text).unwrap_or_default()
}

/// Decodes hex digits. Invalid text results in no bytes, which match no signature.
pub fn unhex(text: &str) -> Vec<u8> {
    hex::decode(text).unwrap_or_default()
}

pub fn require(condition: bool, rejection: WebhookRejection) -> Result<(), WebhookRejection> {
    if condition { Ok(()) } else { Err(rejection) }
}
