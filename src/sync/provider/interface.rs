//! The interface between the two-way connector and one provider.

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, bail};
use async_trait::async_trait;
use futures::{StreamExt as _, stream};

use super::{
    api::{Api, Auth},
    event::{Event, Scope},
    listing::{Listing, Page},
    webhook::{Delivery, Request, Response, WebhookRejection},
};

/// The way in which a provider lists its opt-outs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Polling {
    /// There is no listing.
    None,
    /// A log of messages that can be read from a given time.
    Log,
    /// A suppression list that each poll reads in full, unless [`Provider::can_filter`] is set.
    Full,
    /// A suppression list that can also be read from a given time.
    Incremental,
}

/// The properties of a configured provider.
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Profile {
    pub auth: Auth,
    /// The scope that corresponds to the connector's purpose, and to which it writes.
    pub scope: Scope,
    /// Another scope that corresponds to the connector's purpose, unless `scopes` maps it.
    pub second_scope: Option<Scope>,
    /// Whether named scopes are separate choices of a person, unlike the numbers of a sender.
    pub has_topics: bool,
    /// Whether the names of scopes are case-insensitive.
    pub ignores_case: bool,
    pub polling: Polling,
    pub identifier_type: String,
    /// The maximum number of addresses in one write.
    pub batch: usize,
    pub requests_per_second: u32,
    /// The largest difference between the time of a write and the time that the provider gives it.
    pub echo_margin: Duration,
    /// Whether the provider can list its own contacts as an audience.
    pub has_contacts: bool,
    /// Whether a write updates a contact, so that status 404 means that the contact is missing.
    pub updates_contacts: bool,
    /// Whether a write replaces a record that holds the suppressions of other scopes too.
    pub replaces_records: bool,
    /// Names the suppression list that a poll reads, as far as the settings reveal it.
    pub account: Option<String>,
    /// The settings that select and interpret the messages of a `Log`, or that name the receiver
    /// of a provider without a listing.
    pub fingerprint: String,
    /// Whether the provider tests the webhook's URL with a GET request.
    pub accepts_probes: bool,
    /// The files that must be readable at startup, other than the API key.
    pub files: Vec<Option<PathBuf>>,
}

impl Default for Profile {
    fn default() -> Self {
        Self {
            auth: Auth::None,
            scope: Scope::Account,
            second_scope: None,
            has_topics: true,
            ignores_case: false,
            polling: Polling::Incremental,
            identifier_type: "email".to_owned(),
            batch: 1,
            requests_per_second: 10,
            echo_margin: Duration::from_secs(5),
            has_contacts: false,
            updates_contacts: false,
            replaces_records: false,
            account: None,
            fingerprint: String::new(),
            accepts_probes: false,
            files: Vec::new(),
        }
    }
}

/// The extent of a poll.
#[derive(Clone, Copy)]
pub struct Poll {
    /// The start of the last successful poll, in milliseconds since the Unix epoch.
    pub previous: Option<u64>,
    /// Whether the result must contain every current suppression.
    pub is_full: bool,
}

impl Poll {
    /// Returns the time from which to read. It overlaps the previous poll, because rows can appear
    /// late.
    pub fn since(self) -> Option<u64> {
        let previous = self.previous.filter(|_| !self.is_full);
        previous.map(|time| time.saturating_sub(300_000))
    }
}

/// A request to suppress addresses.
#[derive(Clone, Copy)]
pub struct Write<'a> {
    /// Between 1 and [`Profile::batch`] addresses.
    pub addresses: &'a [String],
    /// An ID that is the same for each attempt to send one opt-out.
    pub id: &'a str,
    /// Whether a missing contact may be created.
    pub may_create: bool,
}

#[async_trait(?Send)]
pub trait Provider {
    fn profile(&self) -> Profile;

    /// Validates the settings. `writes` is set if the connector has an audience.
    fn validate(&self, writes: bool) -> Result<()>;

    /// Returns the default of `api_url`.
    fn api_url(&self, api_key: &str) -> Result<String>;

    /// Authenticates a webhook request and extracts its events.
    async fn receive(&self, api: &Api, request: &Request) -> Result<Delivery, WebhookRejection>;

    /// Returns the response to a request whose events are durable.
    async fn respond(&self, _: &Api, _: &Request) -> Result<Response> {
        Ok(Response::text(200, "OK"))
    }

    fn poll<'a>(&'a self, _: &'a Api, _: Poll) -> Listing<'a, Event> {
        stream::empty().boxed_local()
    }

    /// Returns whether polls between full runs should read only a part of a `Full` listing.
    fn can_filter(&self) -> bool {
        false
    }

    /// Returns whether the suppression of an address began after a given time. Required for events
    /// with a `Recent` time.
    async fn began_after(&self, _: &Api, _address: &str, _time: u64) -> Result<bool> {
        bail!("this provider cannot filter by time")
    }

    /// Reads one page of the provider's contacts.
    async fn contacts(&self, _: &Api, _cursor: Option<String>) -> Result<Page<String>> {
        bail!("this provider has no contacts")
    }

    /// Reads one page of the addresses that a write can find, if it cannot create the others.
    async fn writable(&self, _: &Api, _cursor: Option<String>) -> Result<Option<Page<String>>> {
        Ok(None)
    }

    /// Builds the request for a write, without sending it. Returns `None` if the provider has no
    /// such contact.
    async fn prepare(&self, _: &Api, _: Write<'_>) -> Result<Option<reqwest::Request>> {
        bail!("this provider does not support writes")
    }

    /// Returns the addresses that a successful response confirms, or `None` for all of them.
    fn confirmed(&self, _: &Response) -> Result<Option<Vec<String>>> {
        Ok(None)
    }
}
