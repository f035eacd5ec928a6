//! `refrain migrate`: loading consents and comparing decisions.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;
use test_support::{Node, assert_contains, expect};

const LOAD: &str = "migrate consents --time-column at --evidence-column source";
const COMPARE: &str = "migrate compare --opted-out-if out=t";

struct Fixture {
    node: Node,
    files: TempDir,
    _data: TempDir,
}

impl Fixture {
    async fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        Self {
            node: Node::start_single(&data).await,
            files: tempfile::tempdir().unwrap(),
            _data: data,
        }
    }

    /// Runs a command for `marketing.email`, and returns both output streams.
    #[track_caller]
    fn run(&self, line: &str, status: i32) -> String {
        let args = line.split(' ').chain(["--purpose", "marketing.email"]);
        let output = self.node.run(&args.collect::<Vec<_>>());
        expect(&output, status);
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    #[track_caller]
    fn read(&self, line: &str, csv: &str, status: i32) -> String {
        let path = self.files.path().join("export.csv");
        fs::write(&path, csv).unwrap();
        self.run(&format!("{line} {}", path.display()), status)
    }

    fn check(&self, name: &str, status: i32) -> Value {
        let line = format!("check --email {name}@example.com -o json");
        serde_json::from_str(&self.run(&line, status)).unwrap()
    }
}

#[tokio::test]
async fn consent_revokes_only_earlier_opt_outs_and_loads_once() {
    let test = Fixture::start().await;
    let opt_outs = "email,unsubscribed_at
        ada@example.com,2024-03-02T09:00:00Z
        bob@example.com,2024-03-02T09:00:00Z
        eve@example.com,2024-03-02T09:00:00Z";
    test.read("import", opt_outs, 0);
    // Without an offset, the third time could precede the opt-out.
    let consents = "email,at,source
        ada@example.com,2024-03-02 09:00:01.123456+00,form
        bob@example.com,2024-03-02T09:00:00Z,form
        eve@example.com,2024-03-02 18:00:00,form
        kim@example.com,2020-01-01,form";
    // The cluster never treats a repeated opt-in with an expiry as redundant.
    let load = format!("{LOAD} --valid-for 30000");
    for (line, status) in [(&format!("{load} --dry-run"), 3), (&load, 0)] {
        let output = test.read(line, consents, 0);
        for count in ["1 recorded", "1 resubscribed", "2 superseded"] {
            assert_contains(&output, &[count]);
        }
        test.check("ada", status);
    }
    test.check("bob", 3);
    test.check("eve", 3);
    let before = test.check("kim", 0);
    assert_eq!(before["reason"], "OPTED_IN");
    assert_contains(&test.read(&load, consents, 0), &["2 unchanged"]);
    assert_eq!(test.check("kim", 0)["revision"], before["revision"]);
    test.run("opt-out --email kim@example.com", 0);
    assert_contains(&test.read(&load, consents, 0), &["3 superseded"]);
    test.check("kim", 3);
}

#[tokio::test]
async fn doubtful_consent_is_rejected() {
    let test = Fixture::start().await;
    for (column, cells, expected) in [
        ("name", ",form,", "EXPRESSED_AT_REQUIRED"),
        ("name", "1970-01-01,form,", "EXPRESSED_AT_REQUIRED"),
        ("name", "2999-01-01,form,", "EXPRESSED_AT_INVALID"),
        ("name", "03/04/2024,form,", "--date-format"),
        ("name", "2024-03-02,NULL,", "EVIDENCE_REQUIRED"),
        ("name", "2024-03-02,form", "ROW_FIELD_COUNT"),
        ("name", "2024-03-02,false,", "ROW_NOT_CONSENT"),
        ("name", "2024-03-02,withdraw,", "ROW_NOT_CONSENT"),
        ("name", "2024-03-02,Revoked,", "ROW_NOT_CONSENT"),
        ("granted", "2024-03-02,form,f", "could limit"),
        ("state", "2024-03-02,form,withdrawn", "could limit"),
        ("brand_id", "2024-03-02,form,2", "could limit"),
        ("unsubscribed", "2024-03-02,form,t", "ROW_NOT_CONSENT"),
        ("withdrawn_at", "2024-03-02,x,2024-03-02", "ROW_NOT_CONSENT"),
        ("status", "2024-03-02,form,pending", "ROW_NOT_CONSENT"),
        ("marketing_opt_in", "2024-03-02,form,", "ROW_NOT_CONSENT"),
        ("confirmed_at", "2024-03-02,form,", "ROW_NOT_CONSENT"),
        ("expires_at", "2024-03-02,form,soon", "the expiry"),
        ("channel", "2024-03-02,form,sms", "--only-if"),
        ("email 2", "2024-03-02,x,bob@example.com", "several columns"),
    ] {
        let csv = format!("email,at,source,{column}\nada@example.com,{cells}\n");
        assert_contains(&test.read(LOAD, &csv, 65), &[expected]);
    }
    for column in [" updated_at", " sms_consent_at", " revoked_at", " SystemModstamp"] {
        let csv = format!("email,{column},source\nada@example.com,2024-03-02,form\n");
        assert_contains(&test.read(&LOAD.replace(" at", column), &csv, 65), &["time of consent"]);
    }
    assert_eq!(test.check("ada", 0)["reason"], "DEFAULT_ALLOW");
}

