//! `refrain import`: rejected rows, interruptions and resumption.

use std::{io::Write as _, path::PathBuf, process::Stdio};

use refrain::proto::v1::Purpose;
use test_support::{assert_contains, root};
use tonic::Code;

use super::{json, refrain_command, run, status, stderr, stdout};
use crate::fake::{Fake, Fault, error_status, permission_denied};

/// A CSV file in a temporary directory.
struct Csv {
    dir: tempfile::TempDir,
}

impl Csv {
    fn new(text: impl AsRef<[u8]>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("list.csv"), text).unwrap();
        Self { dir }
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join("list.csv")
    }

    fn sidecar(&self) -> PathBuf {
        self.dir.path().join("list.csv.refrain-import")
    }

    fn import(&self, node: &Fake, flags: &str) -> std::process::Output {
        run(node, &format!("import {} {flags}", self.path().display()))
    }
}

fn csv_with_rows(count: u32) -> String {
    let rows = (0..count).map(|number| format!("p{number}@example.com,marketing.email\n"));
    std::iter::once("email,purposes\n".to_owned()).chain(rows).collect()
}

#[test]
fn invalid_rows_are_reported_and_valid_rows_imported() {
    let node = Fake::start();
    let csv = Csv::new(
        b"# a list\nemail,purposes,when\na@example.com,sale,x\nc@example.com,unknown.thing,x\n\
          b@example.com\n\xff,sale,x\nd@example.com,sale;sharing,x\n",
    );
    let report = csv.dir.path().join("refused.csv");
    let output = csv.import(&node, &format!("--report {}", report.display()));
    assert_eq!(status(&output), 65);
    let text = stdout(&output);
    assert!(text.starts_with("imported 2 of 5 rows: 2 new"), "{text}");
    assert_contains(&text, &["line 4: no such purpose (PURPOSE_UNKNOWN)", "line 5: ", "line 6: "]);
    assert!(stderr(&output).contains("ignored columns: when"));
    let report = std::fs::read_to_string(report).unwrap();
    let lines = report.lines().skip(1).map(|row| row.split(',').next());
    let lines: Vec<_> = lines.flatten().collect();
    assert_eq!(lines, ["4", "5", "6"], "{report}");
    assert!(!csv.sidecar().exists());
    assert_eq!(node.model().events.len(), 2);

    let output = csv.import(&node, "--output json");
    let result = json(&output.stdout);
    assert_eq!((&result["rows"], &result["refused"]), (&5.into(), &3.into()));
    assert_eq!(result["refusals"][0]["line"], 4);
}

#[test]
fn leading_rows_are_imported_or_reported() {
    let node = Fake::start();
    let csv = Csv::new("Name;Rufnummer\nAnn;0151 12345678\nBob;+49 151 12345679\n");
    let output = csv.import(&node, "--purpose sale --region DE");
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    let text = stdout(&output);
    assert!(text.starts_with("imported 2 of 2 rows: 2 new"), "{text}");

    let csv = Csv::new("a@example.com@\nc@example.com\n");
    let output = csv.import(&node, "--purpose sale");
    assert_eq!(status(&output), 65);
    let text = stdout(&output);
    assert!(text.starts_with("imported 1 of 2 rows"), "{text}");
    assert!(text.contains("line 1: "), "{text}");
}

#[test]
fn invalid_timestamp_is_reported_and_row_is_imported() {
    let node = Fake::start();
    let csv = Csv::new(
        "email,created_at,unsub_time\na@example.com,x,2026-03-02 09:14:02\nb@example.com,x,soon\n",
    );
    let output = csv.import(&node, "--purpose sale");
    let text = stdout(&output);
    assert_eq!(status(&output), 65, "{text}");
    assert!(text.starts_with("imported 2 of 2 rows: 2 new"), "{text}");
    assert!(text.contains("\n  line 3: invalid date or time"), "{text}");
    assert!(!text.contains("line 2"), "{text}");
    assert!(stderr(&output).contains("ignored columns: created_at\n"));

    let output = csv.import(&node, "--purpose sale -o json");
    assert_eq!(json(&output.stdout)["untimed"], 1);
    let output = csv.import(&node, "--purpose sale --time-column when");
    assert_eq!(status(&output), 65, "{}", stderr(&output));
}

