//! The `webhook` connector: signed JSON requests from and to any system.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use aws_lc_rs::hmac::HMAC_SHA256;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::Method;
use refrain_domain::IdentifierType;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    api::{Api, parse_url, set_header, with_json},
    event::{Event, Kind, Scope, Time, now, rfc3339, text},
    interface::{Polling, Profile, Provider, Write},
    webhook::{
        BAD_SIGNATURE, Delivery, NO_SECRET, Request, WebhookRejection, is_equal, mac, require,
        unbase64, unhex,
    },
};

#[derive(Deserialize)]
pub struct Generic {
    webhook_secret_file: Option<PathBuf>,
    signature_header: Option<String>,
    identifier_type: Option<String>,
    #[serde(default)]
    events_path: String,
    identifier_path: Option<String>,
    time_path: Option<String>,
    id_path: Option<String>,
    scope_path: Option<String>,
    type_path: Option<String>,
    #[serde(default)]
    opt_out_types: Vec<String>,
    url: Option<String>,
    url_secret_file: Option<PathBuf>,
    /// The connector's namespace and purpose, which outgoing requests name.
    #[serde(skip)]
    pub subject: (String, String),
}

/// Returns the value at a path such as `$.data.to[0]`, or null.
fn select<'a>(value: &'a Value, path: &str) -> &'a Value {
    let steps = path.trim_start_matches('$').split(['.', '[', ']']);
    steps.filter(|step| !step.is_empty()).fold(value, |value, step| match step.parse::<usize>() {
        Ok(index) if value.is_array() => &value[index],
        _ => &value[step],
    })
}

/// Returns a signature according to the Standard Webhooks specification.
fn sign(api: &Api, file: &Path, id: &str, timestamp: &str, body: &[u8]) -> Result<String> {
    let key = STANDARD.decode(api.secret(file)?.trim_start_matches("whsec_"));
    let key = key.ok().filter(|key| !key.is_empty());
    let key = key.with_context(|| format!("{} must contain base64", file.display()))?;
    let prefix = format!("{id}.{timestamp}.");
    let signature = mac(HMAC_SHA256, &key, &[prefix.as_bytes(), body]);
    Ok(format!("v1,{}", STANDARD.encode(signature)))
}

impl Generic {
    fn is_signed(&self, api: &Api, file: &Path, request: &Request) -> Result<bool> {
        if let Some(header) = &self.signature_header {
            let expected = mac(HMAC_SHA256, api.secret(file)?.as_bytes(), &[&request.body]);
            let presented = request.header(header).trim_start_matches("sha256=");
            let encodings = [unhex(presented), unbase64(presented)];
            return Ok(encodings.iter().any(|bytes| is_equal(bytes, &expected)));
        }
        let [id, timestamp, signatures] = ["webhook-id", "webhook-timestamp", "webhook-signature"]
            .map(|name| request.header(name));
        let expected = sign(api, file, id, timestamp, &request.body)?;
        Ok(signatures.split(' ').any(|signature| is_equal(signature, &expected)))
    }

    fn event(&self, api: &Api, item: &Value, request: &Request) -> Option<Event> {
        let field = |path: &Option<String>| path.as_ref().map(|path| select(item, path));
        if let Some(kind) = field(&self.type_path).map(text)
            && !self.opt_out_types.contains(&kind)
        {
            let kind = kind.to_lowercase().replace(['_', '-', '.', ' '], "");
            let hints = ["unsub", "optout", "optedout", "complain"];
            let is_suspect = kind.is_empty() || hints.iter().any(|hint| kind.contains(hint));
            let message = "events had no type, or one that suggests an opt-out but is not in \
                           `opt_out_types`";
            api.status.skip("unknown_type", usize::from(is_suspect), message);
            return None;
        }
        let address = field(&self.identifier_path).unwrap_or(&item["data"]["identifier"]);
        let scope =
            Scope::or_account(field(&self.scope_path).map(text).filter(|name| !name.is_empty()));
        let time = field(&self.time_path).unwrap_or(&Value::Null);
        let mut event = Event::new(Kind::Suppressed, address, scope, time);
        if event.time == Time::Unknown {
            // The header is authenticated only by a Standard Webhooks signature.
            let signed_id = || request.header("webhook-id").to_owned();
            let id = field(&self.id_path).map(text).filter(|id| !id.is_empty());
            event.id = id.or_else(|| self.signature_header.is_none().then(signed_id));
            event.id.take_if(|id| id.is_empty());
        }
        Some(event)
    }
}

