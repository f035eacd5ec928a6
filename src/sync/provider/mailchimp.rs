//! The `mailchimp` connector: webhooks and the members of one audience.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use aws_lc_rs::hmac::HMAC_SHA256;
use http::Method;
use md5::{Digest as _, Md5};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    api::{Api, Auth, Page, next_offset, rows, with_json},
    event::{Event, Kind, Scope, Time, now, rfc3339, text},
    interface::{Poll, Profile, Provider},
    webhook::{
        BAD_SIGNATURE, Delivery, NO_SECRET, Rejection, Request, form, is_equal, mac, require, unhex,
    },
};

#[derive(Deserialize)]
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
        let fields = "members.email_address,members.status,members.last_changed,total_items";
        let page = [
            ("count", "1000"),
            ("offset", offset.as_deref().unwrap_or("0")),
            ("fields", fields),
        ];
        let path = ["3.0", "lists", &self.list, "members"];
        let page = api.read(api.get(&path, &[filter, &page].concat())).await?;
        let members = rows(&page["members"])?;
        Ok((members.to_vec(), next_offset(offset.as_deref(), members)))
    }

    async fn unsubscribed(&self, api: &Api, since: Option<u64>) -> Result<Vec<Event>> {
        let since = since
            .map(rfc3339)
            .unwrap_or_default()
            .replace('Z', "+00:00");
        let filter = [("status", "unsubscribed"), ("unsubscribed_since", &*since)];
        let event = |member: &Value| {
            let (address, time) = (&member["email_address"], &member["last_changed"]);
            Event::new(
                Kind::Suppressed,
                address,
                Scope::Named(self.list.clone()),
                time,
            )
        };
        api.read_all(async |offset| {
            let (members, next) = self.members(api, &filter, offset).await?;
            Ok((members.iter().map(event).collect(), next))
        })
        .await
    }
}

pub fn is_signed(secret: &str, header: &str, body: &[u8]) -> bool {
    let fields = |name| (header.split(',')).filter_map(move |part| part.trim().strip_prefix(name));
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
            files: vec![
                self.webhook_secret_file.clone(),
                self.url_secret_file.clone(),
            ],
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
        let center = (center.filter(is_name))
            .context("the API key does not end in a data center such as `-us6`; set `api_url`")?;
        Ok(format!("https://{center}.api.mailchimp.com"))
    }

    async fn receive(&self, api: &Api, request: &Request) -> Result<Delivery, Rejection> {
        // Mailchimp tries the URL when a webhook is saved, before its secret is known.
        if request.method != Method::POST || request.body.is_empty() {
            return Ok(Delivery::default());
        }
        require(
            self.webhook_secret_file.is_some() || self.url_secret_file.is_some(),
            NO_SECRET,
        )?;
        if let Some(file) = &self.url_secret_file {
            let presented = text(&form(request.query.as_bytes())["secret"]);
            require(
                is_equal(presented, api.secret(file)?),
                Rejection::Unauthenticated("the `secret` parameter is missing or invalid"),
            )?;
        }
        if let Some(file) = &self.webhook_secret_file {
            let header = request.header("x-mailchimp-signature");
            require(
                is_signed(&api.secret(file)?, header, &request.body),
                BAD_SIGNATURE,
            )?;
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
            None => return Err(Rejection::Malformed("the form has no `type`")),
        }
        if form["data[reason]"] == "abuse" {
            events.push(event(Kind::OptOut, Scope::Complaint));
        }
        Ok(events.into())
    }

    async fn poll(&self, api: &Api, poll: Poll) -> Result<Vec<Event>> {
        // A member has only the time of its last edit.
        let mut events = Vec::new();
        if let Some(previous) = poll.previous {
            events = (self.unsubscribed(api, Some(previous.saturating_sub(10_000)))).await?;
            for event in &mut events {
                event.time = Time::Recent(event.time.or(now()));
            }
        }
        if poll.is_full {
            let all = self.unsubscribed(api, None).await?;
            events.extend(all.into_iter().map(Event::at_most));
        }
        Ok(events)
    }

    async fn began_after(&self, api: &Api, address: &str, time: u64) -> Result<bool> {
        // The filter includes the whole second.
        let later = self.unsubscribed(api, Some(time + 1_000)).await?;
        Ok(later.iter().any(|event| event.address == address))
    }

    async fn contacts(&self, api: &Api, offset: Option<String>) -> Result<Page<String>> {
        // Without a status filter, the connector's own writes do not shift the offsets.
        let (members, next) = self.members(api, &[], offset).await?;
        let members = (members.iter()).filter(|member| {
            member["status"] == "subscribed" || member["status"] == "unsubscribed"
        });
        let addresses = members.map(|member| text(&member["email_address"]));
        Ok((addresses.collect(), next))
    }

    async fn prepare(&self, api: &Api, addresses: &[String]) -> Result<Option<reqwest::Request>> {
        // The batch call would create the members that are missing.
        let hash = hex::encode(Md5::digest(addresses.concat().to_lowercase()));
        let path = ["3.0", "lists", &self.list, "members", &hash];
        let request = api.request(Method::PATCH, &path, &[("skip_merge_validation", "true")]);
        let body = json!({ "status": "unsubscribed" });
        Ok(Some(with_json(request, &body)))
    }
}
