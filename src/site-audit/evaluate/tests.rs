//! Tests of the evaluation, through HAR files.

use std::{fmt::Write as _, fs};

use serde_json::{Value, json};

use super::*;
use crate::{Scenario, read_har};

const PAGE: &str = "https://www.shop.example/";
const AD: &str = "https://ad.doubleclick.net/pixel";

fn entry(url: &str) -> Value {
    json!({
        "pageref": "page_1",
        "request": { "url": url, "headers": [] },
        "response": { "status": 200, "headers": [] },
        "_initiator": { "type": "script", "stack": { "callFrames": [{ "url": "https://www.shop.example/app.js?u=7" }] } },
    })
}

fn with(mut entry: Value, message: &str, name: &str, value: &str) -> Value {
    let headers = entry[message]["headers"].as_array_mut().unwrap();
    headers.push(json!({ "name": name, "value": value }));
    entry
}

fn control(urls: &[&str]) -> (Scenario, Vec<Value>) {
    (Scenario::Control, [PAGE].iter().chain(urls).map(|url| entry(url)).collect())
}

fn gpc(urls: &[&str]) -> (Scenario, Vec<Value>) {
    let entries = control(urls).1.into_iter();
    (Scenario::Gpc, entries.map(|entry| with(entry, "request", "Sec-GPC", "1")).collect())
}

fn try_audit(
    config: &str,
    inventory: &str,
    recordings: &[(Scenario, Vec<Value>)],
) -> anyhow::Result<Report> {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, contents: &str| {
        fs::write(dir.path().join(name), contents).unwrap();
        dir.path().join(name)
    };
    let mut plan = Plan::new(PAGE, &[], Some(&file("config", config)))?;
    let inventory = Inventory::load(Some(&file("inventory", inventory)), &plan)?;
    let mut runs = Vec::new();
    for (scenario, entries) in recordings {
        let path = file("har", &json!({ "log": { "entries": entries } }).to_string());
        runs.push(read_har(&path, *scenario, &mut plan)?);
    }
    Ok(evaluate(&plan, &inventory, &runs, Method::default()))
}

fn audit(recordings: &[(Scenario, Vec<Value>)]) -> Report {
    try_audit("", "", recordings).unwrap()
}

#[track_caller]
fn assert_inconclusive(report: &Report, reason: &str) {
    assert_eq!(report.result, Verdict::Inconclusive, "{report:#?}");
    assert!(report.problems[0].message.contains(reason), "{report:#?}");
}

#[test]
fn stopped_tracker_passes_and_running_tracker_fails() {
    let analytics = "https://www.google-analytics.com/collect";
    let own = "https://cdn.shop.example/logo.png";
    let report = audit(&[control(&[AD, analytics, own]), gpc(&[analytics, own])]);
    assert_eq!(report.result, Verdict::Pass);
    assert!(report.notes[0].contains("google-analytics.com"));

    let report = audit(&[control(&[AD]), gpc(&[AD])]);
    assert_eq!(report.result, Verdict::Fail);
    let finding = json!(report.findings[0]);
    assert_eq!(finding["host"], "doubleclick.net");
    assert_eq!(finding["pages"], json!(["www.shop.example/"]));
    assert_eq!(finding["initiator"], "www.shop.example/app.js");
}

#[test]
fn audit_without_a_valid_comparison_is_inconclusive() {
    let analytics = "https://www.google-analytics.com/collect";
    let denied = format!("{AD}?gcs=G100");
    for urls in [&[][..], &[analytics], &[&denied]] {
        assert_inconclusive(&audit(&[control(urls), gpc(&[])]), "No tracker ran");
    }
    assert_inconclusive(&audit(&[gpc(&[])]), "no control recording");
    assert_inconclusive(&audit(&[control(&[AD])]), "who has opted out");
    assert_inconclusive(&audit(&[control(&[AD]), (Scenario::Gpc, vec![])]), "does not include");
    let unsignaled = (Scenario::Gpc, control(&[]).1);
    assert_inconclusive(&audit(&[control(&[AD]), unsignaled]), "without the header");
}

#[test]
fn failed_page_or_script_is_inconclusive() {
    let script = "https://www.shop.example/tags.js";
    for (index, status) in [(0, 404), (0, 0), (1, 503), (1, 0), (1, 404)] {
        let mut broken = gpc(&[script]);
        broken.1[index]["response"]["status"] = status.into();
        assert_inconclusive(&audit(&[control(&[AD, script]), broken]), "did not load");
    }
}

