//! The `ses` connector: Amazon SES events through SNS, complaints and one contact list.

pub mod sns;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    api::{Api, Auth, Page, parse_url, rows, with_json},
    event::{Event, Kind, Scope, items, text},
    interface::{Poll, Polling, Profile, Provider},
    webhook::{Delivery, Rejection, Request},
};

#[derive(Deserialize)]
pub struct Ses {
    aws_region: String,
    access_key_id: String,
    session_token_file: Option<PathBuf>,
    contact_list: Option<String>,
    topic: Option<String>,
    topic_arn: Option<String>,
    certificate_file: Option<PathBuf>,
    sns_url: Option<String>,
    #[serde(skip)]
    keys: sns::KeyCache,
}

impl Ses {
    fn sns(&self) -> Result<sns::Topic<'_>> {
        let default = format!("https://sns.{}.amazonaws.com", self.aws_region);
        Ok(sns::Topic {
            arn: self.topic_arn.as_deref(),
            url: parse_url("sns_url", self.sns_url.as_ref().unwrap_or(&default))?,
            certificate_file: self.certificate_file.as_deref(),
            keys: &self.keys,
        })
    }

    fn contact_path<'a>(&'a self, contact: &'a str) -> [&'a str; 6] {
        let list = self.contact_list.as_deref().unwrap_or_default();
        ["v2", "email", "contact-lists", list, "contacts", contact]
    }

    async fn list_contacts(&self, api: &Api, token: Option<String>) -> Result<Page<Value>> {
        let mut body = json!({ "PageSize": 1_000 });
        if let Some(token) = token {
            body["NextToken"] = token.into();
        }
        let request = api.request(Method::POST, &self.contact_path("list"), &[]);
        page(&api.read(with_json(request, &body)).await?, "Contacts")
    }
}

/// Splits a response into its rows and the next token. A page can be empty and still have one.
fn page(response: &Value, field: &str) -> Result<Page<Value>> {
    let next = Some(text(&response["NextToken"])).filter(|token| !token.is_empty());
    Ok((rows(&response[field])?.to_vec(), next))
}

/// Returns the scopes that are opted out in a contact.
fn contact_opt_outs(contact: &Value) -> Vec<Event> {
    let topics = items(&contact["TopicPreferences"]).iter();
    let topics = topics.filter(|topic| topic["SubscriptionStatus"] == "OPT_OUT");
    let all = (contact["UnsubscribeAll"] == true).then_some(Scope::Account);
    let scopes = topics.map(|topic| Scope::named(&topic["TopicName"]));
    let (address, time) = (&contact["EmailAddress"], &contact["LastUpdatedTimestamp"]);
    let event = |scope| Event::new(Kind::Suppressed, address, scope, time).at_most();
    scopes.chain(all).map(event).collect()
}

/// Returns the scopes that are opted out in the preferences of a subscription event.
fn opted_out(preferences: &Value) -> Vec<Scope> {
    let topics = items(&preferences["topicSubscriptionStatus"]).iter();
    let topics = topics.filter(|topic| topic["subscriptionStatus"] == "OptOut");
    let all = (preferences["unsubscribeAll"] == true).then_some(Scope::Account);
    let scopes = topics.map(|topic| Scope::named(&topic["topicName"]));
    scopes.chain(all).collect()
}

fn subscription_events(subscription: &Value, address: &Value) -> Vec<Event> {
    let old = opted_out(&subscription["oldTopicPreferences"]);
    let new = opted_out(&subscription["newTopicPreferences"]);
    let kind = if text(&subscription["source"]).starts_with("Unsubscribe") {
        Kind::OptOut
    } else {
        Kind::Suppressed
    };
    // An event that changes nothing repeats the opt-outs.
    let is_repeat = old.len() == new.len() && old.iter().all(|scope| new.contains(scope));
    let left = new.iter().filter(|scope| is_repeat || !old.contains(scope));
    let rejoined = old.iter().filter(|scope| !new.contains(scope));
    let changes = left.map(|scope| (kind, scope));
    let changes = changes.chain(rejoined.map(|scope| (Kind::Resubscribe, scope)));
    let time = &subscription["timestamp"];
    (changes.map(|(kind, scope)| Event::new(kind, address, scope.clone(), time))).collect()
}

