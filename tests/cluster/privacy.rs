//! Raw identifiers and plaintext evidence are never written to disk or logged, regardless of the
//! call or the log level.

use std::path::PathBuf;

use base64::{Engine as _, prelude::BASE64_STANDARD_NO_PAD};
use refrain::proto::v1::{
    CheckRequest, VerifyStampRequest, decision_service_client::DecisionServiceClient,
    stamp_service_client::StampServiceClient,
};
use serde_json::{Value, json};
use test_support::{
    Node, assert_contains,
    builders::check_request,
    channel,
    collector::Collector,
    eventually, expect, files_under,
    http::{blocking, get, send_raw},
    token_key,
};

/// The test person's data. Each value is unique, so any match in a search is a leak.
const ADDRESS: &str = "Grace.Hopper.4711@Example.com";
const NUMBER: &str = "+49 30 901820-4711";
const STATEMENT: &str = "pressed the green button on page 4711";

/// Returns the byte strings that must not leak: the evidence, the raw and normalized identifiers,
/// and unkeyed hashes of the normalized identifiers.
fn sensitive_values() -> Vec<Vec<u8>> {
    use sha2::{Digest as _, Sha256};
    let (email, phone) = ("grace.hopper.4711@example.com", "+49309018204711");
    let mut sensitive_values: Vec<Vec<u8>> =
        [ADDRESS, NUMBER, STATEMENT, email, phone, "203.0.113.47"]
            .map(|text| text.as_bytes().to_vec())
            .to_vec();
    for raw in [ADDRESS, NUMBER, email, phone] {
        sensitive_values.push(hex::encode(raw).into_bytes());
        sensitive_values.push(BASE64_STANDARD_NO_PAD.encode(raw).into_bytes());
    }
    for normalised in [email, phone] {
        let hash = Sha256::digest(normalised);
        sensitive_values.push(hash.to_vec());
        sensitive_values.push(hex::encode(hash).into_bytes());
    }
    sensitive_values
}

/// Sends a REST request and asserts that the response does not echo personal data.
fn rest(node: &Node, method: &str, route: &str, header: &str, body: &Value) -> (u16, Value) {
    let (path, body) = (format!("/v1/default/{route}"), body.to_string());
    let headers = format!("{header}Content-Type: application/json\r\n");
    let response = blocking(send_raw(node, method, &path, &headers, body.as_bytes()));
    let text = response.text();
    for needle in sensitive_values() {
        let needle = String::from_utf8_lossy(&needle).into_owned();
        assert!(!text.contains(&needle), "the response from {route} leaks {needle}: {text}");
    }
    (response.status, response.json())
}

/// Sends valid and invalid requests to every route that accepts an identifier.
fn assert_rest_does_not_leak(node: &Node) {
    let identifiers = json!([
        { "type": "email", "value": ADDRESS },
        { "type": "phone", "value": NUMBER },
    ]);
    let send = |route: &str, method: &str, header: &str, mut body: Value, status| {
        body["identifiers"] = identifiers.clone();
        let (actual_status, response) = rest(node, method, route, header, &body);
        assert_eq!(actual_status, status, "{method} {route}: {response}");
    };
    let evidence = json!({ "statement": STATEMENT, "ip_address": "203.0.113.47" });
    let with_evidence =
        json!({ "preferences": { "sale": "out", "analytics": "in" }, "evidence": evidence });
    send("preferences", "PATCH", "", with_evidence, 200);
    let without = json!({ "preferences": { "sale": "out", "analytics": "in" } });
    send("preferences", "PATCH", "", without, 422);
    send("check", "POST", "", json!({ "purpose": "sale" }), 200);
    send("check", "POST", "", json!({ "purpose": "no.such" }), 404);
    send("preferences:query", "POST", "", json!({}), 200);
    send("signals", "POST", "Sec-GPC: 1\r\n", json!({}), 200);
    send("signals", "POST", "", json!({}), 400);
    send("tokens", "POST", "", json!({}), 200);
    let purposes = json!({ "purposes": ["marketing.email"] });
    send("links", "POST", "", purposes, 200);
    let essential = json!({ "purposes": ["service.security"] });
    send("links", "POST", "", essential, 409);
    let batch = json!({ "items": [{ "identifiers": identifiers, "purpose": "sale" }] });
    let (actual_status, response) = rest(node, "POST", "batch-check", "", &batch);
    assert_eq!(actual_status, 200, "{response}");
    let report = |purpose: &str| {
        let one = json!({
            "identifiers": identifiers,
            "purpose": purpose,
            "processed_at": "2026-01-31T12:00:00Z"
        });
        json!({ "service": "mailer", "reports": [one] })
    };
    for purpose in ["sale", ADDRESS] {
        let (actual_status, response) = rest(node, "POST", "processing", "", &report(purpose));
        assert_eq!(actual_status, 200, "{response}");
    }
    // Put identifiers in fields that do not expect them.
    send("check", "POST", "", json!({ "purpose": ADDRESS }), 400);
    send("check", "POST", "", json!({ ADDRESS: NUMBER, "purpose": "sale" }), 400);
}

