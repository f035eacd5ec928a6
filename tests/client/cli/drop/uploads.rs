//! `refrain drop upload` reports success only for accepted answers and gives each file a unique
//! name.

use std::fs;

use test_support::agency::Fault;
use tokio::net::TcpSocket;

use super::{Broker, assert_success, list};
use crate::cli::{status, stderr, stdout};

const EMAIL: &str = "20260312_4821_Email.csv";

const ANSWER: &str = "answer --records customers.csv";

/// Returns a data broker fixture that has written the answer file for a DROP list but has not
/// uploaded that file.
fn answered() -> Broker {
    let broker = Broker::new();
    let emails = list(&[("Email0000001", "ada@example.com")]);
    broker.agency.lists(&[(EMAIL, &emails)]);
    assert_success(&broker.run_with_agency("download"));
    fs::write(broker.path("customers.csv"), "email\nzoe@example.com\n").unwrap();
    assert_success(&broker.run(ANSWER));
    broker
}

#[test]
fn connection_failure_counts_as_not_uploaded() {
    let broker = Broker::new();
    let emails = list(&[("Email0000001", "ada@example.com")]);
    fs::write(broker.path(EMAIL), emails).unwrap();
    assert_success(&broker.run(&format!("import {EMAIL}")));
    fs::write(broker.path("customers.csv"), "email\nzoe@example.com\n").unwrap();
    assert_success(&broker.run(ANSWER));
    // Bind the port without listening, so that connections fail.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap();
    let output = broker.run(&format!("upload --wait 1ms --server http://{address}"));
    assert_eq!(status(&output), 69, "{}", stderr(&output));
    assert_success(&broker.run(ANSWER));
    // The first attempt never connected, so the agency cannot have received the file. A 409
    // response, which means that the agency is not expecting an upload, must therefore not be taken
    // as evidence that the first attempt succeeded.
    broker.agency.fail([Fault::Reject(409)]);
    assert_eq!(status(&broker.run_with_agency("upload")), 77);
}

#[test]
fn permanent_rejection_resolves_unknown_outcome() {
    let broker = answered();
    broker.agency.fail([Fault::Reject(500)]);
    assert_eq!(status(&broker.run_with_agency("upload --wait 1ms")), 75);
    // A 403 does not reveal whether the earlier attempt was accepted.
    broker.agency.fail([Fault::Reject(403)]);
    assert_eq!(status(&broker.run_with_agency("upload")), 75);
    assert_eq!(status(&broker.run(ANSWER)), 77);
    broker.agency.fail([Fault::Reject(413)]);
    assert_eq!(status(&broker.run_with_agency("upload")), 65);
    assert_success(&broker.run(ANSWER));
}

#[test]
fn duplicate_file_error_confirms_earlier_upload() {
    let broker = answered();
    broker.agency.fail([
        Fault::ApplyThenFail(500),
        Fault::RejectWithMessage(400, "This file was already uploaded."),
    ]);
    assert!(assert_success(&broker.run_with_agency("upload")).starts_with("accepted"));
    assert!(!stdout(&broker.run("status")).contains("not answered"));
}

#[test]
fn conflict_does_not_confirm_resubmitted_answers() {
    let broker = answered();
    assert_success(&broker.run_with_agency("upload"));
    assert_success(&broker.run(&format!("{ANSWER} --again")));
    broker.agency.fail([Fault::Reject(500)]);
    assert_eq!(status(&broker.run_with_agency("upload --wait 1ms")), 75);
    // The agency is not expecting any answers.
    let output = broker.run_with_agency("upload");
    assert_eq!(status(&output), 77, "{}", stdout(&output));
    assert_eq!(broker.agency.state().uploads.len(), 1);
}

#[test]
fn answers_for_multipart_list_get_unique_file_names() {
    let broker = Broker::new();
    let parts = ["part01", "part02"].map(|part| format!("20260312_4821_Email_{part}.csv"));
    let one = list(&[("Email0000001", "ada@example.com")]);
    let two = list(&[("Email0000002", "eve@example.com")]);
    broker.agency.lists(&[(&parts[0], &one), (&parts[1], &two)]);
    assert_success(&broker.run_with_agency("download"));
    fs::write(broker.path("customers.csv"), "email\nzoe@example.com\n").unwrap();
    assert_success(&broker.run(ANSWER));
    assert_success(&broker.run_with_agency("upload"));
    assert_success(&broker.run(&format!("{ANSWER} --again")));
    broker.agency.state().expect_answer("Email0000001");
    broker.agency.state().expect_answer("Email0000002");
    assert_success(&broker.run_with_agency("upload"));
    fs::write(broker.path("customers.csv"), "email\nada@example.com\neve@example.com\n").unwrap();
    assert_success(&broker.run(&format!("{ANSWER} --amend --matched deleted")));
    assert_success(&broker.run_with_agency("amend"));
    let state = broker.agency.state();
    let uploads: Vec<_> = state.uploads.iter().skip(2).collect();
    let found: Vec<(&str, &str)> = uploads.iter().map(|upload| (&*upload.1, &*upload.2)).collect();
    assert_eq!(
        found,
        [
            ("20260312_4821_Email_r1.csv", "Id,Status\nEmail0000001,5\n"),
            ("20260312_4821_Email_r2.csv", "Id,Status\nEmail0000002,5\n"),
            ("20260312_4821_Email_a1.csv", "Id,Status\nEmail0000001,3\n"),
            ("20260312_4821_Email_a2.csv", "Id,Status\nEmail0000002,3\n"),
        ]
    );
}

#[test]
fn rejected_file_does_not_block_other_uploads() {
    let broker = Broker::new();
    let emails = list(&[("Email0000001", "ada@example.com")]);
    let phones = list(&[("Phone0000001", "4155559317")]);
    broker.agency.lists(&[(EMAIL, &emails), ("20260312_4821_Phone.csv", &phones)]);
    assert_success(&broker.run_with_agency("download"));
    fs::write(broker.path("customers.csv"), "email,phone\nzoe@example.com,\n").unwrap();
    assert_success(&broker.run(ANSWER));
    broker.agency.fail([Fault::Reject(413)]);
    let output = broker.run_with_agency("upload");
    let text = stdout(&output);
    assert_eq!(status(&output), 65, "{text}{}", stderr(&output));
    assert!(text.contains("the server returned HTTP 413"), "{text}");
    assert!(text.contains("accepted 20260312_4821_Phone.csv"), "{text}");
}
