//! The endpoints of the browser script, and the readers of its cookie.

use std::convert::Infallible;

use http::{HeaderMap, Request, Response, header};
use refrain::{
    client::{
        Client,
        guard::{GuardLayer, cookie_denies},
    },
    clock::{Clock as _, SystemClock},
    proto::v1::Reason,
};
use serde_json::{Value, json};
use test_support::{
    builders::check_request,
    http::{json as call, send},
};
use tower::{Layer as _, ServiceExt as _};

use super::{principals::ADA, rest::lookups::email, support::Node};

const RULES: &str = "[shop]\nprincipal = 'local'\npurpose = 'header:X-For'\n\
     person.email = 'header:X-Email'\nallow_anonymous = true";

async fn start(pages: &str) -> Node {
    let dir = tempfile::tempdir().unwrap();
    let write = |name, text| {
        std::fs::write(dir.path().join(name), text).unwrap();
        Some(dir.path().join(name))
    };
    Node::start_with(|config| {
        config.pages = write("pages.toml", pages);
        config.proxies = write("rules.toml", RULES);
    })
    .await
}

async fn put_purpose(node: &Node, name: &str, mut definition: Value) {
    definition["default_deny"] = json!(false);
    definition["essential"] = json!(false);
    let path = format!("/admin/v1/purposes/{name}");
    call(node, "PUT", &path, &definition).await.ok();
}

async fn post_form(node: &Node, path: &str, form: String) -> test_support::http::Response {
    let headers = [("content-type", "application/x-www-form-urlencoded")];
    send(node, "POST", path, &headers, form).await
}

async fn site_link(node: &Node) -> String {
    let request = json!({ "identifiers": [email(ADA)], "for_site": true });
    let created = call(node, "POST", "/v1/default/page-links", &request).await;
    created.ok()["path"].as_str().unwrap().to_owned()
}

async fn proxy_denies(node: &Node, cookie: &str, purpose: &str, signed_in: bool) -> bool {
    let mut headers = vec![("cookie", cookie), ("x-for", purpose)];
    headers.extend(signed_in.then_some(("x-email", ADA)));
    let response = send(node, "GET", "/authorize/shop", &headers, "").await;
    if response.status != 200 {
        response.assert_status(403);
        response.assert_contains("BROWSER_OPT_OUT");
    }
    response.status != 200
}

#[tokio::test]
async fn defaults_let_a_consent_of_any_date_cover_plain_topics() {
    let names = ["marketing.email.news", "marketing.email.partners", "marketing.post"];
    let node = start(&format!("published.default = {names:?}")).await;
    for name in names {
        let default_deny = name.ends_with("partners").then_some(true);
        let definition = json!({ "essential": false, "default_deny": default_deny });
        call(&node, "PUT", &format!("/admin/v1/purposes/{name}"), &definition).await.ok();
    }
    let defaults = send(&node, "GET", "/u/defaults/default", &[], "").await.document();
    let [news, partners, post] = names.map(|name| &defaults["purposes"][name]);
    assert_eq!(news["covered_since"]["marketing.email"], 0);
    assert_eq!(partners["covered_since"]["marketing.email"], partners["since"]);
    assert_eq!(post["covered_since"]["marketing"], post["since"]);
    assert_eq!(post["covered_since"]["*"], post["since"]);
}

#[tokio::test]
async fn defaults_disclose_only_published_purposes() {
    for (pages, namespace, expected) in [
        ("", "default", None),
        ("sites = ['https://a.example']", "default", Some(18)),
        ("sites = ['https://a.example']", "brand", None),
        ("sites = ['https://a.example']\npublished.default = []", "default", None),
        ("published.brand = ['sale', 'unregistered']", "default", None),
        ("published.brand = ['sale', 'unregistered']", "brand", Some(4)),
    ] {
        let node = start(pages).await;
        node.add_namespace("brand").await;
        for secret in ["secret", "sale.secret"] {
            put_purpose(&node, secret, json!({})).await;
        }
        let response = send(&node, "GET", &format!("/u/defaults/{namespace}"), &[], "").await;
        assert!(!response.body.contains("secret"), "{}", response.body);
        let Some(count) = expected else {
            response.assert_rejected(404, "NOT_PUBLISHED");
            continue;
        };
        let defaults = response.document();
        assert_eq!(defaults["purposes"].as_object().unwrap().len(), count);
        assert_eq!(defaults["purposes"]["sale"]["allow"], true);
        assert_eq!(defaults["gpc"].as_array().unwrap().len(), 3);
    }
}

