//! Reads a scenario's traffic from an HTTP Archive (HAR) file.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{BufRead as _, BufReader, Read as _},
    path::Path,
};

use anyhow::{Context as _, anyhow, ensure};
use refrain_base::clock::{DAY_MS, Millis, moment};
use serde::Deserialize;
use serde_json::Value;
use url::Url;

use crate::{
    capture::{
        Cookie, LoadFailure, Place, Request, Role, Run, Source, Visit, initiator_url, is_network,
        parse_set_cookie, parse_url,
    },
    limits::{MAX_HAR_BYTES, MAX_PAGES, MAX_REQUESTS},
    payload::{Payload, id_tokens},
    plan::Plan,
    scenario::Scenario,
    site::host,
};

#[derive(Deserialize)]
struct Har {
    log: Log,
}

#[derive(Deserialize)]
struct Log {
    #[serde(default)]
    pages: Vec<Page>,
    entries: Vec<Entry>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Page {
    id: String,
    title: Option<String>,
}

#[derive(Deserialize)]
struct Entry {
    pageref: Option<String>,
    #[serde(default, rename = "startedDateTime")]
    started_date_time: String,
    #[serde(rename = "_frameref")]
    frame: Option<String>,
    request: Message,
    response: Message,
    #[serde(default, rename = "_initiator")]
    initiator: Value,
    #[serde(rename = "_resourceType")]
    resource_type: Option<String>,
}

/// A request or a response.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Message {
    url: String,
    status: i64,
    headers: Vec<Field>,
    cookies: Vec<Field>,
    #[serde(rename = "postData")]
    body: Value,
    #[serde(rename = "_error", alias = "_failureText")]
    error: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Field {
    name: String,
    value: String,
}

impl Message {
    fn headers<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let headers = self.headers.iter();
        let matching = headers.filter(|header| header.name.eq_ignore_ascii_case(name));
        matching.map(|header| &*header.value)
    }

    /// Returns the name and value of each cookie in a request.
    fn sent_cookies(&self) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.headers("cookie").flat_map(|header| header.split(';'));
        let listed = self.cookies.iter().map(|cookie| (&*cookie.name, &*cookie.value));
        listed.chain(pairs.filter_map(|pair| pair.trim().split_once('=')))
    }

    /// Returns the name of each cookie that a response sets, without those that it deletes.
    fn set_cookies(&self, received: Millis) -> BTreeSet<&str> {
        let listed = self.cookies.iter().filter(|cookie| !cookie.value.is_empty());
        let mut names: BTreeSet<&str> = listed.map(|cookie| &*cookie.name).collect();
        for line in self.headers("set-cookie").flat_map(str::lines) {
            match parse_set_cookie(line, received) {
                (name, true) => names.remove(name),
                (name, false) => names.insert(name),
            };
        }
        names
    }
}

impl Entry {
    /// Returns whether the entry may load a page of the site, and not merely a resource.
    fn is_page(&self, plan: &Plan) -> bool {
        let is_own = parse_url(&self.request.url).is_some_and(|url| plan.site.contains(host(&url)));
        let is_document = self.resource_type.as_ref().is_none_or(|kind| kind == "document");
        is_own && is_document && !matches!(self.response.status, 301..=303 | 307 | 308)
    }

    /// Returns whether the entry navigates away from the page in `group`. Some tools record all
    /// navigations of a tab as one page.
    fn replaces_page(&self, group: &[&Self], plan: &Plan) -> bool {
        let is_html = self.request.headers("accept").any(|types| types.starts_with("text/html"));
        let is_top =
            self.request.headers("sec-fetch-dest").all(|destination| destination == "document");
        let is_own = parse_url(&self.request.url).is_some_and(|url| plan.site.contains(host(&url)));
        (is_html || self.resource_type.as_deref() == Some("document"))
            && is_top
            && is_own
            && self.frame == group[0].frame
            && group.iter().take(20).any(|entry| entry.is_page(plan))
    }

    fn failure(&self) -> Option<LoadFailure> {
        match (u64::try_from(self.response.status), &self.response.error) {
            (Ok(status @ 400..), _) => Some(LoadFailure::Status(status)),
            (Ok(1..), _) => None,
            (_, Some(error)) => LoadFailure::from_error(error),
            (_, None) => Some(LoadFailure::Unfinished),
        }
    }
}

/// Reads the recording of a scenario, and adds its pages to the plan.
pub fn read_har(path: &Path, scenario: Scenario, plan: &mut Plan) -> anyhow::Result<Run> {
    let name = path.display();
    let file = File::open(path).with_context(|| format!("cannot read {name}"))?;
    ensure!(file.metadata()?.len() <= MAX_HAR_BYTES, "{name} is larger than 512 MiB");
    let mut reader = BufReader::new(file.take(MAX_HAR_BYTES));
    let start = reader.fill_buf().with_context(|| format!("cannot read {name}"))?;
    if start.starts_with("\u{feff}".as_bytes()) {
        reader.consume(3);
    }
    // The parser's message can quote a cookie value.
    let har: Har = serde_json::from_reader(reader).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        anyhow!("{name} is not a complete HAR file (line {line}, column {column})")
    })?;

    let mut groups: Vec<Vec<&Entry>> = Vec::new();
    for entry in &har.log.entries {
        // Requests without a page, such as those of a service worker, count for the preceding page.
        let is_same_tab =
            |group: &&mut Vec<&Entry>| entry.pageref.is_none() || group[0].pageref == entry.pageref;
        match groups.iter_mut().rfind(is_same_tab) {
            Some(group) if !entry.replaces_page(group, plan) => {
                ensure!(
                    group.len() < MAX_REQUESTS,
                    "a page in {name} has more than {MAX_REQUESTS} requests"
                );
                group.push(entry);
            }
            _ => groups.push(vec![entry]),
        }
        ensure!(groups.len() <= MAX_PAGES, "{name} has more than {MAX_PAGES} pages");
    }
    let mut run = Run::new(scenario);
    let date = har.log.entries.first().and_then(|entry| entry.started_date_time.get(..10));
    let date = date.filter(|date| date.chars().all(|c| c.is_ascii_digit() || c == '-'));
    run.recorded_on = date.map(str::to_owned);
    let mut jar = BTreeMap::new();
    for entries in &groups {
        let visit = read_visit(entries, scenario, plan, &mut jar);
        let mut visit = visit.with_context(|| name.to_string())?;
        // Some tools store the URL as the title, and some store one title for a whole tab.
        let id = &entries[0].pageref;
        let is_only = groups.iter().filter(|group| group[0].pageref == *id).count() == 1;
        let page = har.log.pages.iter().find(|page| is_only && Some(&page.id) == id.as_ref());
        let title =
            page.and_then(|page| page.title.as_ref()).filter(|title| !title.contains("://"));
        if let Some(title) = title {
            visit.set_title(title);
        }
        run.visits.push(visit);
    }
    Ok(run)
}

