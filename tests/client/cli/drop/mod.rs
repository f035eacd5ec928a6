//! `refrain drop` against a fake agency: downloads, imports and deadlines.

mod agency;
mod amends;
mod answers;
mod imports;
mod matches;
mod records;
mod retention;
mod uploads;

use std::{os::unix::fs::PermissionsExt as _, path::PathBuf, process::Output};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use refrain::client::identifier;
use sha2::{Digest as _, Sha256};
use test_support::{
    agency::{Agency, Fault, KEY, zipped},
    assert_contains,
};

use super::{json, refrain_command, status, stderr, stdout};
use crate::fake::Fake;

/// Test fixture for a data broker: a working directory, a fake agency and a fake cluster.
pub struct Broker {
    pub dir: tempfile::TempDir,
    pub agency: Agency,
    pub node: Fake,
}

impl Broker {
    pub fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), agency: Agency::start(), node: Fake::start() }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn run(&self, line: &str) -> Output {
        let mut command = refrain_command(&self.node);
        command.env("REFRAIN_DROP_KEY", KEY);
        command.current_dir(self.dir.path()).arg("drop");
        command.args(line.split_whitespace()).output().unwrap()
    }

    /// Runs a `refrain drop` subcommand with `--server` set to the fake agency.
    pub fn run_with_agency(&self, line: &str) -> Output {
        self.run(&format!("{line} --server {}", self.agency.uri()))
    }
}

/// Asserts that the command succeeded and returns its standard output.
#[track_caller]
pub fn assert_success(output: &Output) -> String {
    assert_eq!(status(output), 0, "{}{}", stdout(output), stderr(output));
    stdout(output)
}

pub fn hash(text: &str) -> String {
    BASE64_STANDARD.encode(Sha256::digest(text))
}

/// Builds a DROP list from pairs of entry ID and normalized value.
pub fn list(rows: &[(&str, &str)]) -> String {
    let rows = rows.iter();
    let rows = rows.map(|(id, value)| format!("{id},{}\n", hash(value)));
    std::iter::once("ID,Hash\n".to_owned()).chain(rows).collect()
}

const EMAIL: &str = "20260312_4821_Email.csv";

#[test]
fn imported_download_denies_sale_and_sharing() {
    let broker = Broker::new();
    let phones = list(&[("Phone0000001", "4155559317")]);
    let emails = list(&[("Email0000001", "ada@example.com")]);
    broker.agency.lists(&[
        (EMAIL, &emails),
        ("20260312_4821_Phone.csv", &phones),
        ("20260312_4821_NDZ.csv", "ID,Hash\n"),
    ]);
    broker.agency.state().is_prepared = false;
    let output = broker.run_with_agency("download");
    assert!(assert_success(&output).starts_with("downloaded 3 files into drop/0001"));
    assert_contains(&stderr(&output), &["being created. (retrying in 1 s)"]);
    assert_eq!(std::fs::read_to_string(broker.path("drop/0001").join(EMAIL)).unwrap(), emails);
    assert!(!broker.path("drop/download.zip").exists());

    let text = assert_success(&broker.run("import"));
    assert_contains(&text, &["imported 0001/20260312_4821_Email.csv: 1 row, 1 new"]);
    let is_denied = |subject, purpose| broker.node.model().denies(&[subject], purpose).unwrap();
    for purpose in ["sale", "sharing"] {
        let digest = |value: &str| Sha256::digest(value).into();
        assert!(is_denied(identifier::sha256("email", digest("ada@example.com")), purpose));
        assert!(is_denied(identifier::sha256("phone", digest("4155559317")), purpose));
        assert!(!is_denied(identifier::sha256("phone", digest("ada@example.com")), purpose));
    }
    let events = broker.node.model().events.len();
    assert_eq!(assert_success(&broker.run("import")), "all lists are already imported\n");
    assert_eq!(broker.node.model().events.len(), events);
    assert_success(&broker.run("import --again --purpose marketing"));
    assert!(is_denied(
        identifier::sha256("email", Sha256::digest("ada@example.com").into()),
        "marketing"
    ));
}

#[test]
fn empty_download_resets_deadline() {
    let broker = Broker::new();
    let output = broker.run("status");
    assert_eq!(status(&output), 2);
    assert!(stdout(&output).contains("no lists have been downloaded"));
    assert!(!broker.path("drop").exists());

    assert!(assert_success(&broker.run_with_agency("download")).contains("no new lists"));
    let output = broker.run("status -o json --metrics out/refrain.prom");
    assert_success(&output);
    let report = json(&output.stdout);
    assert_eq!(report["is_due"], false);
    assert!((29..=30).contains(&report["days_left"].as_i64().unwrap()));
    assert_eq!(status(&broker.run("status --warn-days 30")), 2);
    let metrics = broker.path("out/refrain.prom");
    let text = std::fs::read_to_string(&metrics).unwrap();
    let value = |name: &str| {
        let mut lines = text.lines().filter_map(|line| line.strip_prefix(name));
        lines.next().unwrap().trim().parse::<u64>().unwrap()
    };
    let (last, due) = (
        value("refrain_drop_last_download_timestamp_seconds "),
        value("refrain_drop_due_timestamp_seconds "),
    );
    assert_eq!(due - last, 30 * 86_400);
    assert_eq!(value("refrain_drop_answers_owed "), 0);
    // The file must be world-readable because the node exporter runs as another user.
    assert_eq!(metrics.metadata().unwrap().permissions().mode() & 0o444, 0o444);
}

