//! `refrain audit log`, and the same audit in the console.

use std::fs;

use refrain::clock::{Clock as _, Millis, SystemClock};
use refrain::node::auth::Permission;
use serde_json::Value;
use tempfile::TempDir;
use test_support::http::send;

use super::{command_for, run};
use crate::{
    console_lists::post_file,
    principals::{grant, with_principals},
    support::Node,
};

const AUDIT: &str = "audit log log.csv --purpose marketing.email --force";

struct Fixture {
    node: Node,
    dir: TempDir,
}

impl Fixture {
    async fn start() -> Self {
        let principals = [
            ("root", &Permission::ALL[..]),
            ("approver", &Permission::ALL[..]),
            ("auditor", &[Permission::Audit][..]),
            ("sender", &[Permission::Check][..]),
        ];
        let principals = principals
            .map(|(name, permissions)| (name.to_owned(), vec![grant(permissions, None, None)]));
        Self { node: with_principals(principals).await, dir: tempfile::tempdir().unwrap() }
    }

    async fn run(&self, principal: &str, line: &str, expected: i32) -> String {
        let mut command = command_for(&self.node, line);
        command.env("REFRAIN_TOKEN", principal).current_dir(self.dir.path());
        let (status, stdout, stderr) = run(&mut command).await;
        assert_eq!(status, expected, "{line}: {stdout}{stderr}");
        stdout
    }