#[tokio::test]
async fn corrected_report_can_be_loaded() {
    let test = Fixture::start().await;
    let path = test.files.path().join("report.csv");
    let csv = "email,phone,at,source,unsubscribed_at,status
        ada@example.com,555,2024-03-02,form,2023-01-01,subscribed
        bob@example.com,+12025550101,soon,form,,subscribed";
    let load = format!("{LOAD} --column phone=phone --report {}", path.display());
    assert_contains(&test.read(&load, csv, 65), &["1 recorded"]);
    let corrected = fs::read_to_string(&path).unwrap().replace("soon", "2024-03-02");
    assert_contains(&corrected, &["IDENTIFIER_IGNORED,ignored the identifier in `phone`"]);
    assert_contains(&test.read(&load, &corrected, 0), &["1 recorded"]);
    assert_contains(&test.run("check --phone +12025550101", 0), &["OPTED_IN"]);
    test.run(&format!("{load} {}", path.display()), 64);
}

#[tokio::test]
async fn comparison_explains_differences_in_both_directions() {
    let test = Fixture::start().await;
    test.read("import --list old", "email\nada@example.com\n", 0);
    test.run("opt-in --email bob@example.com --phone +12025550101 --evidence form", 0);
    test.run("opt-out --phone +12025550101", 0);
    let csv = "id,email,out
        1,ada@example.com,t
        2,bob@example.com,f
        3,eve@example.com,";
    let compare = format!("{COMPARE} --column account=id");
    let output = test.read(&compare, csv, 2);
    for expected in [
        "line 2: allowed: `id`: No preference is recorded",
        "`email` is denied. (DEFAULT_ALLOW)",
        "line 3: denied: `email`: The person opted out of marketing.email",
        "for a linked phone number",
        "1 same",
    ] {
        assert_contains(&output, &[expected]);
    }
    let output = test.read(&format!("{COMPARE} --exported-at 1h"), csv, 0);
    assert_contains(&output, &["line 3: changed"]);
    let output = test.read(COMPARE, "email,out\nada@example.com,f\n", 2);
    assert_contains(&output, &["on the list old"]);
    let csv = "email,out,do_not_email\nada@example.com,t,0\neve@example.com,f,1\n";
    assert_contains(&test.read(COMPARE, csv, 2), &["line 3: allowed"]);
    for unclear in
        ["", "eve@example.com,true\n", "eve,t\n", "eve@example.com,U\n", "eve@example.com\n"]
    {
        test.read(COMPARE, &format!("email,out\n{unclear}"), 65);
    }
}

