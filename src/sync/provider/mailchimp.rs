//! The `mailchimp` connector: webhooks and the members of one audience.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use async_stream::try_stream;
use async_trait::async_trait;
use aws_lc_rs::hmac::HMAC_SHA256;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use md5::{Digest as _, Md5};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    api::{Api, Auth, with_json},
    event::{Event, Kind, Scope, Time, now, rfc3339, text},
    interface::{Poll, Profile, Provider, Write},
    listing::{Listing, Page, next_offset, rows},
    webhook::{
        BAD_SIGNATURE, Delivery, NO_SECRET, Request, WebhookRejection, form, is_equal, mac,
        require, unhex,
    },
};

#[derive(Deserialize)]
#[allow(clippy::unsafe_derive_deserialize, reason = "only the stream macro is unsafe")]
pub struct Mailchimp {
    list: String,
    webhook_secret_file: Option<PathBuf>,
    url_secret_file: Option<PathBuf>,
}

impl Mailchimp {
    async fn members(
        &self,
        api: &Api,
        filter: &[(&str, &str)],
        offset: Option<String>,
    ) -> Result<Page<Value>> {
        let fields = "members.email_address,members.status,members.last_changed,\
                      members.unsubscribe_reason,total_items";
        let page =
            [("count", "1000"), ("offset", offset.as_deref().unwrap_or("0")), ("fields", fields)];
        let path = ["3.0", "lists", &self.list, "members"];
        let page = api.read(api.get(&path, &[filter, &page].concat())).await?;
        let members = rows(&page["members"])?;
        let read = offset.as_ref().and_then(|offset| offset.parse().ok()).unwrap_or(0);
        let is_short = members.is_empty() && page["total_items"].as_u64() > Some(read);
        let message =
            "listings ended before their `total_items`; the next full run reads them again";
        api.status.skip("incomplete_listing", usize::from(is_short), message);
        Ok((members.to_vec(), next_offset(offset.as_deref(), members)))
    }

    fn event(&self, member: &Value) -> Event {
        let (address, time) = (&member["email_address"], &member["last_changed"]);
        Event::new(Kind::Suppressed, address, Scope::Named(self.list.clone()), time)
    }

    fn unsubscribed<'a>(&'a self, api: &'a Api, since: Option<u64>) -> Listing<'a, Event> {
        let since = since.map_or_default(rfc3339);
        let since = since.replace('Z', "+00:00");
        api.pages(async move |offset| {
            let filter = [("status", "unsubscribed"), ("unsubscribed_since", &*since)];
            let (members, next) = self.members(api, &filter, offset).await?;
            Ok((members.iter().map(|member| self.event(member)).collect(), next))
        })
    }

    /// Lists the archived members who had unsubscribed. Archiving replaces the status, so only the
    /// reason reveals an unsubscribe. The other archived members are reported as unverified.
    fn archived<'a>(&'a self, api: &'a Api) -> Listing<'a, Event> {
        Box::pin(try_stream! {
            let filter = [("status", "archived")];
            let mut pages = api.pages(async |offset| self.members(api, &filter, offset).await);
            let mut unverified = 0;
            while let Some(mut members) = pages.try_next().await? {
                members.retain(|member| member["status"] == "archived");
                unverified += members.len();
                members.retain(|member| !text(&member["unsubscribe_reason"]).is_empty());
                unverified -= members.len();
                yield members.iter().map(|member| self.event(member)).collect();
            }
            let message = "archived members may have unsubscribed before they were archived; \
                           import an export of the unsubscribed and archived contacts once";
            api.status.set_skipped("archived_member", unverified, message);
        })
    }
}

pub fn is_signed(secret: &str, header: &str, body: &[u8]) -> bool {
    let fields = |name| header.split(',').filter_map(move |part| part.trim().strip_prefix(name));
    let time = fields("t=").next().unwrap_or_default();
    let parts = [time.as_bytes(), b".", body];
    let expected = mac(HMAC_SHA256, secret.as_bytes(), &parts);
    fields("v1=").any(|signature| is_equal(unhex(signature), &expected))
}

#[async_trait(?Send)]
impl Provider for Mailchimp {
    fn profile(&self) -> Profile {
        Profile {
            auth: Auth::Basic("refrain".to_owned()),
            scope: Scope::Named(self.list.clone()),
            has_contacts: true,
            updates_contacts: true,
            accepts_probes: true,
            account: Some(self.list.clone()),
            files: vec![self.webhook_secret_file.clone(), self.url_secret_file.clone()],
            ..Profile::default()
        }
    }