#[test]
fn ambiguous_row_is_held_back_until_a_flag_resolves_it() {
    let node = Fake::start();
    let csv = Csv::new("email,status\na@example.com,cleaned\nb@example.com,paused\n");
    let output = csv.import(&node, "--purpose marketing.email");
    let text = stderr(&output);
    assert_eq!((status(&output), node.model().events.len()), (65, 1), "{text}");
    assert_contains(&text, &["`paused` (1 row)", "--opted-out-if status=cleaned "]);
    assert!(!text.contains('@') && !csv.sidecar().exists(), "{text}");

    let saved = csv.dir.path().join("mapping.toml").display().to_string();
    let flags = "--purpose marketing.email --opted-out-if status=cleaned --dry-run";
    let preview = stdout(&csv.import(&node, &format!("{flags} --save-mapping {saved}")));
    let mapping = std::fs::read_to_string(&saved).unwrap();
    assert!(preview.ends_with(&mapping), "{preview}");
    let output = csv.import(&node, &format!("--mapping {saved}"));
    assert!(stdout(&output).starts_with("imported 1 of 2 rows"), "{}", stderr(&output));

    let list = csv.path().display().to_string();
    for misuse in [
        format!("--mapping {list}"),
        format!("{flags} --save-mapping {list}"),
        format!("{flags} --report {list}"),
        format!("--mapping {saved} --report {saved}"),
    ] {
        let output = csv.import(&node, &misuse);
        assert_eq!(status(&output), 64, "{}", stderr(&output));
        assert!(!stderr(&output).contains('@'));
    }
}

#[test]
fn saved_filter_is_rejected_for_another_channel() {
    let node = Fake::start();
    let csv = Csv::new("email,email_status,sms_status\na@example.com,unsubscribed,subscribed\n");
    let saved = csv.dir.path().join("mapping.toml").display().to_string();
    let flags = "--purpose marketing.email --only-if email_status=unsubscribed --dry-run";
    assert_eq!(status(&csv.import(&node, &format!("{flags} --save-mapping {saved}"))), 0);
    let output = csv.import(&node, &format!("--purpose marketing.sms --mapping {saved}"));
    assert_eq!(status(&output), 64);
    assert_contains(&stderr(&output), &["`email_status` was saved for marketing.email"]);
}

#[test]
fn saved_tag_is_rejected_for_another_channel() {
    let node = Fake::start();
    let csv = Csv::new("email,phone,Tags\na@example.com,+12025550101,no-email\n");
    let saved = csv.dir.path().join("mapping.toml").display().to_string();
    let flags = "--purpose marketing.email --opted-out-if Tags=no-email --dry-run";
    assert_eq!(status(&csv.import(&node, &format!("{flags} --save-mapping {saved}"))), 0);
    let flags = format!("--purpose marketing.sms --mapping {saved} --dry-run");
    let output = csv.import(&node, &flags);
    assert_eq!(status(&output), 64);
    assert_contains(&stderr(&output), &["rule for `no-email` was saved for marketing.email"]);
}

#[test]
fn filter_that_matches_no_row_is_a_json_warning() {
    let node = Fake::start();
    let csv = Csv::new("email,list,status\na@example.com,Weekly,unsubscribed\n");
    let output = csv.import(&node, "--purpose marketing.email --only-if list=News -o json");
    assert_contains(&stderr(&output), &["warning", "no row has the value `News`"]);
}

#[test]
fn dry_run_previews_rows_without_sending() {
    let node = Fake::start();
    let csv = Csv::new("E-Mail;Tel\nada@example.com;n/a\nnobody;\n");
    let output = csv.import(&node, "--purpose sale --dry-run");
    let (text, notes) = (stdout(&output), stderr(&output));
    assert_eq!(status(&output), 65, "{text}{notes}");
    assert_contains(&notes, &["reading email from `E-Mail`, phone from `Tel`"]);
    assert!(text.contains("would send 1 of 2 rows"), "{text}");
    assert_contains(&text, &["line 2: email a**@*******.*** would be opted out of sale"]);
    assert!(text.contains("line 3: ") && !text.contains("ada@"), "{text}");
    assert!(node.model().events.is_empty() && !csv.sidecar().exists());
}

