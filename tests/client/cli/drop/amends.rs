//! Revising uploaded answers with `refrain drop answer --again` and `--amend`.

use std::fs;

use super::{Broker, assert_success, list};

const EMAIL: &str = "20260312_4821_Email.csv";

const ANSWER: &str = "answer --records customers.csv --consumer-column id --matched deleted";

/// Returns a broker that has matched `records` against two email addresses and uploaded the
/// answers.
fn answered(records: &str) -> Broker {
    let broker = Broker::new();
    let emails = list(&[("Email0000001", "a@x.org"), ("Email0000002", "b@x.org")]);
    broker.agency.lists(&[(EMAIL, &emails)]);
    assert_success(&broker.run_with_agency("download"));
    assert_success(&broker.run("import"));
    write(&broker, records);
    assert_success(&broker.run(ANSWER));
    assert_success(&broker.run_with_agency("upload"));
    broker
}

fn write(broker: &Broker, records: &str) {
    fs::write(broker.path("customers.csv"), format!("id,email\n{records}")).unwrap();
}

#[test]
fn deleted_and_opted_out_statuses_survive_record_removal() {
    let broker = answered("1,a@x.org\n2,b@x.org\n3,b@x.org\n");
    write(&broker, "4,z@x.org\n");
    assert_success(&broker.run(&format!("{ANSWER} --again")));
    let again = broker.path("drop/0001/answers/20260312_4821_Email_r1.csv");
    let again = fs::read_to_string(again).unwrap();
    assert_eq!(again, "Id,Status\nEmail0000001,3\nEmail0000002,4\n");
}

#[test]
fn shared_identifier_stays_opted_out_with_one_consumer_left() {
    let broker = answered("2,b@x.org\n3,b@x.org\n");
    write(&broker, "3,b@x.org\n");
    let text = assert_success(&broker.run(&format!("{ANSWER} --amend")));
    assert!(text.starts_with("no answers have changed"), "{text}");
}

#[test]
fn obsolete_amendment_is_not_uploaded() {
    let broker = answered("4,z@x.org\n");
    write(&broker, "1,a@x.org\n");
    let text = assert_success(&broker.run(&format!("{ANSWER} --amend")));
    assert!(text.contains("wrote 1 answer"), "{text}");
    write(&broker, "4,z@x.org\n");
    assert_success(&broker.run(&format!("{ANSWER} --amend")));
    let text = assert_success(&broker.run_with_agency("amend"));
    assert!(text.starts_with("no answer files to upload"), "{text}");
}