    fn validate(&self, _: bool) -> Result<()> {
        ensure!(!self.list.is_empty(), "`list` must be the audience's ID");
        Ok(())
    }

    fn api_url(&self, api_key: &str) -> Result<String> {
        let is_name = |name: &&str| {
            (3..=6).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
        };
        let center = api_key.rsplit_once('-').map(|(_, center)| center);
        let center = center
            .filter(is_name)
            .context("the API key does not end in a data center such as `-us6`; set `api_url`")?;
        Ok(format!("https://{center}.api.mailchimp.com"))
    }

    async fn receive(&self, api: &Api, request: &Request) -> Result<Delivery, WebhookRejection> {
        // Mailchimp tries the URL when a webhook is saved, before its secret is known.
        if request.method != Method::POST || request.body.is_empty() {
            return Ok(Delivery::default());
        }
        require(self.webhook_secret_file.is_some() || self.url_secret_file.is_some(), NO_SECRET)?;
        if let Some(file) = &self.url_secret_file {
            let presented = text(&form(request.query.as_bytes())["secret"]);
            require(
                is_equal(presented, api.secret(file)?),
                WebhookRejection::Unauthenticated("the `secret` parameter is missing or invalid"),
            )?;
        }
        if let Some(file) = &self.webhook_secret_file {
            let header = request.header("x-mailchimp-signature");
            require(is_signed(&api.secret(file)?, header, &request.body), BAD_SIGNATURE)?;
        }
        let form = form(&request.body);
        let time = Value::from(text(&form["fired_at"]) + " UTC");
        let event = |kind, scope| Event::new(kind, &form["data[email]"], scope, &time);
        let (list, mut events) = (Scope::named(&form["data[list_id]"]), Vec::new());
        match form["type"].as_str() {
            Some("unsubscribe") if form["data[action]"] != "delete" => {
                events.push(event(Kind::Suppressed, list));
            }
            Some("subscribe") => events.push(event(Kind::Resubscribe, list)),
            Some(_) => {}
            None => return Err(WebhookRejection::Malformed("the form has no `type`")),
        }
        if form["data[reason]"] == "abuse" {
            events.push(event(Kind::OptOut, Scope::Complaint));
        }
        Ok(events.into())
    }

    fn poll<'a>(&'a self, api: &'a Api, poll: Poll) -> Listing<'a, Event> {
        // A member has only the time of its last edit.
        let recent = poll.previous.map(|previous| {
            let recent = |event: Event| Event { time: Time::Recent(event.time.or(now())), ..event };
            let events = self.unsubscribed(api, Some(previous.saturating_sub(10_000)));
            events.map_ok(move |events| events.into_iter().map(recent).collect())
        });
        let all = poll.is_full.then(|| {
            let events = self.unsubscribed(api, None).chain(self.archived(api));
            events.map_ok(|events| events.into_iter().map(Event::at_most).collect())
        });
        stream::iter(recent).flatten().chain(stream::iter(all).flatten()).boxed_local()
    }

    async fn began_after(&self, api: &Api, address: &str, time: u64) -> Result<bool> {
        // The filter includes the whole second.
        let later = self.unsubscribed(api, Some(time + 1_000));
        let has_address =
            async |events: Vec<Event>| events.iter().any(|event| event.address == address);
        later.try_any(has_address).await
    }

    async fn writable(&self, api: &Api, offset: Option<String>) -> Result<Option<Page<String>>> {
        let (members, next) = self.members(api, &[], offset).await?;
        let addresses = members.iter().map(|member| text(&member["email_address"]));
        Ok(Some((addresses.collect(), next)))
    }

    async fn contacts(&self, api: &Api, offset: Option<String>) -> Result<Page<String>> {
        // Without a status filter, the connector's own writes do not shift the offsets.
        let (members, next) = self.members(api, &[], offset).await?;
        let members = members.iter().filter(|member| {
            member["status"] == "subscribed" || member["status"] == "unsubscribed"
        });
        let addresses = members.map(|member| text(&member["email_address"]));
        Ok((addresses.collect(), next))
    }

    async fn prepare(&self, api: &Api, write: Write<'_>) -> Result<Option<reqwest::Request>> {
        // The batch call would create the members that are missing.
        let hash = hex::encode(Md5::digest(write.addresses.concat().to_lowercase()));
        let path = ["3.0", "lists", &self.list, "members", &hash];
        let request = api.request(Method::PATCH, &path, &[("skip_merge_validation", "true")]);
        let body = json!({ "status": "unsubscribed" });
        Ok(Some(with_json(request, &body)))
    }
}
