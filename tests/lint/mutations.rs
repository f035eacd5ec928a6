//! Checks that the patches in `tests/mutations` apply, have valid headers, and cover every
//! invariant.

use std::io;
use std::path::Path;
use std::process::Command;

use crate::source::File;

/// The invariants that the checkers verify.
const INVARIANTS: [&str; 10] = ["I1", "I2", "I3", "I4", "I5", "I6", "I7", "I8", "I9", "I10"];

/// The invariants that only individual tests verify.
const TESTED_INVARIANTS: [&str; 1] = ["I13"];

/// A test command that must detect a mutation, and its expected output.
struct Detector {
    command: String,
    expected_output: Vec<String>,
}

/// The text that precedes the first diff in a patch.
#[derive(Default)]
struct Header {
    summary: String,
    breaks: Vec<String>,
    detectors: Vec<Detector>,
    unrecognized: Vec<String>,
}

impl Header {
    fn parse(patch: &File) -> Self {
        let mut lines = patch.text.lines();
        let mut header =
            Self { summary: lines.next().unwrap_or_default().to_owned(), ..Self::default() };
        for line in lines.take_while(|line| !line.starts_with("diff --git ")) {
            if let Some(breaks) = line.strip_prefix("Breaks: ") {
                let breaks = breaks.split(", ").map(str::to_owned);
                header.breaks.extend(breaks);
            } else if let Some(command) = line.strip_prefix("Noticed by: ") {
                header
                    .detectors
                    .push(Detector { command: command.to_owned(), expected_output: Vec::new() });
            } else if let (Some(text), Some(last)) =
                (line.strip_prefix("Says: "), header.detectors.last_mut())
            {
                last.expected_output.push(text.to_owned());
            } else if !line.is_empty() {
                header.unrecognized.push(line.to_owned());
            }
        }
        header
    }

    /// Returns whether the patch's header declares both of the following:
    ///
    /// - The patch breaks `invariant`.
    /// - The checker for `invariant` reports the violation.
    fn covers(&self, invariant: &str) -> bool {
        let text = format!("{invariant} is violated");
        let mut expected_output =
            self.detectors.iter().flat_map(|detector| &detector.expected_output);
        self.breaks.iter().any(|broken| broken == invariant)
            && expected_output.any(|output| output.starts_with(&text))
    }
}

/// Returns the violations in a patch's header. `read` takes a path relative to the project root.
pub fn malformed(patch: &File, read: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let header = Header::parse(patch);
    let mut violations = Vec::new();
    if !header.summary.ends_with('.') {
        violations.push("the first line must be a sentence that ends with a period".to_owned());
    }
    for line in &header.unrecognized {
        violations.push(format!("unrecognized header line `{line}`"));
    }
    if header.breaks.is_empty() || header.detectors.is_empty() {
        violations.push("the header needs both a `Breaks:` and a `Noticed by:` line".to_owned());
    }
    for invariant in &header.breaks {
        if !INVARIANTS.iter().chain(&TESTED_INVARIANTS).any(|known| known == invariant) {
            violations.push(format!("unknown invariant {invariant}"));
        }
    }
    for detector in &header.detectors {
        let command = &detector.command;
        if detector.expected_output.is_empty() {
            violations.push(format!("`{command}` has no `Says:` line"));
        }
        if detector.expected_output.iter().any(|text| text.contains('|')) {
            violations.push(format!("the expected output of `{command}` must not contain `|`"));
        }
        if !test_exists(command, read) {
            violations.push(format!("`{command}` does not select an existing test"));
        }
    }
    let with_path = |problem| format!("{}: {problem}", patch.path);
    violations.into_iter().map(with_path).collect()
}

/// Returns whether the test selected by `cargo test --test <binary> -- --exact <path>` exists. A
/// unit test is selected with `-p <crate> --lib` instead of `--test`.
fn test_exists(command: &str, read: &dyn Fn(&str) -> Option<String>) -> bool {
    let after = |option: &str| {
        let (_, rest) = command.split_once(option)?;
        rest.split(' ').next()
    };
    let binary = after(" --test ").map(|binary| format!("tests/{binary}"));
    let directory = binary.or_else(|| Some(format!("src/{}", after(" -p refrain-")?)));
    let (Some(directory), Some(test)) = (directory, after(" --exact ")) else {
        return false;
    };
    let (module, name) = test.rsplit_once("::").unwrap_or(("main", test));
    let module = module.replace("::", "/");
    let declared = format!("fn {name}(");
    let candidates = ["", "/mod"].map(|suffix| format!("{directory}/{module}{suffix}.rs"));
    candidates.iter().filter_map(|path| read(path)).any(|text| text.contains(&declared))
}

