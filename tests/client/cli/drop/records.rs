//! Parsing of the broker's records in `refrain drop answer`, including invalid rows.

use std::fs;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use refrain::{client::identifier, proto::v1::identifier::Form};
use test_support::assert_contains;

use super::{Broker, assert_success, list};
use crate::cli::{status, stderr, stdout};

const EMAIL: &str = "20260312_4821_Email.csv";

const PHONE: &str = "20260312_4821_Phone.csv";

/// Returns a broker with unanswered entries for one email address and one phone number.
fn broker() -> Broker {
    let broker = Broker::new();
    let emails = list(&[("Email0000001", "a@x.org")]);
    let phones = list(&[("Phone0000001", "4155559317")]);
    broker.agency.lists(&[(EMAIL, &emails), (PHONE, &phones)]);
    assert_success(&broker.run_with_agency("download"));
    broker
}

fn answers(broker: &Broker, name: &str) -> String {
    fs::read_to_string(broker.path("drop/0001/answers").join(name)).unwrap_or_default()
}

#[test]
fn malformed_email_or_phone_cell_blocks_answers() {
    let broker = broker();
    for (email, phone) in [
        ("a@x.org;b@x.org", ""),
        ("a@x.org b@x.org", ""),
        ("Ada a@x.org", ""),
        ("Ada <a@x.org>", ""),
        ("mailto:a@x.org", ""),
        ("Ada", ""),
        ("", "4155559317.0"),
        ("", "4.155559317E9"),
        ("", "415-555-9317 ext. 12"),
        ("", "(415) 555-9317 12"),
        ("", "4155559317/4155559318"),
        ("", "+1 415 555 9317 12"),
    ] {
        let text = format!("id|E-Mail|Phone\n1|{email}|{phone}\n");
        fs::write(broker.path("customers.csv"), text).unwrap();
        let output = broker.run("answer --records customers.csv --matched deleted");
        let text = stderr(&output);
        assert_eq!(status(&output), 65, "{email}{phone}: {text}");
        assert!(text.contains("customers.csv, line 2"), "{text}");
        assert_eq!(answers(&broker, EMAIL), "");
    }
    let text = "id|E-Mail|Phone\n1| A@x.org|+1 (415) 555-9317\n2|n/a|-\n";
    fs::write(broker.path("customers.csv"), text).unwrap();
    assert_success(&broker.run("answer --records customers.csv --matched deleted"));
    assert!(answers(&broker, EMAIL).ends_with(",3\n"));
    assert!(answers(&broker, PHONE).ends_with(",3\n"));
}

#[test]
fn additional_identifier_columns_are_detected_and_reported() {
    let broker = broker();
    let text = "Email,Work Email,Phone,Phone 2,Contact\nb@x.org,a@x.org,1,415-555-9317,x\n";
    fs::write(broker.path("customers.csv"), text).unwrap();
    let output = broker.run("answer --records customers.csv --matched deleted");
    assert_success(&output);
    let text = stderr(&output);
    assert_contains(&text, &["reading Email, Work Email, Phone, Phone 2", "ignoring Contact"]);
    assert!(answers(&broker, EMAIL).ends_with(",3\n"));
    assert!(answers(&broker, PHONE).ends_with(",3\n"));
    // Columns can be excluded explicitly.
    let ignored = "--column ignore=work-email --column ignore=phone2";
    assert_success(&broker.run(&format!("answer --records customers.csv {ignored}")));
    assert!(answers(&broker, EMAIL).ends_with(",5\n"));
}

#[test]
fn duplicate_phone_in_row_counts_as_one_consumer() {
    let broker = broker();
    let text = "email,phone,mobile\n,4155559317,+1 415 555 9317\n";
    fs::write(broker.path("customers.csv"), text).unwrap();
    assert_success(&broker.run("answer --records customers.csv --matched deleted"));
    assert!(answers(&broker, PHONE).ends_with(",3\n"));
}

