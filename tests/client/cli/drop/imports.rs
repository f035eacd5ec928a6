//! `refrain drop import`: manually supplied lists, interruptions, rejected rows and canceled
//! entries.

use std::path::Path;
use std::time::SystemTime;

use refrain::client::identifier;
use sha2::{Digest as _, Sha256};
use test_support::assert_contains;
use tonic::Code;

use super::{Broker, assert_success, hash, list};
use crate::{
    cli::{status, stderr, stdout},
    fake::{Fault, error_status},
};

const EMAIL: &str = "20260312_4821_Email.csv";

fn write(dir: &Path, name: &str, text: &str) {
    std::fs::write(dir.join(name), text).unwrap();
}

#[test]
fn manual_list_is_stored_and_invalid_rows_are_reported() {
    let broker = Broker::new();
    let good = list(&[("Email0000001", "ada@example.com")]);
    write(broker.dir.path(), EMAIL, &format!("{good}Email0000002,c2hvcnQ=\n"));
    let output = broker.run(&format!("import {EMAIL} --report refused.csv"));
    let text = stdout(&output);
    assert_eq!(status(&output), 65, "{text}{}", stderr(&output));
    assert_contains(&text, &["line 3: 0001/20260312_4821_Email.csv: Hash must be"]);
    assert_eq!(broker.node.model().events.len(), 1);
    let report = std::fs::read_to_string(broker.path("refused.csv")).unwrap();
    assert!(report.contains("3,ROW_INVALID"), "{report}");
    // The same file is neither stored nor imported twice.
    assert_eq!(
        assert_success(&broker.run(&format!("import {EMAIL}"))),
        "all lists are already imported\n"
    );
    assert!(!broker.path("drop/0002").join(EMAIL).exists());

    for (name, text) in [("list.csv", good.as_str()), ("20260313_4821_Email.csv", "Id,Status\n")] {
        write(broker.dir.path(), name, text);
        let output = broker.run(&format!("import {name}"));
        assert_eq!(status(&output), 65, "{}", stderr(&output));
    }
    // The list is dated March 12, so the next download was due 30 days later.
    assert!(stdout(&broker.run("status")).contains("was due by 2026-04-11"));
}

#[test]
fn failed_import_completes_on_rerun() {
    let broker = Broker::new();
    let rows: Vec<(String, String)> = (0..2_500)
        .map(|number| (format!("Email{number:07}"), format!("p{number}@example.com")))
        .collect();
    let rows: Vec<(&str, &str)> = rows.iter().map(|row| (&*row.0, &*row.1)).collect();
    write(broker.dir.path(), EMAIL, &list(&rows));
    let rejection = error_status(Code::PermissionDenied, "MADE_UP", "not_applied");
    broker.node.fail([Fault::None, Fault::Reject(rejection)]);
    let output = broker.run(&format!("import {EMAIL}"));
    assert_eq!(status(&output), 77);
    assert_contains(&stderr(&output), &["run the same command again"]);
    assert_eq!(broker.node.model().events.len(), 1_000);

    let output = broker.run("import --purpose unknown.thing");
    let text = stdout(&output);
    assert_eq!(status(&output), 65);
    assert_contains(&text, &["rejected 1,000 rows", "PURPOSE_UNKNOWN"]);
    assert_success(&broker.run("import"));
    let subject = identifier::sha256("email", Sha256::digest("p2499@example.com").into());
    assert!(broker.node.model().denies(&[subject], "sale").unwrap());
}

#[test]
fn cancellation_keeps_opt_out_shared_with_other_entry() {
    let broker = Broker::new();
    write(
        broker.dir.path(),
        EMAIL,
        &list(&[
            ("Email0000001", "family@example.com"),
            ("Email0000002", "family@example.com"),
            ("Email0000003", "ada@example.com"),
        ]),
    );
    assert_success(&broker.run(&format!("import {EMAIL}")));
    let removed = |day: u32, id: &str, value: &str| {
        let name = format!("2026{day:04}_4821_Removed.csv");
        let text = format!("ID,Hash,ListType\n{id},{},Email\n", hash(value));
        write(broker.dir.path(), &name, &text);
        broker.run(&format!("import {name}"))
    };
    assert_success(&removed(401, "Email0000001", "family@example.com"));
    // Canceling an entry that was never imported has no effect.
    assert_success(&removed(402, "Email0000009", "eve@example.com"));
    // Two entries have the same email hash. The opt-out is revoked only after both are canceled.
    assert_eq!(broker.node.model().opt_in_lists, [""; 0]);
    assert_success(&removed(403, "Email0000002", "family@example.com"));
    assert_eq!(broker.node.model().opt_in_lists, ["drop-Email"]);
    assert!(!stdout(&broker.run("status")).contains("not imported"));
}

fn is_denied(broker: &Broker, email: &str, purpose: &str) -> bool {
    let subject = identifier::sha256("email", Sha256::digest(email).into());
    broker.node.model().denies(&[subject], purpose).unwrap()
}

