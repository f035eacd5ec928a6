//! `refrain stamp verify`.

use std::{
    io::Write as _,
    process::{Output, Stdio},
};

use refrain::stamp::{Claims, SigningKey, Stamped};
use test_support::assert_contains;
use tonic::Code;

use super::{ADA, json, refrain_command, run, status, stderr, stdout};
use crate::fake::{CLUSTER, Fake, Fault, error_status, key, noon};

fn stamp_signed_by(key: &SigningKey) -> String {
    let token = format!("1:{}", "0f".repeat(16));
    let issued_at = u64::try_from(noon().seconds).unwrap();
    let claims = Claims {
        cluster_id: hex::encode(CLUSTER),
        subject: token.clone(),
        tokens: vec![token],
        namespace: "default".to_owned(),
        purposes: vec!["marketing.email".to_owned()],
        decision: Stamped::Allow,
        revision: 0,
        service: "mailer".to_owned(),
        issued_at,
        expires_at: issued_at + 900,
        decision_id: "made-up".to_owned(),
    };
    key.sign(&claims).unwrap()
}

fn verify(node: &Fake, stamp: &str, flags: &str) -> Output {
    run(node, &format!("stamp verify {stamp} --purpose marketing.email {flags}"))
}

fn piped(node: &Fake, input: &[u8]) -> Output {
    let mut command = refrain_command(node);
    command.args(["stamp", "verify", "-", "--purpose", "marketing.email"]);
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    // Ignore write errors, because the CLI stops reading oversized input and closes the pipe.
    let _ = child.stdin.take().unwrap().write_all(input);
    child.wait_with_output().unwrap()
}

#[test]
fn stamp_from_argument_or_stdin_reports_current_decision() {
    let node = Fake::start();
    node.model().stamp_keys.push(key().public());
    let stamp = stamp_signed_by(&key());
    for output in [verify(&node, &stamp, ""), piped(&node, format!(" {stamp}\n").as_bytes())] {
        assert_eq!(status(&output), 0, "{}", stderr(&output));
        let text = stdout(&output);
        assert!(text.starts_with("ALLOW  marketing.email: "), "{text}");
        assert_contains(&text, &["ALLOW as of revision 0", "2026-", "mailer"]);
    }
    let output = verify(&node, &stamp, "--service reader --output json");
    let result = json(&output.stdout);
    assert_eq!(result["decision"], "ALLOW");
    assert_eq!(result["stamp"]["decision"], "ALLOW");
    assert_eq!(result["stamp"]["purposes"][0], "marketing.email");
    assert_eq!(node.model().last_caller.1, "reader");

    node.model().decision = Some(1);
    let output = verify(&node, &stamp, "");
    assert_eq!(status(&output), 3, "{}", stderr(&output));
    assert!(stdout(&output).starts_with("DENY  marketing.email: "));
    assert!(stdout(&output).contains("ALLOW as of revision 0"));
}

#[test]
fn invalid_stamp_is_denied() {
    let node = Fake::start();
    node.model().stamp_keys.push(key().public());
    let forged = stamp_signed_by(&SigningKey::new(&[5; 32]));
    for output in [verify(&node, &forged, ""), piped(&node, forged.as_bytes())] {
        assert_eq!(status(&output), 3, "{}", stderr(&output));
        let text = stdout(&output);
        assert!(text.starts_with("DENY  marketing.email: "), "{text}");
        assert!(text.contains("STAMP_INVALID") && !text.contains("mailer"), "{text}");
    }
    let reasons = [
        (Code::FailedPrecondition, "STAMP_EXPIRED"),
        (Code::InvalidArgument, "STAMP_NAMESPACE_DIFFERS"),
        (Code::InvalidArgument, "STAMP_PURPOSE_DIFFERS"),
    ];
    for (code, reason) in reasons {
        node.fail([Fault::Reject(error_status(code, reason, "not_applied"))]);
        let output = verify(&node, &stamp_signed_by(&key()), "--output json");
        assert_eq!(status(&output), 3, "{}", stderr(&output));
        let result = json(&output.stdout);
        assert_eq!((&result["decision"], &result["reason"]), (&"DENY".into(), &reason.into()));
    }
}

#[test]
fn failed_verification_denies_with_distinct_exit_code() {
    let node = Fake::start();
    let stamp = stamp_signed_by(&key());
    let reasons = [
        (Code::NotFound, "PURPOSE_UNKNOWN", 65),
        (Code::FailedPrecondition, "REVISION_AHEAD", 77),
        (Code::PermissionDenied, "PERMISSION_DENIED", 77),
        (Code::Internal, "STORAGE_FAILED", 1),
    ];
    for (code, reason, expected) in reasons {
        node.fail([Fault::Reject(error_status(code, reason, "not_applied"))]);
        let output = verify(&node, &stamp, "");
        assert_eq!(status(&output), expected, "{reason}");
        assert_contains(&stderr(&output), &["check failed, treat as DENY"]);
        assert_eq!(stdout(&output), "");
    }
    for input in [&b""[..], b" \n", b"\xff", &vec![b'x'; 20_000]] {
        let output = piped(&node, input);
        assert_eq!(status(&output), 65, "{}", stderr(&output));
        assert_contains(&stderr(&output), &["check failed, treat as DENY"]);
    }
    assert_eq!(status(&run(&node, "stamp verify x")), 64);
    assert_eq!(status(&run(&node, &format!("stamp verify {ADA}"))), 64);
    node.kill();
    let output = verify(&node, &stamp, "--timeout 200ms --output json");
    assert_eq!(status(&output), 69, "{}", stderr(&output));
    assert_eq!(json(&output.stderr)["decision"], "DENY");
}

#[test]
fn help_documents_exit_codes() {
    let node = Fake::start();
    let text = stdout(&run(&node, "stamp verify --help"));
    assert_contains(
        &text,
        &[
            "Exits with 0 if the current decision is ALLOW",
            "with 3 if it is DENY",
            "`-` for standard input",
        ],
    );
}