    async fn json(&self, principal: &str, line: &str, expected: i32) -> Value {
        let line = format!("{line} -o json");
        serde_json::from_str(&self.run(principal, &line, expected).await).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    async fn import(&self, list: &str, rows: &str) -> Value {
        self.write("list.csv", rows);
        let line =
            format!("import list.csv --purpose marketing --list {list} --restart --all-rows");
        self.json("root", &line, 0).await
    }

    /// Writes a log with a row in each of the months of 2025.
    fn log(&self, name: &str, months: &[u8]) {
        let row = |month| format!("{month},{name}@example.com,2025-{month:02}-15T09:00:00Z\n");
        let rows: Vec<_> = months.iter().map(row).collect();
        self.write("log.csv", &format!("month,email,sent_at\n{}", rows.concat()));
    }

    /// Returns the months in an output file.
    fn months(&self, part: &str) -> Vec<u8> {
        let text = fs::read_to_string(self.dir.path().join(format!("log.{part}.csv"))).unwrap();
        text.lines().skip(1).map(|row| row.split(',').next().unwrap().parse().unwrap()).collect()
    }
}

const ADA_IN_FEBRUARY: &str = "email,unsubscribed_at\nada@example.com,2025-02-01T10:00:00Z\n";

#[tokio::test]
async fn rows_are_judged_by_the_dates_of_all_earlier_choices() {
    let fixture = Fixture::start().await;
    fixture.import("crm", ADA_IN_FEBRUARY).await;
    let opt_in = "opt-in --email ada@example.com --purpose marketing.email --evidence form";
    fixture.run("root", &format!("{opt_in} --said-at 2025-04-01T10:00:00Z"), 0).await;
    fixture.import("crm", &ADA_IN_FEBRUARY.replace("-02-", "-06-")).await;
    fixture.run("root", &format!("{opt_in} --said-at 2025-08-01T10:00:00Z"), 0).await;
    let opt_out = "opt-out --email ada@example.com --all --said-at 2025-10-01T10:00:00Z";
    fixture.run("root", opt_out, 0).await;
    let link = "identifiers link --email ada@example.com --id email:lovelace@example.com";
    fixture.run("root", link, 0).await;
    let status = || async {
        fixture.json("root", "check --email cy@example.com --purpose sale", 0).await["revision"]
            .clone()
    };
    let revision = status().await;

    fixture.log("ada", &[1, 3, 5, 7, 9, 11]);
    let summary = fixture.json("auditor", &format!("{AUDIT} --by month"), 3).await;
    assert_eq!(fixture.months("wrongful"), [3, 7, 11]);
    assert_eq!([&summary["clean"], &summary["unjudged"]], [3, 0], "{summary}");
    assert_eq!(summary["worst"][0]["name"], "11");
    fixture.run("auditor", &format!("{AUDIT} --grace 60d"), 0).await;
    fixture.run("auditor", &format!("{AUDIT} --only-if month=1,5"), 0).await;
    fixture.run("auditor", &format!("{AUDIT} --only-if month=2"), 2).await;
    fixture.run("sender", AUDIT, 77).await;
    fixture.run("auditor", &AUDIT.replace("marketing.email", "service.legal"), 65).await;
    // Each opt-out follows the person until it is taken back where it was made.
    fixture.log("lovelace", &[1, 3, 5, 7, 9, 11]);
    fixture.run("auditor", AUDIT, 3).await;
    assert_eq!(fixture.months("wrongful"), [3, 7, 11]);
    assert!(revision.is_u64() && status().await == revision);
}

#[tokio::test]
async fn undated_and_erased_opt_outs_leave_rows_unjudged() {
    let fixture = Fixture::start().await;
    fixture.import("undated", "email\nbob@example.com\n").await;
    fixture.import("days", "email,unsubscribed_at\ncy@example.com,2025-03-15\n").await;
    fixture.import("crm", ADA_IN_FEBRUARY).await;
    fixture.run("root", "erase --email ada@example.com --yes", 0).await;
    for (name, reason, status, months) in [
        ("bob", "OPT_OUT_UNDATED", 2, &[1, 3, 5][..]),
        ("cy", "OPT_OUT_UNDATED", 3, &[3]),
        ("ada", "HISTORY_ERASED", 2, &[1, 3, 5]),
    ] {
        fixture.log(name, &[1, 3, 5]);
        let summary = fixture.json("auditor", AUDIT, status).await;
        assert_eq!(summary["problems"][0]["reason"], reason);
        assert_eq!(fixture.months("unjudged"), months);
    }
}

#[tokio::test]
async fn send_near_an_inexact_imported_time_is_never_clean() {
    let fixture = Fixture::start().await;
    // Each log has a send at 09:00 UTC on the 15th, which is an hour after the opt-out.
    for (name, time, flags, unjudged, wrongful) in [
        ("ada", "2025-03-15 09:00:00", "", &[3][..], &[5][..]),
        ("bob", "2025-03-15 09:00", "--time-zone Europe/Berlin", &[], &[3, 5]),
        ("cy", "2025-03-15", "--time-zone Europe/Berlin", &[3], &[5]),
        ("di", "2999-03-15 09:00", "", &[1, 3, 5], &[]),
    ] {
        let other = "other@example.com,2025-01-01T10:00:00Z";
        fixture.write(
            "list.csv",
            &format!("email,opted_out_at\n{other}\n{name}@example.com,{time}\n"),
        );
        let import = format!("import list.csv --purpose marketing --list {name} --restart {flags}");
        fixture.run("root", import.trim_end(), if name == "di" { 65 } else { 0 }).await;
        fixture.log(name, &[1, 3, 5]);
        fixture.run("auditor", AUDIT, if wrongful.is_empty() { 2 } else { 3 }).await;
        assert_eq!([fixture.months("unjudged"), fixture.months("wrongful")], [unjudged, wrongful]);
    }
}

#[tokio::test]
async fn send_near_an_inexact_consent_is_never_clean() {
    for (time, flags, unjudged, wrongful) in [
        ("2025-05-15 12:00:00", "", &[5][..], &[3][..]),
        ("2025-05-15", "--time-zone UTC", &[5], &[3]),
        ("2025-05-15 12:00:00", "--time-zone UTC", &[], &[3, 5]),
    ] {
        let fixture = Fixture::start().await;
        fixture.import("crm", ADA_IN_FEBRUARY).await;
        fixture.write("yes.csv", &format!("email,consented_at,via\nada@example.com,{time},form\n"));
        let load = "migrate consents yes.csv --purpose marketing.email --evidence-column via";
        fixture.run("root", format!("{load} {flags}").trim_end(), 0).await;
        fixture.log("ada", &[1, 3, 5, 7]);
        fixture.run("auditor", AUDIT, 3).await;
        assert_eq!([fixture.months("unjudged"), fixture.months("wrongful")], [unjudged, wrongful]);
    }
}

#[tokio::test]
async fn opt_out_dated_today_leaves_old_sends_clean() {
    let fixture = Fixture::start().await;
    let today = &SystemClock.now().timestamp().to_string()[..10];
    fixture.import("crm", &format!("email,unsubscribed_at\nada@example.com,{today}\n")).await;
    fixture.log("ada", &[1]);
    fixture.run("auditor", AUDIT, 0).await;
    let recently = Millis(SystemClock.now().0 - 3_600_000).timestamp();
    fixture.write("log.csv", &format!("email,sent_at\nada@example.com,{recently}\n"));
    let summary = fixture.run("auditor", AUDIT, 2).await;
    assert!(summary.contains("without an exact time"), "{summary}");
}

#[tokio::test]
async fn undone_import_and_bounce_are_no_opt_outs_but_a_removed_entry_was() {
    let fixture = Fixture::start().await;
    let import = fixture.import("wrong", ADA_IN_FEBRUARY).await;
    let undo = format!("import undo {}", import["import_id"].as_str().unwrap());
    let proposed = fixture.json("root", &undo, 0).await;
    let approve = format!("changes approve {}", proposed["change_id"].as_str().unwrap());
    fixture.run("approver", &approve, 0).await;
    test_support::eventually("the undo has finished", || async {
        let mut check =
            command_for(&fixture.node, "check --email ada@example.com --purpose marketing");
        (run(check.env("REFRAIN_TOKEN", "root")).await.0 == 0).then_some(())
    })
    .await;
    fixture.write("list.csv", &ADA_IN_FEBRUARY.replace("unsubscribed_at", "bounced_at"));
    fixture
        .run("root", "import list.csv --purpose marketing.email --list mx --bounces --restart", 0)
        .await;
    fixture.log("ada", &[1, 3]);
    fixture.run("auditor", AUDIT, 0).await;

    fixture.import("crm", ADA_IN_FEBRUARY).await;
    let remove = "opt-in --email ada@example.com --purpose marketing --list crm --evidence call";
    fixture.run("root", remove, 0).await;
    fixture.run("auditor", AUDIT, 3).await;
    assert_eq!(fixture.months("wrongful"), [3]);
}

#[tokio::test]
async fn double_opt_in_counts_from_its_confirmation() {
    let fixture = Fixture::start().await;
    fixture.import("crm", ADA_IN_FEBRUARY).await;
    let opt_in = "opt-in --email ada@example.com --purpose marketing.email --evidence form";
    let opt_in = format!("{opt_in} --confirm --said-at 2025-04-01T10:00:00Z");
    let requested = fixture.json("root", &opt_in, 0).await;
    let path = requested["confirmation_path"].as_str().unwrap();
    let form = [("content-type", "application/x-www-form-urlencoded")];
    send(&fixture.node, "POST", path, &form, "Confirm=Yes").await.assert_status(200);
    fixture.run("root", "check --email ada@example.com --purpose marketing.email", 0).await;
    fixture.log("ada", &[1, 5]);
    fixture.run("auditor", &format!("{AUDIT} --by email"), 3).await;
    assert_eq!(fixture.months("wrongful"), [5]);
}

#[tokio::test]
async fn console_charts_the_wrongful_rows_by_day() {
    let node = with_principals([]).await;
    let list = [("purpose", "marketing"), ("what", "import"), ("confirmed", "1")];
    post_file(&node, ("/console/lists/import", ""), &list, ADA_IN_FEBRUARY.as_bytes()).await;
    let log = "email,sent_at,job\nada@example.com,2025-02-01 10:30,weekly\n\
               ada@example.com,2025-02-03 00:30,win-back\nada@example.com,soon,weekly\n";
    let fields = [("purpose", "marketing.email"), ("by", "job"), ("time_zone", "Europe/Berlin")];
    let page = post_file(&node, ("/console/lists/audit", ""), &fields, log.as_bytes()).await.body;
    for text in [
        "1 of 3 rows (33.34%) followed an opt-out",
        "<title>2025-02-02: 0</title>",
        "<title>2025-02-03: 1</title>",
        "win-back",
        "1 row could not be judged",
        "left 2026.wrongful.csv",
    ] {
        assert!(page.contains(text), "{text}: {page}");
    }
}
