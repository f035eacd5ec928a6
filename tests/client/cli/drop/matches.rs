//! `refrain drop answer --matches`, which lists the broker's matching records.

use std::{fs, os::unix::fs::PermissionsExt as _};

use super::{Broker, assert_success, list};
use crate::cli::{status, stderr};

const MATCHES: &str = "answer --records customers.csv --consumer-column id --matches matches.csv";

/// Returns a broker with unanswered entries for three email addresses and one phone number.
fn broker_with_records(records: &str) -> Broker {
    let broker = Broker::new();
    let emails = list(&[
        ("Email0000001", "a@x.org"),
        ("Email0000002", "b@x.org"),
        ("Email0000003", "c@x.org"),
    ]);
    let phones = list(&[("Phone0000001", "4155559317")]);
    broker
        .agency
        .lists(&[("20260312_4821_Email.csv", &emails), ("20260312_4821_Phone.csv", &phones)]);
    assert_success(&broker.run_with_agency("download"));
    fs::write(broker.path("customers.csv"), records).unwrap();
    broker
}

#[test]
fn matches_file_lists_records_without_writing_answers() {
    let broker = broker_with_records(
        "id,email,phone\n1,a@x.org,\n=2,b@x.org,\n-3,b@x.org,415-555-9317\n4,z@x.org,\n\
         5,b@x.org,\n",
    );
    let text = assert_success(&broker.run(MATCHES));
    assert!(text.starts_with("wrote 4 matching records"), "{text}");
    let path = broker.path("matches.csv");
    assert_eq!(
        fs::read_to_string(&path).unwrap(),
        "table,line,consumer,lists,do\n\
         customers.csv,2,1,Email,delete\n\
         customers.csv,3,'=2,Email,opt out\n\
         customers.csv,4,-3,Email Phone,delete\n\
         customers.csv,6,5,Email,opt out\n"
    );
    let mode = fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert!(!broker.path("drop/0001/answers").exists());
}

#[test]
fn matches_file_is_replaced_atomically_only_with_force() {
    let broker = broker_with_records("id,email,phone\n1,a@x.org,\n");
    let read = |name: &str| fs::read_to_string(broker.path(name)).unwrap();
    fs::write(broker.path("matches.csv"), "mine").unwrap();
    let output = broker.run(MATCHES);
    assert_eq!(status(&output), 64);
    assert!(stderr(&output).contains("--force"), "{}", stderr(&output));
    fs::write(broker.path("customers.csv"), "id,email,phone\n1,a,\n").unwrap();
    assert_eq!(status(&broker.run(&format!("{MATCHES} --force"))), 65);
    assert_eq!(read("matches.csv"), "mine");
    // Even `--force` does not overwrite the records file.
    let overwrite_args = MATCHES.replace("matches.csv", "./customers.csv");
    assert_eq!(status(&broker.run(&format!("{overwrite_args} --force"))), 64);
    assert_eq!(read("customers.csv"), "id,email,phone\n1,a,\n");

    fs::write(broker.path("customers.csv"), "id,email,phone\n1,z@x.org,\n").unwrap();
    assert_success(&broker.run(&format!("{MATCHES} --force")));
    assert_eq!(read("matches.csv"), "table,line,consumer,lists,do\n");
}

#[test]
fn matches_file_is_cleared_when_no_lists_are_pending() {
    let broker = broker_with_records("id,email,phone\n1,a@x.org,\n");
    assert_success(&broker.run(&MATCHES.replace("--matches matches.csv", "--matched deleted")));
    assert_success(&broker.run_with_agency("upload"));
    fs::write(broker.path("matches.csv"), "mine").unwrap();
    let text = assert_success(&broker.run(&format!("{MATCHES} --force")));
    assert!(text.contains("--again"), "{text}");
    let header = "table,line,consumer,lists,do\n";
    let path = broker.path("matches.csv");
    assert_eq!(fs::read_to_string(path).unwrap(), header);
    // With `-`, standard output contains only the CSV.
    let stdout_args = MATCHES.replace("matches.csv", "- --again");
    let text = assert_success(&broker.run(&stdout_args));
    assert_eq!(text, format!("{header}customers.csv,2,1,Email,delete\n"));
}
