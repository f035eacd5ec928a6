//! Connectors and bulk commands reject a cluster below feature level 19.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpStream,
    process::{Child, Output, Stdio},
};

use tempfile::TempDir;
use test_support::assert_contains;
use tonic::{Code, Status};

use super::{refrain_command, status, stderr, stdout};
use crate::fake::{Fake, Fault, error_status, permission_denied};

const IMPORT: &str = "import input --purpose sale --report report.csv";

fn outdated_node() -> Fake {
    let node = Fake::start();
    node.model().outdated_level = Some(12);
    node
}

/// The error for a principal without the `check` permission.
fn tokens_denied() -> Status {
    error_status(Code::PermissionDenied, "PERMISSION_DENIED", "not_applied")
}

fn directory_with_input(text: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("input"), text).unwrap();
    dir
}

fn list() -> TempDir {
    directory_with_input("email,account,time\nada@example.com,4711,2025-01-01\n")
}

fn run_in(dir: &TempDir, node: &Fake, line: &str) -> Output {
    refrain_command(node).current_dir(dir).args(line.split_whitespace()).output().unwrap()
}

#[track_caller]
fn assert_rejected(output: &Output) {
    assert_eq!((status(output), &*stdout(output)), (77, ""), "{}", stderr(output));
    assert_contains(&stderr(output), &["below feature level 19", "upgrade the nodes first"]);
}

#[test]
fn commands_reject_outdated_cluster_before_any_output() {
    let (node, dir) = (outdated_node(), list());
    for line in [
        IMPORT,
        "scrub input --purpose sale",
        "identifiers link --file input --column account=account",
        "migrate compare input --purpose sale --report report.csv",
        "migrate consents input --purpose sale --time-column time --evidence-column account",
        "audit log input --purpose sale --time-column time",
        "watch --snapshot --no-follow",
        "namespace configure default --devices-inherit true",
    ] {
        assert_rejected(&run_in(&dir, &node, line));
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1, "{line}");
        assert_eq!(node.calls(), 0, "{line}");
    }
}

#[test]
fn import_verifies_the_level_without_the_check_permission() {
    let (node, dir) = (outdated_node(), list());
    node.model().tokens_error = Some(tokens_denied());
    assert_rejected(&run_in(&dir, &node, IMPORT));
    assert_eq!(node.model().events, []);

    node.model().outdated_level = None;
    let output = run_in(&dir, &node, IMPORT);
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert_eq!(node.model().events.len(), 1);
}

#[test]
fn links_need_neither_the_check_nor_the_import_permission() {
    let (node, dir) = (Fake::start(), list());
    node.model().tokens_error = Some(tokens_denied());
    node.fail([permission_denied()]);
    let output = run_in(&dir, &node, "identifiers link --file input --column account=account");
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert_eq!(node.model().events.len(), 1);
}

/// A sidecar answers checks as its own principal, and forwards other calls without credentials.
#[test]
fn scrub_through_sidecar_needs_no_access_token() {
    let (node, dir) = (Fake::start(), list());
    let error = error_status(Code::Unauthenticated, "UNAUTHENTICATED", "not_applied");
    node.model().tokens_error = Some(error.clone());
    node.fail([Fault::Reject(error)]);
    let output = run_in(&dir, &node, "scrub input --purpose sale --allowed -");
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert_contains(&stdout(&output), &["ada@example.com"]);
}

#[test]
fn doctor_fails_for_outdated_cluster() {
    let output = run_in(&list(), &outdated_node(), "doctor");
    assert_eq!(status(&output), 2, "{}", stderr(&output));
    assert_contains(&stdout(&output), &["feature level 12", "Upgrade from below level 19"]);
}

#[test]
fn provider_connector_rejects_outdated_cluster() {
    let dir = directory_with_input(
        "[webhook.mailer]\npurpose = 'sale'\naudience = { file = 'list.csv' }\n\
         url = 'http://127.0.0.1:0/'\nurl_secret_file = 'key'\n",
    );
    fs::write(dir.path().join("list.csv"), "email\nada@example.com\n").unwrap();
    fs::write(dir.path().join("key"), "c2VjcmV0").unwrap();
    assert_rejected(&run_in(&dir, &outdated_node(), "sync --config input --dry-run"));
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
fn postfix_connector_defers_mail_until_the_cluster_is_upgraded() {
    let node = outdated_node();
    let dir = directory_with_input("[postfix.mail]\nlisten = '127.0.0.1:0'\npurpose = 'sale'\n");
    let mut command = refrain_command(&node);
    command.current_dir(&dir).args(["sync", "--config", "input"]).stderr(Stdio::piped());
    let mut connector = Running(command.spawn().unwrap());
    let mut lines = BufReader::new(connector.0.stderr.take().unwrap()).lines();
    let mut log = String::new();
    while !log.contains("listening on ") {
        log += &lines.next().expect(&log).unwrap();
    }
    assert_contains(&log, &["below feature level 19"]);
    let socket = TcpStream::connect(log.rsplit(' ').next().unwrap()).unwrap();
    let mut responses = BufReader::new(&socket).lines().map(Result::unwrap).step_by(2);
    let mut action = || {
        let request = "request=smtpd_access_policy\nprotocol_state=RCPT\n\
            sender=news@example.com\nrecipient=ada@example.com\n\n";
        (&socket).write_all(request.as_bytes()).unwrap();
        responses.next().unwrap()
    };
    assert_contains(&action(), &["action=DEFER_IF_PERMIT"]);
    node.model().outdated_level = None;
    assert_eq!(action(), "action=DUNNO");
}