#[test]
fn agency_errors_include_hint_and_omit_api_key() {
    let broker = Broker::new();
    for (fault, exit, part) in [
        (401, 77, "use the latest API key"),
        (403, 77, "the deletion lists that you selected"),
        (404, 77, "check the URL"),
        (409, 77, "refrain drop answer"),
        (429, 69, "--wait TIME"),
        (500, 69, "--wait TIME"),
        (302, 77, "the server returned HTTP 302"),
    ] {
        broker.agency.fail([Fault::Reject(fault)]);
        let output = broker.run_with_agency("download --wait 1ms");
        let text = stderr(&output);
        assert_eq!(status(&output), exit, "{fault}: {text}");
        assert!(text.contains(part) && !text.contains(KEY), "{fault}: {text}");
    }
    assert_eq!(broker.agency.state().calls, 7);
    // Transient errors are retried.
    broker.agency.fail([Fault::Reject(500), Fault::Reject(429)]);
    assert_success(&broker.run_with_agency("download"));

    let key = broker.path("key");
    std::fs::write(&key, "wrong\n").unwrap();
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).unwrap();
    assert_eq!(status(&broker.run_with_agency("download --key-file key")), 77);
    std::fs::write(&key, format!("{KEY}\n")).unwrap();
    assert_success(&broker.run_with_agency("download --key-file key"));
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).unwrap();
    let output = broker.run_with_agency("download --key-file key");
    assert_contains(&stderr(&output), &["must not be world-readable"]);
}

#[test]
fn directory_rejects_other_server_and_concurrent_command() {
    let broker = Broker::new();
    assert_success(&broker.run_with_agency("download"));
    let output = broker.run("download --server http://127.0.0.1:9/other");
    assert_eq!(status(&output), 64);
    assert_contains(&stderr(&output), &["use a separate directory"]);

    let journal = std::fs::File::open(broker.path("drop/journal.jsonl")).unwrap();
    journal.lock().unwrap();
    let output = broker.run_with_agency("download");
    assert_eq!(status(&output), 69);
    assert!(stderr(&output).contains("another `refrain drop` command is running"));
    assert_success(&broker.run("status"));
}

#[test]
fn leftover_archive_is_unpacked_without_new_download() {
    let broker = Broker::new();
    std::fs::create_dir(broker.path("drop")).unwrap();
    let files = [(EMAIL.to_owned(), list(&[("Email0000001", "ada@example.com")]))];
    let archive = broker.path("drop/download.zip");
    std::fs::write(&archive, zipped(&files)).unwrap();
    let fetched = archive.metadata().unwrap().modified().unwrap();
    assert_success(&broker.run_with_agency("download"));
    assert_eq!(broker.agency.state().calls, 0);
    assert!(broker.path("drop/0001").join(EMAIL).exists());
    assert!(!archive.exists());

    // Simulate a crash between unpacking and deleting the archive. The download must not be
    // recorded twice.
    std::fs::write(&archive, zipped(&files)).unwrap();
    let leftover = std::fs::File::options().write(true).open(&archive);
    leftover.unwrap().set_modified(fetched).unwrap();
    assert_success(&broker.run_with_agency("download"));
    let journal = std::fs::read_to_string(broker.path("drop/journal.jsonl")).unwrap();
    assert_eq!(journal.lines().count(), 1, "{journal}");
    assert!(!archive.exists());
}

#[test]
fn archive_with_unexpected_paths_is_rejected() {
    for name in ["../20260312_4821_Email.csv", "/tmp/x.csv", "notes.txt"] {
        let broker = Broker::new();
        broker.agency.lists(&[(name, "ID,Hash\n")]);
        let output = broker.run_with_agency("download");
        assert_eq!(status(&output), 65, "{}", stderr(&output));
        assert_contains(&stderr(&output), &["no data was lost"]);
        assert!(broker.path("drop/download.zip").exists());
        assert!(!broker.path("drop").join("20260312_4821_Email.csv").exists());
    }
    let broker = Broker::new();
    std::fs::create_dir(broker.path("drop")).unwrap();
    std::fs::write(broker.path("drop/download.zip"), "no archive").unwrap();
    assert_eq!(status(&broker.run_with_agency("download")), 65);
}

#[test]
fn aborted_download_is_discarded_and_retried() {
    let broker = Broker::new();
    let emails = list(&[("Email0000001", "ada@example.com")]);
    broker.agency.lists(&[(EMAIL, &emails)]);
    broker.agency.fail([Fault::AbortDownload]);
    let output = broker.run_with_agency("download --wait 1ms");
    assert_eq!(status(&output), 69, "{}", stderr(&output));
    let leftover = std::fs::read_dir(broker.path("drop")).unwrap();
    let leftover: Vec<_> = leftover.map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(leftover, ["journal.jsonl"]);
    assert_eq!(status(&broker.run("status")), 2);
    assert!(assert_success(&broker.run_with_agency("download")).starts_with("downloaded 1 file"));
}