#[test]
fn names_resembling_null_values_still_match() {
    let broker = Broker::new();
    let subject = identifier::name_birth_zip("Na", "Null", "1985-07-04", "91790").unwrap();
    let Some(Form::Sha256(hash)) = subject.form else { panic!("expected a SHA-256 identifier") };
    let name = "20260312_4821_NDZ.csv";
    let text = format!("ID,Hash\nNames0000001,{}\n", BASE64_STANDARD.encode(hash));
    broker.agency.lists(&[(name, &text)]);
    assert_success(&broker.run_with_agency("download"));
    let text = "first name,last name,dob,zip\nNa,Null,1985-07-04,91790\nAda,Null,n/a,\n";
    fs::write(broker.path("customers.csv"), text).unwrap();
    assert_success(&broker.run("answer --records customers.csv --matched deleted"));
    assert!(answers(&broker, name).ends_with(",3\n"));
}

#[test]
fn unreadable_list_remains_pending() {
    let broker = Broker::new();
    broker.agency.lists(&[(EMAIL, "ID;Hash\n")]);
    assert_success(&broker.run_with_agency("download"));
    assert_eq!(status(&broker.run("import")), 65);
    fs::write(broker.path("customers.csv"), "email\na@x.org\n").unwrap();
    let output = broker.run("answer --records customers.csv");
    assert_eq!(status(&output), 65);
    assert!(!stdout(&output).contains("no deletion lists are waiting for answers"));
    let output = stdout(&broker.run("status"));
    assert!(output.contains("not answered: 0001/") && output.contains("not imported"));
    // Importing a valid copy of the list resolves the problem.
    let good = list(&[("Email0000001", "a@x.org")]);
    fs::write(broker.path(EMAIL), good).unwrap();
    assert_success(&broker.run(&format!("import {EMAIL}")));
    assert!(!stdout(&broker.run("status")).contains("not imported"));
    assert_success(&broker.run("answer --records customers.csv --matched deleted"));
}

#[test]
fn invalid_entry_stays_unanswered_until_list_is_replaced() {
    let broker = Broker::new();
    let good = list(&[("Email0000001", "a@x.org"), ("Email0000002", "b@x.org")]);
    let bad = good.replace("Email0000002,", "Email0000002,-");
    fs::write(broker.path(EMAIL), bad).unwrap();
    assert_eq!(status(&broker.run(&format!("import {EMAIL}"))), 65);
    fs::write(broker.path("customers.csv"), "email\nb@x.org\n").unwrap();
    let answer = "answer --records customers.csv --matched deleted";
    let output = broker.run(answer);
    let text = stderr(&output);
    assert_eq!(status(&output), 65, "{text}");
    assert_contains(&text, &["0001/20260312_4821_Email.csv, line 3"]);
    assert_eq!(answers(&broker, EMAIL), "Id,Status\nEmail0000001,5\n");

    fs::write(broker.path(EMAIL), good).unwrap();
    assert_success(&broker.run(&format!("import {EMAIL}")));
    assert_success(&broker.run(answer));
    let text = fs::read_to_string(broker.path("drop/0002/answers").join(EMAIL)).unwrap();
    assert_eq!(text, "Id,Status\nEmail0000001,5\nEmail0000002,3\n");
}

