//! The paths other than the relay.

use std::{
    path::Path,
    process::{Command, Output},
    sync::mpsc::{self, Receiver},
};

use refrain::{
    client::{Allowed, Client, Denied, gate::Answer},
    proto::v1::{CheckRequest, identifier::Form},
};
use refrain_proto::envoy;
use serde_json::json;
use test_support::{
    Node, channel, connector::Connector, database::Database, eventually, expect, gated::Gated,
    http, python::live, root,
};

use super::{Case, Observed, PURPOSE};

/// Returns a client, and the reasons of the warnings that it reports.
pub fn client(gated: &Gated, namespace: &str) -> (Client, Receiver<String>) {
    let (sender, warnings) = mpsc::channel();
    let builder = gated.client().namespace(namespace);
    let builder =
        builder.on_warning(move |warning| sender.send(format!("{} ", warning.reason)).unwrap());
    (builder.build().unwrap(), warnings)
}

fn decision(is_allowed: bool) -> &'static str {
    if is_allowed { "ALLOW" } else { "DENY" }
}

fn observe(result: &Result<Allowed, Denied>, warnings: &Receiver<String>) -> Observed {
    match result.as_ref().err().and_then(Denied::error) {
        Some(error) => ("ERROR", error.to_string()),
        None => (decision(result.is_ok()), warnings.try_iter().collect()),
    }
}

pub async fn grpc(gated: &Gated, request: &CheckRequest) -> Observed {
    let (client, warnings) = client(gated, &request.namespace);
    observe(&client.check(request.clone()).await, &warnings)
}

pub async fn gate(gated: &Gated, request: &CheckRequest) -> Observed {
    let (client, warnings) = client(gated, &request.namespace);
    let gate = client.gate().await.unwrap();
    let observed = match gate.check(&request.identifiers, PURPOSE) {
        Answer::Ask => observe(&gate.ask(request.clone()).await, &warnings),
        answer => (decision(answer == Answer::Allow), warnings.try_iter().collect()),
    };
    gate.close().await;
    observed
}

