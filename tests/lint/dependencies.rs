//! Checks that a client-only build does not depend on server crates.

use crate::workspace::tree;

/// Dependencies of the server and the CLI that a client-only build must not include.
const SERVER_CRATES: [&str; 27] = [
    "axum",
    "chacha20poly1305",
    "clap",
    "crc32c",
    "csv",
    "hdrhistogram",
    "hmac",
    "indicatif",
    "openraft",
    "openraft-rt-tokio",
    "opentelemetry-otlp",
    "opentelemetry_sdk",
    "postcard",
    "prost-build",
    "protox",
    "regex-syntax",
    "reqwest",
    "rustix",
    "sled",
    "strsim",
    "tempfile",
    "toml",
    "tonic-health",
    "tonic-reflection",
    "tracing-opentelemetry",
    "tracing-subscriber",
    "turmoil",
];

/// Returns the names of all crates in a client-only build, including `refrain` itself.
pub fn client_only_crates() -> Vec<String> {
    let lines = tree(&[
        "--package=refrain",
        "--edges=normal",
        "--no-default-features",
        "--features=client,opentelemetry",
    ]);
    let names = lines.iter().filter_map(|line| line.split(' ').next());
    names.map(str::to_owned).collect()
}

/// Returns a violation for each server dependency in `names`.
pub fn check_no_server_crates(names: &[String]) -> Vec<String> {
    let mut violations = Vec::new();
    if !names.iter().any(|name| name == "tonic") {
        violations.push(
            "tonic is missing from the crate list, so the list cannot be the client's \
                 dependency tree"
                .into(),
        );
    }
    let forbidden =
        SERVER_CRATES.iter().filter(|dependency| names.iter().any(|name| name == *dependency));
    violations.extend(
        forbidden.map(|dependency| format!("the client-only build depends on `{dependency}`")),
    );
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_dependency_is_reported() {
        let names =
            |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        assert_eq!(check_no_server_crates(&names(&["tonic", "sled", "axum"])).len(), 2);
        assert_eq!(check_no_server_crates(&names(&["tonic", "axum-core"])), [""; 0]);
        assert_eq!(check_no_server_crates(&[]).len(), 1);
    }
}