#[test]
fn invalid_birth_date_zip_or_vin_blocks_answers() {
    let broker = Broker::new();
    let ndz = "ID,Hash\nNames0000001,PQOfn1RffEKmqMmNAzDKKaoZCwxWbQZkQzPWmQo9REA=\n";
    let vin = "ID,Hash\nNames0000002,rtnDuXIe63jXYQQXW5r07GJ7lSsrib8+46QuKFwkOmk=\n";
    let names = ["20260312_4821_NDZ.csv", "20260312_4821_NameVIN.csv"];
    broker.agency.lists(&[(names[0], ndz), (names[1], vin)]);
    assert_success(&broker.run_with_agency("download"));
    let header = "first name,last name,dob,zip,vin";
    let answer = |row: &str, flags: &str| {
        fs::write(broker.path("customers.csv"), format!("{header}\n{row}\n")).unwrap();
        broker.run(&format!("answer --records customers.csv --matched deleted {flags}"))
    };
    for (row, message) in [
        ("Danielle,Johnson,07041985,91790,", "birth date"),
        ("Danielle,Johnson,19850704,CA 91790 USA 1,", "ZIP code"),
        ("Danielle,Johnson,19850704,West Covina,", "ZIP code"),
        ("Eve,Genesis,,,1hgcm82633a00435", "the VIN must be 17"),
        ("Eve,Genesis,,,1hgcm82633a004352 x", "the VIN must be 17"),
    ] {
        let output = answer(row, "");
        let text = stderr(&output);
        assert_eq!(status(&output), 65, "{row}: {text}");
        assert!(text.contains("customers.csv, line 2: ") && text.contains(message), "{text}");
    }
    // Unambiguous values are accepted.
    for (row, flags) in [
        ("Danielle,Johnson,07041985,CA 91790,", "--birth-dates month-first"),
        ("Danielle,Johnson,19850704,91790-3771,", "--birth-dates day-first"),
    ] {
        assert_success(&answer(row, flags));
        assert!(answers(&broker, names[0]).ends_with(",3\n"), "{row}");
    }
    assert_success(&answer("Eve,Genesis,,,1HGCM-82633-A004352", ""));
    assert!(answers(&broker, names[1]).ends_with(",3\n"));
}

#[test]
fn invalid_cells_are_reported_together() {
    let broker = broker();
    let rows = "x,y\n".repeat(11);
    fs::write(broker.path("customers.csv"), format!("email,phone\n{rows}")).unwrap();
    let output = broker.run("answer --records customers.csv --matched deleted");
    let text = stderr(&output);
    assert_eq!(status(&output), 65, "{text}");
    assert_contains(&text, &["22 places", "line 11: ", "and 2 more"]);
    // The errors are also included in JSON output.
    let output = broker.run("answer --records customers.csv --output json");
    assert!(stderr(&output).contains("line 11: "), "{}", stderr(&output));
}

#[test]
fn records_file_without_identifier_columns_is_rejected() {
    let broker = broker();
    fs::write(broker.path("customers.csv"), "email,phone\nb@x.org,1\n").unwrap();
    fs::write(broker.path("leads.csv"), "name,Kontakt\nAda,a@x.org\n").unwrap();
    let answer = "answer --records customers.csv --records leads.csv --matched deleted";
    for (flags, exit_code, message) in [
        ("", 65, "leads.csv does not have the identifier columns"),
        (
            "--column email=Kontackt",
            64,
            "none of the --records files has a column named `Kontackt`",
        ),
    ] {
        let output = broker.run(&format!("{answer} {flags}"));
        let text = stderr(&output);
        assert_eq!(status(&output), exit_code, "{text}");
        assert!(text.contains(message), "{text}");
        assert_eq!(answers(&broker, EMAIL), "");
    }
    assert_success(&broker.run(&format!("{answer} --column email=Kontakt")));
    assert!(answers(&broker, EMAIL).ends_with(",3\n"));
    assert_success(&broker.run(&format!("{answer} --not-held Email --not-held Phone")));
    assert!(answers(&broker, EMAIL).ends_with(",5\n"));
}

#[test]
fn zero_advertising_id_matches_only_alone() {
    let name = "20260312_4821_MAID.csv";
    for (email, expected) in [("a@x.org", "Maid00000001,5"), ("", "Maid00000001,3")] {
        let (broker, zeros) = (Broker::new(), "0".repeat(32));
        broker.agency.lists(&[(name, &list(&[("Maid00000001", &zeros)]))]);
        assert_success(&broker.run_with_agency("download"));
        let records = format!("email,idfa\n{email},{zeros}\nb@x.org,{}\n", "1".repeat(32));
        fs::write(broker.path("records.csv"), records).unwrap();
        assert_success(&broker.run("answer --records records.csv --matched deleted"));
        assert_contains(&answers(&broker, name), &[expected]);
    }
}
