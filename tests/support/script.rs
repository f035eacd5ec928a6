//! Extracts the manual's shell blocks and runs them as scripts.

use std::{env, fs, net::TcpListener, process::Command};

use crate::{binary, root, shown::output_matches};

/// Sets the default addresses explicitly, so that `run_script` can replace their ports.
pub const DEFAULT_ADDRESSES: &str = "export REFRAIN_ENDPOINT=127.0.0.1:7400 \
    REFRAIN_LISTEN=127.0.0.1:7400 REFRAIN_PEER_LISTEN=127.0.0.1:7401\n";

/// The start of a shell block that needs an outside service or tool.
pub const REQUIRES: &str = "# Requires ";

/// Returns the tag and the lines of each fenced code block, including the indented blocks in lists.
fn fenced(text: &str) -> Vec<(&str, Vec<&str>)> {
    let mut blocks = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let Some((indent, tag)) = line.split_once("```") else {
            continue;
        };
        if indent.trim().is_empty() {
            let inside = lines.by_ref().map(|line| line.strip_prefix(indent).unwrap_or(line));
            blocks.push((tag, inside.take_while(|line| *line != "```").collect()));
        }
    }
    blocks
}

/// Returns the lines of each fenced code block tagged with `language`.
pub fn blocks<'a>(text: &'a str, language: &str) -> Vec<Vec<&'a str>> {
    let blocks = fenced(text).into_iter().filter(|(tag, _)| *tag == language);
    blocks.map(|(_, lines)| lines).collect()
}

/// A shell block of the manual.
struct Example<'a> {
    script: String,
    /// The lines of the next block, if its tag is `text output` or `json output`.
    output: Option<Vec<&'a str>>,
}

/// Precedes and follows the output of each example whose output is checked.
const DELIMITER: &str = "=== example ===";

impl Example<'_> {
    /// Returns the script. If the page shows its output, the script delimits that output, includes
    /// standard error in it, and continues after the exit status of a DENY.
    fn instrumented(&self) -> String {
        let script = &self.script;
        if self.output.is_none() {
            return script.clone();
        }
        format!(
            "printf '{DELIMITER}'; set +e; trap 'test $? = 3 || exit 1' ERR\n\
             {{\n{script}}} 2>&1\n\
             trap - ERR; set -e; printf '{DELIMITER}'\n"
        )
    }
}

fn examples(text: &str) -> Vec<Example<'_>> {
    let mut examples: Vec<Example> = Vec::new();
    let mut previous = "";
    for (tag, lines) in fenced(text) {
        if tag == "sh" {
            examples.push(Example { script: lines.join("\n") + "\n", output: None });
        } else if tag.ends_with(" output") {
            assert_eq!(previous, "sh", "this output follows no shell block: {lines:?}");
            examples.last_mut().unwrap().output = Some(lines);
        }
        previous = tag;
    }
    examples
}

fn read_page(page: &str) -> String {
    fs::read_to_string(root().join("docs").join(page)).unwrap()
}

/// Returns the shell blocks of a page in `docs`.
pub fn shell_blocks(page: &str) -> Vec<String> {
    examples(&read_page(page)).into_iter().map(|example| example.script).collect()
}

