//! The `ses` connector: Amazon SES events through SNS, complaints and one contact list.

pub mod sns;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    path::PathBuf,
};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use futures::{StreamExt as _, stream};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::{
    api::{Api, Auth, parse_url, with_json},
    aws,
    event::{Event, Kind, Scope, items, rfc3339, text},
    interface::{Poll, Polling, Profile, Provider, Write},
    listing::{Listing, Page, rows},
    webhook::{Delivery, Request, WebhookRejection},
};

/// Number of contacts above which polls between full runs ask only for those that have opted out.
const SMALL_LIST: usize = 5_000;

#[derive(Deserialize)]
pub struct Ses {
    aws_region: String,
    #[serde(default)]
    aws_role: bool,
    access_key_id: Option<String>,
    access_key_id_file: Option<PathBuf>,
    session_token_file: Option<PathBuf>,
    contact_list: Option<String>,
    topic: Option<String>,
    #[serde(default)]
    tenants: Vec<String>,
    topic_arn: Option<String>,
    certificate_file: Option<PathBuf>,
    sns_url: Option<String>,
    #[serde(skip)]
    keys: sns::KeyCache,
    /// The topics that have appeared in contacts.
    #[serde(skip)]
    topics: RefCell<BTreeSet<String>>,
    #[serde(skip)]
    is_large: Cell<bool>,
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

    async fn list_contacts(
        &self,
        api: &Api,
        filter: Option<&Value>,
        token: Option<String>,
    ) -> Result<Page<Value>> {
        let mut body = json!({ "PageSize": 1_000 });
        if let Some(filter) = filter {
            body["Filter"] = filter.clone();
        }
        if let Some(token) = token {
            body["NextToken"] = token.into();
        }
        let request = api.request(Method::POST, &self.contact_path("list"), &[]);
        page(&api.read(with_json(request, &body)).await?, "Contacts")
    }

    fn opt_outs<'a>(&'a self, api: &'a Api, filter: Option<Value>) -> Listing<'a, Event> {
        let count = Cell::new(0);
        api.pages(async move |token| {
            let (contacts, next) = self.list_contacts(api, filter.as_ref(), token).await?;
            count.set(count.get() + contacts.len());
            self.is_large.set(self.is_large.get() || count.get() > SMALL_LIST);
            let preferences =
                contacts.iter().flat_map(|contact| items(&contact["TopicPreferences"]));
            let mut topics = self.topics.borrow_mut();
            topics.extend(preferences.map(|preference| text(&preference["TopicName"])));
            Ok((contacts.iter().flat_map(contact_opt_outs).collect(), next))
        })
    }

    /// Returns the filters that together match the contacts with an opt-out.
    fn filters(&self) -> Vec<Option<Value>> {
        let mut topics = self.topics.borrow().clone();
        topics.extend(self.topic.clone());
        let filter = |name| {
            let topic = json!({ "TopicName": name, "UseDefaultIfPreferenceUnavailable": false });
            json!({ "FilteredStatus": "OPT_OUT", "TopicFilter": topic })
        };
        let all = json!({ "FilteredStatus": "OPT_OUT" });
        topics.iter().map(filter).chain([all]).map(Some).collect()
    }
}

/// Lists the complaints of a tenant, or of the account if `tenant` is empty.
fn complaints<'a>(api: &'a Api, tenant: &'a str, poll: Poll) -> Listing<'a, Event> {
    let since = poll.since().map_or_default(rfc3339);
    api.pages(async move |token: Option<String>| {
        let query = [
            ("Reason", "COMPLAINT"),
            ("PageSize", "1000"),
            ("TenantName", tenant),
            ("StartDate", &since),
            ("NextToken", token.as_deref().unwrap_or_default()),
        ];
        let request = api.get(&["v2", "email", "suppression", "addresses"], &query);
        let (rows, next) = page(&api.read(request).await?, "SuppressedDestinationSummaries")?;
        let events = rows.iter().map(|row| {
            let (address, time) = (&row["EmailAddress"], &row["LastUpdateTime"]);
            Event::new(Kind::OptOut, address, Scope::Complaint, time)
        });
        Ok((events.collect(), next))
    })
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
    changes.map(|(kind, scope)| Event::new(kind, address, scope.clone(), time)).collect()
}

