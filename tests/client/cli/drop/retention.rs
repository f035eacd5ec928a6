//! Tests that `refrain drop` keeps its stored lists when the journal is lost, an archive is damaged
//! or a download is repeated.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use test_support::{
    agency::{Fault, zipped},
    assert_contains,
};

use super::{Broker, assert_success, list};
use crate::cli::{status, stderr, stdout};

const EMAIL: &str = "20260312_4821_Email.csv";

const PHONE: &str = "20260312_4821_Phone.csv";

const ADA: &[(&str, &str)] = &[("Email0000001", "ada@example.com")];

/// Returns a data broker fixture with two list files on disk, one of email addresses and one of
/// phone numbers. Neither file has been imported.
fn with_files() -> Broker {
    let broker = Broker::new();
    fs::write(broker.path(EMAIL), list(ADA)).unwrap();
    let phones = list(&[("Phone0000001", "4155559317")]);
    fs::write(broker.path(PHONE), phones).unwrap();
    broker
}

#[test]
fn batch_directory_is_never_removed() {
    // Case 1: the journal is missing or out of date, so it has no record of the batch directory.
    let broker = with_files();
    assert_success(&broker.run(&format!("import {EMAIL}")));
    let journal = broker.path("drop/journal.jsonl");
    fs::remove_file(&journal).unwrap();
    assert_success(&broker.run(&format!("import {PHONE}")));
    assert!(broker.path("drop/0001").join(EMAIL).exists());
    assert!(broker.path("drop/0002").join(PHONE).exists());
    let text = stdout(&broker.run("status"));
    assert_contains(&text, &["not recorded in journal.jsonl: 0001/20260312_4821_Email.csv"]);

    // An editor removed the journal's trailing newline.
    let text = fs::read_to_string(&journal).unwrap();
    fs::write(&journal, text.trim_end()).unwrap();
    assert_success(&broker.run(&format!("import drop/0001/{EMAIL}")));
    assert!(broker.path("drop/0002").join(PHONE).exists());
    assert!(broker.path("drop/0003").join(EMAIL).exists());
    assert_eq!(assert_success(&broker.run("import")), "all lists are already imported\n");
    assert!(!stdout(&broker.run("status")).contains("not recorded in journal.jsonl"));

    // The directory already contains unrelated files.
    fs::create_dir_all(broker.path("other/0001")).unwrap();
    fs::write(broker.path("other/0001/notes"), "x").unwrap();
    assert_success(&broker.run(&format!("--folder other import {EMAIL}")));
    assert!(broker.path("other/0001/notes").exists());
    assert!(broker.path("other/0002").join(EMAIL).exists());
}

#[test]
fn leftover_temporary_files_are_removed() {
    let broker = with_files();
    assert_success(&broker.run(&format!("import {EMAIL}")));
    fs::create_dir_all(broker.path("drop/.refrain-unfinished-1")).unwrap();
    fs::create_dir_all(broker.path("drop/0001/answers")).unwrap();
    for name in [
        "drop/.refrain-unfinished-1/half",
        "drop/.refrain-unfinished-2",
        "drop/0001/answers/.refrain-unfinished-3",
        "drop/.mine",
    ] {
        fs::write(broker.path(name), "x").unwrap();
    }
    assert_success(&broker.run("import"));
    assert!(!broker.path("drop/.refrain-unfinished-1").exists());
    assert!(!broker.path("drop/.refrain-unfinished-2").exists());
    assert!(!broker.path("drop/0001/answers/.refrain-unfinished-3").exists());
    assert!(broker.path("drop/.mine").exists());
}

#[test]
fn downloading_stored_list_again_requires_answers() {
    let broker = with_files();
    assert_success(&broker.run(&format!("import {EMAIL}")));
    fs::write(broker.path("customers.csv"), "email\nzoe@example.com\n").unwrap();
    // The list was imported manually. The agency then sends the same list twice.
    for name in [EMAIL, "20260312_4821_Email_r1.csv"] {
        broker.agency.lists(&[(EMAIL, &list(ADA))]);
        let text = assert_success(&broker.run_with_agency("download"));
        assert!(text.contains("1 file was already downloaded"), "{text}");
        assert!(!broker.path("drop/0002").exists());
        assert!(stdout(&broker.run("status")).contains("not answered: 0001/"));
        assert_success(&broker.run("answer --records customers.csv"));
        let text = assert_success(&broker.run_with_agency("upload"));
        assert!(text.contains(&format!("accepted {name}")), "{text}");
        assert!(!stdout(&broker.run("status")).contains("not answered"));
    }
    assert!(assert_success(&broker.run_with_agency("download")).contains("no new lists"));
}

#[test]
fn damaged_archive_is_quarantined_and_next_download_succeeds() {
    let broker = Broker::new();
    fs::create_dir(broker.path("drop")).unwrap();
    let mut archive = zipped(&[(EMAIL.to_owned(), list(ADA))]);
    // Corrupt the file data, which follows the 30-byte ZIP local header and the file name.
    archive[30 + EMAIL.len() + 20] ^= 0xff;
    fs::write(broker.path("drop/download.zip"), archive).unwrap();
    let output = broker.run_with_agency("download");
    let text = stderr(&output);
    assert_eq!(status(&output), 65, "{text}");
    assert!(text.contains("damaged-1.zip"), "{text}");
    assert!(broker.path("drop/damaged-1.zip").exists());
    broker.agency.lists(&[(EMAIL, &list(ADA))]);
    assert_success(&broker.run_with_agency("download"));
    assert!(broker.path("drop/0001").join(EMAIL).exists());
}

#[test]
fn truncated_archive_is_quarantined() {
    let broker = Broker::new();
    broker.agency.lists(&[(EMAIL, &list(ADA))]);
    broker.agency.fail([Fault::TruncateDownload]);
    let output = broker.run_with_agency("download");
    let text = stderr(&output);
    assert_eq!(status(&output), 65, "{text}");
    assert!(text.contains("damaged-1.zip"), "{text}");
    assert_eq!(fs::read(broker.path("drop/damaged-1.zip")).unwrap(), b"PK");
    assert_success(&broker.run_with_agency("download"));
}

#[test]
fn drop_directory_is_private_to_owner() {
    let broker = with_files();
    assert_success(&broker.run(&format!("import {EMAIL}")));
    let mode = fs::metadata(broker.path("drop")).unwrap().permissions();
    assert_eq!(mode.mode() & 0o777, 0o700);
}