/// Verifies valid and invalid stamps, and asserts that no response contains personal data.
async fn assert_stamp_verification_does_not_leak(node: &Node) {
    let mut decisions = DecisionServiceClient::new(channel(&node.client).unwrap());
    let check = CheckRequest { want_stamp: true, ..check_request(ADDRESS, "marketing.email") };
    // Retry, because a node has no signing key right after startup.
    let stamp = loop {
        let response = decisions.check(check.clone()).await.unwrap();
        let stamp = response.into_inner().stamp;
        if !stamp.is_empty() {
            break stamp;
        }
    };
    let mut stamps = StampServiceClient::new(channel(&node.client).unwrap());
    let mut forged = stamp.clone();
    forged.pop();
    for (stamp, genuine) in [(stamp, true), (forged, false), (ADDRESS.to_owned(), false)] {
        let request = VerifyStampRequest {
            stamp,
            purpose: "marketing.email".to_owned(),
            ..VerifyStampRequest::default()
        };
        let result = stamps.verify(request).await;
        assert_eq!(result.is_ok(), genuine, "{result:?}");
        let output = format!("{result:?}");
        for needle in sensitive_values() {
            let needle = String::from_utf8_lossy(&needle).into_owned();
            assert!(!output.contains(&needle), "the response leaks {needle}: {output}");
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/run full cluster"]
async fn raw_identifiers_are_never_stored_or_logged() {
    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let data = dir.path().join("node");
    // Use the minimum snapshot threshold so that a snapshot is written too.
    let extra = ["--log", "trace", "--snapshot-log-bytes", "1048576"];
    let collector = Collector::start().await;
    let extra = [&extra[..], &["--traces", &collector.url]].concat();
    let mut node = Node::start(&data, &key, &extra).await;
    node.until_ready().await;

    let subject = ["--email", ADDRESS, "--phone", NUMBER];
    let run = |args: &[&str], code| {
        let output = expect(&node.run(&[args, &subject].concat()), code);
        for needle in sensitive_values() {
            let needle = String::from_utf8_lossy(&needle).into_owned();
            assert!(!output.contains(&needle), "the output of {args:?} leaks {needle}: {output}");
        }
    };
    run(&["opt-out", "--all"], 0);
    run(&["check", "--purpose", "marketing.email"], 3);
    let evidence = ["--evidence", STATEMENT, "--ip-address", "203.0.113.47"];
    run(&[&["opt-in", "--purpose", "marketing.email"], &evidence[..]].concat(), 0);
    run(&["history"], 0);
    run(&["preferences"], 0);
    // Error messages for rejected requests must not echo the identifiers either.
    run(&["check", "--purpose", "no.such_purpose"], 65);
    run(&["opt-out", "--purpose", "service.security"], 77);
    let list = dir.path().join("list.csv");
    std::fs::write(&list, format!("email,phone\n{ADDRESS},{NUMBER}\nnot {ADDRESS},no number\n"))
        .unwrap();
    let list = list.to_str().unwrap();
    expect(&node.run(&["import", list, "--purpose", "sale"]), 65);

    assert_rest_does_not_leak(&node);
    assert_stamp_verification_does_not_leak(&node).await;
    let metrics = get(&node, "/metrics").await.text();
    assert!(metrics.contains("refrain_violations"), "{metrics}");
    for needle in sensitive_values() {
        let needle = String::from_utf8_lossy(&needle).into_owned();
        assert!(!metrics.contains(&needle), "the metrics leak {needle}");
    }

    assert!(node.terminate().await.success());
    let log = node.log();
    assert!(log.contains("TRACE"), "trace-level logging must be enabled");
    collector.assert_excludes(&sensitive_values());
    let mut paths = files_under(&data);
    paths.push(data.with_extension("log"));
    // Sanity check: the search must find purpose names, which are stored in plaintext.
    let contains =
        |bytes: &[u8], needle: &[u8]| bytes.windows(needle.len()).any(|window| window == needle);
    let log_dir = data.join("log");
    let found = |path: &PathBuf| contains(&std::fs::read(path).unwrap(), b"marketing.email");
    assert!(paths.iter().any(|path| path.starts_with(&log_dir) && found(path)));
    for path in paths {
        let bytes = std::fs::read(&path).unwrap();
        for needle in sensitive_values() {
            assert!(
                !contains(&bytes, &needle),
                "{} leaks {}",
                path.display(),
                String::from_utf8_lossy(&needle)
            );
        }
    }
}

#[tokio::test]
async fn access_tokens_are_never_stored_or_logged() {
    use std::os::unix::fs::PermissionsExt as _;

    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let data = dir.path().join("node");
    let written = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let (known, unknown) = ("token-that-is-known-4711", "token-of-nobody-4711");
    let hash = refrain::node::auth::TokenHash::of(known.as_bytes()).to_hex();
    let collector = Collector::start().await;
    let settings = written(
        "refrain.toml",
        &format!(
            "log = \"trace\"\n\
             traces = \"{}\"\n\
             [[principal]]\n\
             name = \"mailer\"\n\
             token_sha256 = \"{hash}\"\n\
             [[principal.grant]]\n\
             permissions = [\"check\", \"opt_out\"]\n",
            collector.url
        ),
    );
    let (good, bad) = (written("good", known), written("bad", unknown));
    let mut node = Node::start(&data, &key, &["--config", &settings]).await;
    eventually("the node is healthy", || {
        let healthy = node.run(&["health"]).status.success();
        async move { healthy.then_some(()) }
    })
    .await;

    let opt_out = ["opt-out", "--email", ADDRESS, "--purpose", "sale"];
    for (file, code) in [(&good, 0), (&bad, 77)] {
        expect(&node.run(&[&opt_out[..], &["--token-file", file]].concat()), code);
    }
    for token in [known, unknown] {
        let header = format!("Authorization: Bearer {token}\r\n");
        let response = send_raw(&node, "GET", "/v1/none", &header, b"").await.text();
        assert!(!response.contains(token), "{response}");
    }
    assert!(node.terminate().await.success());
    assert!(node.log().contains("TRACE"));
    // Unauthenticated requests also produce a span.
    let spans = collector.spans();
    let mut spans = spans.iter();
    assert!(spans.any(|span| span.attribute("refrain.reason") == "UNAUTHENTICATED"));
    collector.assert_excludes(&[known, unknown, &hash].map(|secret| secret.as_bytes().to_vec()));
    let mut paths = files_under(&data);
    paths.push(data.with_extension("log"));
    for path in paths {
        let bytes = std::fs::read(&path).unwrap();
        for needle in [known, unknown, &hash] {
            let needle = needle.as_bytes();
            let contains = bytes.windows(needle.len()).any(|window| window == needle);
            assert!(!contains, "{} leaks an access token or its hash", path.display());
        }
    }
}

/// Environment variable that makes the re-executed test process panic.
const CHILD: &str = "REFRAIN_TEST_PANICS";

#[test]
fn panic_logs_location_without_personal_data() {
    use refrain::node::config::{LogFormat, LogSettings};

    if let Some(traced) = std::env::var_os(CHILD) {
        let settings = LogSettings { filter: "trace".to_owned(), format: LogFormat::Json };
        let log = refrain::node::server::install_logging(&settings, traced == "traced").unwrap();
        let panics = std::thread::spawn(|| panic!("cannot reach {ADDRESS} or {NUMBER}"));
        assert!(panics.join().is_err());
        drop(log);
        return;
    }
    let this = "privacy::panic_logs_location_without_personal_data";
    for mode in ["logged", "traced"] {
        let output = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["--exact", this, "--nocapture"])
            .env(CHILD, mode)
            .output()
            .unwrap();
        let printed = [output.stdout, output.stderr].concat();
        let printed = String::from_utf8_lossy(&printed);
        assert!(output.status.success(), "{printed}");
        assert_contains(&printed, &["the process panicked", "privacy.rs"]);
        for needle in sensitive_values() {
            let needle = String::from_utf8_lossy(&needle).into_owned();
            assert!(!printed.contains(&needle), "the panic output leaks {needle}: {printed}");
        }
    }
}

#[tokio::test]
async fn json_logs_include_event_and_decision_ids() {
    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let extra = ["--log", "info,refrain=debug", "--log-format", "json"];
    let mut node = Node::start(&dir.path().join("node"), &key, &extra).await;
    node.until_ready().await;
    let run = |args: &str, code| {
        let args: Vec<&str> = args.split(' ').chain(["--output", "json"]).collect();
        let output = node.run(&args);
        expect(&output, code);
        serde_json::from_slice::<Value>(&output.stdout).unwrap()
    };
    let out = run("opt-out --email ada@example.com --purpose sale", 0);
    let check = run("check --email ada@example.com --purpose sale", 3);
    assert!(node.terminate().await.success());
    let log = node.log();
    let lines: Vec<Value> = log
        .lines()
        .map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}")))
        .collect();
    let field = |name: &str, value: &Value| {
        let found = lines.iter().any(|line| line["fields"][name] == *value);
        assert!(found, "no log line has {name} = {value}:\n{log}");
    };
    field("event_id", &out["event_id"]);
    field("decision_id", &check["decision_id"]);
}