fn events(message: &Value) -> Vec<Event> {
    let kind = message["eventType"].as_str();
    let complaint = &message["complaint"];
    match kind.or(message["notificationType"].as_str()) {
        // SES reports each mail that it withholds because of a suppression list.
        Some("Complaint")
            if complaint["complaintFeedbackType"] != "not-spam"
                && !text(&complaint["complaintSubType"]).ends_with("SuppressionList") =>
        {
            let event = |recipient: &Value| {
                let (address, time) = (&recipient["emailAddress"], &complaint["timestamp"]);
                Event::new(Kind::OptOut, address, Scope::Complaint, time)
            };
            items(&complaint["complainedRecipients"]).iter().map(event).collect()
        }
        Some("Subscription") => items(&message["mail"]["destination"])
            .iter()
            .flat_map(|address| subscription_events(&message["subscription"], address))
            .collect(),
        _ => Vec::new(),
    }
}

#[async_trait(?Send)]
impl Provider for Ses {
    fn profile(&self) -> Profile {
        let source = if self.aws_role {
            aws::Source::Role(OnceCell::new())
        } else {
            aws::Source::Files {
                key_id: self.access_key_id.clone(),
                key_id_file: self.access_key_id_file.clone(),
                session_token_file: self.session_token_file.clone(),
            }
        };
        Profile {
            auth: Auth::Aws { region: self.aws_region.clone(), source },
            scope: Scope::or_account(self.topic.as_ref()),
            polling: Polling::Full,
            requests_per_second: 1,
            has_contacts: true,
            updates_contacts: true,
            replaces_records: true,
            account: self.contact_list.as_ref().map(|list| format!("{} {list}", self.aws_region)),
            files: vec![
                self.access_key_id_file.clone(),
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
        let sources =
            [self.aws_role, self.access_key_id.is_some(), self.access_key_id_file.is_some()];
        ensure!(
            sources.into_iter().filter(|is_set| *is_set).count() == 1,
            "set one of `access_key_id`, `access_key_id_file` and `aws_role`"
        );
        ensure!(!writes || self.contact_list.is_some(), "an audience needs `contact_list`");
        self.sns().map(drop)
    }

    fn api_url(&self, _: &str) -> Result<String> {
        Ok(format!("https://email.{}.amazonaws.com", self.aws_region))
    }

    async fn receive(&self, api: &Api, request: &Request) -> Result<Delivery, WebhookRejection> {
        let message = self.sns()?.receive(api, request).await?;
        // SES tests a topic with a sentence that is not JSON.
        let message = message.filter(|text| !text.starts_with("Successfully validated SNS topic"));
        let message = message.map(|text| serde_json::from_str(&text)).transpose();
        let count = usize::from(message.is_err());
        api.status.skip("unreadable_event", count, "SNS messages were not SES events");
        Ok(events(&message.ok().flatten().unwrap_or_default()).into())
    }

    fn poll<'a>(&'a self, api: &'a Api, poll: Poll) -> Listing<'a, Event> {
        let tenants = [""].into_iter().chain(self.tenants.iter().map(String::as_str));
        let complaints = stream::iter(tenants).flat_map(move |name| complaints(api, name, poll));
        let filters = match &self.contact_list {
            None => Vec::new(),
            Some(_) if poll.is_full || !self.can_filter() => vec![None],
            Some(_) => self.filters(),
        };
        let opt_outs = stream::iter(filters).flat_map(|filter| self.opt_outs(api, filter));
        complaints.chain(opt_outs).boxed_local()
    }

    fn can_filter(&self) -> bool {
        self.is_large.get()
    }

    async fn contacts(&self, api: &Api, token: Option<String>) -> Result<Page<String>> {
        let (contacts, next) = self.list_contacts(api, None, token).await?;
        let addresses = contacts.iter().map(|contact| text(&contact["EmailAddress"]));
        Ok((addresses.collect(), next))
    }

    async fn prepare(&self, api: &Api, write: Write<'_>) -> Result<Option<reqwest::Request>> {
        let address = write.addresses.concat();
        let path = self.contact_path(&address);
        // An update erases the topics that it omits.
        let contact = match api.find(api.get(&path, &[])).await? {
            None if !write.may_create => return Ok(None),
            found => found.unwrap_or_default(),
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
        // SES would create a missing contact with the first mail, and deliver that mail.
        if contact.is_null() {
            body["EmailAddress"] = address.as_str().into();
            return Ok(Some(with_json(api.request(Method::POST, &path[..5], &[]), &body)));
        }
        Ok(Some(with_json(api.request(Method::PUT, &path, &[]), &body)))
    }
}
