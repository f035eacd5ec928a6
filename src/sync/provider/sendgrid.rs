//! The `sendgrid` connector: the Event Webhook and the suppression API.

use anyhow::{Context as _, Result, ensure};
use async_stream::try_stream;
use async_trait::async_trait;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, ParsedPublicKey};
use futures::{StreamExt as _, TryStreamExt as _};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    api::{Api, Auth, parse_json, set_header, with_json},
    event::{Event, Kind, Scope, text},
    interface::{Poll, Profile, Provider, Write},
    listing::{Listing, next_offset, rows},
    webhook::{
        BAD_SIGNATURE, Delivery, NO_SECRET, Request, Response, WebhookRejection, require, unbase64,
    },
};

const PAGE_SIZE: usize = 500;

#[derive(Deserialize)]
#[allow(clippy::unsafe_derive_deserialize, reason = "only the stream macro is unsafe")]
pub struct SendGrid {
    public_key: Option<String>,
    group: Option<u64>,
    subuser: Option<String>,
    #[serde(default)]
    account_wide: bool,
}

impl SendGrid {
    fn on_behalf(&self, mut request: reqwest::Request) -> Result<reqwest::Request> {
        if let Some(subuser) = &self.subuser {
            set_header(&mut request, "on-behalf-of", subuser)?;
        }
        Ok(request)
    }

    fn list<'a>(
        &'a self,
        api: &'a Api,
        list: &'a str,
        scope: Scope,
        poll: Poll,
    ) -> Listing<'a, Event> {
        let since = poll.since().map(|time| (time / 1_000).to_string());
        api.pages(async move |offset: Option<String>| {
            let query = [
                ("start_time", since.as_deref().unwrap_or_default()),
                ("limit", &PAGE_SIZE.to_string()),
                ("offset", offset.as_deref().unwrap_or("0")),
            ];
            let request = api.get(&["v3", "suppression", list], &query);
            let page = api.read(self.on_behalf(request)?).await?;
            let event = |row: &Value| {
                Event::new(Kind::Suppressed, &row["email"], scope.clone(), &row["created"])
            };
            let rows = rows(&page)?;
            Ok((rows.iter().map(event).collect(), next_offset(offset.as_deref(), rows)))
        })
    }

    fn group_request(&self, api: &Api, offset: &str) -> Result<reqwest::Request> {
        let query = [("limit", &*PAGE_SIZE.to_string()), ("offset", offset)];
        self.on_behalf(api.get(&["v3", "asm", "suppressions"], &query))
    }

    /// Lists the suppressions of all groups. The API description omits the paging parameters, so
    /// the listing must also be complete and finite if they are ignored.
    fn groups<'a>(&'a self, api: &'a Api) -> Listing<'a, Value> {
        Box::pin(try_stream! {
            let mut first_page = api.stream_rows(self.group_request(api, "0")?, None);
            let (mut count, mut first_row) = (0, None);
            while let Some(rows) = first_page.try_next().await? {
                (count, first_row) = (count + rows.len(), first_row.or(rows.first().cloned()));
                yield rows;
            }
            let mut pages = api.pages(async |offset: Option<String>| {
                let Some(offset) = offset else {
                    let is_paged = (1..=PAGE_SIZE).contains(&count);
                    return Ok((Vec::new(), is_paged.then(|| count.to_string())));
                };
                let page = api.read(self.group_request(api, &offset)?).await?;
                let rows = Some(rows(&page)?).filter(|rows| rows.first() != first_row.as_ref());
                let rows = rows.unwrap_or_default();
                Ok((rows.to_vec(), next_offset(Some(&offset), rows)))
            });
            while let Some(rows) = pages.try_next().await? {
                yield rows;
            }
        })
    }
}

fn parse_key(key: &str) -> Option<ParsedPublicKey> {
    ParsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, unbase64(key)).ok()
}

pub fn is_signed(key: &str, timestamp: &str, body: &[u8], signature: &str) -> bool {
    let message = [timestamp.as_bytes(), body].concat();
    parse_key(key).is_some_and(|key| key.verify_sig(&message, &unbase64(signature)).is_ok())
}

