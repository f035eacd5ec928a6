//! Collects the requests and cookie writes of a page from the browser's events.
//!
//! `Network` events name the script behind a request, but end when its page closes. `Fetch` events
//! cover the whole browser, including the beacons of a closing page. Both are recorded.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use refrain_base::clock::{Clock as _, SystemClock};
use serde_json::Value;
use tokio::time::Instant;
use url::{Position, Url};

use super::{
    connection::Message,
    targets::{COOKIE_BINDING, Targets, text},
};
use crate::{
    capture::{
        Cookie, LoadFailure, Request, Role, Source, initiator_url, is_network, parse_set_cookie,
        parse_url,
    },
    limits::{MAX_PAGE_BYTES, MAX_REQUESTS},
    payload::Payload,
    redact::Redactor,
    site::host,
};

/// The time after which the audit stops waiting for a script, a frame or data.
const LOADING: Duration = Duration::from_secs(10);

/// The moment just before a step's action.
#[derive(Clone, Copy)]
pub struct Moment {
    pub at: Instant,
    /// The number of documents that the tab had shown.
    pub navigations: u32,
}

struct Entry {
    request: Request,
    /// The navigation that the request's document belongs to, or 0 if it is unknown.
    navigation: u32,
    started_at: Instant,
    pending_since: Option<Instant>,
    /// Whether the browser blocked the request before sending it, or it was the page itself.
    is_ignored: bool,
    /// Whether the request was sent while the site had time to stop its trackers.
    is_excused: bool,
    /// Whether the request contains a typed email address.
    discloses: bool,
}

impl Entry {
    /// Reads the URL and body of an intercepted request.
    fn read_contents(&mut self, params: &Value, redactor: &Redactor) {
        let request = &params["request"];
        let [url, body] = ["url", "postData"].map(|part| text(&request[part]));
        self.discloses |= redactor.is_disclosed_by(url) || redactor.is_disclosed_by(body);
        let has_cookies = request["headers"]["Cookie"].is_string();
        self.request.payload = Payload::parse(&self.request.url, body, has_cookies);
        self.request.payload.is_report |= self.discloses || params["resourceType"] == "Ping";
    }
}

#[derive(Default)]
pub struct Traffic {
    entries: Vec<Entry>,
    /// The entries of each request ID. Every redirect adds one.
    by_id: HashMap<String, Vec<usize>>,
    /// The navigation that each document belongs to, by loader ID.
    loaders: HashMap<String, u32>,
    /// The last write of each cookie and its navigation, by name.
    cookie_writes: BTreeMap<String, (u32, Cookie)>,
    /// The scripts that threw an uncaught exception.
    pub crashed_scripts: HashSet<Url>,
    /// The status of the tab's last document.
    pub page_status: u64,
    bytes: u64,
}

impl Traffic {
    pub fn is_full(&self) -> bool {
        self.entries.len() >= MAX_REQUESTS || self.bytes > MAX_PAGE_BYTES
    }