#[test]
fn interrupted_import_resumes_with_same_command() {
    let (first, node) = Fake::pair();
    let mut text = csv_with_rows(2_500);
    text.insert_str("email,purposes\n".len(), "bad line\nq@example.com,unknown.thing\n");
    let csv = Csv::new(text);
    // The progress query and the first batch succeed. The second batch is applied, but its response
    // is lost. The third is in flight at that time and is not applied.
    node.model().import_stalls_at = Some(2_000);
    let lost = error_status(Code::Internal, "MADE_UP", "unknown");
    first.fail([Fault::None, Fault::None, Fault::ApplyThenFail(lost)]);
    let failed = csv.import(&first, "");
    assert_eq!(status(&failed), 1, "{}", stderr(&failed));
    assert!(stderr(&failed).contains("run the same command again"));
    assert!(csv.sidecar().exists());
    // The third batch can outlive the process that sent it, in the node's socket buffer.
    first.kill();
    node.model().import_stalls_at = None;

    let changed = std::fs::read_to_string(csv.path()).unwrap();
    std::fs::write(csv.path(), format!("{changed}more@example.com,sale\n")).unwrap();
    assert_eq!(status(&csv.import(&node, "")), 65);
    std::fs::write(csv.path(), changed).unwrap();
    assert_eq!(status(&csv.import(&node, "--purpose sale")), 65);

    let output = csv.import(&node, "");
    let text = stdout(&output);
    assert_eq!(status(&output), 65, "{}", stderr(&output));
    assert_contains(&stderr(&output), &["after row 2,000"]);
    // The report lists two bad rows: one that the node rejected in the first run, and one that
    // fails to parse in both runs.
    assert_contains(&text, &["line 2: ", "line 3: "]);
    assert_contains(&text, &["1,000 imported by an earlier run", "are not counted"]);
    assert!(!csv.sidecar().exists());
    assert_eq!(node.model().events.len(), 2_500);
}

#[test]
fn output_file_cannot_replace_list_on_standard_input() {
    let (node, text) = (Fake::start(), csv_with_rows(1));
    let csv = Csv::new(&text);
    for flag in ["--report", "--save-mapping"] {
        let mut command = refrain_command(&node);
        command.args(["import", "-", "--list", "a", flag]).arg(csv.path());
        command.stdin(std::fs::File::open(csv.path()).unwrap());
        assert_eq!(status(&command.output().unwrap()), 64);
        assert_eq!(std::fs::read_to_string(csv.path()).unwrap(), text);
    }
}

#[test]
fn invalid_import_id_is_usage_error() {
    let node = Fake::start();
    let csv = Csv::new(csv_with_rows(1));
    let bad = error_status(Code::InvalidArgument, "REQUEST_ID_INVALID", "not_applied");
    node.fail([Fault::Reject(bad)]);
    let output = csv.import(&node, "--import-id x");
    assert_eq!(status(&output), 64);
    assert_contains(&stderr(&output), &["--import-id must be a version 7 UUID"]);
    assert!(!stderr(&output).contains("rows imported so far are saved"), "{}", stderr(&output));
}

#[test]
fn denied_import_reports_saved_rows_only_if_there_are_any() {
    // The first call is the progress query.
    for (accepted_calls, has_saved_rows) in [(0, false), (2, true)] {
        let node = Fake::start();
        let denied = error_status(Code::PermissionDenied, "PERMISSION_DENIED", "not_applied");
        node.fail((0..accepted_calls).map(|_| Fault::None).chain([Fault::Reject(denied)]));
        let output = Csv::new(csv_with_rows(1_500)).import(&node, "");
        assert_eq!(status(&output), 77);
        assert_eq!(stderr(&output).contains("saved"), has_saved_rows, "{}", stderr(&output));
    }
}

#[test]
fn resume_fails_if_rows_with_a_lost_response_changed() {
    let node = Fake::start();
    let text = csv_with_rows(4_000);
    let csv = Csv::new(&text);
    let lost = Fault::ApplyThenFail(error_status(Code::Internal, "MADE_UP", "unknown"));
    node.fail((0..4).map(|_| Fault::None).chain([lost]));
    assert_eq!(status(&csv.import(&node, "")), 1);
    std::fs::write(csv.path(), text.replace("p3500@", "q3500@")).unwrap();
    let output = csv.import(&node, "");
    assert_eq!(status(&output), 65, "{}", stdout(&output));
    assert_contains(&stderr(&output), &["the file has changed"]);
}

