//! The `postmark` connector: webhooks and the suppressions of one message stream.

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    api::{Api, Auth, parse_json, with_json},
    event::{Event, Kind, Scope, rfc3339, text},
    interface::{Poll, Profile, Provider, Write},
    listing::{Listing, rows},
    webhook::{
        Delivery, NO_SECRET, Request, Response, WebhookRejection, is_equal, require, unbase64,
    },
};

const DAY_MS: u64 = 86_400_000;

#[derive(Deserialize)]
pub struct Postmark {
    webhook_secret_file: Option<PathBuf>,
    #[serde(default = "default_stream")]
    stream: String,
    #[serde(default)]
    account_wide: bool,
}

fn default_stream() -> String {
    "broadcast".to_owned()
}

/// Converts a suppression from a webhook or from the dump.
fn suppression(row: &Value, address: &Value, stream: Scope, time: &Value) -> Vec<Event> {
    let event = |kind, scope| Event::new(kind, address, scope, time);
    match row["SuppressionReason"].as_str() {
        Some("HardBounce") => vec![event(Kind::Bounced, stream)],
        Some("SpamComplaint") => {
            [stream, Scope::Complaint].map(|scope| event(Kind::OptOut, scope)).into()
        }
        _ if row["Origin"] == "Recipient" => vec![event(Kind::OptOut, stream)],
        _ => vec![event(Kind::Suppressed, stream)],
    }
}

#[async_trait(?Send)]
impl Provider for Postmark {
    fn profile(&self) -> Profile {
        Profile {
            auth: Auth::Header("x-postmark-server-token"),
            scope: Scope::Named(self.stream.clone()),
            batch: 50,
            // A write can take a minute. The person's own actions have another origin, so the wide
            // margin cannot hide them.
            echo_margin: Duration::from_secs(300),
            files: vec![self.webhook_secret_file.clone()],
            ..Profile::default()
        }
    }

    fn validate(&self, _: bool) -> Result<()> {
        ensure!(!self.stream.is_empty(), "`stream` must not be empty");
        Ok(())
    }

    fn api_url(&self, _: &str) -> Result<String> {
        Ok("https://api.postmarkapp.com".to_owned())
    }

    async fn receive(&self, api: &Api, request: &Request) -> Result<Delivery, WebhookRejection> {
        let secret = api.secret(self.webhook_secret_file.as_ref().ok_or(NO_SECRET)?)?;
        let basic = request.header("authorization").strip_prefix("Basic ");
        let credentials = unbase64(basic.unwrap_or_default());
        let password = credentials.splitn(2, |byte| *byte == b':').nth(1);
        require(
            is_equal(password.unwrap_or_default(), secret),
            WebhookRejection::Unauthenticated("the Basic credentials are missing or invalid"),
        )?;
        let body = request.json()?;
        let (address, time) = (&body["Recipient"], &body["ChangedAt"]);
        let stream = Scope::named(&body["MessageStream"]);
        let events = match body["RecordType"].as_str() {
            Some("SubscriptionChange") if body["SuppressSending"] == false => {
                vec![Event::new(Kind::Resubscribe, address, stream, time)]
            }
            Some("SubscriptionChange") => suppression(&body, address, stream, time),
            Some("SpamComplaint") => {
                let (address, time) = (&body["Email"], &body["BouncedAt"]);
                vec![Event::new(Kind::OptOut, address, Scope::Complaint, time)]
            }
            Some(_) => Vec::new(),
            None => return Err(WebhookRejection::Malformed("`RecordType` is missing")),
        };
        Ok(events.into())
    }

    fn poll<'a>(&'a self, api: &'a Api, poll: Poll) -> Listing<'a, Event> {
        // The filter takes a day in the server's time zone.
        let since = poll.since().map(|time| time.saturating_sub(DAY_MS));
        let day = since.map_or_else(String::new, |time| format!("{:.10}", rfc3339(time)));
        let path = ["message-streams", &self.stream, "suppressions", "dump"];
        let dump = api.stream_rows(api.get(&path, &[("fromdate", &day)]), Some("Suppressions"));
        let events = |row: &Value| {
            let stream = Scope::Named(self.stream.clone());
            suppression(row, &row["EmailAddress"], stream, &row["CreatedAt"])
        };
        dump.map_ok(move |rows| rows.iter().flat_map(events).collect()).boxed_local()
    }

    async fn prepare(&self, api: &Api, write: Write<'_>) -> Result<Option<reqwest::Request>> {
        let path = ["message-streams", &self.stream, "suppressions"];
        if !self.account_wide {
            let stream = api.read(api.get(&path[..2], &[])).await?;
            ensure!(
                stream["MessageStreamType"] == "Broadcasts",
                "`{}` is not a broadcast stream, so a suppression would also stop password \
                 resets; set `account_wide = true` to accept that",
                self.stream
            );
        }
        let rows = write.addresses.iter().map(|address| json!({ "EmailAddress": address }));
        let body = json!({ "Suppressions": rows.collect::<Vec<_>>() });
        Ok(Some(with_json(api.request(Method::POST, &path, &[]), &body)))
    }

    fn confirmed(&self, response: &Response) -> Result<Option<Vec<String>>> {
        let body = parse_json(response)?;
        let rows = rows(&body["Suppressions"])?.iter();
        let suppressed = rows.filter(|row| row["Status"] == "Suppressed");
        Ok(Some(suppressed.map(|row| text(&row["EmailAddress"])).collect()))
    }
}
