//! CLI failures: exit codes, hints and JSON error output.

use std::time::{Duration, Instant};

use test_support::assert_contains;
use tonic::Code;

use super::{ADA, json, refrain_command, run, status, stderr, stdout};
use crate::fake::{Fake, Fault, error_status, error_status_with};

#[test]
fn errors_map_to_exit_codes_and_json() {
    let node = Fake::start();
    let cases = [
        (Code::InvalidArgument, "IDENTIFIER_INVALID", "not_applied", 65),
        (Code::NotFound, "NAMESPACE_UNKNOWN", "not_applied", 65),
        (Code::FailedPrecondition, "PURPOSE_ESSENTIAL", "not_applied", 77),
        (Code::PermissionDenied, "PERMISSION_DENIED", "not_applied", 77),
        (Code::AlreadyExists, "REQUEST_ID_REUSED", "not_applied", 77),
        (Code::Internal, "STORAGE_FAILED", "unknown", 1),
    ];
    for (code, reason, outcome, expected) in cases {
        node.fail([Fault::Reject(error_status(code, reason, outcome))]);
        let output = run(&node, &format!("opt-out {ADA} --output json"));
        assert_eq!(status(&output), expected, "{code:?}");
        let error = &json(&output.stderr)["error"];
        assert_eq!(error["reason"], reason);
        assert_eq!(error["outcome"], outcome);
        assert_eq!(error["status"], expected);
    }
    // A transient error that persists until the timeout.
    node.fail(
        (0..1_000)
            .map(|_| Fault::Reject(error_status(Code::Unavailable, "NO_QUORUM", "not_applied"))),
    );
    assert_eq!(status(&run(&node, &format!("opt-out {ADA} --timeout 200ms"))), 69);
    let denied = run(&node, &format!("check {ADA} --timeout 200ms --output json"));
    assert_eq!(status(&denied), 69);
    assert_eq!(json(&denied.stderr)["decision"], "DENY");
}

#[test]
fn failed_check_prints_deny_to_stdout_and_stderr() {
    let node = Fake::start();
    node.kill();
    for line in [
        format!("check {ADA}"),
        "stamp verify x --purpose sale".to_owned(),
        "check --purpose sale".to_owned(),
        "check --purpose sale --email".to_owned(),
        format!("check {ADA} --context nowhere"),
    ] {
        let output = run(&node, &format!("{line} --output json"));
        assert_ne!(status(&output), 0, "{line}");
        for printed in [&output.stdout, &output.stderr] {
            assert_eq!(json(printed)["decision"], "DENY", "{line}");
        }
    }
    let changed = run(&node, &format!("opt-out {ADA} --output json"));
    assert!(changed.stdout.is_empty(), "{}", stdout(&changed));
}

#[test]
fn timed_out_read_has_known_outcome() {
    let node = Fake::start();
    let metadata = [("outcome", "not_applied"), ("what_to_do", "wait for a minute")];
    let late = || Fault::Reject(error_status_with(Code::DeadlineExceeded, "DEADLINE", &metadata));
    for line in [format!("check {ADA}"), "preferences --email a@b.c".to_owned(), "watch".to_owned()]
    {
        node.fail((0..1_000).map(|_| late()));
        let output = run(&node, &format!("{line} --timeout 200ms"));
        assert_eq!(status(&output), 69, "{line}: {}", stderr(&output));
        assert!(!stderr(&output).contains("the outcome is unknown"), "{}", stderr(&output));
        assert_contains(&stderr(&output), &["\n  wait for a minute"]);
    }
}

#[test]
fn unknown_outcome_prints_request_id_for_retry() {
    let node = Fake::start();
    let lost =
        || Fault::ApplyThenFail(error_status(Code::DeadlineExceeded, "OUTCOME_UNKNOWN", "unknown"));
    node.fail((0..1_000).map(|_| lost()));
    let output = run(&node, &format!("opt-out {ADA} --timeout 200ms"));
    assert_eq!(status(&output), 75);
    let id = node.model().request_ids[0].clone();
    assert!(stderr(&output).contains(&format!("--request-id {id}")), "{}", stderr(&output));
}

