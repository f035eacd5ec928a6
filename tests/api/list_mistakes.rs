//! Mistakes in the identifiers of scrubbed and imported lists, in the CLI and the console.

use std::fs;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::assert_contains;

use super::{
    cli::{command_for, run},
    console_lists::post_file,
    support::Node,
};

const SCRUB: &str = "scrub list --purpose sale --force";
const IMPORT: &str = "import list --purpose sale";
const DECLARE: &str = "namespace configure default --identifier-types email,phone,account";
const ZEROS: &str = "00000000-0000-0000-0000-000000000000";

struct Fixture {
    node: Node,
    dir: TempDir,
}

impl Fixture {
    /// Starts a node on which one address and one account have opted out.
    async fn start(list: &str) -> Self {
        let fixture = Self { node: Node::start().await, dir: tempfile::tempdir().unwrap() };
        fixture.write("list", list);
        fixture.run("opt-out --email ada@example.com --id account:7 --purpose sale", 0).await;
        fixture
    }

    /// Runs a command, asserts its exit status, and returns both output streams.
    async fn run(&self, line: &str, expected: i32) -> String {
        let (status, stdout, stderr) =
            run(command_for(&self.node, line).current_dir(self.dir.path())).await;
        assert_eq!(status, expected, "{line}: {stdout}{stderr}");
        stdout + &stderr
    }

    async fn upload(&self, action: &str, fields: &[(&str, &str)]) -> String {
        let path = format!("/console/lists/{action}");
        let mut fields = fields.to_vec();
        if fields.iter().all(|field| field.0 != "purpose") {
            fields.push(("purpose", "sale"));
        }
        post_file(&self.node, (&path, ""), &fields, self.read("list").as_bytes()).await.body
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap()
    }
}

#[tokio::test]
async fn scrub_with_wrong_type_stops_without_output() {
    let fixture = Fixture::start("").await;
    for expected in [["TYPE_NOT_EMAIL", "line "], ["IDENTIFIER_TYPE_UNDECLARED", "account"]] {
        for list in ["to\nbob@example.com\n", "{\"to\":\"bob@example.com\"}\n"] {
            fixture.write("list", list);
            for target in ["", "--allowed -"] {
                let output = fixture.run(&format!("{SCRUB} --column emial=to {target}"), 65).await;
                assert_contains(&output, &expected);
                assert!(output.contains("--column") && !output.contains("bob@"), "{output}");
                assert_eq!(fs::read_dir(fixture.dir.path()).unwrap().count(), 1);
            }
            let page = fixture.upload("scrub", &[("answer_column", "emial=to")]).await;
            assert_contains(&page, &expected);
            assert!(!page.contains("Download allowed"));
        }
        fixture.run(DECLARE, 0).await;
    }
}

#[tokio::test]
async fn scrub_only_warns_about_few_addresses_among_names() {
    // The last batch consists of one address.
    let names = "joe,joe@example.com\n".repeat(399);
    let list = format!("to,email\nada@example.com,\n{names}bob@example.com,\n");
    let fixture = Fixture::start(&list).await;
    let output = fixture.run(&format!("{SCRUB} --column login=to"), 0).await;
    let page = fixture.upload("scrub", &[("answer_column", "login=to")]).await;
    for text in [output, page] {
        assert_contains(&text, &["400 of 401 rows", "email address was given"]);
    }
}