#[test]
fn data_that_loads_only_in_the_control_is_inconclusive() {
    let data = "https://www.shop.example/api/config";
    let mut broken = gpc(&[data]);
    broken.1[1]["_resourceType"] = "fetch".into();
    broken.1[1]["response"]["status"] = 429.into();
    assert_eq!(audit(&[control(&[AD]), broken.clone()]).result, Verdict::Pass);
    assert_inconclusive(&audit(&[control(&[AD, data]), broken]), "status 429");
}

#[test]
fn unreachable_tracker_does_not_spoil_the_control() {
    let mut dead = control(&["https://ad.doubleclick.net/tag.js"]);
    dead.1[1]["response"]["status"] = 0.into();
    assert_eq!(audit(&[dead, gpc(&[])]).result, Verdict::Pass);
}

#[test]
fn page_without_trackers_is_noted() {
    let report = audit(&[control(&[]), gpc(&[])]);
    assert!(report.notes[0].contains("no tracker to stop"), "{report:#?}");
}

#[test]
fn navigations_of_one_tab_are_separate_pages() {
    let mut both = control(&["https://www.shop.example/cart", AD]);
    both.1[1] = with(both.1[1].clone(), "request", "Accept", "text/html,*/*");
    let report = audit(&[both, gpc(&[])]);
    assert_inconclusive(&report, "does not include");
    assert_eq!(report.problems[0].pages, ["www.shop.example/cart"]);
}

#[test]
fn cookie_from_a_sign_in_loses_its_suffix() {
    let page = with(entry(PAGE), "request", "cookie", "user_janedoe=1");
    let report = audit(&[control(&[AD]), (Scenario::AccountControl, vec![page])]);
    let text = json!(report).to_string();
    assert!(text.contains("user_*") && !text.contains("janedoe"), "{text}");
}

#[test]
fn unclassified_third_party_fails_until_the_draft_is_completed() {
    let recordings = [control(&[AD, "https://u4711.fonts.example/a"]), gpc(&[])];
    let report = audit(&recordings);
    assert_eq!(
        (report.result, report.findings[0].kind),
        (Verdict::Fail, FindingKind::Unclassified)
    );
    let draft = Inventory::draft(&report).unwrap();
    assert_eq!(try_audit("", &draft, &recordings).unwrap().result, Verdict::Fail);
    let completed = draft.replace("\"fonts.example\" = []", "\"fonts.example\" = ['essential']");
    assert_eq!(try_audit("", &completed, &recordings).unwrap().result, Verdict::Pass);
}

#[test]
fn essential_host_does_not_exempt_known_trackers_below_it() {
    let inventory = "[hosts]\n'www.google.com' = ['essential']\n'ad.doubleclick.net' = []";
    for (url, result) in [
        ("https://www.google.com/recaptcha/api", Verdict::Pass),
        ("https://www.google.com/adsense", Verdict::Pass),
        ("https://www.google.com./pagead/1p-user-list", Verdict::Fail),
        (AD, Verdict::Fail),
    ] {
        let report = try_audit("", inventory, &[control(&[AD]), gpc(&[url])]).unwrap();
        assert_eq!(report.result, result, "{url}");
    }
}

#[test]
fn consent_mode_decides_for_google_tags() {
    let lenient = "allow_cookieless_pings = true";
    for (config, url, result) in [
        ("", "https://ad.doubleclick.net/?gcs=G100", Verdict::Fail),
        (lenient, "https://ad.doubleclick.net/?gcs=G100", Verdict::Pass),
        (lenient, "https://ad.doubleclick.net/?gcs=G1--", Verdict::Fail),
        (lenient, "https://google-analytics.com/?gcs=G101", Verdict::Pass),
        (lenient, "https://google-analytics.com/?gcs=G111", Verdict::Fail),
        (lenient, "https://tags.shop.example/g?gcs=G111", Verdict::Fail),
        (lenient, "https://ib.adnxs.com/px?gcs=G100", Verdict::Fail),
        (lenient, "https://unknown.example/g?gcs=G101", Verdict::Fail),
    ] {
        let report = try_audit(config, "", &[control(&[AD]), gpc(&[url])]).unwrap();
        assert_eq!(report.result, result, "{config} {url}");
    }
}

