//! `refrain drop answer`, `upload` and `amend` against a fake agency.

use test_support::{agency::Fault, assert_contains};

use super::{Broker, assert_success, hash, list};
use crate::cli::{status, stderr, stdout};

const EMAIL: &str = "20260312_4821_Email.csv";

/// Returns a broker that has downloaded and imported a list of `rows`.
fn broker_with_list(rows: &[(&str, &str)]) -> Broker {
    let broker = Broker::new();
    broker.agency.lists(&[(EMAIL, &list(rows))]);
    assert_success(&broker.run_with_agency("download"));
    assert_success(&broker.run("import"));
    broker
}

fn write_records(broker: &Broker, text: &str) {
    std::fs::write(broker.path("customers.csv"), text).unwrap();
}

fn answers(broker: &Broker, name: &str) -> String {
    let path = broker.path("drop/0001/answers").join(name);
    std::fs::read_to_string(path).unwrap_or_default()
}

const ANSWER: &str = "answer --records customers.csv";

const FOUR: &[(&str, &str)] = &[
    ("Email0000001", "ada@example.com"),
    ("Email0000002", "eve@example.com"),
    ("Email0000003", "family@example.com"),
    ("Email0000004", "nobody@example.com"),
];

#[test]
fn next_download_requires_answers_for_every_entry() {
    let broker = broker_with_list(FOUR);
    write_records(
        &broker,
        "id;E-Mail;became\n\
         1; Ada@Example.com;\n\
         2;eve@example.com;exempted\n\
         3;family@example.com;\n\
         4;Family@example.com;\n\
         5;;\n",
    );
    let flags = "--consumer-column id --status-column became";
    let output = broker.run(&format!("{ANSWER} {flags}"));
    let text = stderr(&output);
    assert_eq!(status(&output), 65, "{text}");
    assert_contains(&text, &["is on line 2", "--matched deleted"]);
    assert!(!broker.path("drop/0001/answers").exists());

    assert_success(&broker.run(&format!("{ANSWER} {flags} --matched deleted")));
    let expected = "Id,Status\nEmail0000001,3\nEmail0000002,2\nEmail0000003,4\nEmail0000004,5\n";
    assert_eq!(answers(&broker, EMAIL), expected);
    assert!(stdout(&broker.run("status")).contains("not answered: 0001/"));
    assert_eq!(status(&broker.run_with_agency("download")), 77);

    assert!(
        assert_success(&broker.run_with_agency("upload"))
            .starts_with("accepted 20260312_4821_Email.csv")
    );
    let sent = ("upload".to_owned(), EMAIL.to_owned(), expected.to_owned());
    assert_eq!(broker.agency.state().uploads, [sent]);
    assert!(!stdout(&broker.run("status")).contains("not answered"));
    assert!(
        assert_success(&broker.run(ANSWER))
            .starts_with("no deletion lists are waiting for answers")
    );
    assert!(
        assert_success(&broker.run_with_agency("upload")).starts_with("no answer files to upload")
    );
    assert!(assert_success(&broker.run_with_agency("download")).contains("no new lists"));
}

#[test]
fn upload_with_lost_response_is_not_duplicated() {
    let broker = broker_with_list(FOUR);
    write_records(&broker, "email\nzoe@example.com\n");
    assert_success(&broker.run(ANSWER));
    broker.agency.fail([Fault::ApplyThenFail(500)]);
    assert_eq!(status(&broker.run_with_agency("upload --wait 1ms")), 75);
    // The answers must not be rewritten, because may already have been uploaded.
    let output = broker.run(ANSWER);
    assert_contains(&stderr(&output), &["may already have been uploaded"]);
    assert_success(&broker.run_with_agency("upload"));
    assert_eq!(broker.agency.state().uploads.len(), 1);
    assert!(!stdout(&broker.run("status")).contains("not answered"));
}

#[test]
fn rejected_answers_remain_pending() {
    let broker = broker_with_list(FOUR);
    write_records(&broker, "email\nzoe@example.com\n");
    assert_success(&broker.run(ANSWER));
    broker.agency.fail([Fault::Reject(429)]);
    assert_eq!(status(&broker.run_with_agency("upload --wait 1ms")), 69);
    broker.agency.fail([Fault::Reject(400)]);
    let output = broker.run_with_agency("upload");
    assert_eq!(status(&output), 65);
    assert!(stdout(&output).contains("rejected 20260312_4821_Email.csv: made up"));
    // A 409 means that the agency is not expecting any answers, possibly because an earlier upload
    // succeeded. In this test, every earlier upload was rejected, so the 409 must be reported as an
    // error.
    broker.agency.fail([Fault::Reject(409)]);
    assert_eq!(status(&broker.run_with_agency("upload")), 77);
    assert!(stdout(&broker.run("status")).contains("not answered"));
    assert_success(&broker.run_with_agency("upload"));
}