#[test]
fn import_progress_is_tracked_per_namespace_and_purposes() {
    let broker = Broker::new();
    let emails = list(&[("Email0000001", "ada@example.com"), ("Email0000002", "eve@example.com")]);
    write(broker.dir.path(), EMAIL, &emails);
    assert_success(&broker.run(&format!("import {EMAIL} --purpose marketing")));
    assert!(!is_denied(&broker, "ada@example.com", "sale"));
    // Simulate an import with different settings that stopped at line 2.
    let journal = broker.path("drop/journal.jsonl");
    let mut text = std::fs::read_to_string(&journal).unwrap();
    let progress_entry = r#"{"at":"2026-03-13T00:00:00Z","what":"taken","file":"0001/20260312_4821_Email.csv","line":2}"#;
    text.push_str(progress_entry);
    std::fs::write(&journal, text + "\n").unwrap();
    assert_success(&broker.run("import"));
    assert!(is_denied(&broker, "ada@example.com", "sale"));
    assert!(is_denied(&broker, "eve@example.com", "sale"));
    assert_eq!(assert_success(&broker.run("import")), "all lists are already imported\n");
    let text = assert_success(&broker.run("import --namespace other"));
    assert!(text.contains("2 rows"), "{text}");
}

#[test]
fn interrupted_reimport_resumes() {
    let broker = Broker::new();
    let phone = "20260312_4821_Phone.csv";
    write(broker.dir.path(), EMAIL, &list(&[("Email0000001", "ada@example.com")]));
    write(broker.dir.path(), phone, &list(&[("Phone0000001", "4155559317")]));
    assert_success(&broker.run(&format!("import {EMAIL} {phone}")));
    for again in ["import --again", "import"] {
        let rejection = error_status(Code::PermissionDenied, "MADE_UP", "not_applied");
        broker.node.fail([Fault::None, Fault::Reject(rejection)]);
        assert_eq!(status(&broker.run("import --again")), 77);
        assert!(stdout(&broker.run("status")).contains("not imported: 0001/20260312_4821_Phone"));
        let text = assert_success(&broker.run(again));
        assert!(text.contains("Phone.csv: 1 row") && !text.contains("Email"), "{text}");
        assert_eq!(assert_success(&broker.run("import")), "all lists are already imported\n");
    }
    // The previous `--again` run has finished, so there is nothing to resume. This run must import
    // both the old lists and the newly downloaded list.
    let maid = "20260412_4821_MAID.csv";
    broker.agency.lists(&[(maid, "ID,Hash\n")]);
    assert_success(&broker.run_with_agency("download"));
    let text = assert_success(&broker.run("import --again"));
    assert!(text.contains("Email") && text.contains("MAID"), "{text}");
}

#[test]
fn invalid_cancellation_is_reported_without_blocking_others() {
    let broker = Broker::new();
    let emails = list(&[("Email0000001", "ada@example.com"), ("Email0000002", "eve@example.com")]);
    write(broker.dir.path(), EMAIL, &emails);
    assert_success(&broker.run(&format!("import {EMAIL}")));
    let removed = "20260401_4821_Removed.csv";
    let text = format!(
        "ID,Hash,ListType\nEmail0000002,short,Email\nEmail0000001,{},Email\n",
        hash("ada@example.com")
    );
    write(broker.dir.path(), removed, &text);
    let output = broker.run(&format!("import {removed}"));
    assert_eq!(status(&output), 65, "{}", stderr(&output));
    assert_contains(&stdout(&output), &["line 2: 0002/20260401_4821_Removed.csv: Hash must be"]);
    assert_eq!(broker.node.model().opt_in_lists, ["drop-Email"]);
    assert_eq!(assert_success(&broker.run("import")), "all lists are already imported\n");
    write(broker.dir.path(), "customers.csv", "email\nzoe@example.com\n");
    let output = broker.run("answer --records customers.csv");
    assert!(assert_success(&output).contains("wrote 1 answer"), "{}", stdout(&output));
    assert!(stderr(&output).contains("line 2"), "{}", stderr(&output));
}

#[test]
fn rejected_rows_are_reported_when_later_list_fails() {
    let broker = Broker::new();
    let good = list(&[("Email0000001", "ada@example.com")]);
    let phone = "20260312_4821_Phone.csv";
    write(broker.dir.path(), EMAIL, &format!("{good}Email0000002,x\n"));
    let phones = list(&[("Phone0000001", "4155559317")]);
    write(broker.dir.path(), phone, &phones);
    let rejection = error_status(Code::PermissionDenied, "MADE_UP", "not_applied");
    broker.node.fail([Fault::None, Fault::Reject(rejection)]);
    let output = broker.run(&format!("import {EMAIL} {phone}"));
    let text = stdout(&output);
    assert_eq!(status(&output), 77, "{text}{}", stderr(&output));
    assert!(text.contains("rejected 1 row"), "{text}");
}

/// Imported rows must have a timestamp. A person may have opted in since an earlier import, and a
/// row without a timestamp would not record a new opt-out for that person.
#[test]
fn list_dated_today_is_imported_with_timestamp() {
    let broker = Broker::new();
    let now = prost_types::Timestamp::from(SystemTime::now());
    let day = now.to_string()[..10].replace('-', "");
    let today = format!("{day}_4821_Email.csv");
    let emails = list(&[("Email0000001", "ada@example.com")]);
    write(broker.dir.path(), &today, &emails);
    assert_success(&broker.run(&format!("import {today}")));
    let expressed_at = broker.node.model().events[0].expressed_at.unwrap();
    assert!(expressed_at.seconds >= now.seconds, "{expressed_at} is before {now}");
}
