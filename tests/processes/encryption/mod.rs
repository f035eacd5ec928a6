//! TLS for client and peer connections.

mod clients;
mod peers;
mod speed;

use std::path::Path;
use std::process::{Command, Output};

use test_support::{binary, expect};

/// Issues a certificate with `refrain cert` and returns its path. Also creates the CA, `ca.pem`, if
/// necessary.
fn certificate(dir: &Path, names: &[&str]) -> String {
    let created =
        Command::new(binary()).arg("cert").args(names).arg("--folder").arg(dir).output().unwrap();
    expect(&created, 0);
    dir.join(format!("{}.pem", names[0])).display().to_string()
}

/// Runs `refrain cluster status` against `endpoint` with additional arguments.
fn cluster_status(endpoint: &str, args: &[&str]) -> Output {
    Command::new(binary())
        .args(["cluster", "status", "--endpoint", endpoint])
        .args(args)
        .output()
        .unwrap()
}