fn events(message: &Value) -> Vec<Event> {
    let kind = message["eventType"].as_str();
    let complaint = &message["complaint"];
    match kind.or(message["notificationType"].as_str()) {
        // SES reports this subtype for each mail to an address that is already suppressed.
        Some("Complaint")
            if complaint["complaintFeedbackType"] != "not-spam"
                && complaint["complaintSubType"] != "OnAccountSuppressionList" =>
        {
            let event = |recipient: &Value| {
                let (address, time) = (&recipient["emailAddress"], &complaint["timestamp"]);
                Event::new(Kind::OptOut, address, Scope::Complaint, time)
            };
            (items(&complaint["complainedRecipients"]).iter().map(event)).collect()
        }
        Some("Subscription") => (items(&message["mail"]["destination"]).iter())
            .flat_map(|address| subscription_events(&message["subscription"], address))
            .collect(),
        _ => Vec::new(),
    }
}

#[async_trait(?Send)]
impl Provider for Ses {
    fn profile(&self) -> Profile {
        Profile {
            auth: Auth::Aws {
                region: self.aws_region.clone(),
                key_id: self.access_key_id.clone(),
                session_token_file: self.session_token_file.clone(),
            },
            scope: Scope::or_account(self.topic.as_ref()),
            polling: Polling::Full,
            requests_per_second: 1,
            has_contacts: true,
            updates_contacts: true,
            replaces_records: true,
            account: (self.contact_list.as_ref()).map(|list| format!("{} {list}", self.aws_region)),
            files: vec![
                self.session_token_file.clone(),
                self.certificate_file.clone(),
            ],
            ..Profile::default()
        }
    }

    fn validate(&self, writes: bool) -> Result<()> {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        ensure!(
            !self.aws_region.is_empty() && self.aws_region.bytes().all(is_allowed),
            "`aws_region` must be a region such as `us-east-1`"
        );
        ensure!(
            !writes || self.contact_list.is_some(),
            "an audience needs `contact_list`"
        );
        self.sns().map(drop)
    }

    fn api_url(&self, _: &str) -> Result<String> {
        Ok(format!("https://email.{}.amazonaws.com", self.aws_region))
    }

    async fn receive(&self, api: &Api, request: &Request) -> Result<Delivery, Rejection> {
        let message = self.sns()?.receive(api, request).await?;
        // SES tests a topic with a sentence that is not JSON.
        let message = message.and_then(|message| serde_json::from_str(&message).ok());
        Ok(events(&message.unwrap_or_default()).into())
    }

    async fn poll(&self, api: &Api, _: Poll) -> Result<Vec<Event>> {
        let complaints = api.read_all(async |token| {
            let query = [
                ("Reason", "COMPLAINT"),
                ("PageSize", "1000"),
                ("NextToken", token.as_deref().unwrap_or_default()),
            ];
            let request = api.get(&["v2", "email", "suppression", "addresses"], &query);
            let (rows, next) = page(&api.read(request).await?, "SuppressedDestinationSummaries")?;
            let events = rows.iter().map(|row| {
                let (address, time) = (&row["EmailAddress"], &row["LastUpdateTime"]);
                Event::new(Kind::OptOut, address, Scope::Complaint, time)
            });
            Ok((events.collect(), next))
        });
        let mut events = complaints.await?;
        if self.contact_list.is_some() {
            let opt_outs = api.read_all(async |token| {
                let (contacts, next) = self.list_contacts(api, token).await?;
                Ok((contacts.iter().flat_map(contact_opt_outs).collect(), next))
            });
            events.extend(opt_outs.await?);
        }
        Ok(events)
    }

    async fn contacts(&self, api: &Api, token: Option<String>) -> Result<Page<String>> {
        let (contacts, next) = self.list_contacts(api, token).await?;
        let addresses = (contacts.iter()).map(|contact| text(&contact["EmailAddress"]));
        Ok((addresses.collect(), next))
    }

    async fn prepare(&self, api: &Api, addresses: &[String]) -> Result<Option<reqwest::Request>> {
        let address = addresses.concat();
        let path = self.contact_path(&address);
        // An update erases the topics that it omits.
        let Some(contact) = api.find(api.get(&path, &[])).await? else {
            return Ok(None);
        };
        let mut topics = items(&contact["TopicPreferences"]).to_vec();
        if let Some(topic) = &self.topic {
            topics.retain(|preference| preference["TopicName"] != *topic);
            topics.push(json!({ "TopicName": topic, "SubscriptionStatus": "OPT_OUT" }));
        }
        let all = self.topic.is_none() || contact["UnsubscribeAll"] == true;
        let mut body = json!({ "TopicPreferences": topics, "UnsubscribeAll": all });
        if contact["AttributesData"].is_string() {
            body["AttributesData"] = contact["AttributesData"].clone();
        }
        Ok(Some(with_json(api.request(Method::PUT, &path, &[]), &body)))
    }
}