fn event(item: &Value) -> Option<Event> {
    let group = || Scope::named(&item["asm_group_id"]);
    let (kind, scope) = match item["event"].as_str()? {
        "unsubscribe" => (Kind::OptOut, Scope::Account),
        "spamreport" => (Kind::OptOut, Scope::Complaint),
        "group_unsubscribe" => (Kind::OptOut, group()),
        "group_resubscribe" => (Kind::Resubscribe, group()),
        _ => return None,
    };
    Some(Event::new(kind, &item["email"], scope, &item["timestamp"]))
}

#[async_trait(?Send)]
impl Provider for SendGrid {
    fn profile(&self) -> Profile {
        Profile {
            auth: Auth::Bearer,
            scope: Scope::or_account(self.group),
            batch: 500,
            account: Some(self.subuser.clone().unwrap_or_default()),
            ..Profile::default()
        }
    }

    fn validate(&self, writes: bool) -> Result<()> {
        ensure!(
            (self.public_key.as_deref()).is_none_or(|key| parse_key(key).is_some()),
            "`public_key` must be the Event Webhook's verification key, in base64"
        );
        ensure!(
            !writes || self.group.is_some() != self.account_wide,
            "an audience needs either `group`, or `account_wide = true`, which also stops \
             password resets"
        );
        Ok(())
    }

    fn api_url(&self, _: &str) -> Result<String> {
        Ok("https://api.sendgrid.com".to_owned())
    }

    async fn receive(&self, _: &Api, request: &Request) -> Result<Delivery, WebhookRejection> {
        let key = self.public_key.as_ref().ok_or(NO_SECRET)?;
        let timestamp = request.header("x-twilio-email-event-webhook-timestamp");
        let signature = request.header("x-twilio-email-event-webhook-signature");
        require(is_signed(key, timestamp, &request.body, signature), BAD_SIGNATURE)?;
        let body = request.json()?;
        let items =
            body.as_array().ok_or(WebhookRejection::Malformed("the body must be a JSON array"))?;
        Ok(items.iter().filter_map(event).collect::<Vec<_>>().into())
    }

    fn poll<'a>(&'a self, api: &'a Api, poll: Poll) -> Listing<'a, Event> {
        let groups = self.groups(api).map_ok(move |rows| {
            let events = rows.iter().map(|row| {
                let scope = Scope::named(&row["group_id"]);
                Event::new(Kind::Suppressed, &row["email"], scope, &row["created_at"])
            });
            let is_recent = |event: &Event| Some(event.time.or(u64::MAX)) >= poll.since();
            events.filter(is_recent).collect()
        });
        let global = self.list(api, "unsubscribes", Scope::Account, poll);
        let complaints = self.list(api, "spam_reports", Scope::Complaint, poll);
        global.chain(complaints).chain(groups).boxed_local()
    }

    async fn prepare(&self, api: &Api, write: Write<'_>) -> Result<Option<reqwest::Request>> {
        let group = self.group.map(|group| group.to_string());
        let mut path = vec!["v3", "asm", "suppressions", "global"];
        if let Some(group) = &group {
            // A write to a group that does not exist would suppress the addresses globally.
            path = vec!["v3", "asm", "groups", group];
            let found = api.find(self.on_behalf(api.get(&path, &[]))?).await?;
            found
                .filter(|found| text(&found["id"]) == *group)
                .with_context(|| format!("the unsubscribe group {group} does not exist"))?;
            path.push("suppressions");
        }
        let request = self.on_behalf(api.request(Method::POST, &path, &[]))?;
        let body = json!({ "recipient_emails": write.addresses });
        Ok(Some(with_json(request, &body)))
    }

    fn confirmed(&self, response: &Response) -> Result<Option<Vec<String>>> {
        let body = parse_json(response)?;
        Ok(Some(rows(&body["recipient_emails"])?.iter().map(text).collect()))
    }
}
