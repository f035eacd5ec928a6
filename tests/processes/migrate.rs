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
    let load = format!("{LOAD} --report {}", path.display());
    assert_contains(&test.read(&load, csv, 65), &["1 recorded"]);
    let corrected = fs::read_to_string(&path).unwrap().replace("soon", "2024-03-02");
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
        "line 2: allowed: `id`: no preference is recorded; `email` is denied (DEFAULT_ALLOW)",
        "line 3: denied: `email`: opt-out of marketing.email",
        "from a linked identifier",
        "1 same",
    ] {
        assert_contains(&output, &[expected]);
    }
    let output = test.read(&format!("{COMPARE} --exported-at 1h"), csv, 0);
    assert_contains(&output, &["line 3: changed"]);
    let output = test.read(COMPARE, "email,out\nada@example.com,f\n", 2);
    assert_contains(&output, &["from the list old"]);
    let output = test.read(COMPARE, "email,out,do_not_email\nada@example.com,t,1\n", 65);
    assert_contains(&output, &["may also mark opt-outs"]);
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