#[tokio::test]
async fn consent_log_keeps_withdrawals_and_expiries() {
    let test = Fixture::start().await;
    let csv = "id,email,at,source,action,brand,expires_at
        1,ada@example.com,2024-01-01,form,grant,a,
        2,na1990@example.com,2024-01-01,form,grant,a,2099-01-01
        3,eve@example.com,2024-01-01,form,grant,a,2024-07-01
        ,ADA@example.com,2024-06-01,form,withdraw,a,
        2,na1990@example.com,2023-06-01,form,withdraw,a,
        2,na1990@example.com,2024-06-01,form,withdraw,b,";
    let flags = "--only-if action=grant --only-if brand=a --column account=id --valid-for 30000";
    let output = test.read(&format!("{LOAD} {flags}"), csv, 65);
    assert_contains(&output, &["line 2: rejected: line 5 may withdraw"]);
    assert_eq!(test.check("ada", 0)["reason"], "DEFAULT_ALLOW");
    assert_eq!(test.check("na1990", 0)["reason"], "OPTED_IN");
    assert_eq!(test.check("eve", 3)["reason"], "CONSENT_ENDED");
    let shortened = csv.replace("2099", "2025");
    test.read(&format!("{LOAD} {flags}"), &shortened, 65);
    assert_eq!(test.check("na1990", 3)["reason"], "CONSENT_ENDED");

    let path = test.files.path().join("report.csv");
    let flags = "--only-if list_status=subscribed --only-if channel=email";
    let load = format!("{LOAD} {flags} --report {}", path.display());
    let mut csv = "email,at,source,list_status,channel
        kim@example.com,2024-01-01,form,subscribed,email
        kim@example.com,,,unsubscribed,all"
        .to_owned();
    for _ in 0..3 {
        assert_contains(&test.read(&load, &csv, 65), &["1 ROW_WITHDRAWN"]);
        csv = fs::read_to_string(&path).unwrap();
    }
}

#[tokio::test]
async fn unrelated_rows_and_columns_need_no_flags() {
    let test = Fixture::start().await;
    let csv = ",email,at,source,consent_type,OPTIN_IP,TIMEZONE
        0,ada@example.com,2024-01-01,form,email,192.0.2.1,UTC
        1,ada@example.com,2024-01-01,form,sms,192.0.2.1,UTC";
    let output = test.read(&format!("{LOAD} --only-if consent_type=email"), csv, 0);
    assert_contains(&output, &["1 recorded", "1 skipped"]);
}

#[tokio::test]
async fn default_does_not_agree_with_an_opt_out() {
    let test = Fixture::start().await;
    let put = ["purpose", "put", "marketing.email", "--default-in", "EU=deny"];
    expect(&test.node.run(&put), 0);
    let csv = "email,unsubscribed\nada@example.com,t\n";
    assert_contains(&test.read("migrate compare", csv, 2), &["line 2: allowed", "DEFAULT_DENY"]);
    test.read("import", csv, 0);
    test.read("migrate compare", csv, 0);
}

#[tokio::test]
async fn consent_is_not_superseded_by_a_bounce_or_by_another_user_of_a_number() {
    let test = Fixture::start().await;
    for name in ["ada", "bob", "kim"] {
        let email = format!("{name}@example.com");
        let link = ["identifiers", "link", "--email", &email, "--phone", "+12025550142"];
        expect(&test.node.run(&link), 0);
    }
    test.run("opt-out --email kim@example.com --said-at 2024-01-01", 0);
    test.run("opt-out --email ada@example.com", 0);
    test.read("import --bounces --list bounces", "email\neve@example.com", 0);
    let consents = "email,at,source
        ada@example.com,2024-06-01T10:00:00Z,form
        bob@example.com,2024-06-01T10:00:00Z,form
        eve@example.com,2024-06-01T10:00:00Z,form
        kim@example.com,2024-06-01T10:00:00Z,form";
    let report = test.read(LOAD, consents, 0);
    // Kim's older opt-out had also denied Bob, but restoring it must not give Bob one of his own.
    assert_contains(&report, &["2 recorded", "1 resubscribed", "line 2: superseded"]);
    test.check("bob", 0);
    assert_eq!(test.check("eve", 3)["reason"], "BOUNCED");
}

#[tokio::test]
async fn bounce_agrees_only_with_a_bounce() {
    let test = Fixture::start().await;
    let file = |status: &str| {
        format!("email,status\nada@example.com,{status}\nbob@example.com,subscribed\n")
    };
    test.read("import --list bounces", &file("hard bounce"), 0);
    test.read("migrate compare", &file("hard bounce"), 0);
    assert_contains(
        &test.read("migrate compare", &file("unsubscribed"), 2),
        &["allowed", "BOUNCED"],
    );
    assert_contains(&test.read("migrate compare", &file("subscribed"), 2), &["denied", "BOUNCED"]);
    test.read("import", &file("unsubscribed"), 0);
    test.read("import --list later", &file("hard bounce"), 0);
    test.read("migrate compare", &file("unsubscribed"), 0);
}