/// Runs a Bash script in an empty directory, with each of `PORTS` replaced by a free port. Returns
/// its standard output with the documented ports, and panics if a command fails.
pub fn run_script(script: &str, variables: &[(&str, &str)]) -> String {
    let mut script = format!("set -e\ntrap 'kill $(jobs -p) || true' EXIT\n{script}");
    // Replace the ports with placeholders first. Otherwise, a later replacement could match part of
    // a port number that was just inserted.
    for (index, port) in PORTS.iter().enumerate() {
        script = script.replace(port, &format!("<port {index}>"));
    }
    let bind = |_| TcpListener::bind("127.0.0.1:0").unwrap();
    let listeners: Vec<TcpListener> = PORTS.iter().map(bind).collect();
    let port = |listener: TcpListener| listener.local_addr().unwrap().port();
    let ports: Vec<u16> = listeners.into_iter().map(port).collect();
    for (index, port) in ports.iter().enumerate() {
        script = script.replace(&format!("<port {index}>"), &port.to_string());
    }
    let dir = tempfile::tempdir().unwrap();
    let programs = binary().parent().unwrap().display();
    let path = format!("{programs}:{}", env::var("PATH").unwrap_or_default());
    let output = Command::new("timeout")
        .args(["300", "bash", "-c", &script])
        .current_dir(dir.path())
        .env("PATH", path)
        .env("root", root())
        .env("HOME", dir.path())
        .env("TMPDIR", dir.path())
        .env_remove("XDG_CONFIG_HOME")
        // A script may run its next command before the nodes are listening.
        .env("REFRAIN_TIMEOUT", "60s")
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    let mut printed = String::from_utf8_lossy(&output.stdout).into_owned();
    for (port, documented) in ports.iter().zip(PORTS) {
        printed = printed.replace(&format!(":{port}"), &format!(":{documented}"));
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{printed}{errors}");
    printed
}

#[track_caller]
pub fn assert_contains_in_order(printed: &str, expected: &[&str]) {
    let mut rest = printed;
    for text in expected {
        let found = rest.split_once(text);
        (_, rest) = found.unwrap_or_else(|| panic!("{text}: {printed}"));
    }
}

/// The ports that the guides use.
const PORTS: &[&str] = &[
    "4222", "7400", "7401", "7410", "7411", "7420", "7421", "7430", "7431", "8000", "8080", "9101",
];

/// Shell functions for the tests' scripts. `start` returns once the node serves checks, and `retry`
/// repeats a command until it succeeds.
const FUNCTIONS: &str = r#"
start() {
  refrain serve "$@" > node.log 2>&1 &
  node=$!
  refrain check --email nobody@example.com --purpose sale > /dev/null
}
retry() { until "$@" > /dev/null 2>&1; do sleep 0.1; done; }
"#;

/// A test that runs the shell blocks of one guide, and checks the output that the guide shows for
/// them. The test fails if a search string in `only`, `skip` or `replace` matches no block.
#[derive(Default)]
pub struct Guide<'a> {
    /// File name in `docs/guides`.
    pub page: &'a str,
    /// Environment variables. Unlike the scripts, they may contain real port numbers.
    pub variables: &'a [(&'a str, &'a str)],
    /// Script that runs before the first block.
    pub setup: &'a str,
    /// If not empty, only the blocks that contain one of these substrings run.
    pub only: &'a [&'a str],
    /// Blocks to skip, as pairs of an identifying substring and the reason for skipping.
    /// Each must start with [`REQUIRES`].
    pub skip: &'a [(&'a str, &'a str)],
    /// Replacements for placeholders, example hosts and paths, and commands that exit with DENY.
    pub replace: &'a [(&'a str, &'a str)],
    /// Script that runs after the last block.
    pub finish: &'a str,
    /// Strings that must appear in the standard output, in this order.
    pub expect: &'a [&'a str],
}

impl Guide<'_> {
    pub fn run(&self) {
        let text = read_page(&format!("guides/{}", self.page));
        let examples = self.select(examples(&text));
        let mut steps: String = examples.iter().map(Example::instrumented).collect();
        for &(text, replacement) in self.replace {
            assert!(steps.contains(text), "no block has `{text}`");
            steps = steps.replace(text, replacement);
        }
        let parts = [DEFAULT_ADDRESSES, FUNCTIONS, self.setup, steps.as_str(), self.finish];
        let printed = run_script(&parts.join("\n"), self.variables);

        let mut outputs = printed.split(DELIMITER).skip(1).step_by(2);
        let mut mismatches = Vec::new();
        for Example { script, output } in &examples {
            let Some(shown) = output else { continue };
            let output = outputs.next().expect("the script ended early");
            if !output_matches(shown, output) {
                mismatches.push(format!("{script}prints:\n{output}"));
            }
        }
        assert!(mismatches.is_empty(), "{} differs:\n{}", self.page, mismatches.join("\n"));
        assert_contains_in_order(&printed, self.expect);
    }

    /// Applies `only` and `skip`.
    fn select<'e>(&self, mut examples: Vec<Example<'e>>) -> Vec<Example<'e>> {
        for text in self.only {
            let found = examples.iter().any(|example| example.script.contains(text));
            assert!(found, "no block has `{text}`");
        }
        if !self.only.is_empty() {
            examples.retain(|example| self.only.iter().any(|text| example.script.contains(text)));
        }
        for &(text, reason) in self.skip {
            let before = examples.len();
            for Example { script, output } in &examples {
                if script.contains(text) {
                    assert!(script.starts_with(REQUIRES), "skipped, but not marked:\n{script}");
                    assert!(output.is_none(), "skipped, but its output is shown:\n{script}");
                }
            }
            examples.retain(|example| !example.script.contains(text));
            assert!(examples.len() < before, "no block has `{text}` ({reason})");
        }
        examples
    }
}