    pub fn handle(&mut self, event: &Message, targets: &Targets, redactor: &Redactor) {
        let params = &event.params;
        let id = text(&params["requestId"]);
        let navigation = targets.main.navigations;
        let frame = |frame: &str| {
            let url = targets.urls.get(frame).or(targets.urls.get(&event.session));
            url.cloned()
        };
        let is_page =
            |kind: &str| params[kind] == "Document" && params["frameId"] == *targets.main.frame;
        if self.is_full() {
            return;
        }
        match &*event.method {
            "Fetch.requestPaused" => {
                let id = params["networkId"].as_str().unwrap_or(id);
                if let Some(entry) = self.entry(id, &params["request"]["url"]) {
                    entry.is_ignored |= is_page("resourceType");
                    entry.read_contents(params, redactor);
                }
            }
            "Network.requestWillBeSent" => {
                let loader = text(&params["loaderId"]);
                let navigation = match loader {
                    "" => 0,
                    // A page's request precedes its navigation.
                    _ => *self
                        .loaders
                        .entry(loader.to_owned())
                        .or_insert(navigation + u32::from(is_page("type"))),
                };
                if let Some(entry) = self.entry(id, &params["request"]["url"]) {
                    let is_frame = params["type"] == "Document";
                    let frame = frame(text(&params["frameId"])).filter(|_| !is_frame);
                    let document = || parse_url(text(&params["documentURL"])).filter(|_| !is_frame);
                    let initiator = parse_url(text(&params["redirectResponse"]["url"]))
                        .or_else(|| initiator_url(&params["initiator"]))
                        .or_else(document);
                    entry.request.source = Source { initiator, frame };
                    entry.request.role = match text(&params["type"]) {
                        "Document" | "Script" => Role::Code,
                        "XHR" | "Fetch" => Role::Data,
                        _ => Role::Other,
                    };
                    entry.navigation = navigation;
                    entry.pending_since = Some(Instant::now());
                    entry.is_ignored |= is_page("type");
                }
            }
            "Network.webSocketCreated" | "Network.webTransportCreated" => {
                let id = params["transportId"].as_str().unwrap_or(id);
                if let Some(entry) = self.entry(id, &params["url"]) {
                    let initiator = initiator_url(&params["initiator"]);
                    entry.request.source = Source { initiator, frame: frame("") };
                }
            }
            "Network.responseReceived" => {
                let status = params["response"]["status"].as_u64().unwrap_or_default();
                if is_page("type") {
                    self.page_status = status;
                }
                self.set_status(id, status);
                if params["type"] != "Script" {
                    self.finish(id, None);
                }
            }
            // A socket from before an opt-out counts if it keeps sending.
            "Network.webSocketFrameSent" => {
                if let Some(entry) = self.last(id) {
                    entry.is_ignored = false;
                }
            }
            "Network.loadingFinished" => self.finish(id, None),
            "Network.loadingFailed" => self.record_failure(id, params),
            "Network.dataReceived" => self.bytes += params["dataLength"].as_u64().unwrap_or(0),
            "Network.responseReceivedExtraInfo" => {
                // This is the only event with the status of a response that the browser withholds.
                self.set_status(id, params["statusCode"].as_u64().unwrap_or_default());
                self.record_header_cookies(id, &params["headers"]);
            }
            "Runtime.bindingCalled" if params["name"] == COOKIE_BINDING => {
                // The site can call the binding too, so an invalid payload is not an error.
                let write: Value =
                    serde_json::from_str(text(&params["payload"])).unwrap_or_default();
                let context = params["executionContextId"].as_u64().unwrap_or_default();
                let context = targets.contexts.get(&(event.session.clone(), context));
                let source = Source {
                    initiator: parse_url(text(&write["script"])),
                    frame: context.and_then(|id| frame(id)),
                };
                let document = source.frame.clone().or_else(|| targets.main.url.clone());
                self.record_write(text(&write["name"]), document.as_ref(), navigation, source);
            }
            "Runtime.exceptionThrown" if self.crashed_scripts.len() < MAX_REQUESTS => {
                let script = parse_url(text(&params["exceptionDetails"]["url"]));
                self.crashed_scripts.extend(script);
            }
            _ => {}
        }
    }

    fn record_failure(&mut self, id: &str, params: &Value) {
        let reason = text(&params["blockedReason"]);
        let is_policy = !reason.is_empty() || params["corsErrorStatus"].is_object();
        let failure = LoadFailure::from_error(text(&params["errorText"]));
        self.finish(id, failure.filter(|_| !is_policy));
        if let Some(entry) = self.last(id) {
            entry.is_ignored |= matches!(reason, "csp" | "mixed-content");
        }
    }

    /// Records the cookies that a response sets.
    fn record_header_cookies(&mut self, id: &str, headers: &Value) {
        let Some(entry) = self.last(id) else { return };
        let source = Source {
            initiator: Some(entry.request.url.clone()),
            frame: entry.request.source.frame.clone(),
        };
        let (navigation, url) = (entry.navigation, entry.request.url.clone());
        let headers = headers.as_object().into_iter().flatten();
        let headers = headers.filter(|(name, _)| name.eq_ignore_ascii_case("set-cookie"));
        for line in headers.flat_map(|(_, value)| text(value).lines()) {
            if let (name, false) = parse_set_cookie(line, SystemClock.now()) {
                self.record_write(name, Some(&url), navigation, source.clone());
            }
        }
    }

    /// Returns the entry for one hop of a request, and creates it if necessary.
    fn entry(&mut self, id: &str, url: &Value) -> Option<&mut Entry> {
        let url = parse_url(text(url)).filter(is_network)?;
        let hops = self.by_id.entry(id.to_owned()).or_default();
        if let Some(known) = hops.iter().find(|hop| self.entries[**hop].request.url == url) {
            return self.entries.get_mut(*known);
        }
        hops.push(self.entries.len());
        self.entries.push(Entry {
            request: Request {
                payload: Payload::parse(&url, "", false),
                url,
                source: Source::default(),
                role: Role::Other,
                failure: None,
            },
            navigation: 0,
            started_at: Instant::now(),
            pending_since: None,
            is_ignored: false,
            is_excused: false,
            discloses: false,
        });
        self.entries.last_mut()
    }