#[test]
fn resume_fails_if_imported_rows_changed() {
    let node = Fake::start();
    let text = csv_with_rows(6_000);
    let offset = text.find("p4000@").unwrap();
    assert!(offset > 64 << 10, "the edit must be beyond the first 64 KiB");
    let csv = Csv::new(&text);
    node.fail((0..6).map(|_| Fault::None).chain([permission_denied()]));
    assert_eq!(status(&csv.import(&node, "")), 77);
    assert_eq!(node.model().events.len(), 5_000);

    let mut changed = text.clone();
    changed.replace_range(offset..=offset, "q");
    // Build a file with the same size as the original, but with fewer rows than have already been
    // imported.
    let shorter = format!("{}#{}", &text[..offset], "x".repeat(text.len() - offset - 1));
    for other in [changed, shorter] {
        std::fs::write(csv.path(), other).unwrap();
        let output = csv.import(&node, "");
        assert_eq!(status(&output), 65, "{}", stdout(&output));
        let text = stderr(&output);
        assert!(text.contains("the file has changed"), "{text}");
        assert!(text.contains("--restart"), "{text}");
        assert_eq!(node.model().events.len(), 5_000);
    }
    std::fs::write(csv.path(), text).unwrap();
    let output = csv.import(&node, "");
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert_eq!(node.model().events.len(), 6_000);
}

#[test]
fn import_resumes_after_failure_with_batches_pending_at_gates() {
    let node = Fake::start();
    // During the first run, the gates never confirm that they have applied a batch.
    node.model().gates_pending_until = Some(3_000);
    node.model().gate_wait_error = Some(tonic::Status::permission_denied("revoked"));
    let csv = Csv::new(csv_with_rows(4_500).replacen("marketing.email", "unknown.thing", 1));
    node.fail((0..4).map(|_| Fault::None).chain([permission_denied()]));
    assert_eq!(status(&csv.import(&node, "")), 77);

    node.model().gate_wait_error = None;
    let output = csv.import(&node, "");
    let (text, notes) = (stdout(&output), stderr(&output));
    assert!(notes.contains("after row 3,000"), "{notes}");
    assert!(text.starts_with("imported 4,499 of 4,500 rows: 4,499 new"), "{text}");
    assert!(text.contains("line 2: no such purpose"), "{text}");
}

#[test]
fn import_without_progress_can_rerun_with_different_flags() {
    let node = Fake::start();
    let csv = Csv::new("email\nada@example.com\n");
    let output = csv.import(&node, "");
    assert_eq!(status(&output), 65);
    assert!(stderr(&output).contains("--purpose"));
    assert!(!csv.sidecar().exists());
    node.fail([Fault::None, permission_denied()]);
    let output = csv.import(&node, "--purpose sale --namespace nowhere");
    assert_eq!(status(&output), 77);
    assert!(csv.sidecar().exists());
    let output = csv.import(&node, "--purpose sale");
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert!(!stderr(&output).contains("row 0"), "{}", stderr(&output));
    assert!(!csv.sidecar().exists());
}

#[test]
fn import_restarts_if_cluster_lost_progress() {
    let node = Fake::start();
    let csv = Csv::new(csv_with_rows(1_500));
    node.fail([Fault::None, Fault::None, permission_denied()]);
    assert_eq!(status(&csv.import(&node, "")), 77);
    node.model().imports.clear();
    let output = csv.import(&node, "");
    assert_eq!(status(&output), 0);
    assert_contains(&stderr(&output), &["starting over"]);

    node.fail([Fault::None, Fault::None, permission_denied()]);
    assert_eq!(status(&csv.import(&node, "")), 77);
    assert_eq!(status(&csv.import(&node, "--restart")), 0);
    assert!(!csv.sidecar().exists());
}

