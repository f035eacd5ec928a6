//! Extracts the manual's shell blocks and runs them as scripts.

use std::{env, fs, net::TcpListener, process::Command};

use crate::binary;
use crate::root;

/// Sets the default addresses explicitly, so that `run_script` can replace their ports.
pub const DEFAULT_ADDRESSES: &str = "export REFRAIN_ENDPOINT=127.0.0.1:7400 \
    REFRAIN_LISTEN=127.0.0.1:7400 REFRAIN_PEER_LISTEN=127.0.0.1:7401\n";

/// The start of a shell block that needs an outside service or tool.
pub const REQUIRES: &str = "# Requires ";

/// Returns the lines of each fenced code block tagged with `language`, including the indented
/// blocks in lists.
pub fn blocks<'a>(text: &'a str, language: &str) -> Vec<Vec<&'a str>> {
    let mut blocks = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let Some((indent, tag)) = line.split_once("```") else {
            continue;
        };
        if indent.trim().is_empty() {
            let inside = lines.by_ref().map(|line| line.strip_prefix(indent).unwrap_or(line));
            let inside = inside.take_while(|line| *line != "```").collect();
            if tag == language {
                blocks.push(inside);
            }
        }
    }
    blocks
}

/// Returns the shell blocks of a page in `docs`.
pub fn shell_blocks(page: &str) -> Vec<String> {
    let text = fs::read_to_string(root().join("docs").join(page)).unwrap();
    let blocks = blocks(&text, "sh").into_iter();
    blocks.map(|block| block.join("\n") + "\n").collect()
}

/// Runs a Bash script in an empty directory, with each of `PORTS` replaced by a free port. Returns
/// its standard output, and panics if a command fails.
pub fn run_script(script: &str, variables: &[(&str, &str)]) -> String {
    let mut script = format!("set -e\ntrap 'kill $(jobs -p) || true' EXIT\n{script}");
    // Replace the ports with placeholders first. Otherwise, a later replacement could match part of
    // a port number that was just inserted.
    for (index, port) in PORTS.iter().enumerate() {
        script = script.replace(port, &format!("<port {index}>"));
    }
    let bind = |_| TcpListener::bind("127.0.0.1:0").unwrap();
    let listeners: Vec<TcpListener> = PORTS.iter().map(bind).collect();
    for (index, listener) in listeners.into_iter().enumerate() {
        let port = listener.local_addr().unwrap().port();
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
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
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

/// A test that runs the shell blocks of one guide. The test fails if a search string in `only`,
/// `skip` or `replace` matches no block.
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
        let mut blocks = shell_blocks(&format!("guides/{}", self.page));
        for text in self.only {
            assert!(blocks.concat().contains(text), "no block has `{text}`");
        }
        if !self.only.is_empty() {
            blocks.retain(|block| self.only.iter().any(|text| block.contains(text)));
        }
        for &(text, reason) in self.skip {
            let before = blocks.len();
            for block in blocks.iter().filter(|block| block.contains(text)) {
                assert!(block.starts_with(REQUIRES), "skipped, but not marked:\n{block}");
            }
            blocks.retain(|block| !block.contains(text));
            assert!(blocks.len() < before, "no block has `{text}` ({reason})");
        }
        let mut steps = blocks.concat();
        for &(text, replacement) in self.replace {
            assert!(steps.contains(text), "no block has `{text}`");
            steps = steps.replace(text, replacement);
        }
        let parts = [DEFAULT_ADDRESSES, FUNCTIONS, self.setup, steps.as_str(), self.finish];
        let printed = run_script(&parts.join("\n"), self.variables);
        assert_contains_in_order(&printed, self.expect);
    }
}