#[tokio::test]
async fn log_whose_opt_outs_are_superseded_can_agree() {
    let test = Fixture::start().await;
    let csv = "email,action,timestamp
        ada@example.com,unsubscribe,2024-01-01
        ada@example.com,subscribe,2024-02-01";
    test.read("migrate compare", csv, 0);
    test.read("migrate compare --opted-out-if action=unsubscribe", csv, 0);
}

#[tokio::test]
async fn file_without_a_status_can_agree() {
    let test = Fixture::start().await;
    let csv = "email\nada@example.com\n";
    assert_contains(&test.read("migrate compare", csv, 2), &["--subscribers"]);
    test.read("migrate compare --subscribers", csv, 0);
    test.read("migrate compare --opted-out-if email=", csv, 0);
    test.read("import", csv, 0);
    test.read("migrate compare", csv, 0);
    test.read("migrate compare --subscribers", csv, 2);
    let csv = "email,out,do_not_email\nada@example.com,f,1\n";
    assert_contains(&test.read(COMPARE, csv, 65), &["no row matches"]);
    test.read(&format!("{COMPARE} --subscribers"), csv, 64);
}

#[tokio::test]
async fn mass_revocation_needs_a_flag_and_can_be_restored() {
    let test = Fixture::start().await;
    let file = |header: &str, rows: u32, cells: &str| {
        let rows = (0..rows).map(|number| format!("p{number}@example.com,{cells}\n"));
        std::iter::once(format!("email,{header}\n")).chain(rows).collect::<String>()
    };
    test.read("import", &file("unsubscribed_at", 51, "2024-01-01"), 0);
    let consents = |rows| file("at,source", rows, "2025-01-01,form");
    assert_contains(&test.read(LOAD, &consents(51), 65), &["--allow-revocations"]);
    assert_contains(
        &test.read(&format!("{LOAD} --dry-run"), &consents(50), 0),
        &["50 resubscribed"],
    );
    test.check("p0", 3);

    let output = test.read(&format!("{LOAD} --allow-revocations"), &consents(51), 0);
    test.check("p50", 0);
    let command = output.lines().find_map(|line| line.split_once("to restore them: refrain "));
    let restored = test.node.run(&command.unwrap().1.split(' ').collect::<Vec<_>>());
    assert_contains(&expect(&restored, 0), &["51 rows revoked a consent"]);
    assert_contains(&test.read(LOAD, &consents(51), 0), &["51 superseded"]);
}

#[tokio::test]
async fn nothing_is_revoked_without_a_record() {
    let test = Fixture::start().await;
    test.read("import", "email,unsubscribed_at\nada@example.com,2024-01-01\n", 0);
    let missing = test.files.path().join("missing");
    let load = format!("{LOAD} --revoked-dir {}", missing.display());
    let output = test.read(&load, "email,at,source\nada@example.com,2025-01-01,form\n", 1);
    assert_contains(&output, &["cannot record an opt-out"]);
    test.check("ada", 3);
}

#[tokio::test]
async fn report_keeps_the_changes_of_a_failed_run() {
    let test = Fixture::start().await;
    test.read("import", "email,unsubscribed_at\nbob@example.com,2024-01-01\n", 0);
    let (report, dir) = (test.files.path().join("report.csv"), test.files.path().join("revoked"));
    let flags = format!("--report {} --revoked-dir {}", report.display(), dir.display());
    let load = format!("{LOAD} --column account=id {flags}");
    test.run("opt-in --email ada@example.com --id account:1 --evidence form", 0);
    // The first row joins two accounts, and the second cannot be recorded as revoked.
    let csv =
        "id,email,at,source\n2,ada@example.com,2025-01-01,form\n3,bob@example.com,2025-01-01,form";
    test.read(&load, csv, 1);
    assert_contains(&fs::read_to_string(&report).unwrap(), &["JOINED_ACCOUNTS"]);
    fs::create_dir(dir).unwrap();
    assert_contains(&test.read(&load, csv, 0), &["1 unchanged"]);
    assert_contains(&fs::read_to_string(&report).unwrap(), &["JOINED_ACCOUNTS", "resubscribed"]);
    test.read(&load, csv, 0);
    assert_eq!(fs::read_to_string(&report).unwrap().lines().count(), 1);
}

