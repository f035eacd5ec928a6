//! The `twilio` connector: incoming text messages.

use std::{collections::BTreeSet, path::PathBuf};

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use aws_lc_rs::hmac::{Algorithm, HMAC_SHA1_FOR_LEGACY_USE_ONLY, HMAC_SHA256};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::{StreamExt as _, stream};
use http::{HeaderMap, Method};
use reqwest::Url;
use serde::Deserialize;
use serde_json::Value;

use super::{
    api::{Api, Auth, parse_url, set_header},
    event::{Event, Kind, Scope, rfc3339, text},
    interface::{Poll, Polling, Profile, Provider},
    listing::{Listing, rows},
    sms::{self, Reply},
    webhook::{
        BAD_SIGNATURE, Delivery, NO_SECRET, Request, Response, WebhookRejection, form, is_equal,
        mac, require,
    },
};

const SIGNATURE: &str = "x-twilio-signature";

/// The headers that describe one connection or one signature, and are therefore not forwarded.
const LOCAL_HEADERS: &str = "connection content-length expect host keep-alive proxy-authenticate \
    proxy-authorization te trailer transfer-encoding upgrade x-twilio-signature \
    x-twilio-webhooks-signature-settings";

/// The error of an outgoing message whose recipient has opted out at Twilio.
const UNSUBSCRIBED_RECIPIENT: u64 = 21_610;

#[derive(Deserialize)]
pub struct Twilio {
    account_sid: String,
    webhook_secret_file: Option<PathBuf>,
    #[serde(default)]
    numbers: Vec<String>,
    #[serde(default)]
    phrases: Vec<String>,
    #[serde(default)]
    harmless_phrases: Vec<String>,
    forward_url: Option<String>,
}

/// Returns the `X-Twilio-Signature` of a form that is posted to `url`.
pub fn twilio_signature(auth_token: &str, url: &str, form: &[u8]) -> String {
    sign(HMAC_SHA1_FOR_LEGACY_USE_ONLY, auth_token, url, form)
}

pub fn sign(algorithm: Algorithm, secret: &str, url: &str, form: &[u8]) -> String {
    let fields: BTreeSet<_> = form_urlencoded::parse(form).collect();
    let mut parts = vec![url.as_bytes()];
    parts.extend(fields.iter().flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]));
    STANDARD.encode(mac(algorithm, secret.as_bytes(), &parts))
}

/// Returns the URL with and without its port, because Twilio may sign either.
fn spellings(url: &str) -> Option<[String; 2]> {
    let parsed = Url::parse(url).ok()?;
    let (scheme, host) = (parsed.scheme(), parsed.host_str()?);
    let (_, rest) = url.split_once("://")?.1.split_once('/')?;
    let port = parsed.port_or_known_default()?;
    Some([format!("{scheme}://{host}/{rest}"), format!("{scheme}://{host}:{port}/{rest}")])
}

fn event(kind: Kind, [id, from, to, time]: [&Value; 4]) -> Event {
    // Of the other channels, only these identify a person by phone number.
    let number = |value| {
        let text = text(value);
        let number = text.trim_start_matches("whatsapp:").trim_start_matches("rcs:");
        (!number.contains(':')).then(|| number.to_owned())
    };
    let scope = Scope::or_account(number(to));
    Event {
        id: Some(text(id)).filter(|id| !id.is_empty()),
        ..Event::new(kind, &number(from).into(), scope, time)
    }
}

fn end_to_end(mut headers: HeaderMap) -> HeaderMap {
    for name in LOCAL_HEADERS.split_whitespace() {
        headers.remove(name);
    }
    headers
}

impl Twilio {
    async fn forward(&self, api: &Api, url: &str, request: &Request) -> Result<Response> {
        let mut forward = reqwest::Request::new(Method::POST, parse_url("forward_url", url)?);
        *forward.headers_mut() = end_to_end(request.headers.clone());
        let signature = twilio_signature(&api.key()?, url, &request.body);
        set_header(&mut forward, SIGNATURE, &signature)?;
        *forward.body_mut() = Some(request.body.clone().into());
        let mut response = api.send_external(forward).await?;
        response.headers = end_to_end(response.headers);
        Ok(response)
    }

    fn classify(&self, body: &Value) -> Option<Kind> {
        match sms::classify(&text(body), &self.phrases, &self.harmless_phrases) {
            Reply::OptOut => Some(Kind::OptOut),
            Reply::Doubtful => Some(Kind::Doubtful),
            Reply::Unrecognized => Some(Kind::Unrecognized),
            Reply::Harmless => None,
        }
    }

