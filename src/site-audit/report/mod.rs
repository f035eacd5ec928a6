//! The result of an audit. All text in it is redacted, and its serialization is the JSON report.

mod html;
mod wording;

use std::collections::{BTreeMap, BTreeSet};

use refrain_formats::site_audit::Verdict;
use serde::Serialize;

use crate::{consent_mode::ConsentMode, scenario::Scenario};

/// The circumstances of an audit.
#[derive(Debug, Default, Serialize)]
pub struct Method {
    /// An RFC 3339 timestamp.
    pub started_at: String,
    pub duration_ms: u64,
    /// The browser's name and version, or `None` for HAR files.
    pub browser: Option<String>,
    /// `desktop` or `phone`, or `None` for HAR files.
    pub device: Option<&'static str>,
    pub watch_ms: Option<u64>,
    /// The place from which the audit ran, according to the user.
    pub location: Option<String>,
}

#[derive(Debug, Serialize)]
pub struct Report {
    pub site: String,
    pub result: Verdict,
    /// The reason for the result, in one sentence.
    pub summary: String,
    #[serde(flatten)]
    pub method: Method,
    pub pages: Vec<String>,
    /// The purposes whose trackers had to stop in each scenario.
    pub scenarios: BTreeMap<Scenario, Vec<String>>,
    pub findings: Vec<Finding>,
    pub problems: Vec<Problem>,
    /// Observations that do not affect the result.
    pub notes: Vec<String>,
    pub trackers: Vec<Tracker>,
    pub collectors: Vec<Collector>,
    /// The kinds of tracking that the audit cannot see.
    pub limitations: Vec<&'static str>,
    #[serde(skip)]
    pub(crate) screenshots: Vec<Screenshot>,
}

impl Report {
    /// Returns the endpoints of the collectors that were active after an opt-out.
    pub(crate) fn collectors_to_review(&self) -> impl Iterator<Item = &str> {
        let is_opted_out = |scenario: &Scenario| scenario.control().is_some();
        self.collectors
            .iter()
            .filter(move |collector| collector.scenarios.iter().any(is_opted_out))
            .map(|collector| &*collector.endpoint)
    }

    pub(crate) fn tests_only_gpc(&self) -> bool {
        self.scenarios.keys().all(|scenario| !scenario.steps_opt_out())
    }
}

/// An endpoint of the site that received a visitor ID or a beacon, and is not in the inventory.
#[derive(Debug, Serialize)]
pub struct Collector {
    pub endpoint: String,
    pub scenarios: BTreeSet<Scenario>,
}

/// A host or cookie, or an inventory pattern for either.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    Host(String),
    Cookie(String),
}

impl Subject {
    pub fn name(&self) -> &str {
        let (Self::Host(name) | Self::Cookie(name)) = self;
        name
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// A request or cookie for a purpose that the visitor has opted out of.
    OptOutIgnored,
    /// A third party without a purpose in the inventory.
    Unclassified,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    pub kind: FindingKind,
    pub scenario: Scenario,
    #[serde(flatten)]
    pub subject: Subject,
    pub vendor: Option<&'static str>,
    pub purposes: Vec<String>,
    /// The pages on which it occurred. The other fields describe the first occurrence.
    pub pages: Vec<String>,
    /// The script or document that started the request or set the cookie.
    pub initiator: Option<String>,
    /// The frame or worker in which that happened.
    pub frame: Option<String>,
    pub consent_mode: Option<ConsentMode>,
    /// The mode, such as Limited Data Use, if all data was sent in a restricted mode.
    pub restricted_mode: Option<&'static str>,
}

/// A reason that part of the audit proves nothing.
#[derive(Debug, Serialize)]
pub struct Problem {
    pub scenario: Option<Scenario>,
    pub pages: Vec<String>,
    pub message: String,
}

/// A row of the table of trackers by scenario.
#[derive(Debug, Serialize)]
pub struct Tracker {
    #[serde(flatten)]
    pub subject: Subject,
    pub vendor: Option<&'static str>,
    /// Empty if the tracker is not classified.
    pub purposes: Vec<String>,
    pub scenarios: BTreeMap<Scenario, Status>,
    /// The distinct Consent Mode parameters of the tracker's requests in each scenario.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub consent_mode: BTreeMap<Scenario, Vec<ConsentMode>>,
    /// The mode of each scenario in which all data was sent in a restricted mode.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub restricted_mode: BTreeMap<Scenario, &'static str>,
    /// Whether the row belongs in a draft inventory. Otherwise, its purposes are inferred.
    #[serde(skip)]
    pub(crate) is_listable: bool,
}

/// The behavior of a tracker in one scenario, from least to most significant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// Not seen, in a scenario that did not finish.
    Unknown,
    Absent,
    /// A cookie from before the opt-out that was not set again.
    Remained,
    /// Only cookieless pings, which the configuration allows.
    Restricted,
    Active,
    Violation,
}

#[derive(Debug)]
pub struct Screenshot {
    pub scenario: Scenario,
    pub page: String,
    pub jpeg_base64: String,
}