#[async_trait(?Send)]
impl Provider for Generic {
    fn profile(&self) -> Profile {
        Profile {
            polling: Polling::None,
            // A query often contains a secret, which may be rotated.
            fingerprint: self.url.iter().flat_map(|url| url.split('?').take(1)).collect(),
            identifier_type: self.identifier_type.as_deref().unwrap_or("email").to_owned(),
            files: vec![self.webhook_secret_file.clone(), self.url_secret_file.clone()],
            ..Profile::default()
        }
    }

    fn validate(&self, writes: bool) -> Result<()> {
        IdentifierType::parse(&self.profile().identifier_type).context("`identifier_type`")?;
        ensure!(
            self.type_path.is_some() != self.opt_out_types.is_empty(),
            "set both `type_path` and `opt_out_types`, or neither"
        );
        ensure!(
            self.signature_header.is_none() || self.time_path.is_some() || self.id_path.is_some(),
            "`signature_header` needs `time_path` or `id_path`, so that a replayed request cannot \
             revoke a newer consent"
        );
        ensure!(
            writes == self.url.is_some() && writes == self.url_secret_file.is_some(),
            "set all of `audience`, `url` and `url_secret_file`, or none of them"
        );
        ensure!(
            writes || self.webhook_secret_file.is_some(),
            "set `webhook_secret_file` to receive opt-outs, or `audience` to send them"
        );
        self.url.as_ref().map_or(Ok(()), |url| parse_url("url", url).map(drop))
    }

    fn api_url(&self, _: &str) -> Result<String> {
        Ok(self.url.as_deref().unwrap_or("http://localhost").to_owned())
    }

    async fn receive(&self, api: &Api, request: &Request) -> Result<Delivery, WebhookRejection> {
        let file = self.webhook_secret_file.as_ref().ok_or(NO_SECRET)?;
        require(self.is_signed(api, file, request)?, BAD_SIGNATURE)?;
        let body = request.json()?;
        let items = match select(&body, &self.events_path) {
            Value::Array(items) => items.as_slice(),
            item @ Value::Object(_) => std::slice::from_ref(item),
            _ => {
                return Err(WebhookRejection::Malformed("the body has nothing at `events_path`"));
            }
        };
        let events = items.iter().filter_map(|item| self.event(api, item, request));
        let events: Vec<_> = events.collect();
        // A wrong path must not acknowledge every opt-out without recording it.
        require(
            events.is_empty() || events.iter().any(|event| !event.address.is_empty()),
            WebhookRejection::Malformed("the event has nothing at `identifier_path`"),
        )?;
        Ok(events.into())
    }

    async fn prepare(&self, api: &Api, write: Write<'_>) -> Result<Option<reqwest::Request>> {
        let settings = self.url.as_ref().zip(self.url_secret_file.as_ref());
        let ((url, file), time) = (settings.context("`url` is required")?, now());
        let body = json!({
            "type": "opt_out",
            "timestamp": rfc3339(time),
            "data": {
                "identifier_type": self.profile().identifier_type,
                "identifier": write.addresses.concat(),
                "namespace": self.subject.0,
                "purpose": self.subject.1,
            },
        });
        let (id, timestamp) = (write.id, (time / 1_000).to_string());
        let signature = sign(api, file, id, &timestamp, body.to_string().as_bytes())?;
        let mut request = reqwest::Request::new(Method::POST, parse_url("url", url)?);
        set_header(&mut request, "webhook-id", id)?;
        set_header(&mut request, "webhook-timestamp", &timestamp)?;
        set_header(&mut request, "webhook-signature", &signature)?;
        Ok(Some(with_json(request, &body)))
    }
}