#[tokio::test]
async fn form_has_a_browser_step_only_if_it_concerns_tags() {
    for (purpose, expected) in [("profiling", true), ("*", true), ("marketing", false)] {
        let pages = format!("sites = ['https://a.example']\nforms.stop.purposes = ['{purpose}']");
        let node = start(&pages).await;
        let response = send(&node, "GET", "/u/form/stop", &[], "").await;
        response.assert_status(200);
        assert_eq!(response.body.contains("refrainForm"), expected, "{purpose}");
    }
}

#[tokio::test]
async fn gpc_json_can_be_turned_off() {
    let node = start("gpc_json = false").await;
    let response = send(&node, "GET", "/.well-known/gpc.json", &[], "").await;
    response.assert_status(404);
}

#[tokio::test]
async fn gpc_json_is_served_once_a_site_or_a_signal_shows_that_gpc_is_honored() {
    let status =
        async |node: &Node| send(node, "GET", "/.well-known/gpc.json", &[], "").await.status;
    assert_eq!(status(&start("sites = ['https://shop.example']").await).await, 200);
    let node = start("").await;
    assert_eq!(status(&node).await, 404);
    let signal = json!({ "identifiers": [{ "type": "email", "value": ADA }] }).to_string();
    let headers = [("content-type", "application/json"), ("sec-gpc", "1")];
    send(&node, "POST", "/v1/default/signals", &headers, signal).await.ok();
    assert_eq!(status(&node).await, 200);
}

#[tokio::test]
async fn upload_keeps_newer_opt_in_and_reports_unknown_purposes() {
    let node = start("").await;
    let opt_in = json!({
        "identifiers": [email(ADA)],
        "preferences": { "sale": "in" },
        "evidence": { "statement": "a banner" },
    });
    call(&node, "PATCH", "/v1/default/preferences", &opt_in).await.ok();
    let (link, now) = (site_link(&node).await, SystemClock.now().0);
    let upload =
        |at| format!("opted_out=*-{at}&opted_out=typo-{at}&opted_out=service-{at}&now={now}");
    let uploaded = post_form(&node, &link, upload(now - 3_600_000)).await.ok();
    assert_eq!(uploaded["ignored"], json!(["typo", "service"]));
    assert_eq!(node.check(ADA, "sale").await.reason(), Reason::OptedIn);
    assert_eq!(node.check(ADA, "sharing").await.reason(), Reason::OptedOut);
    post_form(&node, &link, upload(u64::MAX)).await.ok();
    assert_eq!(node.check(ADA, "sale").await.reason(), Reason::OptedOut);
    for form in ["opted_out=sale&now=1", "opted_out=sale-1", "opted_out=sale-x&now=1"] {
        let response = post_form(&node, &link, form.to_owned()).await;
        response.assert_rejected(400, "NUMBER_INVALID");
    }
}

#[tokio::test]
async fn proxy_and_client_agree_with_cookie_vectors() {
    let node = start("").await;
    for name in ["sales", "sale.brokers"] {
        put_purpose(&node, name, json!({})).await;
    }
    let cases: Vec<Value> = serde_json::from_str(include_str!("../browser/cookies.json")).unwrap();
    for case in cases {
        let cookie = case["cookie"].as_str().unwrap();
        let headers = HeaderMap::from_iter([(header::COOKIE, cookie.parse().unwrap())]);
        let listed = |key: &str| {
            let names = case[key].as_array().into_iter().flatten();
            names.map(|name| name.as_str().unwrap()).collect::<Vec<_>>()
        };
        for signed_in in [true, false] {
            for purpose in [listed("allowed"), listed("denied")].concat() {
                let expected = listed("denied").contains(&purpose)
                    || !signed_in && listed("denied_if_anonymous").contains(&purpose);
                let by_proxy = proxy_denies(&node, cookie, purpose, signed_in).await;
                let by_client = cookie_denies(&headers, purpose, signed_in);
                assert_eq!([by_proxy, by_client], [expected; 2], "{cookie} {purpose}");
            }
            assert!(!proxy_denies(&node, cookie, "service.legal", signed_in).await);
        }
    }
}

