//! Runs the conformance suite's operations with the Rust client. See `../README.md`.

#![allow(clippy::too_many_lines)]

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail};
use futures::{StreamExt as _, stream::BoxStream};
use refrain::{
    client::{Allowed, Client, Denied, Error, Seen, identifier},
    proto::v1,
};
use serde_json::{Value, json};

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn failure(error: &Error) -> Value {
    json!({
        "result": "error",
        "reason": error.reason(),
        "outcome": error.outcome().as_str(),
        "message": error.to_string(),
        "recorded": error.recorded_identifiers(),
    })
}

fn decision(result: &Result<Allowed, Denied>, warnings: &mut Vec<v1::IdentifierWarning>) -> Value {
    let answer = result.as_ref().map_or_else(Denied::answer, |allowed| Some(allowed.answer()));
    warnings.extend(answer.into_iter().flat_map(|answer| answer.warnings.clone()));
    match result.as_ref().map_err(Denied::error) {
        Ok(_) => json!({ "result": "allow" }),
        Err(None) => json!({ "result": "deny" }),
        Err(Some(error)) => failure(error),
    }
}

fn success<T>(result: Result<T, Error>, value: impl FnOnce(T) -> Value) -> Value {
    match result {
        Ok(response) => json!({ "result": "ok", "value": value(response) }),
        Err(error) => failure(&error),
    }
}