    fn last(&mut self, id: &str) -> Option<&mut Entry> {
        self.entries.get_mut(*self.by_id.get(id)?.last()?)
    }

    fn set_status(&mut self, id: &str, status: u64) {
        if let Some(entry) = self.last(id).filter(|_| !(300..400).contains(&status)) {
            entry.request.failure = (status >= 400).then_some(LoadFailure::Status(status));
        }
    }

    fn finish(&mut self, id: &str, failure: Option<LoadFailure>) {
        for hop in self.by_id.get(id).into_iter().flatten() {
            self.entries[*hop].pending_since = None;
        }
        if let Some(entry) = self.last(id) {
            entry.request.failure = entry.request.failure.take().or(failure);
        }
    }

    fn record_write(&mut self, name: &str, url: Option<&Url>, navigation: u32, source: Source) {
        if self.cookie_writes.len() < MAX_REQUESTS && name.len() <= 4096 {
            let cookie = Cookie {
                name: name.to_owned(),
                domain: url.map_or_default(host).to_owned(),
                is_new: true,
                source,
            };
            self.cookie_writes.insert(name.to_owned(), (navigation, cookie));
        }
    }

    /// Returns the cookies of a visit, given the browser's lists from its start and its end.
    /// Includes those that were set and deleted again in between.
    pub fn cookies(&self, before: &[Value], after: &[Value]) -> Vec<Cookie> {
        let kept = after.iter().map(|cookie| {
            let written = self.cookie_writes.get(text(&cookie["name"]));
            Cookie {
                name: text(&cookie["name"]).to_owned(),
                domain: text(&cookie["domain"]).trim_matches('.').to_owned(),
                is_new: written.is_some() || !before.contains(cookie),
                source: written.map_or_default(|(_, cookie)| cookie.source.clone()),
            }
        });
        let written = self.cookie_writes.values().map(|(_, cookie)| cookie);
        let deleted =
            written.filter(|cookie| !after.iter().any(|other| other["name"] == *cookie.name));
        kept.chain(deleted.cloned()).collect()
    }

    /// Discards everything recorded so far, except for the pages opened after an action, and for
    /// later requests that disclose a typed email address or, optionally, have a new URL.
    pub fn keep_after(&mut self, action: Moment, keeps_new_urls: bool) {
        let endpoint = |entry: &Entry| entry.request.url[..Position::AfterPath].to_owned();
        let earlier = self.entries.iter().filter(|entry| entry.started_at < action.at);
        let known: HashSet<String> = earlier.map(endpoint).collect();
        for entry in &mut self.entries {
            let is_later = entry.started_at >= action.at;
            let counts = entry.discloses || (keeps_new_urls && !known.contains(&endpoint(entry)));
            if !entry.is_ignored && entry.navigation <= action.navigations && !(is_later && counts)
            {
                (entry.is_ignored, entry.is_excused) = (true, is_later);
            }
        }
        self.cookie_writes.retain(|_, (own, _)| *own > action.navigations);
    }

    /// Returns the time until which to wait for the scripts, frames and data that the open page
    /// had requested at a moment, or `None` if there is nothing to wait for.
    pub fn loading_until(&self, moment: Moment) -> Option<Instant> {
        self.entries
            .iter()
            .filter(|entry| entry.request.role != Role::Other && entry.started_at <= moment.at)
            .filter(|entry| entry.navigation == 0 || entry.navigation >= moment.navigations)
            .filter_map(|entry| Some(entry.pending_since? + LOADING))
            .max()
            .filter(|deadline| *deadline > Instant::now())
    }

    /// Returns the number of distinct URLs, without queries, that each document has requested.
    pub fn endpoints(&self) -> usize {
        let entries = self.entries.iter();
        let urls =
            entries.map(|entry| (entry.navigation, &entry.request.url[..Position::AfterPath]));
        urls.collect::<HashSet<_>>().len()
    }

    /// Marks the requests that have been pending for more than a second as failed.
    pub fn fail_stalled(&mut self) {
        for entry in &mut self.entries {
            if entry.pending_since.is_some_and(|since| since.elapsed() > Duration::from_secs(1)) {
                entry.request.failure = Some(LoadFailure::Unfinished);
            }
        }
    }

    pub fn excused(&self) -> Vec<Url> {
        let entries = self.entries.iter().filter(|entry| entry.is_excused);
        entries.map(|entry| entry.request.url.clone()).collect()
    }

    pub fn requests(&self) -> Vec<Request> {
        let entries = self.entries.iter().filter(|entry| !entry.is_ignored);
        entries.map(|entry| entry.request.clone()).collect()
    }
}
