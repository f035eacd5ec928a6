//! Child processes other than nodes, and assertions on their output.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Output, Stdio};

use crate::binary;

/// A child process that is killed on drop.
pub struct KillOnDrop(pub Child);

impl KillOnDrop {
    /// Starts `command`, and waits for the first line of its stdout, which is usually an address.
    pub fn spawn_and_read_line(command: &mut Command) -> (Self, String) {
        let mut child = Self(command.stdout(Stdio::piped()).spawn().unwrap());
        let mut line = String::new();
        let mut stdout = BufReader::new(child.0.stdout.take().unwrap());
        stdout.read_line(&mut line).unwrap();
        (child, line.trim().to_owned())
    }
}

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a `refrain` command that does not inherit `REFRAIN_*` environment variables.
pub fn isolated_command() -> Command {
    let mut command = Command::new(binary());
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("REFRAIN_") {
            command.env_remove(name);
        }
    }
    command
}

/// Runs the CLI against the node at `address`.
pub fn refrain(address: &str, args: &[&str]) -> Output {
    Command::new(binary())
        .args(args)
        .env("REFRAIN_ENDPOINT", format!("http://{address}"))
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

/// Asserts that the exit status is `code`, and returns stdout followed by stderr.
#[track_caller]
pub fn expect(output: &Output, code: i32) -> String {
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(code), "stdout:\n{out}\nstderr:\n{err}");
    format!("{out}{err}")
}

/// Asserts that `text` contains each of `parts`.
#[track_caller]
pub fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing in:\n{text}");
    }
}
