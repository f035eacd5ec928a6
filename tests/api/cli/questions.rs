//! Imports and scrubs with the CLI whose result is in doubt, and local suppression files.

use std::fs;

use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use test_support::assert_contains;

use super::{command_for, run};
use crate::support::Node;

const IMPORT: &str = "import list.csv --purpose marketing.email";

struct Fixture {
    node: Node,
    dir: TempDir,
}

impl Fixture {
    async fn with_list(text: &str) -> Self {
        let fixture = Self { node: Node::start().await, dir: tempfile::tempdir().unwrap() };
        fixture.write("list.csv", text);
        fixture
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.dir.path().join(name)).ok()
    }

    /// Runs a command, asserts its exit status, and returns both output streams.
    async fn run(&self, line: &str, expected: i32) -> String {
        let mut command = command_for(&self.node, line);
        let (status, stdout, stderr) = run(command.current_dir(self.dir.path())).await;
        assert_eq!(status, expected, "{line}: {stdout}{stderr}");
        stdout + &stderr
    }

    /// Asserts which of `a@example.com`, `b@example.com` and `c@example.com` are denied.
    async fn assert_denied(&self, expected: &str) {
        for name in ["a", "b", "c"] {
            let check = format!("check --email {name}@example.com --purpose marketing.email");
            self.run(&check, if expected.contains(name) { 3 } else { 0 }).await;
        }
    }

    async fn opt_in(&self, identifiers: &str) -> String {
        let flags = "--purpose marketing.email --evidence form";
        self.run(&format!("opt-in {identifiers} {flags}"), 0).await
    }
}

#[tokio::test]
async fn certain_rows_are_imported_and_saved_answers_stay_silent() {
    let list = "email,status,Stage\na@example.com,unsubscribed,\nb@example.com,subscribed,DNC\n\
                c@example.com,paused,\n";
    let fixture = Fixture::with_list(list).await;
    let output = fixture.run(&format!("{IMPORT} --dry-run"), 65).await;
    assert_contains(&output, &["would send 1 of 3 rows", "raises 2 questions"]);
    fixture.assert_denied("").await;

    let output = fixture.run(&format!("{IMPORT} --save-mapping crm.toml"), 65).await;
    assert_contains(
        &output,
        &["imported 1 of 3 rows", "held back 2 rows", "`paused`", "Stage=DNC"],
    );
    assert_eq!(fixture.read("crm.toml"), None);
    fixture.assert_denied("a").await;

    let answers = "--opted-out-if Stage=DNC --opted-out-if status=unsubscribed";
    fixture.run(&format!("{IMPORT} {answers} --save-mapping crm.toml"), 0).await;
    fixture.run("import list.csv --mapping crm.toml", 0).await;
    fixture.assert_denied("ab").await;
}

#[tokio::test]
async fn unread_date_is_reported_if_a_row_meets_a_consent() {
    let fixture = Fixture::with_list("Email,Left\na@example.com,2020-07-01\n").await;
    fixture.run(IMPORT, 0).await;

    fixture.opt_in("--email a@example.com").await;
    let output = fixture.run(IMPORT, 65).await;
    assert_contains(&output, &["1 row kept a newer consent (line 2)", "--time-column Left"]);
    assert!(!output.contains("already opted out"), "{output}");

    fixture.opt_in("--email b@example.com").await;
    fixture.opt_in("--email c@example.com").await;
    fixture.write("list.csv", "Email,Left\nb@example.com,2020-07-01\n");
    let output = fixture.run(IMPORT, 65).await;
    assert_contains(&output, &["1 row revoked a consent", "undo it first: refrain import undo"]);

    fixture.write("list.csv", "Email,Left\nc@example.com,2020-07-01\n");
    let output = fixture.run(&format!("{IMPORT} --time-column Left -o json"), 0).await;
    let summary: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(summary["kept_consent"], 1);
    fixture.assert_denied("b").await;
}

#[tokio::test]
async fn joined_accounts_are_reported_and_rows_count_once() {
    let list = "email,phone,Customer\nb@example.com,+12025550101,2\nunknown@example.com,,3\n";
    let fixture = Fixture::with_list(list).await;
    // A shared number joins nobody, but a shared address does.
    for person in ["--email a@example.com --id account:1", "--email b@example.com --id account:5"] {
        let output = fixture.opt_in(&format!("{person} --phone +12025550101")).await;
        assert!(!output.contains("linked"), "{output}");
    }
    let output = fixture.run("import list.csv --purpose sale --column account=Customer", 0).await;
    assert_contains(&output, &["imported 2 of 2 rows: 2 new", "linked two accounts", "(line 2)"]);
    let output = fixture.opt_in("--email b@example.com --id account:4").await;
    assert_contains(&output, &["linked two accounts", "unlink --together"]);
    assert_contains(&fixture.run("anomalies", 0).await, &["SHARED_IDENTIFIER"]);
}