/// The last value of each cookie, by host and name.
type Jar = BTreeMap<String, BTreeMap<String, String>>;

fn read_visit(
    entries: &[&Entry],
    scenario: Scenario,
    plan: &mut Plan,
    jar: &mut Jar,
) -> anyhow::Result<Visit> {
    let mut visit = Visit::new(Place::AfterSteps);
    if let Some(document) = entries.iter().find(|entry| entry.is_page(plan)) {
        visit.url = parse_url(&document.request.url);
        // The page is listed under its URL before redirects.
        let first = parse_url(&entries[0].request.url).filter(|url| plan.site.contains(host(url)));
        let first = first.filter(|_| (300..400).contains(&entries[0].response.status));
        if let Some(url) = first.or_else(|| visit.url.clone()) {
            visit.place = Place::Listed(page_index(plan, url));
        }
        let failure = document.failure();
        visit.problems.extend(failure.map(|failure| format!("The page did not load ({failure}).")));
        let has_signal = document.request.headers("sec-gpc").any(|value| value == "1");
        if has_signal != scenario.sends_gpc() {
            let with = if has_signal { "with" } else { "without" };
            visit.problems.push(format!(
                "The page was recorded {with} the header Sec-GPC: 1. Only the GPC scenarios must \
                 have it."
            ));
        }
    }
    for entry in entries {
        let url = parse_url(&entry.request.url).context("a request has no valid URL")?;
        if !is_network(&url) {
            continue;
        }
        visit.cookies.extend(cookies(entry, &url, scenario, jar));
        let kind = entry.resource_type.as_deref();
        let is_script = kind
            .map_or_else(|| url.path().rsplit('.').next() == Some("js"), |kind| kind == "script");
        let initiator = initiator_url(&entry.initiator)
            .or_else(|| parse_url(entry.initiator.as_str()?))
            // A referrer without a path may have been cut to its origin.
            .or_else(|| {
                parse_url(entry.request.headers("referer").next()?).filter(|url| url.path() != "/")
            });
        let values: Vec<_> = entry.request.sent_cookies().map(|(_, value)| value).collect();
        visit.stored_ids.extend(id_tokens(&values.join(" ")));
        let body = entry.request.body["text"].as_str().unwrap_or_default();
        let mut payload = Payload::parse(&url, body, !values.is_empty());
        payload.is_report |= kind == Some("ping");
        visit.requests.push(Request {
            payload,
            role: match kind {
                Some("document") if visit.url.as_ref() != Some(&url) => Role::Code,
                Some("xhr" | "fetch") => Role::Data,
                _ if is_script => Role::Code,
                _ => Role::Other,
            },
            url,
            source: Source { initiator, frame: None },
            failure: entry.failure(),
        });
    }
    Ok(visit)
}

fn page_index(plan: &mut Plan, url: Url) -> usize {
    let is_same = |page: &Url| {
        (host(page), page.path(), page.query()) == (host(&url), url.path(), url.query())
    };
    plan.pages.iter().position(is_same).unwrap_or_else(|| {
        plan.pages.push(url);
        plan.pages.len() - 1
    })
}

/// Returns the cookies of a request and its response. A HAR file shows a cookie that a script has
/// set only as a difference between two requests to the same host.
fn cookies(entry: &Entry, url: &Url, scenario: Scenario, jar: &mut Jar) -> Vec<Cookie> {
    let cookie = |name: &str, is_new, initiator| Cookie {
        name: name.to_owned(),
        domain: host(url).to_owned(),
        is_new,
        source: Source { initiator, frame: None },
    };
    // These two scenarios are recorded from the profile's first request.
    let has_baseline = scenario <= Scenario::Gpc || jar.contains_key(host(url));
    let values = jar.entry(host(url).to_owned()).or_default();
    let mut cookies = Vec::new();
    for (name, value) in entry.request.sent_cookies().collect::<BTreeMap<_, _>>() {
        let previous = values.insert(name.to_owned(), value.to_owned());
        let is_new = has_baseline && previous.as_deref() != Some(value);
        cookies.push(cookie(name, is_new, None));
    }
    // Without the time of the request, only an expiry at the Unix epoch is certainly past.
    let started = moment(&entry.started_date_time).and_then(|time| Millis::from_timestamp(&time));
    let names = entry.response.set_cookies(started.unwrap_or(Millis(DAY_MS))).into_iter();
    cookies.extend(names.map(|name| cookie(name, true, Some(url.clone()))));
    cookies
}