#[test]
fn unusable_records_fail_instead_of_answering_not_found() {
    let broker = broker_with_list(FOUR);
    for (text, flags, part) in [
        ("name,phone\nAda,1\n", "", "needed for matching against the Email list"),
        ("email\n", "", "customers.csv has no records"),
        (
            "email\n\"ada@example.com\n",
            "",
            "line 2: the row is too long or has an unclosed quotation mark",
        ),
        ("email,name\nada@example.com\n", "", "line 2: the row has a different number of fields"),
        (
            "email\nada@example.com\n",
            "--status-column x",
            "none of the --records files has a column named `x`",
        ),
        ("email\nada@example.com\nada@example.com\n", "", "--consumer-column NAME"),
    ] {
        write_records(&broker, text);
        let output = broker.run(&format!("{ANSWER} --matched deleted {flags}"));
        assert!(![0, 1].contains(&status(&output)), "{text}");
        assert!(stderr(&output).contains(part), "{text}: {}", stderr(&output));
        assert_eq!(answers(&broker, EMAIL), "");
    }
    write_records(&broker, "name,phone\nAda,1\n");
    assert_success(&broker.run(&format!("{ANSWER} --not-held email")));
    assert!(answers(&broker, EMAIL).contains("Email0000001,5"));
    write_records(&broker, "name,Kontakt\nAda,ada@example.com\n");
    assert_success(&broker.run(&format!("{ANSWER} --column email=Kontakt --matched deleted")));
    assert!(answers(&broker, EMAIL).contains("Email0000001,3"));
}

#[test]
fn shared_name_match_requires_import_before_opt_out() {
    let broker = Broker::new();
    let ndz = "ID,Hash\nNames0000001,PQOfn1RffEKmqMmNAzDKKaoZCwxWbQZkQzPWmQo9REA=\n";
    broker.agency.lists(&[("20260312_4821_NDZ.csv", ndz)]);
    assert_success(&broker.run_with_agency("download"));
    let one = "id,First Name,Last Name,DOB,ZIP\n1,Danielle,Johnson,07/04/1985,91790-3771\n";
    write_records(&broker, one);
    let output = broker.run(&format!("{ANSWER} --matched deleted"));
    assert_contains(&stderr(&output), &["--birth-dates"]);
    let flags = "--matched deleted --birth-dates month-first --consumer-column id";
    assert_success(&broker.run(&format!("{ANSWER} {flags}")));
    assert_eq!(answers(&broker, "20260312_4821_NDZ.csv"), "Id,Status\nNames0000001,3\n");

    write_records(&broker, &format!("{one}2,DANIELLE,johnson,7/4/1985,91790\n"));
    let output = broker.run(&format!("{ANSWER} {flags}"));
    assert_contains(&stderr(&output), &["run `refrain drop import` first"]);
    assert_success(&broker.run("import"));
    assert_success(&broker.run(&format!("{ANSWER} {flags}")));
    assert_eq!(answers(&broker, "20260312_4821_NDZ.csv"), "Id,Status\nNames0000001,4\n");
}

#[test]
fn later_match_is_amended_once() {
    let broker = broker_with_list(FOUR);
    write_records(&broker, "email\nada@example.com\n");
    assert_success(&broker.run(&format!("{ANSWER} --matched deleted")));
    assert_success(&broker.run_with_agency("upload"));
    // Update the data broker's records: remove Ada, and add Eve and a second consumer. The second
    // consumer's deletion request is canceled below.
    write_records(&broker, "email\neve@example.com\nnobody@example.com\n");
    let cancelled =
        format!("ID,Hash,ListType\nEmail0000004,{},Email\n", hash("nobody@example.com"));
    std::fs::write(broker.path("20260401_4821_Removed.csv"), cancelled).unwrap();
    broker.run("import 20260401_4821_Removed.csv");
    let amend = format!("{ANSWER} --matched deleted --amend");
    let text = assert_success(&broker.run(&amend));
    assert!(text.contains("wrote 1 answer"), "{text}");
    assert!(
        assert_success(&broker.run_with_agency("amend"))
            .starts_with("accepted 20260312_4821_Email_a1.csv")
    );
    let sent = broker.agency.state().uploads.pop().unwrap();
    assert_eq!((&*sent.0, &*sent.2), ("amend", "Id,Status\nEmail0000002,3\n"));
    assert!(assert_success(&broker.run(&amend)).starts_with("no answers have changed"));
    assert!(
        assert_success(&broker.run_with_agency("amend")).starts_with("no answer files to upload")
    );
}

#[test]
fn resubmitted_answers_use_new_file_name() {
    let broker = broker_with_list(FOUR);
    write_records(&broker, "email\nada@example.com\n");
    assert_success(&broker.run(&format!("{ANSWER} --matched deleted")));
    assert_success(&broker.run_with_agency("upload"));
    assert_success(&broker.run(&format!("{ANSWER} --matched exempted --again")));
    // Make the fake agency accept a second answer for this entry.
    broker.agency.state().expect_answer("Email0000001");
    assert_success(&broker.run_with_agency("upload"));
    let sent = broker.agency.state().uploads.pop().unwrap();
    assert_eq!(sent.1, "20260312_4821_Email_r1.csv");
    assert!(sent.2.contains("Email0000001,2"));
}

#[test]
fn opted_out_status_cannot_be_set_manually() {
    let broker = broker_with_list(FOUR);
    write_records(&broker, "email,became\nada@example.com,opted-out\n");
    for flag in ["--matched opted-out", "--status-column became"] {
        let output = broker.run(&format!("{ANSWER} {flag}"));
        let text = stderr(&output);
        assert!(![0, 1].contains(&status(&output)), "{text}");
        assert!(text.contains("several consumers share"), "{text}");
        assert_eq!(answers(&broker, EMAIL), "");
    }
}