#[tokio::test]
async fn undeclared_type_stops_scrub_only_in_mapped_column() {
    let fixture = Fixture::start("").await;
    fixture.run("namespace configure default --identifier-types account", 0).await;
    let (csv, json) = ("who,id,notes\n8,,\n", "{\"who\":8}\n");
    for (allowed, rejected) in [
        (csv, "9,,call +44 20 7946 0958"),
        (csv, "bob@example.com,,"),
        (csv, "9,urn:uuid:12,"),
        (csv, "9,gid://shopify/Customer/1,"),
        (json, r#"{"who":9,"notes":"bob@example.com"}"#),
    ] {
        fixture.write("list", &format!("{allowed}{rejected}\n"));
        let output = fixture.run(&format!("{SCRUB} --column account=who"), 65).await;
        assert_contains(&output, &["1 of 2 rows", "found in this row"]);
        assert_eq!(fixture.read("list.allowed"), allowed);
    }
    let output = fixture.run(&format!("{SCRUB} --column shop7=who"), 65).await;
    let (_, rest) = output.split_once("declare it").unwrap();
    assert_contains(rest, &["ignore=NAME", "also its opt-outs"]);
}

#[tokio::test]
async fn scrub_mentions_plain_id_column_once() {
    let fixture = Fixture::start("").await;
    for list in ["id,email\n7,bob@example.com\n", r#"{"id":7,"email":"bob@example.com"}"#] {
        fixture.write("list", list);
        let output = fixture.run(SCRUB, 0).await;
        assert_eq!(output.matches("`id`").count(), 1, "{output}");
        let output = fixture.run(&format!("{SCRUB} -o json"), 0).await;
        let summary: Value = serde_json::from_str(&output).unwrap();
        assert_eq!(summary["unchecked_columns"][0]["name"], "id");
    }
}

#[tokio::test]
async fn scrub_with_written_custom_type_does_not_warn() {
    let fixture = Fixture::start("to\nbob@example.com\neve@example.com\n").await;
    fixture.run("opt-out --id login:bob@example.com --purpose sale", 0).await;
    let output = fixture.run(&format!("{SCRUB} --column login=to"), 0).await;
    assert!(!output.contains("warning"), "{output}");
    assert_eq!(fixture.read("list.allowed"), "to\neve@example.com\n");
}

#[tokio::test]
async fn scrub_stops_at_a_row_without_a_known_type() {
    let fixture = Fixture::start("user\n7\n").await;
    let output = fixture.run(&format!("{SCRUB} --column account_id=user"), 65).await;
    assert_contains(&output, &["IDENTIFIER_TYPE_UNDECLARED", "probably `account`"]);
}

#[tokio::test]
async fn scrub_reports_unknown_type_once() {
    let rows = "7,bob@example.com\n".repeat(900);
    let fixture = Fixture::start(&format!("user,email\n{rows}")).await;
    let output = fixture.run(&format!("{SCRUB} --column account_id=user"), 0).await;
    let page = fixture.upload("scrub", &[("answer_column", "account_id=user")]).await;
    for text in [output, page] {
        assert_eq!(text.matches("did you mean").count(), 1, "{text}");
    }
}

#[tokio::test]
async fn scrub_names_unchecked_column_and_its_flag() {
    let fixture = Fixture::start("").await;
    let flag = "--column account=user_id";
    for list in ["user_id,email\n7,bob@example.com\n", r#"{"user_id":7,"email":"bob@example.com"}"#]
    {
        fixture.write("list", list);
        assert_contains(&fixture.run(SCRUB, 0).await, &["not checked", flag]);
        let output = fixture.run(&format!("{SCRUB} -o json"), 0).await;
        let summary: Value = serde_json::from_str(&output).unwrap();
        assert_eq!(summary["unchecked_columns"], json!([{ "name": "user_id", "flag": flag }]));
        assert_contains(&fixture.upload("scrub", &[]).await, &["not checked", "account=user_id"]);
        let output = fixture.run(&format!("{SCRUB} {flag}"), 0).await;
        let page = fixture.upload("scrub", &[("answer_column", "account=user_id")]).await;
        for text in [output, page] {
            assert!(text.contains("0 of 1 row") && !text.contains("not checked"), "{text}");
        }
    }
}

#[tokio::test]
async fn scrub_names_skipped_column_and_its_flag() {
    let fixture = Fixture::start("email,rep\nbob@example.com,ada@example.com\n").await;
    let flag = "--column email=rep";
    assert_contains(&fixture.run(SCRUB, 0).await, &["0 of 1 row"]);
    fixture.run("opt-out --email ada@example.com --all", 0).await;
    let scrub = SCRUB.replace("sale", "marketing");
    for text in
        [fixture.run(&scrub, 0).await, fixture.upload("scrub", &[("purpose", "marketing")]).await]
    {
        assert_contains(&text, &["1 of 1 row", "someone else", "email=rep"]);
    }
    let output = fixture.run(&format!("{scrub} -o json"), 0).await;
    let summary: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(summary["skipped_columns"][0]["flag"], flag);
    let output = fixture.run(&format!("{scrub} {flag}"), 0).await;
    assert_contains(&output, &["0 of 1 row"]);
}

#[tokio::test]
async fn import_and_its_preview_warn_once_about_wrong_type() {
    for (kind, value, reason) in [
        ("emial", "bob@example.com", "TYPE_NOT_EMAIL"),
        ("account_id", "8", "TYPE_UNKNOWN"),
        ("account_id", "8", "TYPE_UNDECLARED"),
        ("loyalty", "8", ""),
    ] {
        let fixture = Fixture::start(&format!("who\n{value}\n1{value}\n")).await;
        if reason == "TYPE_UNDECLARED" {
            fixture.run(DECLARE, 0).await;
        }
        let (column, count) = (format!("{kind}=who"), usize::from(!reason.is_empty()));
        let page = fixture.upload("import", &[("answer_column", &column)]).await;
        assert_eq!(page.matches("did you mean").count(), count, "{page}");
        for flags in ["--dry-run", "--dry-run -o json", "-o json"] {
            let output = fixture.run(&format!("{IMPORT} --column {column} {flags}"), 0).await;
            assert_eq!(output.matches("warning").count(), count, "{output}");
            assert_contains(&output, &[reason]);
        }
    }
}

#[tokio::test]
async fn console_import_with_wrong_type_warns_once() {
    let fixture = Fixture::start("who\nbob@example.com\n").await;
    let page =
        fixture.upload("import", &[("answer_column", "emial=who"), ("what", "import")]).await;
    assert_contains(&page, &["Imported 1 row"]);
    assert_eq!(page.matches("did you mean").count(), 1, "{page}");
}

#[tokio::test]
async fn dry_run_previews_no_row_of_an_import_that_would_be_rejected() {
    let fixture = Fixture::start("email,email_opt_in,sms_opt_in\nbob@example.com,yes,no\n").await;
    let output = fixture.run("import list --purpose marketing --dry-run", 65).await;
    assert_contains(&output, &["once for each purpose", "nothing was imported"]);
    assert!(!output.contains("would be opted out"), "{output}");
}

#[tokio::test]
async fn unregistered_channel_is_reported_and_loses_no_other_opt_out() {
    let list =
        |name| format!("email,Do Not Email,Do Not Post,Do Not Text\n{name}@example.com,1,1,0\n");
    let fixture = Fixture::start(&list("bob")).await;
    let output = fixture.run("import list --purpose marketing", 65).await;
    fixture.write("list", &list("cy"));
    let page = fixture.upload("import", &[("purpose", "marketing"), ("what", "import")]).await;
    for (name, report) in [("bob", output), ("cy", page)] {
        assert_contains(&report, &["marketing.post", "is not registered"]);
        let check = format!("check --email {name}@example.com --purpose marketing");
        fixture.run(&format!("{check}.email"), 3).await;
        fixture.run(&format!("{check}.sms"), 0).await;
    }
}

#[tokio::test]
async fn question_about_other_channels_has_both_answers() {
    let fixture = Fixture::start("").await;
    let import = "import list --purpose marketing";
    for (answer, email_status) in [("keep", 0), ("opt-out", 3)] {
        for interface in ["cli", "console"] {
            let email = format!("{interface}-{answer}@example.com");
            let header = "email,Accepts Marketing,Accepts SMS Marketing";
            fixture.write("list", &format!("{header}\n{email},yes,no\n"));
            if interface == "cli" {
                assert_contains(&fixture.run(import, 65).await, &["--other-channels"]);
                fixture.run(&format!("{import} --other-channels {answer}"), 0).await;
            } else {
                let fields =
                    [("purpose", "marketing"), ("what", "import"), ("other_channels", answer)];
                let page = fixture.upload("import", &fields[..2]).await;
                assert_contains(&page, &[&format!(r#"name="other_channels" value="{answer}""#)]);
                assert_contains(&fixture.upload("import", &fields).await, &["Imported 1 row"]);
            }
            let check = format!("check --email {email} --purpose marketing");
            fixture.run(&format!("{check}.email"), email_status).await;
            fixture.run(&format!("{check}.sms"), 3).await;
        }
    }
}

#[tokio::test]
async fn scrub_matches_other_spellings_and_ignores_zeros_beside_address() {
    let upper = "0A1B2C3D-0000-4000-8000-00000000000F";
    let fixture =
        Fixture::start(&format!("email,who\no’h@example.com,undefined\n,{upper}\n")).await;
    fixture.run(&format!("{IMPORT} --column account=who"), 0).await;
    fixture.run(&format!("opt-out --id account:{ZEROS} --purpose sale"), 0).await;
    let allowed = format!("email,who\nbob@example.com,{ZEROS}\n");
    let denied = format!(
        "o'h@example.com,\no'h@example.com;o’h@example.com,\n,{}\n,{ZEROS}\n,undefined\n",
        upper.to_lowercase()
    );
    fixture.write("list", &format!("{allowed}{denied}"));
    let output = fixture.run(&format!("{SCRUB} --column account=who"), 0).await;
    assert_contains(&output, &["denied 5", "VALUE_PLACEHOLDER"]);
    assert_eq!(fixture.read("list.allowed"), allowed);
}

#[tokio::test]
async fn drop_import_reports_only_undeclared_types() {
    let fixture = Fixture::start("").await;
    let hash = BASE64_STANDARD.encode([7; 32]);
    for list in ["NDZ", "NameVIN", "MAID", "CTVID", "Phone", "Email"] {
        let name = format!("20260312_4821_{list}.csv");
        fixture.write(&name, &format!("ID,Hash\n{list:0<12},{hash}\n"));
        let output = fixture.run(&format!("drop import {name}"), 0).await;
        assert!(!output.contains("warning"), "{output}");
    }
    fixture.run(DECLARE, 0).await;
    assert_contains(&fixture.run("drop import --again", 0).await, &["TYPE_UNDECLARED", "name_vin"]);
    let name = "20260313_4821_Removed.csv";
    fixture.write(name, &format!("ID,Hash,ListType\nNameVIN00000,{hash},NameVIN\n"));
    assert_contains(&fixture.run(&format!("drop import {name}"), 65).await, &["name_vin"]);
    fixture.run(&format!("{DECLARE},name_vin"), 0).await;
    assert_contains(&fixture.run("drop import", 0).await, &["1 identifier"]);
}
