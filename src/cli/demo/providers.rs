//! A demo of the provider connectors with local stand-ins: a STOP text arrives from Twilio, and the
//! person's linked email address is suppressed at a mail provider.

use std::{fs, net::SocketAddr, path::Path, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use axum::{Router, extract::State, routing::get};
use refrain_cli_client::{CommandError, format_duration, serve_http};
use refrain_client::{Client, identifier};
use refrain_proto::v1::{CheckRequest, CheckResponse, LinkIdentifiersRequest, Reason};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    process::Child,
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    DEMO_TIMEOUT, client_builder,
    load::VISITOR,
    node::{DemoNode, command},
    reporter::DemoReporter,
};

const PHONE: &str = "+12025550101";
const PURPOSE: &str = "marketing.email";
const API_KEY: &str = "demo";
/// The URL that Twilio would sign. It is never requested.
const PUBLIC_URL: &str = "https://hooks.example.org";

/// Runs the demo. Returns the milliseconds from sending the text to each of its effects.
pub async fn run(
    nodes: &[DemoNode],
    dir: &Path,
    reporter: &DemoReporter<'_>,
) -> Result<Value, CommandError> {
    let client = client_builder(nodes).build()?;
    let result = timeout(DEMO_TIMEOUT, scenario(&client, nodes, dir, reporter)).await;
    let result = result.context("the demo timed out").flatten();
    result.map_err(|error| {
        let log = fs::read_to_string(dir.join("sync.log")).unwrap_or_default();
        CommandError::other(format!("{error:#}")).advise(format!("the connector's log:\n{log}"))
    })
}

async fn scenario(
    client: &Client,
    nodes: &[DemoNode],
    dir: &Path,
    reporter: &DemoReporter<'_>,
) -> Result<Value> {
    let shown =
        |result: Result<(), CommandError>| result.map_err(|error| anyhow::anyhow!(error.text()));
    shown(reporter.section("Connecting two providers"))?;
    let task = reporter.task("starting the stand-ins and refrain sync");
    let (suppressions, mut suppressed) = watch::channel(Vec::new());
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let api = listener.local_addr()?;
    let serve = serve_http(listener, stand_ins(suppressions));
    let _server = AbortOnDropHandle::new(tokio::spawn(serve));
    let (_connector, webhooks) = start_connector(nodes, dir, api).await?;
    shown(task.done("refrain sync started", "with local stand-ins for Twilio and SendGrid"))?;

    let link = LinkIdentifiersRequest {
        identifiers: vec![identifier::email(VISITOR), identifier::phone(PHONE)],
        ..Default::default()
    };
    client.link_identifiers(link).await?;
    let check = || {
        client.check(CheckRequest {
            identifiers: vec![identifier::email(VISITOR)],
            purpose: PURPOSE.to_owned(),
            ..Default::default()
        })
    };
    check().await?;
    let detail = format!("{VISITOR} is linked to {PHONE}");
    shown(reporter.success("Ada may receive the newsletter", detail))?;

    shown(reporter.section("Ada texts STOP"))?;
    let (sent_at, mut delays) = (Instant::now(), json!({}));
    let mut record = |name: &str, label: &str| {
        delays[name] = json!(sent_at.elapsed().as_millis());
        let delay = format_duration(sent_at.elapsed());
        shown(reporter.success(label, format_args!("{delay} after the text")))
    };
    send_stop(&webhooks).await?;
    let is_denied = check()
        .await
        .is_err_and(|denied| denied.answer().map(CheckResponse::reason) == Some(Reason::OptedOut));
    ensure!(is_denied, "the check did not report the opt-out");
    record("denied_ms", "a check of her email address returns DENY")?;
    let list = suppressed.wait_for(|list| !list.is_empty()).await?.clone();
    ensure!(list == [VISITOR], "the wrong addresses were suppressed");
    record("suppressed_ms", "SendGrid suppresses her address, and no other")?;
    Ok(delays)
}

/// Implements the calls of both providers that the connectors make.
fn stand_ins(suppressions: watch::Sender<Vec<Value>>) -> Router {
    let suppress = async |State(list): State<watch::Sender<Vec<Value>>>, body: String| {
        let request: Value = serde_json::from_str(&body).unwrap_or_default();
        let addresses = request["recipient_emails"].as_array().into_iter().flatten();
        list.send_modify(|list| list.extend(addresses.cloned()));
        body
    };
    Router::new()
        .route("/2010-04-01/{*path}", get(r#"{"messages":[]}"#))
        .route("/v3/suppression/{list}", get("[]"))
        .route("/v3/asm/suppressions", get("[]"))
        .route("/v3/asm/groups/7", get(r#"{"id":7}"#))
        .route("/v3/asm/groups/7/suppressions", axum::routing::post(suppress))
        .with_state(suppressions)
}

/// Starts `refrain sync`, and returns the process and its webhook address once it is ready.
async fn start_connector(
    nodes: &[DemoNode],
    dir: &Path,
    api: SocketAddr,
) -> Result<(Child, String)> {
    let endpoints: Vec<_> = nodes.iter().map(DemoNode::uri).collect();
    let config = format!(
        "cluster.endpoints = {endpoints:?}

[webhooks]
listen = '127.0.0.1:0'
public_url = '{PUBLIC_URL}'

[twilio.texts]
purpose = 'marketing'
account_sid = 'AC0'
api_key_file = 'api.key'
api_url = 'http://{api}'

[sendgrid.newsletter]
purpose = '{PURPOSE}'
group = 7
audience.file = 'subscribers.csv'
api_key_file = 'api.key'
api_url = 'http://{api}'
"
    );
    fs::write(dir.join("refrain-sync.toml"), config)?;
    fs::write(dir.join("api.key"), API_KEY)?;
    let subscribers = format!("email\n{VISITOR}\nbob@example.com\n");
    fs::write(dir.join("subscribers.csv"), subscribers)?;
    let log = dir.join("sync.log");
    let mut command = command(std::env::current_exe()?, &log)?;
    let mut child = command.arg("sync").current_dir(dir).spawn()?;
    loop {
        let log = fs::read_to_string(&log)?;
        let address = log.lines().find_map(|line| line.split_once("listening on "));
        if let Some((_, address)) = address.filter(|_| log.contains("checked 2 identifiers")) {
            return Ok((child, address.to_owned()));
        }
        if let Some(status) = child.try_wait()? {
            bail!("refrain sync exited unexpectedly ({status})");
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// Posts the webhook that Twilio sends for an incoming text message.
async fn send_stop(address: &str) -> Result<()> {
    let form = format!("MessageSid=SM1&From={PHONE}&To=+12025550199&Body=STOP").replace('+', "%2B");
    let url = format!("{PUBLIC_URL}/texts");
    let signature = refrain_sync::twilio_signature(API_KEY, &url, form.as_bytes());
    let request = format!(
        "POST /texts HTTP/1.1\r\nHost: {address}\r\nX-Twilio-Signature: {signature}\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{form}",
        form.len()
    );
    let (mut socket, mut response) = (TcpStream::connect(address).await?, String::new());
    socket.write_all(request.as_bytes()).await?;
    socket.read_to_string(&mut response).await?;
    ensure!(response.starts_with("HTTP/1.1 200"), "{response}");
    Ok(())
}