#[test]
fn stdin_import_resumes_with_import_id() {
    let node = Fake::start();
    let import = |flags: &str| {
        let mut child = refrain_command(&node)
            .args(["import", "-"])
            .args(flags.split_whitespace())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(csv_with_rows(1_500).as_bytes()).unwrap();
        child.wait_with_output().unwrap()
    };
    node.fail([Fault::None, Fault::None, permission_denied()]);
    let failed = import("");
    assert_eq!(status(&failed), 77);
    let text = stderr(&failed);
    let id = text.split("--import-id ").nth(1).unwrap();
    let id = id.split_whitespace().next().unwrap();
    let output = import(&format!("--import-id {id}"));
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert!(stdout(&output).contains("500 new"), "{}", stdout(&output));
    assert_eq!(node.model().events.len(), 1_500);
}

#[test]
fn unusable_files_are_rejected() {
    let node = Fake::start();
    let missing = run(&node, "import /nowhere/at/all.csv");
    assert_eq!(status(&missing), 65);
    assert!(stderr(&missing).contains("/nowhere/at/all.csv"));
    for text in ["", "ada@example.com,sale\n", "email\nada@example.com\n"] {
        let csv = Csv::new(text);
        let output = csv.import(&node, "");
        assert_eq!(status(&output), 65, "{text:?}");
        assert!(!stderr(&output).contains("ada@example.com"), "{}", stderr(&output));
    }
    let csv = Csv::new("email\nada@example.com\n");
    assert_eq!(status(&csv.import(&node, "--purpose sale")), 0);
    assert_eq!(status(&csv.import(&node, "--purpose sale --report /nowhere/at/all.csv")), 64);
}

#[test]
fn example_suppression_list_imports_completely() {
    let node = Fake::start();
    let list = root().join("examples/suppression-list.csv");
    let mut command = refrain_command(&node);
    // Read from standard input to avoid creating a progress file in the source tree.
    command.args(["import", "-", "--output", "json"]);
    let output = command.stdin(std::fs::File::open(list).unwrap()).output().unwrap();
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert_eq!(json(&output.stdout)["rows"], 12_000);
    let check = run(&node, "check --email grace@example.com --purpose marketing.email");
    assert_eq!(status(&check), 3);
}

#[test]
fn dry_run_of_links_warns_of_accounts_that_share_an_address() {
    let node = Fake::start();
    let list = Csv::new(
        "email,phone,account\nada@example.com,2025550143,\nADA@example.com,,4711\n\
         ada@example.com,,4711\nbob@example.com,2025550143,4712\neve@example.com,,4713\n\
         EVE@example.com,,4714\n",
    );
    let path = list.dir.path().join("list.csv");
    let flags = "--column account=account --region US --dry-run";
    let line = format!("identifiers link --file {} {flags}", path.display());
    let notes = stderr(&run(&node, &line));
    assert_contains(&notes, &["line 7 may join another account with that of line 6"]);
    assert_eq!(json(&run(&node, &format!("{line} -o json")).stdout)["joined_accounts"], 1);
}

#[test]
fn consent_with_an_unknown_outcome_is_reported() {
    let node = Fake::start();
    let sale = Purpose { name: "sale".to_owned(), ..Purpose::default() };
    node.model().purposes.insert(sale.name.clone(), sale);
    let list = Csv::new("email,at,source\nada@example.com,2025-01-01,form\n");
    let [path, report] = ["list.csv", "report.csv"].map(|name| list.dir.path().join(name));
    // The list of purposes and the check succeed.
    let unknown = || Fault::ApplyThenFail(error_status(Code::Internal, "INTERNAL", "unknown"));
    node.fail([Fault::None, Fault::None, unknown(), unknown()]);
    let flags = "--purpose sale --time-column at --evidence-column source --region US";
    let files = format!("{} --report {}", path.display(), report.display());
    let output = run(&node, &format!("migrate consents {files} {flags} --allow-revocations"));
    let report = std::fs::read_to_string(report).unwrap();
    assert!(report.contains("2,unconfirmed"), "{report}{}", stderr(&output));
}

#[test]
fn dry_run_rejects_invalid_list_name() {
    let csv = Csv::new("email\nada@example.com\n");
    for name in ["Rückläufer", "exports/march"] {
        let output = csv.import(&Fake::start(), &format!("--purpose sale --list {name} --dry-run"));
        assert_eq!(status(&output), 64, "{name}");
        assert_contains(&stderr(&output), &["invalid list name"]);
    }
}