    fn listed_event(&self, message: &Value) -> Option<Event> {
        let [id, from, to, time] = ["sid", "from", "to", "date_sent"].map(|name| &message[name]);
        if message["direction"] == "inbound" {
            return Some(event(self.classify(&message["body"])?, [id, from, to, time]));
        }
        // The error reveals an opt-out that is older than the message history.
        let is_blocked = message["error_code"] == UNSUBSCRIBED_RECIPIENT;
        is_blocked.then(|| event(Kind::OptOut, [&Value::Null, to, from, time]).at_most())
    }

    /// Lists the messages that match a filter, such as `("To", number)`.
    fn messages<'a>(
        &'a self,
        api: &'a Api,
        filter: (&'a str, &'a str),
        poll: Poll,
    ) -> Listing<'a, Event> {
        let since = poll.since().map_or_default(rfc3339);
        api.pages(async move |link: Option<String>| {
            let path = ["2010-04-01", "Accounts", &self.account_sid, "Messages.json"];
            let request = match link {
                Some(link) => api.follow(&link)?,
                None => api.get(&path, &[("PageSize", "1000"), ("DateSent>", &since), filter]),
            };
            let page = api.read(request).await?;
            let events = rows(&page["messages"])?.iter().filter_map(|row| self.listed_event(row));
            let next = Some(text(&page["next_page_uri"])).filter(|link| !link.is_empty());
            Ok((events.collect(), next))
        })
    }
}

#[async_trait(?Send)]
impl Provider for Twilio {
    fn profile(&self) -> Profile {
        Profile {
            auth: Auth::Basic(self.account_sid.clone()),
            has_topics: false,
            fingerprint: format!("{:?}", (&self.account_sid, &self.numbers, &self.phrases)),
            polling: Polling::Log,
            identifier_type: "phone".to_owned(),
            files: vec![self.webhook_secret_file.clone()],
            ..Profile::default()
        }
    }

    fn validate(&self, writes: bool) -> Result<()> {
        ensure!(!writes, "this connector is inbound only; remove `audience`");
        ensure!(
            (self.phrases.iter().chain(&self.harmless_phrases)).all(|phrase| !sms::normalize(
                phrase
            )
            .trim()
            .is_empty()),
            "each of `phrases` and `harmless_phrases` must contain a word"
        );
        let url = self.forward_url.as_ref();
        url.map_or(Ok(()), |url| parse_url("forward_url", url).map(drop))
    }

    fn api_url(&self, _: &str) -> Result<String> {
        Ok("https://api.twilio.com".to_owned())
    }

    async fn receive(&self, api: &Api, request: &Request) -> Result<Delivery, WebhookRejection> {
        let settings = request.header("x-twilio-webhooks-signature-settings");
        let secret = match settings {
            "" => api.key()?,
            _ => api.secret(self.webhook_secret_file.as_ref().ok_or(NO_SECRET)?)?,
        };
        let algorithm = if settings.contains("algorithm=HMAC_SHA256") {
            HMAC_SHA256
        } else {
            HMAC_SHA1_FOR_LEGACY_USE_ONLY
        };
        let urls = request.public_url.as_deref().and_then(spellings);
        let is_signed = urls.iter().flatten().any(|url| {
            let expected = sign(algorithm, &secret, url, &request.body);
            is_equal(request.header(SIGNATURE), expected)
        });
        require(is_signed, BAD_SIGNATURE)?;
        let form = form(&request.body);
        require(
            form["MessageSid"].is_string() && form["From"].is_string(),
            WebhookRejection::Malformed("the form lacks `MessageSid` or `From`"),
        )?;
        let kind = match form["OptOutType"].as_str() {
            Some("STOP") => Some(Kind::OptOut),
            _ => self.classify(&form["Body"]),
        };
        let fields = [&form["MessageSid"], &form["From"], &form["To"], &Value::Null];
        Ok(Vec::from_iter(kind.map(|kind| event(kind, fields))).into())
    }

    async fn respond(&self, api: &Api, request: &Request) -> Result<Response> {
        if let Some(url) = &self.forward_url {
            let response = self.forward(api, url, request).await;
            return response.context("cannot forward the message");
        }
        Ok(Response::new(200, "text/xml", "<Response/>"))
    }

    fn poll<'a>(&'a self, api: &'a Api, poll: Poll) -> Listing<'a, Event> {
        let filters = ["To", "From"]
            .into_iter()
            .flat_map(|name| self.numbers.iter().map(move |number| (name, number.as_str())));
        let filters = filters.chain(self.numbers.is_empty().then_some(("To", "")));
        stream::iter(filters).flat_map(move |filter| self.messages(api, filter, poll)).boxed_local()
    }
}