async fn run(
    client: &Client,
    watch: &mut Option<BoxStream<'static, Result<Seen, Error>>>,
    call: &Value,
    warnings: &mut Vec<v1::IdentifierWarning>,
) -> Result<Value> {
    let purpose = text(&call["purpose"]);
    let region = text(&call["region"]);
    let given = call["identifiers"].as_array().context("no identifiers")?;
    let parse = |one: &Value| match one["token"].as_str() {
        Some(token) => identifier::token(text(&one["type"]), token),
        None => identifier::value(text(&one["type"]), text(&one["value"])),
    };
    let identifiers: Vec<_> = given.iter().map(parse).collect();
    let check = |person: &[v1::Identifier]| v1::CheckRequest {
        identifiers: person.to_vec(),
        purpose: purpose.clone(),
        min_revision: call["min_revision"].as_u64().unwrap_or(0),
        gpc: call["gpc"] == true,
        ..Default::default()
    };
    let purposes = vec![purpose.clone()];
    Ok(match &*text(&call["call"]) {
        "check" => decision(&client.check(check(&identifiers)).await, warnings),
        "batch" => {
            let checks = identifiers.chunks(1).map(check).collect();
            let results = client.batch_check(checks).await;
            let results = results.iter().map(|one| decision(one, warnings)["result"].take());
            json!({ "results": results.collect::<Value>() })
        }
        "opt_out" => {
            let request = v1::SetOptOutRequest { identifiers, purposes, ..Default::default() };
            success(client.opt_out(request).await, |done| {
                *warnings = done.warnings;
                done.revision.into()
            })
        }
        "opt_in" => {
            let evidence =
                Some(v1::Evidence { statement: "form".to_owned(), ..Default::default() });
            let request =
                v1::SetOptInRequest { identifiers, purposes, evidence, ..Default::default() };
            success(client.opt_in(request).await, |done| {
                *warnings = done.warnings;
                done.revision.into()
            })
        }
        "preferences" => {
            let request = v1::GetPreferencesRequest { identifiers, ..Default::default() };
            success(client.preferences(request).await, |found| {
                *warnings = found.warnings;
                found.preferences.into_iter().map(|one| one.purpose).collect()
            })
        }
        "regions" => {
            let request = v1::GetPreferencesRequest { identifiers, ..Default::default() };
            success(client.preferences(request).await, |found| {
                let regional = found.decisions.into_iter().filter(|one| one.depends_on_region);
                json!([found.regions, regional.map(|one| one.purpose).collect::<Value>()])
            })
        }
        "unchanged_groups" => {
            let request =
                v1::ErasePersonRequest { identifiers, preview: true, ..Default::default() };
            success(client.erase_person(request).await, |done| done.unchanged_groups.into())
        }
        "link" => {
            let request = v1::CreateLinkRequest { identifiers, purposes, ..Default::default() };
            success(client.create_link(request).await, |link| link.path.into())
        }
        kind @ ("site_link" | "page_link") => {
            let request = v1::CreatePageLinkRequest {
                identifiers,
                minutes: u32::try_from(call["minutes"].as_u64().unwrap_or(0))?,
                for_site: kind == "site_link",
                region,
                ..Default::default()
            };
            success(client.create_page_link(request).await, |link| {
                json!([link.path, link.expires_at.map(|time| time.seconds)])
            })
        }
        "link_identifiers" => {
            let request = v1::LinkIdentifiersRequest { identifiers, region, ..Default::default() };
            success(client.link_identifiers(request).await, |done| {
                *warnings = done.warnings;
                done.changed.into()
            })
        }
        "erase" => {
            let request = v1::ErasePersonRequest {
                identifiers,
                linked: call["linked"] == true,
                preview: call["preview"] == true,
                scope: text(&call["scope"]),
                ..Default::default()
            };
            success(client.erase_person(request).await, |done| {
                json!([done.identifier_types.len(), !done.confirmation.is_empty()])
            })
        }
        "signal" => {
            let signal = v1::Signal::Gpc.into();
            let request = v1::ReportSignalRequest { identifiers, signal, ..Default::default() };
            success(client.report_signal(request).await, |done| {
                *warnings = done.warnings;
                Value::Null
            })
        }
        "report" => {
            let processed_at = Some(SystemTime::now().into());
            let report =
                v1::Processing { identifiers, purpose, processed_at, ..Default::default() };
            let request = v1::ReportProcessingRequest {
                service: "conformance".to_owned(),
                reports: vec![report],
                ..Default::default()
            };
            success(client.report_processing(request).await, |done| done.violations.len().into())
        }
        "watch" => {
            let from_revision = call["from"].as_u64().context("no revision")?;
            let request = v1::WatchRequest {
                from_revision,
                purposes,
                heartbeat_interval_ms: 1_000,
                ..Default::default()
            };
            *watch = Some(client.watch(request));
            json!({ "result": "ok" })
        }
        "next" => loop {
            let watch = watch.as_mut().context("no watch")?;
            match watch.next().await.context("the watch ended")? {
                Ok(Seen::Event(event)) if event.kind() == v1::EventKind::OptOut => {
                    break json!({ "result": "ok", "value": event.revision });
                }
                Ok(_) => {}
                Err(error) => break failure(&error),
            }
        },
        other => bail!("unknown call {other}"),
    })
}

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
    let config: Value = serde_json::from_str(&std::env::args().nth(1).context("no settings")?)?;
    let endpoints = config["endpoints"].as_array().context("no endpoints")?;
    let deadline = config["deadline_ms"].as_u64().context("no deadline")?;
    let mut builder = Client::builder()
        .endpoints(endpoints.iter().map(text))
        .deadline(Duration::from_millis(deadline))
        .namespace(text(&config["namespace"]))
        .service("conformance");
    if let Some(path) = config["token_file"].as_str() {
        builder = builder.bearer_file(path);
    }
    if let Some(path) = config["ca_file"].as_str() {
        builder = builder.authorities(std::fs::read(path)?);
    }
    let (client, mut watch) = (builder.build()?, None);
    for line in std::io::stdin().lines() {
        let call = serde_json::from_str(&line?)?;
        let mut warnings = Vec::new();
        let mut reply = Box::pin(run(&client, &mut watch, &call, &mut warnings)).await?;
        reply["warnings"] = warnings
            .iter()
            .map(|one| json!([one.reason, one.identifier_type, one.nearest_type]))
            .collect();
        println!("{reply}");
    }
    Ok(())
}