#[test]
fn unreachable_server_error_names_endpoint_and_suggests_serve() {
    let node = Fake::start();
    node.kill();
    let output = run(&node, &format!("check {ADA}"));
    assert_eq!(status(&output), 69);
    let text = stderr(&output);
    assert!(text.contains(&node.uri()) && text.contains("refrain serve"), "{text}");
    assert!(text.contains("DENY"), "{text}");
    for (line, expected) in [("health", 1), ("watch", 69), ("cluster status", 69)] {
        let started = Instant::now();
        let output = run(&node, line);
        // The command must fail well before the 5-second default timeout.
        assert!(started.elapsed() < Duration::from_secs(3), "{line}");
        assert_eq!(status(&output), expected, "{line}");
        let text = stderr(&output);
        assert!(text.contains(&node.uri()) && text.contains("refrain serve"), "{line}: {text}");
    }
}

#[test]
fn unresponsive_server_error_names_endpoint() {
    let node = Fake::start();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    for line in ["health", "watch", "cluster status"] {
        let output = run(&node, &format!("{line} --timeout 300ms --endpoint {address}"));
        let text = stderr(&output);
        assert!(text.contains(&address) && text.contains("--timeout"), "{line}: {text}");
    }
}

#[test]
fn non_grpc_listener_error_suggests_wrong_port() {
    let node = Fake::start();
    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = other.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        while let Ok((mut connection, _)) = other.accept() {
            let _ = std::io::Write::write_all(&mut connection, b"220 mail.example.org ESMTP\r\n");
        }
    });
    let output = run(&node, &format!("check {ADA} --timeout 500ms --endpoint {address}"));
    let text = stderr(&output);
    assert!(text.contains("something other than a node") && text.contains(&address), "{text}");
}

#[test]
fn invalid_arguments_exit_64_and_help_exits_0() {
    let node = Fake::start();
    for line in [
        "",
        "nonsense",
        "check --purpose marketing.email",
        "check --email ada@example.com",
        "check --purpose sale --id nocolon",
        "check --purpose sale --sha256 email:12",
        "opt-out --email ada@example.com",
        "watch --from x",
        "watch --from 3 --snapshot",
        "watch --no-follow",
        "--timeout 3h namespace list",
        "--endpoint ftp://127.0.0.1:1 namespace list",
        "cluster add",
        "schema floor",
        "schema floor x",
        "schema floor 1 --dry-run --propose",
        "changes approve",
        "override approve",
        "override propose --purpose sale --service mailer --reason x",
        "override propose --purpose sale --service mailer --reason x --for 1h --until \
         2030-01-31T12:00:00Z",
        "override propose --purpose sale --service mailer --reason x --for 2y",
        "override propose --purpose sale --service mailer --reason x --for 1h --id a:1 --id a:2",
        "override propose --purpose sale --reason x --for 1h",
        "namespace configure acme",
    ] {
        let output = run(&node, line);
        assert_eq!(status(&output), 64, "`{line}`: {}", stderr(&output));
        assert!(!output.stderr.is_empty() && output.stdout.is_empty());
    }
    for (line, parts) in [
        ("opt-out --email ada@example.com", ["--purpose", "--all"]),
        ("opt-in --email ada@example.com --all", ["--evidence ", "--evidence-file"]),
        ("--endpoint 127.0.0.1:99999 health", ["99999", "between 1 and 65535"]),
    ] {
        let text = stderr(&run(&node, line));
        assert!(parts.iter().all(|part| text.contains(part)), "{line}: {text}");
    }
    let output = refrain_command(&node)
        .args(["--endpoint", "", "namespace", "list"])
        .env_remove("REFRAIN_ENDPOINT")
        .output()
        .unwrap();
    assert_eq!(status(&output), 64, "{}", stderr(&output));
    let output = run(&node, "check --output json");
    assert_eq!(json(&output.stderr)["error"]["status"], 64);
    for line in [
        "--help",
        "check --help",
        "import --help",
        "cluster --help",
        "override propose --help",
        "schema floor --help",
        "--version",
    ] {
        assert_eq!(status(&run(&node, line)), 0, "{line}");
    }
    assert!(stdout(&run(&node, "--help")).contains("Exit status:"));
    assert!(stdout(&run(&node, "import --help")).contains(".refrain-import"));
    assert_eq!(node.calls(), 0);
}

#[test]
fn erase_refuses_a_node_that_ignores_the_whole_person() {
    let output = run(&Fake::start(), "erase --email ada@example.com --yes");
    assert_contains(&stderr(&output), &["nothing was erased: the node is too old"]);
}
