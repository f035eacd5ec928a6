//! A message queue whose consumers drop a person's events after that person opts out.
//!
//! The producer checks each person before it publishes an event. It attaches the signed decision,
//! called a stamp, to the `CloudEvent` as the extension attribute `refrainstamp`. While the events
//! are in the queue, one person opts out. The example then shows three ways for a consumer to
//! notice:
//!
//! - `by_stamp` verifies the stamp against a live watch of the cluster, so it needs no call per
//!   event.
//! - `by_check` sends a new check for each event, so it needs no watch.
//! - `by_header` verifies the stamp of an event that was forwarded over HTTP, where the stamp is in
//!   the `Refrain-Stamp` header.
//!
//! ```sh
//! refrain serve &
//! cargo run --example queue -- http://127.0.0.1:7400
//! ```

use std::{error::Error, time::Duration};

use http::Request;
use refrain::{
    client::{
        Client, identifier,
        stamps::{LiveStamps, Whose},
    },
    proto::v1::{CheckRequest, GetTokensRequest, Identifier, SetOptOutRequest, identifier::Form},
    stamp::Wanted,
};
use serde_json::{Value, json};
use tokio::sync::mpsc;

const PURPOSE: &str = "personalization";
const HEADER: &str = "Refrain-Stamp";

/// The namespace and purpose that a stamp must cover for the consumer to use the event.
const WANTED: Wanted<'_> = Wanted { namespace: "default", purpose: PURPOSE };

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let endpoint = std::env::args().nth(1);
    let client = Client::builder()
        .endpoint(endpoint.unwrap_or_else(|| "http://127.0.0.1:7400".to_owned()))
        .service("recommendations")
        .build()?;

    // Start a watch on the cluster. Once it is live, the consumer receives every new opt-out.
    let stamps = client.live_stamps().start()?;
    tokio::time::timeout(Duration::from_secs(10), stamps.until_live()).await?;

    let (queue, mut events) = mpsc::channel::<Value>(16);
    let run = client.new_request_id();
    for name in ["ada", "grace"] {
        queue.send(page_view_event(&client, &format!("{name}-{run}")).await?).await?;
    }
    drop(queue);

    // Ada opts out while the events are still in the queue.
    let ada = identifier::value("account", format!("ada-{run}"));
    let opt_out = SetOptOutRequest {
        identifiers: vec![ada],
        purposes: vec![PURPOSE.to_owned()],
        ..Default::default()
    };
    let response = client.opt_out(opt_out).await?;
    println!("ada opted out, revision {}", response.revision);
    // The watch can lag slightly behind the cluster. Wait until it has seen the opt-out, so that
    // the output is deterministic.
    while stamps.revision() < response.revision {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    while let Some(event) = events.recv().await {
        let name = event["data"]["name"].as_str().unwrap_or_default();
        let name = name.trim_end_matches(&run).trim_end_matches('-');
        println!("by stamp:  {name:<6} {}", by_stamp(&stamps, &event).await);
        println!("by check:  {name:<6} {}", by_check(&client, &event).await);
        println!("by header: {name:<6} {}", by_header(&stamps, &to_http_request(&event)?).await);
    }
    Ok(())
}

/// Producer: builds the event for a page view and attaches the stamp. The event identifies the
/// person by subject token (a keyed hash), so it contains no raw identifier.
async fn page_view_event(client: &Client, account: &str) -> Result<Value, Box<dyn Error>> {
    let identifiers = vec![identifier::value("account", account)];
    let tokens_request =
        GetTokensRequest { identifiers: identifiers.clone(), ..Default::default() };
    let tokens = client.get_tokens(tokens_request).await?.tokens;
    let token = match tokens.first().and_then(|identifier| identifier.form.as_ref()) {
        Some(Form::Token(token)) => token.clone(),
        _ => return Err("the response contains no subject token".into()),
    };
    let request = CheckRequest {
        identifiers,
        purpose: PURPOSE.to_owned(),
        want_stamp: true,
        ..Default::default()
    };
    let allowed = loop {
        let allowed = client.check(request.clone()).await?;
        if !allowed.answer().stamp.is_empty() {
            break allowed;
        }
        // A node that has just started has no signing key yet and returns no stamp, so retry.
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    Ok(json!({
        "specversion": "1.0",
        "id": client.new_request_id(),
        "source": "/shop",
        "type": "org.example.page.viewed",
        "subject": token,
        "refrainstamp": allowed.answer().stamp,
        "data": { "name": account, "page": "/engines/difference" },
    }))
}

/// Consumer that verifies the stamp locally, without calling the cluster.
async fn by_stamp(stamps: &LiveStamps, event: &Value) -> String {
    let stamp = event["refrainstamp"].as_str().unwrap_or_default();
    let subject = Whose::Token(event["subject"].as_str().unwrap_or_default());
    match stamps.check(stamp, WANTED, subject).await {
        Ok(_) => "used".to_owned(),
        Err(error) => format!("dropped: {error}"),
    }
}

/// Consumer that calls the cluster to check each event.
async fn by_check(client: &Client, event: &Value) -> String {
    let token = event["subject"].as_str().unwrap_or_default();
    let request = CheckRequest {
        identifiers: vec![Identifier {
            r#type: "account".to_owned(),
            form: Some(Form::Token(token.to_owned())),
        }],
        purpose: PURPOSE.to_owned(),
        ..Default::default()
    };
    match client.check(request).await {
        Ok(_) => "used".to_owned(),
        Err(error) => format!("dropped: {error}"),
    }
}

/// Converts the event to an HTTP request for a downstream service, with the data in the body and
/// the stamp in a header.
fn to_http_request(event: &Value) -> Result<Request<String>, http::Error> {
    let text = |name: &str| event[name].as_str().unwrap_or_default();
    Request::post("/views")
        .header(HEADER, text("refrainstamp"))
        .header("ce-subject", text("subject"))
        .body(event["data"].to_string())
}

/// Downstream HTTP service that verifies the stamp in the request header.
async fn by_header(stamps: &LiveStamps, request: &Request<String>) -> String {
    let header = |name: &str| {
        let value = request.headers().get(name);
        value.and_then(|value| value.to_str().ok()).unwrap_or_default()
    };
    let subject = Whose::Token(header("ce-subject"));
    match stamps.check(header(HEADER), WANTED, subject).await {
        Ok(_) => "used".to_owned(),
        Err(error) => format!("dropped: {error}"),
    }
}