#[tokio::test]
async fn proxy_follows_renames_and_related_purposes() {
    let node = start("").await;
    put_purpose(&node, "marketing.sms", json!({ "also_denied_by": ["sale"] })).await;
    let rename = json!({ "new_name": "data_sale" });
    call(&node, "POST", "/admin/v1/purposes/sale/rename", &rename).await.ok();
    for (entries, purpose, expected) in [
        ("sale-b-5", "data_sale", true),
        ("data_sale-b-5", "sale", true),
        ("sale-b-5", "marketing", true),
        ("sale-b-5", "marketing.email", false),
        ("sale-b-5~marketing.sms-i-4-0", "marketing.sms", true),
        ("sale-b-5~marketing-i-6-0", "marketing.sms", true),
        ("sale-b-5~marketing.sms-i-6-0", "marketing.sms", false),
    ] {
        let cookie = format!("refrain_choices=1~{entries}");
        let denies = proxy_denies(&node, &cookie, purpose, false).await;
        assert_eq!(denies, expected, "{entries} {purpose}");
    }
}

#[tokio::test]
async fn proxy_honors_gpc_unless_cookie_has_later_opt_in() {
    let node = start("").await;
    put_purpose(&node, "sale.brokers", json!({})).await;
    put_purpose(&node, "marketing.sms", json!({ "also_denied_by": ["sale"] })).await;
    let rename = json!({ "new_name": "data_sale" });
    call(&node, "POST", "/admin/v1/purposes/sale/rename", &rename).await.ok();
    for (signal, entries, purpose, status) in [
        ("1", "", "sale", 403),
        ("0, 1", "", "data_sale.brokers", 403),
        ("1", "", "marketing.sms", 403),
        ("1", "", "marketing.email", 200),
        ("1", "", "service.legal", 200),
        ("1", "~sale-i-6-0", "sale", 403),
        ("1", "~sale-b-5~sale-i-6-0", "sale", 403),
        ("1", "~sale-g-5~sale-i-4-0", "sale", 403),
        ("1", "~sale-g-5~sale-i-6-0", "data_sale", 200),
        ("1", "~sale-g-5~sale-i-6-0", "sharing", 403),
        // The earlier requests have recorded nothing.
        ("0", "", "sale", 200),
    ] {
        let cookie = format!("refrain_choices=1{entries}");
        for person in [None, Some(("x-email", ADA))] {
            let mut headers = vec![("sec-gpc", signal), ("cookie", &*cookie), ("x-for", purpose)];
            headers.extend(person);
            let response = send(&node, "GET", "/authorize/shop", &headers, "").await;
            assert_eq!(response.status, status, "{headers:?}");
        }
    }
}

#[tokio::test]
async fn guard_uses_cookie_only_to_deny_nonessential_purposes() {
    let node = start("").await;
    let endpoint = format!("http://{}", node.running.client_address);
    let client = Client::builder().endpoint(&endpoint).build().unwrap();
    for (entries, purpose, status) in [
        ("sale-b-5", "sale", 403),
        ("sale-b-5", "analytics", 200),
        ("*-b-5", "service.legal", 200),
        ("profiling-i-5-0", "profiling", 403),
    ] {
        let check = move |_: &Request<()>| Some(check_request(ADA, purpose));
        let inner = tower::service_fn(|_| async { Ok::<_, Infallible>(Response::new(())) });
        let service = GuardLayer::http(client.clone(), check).layer(inner);
        let request = Request::builder().header("cookie", format!("refrain_choices=1~{entries}"));
        let response = service.oneshot(request.body(()).unwrap()).await.unwrap();
        assert_eq!(response.status(), status, "{entries} {purpose}");
    }
}

#[tokio::test]
async fn guard_denies_the_gpc_purposes_without_recording_the_signal() {
    let node = start("").await;
    let endpoint = format!("http://{}", node.running.client_address);
    let client = Client::builder().endpoint(&endpoint).build().unwrap();
    for (signal, purpose, status) in
        [("1", "sale", 403), ("1", "analytics", 200), ("0", "sale", 200)]
    {
        let check = move |_: &Request<()>| Some(check_request(ADA, purpose));
        let inner = tower::service_fn(|_| async { Ok::<_, Infallible>(Response::new(())) });
        let service = GuardLayer::http(client.clone(), check).layer(inner);
        let request = Request::builder().header("sec-gpc", signal);
        let response = service.oneshot(request.body(()).unwrap()).await.unwrap();
        assert_eq!(response.status(), status, "{signal} {purpose}");
    }
}