#[tokio::test]
async fn repeated_run_settles_the_unconfirmed_rows() {
    let test = Fixture::start().await;
    let csv = "email,at,source\nada@example.com,2025-01-01,form\n";
    test.read(LOAD, csv, 0);
    let unconfirmed = |name: &str, line: u32| {
        format!(
            "{name}@example.com,2025-01-01,form,{line},unconfirmed,OUTCOME_UNKNOWN,\
             \"the request failed, and may have been applied\"\n"
        )
    };
    let settled = "joe@example.com,2025-01-01,form,5,resubscribed,OPT_OUT_REVOKED,\n".to_owned();
    let earlier = [
        unconfirmed("ada", 2),
        unconfirmed("bob", 3),
        unconfirmed("eve", 4),
        unconfirmed("joe", 5),
        settled,
    ];
    fs::write(test.files.path().join("report.csv.unfinished"), earlier.concat()).unwrap();
    let report = test.files.path().join("report.csv");
    let load = format!("{LOAD} --report {}", report.display());
    test.read(&load, &format!("{csv}bob@example.com,2025-01-01,form\n"), 0);
    let report = fs::read_to_string(&report).unwrap();
    assert_contains(&report, &["form,2,recorded,EARLIER_RUN", &earlier[2], &earlier[4]]);
    assert_eq!(report.lines().count(), 4, "{report}");
}

#[tokio::test]
async fn every_opt_out_outranks_an_undated_consent() {
    let test = Fixture::start().await;
    let opt_out = |name: &str| format!("email,unsubscribed_at\n{name}@example.com,2000-01-02\n");
    test.read("import", &opt_out("bob"), 0);
    let csv = "email,Accepts Marketing\nada@example.com,yes\nbob@example.com,yes\n";
    assert_contains(&test.read("migrate consents", csv, 65), &["--undated"]);
    let load = "migrate consents --undated";
    assert_contains(&test.read(load, csv, 0), &["1 recorded", "1 superseded"]);
    assert_eq!(test.check("ada", 0)["reason"], "OPTED_IN");
    assert_contains(&test.read(load, csv, 0), &["1 unchanged"]);
    test.read("import", &opt_out("ada"), 0);
    test.check("ada", 3);
}

#[tokio::test]
async fn commands_share_a_saved_mapping() {
    let test = Fixture::start().await;
    let path = test.files.path().join("crm.toml");
    let (save, read) =
        (format!("--save-mapping {}", path.display()), format!("--mapping {}", path.display()));
    let csv = "Contact,Phone,Stage,at,source,EffectiveTo
        ada@example.com,+12025550100,gone,,,
        bob@example.com,+12025550100,member,2025-01-01,form,2099-01-01
        eve@example.com,+12025550100,member,2025-01-01,form,2025-06-01";
    test.read(&format!("import --dry-run --opted-out-if Stage=gone {save}"), csv, 0);
    let flags = "--only-if Stage=member --expiry-column EffectiveTo";
    assert_contains(&test.read(&format!("{LOAD} {flags} {read} {save}"), csv, 0), &["2 recorded"]);
    assert_contains(&test.read(&format!("migrate consents {read}"), csv, 0), &["2 unchanged"]);
    assert_eq!(test.check("eve", 3)["reason"], "CONSENT_ENDED");
    assert_contains(&test.run("check --phone +12025550100", 0), &["DEFAULT_ALLOW"]);
    assert_contains(&test.read(&format!("migrate compare {read}"), csv, 2), &["line 2: allowed"]);
    assert_contains(&test.read(&format!("import {read}"), csv, 0), &["imported 1 of 3"]);
    for command in ["import", "migrate consents", "migrate compare", "scrub"] {
        let output = test.read(
            &format!("{command} {read}"),
            &csv.replace("EffectiveTo", "EffectiveTo,Tier"),
            65,
        );
        assert_contains(&output, &["does not know `Tier`"]);
    }
}