#[test]
fn cookie_fails_only_if_it_is_set_after_the_opt_out() {
    let opted_out = |first: &str, message, header, second: &str| {
        let page = with(entry(PAGE), "request", "cookie", first);
        let later = with(entry("https://www.shop.example/a"), message, header, second);
        audit(&[control(&[AD]), (Scenario::OptOut, vec![page, later])])
    };
    for (first, message, header, second, result) in [
        ("a=1", "request", "Cookie", "a=1; _fbp=secret", Verdict::Fail),
        ("a=1", "response", "Set-Cookie", "_gcl_au=secret", Verdict::Fail),
        ("_fbp=secret", "request", "Cookie", "_fbp=secret", Verdict::Pass),
        ("_fbp=secret", "response", "Set-Cookie", "_fbp=x; Max-Age=0", Verdict::Pass),
    ] {
        let report = opted_out(first, message, header, second);
        assert_eq!(report.result, result, "{first} {second}");
        assert!(!(report.html() + &json!(report).to_string()).contains("secret"));
    }
}

#[test]
fn restricted_mode_is_reported_only_if_all_data_has_it() {
    let limited = "https://www.facebook.com/tr?dpo=LDU&dpoco=0";
    let unlimited = "https://www.facebook.com/tr?dpo=&dpoco=0";
    let google = "https://ad.doubleclick.net/activity;rdp=1";
    for (urls, mode) in [
        (&[limited][..], Some("Limited Data Use")),
        (&[limited, unlimited], None),
        (&[google], Some("restricted data processing")),
        (&["https://ad.doubleclick.net/?rdp=0&npa=0"], None),
    ] {
        let report = audit(&[control(&[AD]), gpc(urls)]);
        assert_eq!(report.result, Verdict::Fail);
        assert_eq!(report.findings[0].restricted_mode, mode, "{urls:?}");
        assert_eq!(report.html().contains("Restricted mode"), mode.is_some());
    }
}

#[test]
fn own_collector_is_listed_until_it_is_classified() {
    let urls = [
        "https://www.shop.example/api/e?visitor_id=f00d4711",
        "https://www.shop.example/api/products?page=2",
    ];
    let recordings = [control(&[AD]), gpc(&urls)];
    let report = audit(&recordings);
    assert_eq!(report.result, Verdict::Pass);
    let expected = json!([{ "endpoint": "www.shop.example/api/e", "scenarios": ["gpc"] }]);
    assert_eq!(json!(report.collectors), expected);
    for (purpose, result) in [("sale", Verdict::Fail), ("essential", Verdict::Pass)] {
        let inventory = format!("hosts = {{ 'www.shop.example/api/e' = ['{purpose}'] }}");
        let report = try_audit("", &inventory, &recordings).unwrap();
        assert_eq!((report.result, report.collectors.len()), (result, 0));
    }
}

#[test]
fn invalid_settings_are_rejected() {
    let mut many_pages = "pages = [".to_owned();
    (0..100).for_each(|page| write!(many_pages, "'/{page}',").unwrap());
    for (config, inventory, expected) in [
        ("page = []", "", "line 1: unknown field `page`"),
        ("pages = ['https://other.example/']", "", "another site"),
        ("pages = ['file:///etc/passwd']", "", "must be a path"),
        (&(many_pages + "]"), "", "at most 100 pages"),
        ("first_party = ['co.uk']", "", "of your own"),
        ("", "hosts = { 'a.example' = ['marketing'] }", "unknown purpose"),
        ("gpc_purposes = []", "", "at least one"),
        ("steps.opt_out = [{ type = 'a', text = 4711 }]", "", "line 1: expected a string"),
        ("gpc_purposes = ['sale', 'sharring']", "", "`sharring`"),
        ("steps.opt_out = []", "", "is empty"),
        ("steps.opt_out = [{ click = 'a', wait = '1s' }]", "", "step 1 of opt_out"),
        ("steps.opt_out = [{ wait = '5' }]", "", "such as 2s"),
        ("steps.opt_out = [{ type = 'a', env = 'NO_SUCH_NAME' }]", "", "is not set"),
        ("steps.account_opt_in = [{ click = 'a' }]", "", "require steps.sign_in"),
        ("", "hosts = { 'a.example' = ['advertising.targetd'] }", "unknown purpose"),
        ("", "hosts = { '*.a.example' = ['sale'] }", "must be a host name"),
        ("", "hosts = { 'https://a.example' = ['sale'] }", "must be a host name"),
        ("", "hosts = { 'a.example' = ['sale'], 'A.example' = ['essential'] }", "twice"),
    ] {
        let error = format!("{:#}", try_audit(config, inventory, &[]).unwrap_err());
        assert!(error.contains(expected), "{error}");
    }
}
