//! `refrain scrub`: row filtering, cleanup after failures, and streaming input.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    process::{Child, Output, Stdio},
    time::Duration,
};

use proptest::{
    collection::vec,
    prelude::*,
    test_runner::{Config, RngAlgorithm, TestRng, TestRunner},
};
use rustix::process::{Pid, Signal, kill_process};
use test_support::assert_contains;
use tonic::Code;

use super::{json, refrain_command, run, status, stderr, stdout};
use crate::{
    fake::{Fake, Fault, error_status, permission_denied},
    retries::retry_after,
};

const PURPOSE: &str = "--purpose marketing.email";

/// An input list in a temporary directory.
struct List {
    dir: tempfile::TempDir,
    name: &'static str,
}

impl List {
    fn new(text: impl AsRef<[u8]>) -> Self {
        Self::named("list.csv", text)
    }

    fn named(name: &'static str, text: impl AsRef<[u8]>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(name), text).unwrap();
        Self { dir, name }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn scrub(&self, node: &Fake, flags: &str) -> Output {
        let list = self.path(self.name);
        run(node, &format!("scrub {} {PURPOSE} {flags}", list.display()))
    }

    fn read(&self, name: &str) -> String {
        String::from_utf8(std::fs::read(self.path(name)).unwrap()).unwrap()
    }

    /// Returns the names of all other files in the directory, including hidden files.
    fn other_files(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.dir.path()).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut other_files: Vec<_> = names.filter(|name| name != self.name).collect();
        other_files.sort();
        other_files
    }
}

/// Opts out `NAME@example.com` for each name.
fn opt_out(node: &Fake, names: &[&str]) {
    for name in names {
        let line = format!("opt-out --email {name}@example.com {PURPOSE}");
        assert_eq!(status(&run(node, &line)), 0);
    }
}