pub async fn rest(address: &str, request: &CheckRequest) -> Observed {
    let identifiers = request.identifiers.iter().map(|one| match &one.form {
        Some(Form::Value(value)) => json!({ "type": one.r#type, "value": value }),
        Some(Form::Token(token)) => json!({ "type": one.r#type, "token": token }),
        _ => unreachable!(),
    });
    let body = json!({ "purpose": PURPOSE, "identifiers": identifiers.collect::<Vec<_>>() });
    let path = format!("/v1/{}/check", request.namespace);
    let response = http::json(address, "POST", &path, &body).await;
    match response.status {
        200 => (decision(response.json()["decision"] == "allow"), response.body),
        _ => ("ERROR", response.body),
    }
}

/// Authorizes a request over HTTP and as Envoy does, and requires equal results and one log line.
pub async fn proxy(address: &str, log: impl Fn() -> String, case: &Case) -> Observed {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(case.person).finish();
    let (path, target) = (format!("/authorize/{}", case.name), format!("/?{query}"));
    let response = http::send(address, "GET", &path, &[("x-forwarded-uri", &target)], "").await;
    let headers = envoy_headers(address, case.name, target).await;
    let [reason, warning] = ["refrain-reason", "refrain-warning"].map(|name| {
        let header = headers.iter().find(|header| header.key == name);
        assert_eq!(header.map_or("", |header| &header.value), response.header(name));
        response.header(name).to_owned()
    });
    let prefix = format!("proxy rule `{}`", case.name);
    // A node writes its log in the background.
    let expected = usize::from(case.outcome.contains(' '));
    let logged = eventually(&format!("{prefix} is logged {expected} times"), || async {
        let log = log();
        let lines: Vec<_> = log.lines().filter(|line| line.contains(&prefix)).collect();
        assert!(lines.len() <= expected, "{lines:?}");
        (lines.len() == expected).then(|| lines.concat())
    })
    .await;
    match (response.status, &*reason) {
        (200, _) => ("ALLOW", warning),
        (403, "OPTED_OUT") => ("DENY", logged),
        _ => ("ERROR", reason),
    }
}

async fn envoy_headers(address: &str, rule: &str, path: String) -> Vec<envoy::Header> {
    let header_map = Some(envoy::Headers::default());
    let http = Some(envoy::HttpRequest { path, header_map });
    let attributes = Some(envoy::Attributes {
        request: Some(envoy::Request { http }),
        context_extensions: [("refrain".to_owned(), rule.to_owned())].into(),
    });
    let mut grpc = tonic::client::Grpc::new(channel(address).unwrap());
    grpc.ready().await.unwrap();
    let response = grpc.unary(
        tonic::Request::new(envoy::CheckRequest { attributes }),
        "/envoy.service.auth.v3.Authorization/Check".parse().unwrap(),
        tonic_prost::ProstCodec::default(),
    );
    let response: envoy::CheckResponse = response.await.unwrap().into_inner();
    let allowed = response.ok_response.map(|allowed| allowed.headers);
    let options = allowed.unwrap_or_else(|| response.denied_response.unwrap().headers);
    options.into_iter().filter_map(|option| option.header).collect()
}

/// Observes a process that prints its warnings and errors to standard error.
fn finished(output: &Output, is_allowed: bool) -> Observed {
    let result = if output.status.success() { decision(is_allowed) } else { "ERROR" };
    (result, String::from_utf8_lossy(&output.stderr).into_owned())
}

fn run(node: &Node, case: &Case, command: &str) -> Output {
    let flags = ["--timeout=60s", "--purpose", PURPOSE, "--namespace", case.name];
    node.run(&command.split(' ').chain(flags).collect::<Vec<_>>())
}

pub fn check(node: &Node, case: &Case) -> Observed {
    let person = case.join(" ", |kind, value| format!("--id={kind}:{value}"));
    let output = run(node, case, &format!("check {person}"));
    let (result, text) = finished(&output, true);
    let is_denied = output.status.code() == Some(3);
    (if is_denied { "DENY" } else { result }, text)
}

pub fn scrub(node: &Node, case: &Case) -> Observed {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("list.csv");
    let header = case.join(",", |kind, _| format!("my_{kind}"));
    let row = case.join(",", |_, value| value.to_owned());
    std::fs::write(&file, format!("{header}\n{row}\n")).unwrap();
    let columns = case.join(" ", |kind, _| format!("--column={kind}=my_{kind}"));
    let output = run(node, case, &format!("scrub {} {columns}", file.display()));
    let allowed = std::fs::read_to_string(dir.path().join("list.allowed.csv"));
    let is_allowed = allowed.is_ok_and(|rows| rows.contains(&row));
    assert!(output.status.success() || !is_allowed, "{}", case.name);
    finished(&output, is_allowed)
}

pub fn postgres(node: &Node, database: &Database, case: &Case) -> Observed {
    let table = case.name.replace('-', "_");
    let row = case.join(", ", |kind, value| format!("$${value}$$::text AS {kind}"));
    let columns = case.join(", ", |kind, _| format!("{kind} = '{kind}'"));
    let config = format!(
        "[postgres.{table}]
        url = 'postgres://sync@127.0.0.1:{}/postgres'
        namespace = '{}'
        purpose = '{PURPOSE}'
        table = 'public.{table}'
        columns = {{ {columns} }}
        readers = ['postgres']
        when_stale = 'hide'",
        database.port, case.name
    );
    let connector = Connector::new(std::slice::from_ref(node), &config);
    let script = expect(&connector.run(&["sql"]), 0);
    database.sql("postgres", &format!("CREATE TABLE {table} AS SELECT {row}; {script}"));
    let output = connector.run(&["--once", "--timeout=60s"]);
    let query = format!("SELECT opted_out FROM refrain.{table}");
    let is_allowed = database.sql("postgres", &query) == "f";
    assert!(!is_allowed || case.outcome.starts_with("ALLOW"), "{}", case.name);
    finished(&output, is_allowed)
}

pub fn data_frame(node: &Node, python: &Path, case: &Case) -> Observed {
    let output = Command::new(python)
        .arg("-B")
        .arg(live("data_frame.py"))
        .args([&node.client, case.name, PURPOSE, &json!(case.person).to_string()])
        .env("PYTHONPATH", root().join("clients/python/src"))
        .output()
        .unwrap();
    finished(&output, output.stdout == b"1\n")
}