/// Returns a violation for each invariant that no patch covers. A patch covers an invariant if it
/// triggers that invariant's checker.
pub fn uncovered_invariants(patches: &[File]) -> Vec<String> {
    let headers: Vec<Header> = patches.iter().map(Header::parse).collect();
    let is_covered = |invariant: &str| headers.iter().any(|header| header.covers(invariant));
    let uncovered = INVARIANTS.iter().filter(|invariant| !is_covered(invariant));
    uncovered
        .map(|invariant| {
            format!("no patch in tests/mutations triggers the checker for {invariant}")
        })
        .collect()
}

/// Returns git's error message if the patch does not apply to the tree at `root`.
///
/// # Errors
/// Returns an error if git cannot be run.
pub fn apply_error(patch: &File, root: &Path) -> io::Result<Option<String>> {
    let output = Command::new("git")
        .args(["apply", "--check", &patch.path])
        .current_dir(root)
        // Stop git from searching parent directories. If this tree is a copy inside another
        // repository, git would otherwise use the outer repository and skip every path in the
        // patch.
        .env("GIT_CEILING_DIRECTORIES", root.parent().unwrap_or(root))
        .output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    Ok((!output.status.success()).then(|| format!("{}: {}", patch.path, stderr.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "A node lies.\n\n\
         Breaks: I6\n\
         Noticed by: SEEDS=9 cargo test --test simulation -- --exact seeds::many\n\
         Says: I6 is violated\n\n\
         diff --git a/src/x.rs b/src/x.rs\n";

    fn patch(text: &str) -> File {
        File { path: "tests/mutations/lie.patch".to_owned(), text: text.to_owned() }
    }

    fn violation_count(text: &str) -> usize {
        let read =
            |path: &str| (path == "tests/simulation/seeds.rs").then(|| "fn many() {".to_owned());
        malformed(&patch(text), &read).len()
    }

    #[test]
    fn malformed_header_is_reported() {
        assert_eq!(violation_count(GOOD), 0);
        assert_eq!(violation_count(&GOOD.replace("lies.", "lies")), 1);
        assert_eq!(violation_count(&GOOD.replace("Breaks: I6\n", "")), 1);
        assert_eq!(violation_count(&GOOD.replace("Breaks: I6", "Breaks: I11")), 1);
        assert_eq!(violation_count(&GOOD.replace("Says: I6 is violated\n", "")), 1);
        assert_eq!(violation_count(&GOOD.replace("violated", "violated|lost")), 1);
        assert_eq!(violation_count(&GOOD.replace("Says:", "Said:")), 2);
        assert_eq!(violation_count(&GOOD.replace("::many", "::few")), 1);
        assert_eq!(violation_count(&GOOD.replace("--test simulation ", "")), 1);
    }

    #[test]
    fn uncovered_invariant_is_reported() {
        let uncovered = |text: &str| uncovered_invariants(&[patch(text)]).len();
        assert_eq!(uncovered(GOOD), INVARIANTS.len() - 1);
        // A mutation covers an invariant only if its `Says:` line expects the invariant checker's
        // report. A test's own failure message does not count, even if the message mentions the
        // invariant.
        assert_eq!(
            uncovered(&GOOD.replace("Says: I6", "Says: node 2 allows, and I6")),
            INVARIANTS.len()
        );
        assert_eq!(uncovered(&GOOD.replace("Breaks: I6", "Breaks: I5")), INVARIANTS.len());
    }

    #[test]
    fn stale_patch_is_reported() {
        let dir = std::env::temp_dir().join(format!("lint-{}", std::process::id()));
        std::fs::create_dir_all(dir.join("tests/mutations"))
            .expect("failed to create the directory");
        let mutation =
            patch("A lie.\n\ndiff --git a/x b/x\n--- a/x\n+++ b/x\n@@ -1 +1 @@\n-true\n+false\n");
        std::fs::write(dir.join(&mutation.path), &mutation.text)
            .expect("failed to write the patch");
        let check = |text: &str| {
            std::fs::write(dir.join("x"), text).expect("failed to write the file");
            apply_error(&mutation, &dir)
        };
        let (matching, conflicting) = (check("true\n"), check("maybe\n"));
        std::fs::remove_dir_all(&dir).expect("removed");
        match (matching, conflicting) {
            (Ok(matching), Ok(conflicting)) => {
                assert_eq!(matching, None);
                assert!(conflicting.is_some());
            }
            (matching, _) => crate::skip_without_git(&matching),
        }
    }
}