#[tokio::test]
async fn scrub_applies_suppression_files_and_the_cluster() {
    let list = "email\na@example.com\nb@example.com\nAda.Quill+x@gmail.com\nd@example.org\n";
    let fixture = Fixture::with_list(list).await;
    fixture.node.opt_out("a@example.com", "marketing").await;
    fixture.write("hashes.txt", &hex::encode(Sha256::digest("adaquill@gmail.com")));
    fixture.write("domains.txt", "*@example.org\nnot an entry\n");
    let scrub = "scrub list.csv --purpose marketing --suppress hashes.txt --suppress domains.txt";
    assert_contains(&fixture.run(scrub, 65).await, &["domains.txt: line 2"]);
    assert_eq!(fixture.read("list.allowed.csv"), None);

    fixture.write("domains.txt", "*@example.org\n");
    fixture.run(&format!("{scrub} --denied domains.txt --force"), 64).await;
    assert_contains(&fixture.run(scrub, 0).await, &["2 only because of --suppress"]);
    assert_eq!(fixture.read("list.allowed.csv").unwrap(), "email\nb@example.com\n");
    let denied = fixture.read("list.denied.csv").unwrap();
    assert_contains(&denied, &["a@example.com,OPTED_OUT", "d@example.org,SUPPRESSED"]);
}

#[tokio::test]
async fn output_cannot_overwrite_the_list_through_a_hard_link() {
    let fixture = Fixture::with_list("email\na@example.com\n").await;
    let path = |name| fixture.dir.path().join(name);
    fs::hard_link(path("list.csv"), path("link.csv")).unwrap();
    fixture.run(&format!("{IMPORT} --report link.csv"), 64).await;
    assert_eq!(fixture.read("list.csv").unwrap(), "email\na@example.com\n");
}

#[tokio::test]
async fn repeated_import_prints_its_id() {
    let fixture = Fixture::with_list("Email\nb@example.com\n").await;
    fixture.run(IMPORT, 0).await;
    let output = fixture.run(IMPORT, 0).await;
    let (_, id) = output.split_once("import ID ").expect(&output);
    assert_contains(&fixture.run("imports -o json", 0).await, &[&id[..36]]);
}

#[tokio::test]
async fn complete_import_detects_second_unsubscribe() {
    let both = "email\na@example.com\nb@example.com\n";
    let complete = format!("{IMPORT} --complete");
    let fixture = Fixture::with_list(both).await;
    assert_contains(&fixture.run(&complete, 0).await, &["only sets the baseline"]);
    fixture.opt_in("--email a@example.com").await;
    fixture.opt_in("--email b@example.com").await;
    assert_contains(&fixture.run(IMPORT, 0).await, &["kept a newer consent", "--complete"]);

    fixture.write("list.csv", "email\nb@example.com\nb@\n");
    assert_contains(&fixture.run(&complete, 65).await, &["not the list's new baseline"]);
    fixture.write("list.csv", both);
    fixture.run(&complete, 0).await;
    fixture.assert_denied("").await;

    fixture.write("list.csv", "email\nb@example.com\n");
    fixture.run(&complete, 0).await;
    fixture.write("list.csv", both);
    assert_contains(&fixture.run(&complete, 0).await, &["1 row revoked a consent"]);
    fixture.assert_denied("a").await;

    let output = fixture.run(&format!("{complete} --list unnamed"), 64).await;
    assert_contains(&output, &["requires a named list"]);
}

#[tokio::test]
async fn empty_export_of_a_short_list_is_a_baseline() {
    let list = "email\na@example.com\n";
    let complete = format!("{IMPORT} --complete -o json");
    let fixture = Fixture::with_list(list).await;
    assert_contains(&fixture.run(&complete, 0).await, &["only sets the baseline"]);
    fixture.opt_in("--email a@example.com").await;
    fixture.write("list.csv", "email\n");
    assert_contains(&fixture.run(&complete, 0).await, &["has no opt-outs", "import undo"]);
    fixture.write("list.csv", list);
    fixture.run(&complete, 0).await;
    fixture.assert_denied("a").await;
}

