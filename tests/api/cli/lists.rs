//! The namespace's phone country in imports and scrubs, and resuming imports with the CLI.

use std::fs;

use refrain::node::auth::Permission;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use test_support::{assert_contains, builders::request_id};

use super::{command_for, run};
use crate::{
    console_lists::post_file,
    principals::{grant, with_principals},
    support::Node,
};

/// National numbers that are not valid in the US.
const FOREIGN: &str = "phone,country\n9876543210,IN\n7911123456,GB\n";

/// A British number in a column whose name is not recognized.
const CONTACTS: &str = "email,contact\nada@example.com,020 7946 0000\n";

const IMPORT: &str = "import list.csv --purpose sale";

struct Fixture {
    node: Node,
    dir: TempDir,
    has_principals: bool,
}

impl Fixture {
    /// Starts a node whose default namespace has the phone country `country`. The principals are
    /// `root`, `approver` and `importer`, which has only the `import` permission.
    async fn start(country: &str, has_principals: bool) -> Self {
        let principals = [
            ("root", &Permission::ALL[..]),
            ("approver", &Permission::ALL[..]),
            ("importer", &[Permission::Import][..]),
        ];
        let principals = principals
            .into_iter()
            .filter(|_| has_principals)
            .map(|(name, permissions)| (name.to_owned(), vec![grant(permissions, None, None)]));
        let fixture = Self {
            node: with_principals(principals).await,
            dir: tempfile::tempdir().unwrap(),
            has_principals,
        };
        let configure = format!("namespace configure default --phone-country {country}");
        fixture.run("root", &configure, 0).await;
        fixture
    }

    /// Runs a command, asserts its exit status, and returns both output streams.
    async fn run(&self, principal: &str, line: &str, expected: i32) -> String {
        let mut command = command_for(&self.node, line);
        if self.has_principals {
            command.env("REFRAIN_TOKEN", principal);
        }
        let (status, stdout, stderr) = run(command.current_dir(self.dir.path())).await;
        assert_eq!(status, expected, "{line}: {stdout}{stderr}");
        stdout + &stderr
    }