/// Spawns `refrain scrub -` with piped standard streams.
fn pipe(node: &Fake, flags: &str) -> Child {
    refrain_command(node)
        .args(["scrub", "-"])
        .args(PURPOSE.split(' '))
        .args(flags.split_whitespace())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

#[test]
fn rows_are_split_by_decision() {
    let node = Fake::start();
    opt_out(&node, &["bob"]);
    let list = List::new(
        "name;E-Mail;status\r\n\
         Ada;ada@example.com;subscribed\r\n\
         Bob;bob@example.com\r\n\
         Cara;nobody;\r\n\
         Dan;strange@example.com;\r\n\
         # a comment;;\r\n\
         ;;\r\n\
         Eve;eve@example.com;\r\n",
    );
    let report = list.path("report.csv");
    let output = list.scrub(&node, &format!("--report {}", report.display()));
    let (text, notes) = (stdout(&output), stderr(&output));
    assert_eq!(status(&output), 65, "{text}{notes}");
    assert_eq!(
        list.read("list.allowed.csv"),
        "name;E-Mail;status\r\nAda;ada@example.com;subscribed\r\nEve;eve@example.com;\r\n"
    );
    assert_eq!(
        list.read("list.denied.csv"),
        "name;E-Mail;status;refrain_reason;refrain_decided\r\n\
         Bob;bob@example.com;;OPTED_OUT;at revision 1 on 2026-05-28T20:26:40Z\r\n"
    );
    let report = list.read("report.csv");
    let lines: Vec<&str> = report.lines().collect();
    assert!(lines[1].starts_with("4,IDENTIFIER_INVALID,"), "{report}");
    assert!(lines[2].starts_with("5,IDENTIFIER_INVALID,"), "{report}");
    assert_eq!(lines.len(), 3);
    assert_contains(
        &text,
        &[
            "allowed 2 of 5 rows: /",
            "denied 1: /",
            "as of revision 1, 2026-05-28T20:26:40Z",
            "skipped 1 comment",
            "rejected 2 rows",
            "line 4: ",
        ],
    );
    assert_contains(&notes, &["reading email from `E-Mail`; also scanning the other columns"]);
    assert!(!text.contains("example.com"), "{text}");
}

#[test]
fn valid_list_exits_0_and_reports_revision() {
    let node = Fake::start();
    opt_out(&node, &["bob", "cara"]);
    let list = List::new("email\nada@example.com\nbob@example.com\n");
    let output = list.scrub(&node, "-o json --service mailer --schema-version 3");
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    let result = json(&output.stdout);
    let counts = ["rows", "allowed", "denied", "refused", "comments", "revision"];
    assert_eq!(counts.map(|key| &result[key]), [2, 1, 1, 0, 0, 2], "{result}");
    assert_eq!(result["time"], "2026-05-28T20:26:40Z");
    let expected = (String::new(), "mailer".to_owned(), 3);
    assert_eq!(node.model().last_caller, expected);
}

#[test]
fn existing_files_are_replaced_only_with_force() {
    let node = Fake::start();
    let list = List::new("email\nada@example.com\n");
    std::fs::write(list.path("list.denied.csv"), "mine").unwrap();
    let output = list.scrub(&node, "");
    assert_eq!(status(&output), 64);
    assert!(stderr(&output).contains("--force"), "{}", stderr(&output));
    assert_eq!(list.other_files(), ["list.denied.csv"]);
    assert_eq!(list.read("list.denied.csv"), "mine");

    assert_eq!(status(&list.scrub(&node, "--force --denied /dev/null")), 0);
    assert_eq!(list.read("list.denied.csv"), "mine");
    assert_eq!(status(&list.scrub(&node, "--force")), 0);
    let denied = list.read("list.denied.csv");
    assert_eq!(denied, "email,refrain_reason,refrain_decided\n");

    // Even with `--force`, the input cannot be overwritten (directly or through a symlink), and two
    // outputs cannot share a path.
    let path = list.path("list.csv");
    std::os::unix::fs::symlink(&path, list.path("link.csv")).unwrap();
    for name in ["list.csv", "link.csv", "list.allowed.csv"] {
        let name = list.path(name);
        let output = list.scrub(&node, &format!("--force --denied {}", name.display()));
        assert_eq!(status(&output), 64, "{}", stderr(&output));
    }
    assert_eq!(list.read("list.csv"), "email\nada@example.com\n");
}

#[test]
fn private_input_produces_private_output_files() {
    let node = Fake::start();
    let list = List::new("email\nada@example.com\n");
    std::fs::set_permissions(list.path("list.csv"), PermissionsExt::from_mode(0o400)).unwrap();
    assert_eq!(status(&list.scrub(&node, "")), 0);
    for name in list.other_files() {
        let metadata = std::fs::metadata(list.path(&name)).unwrap();
        assert_eq!(metadata.permissions().mode() & 0o777, 0o600, "{name}");
    }
}

#[test]
fn transient_error_is_retried_and_failure_leaves_no_files() {
    let node = Fake::start();
    let rows = (0..2_000).map(|number| format!("p{number}@example.com\n"));
    let text = format!("email\n{}", rows.collect::<String>());
    let list = List::new(&text);
    node.fail([
        Fault::None,
        Fault::Reject(error_status(Code::Unavailable, "NO_QUORUM", "not_applied")),
    ]);
    assert_eq!(status(&list.scrub(&node, "")), 0);
    assert_eq!(list.read("list.allowed.csv"), text);

    for name in list.other_files() {
        std::fs::remove_file(list.path(&name)).unwrap();
    }
    node.fail([Fault::None, Fault::None, permission_denied()]);
    let report = list.path("report.csv");
    let output = list.scrub(&node, &format!("--report {}", report.display()));
    assert_eq!(status(&output), 77, "{}", stderr(&output));
    assert_contains(&stderr(&output), &["was not written"]);
    assert_eq!(list.other_files(), [""; 0]);

    let line = format!("scrub {} --purpose unknown", list.path("list.csv").display());
    let output = run(&node, &line);
    assert_eq!(status(&output), 65);
    assert_contains(&stderr(&output), &["PURPOSE_UNKNOWN"]);
    assert_eq!(list.other_files(), [""; 0]);
}

#[test]
fn interrupted_run_leaves_no_files() {
    let node = Fake::start();
    node.fail([Fault::Hang]);
    let list = List::new("email\nada@example.com\n");
    let child = refrain_command(&node)
        .args(["scrub", "--timeout", "60s"])
        .arg(list.path("list.csv"))
        .args(PURPOSE.split(' '))
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    while node.calls() == 0 {
        std::thread::yield_now();
    }
    assert_eq!(list.other_files().len(), 2);
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(status(&output), 1);
    assert_contains(&stderr(&output), &["interrupted"]);
    assert_eq!(list.other_files(), [""; 0]);
}

#[test]
fn stdin_is_filtered_line_by_line() {
    let node = Fake::start();
    opt_out(&node, &["bob"]);
    let mut child = pipe(&node, "");
    let mut to = child.stdin.take().unwrap();
    let mut from = BufReader::new(child.stdout.take().unwrap());
    for number in 0..3 {
        let line = format!("{{\"email\":\"p{number}@example.com\"}}\n");
        to.write_all(b"{\"email\":\"bob@example.com\"}\n").unwrap();
        to.write_all(line.as_bytes()).unwrap();
        // The allowed row must arrive before any more input is written.
        let mut received = String::new();
        from.read_line(&mut received).unwrap();
        assert_eq!(received, line);
    }
    to.write_all(b"{}").unwrap();
    drop(to);
    let mut rest = String::new();
    from.read_to_string(&mut rest).unwrap();
    assert_eq!(rest, "");
    let output = child.wait_with_output().unwrap();
    assert_eq!(status(&output), 65);
    let text = stderr(&output);
    assert!(text.contains("allowed 3 of 7 rows"), "{text}");
}

#[test]
fn rate_limit_delays_a_scrub_to_a_file_but_fails_one_to_a_pipe() {
    let node = Fake::start();
    opt_out(&node, &["bob"]);
    let list = List::new("email\nada@example.com\nbob@example.com\n");
    node.fail([retry_after(Duration::from_secs(3_600))]);
    assert_eq!(status(&list.scrub(&node, "--region US")), 75);
    node.fail([retry_after(Duration::from_secs(3))]);
    let piped = list.scrub(&node, "--region US --timeout 3s --allowed -");
    assert_eq!(status(&piped), 75);
    node.fail([retry_after(Duration::from_secs(3))]);
    let output = list.scrub(&node, "--region US --timeout 3s");
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert_eq!(list.read("list.allowed.csv"), "email\nada@example.com\n");
}

#[test]
fn closed_stdout_stops_scrub() {
    let node = Fake::start();
    for (flags, code) in [("", 0), ("--denied DENIED", 1)] {
        let dir = tempfile::tempdir().unwrap();
        let denied = dir.path().join("denied.jsonl");
        let mut child = pipe(&node, &flags.replace("DENIED", denied.to_str().unwrap()));
        let mut to = child.stdin.take().unwrap();
        drop(child.stdout.take());
        // The command only detects the closed pipe when it writes a row.
        to.write_all(b"{\"email\":\"ada@example.com\"}\n").unwrap();
        let output = child.wait_with_output().unwrap();
        assert_eq!(status(&output), code, "{}", stderr(&output));
        assert_eq!(stderr(&output).is_empty(), code == 0);
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }
}

#[test]
fn stdout_output_contains_only_rows() {
    let node = Fake::start();
    opt_out(&node, &["bob"]);
    let list = List::new("email\nada@example.com\nbob@example.com\n");
    let output = list.scrub(&node, "--denied - -o json");
    let (text, notes) = (stdout(&output), stderr(&output));
    assert_eq!(status(&output), 0, "{notes}");
    assert!(text.starts_with("email,refrain_reason,"), "{text}");
    assert_eq!(text.lines().count(), 2);
    assert_eq!(json(notes.as_bytes())["allowed"], 1);
    let output = list.scrub(&node, "--force --allowed - --denied -");
    assert_eq!(status(&output), 64, "{}", stderr(&output));
}

#[test]
fn xlsx_input_produces_csv_with_bom() {
    let node = Fake::start();
    let mut book = rust_xlsxwriter::Workbook::new();
    let sheet = book.add_worksheet();
    sheet.write_row(0, 0, ["Name", "E-Mail"]).unwrap();
    sheet.write_row(1, 0, ["J\u{f6}rg", "ada@example.com"]).unwrap();
    let list = List::named("list.xlsx", book.save_to_buffer().unwrap());
    let output = list.scrub(&node, "");
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert!(stderr(&output).contains("as UTF-8 CSV"));
    assert_eq!(list.other_files(), ["list.allowed.csv", "list.denied.csv"]);
    let allowed = list.read("list.allowed.csv");
    assert_eq!(allowed, "\u{feff}Name,E-Mail\nJ\u{f6}rg,ada@example.com\n");
}

#[test]
fn added_cells_cannot_inject_formulas() {
    let node = Fake::start();
    opt_out(&node, &["bob"]);
    let rows = "=1+1,bob@example.com\n@x,ada@example.com\n";
    let list = List::new(format!("note,email\n{rows}+49,\n"));
    let report = list.path("report.csv");
    let output = list.scrub(&node, &format!("--report {}", report.display()));
    assert_eq!(status(&output), 65);
    let (allowed, denied) = (list.read("list.allowed.csv"), list.read("list.denied.csv"));
    assert_eq!(allowed, "note,email\n@x,ada@example.com\n");
    let added = denied.strip_prefix("note,email,").unwrap();
    let (names, added) = added.split_once("\n=1+1,bob@example.com,").unwrap();
    let report = list.read("report.csv");
    let cells = [names, added, &report].map(|text| text.split([',', '\n']));
    for cell in cells.into_iter().flatten() {
        let first = cell.trim_start_matches('"').chars().next();
        assert!(!matches!(first, Some('=' | '+' | '-' | '@' | '\t' | '\r')), "{cell}");
    }
}

#[test]
fn every_row_is_counted_once_and_copied_verbatim() {
    let node = Fake::start();
    opt_out(&node, &["a", "b"]);
    let name = "[a-z]{0,9}|#[0-9]{1,3}|\"[a-z,;\t\r\n]{1,5}\"|=1\\+1";
    let email = "[a-e]@example\\.com|strange@example\\.com|n/a|0171|";
    let case = (vec((name, email), 0..30), "[,;\t|]", "\n|\r|\r\n");
    let config = Config { cases: 48, failure_persistence: None, ..Config::default() };
    let random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(config, random);
    let outcome = runner.run(&case, |(rows, delimiter, end)| {
        let head = format!("name{delimiter}email");
        let more = format!("{head}{delimiter}refrain_reason{delimiter}refrain_decided{end}");
        let mut text = vec![format!("{head}{end}")];
        let (mut allowed, mut denied) = (text.clone(), vec![more]);
        let mut counts = [0; 4];
        for (name, email) in rows {
            let row = format!("{name}{delimiter}{email}");
            text.push(format!("{row}{end}"));
            let is_blank = |character: char| character == '"' || character.is_whitespace();
            let is_named = !name.trim_matches(is_blank).is_empty();
            match email.split('@').next() {
                Some("c" | "d" | "e") => {
                    allowed.push(format!("{row}{end}"));
                    counts[0] += 1;
                }
                Some("a" | "b") => {
                    let time = "2026-05-28T20:26:40Z";
                    denied.push(format!(
                        "{row}{delimiter}OPTED_OUT{delimiter}at revision 2 on {time}{end}"
                    ));
                    counts[1] += 1;
                }
                Some("" | "n/a") if name.starts_with('#') => counts[3] += 1,
                Some("") if !is_named => {}
                _ => counts[2] += 1,
            }
        }
        let list = List::new(text.concat());
        let output = list.scrub(&node, "-o json");
        let result = json(&output.stdout);
        let found = ["allowed", "denied", "refused", "comments"];
        prop_assert_eq!(found.map(|key| result[key].as_u64().unwrap()), counts, "{:?}", text);
        prop_assert_eq!(list.read("list.allowed.csv"), allowed.concat());
        prop_assert_eq!(list.read("list.denied.csv"), denied.concat());
        prop_assert_eq!(status(&output), if counts[2] == 0 { 0 } else { 65 });
        Ok(())
    });
    outcome.unwrap();
}
