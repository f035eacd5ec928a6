//! The `twilio` connector: incoming text messages.

use std::{collections::BTreeSet, path::PathBuf};

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use aws_lc_rs::hmac::{Algorithm, HMAC_SHA1_FOR_LEGACY_USE_ONLY, HMAC_SHA256};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::Method;
use reqwest::Url;
use serde::Deserialize;
use serde_json::Value;

use super::{
    api::{Api, Auth, parse_url, rows, set_header},
    event::{Event, Kind, Scope, rfc3339, text},
    interface::{Poll, Polling, Profile, Provider},
    sms,
    webhook::{
        BAD_SIGNATURE, Delivery, NO_SECRET, Rejection, Request, Response, form, is_equal, mac,
        require,
    },
};

const SIGNATURE: &str = "x-twilio-signature";

#[derive(Deserialize)]
pub struct Twilio {
    account_sid: String,
    webhook_secret_file: Option<PathBuf>,
    #[serde(default)]
    numbers: Vec<String>,
    #[serde(default)]
    phrases: Vec<String>,
    forward_url: Option<String>,
}

/// Returns the `X-Twilio-Signature` of a form that is posted to `url`.
pub fn twilio_signature(auth_token: &str, url: &str, form: &[u8]) -> String {
    sign(HMAC_SHA1_FOR_LEGACY_USE_ONLY, auth_token, url, form)
}

pub fn sign(algorithm: Algorithm, secret: &str, url: &str, form: &[u8]) -> String {
    let fields: BTreeSet<_> = form_urlencoded::parse(form).collect();
    let mut parts = vec![url.as_bytes()];
    parts.extend((fields.iter()).flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]));
    STANDARD.encode(mac(algorithm, secret.as_bytes(), &parts))
}

/// Returns the URL with and without its port, because Twilio may sign either.
fn spellings(url: &str) -> Option<[String; 2]> {
    let parsed = Url::parse(url).ok()?;
    let (scheme, host) = (parsed.scheme(), parsed.host_str()?);
    let (_, rest) = url.split_once("://")?.1.split_once('/')?;
    let port = parsed.port_or_known_default()?;
    Some([
        format!("{scheme}://{host}/{rest}"),
        format!("{scheme}://{host}:{port}/{rest}"),
    ])
}

fn event(kind: Kind, [id, from, to, time]: [&Value; 4]) -> Event {
    // Of the other channels, only these identify a person by phone number.
    let number = |value| {
        let text = text(value);
        let number = text
            .trim_start_matches("whatsapp:")
            .trim_start_matches("rcs:");
        (!number.contains(':')).then(|| number.to_owned())
    };
    let scope = Scope::or_account(number(to));
    Event {
        id: Some(text(id)).filter(|id| !id.is_empty()),
        ..Event::new(kind, &number(from).into(), scope, time)
    }
}

impl Twilio {
    async fn forward(&self, api: &Api, url: &str, request: &Request) -> Result<Response> {
        let mut forward = reqwest::Request::new(Method::POST, parse_url("forward_url", url)?);
        let signature = twilio_signature(&api.key()?, url, &request.body);
        set_header(&mut forward, SIGNATURE, &signature)?;
        set_header(&mut forward, "content-type", request.header("content-type"))?;
        *forward.body_mut() = Some(request.body.clone().into());
        api.send_external(forward).await
    }
}

#[async_trait(?Send)]
impl Provider for Twilio {
    fn profile(&self) -> Profile {
        Profile {
            auth: Auth::Basic(self.account_sid.clone()),
            polling: Polling::Log,
            identifier_type: "phone".to_owned(),
            files: vec![self.webhook_secret_file.clone()],
            ..Profile::default()
        }
    }

    fn validate(&self, writes: bool) -> Result<()> {
        ensure!(!writes, "this connector is inbound only; remove `audience`");
        ensure!(
            (self.phrases.iter()).all(|phrase| !sms::normalize(phrase).trim().is_empty()),
            "each of `phrases` must contain a word"
        );
        let url = self.forward_url.as_ref();
        url.map_or(Ok(()), |url| parse_url("forward_url", url).map(drop))
    }

    fn api_url(&self, _: &str) -> Result<String> {
        Ok("https://api.twilio.com".to_owned())
    }

    async fn receive(&self, api: &Api, request: &Request) -> Result<Delivery, Rejection> {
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
            Rejection::Malformed("the form lacks `MessageSid` or `From`"),
        )?;
        let kind = (form["OptOutType"] == "STOP").then_some(Kind::OptOut);
        let kind = kind.or_else(|| sms::classify(&text(&form["Body"]), &self.phrases));
        let fields = [
            &form["MessageSid"],
            &form["From"],
            &form["To"],
            &Value::Null,
        ];
        Ok(Vec::from_iter(kind.map(|kind| event(kind, fields))).into())
    }

    async fn respond(&self, api: &Api, request: &Request) -> Result<Response> {
        if let Some(url) = &self.forward_url {
            let response = self.forward(api, url, request).await;
            return response.context("cannot forward the message");
        }
        Ok(Response {
            status: 200,
            content_type: "text/xml".to_owned(),
            body: "<Response/>".into(),
        })
    }

    async fn poll(&self, api: &Api, poll: Poll) -> Result<Vec<Event>> {
        let since = poll.since().map(rfc3339).unwrap_or_default();
        let path = ["2010-04-01", "Accounts", &self.account_sid, "Messages.json"];
        let all = self.numbers.is_empty().then_some("");
        let mut events = Vec::new();
        for number in self.numbers.iter().map(String::as_str).chain(all) {
            let query = [("PageSize", "1000"), ("DateSent>", &since), ("To", number)];
            let listed = api.read_all(async |link| {
                let request = match link {
                    Some(link) => api.follow(&link)?,
                    None => api.get(&path, &query),
                };
                let page = api.read(request).await?;
                let messages = rows(&page["messages"])?.iter();
                let incoming = messages.filter(|message| message["direction"] == "inbound");
                let events = incoming.filter_map(|message| {
                    let kind = sms::classify(&text(&message["body"]), &self.phrases)?;
                    let fields = ["sid", "from", "to", "date_sent"].map(|name| &message[name]);
                    Some(event(kind, fields))
                });
                let next = Some(text(&page["next_page_uri"])).filter(|link| !link.is_empty());
                Ok((events.collect(), next))
            });
            events.extend(listed.await?);
        }
        Ok(events)
    }
}