    async fn assert_denied(&self, phone: &str) {
        let check = format!("check --phone {phone} --purpose sale");
        self.run("root", &check, 3).await;
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    /// Creates the state of an import by `root` that stopped after the first of two rows.
    /// `country` is the phone country in the progress file, which earlier versions omit.
    async fn interrupted_import(&self, country: Option<&str>) {
        let (id, first) = (request_id(), "phone\n2079460000\n");
        self.write("list.csv", first);
        self.run("root", &format!("{IMPORT} --import-id {id}"), 0).await;
        let list = format!("{first}2079460001\n");
        self.write("list.csv", &list);
        let mut header = json!({
            "import_id": id,
            "namespace": "",
            "purposes": ["sale"],
            "size": list.len(),
            "head_sha256": hex::encode(Sha256::digest(&list)),
        });
        if let Some(country) = country {
            header["phone_country"] = country.into();
        }
        self.write("list.csv.refrain-import", &format!("{header}\n"));
    }
}

#[tokio::test]
async fn import_validates_numbers_with_namespace_country() {
    let fixture = Fixture::start("US", true).await;
    fixture.write("list.csv", FOREIGN);
    let line = format!("{IMPORT} --save-mapping saved.toml");
    fixture.run("root", &line, 0).await;
    fixture.assert_denied("+919876543210").await;
    let saved = fixture.read("saved.toml");
    assert!(!saved.contains("region") && !saved.contains("country_column"), "{saved}");

    fixture.write("list.csv", "phone\n9876543210\n");
    for (principal, flags) in [("root", ""), ("root", "--dry-run"), ("importer", "")] {
        let line = format!("{IMPORT} {flags}");
        let text = fixture.run(principal, &line, 65).await;
        assert!(text.contains("not valid in the assumed country"), "{text}");
    }
}

#[tokio::test]
async fn guessed_country_column_does_not_replace_namespace_country() {
    let fixture = Fixture::start("US", false).await;
    fixture.write("list.csv", "phone,billing country\n9172345678,IN\n");
    let chosen = format!("{IMPORT} --region US");
    fixture.run("", &chosen, 0).await;
    fixture.assert_denied("+919172345678").await;
    fixture.run("", "check --phone +19172345678 --purpose sale", 0).await;
    fixture.run("", IMPORT, 0).await;
    fixture.assert_denied("+19172345678").await;
}

#[tokio::test]
async fn unreadable_country_is_noted() {
    let fixture = Fixture::start("GB", true).await;
    fixture.write("list.csv", "phone\n2079460000\n");
    let offline = format!("{IMPORT} --dry-run --endpoint 127.0.0.1:1");
    let text = fixture.run("importer", &offline, 0).await;
    assert!(text.contains("cannot read the namespace's phone"), "{text}");
}

#[tokio::test]
async fn scrub_detects_numbers_with_namespace_country() {
    let fixture = Fixture::start("GB", false).await;
    let opt_out = "opt-out --phone +442079460000 --purpose sale";
    fixture.run("", opt_out, 0).await;
    fixture.write("list.csv", CONTACTS);
    fixture.run("", "scrub list.csv --purpose sale", 0).await;
    assert_eq!(fixture.read("list.allowed.csv"), "email,contact\n");

    let (path, fields) = (("/console/lists/scrub", ""), [("purpose", "sale")]);
    let page = post_file(&fixture.node, path, &fields, CONTACTS.as_bytes()).await;
    assert!(page.body.contains("0 of 1 row"), "{}", page.body);
}

#[tokio::test]
async fn console_import_uses_namespace_country() {
    let fixture = Fixture::start("US", false).await;
    let path = ("/console/lists/import", "");
    let fields = [("purpose", "sale"), ("confirmed", "2")];
    post_file(&fixture.node, path, &fields, FOREIGN.as_bytes()).await;
    fixture.assert_denied("+919876543210").await;
}

#[tokio::test]
async fn progress_file_records_namespace_country() {
    let fixture = Fixture::start("GB", true).await;
    fixture.write("list.csv", "phone\n2079460000\n");
    // An import that fails leaves its progress file behind.
    let unknown_schema = format!("{IMPORT} --schema-version 999999");
    let mut command = command_for(&fixture.node, &unknown_schema);
    run(command.env("REFRAIN_TOKEN", "root").current_dir(fixture.dir.path())).await;
    let header: Value = serde_json::from_str(&fixture.read("list.csv.refrain-import")).unwrap();
    assert_eq!(header["phone_country"], "GB");
}

#[tokio::test]
async fn resume_with_different_country_is_rejected() {
    let fixture = Fixture::start("GB", true).await;
    fixture.interrupted_import(Some("US")).await;
    let text = fixture.run("root", IMPORT, 65).await;
    assert!(text.contains("changed from US to GB"), "{text}");
    fixture.run("root", &format!("{IMPORT} --restart"), 0).await;
}

#[tokio::test]
async fn resume_accepts_same_country_and_earlier_progress_files() {
    for country in [Some("GB"), None] {
        let fixture = Fixture::start("GB", true).await;
        fixture.interrupted_import(country).await;
        let text = fixture.run("root", IMPORT, 0).await;
        assert!(text.contains("after row 1"), "{text}");
        assert_eq!(text.contains("not validated"), country.is_none(), "{text}");
        fixture.assert_denied("+442079460001").await;
    }
}

#[tokio::test]
async fn resume_of_undone_import_advises_restart() {
    let fixture = Fixture::start("GB", true).await;
    fixture.interrupted_import(Some("GB")).await;
    let header: Value = serde_json::from_str(&fixture.read("list.csv.refrain-import")).unwrap();
    let undo = format!("import undo {} --output json", header["import_id"].as_str().unwrap());
    let proposed: Value = serde_json::from_str(&fixture.run("root", &undo, 0).await).unwrap();
    let approve = format!("changes approve {}", proposed["change_id"].as_str().unwrap());
    let text = fixture.run("root", &undo.replace(" --output json", ""), 0).await;
    assert!(text.contains("through the import's links"), "{text}");
    fixture.run("approver", &approve, 0).await;
    let text = fixture.run("root", IMPORT, 65).await;
    assert!(text.contains("undone cannot be resumed"), "{text}");
}

#[tokio::test]
async fn approval_of_repeated_undo_advises_withdrawal() {
    let fixture = Fixture::start("GB", true).await;
    fixture.interrupted_import(Some("GB")).await;
    let header: Value = serde_json::from_str(&fixture.read("list.csv.refrain-import")).unwrap();
    let undo = format!("import undo {} --output json", header["import_id"].as_str().unwrap());
    let mut ids = Vec::new();
    for _ in 0..2 {
        let proposed: Value = serde_json::from_str(&fixture.run("root", &undo, 0).await).unwrap();
        ids.push(proposed["change_id"].as_str().unwrap().to_owned());
    }
    fixture.run("approver", &format!("changes approve {}", ids[0]), 0).await;
    let text = fixture.run("approver", &format!("changes approve {}", ids[1]), 65).await;
    let withdraw = format!("changes withdraw {}", ids[1]);
    assert!(text.contains(&withdraw), "{text}");
    fixture.run("approver", &withdraw, 0).await;
}

#[tokio::test]
async fn resume_as_other_principal_advises_restart() {
    let fixture = Fixture::start("GB", true).await;
    fixture.interrupted_import(Some("GB")).await;
    let text = fixture.run("importer", IMPORT, 77).await;
    assert!(text.contains("pass --restart") && !text.contains("same command"), "{text}");
    fixture.run("importer", &format!("{IMPORT} --restart"), 0).await;
    fixture.assert_denied("+442079460001").await;
}

#[tokio::test]
async fn import_id_counts_unverified_rows_as_skipped() {
    let fixture = Fixture::start("GB", false).await;
    let line = format!("{IMPORT} --import-id {}", request_id());
    fixture.write("list.csv", "email\nada@example.com\n");
    fixture.run("", &line, 0).await;
    fixture.write("list.csv", "email\nbob@example.com\neve@example.com\n");
    let text = fixture.run("", &line, 0).await;
    assert!(text.starts_with("imported 1 of 2 rows: 1 new"), "{text}");
    assert_contains(&text, &["1 skipped because of --import-id, and not compared"]);
}

#[tokio::test]
async fn resume_reports_a_rejection_that_the_interrupted_run_missed() {
    let fixture = Fixture::start("US", false).await;
    let (id, list) = (request_id(), "email,purposes\nada@example.com,sael\n");
    fixture.write("list.csv", list);
    fixture.run("", &format!("{IMPORT} --import-id {id}"), 65).await;
    let header = json!({
        "import_id": id,
        "namespace": "",
        "purposes": ["sale"],
        "size": list.len(),
        "head_sha256": hex::encode(Sha256::digest(list)),
    });
    fixture.write("list.csv.refrain-import", &format!("{header}\n"));
    assert_contains(&fixture.run("", IMPORT, 65).await, &["PURPOSE_UNKNOWN"]);
}
