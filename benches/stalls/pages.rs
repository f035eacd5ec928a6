//! Opens every console page, the preference center and the REST routes with the largest messages.

use std::{collections::BTreeSet, fmt::Write as _};

use anyhow::{Context as _, Result, ensure};
use refrain::{
    node::limits,
    proto::v1::{self, identifier::Form},
};
use reqwest::{
    RequestBuilder,
    header::{COOKIE, SET_COOKIE},
    multipart,
};
use serde_json::{Value, json};

use crate::{
    data::{LISTED, person},
    driver::{Driver, OPERATOR},
};

/// Pages that the console's menu does not link to.
const UNLISTED: [&str; 11] = [
    "/console/audit?who=nobody@example.com",
    "/console/audit/export",
    "/console/audit/export?format=jsonl",
    "/console/reports/compliance",
    "/console/reports/compliance.csv",
    "/console/receipts/1",
    "/console/namespaces/default/preview",
    "/admin/v1/purposes",
    "/admin/v1/statistics?totals=true",
    "/metrics",
    "/openapi.json",
];

const PERSON_FORMS: [&str; 6] = ["", "/confirmation", "/dossier", "/opt-out", "/opt-in", "/erase"];

pub async fn all(driver: &Driver) -> Result<()> {
    let http = refrain::net::http::plaintext()?.build()?;
    let url = |path: &str| format!("http://{}{path}", driver.node.client);
    let form = |path: &str, fields: &[(&str, &str)]| {
        let mut body = form_urlencoded::Serializer::new(String::new());
        let post = http.post(url(path)).body(body.extend_pairs(fields).finish());
        post.header("content-type", "application/x-www-form-urlencoded")
    };
    let sign_in = form("/console/sign-in", &[("token", OPERATOR)]);
    let signed_in = sign_in.header("sec-fetch-site", "same-origin").send().await?;
    let cookie = signed_in.headers().get(SET_COOKIE).context("no session")?;
    let cookie = cookie.to_str()?.split(';').next().unwrap_or_default();
    let open = async |name: &str, request: RequestBuilder| {
        let request = request.header(COOKIE, cookie).bearer_auth(OPERATOR);
        let request = request.header("sec-fetch-site", "same-origin");
        let request = request.header("grpc-timeout", "60S");
        let page = async {
            let mut response = request.send().await?;
            let (status, mut start) = (response.status(), Vec::new());
            while let Some(chunk) = response.chunk().await? {
                if start.len() < limits::MAX_FORM_BYTES {
                    start.extend(chunk);
                }
            }
            ensure!(status.is_success(), "HTTP status {status}");
            Ok(String::from_utf8_lossy(&start).into_owned())
        };
        driver.measure(name, page).await
    };

    let overview = open("GET /console", http.get(url("/console"))).await?;
    let links = overview.split("href=\"").filter_map(|rest| rest.split(['"', '?']).next());
    let menu: BTreeSet<_> = links.filter(|path| path.starts_with("/console/")).collect();
    ensure!(menu.len() > 10, "the menu was not found: {menu:?}");
    for path in menu.into_iter().chain(UNLISTED) {
        open(&format!("GET {path}"), http.get(url(path))).await?;
    }

    let listed = person(LISTED);
    for action in PERSON_FORMS {
        // The consent form is conditional on the person's last revision, which is 0 for a stranger.
        let who = match action {
            "/opt-in" => "stranger@example.com",
            _ => value(&listed[0]),
        };
        let fields = [
            ("who", who),
            ("company", "Example"),
            ("what", "all"),
            ("purpose", "p0"),
            ("statement", "by phone"),
            ("evidence_reason", "access request"),
        ];
        let path = format!("/console/person{action}");
        open(&format!("POST {path}"), form(&path, &fields)).await?;
    }
    for action in ["scrub", "import"] {
        let file = multipart::Part::text(upload(driver.options.items)?).file_name("list.csv");
        let fields = multipart::Form::new().text("purpose", "p0").text("what", action);
        let fields = fields.text("list", "list0").text("email", "email").part("file", file);
        let path = format!("/console/lists/{action}");
        open(&format!("POST {path}"), http.post(url(&path)).multipart(fields)).await?;
    }

    let link = v1::CreatePageLinkRequest {
        identifiers: listed[..limits::MAX_LINK_IDENTIFIERS].to_vec(),
        ..Default::default()
    };
    let link = driver.fetch("PreferenceService/CreatePageLink", link);
    let link: v1::CreatePageLinkResponse = link.await?;
    open("GET /u/LINK", http.get(url(&link.path))).await?;

    let named = listed.iter().map(|one| json!({ "type": one.r#type, "value": value(one) }));
    let named: Value = named.collect();
    let check = json!({ "identifiers": named, "purpose": "p0", "want_stamp": true });
    for (route, body) in [
        ("batch-check", json!({ "items": vec![check; driver.options.items] })),
        ("preferences:query", json!({ "identifiers": named })),
    ] {
        let path = format!("/v1/default/{route}");
        let post = http.post(url(&path)).header("content-type", "application/json");
        open(&format!("POST {path}"), post.body(body.to_string())).await?;
    }
    Ok(())
}

fn value(identifier: &v1::Identifier) -> &str {
    match &identifier.form {
        Some(Form::Value(value)) => value,
        _ => "",
    }
}

/// Returns a CSV file that is almost as large as an upload can be if `items` is a full batch.
fn upload(items: usize) -> Result<String> {
    let bytes =
        (limits::MAX_UPLOAD_BYTES - limits::MAX_FORM_BYTES) / limits::MAX_BATCH_ITEMS * items;
    let (mut file, note) = ("email,note\n".to_owned(), "x".repeat(200));
    while file.len() < bytes {
        let number = file.len();
        writeln!(file, "{number}@example.net,{note}")?;
    }
    Ok(file)
}
