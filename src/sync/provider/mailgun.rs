//! The `mailgun` connector: webhooks, and the unsubscribes and complaints of one domain.

use std::{
    path::PathBuf,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use aws_lc_rs::hmac::HMAC_SHA256;
use futures::{StreamExt as _, stream};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{
    api::{Api, Auth, with_json},
    event::{Event, Kind, Scope, Time, items, now, text},
    interface::{Poll, Polling, Profile, Provider, Write},
    listing::{Listing, Page, rows},
    webhook::{
        BAD_SIGNATURE, Delivery, NO_SECRET, Nonce, Request, WebhookRejection, is_equal, mac,
        require, unhex,
    },
};
use crate::limits::{LOOKUP_TIMEOUT, NONCE_LIFETIME_MS};

/// The tag that stands for the whole domain.
const ALL_TAGS: &str = "*";

#[derive(Deserialize)]
pub struct Mailgun {
    webhook_secret_file: Option<PathBuf>,
    domain: String,
    tag: Option<String>,
    mailing_list: Option<String>,
    #[serde(default)]
    account_wide: bool,
}

impl Mailgun {
    /// Returns the tags from which an address is unsubscribed.
    async fn tags(&self, api: &Api, address: &str) -> Result<Vec<String>> {
        // Without an address, the path would name the whole list.
        if !address.contains('@') {
            return Ok(Vec::new());
        }
        let request = api.get(&["v3", &self.domain, "unsubscribes", address], &[]);
        Ok(api.find(request).await?.as_ref().map_or_default(tags))
    }

    /// Returns the scopes that the recipient of an `unsubscribed` event has left.
    async fn scopes(&self, api: &Api, data: &Value) -> Vec<Scope> {
        // The event has the message's tags, and the record has the tags that the person left.
        let sent: Vec<_> = items(&data["tags"]).iter().map(text).collect();
        let (api, address) = (api.with_priority(true), text(&data["recipient"]));
        let list = data["mailing-list"]["address"].as_str();
        let list = list.map(|list| Scope::Named(list.to_owned()));
        let left = timeout(LOOKUP_TIMEOUT, self.tags(&api, &address)).await;
        let left = left.ok().and_then(Result::ok);
        // The next poll adds the whole domain if the person left that.
        let message = "unsubscribes were recorded for the message's own list or tags, because the \
                       API did not return the tags that the person left";
        api.status.skip("failed_lookup", usize::from(left.is_none()), message);
        let left = left.unwrap_or_default();
        let was_sent = |tag: &str| sent.iter().any(|other| other.eq_ignore_ascii_case(tag));
        let left = left.iter().filter(|tag| *tag == ALL_TAGS || was_sent(tag));
        let left: Vec<_> = left.map(|tag| scope(tag)).collect();
        match list {
            _ if !left.is_empty() => left,
            Some(list) => vec![list],
            None if sent.is_empty() => vec![Scope::Unknown],
            None => sent.iter().map(|tag| scope(tag)).collect(),
        }
    }
}

pub fn is_signed(secret: &str, signature: &Value) -> bool {
    let signed = text(&signature["timestamp"]) + &text(&signature["token"]);
    let expected = mac(HMAC_SHA256, secret.as_bytes(), &[signed.as_bytes()]);
    is_equal(unhex(&text(&signature["signature"])), expected)
}

fn tags(record: &Value) -> Vec<String> {
    match items(&record["tags"]) {
        [] => vec![ALL_TAGS.to_owned()],
        tags => tags.iter().map(text).collect(),
    }
}

fn scope(tag: &str) -> Scope {
    Scope::or_account(Some(tag).filter(|tag| *tag != ALL_TAGS))
}

async fn read_page(
    api: &Api,
    path: &[&str],
    subscribed: &str,
    link: Option<String>,
) -> Result<Page<Value>> {
    let request = match link {
        Some(link) => api.follow(&link)?,
        None => api.get(path, &[("limit", "1000"), ("subscribed", subscribed)]),
    };
    let page = api.read(request).await?;
    let (rows, next) = (rows(&page["items"])?, text(&page["paging"]["next"]));
    let has_next = !rows.is_empty() && !next.is_empty();
    Ok((rows.to_vec(), has_next.then_some(next)))
}

/// Converts an unsubscribe record into one event per tag.
fn unsubscribes(record: &Value, poll: Poll) -> Vec<Event> {
    let tags = tags(record);
    let events = tags.iter().map(|tag| {
        let (address, time) = (&record["address"], &record["created_at"]);
        let mut event = Event::new(Kind::Suppressed, address, scope(tag), time);
        // The record's time can be that of any of its tags. A tag that the previous poll did not
        // show was added since then.
        if tags.len() > 1 {
            let time = Some(event.time.or(now())).filter(|time| Some(*time) >= poll.previous);
            event.time = Time::AtMost(time.unwrap_or_else(now));
        }
        event
    });
    events.collect()
}

#[async_trait(?Send)]
impl Provider for Mailgun {
    fn profile(&self) -> Profile {
        Profile {
            auth: Auth::Basic("api".to_owned()),
            scope: Scope::or_account(self.tag.as_ref()),
            second_scope: self.mailing_list.clone().map(Scope::Named),
            ignores_case: true,
            polling: Polling::Full,
            // Each address needs a read before the write.
            batch: 20,
            replaces_records: true,
            account: Some(self.domain.clone()),
            has_contacts: self.mailing_list.is_some(),
            files: vec![self.webhook_secret_file.clone()],
            ..Profile::default()
        }
    }

    fn validate(&self, writes: bool) -> Result<()> {
        ensure!(!matches!(self.tag.as_deref(), Some("" | ALL_TAGS)), "`tag` must name one tag");
        ensure!(
            !writes || self.tag.is_some() != self.account_wide,
            "an audience needs either `tag`, or `account_wide = true`, which also stops password \
             resets"
        );
        Ok(())
    }

    fn api_url(&self, _: &str) -> Result<String> {
        Ok("https://api.mailgun.net".to_owned())
    }

    async fn receive(&self, api: &Api, request: &Request) -> Result<Delivery, WebhookRejection> {
        let secret = api.secret(self.webhook_secret_file.as_ref().ok_or(NO_SECRET)?)?;
        let body = request.json()?;
        let (signature, data) = (&body["signature"], &body["event-data"]);
        require(is_signed(&secret, signature), BAD_SIGNATURE)?;
        let timestamp = text(&signature["timestamp"]);
        let signed_at = timestamp.parse::<u64>().unwrap_or_default();
        require(
            signed_at.saturating_mul(1_000).abs_diff(now()) < NONCE_LIFETIME_MS / 2,
            WebhookRejection::Unauthenticated("the signature has expired"),
        )?;
        require(data.is_object(), WebhookRejection::Malformed("`event-data` is missing"))?;
        let mut scopes = Vec::new();
        if data["event"] == "complained" {
            scopes.push(Scope::Complaint);
        } else if data["event"] == "unsubscribed" {
            scopes = self.scopes(api, data).await;
        }
        let event = |scope| Event::new(Kind::OptOut, &data["recipient"], scope, &data["timestamp"]);
        Ok(Delivery {
            events: scopes.into_iter().map(event).collect(),
            nonce: Some(Nonce {
                value: timestamp + &text(&signature["token"]),
                content: json!([data["event"], data["recipient"], data["timestamp"], data["tags"]])
                    .to_string(),
            }),
        })
    }

    fn poll<'a>(&'a self, api: &'a Api, poll: Poll) -> Listing<'a, Event> {
        let unsubscribes = api.pages(async move |link| {
            let path = ["v3", &self.domain, "unsubscribes"];
            let (rows, next) = read_page(api, &path, "", link).await?;
            Ok((rows.iter().flat_map(|row| unsubscribes(row, poll)).collect(), next))
        });
        let complaints = api.pages(async move |link| {
            let path = ["v3", &self.domain, "complaints"];
            let (rows, next) = read_page(api, &path, "", link).await?;
            let event = |row: &Value| {
                Event::new(Kind::OptOut, &row["address"], Scope::Complaint, &row["created_at"])
            };
            Ok((rows.iter().map(event).collect(), next))
        });
        // A person who leaves a mailing list stays a member, and gets no unsubscribe record.
        let members = self.mailing_list.as_ref().map(|list| {
            api.pages(async move |link| {
                let path = ["v3", "lists", list, "members", "pages"];
                let (rows, next) = read_page(api, &path, "false", link).await?;
                let left = rows.iter().filter(|row| row["subscribed"] == false);
                let event = |row: &Value| {
                    let scope = Scope::Named(list.clone());
                    Event::new(Kind::OptOut, &row["address"], scope, &row["updated_at"]).at_most()
                };
                Ok((left.map(event).collect(), next))
            })
        });
        unsubscribes.chain(complaints).chain(stream::iter(members).flatten()).boxed_local()
    }

    async fn contacts(&self, api: &Api, link: Option<String>) -> Result<Page<String>> {
        let list = self.mailing_list.as_deref().unwrap_or_default();
        let (rows, next) =
            read_page(api, &["v3", "lists", list, "members", "pages"], "", link).await?;
        Ok((rows.iter().map(|row| text(&row["address"])).collect(), next))
    }

    async fn prepare(&self, api: &Api, write: Write<'_>) -> Result<Option<reqwest::Request>> {
        let own = self.tag.as_deref().unwrap_or(ALL_TAGS);
        let mut records = Vec::new();
        for address in write.addresses {
            // A write may replace the record's tags.
            let mut tags = self.tags(api, address).await?;
            tags.retain(|tag| !tag.eq_ignore_ascii_case(own));
            tags.push(own.to_owned());
            let time = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(now()));
            let time = time.replace("GMT", "UTC");
            records.push(json!({ "address": address, "tags": tags, "created_at": time }));
        }
        let request = api.request(Method::POST, &["v3", &self.domain, "unsubscribes"], &[]);
        Ok(Some(with_json(request, &records.into())))
    }
}