#[tokio::test]
async fn truncated_export_is_a_baseline_only_with_a_flag() {
    let others: Vec<_> = (0..100).map(|number| format!("x{number}@example.com")).collect();
    let full = format!("email\nb@example.com\n{}\na@example.com\n", others.join("\n"));
    let complete = format!("{IMPORT} --complete");
    let fixture = Fixture::with_list(&full).await;
    fixture.run(&complete, 0).await;
    fixture.opt_in("--email a@example.com").await;

    fixture.write("list.csv", "email\nb@example.com\n");
    assert_contains(&fixture.run(&complete, 65).await, &["may be truncated", "--allow-shrink"]);
    fixture.write("list.csv", &full);
    fixture.run(&complete, 0).await;
    fixture.assert_denied("b").await;

    fixture.write("list.csv", "email\nb@example.com\n");
    fixture.run(&format!("{complete} --allow-shrink"), 0).await;
    fixture.write("list.csv", &full);
    fixture.run(&complete, 0).await;
    fixture.assert_denied("ab").await;
}

#[tokio::test]
async fn export_covers_a_purpose_whose_last_row_has_left() {
    let both = "email,purposes\na@example.com,marketing.email\nb@example.com,sale\n";
    let complete = "import list.csv --complete";
    let fixture = Fixture::with_list(both).await;
    fixture.run(complete, 0).await;
    fixture.opt_in("--email a@example.com").await;
    fixture.write("list.csv", "email,purposes\nb@example.com,sale\n");
    fixture.run(complete, 0).await;
    fixture.write("list.csv", both);
    fixture.run(complete, 0).await;
    fixture.assert_denied("a").await;
}

#[tokio::test]
async fn export_covers_a_channel_whose_last_row_has_left() {
    let header = "email,Email Opt Out,SMS Opt Out,Do Not Fax\nb@example.com,0,1,0\n";
    let both = format!("{header}a@example.com,1,0,0\n");
    let complete = "import list.csv --purpose marketing --complete";
    let fixture = Fixture::with_list(&both).await;
    fixture.run(complete, 0).await;
    fixture.opt_in("--email a@example.com").await;
    fixture.write("list.csv", header);
    fixture.run(complete, 0).await;
    fixture.write("list.csv", &both);
    fixture.run(complete, 0).await;
    fixture.assert_denied("a").await;
}

#[tokio::test]
async fn exports_of_different_purposes_have_separate_baselines() {
    let fixture = Fixture::with_list("email,purposes\na@example.com,marketing.email\n").await;
    fixture.write("sale.csv", "email,purposes\nb@example.com,sale\n");
    fixture.run("import list.csv --list crm --complete", 0).await;
    fixture.opt_in("--email a@example.com").await;
    fixture.run("import sale.csv --list crm --complete", 0).await;
    fixture.run("import list.csv --list crm --complete", 0).await;
    fixture.assert_denied("").await;
}

#[tokio::test]
async fn row_returns_although_its_shared_number_stayed() {
    let both = "email,phone\na@example.com,+12025550143\nb@example.com,+12025550143\n";
    let complete = format!("{IMPORT} --complete");
    let fixture = Fixture::with_list(both).await;
    fixture.run(&complete, 0).await;
    fixture.opt_in("--email a@example.com").await;
    fixture.opt_in("--email b@example.com").await;
    fixture.write("list.csv", "email,phone\nb@example.com,+12025550143\n");
    fixture.run(&complete, 0).await;
    fixture.assert_denied("").await;

    fixture.write("list.csv", both);
    fixture.run(&complete, 0).await;
    fixture.run("check --email a@example.com --purpose marketing.email", 3).await;

    // The number's new opt-out can reach its other owner, but rows that stay revoke nothing.
    fixture.opt_in("--email b@example.com").await;
    fixture.run(&complete, 0).await;
    fixture.assert_denied("a").await;
}

#[tokio::test]
async fn returning_row_redates_only_the_absent_purpose() {
    let both = "email,purposes\na@example.com,sale;marketing.email\n";
    let complete = "import list.csv --complete";
    let fixture = Fixture::with_list(both).await;
    fixture.run(complete, 0).await;
    fixture.opt_in("--email a@example.com --purpose sale").await;
    fixture
        .write("list.csv", "email,purposes\na@example.com,sale\nb@example.com,marketing.email\n");
    fixture.run(complete, 0).await;
    fixture.write("list.csv", both);
    fixture.run(complete, 0).await;
    fixture.assert_denied("ab").await;
    fixture.run("check --email a@example.com --purpose sale", 0).await;
}
