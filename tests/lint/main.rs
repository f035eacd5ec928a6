//! Project-specific lints that run over the whole source tree.
//!
//! The lints only read files and do not link any Refrain crate. Unit tests verify that each lint
//! rejects bad samples.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod dependencies;
mod documents;
mod mutations;
mod proto;
mod rules;
mod source;
mod workspace;

use std::{fmt::Debug, fs, io::Write as _};

use source::{File, files, has_extension, root, rust_files};

/// Panics if there are any violations, listing one per line.
#[track_caller]
fn assert_no_violations(violations: impl IntoIterator<Item = String>) {
    let violations: Vec<String> = violations.into_iter().collect();
    assert!(violations.is_empty(), "\n  {}\n", violations.join("\n  "));
}

fn read(path: &str) -> Option<String> {
    fs::read_to_string(root().join(path)).ok()
}

#[test]
fn comments_fit_the_line_width() {
    assert_no_violations(rust_files().iter().flat_map(rules::check_comment_width));
}

#[test]
fn file_names_are_descriptive() {
    assert_no_violations(rust_files().iter().flat_map(rules::check_path));
}

#[test]
fn client_build_has_no_server_dependencies() {
    let tree = dependencies::client_only_crates();
    assert_no_violations(dependencies::check_no_server_crates(&tree));
}

#[test]
fn wall_clock_is_read_only_in_clock_module() {
    assert_no_violations(rust_files().iter().flat_map(rules::check_tokens));
}

#[test]
fn every_channel_is_bounded() {
    assert_no_violations(rust_files().iter().flat_map(rules::check_channels));
}

#[test]
fn only_domain_tests_replay_features() {
    let features = rules::replay_features(&read("src/domain/feature.rs").unwrap());
    assert!(!features.is_empty(), "no features found");
    let files = rust_files();
    assert_no_violations(files.iter().flat_map(|file| rules::check_features(file, &features)));
}

#[test]
fn proto_declarations_have_comments() {
    let mut files = files();
    files.retain(|file| file.path.starts_with("proto/") && has_extension(&file.path, "proto"));
    assert!(!files.is_empty(), "no proto files found");
    assert_no_violations(files.iter().flat_map(proto::uncommented));
}

fn markdown() -> Vec<File> {
    let mut files = files();
    files.retain(|file| has_extension(&file.path, "md"));
    files
}

#[test]
fn doc_links_resolve() {
    let exists = |path: &str| root().join(path).exists();
    assert_no_violations(
        markdown().iter().flat_map(|file| documents::dead_links(file, &exists, &read)),
    );
}

#[test]
fn files_referenced_in_docs_exist() {
    let exists = |path: &str| root().join(path).exists();
    assert_no_violations(
        markdown().iter().flat_map(|file| documents::missing_files(file, &exists)),
    );
}

#[test]
fn tests_referenced_in_docs_exist() {
    assert_no_violations(markdown().iter().flat_map(|file| documents::missing_tests(file, &read)));
}

#[test]
fn example_config_lists_every_setting() {
    let settings = read("src/config/settings.rs").expect("failed to read the settings module");
    let layers = read("src/config/layers.rs").expect("failed to read the layers module");
    let example = read("deploy/refrain.toml").expect("failed to read the example configuration");
    let principals =
        read("src/config/principals.rs").expect("failed to read the principal settings module");
    let allowance =
        read("src/config/allowance.rs").expect("failed to read the rate limit settings module");
    let issuers = read("src/config/issuers.rs").expect("failed to read the issuer settings module");
    for (source, table) in [
        (&settings, "fn table("),
        (&layers, "TABLES: ["),
        (&principals, "PRINCIPAL_KEYS: ["),
        (&principals, "GRANT_KEYS: ["),
        (&allowance, "LIMIT_KEYS: ["),
        (&issuers, "ISSUER_KEYS: ["),
    ] {
        assert_no_violations(documents::undocumented_settings(source, table, &example));
    }
}

fn mutation_patches() -> Vec<File> {
    let mut files = files();
    files.retain(|file| {
        file.path.starts_with("tests/mutations/") && has_extension(&file.path, "patch")
    });
    files
}

#[test]
fn mutation_patches_have_valid_headers() {
    let patches = mutation_patches();
    assert_no_violations(patches.iter().flat_map(|patch| mutations::malformed(patch, &read)));
    assert_no_violations(mutations::uncovered_invariants(&patches));
}

#[test]
fn mutation_patches_apply() {
    let apply_errors = mutation_patches().into_iter();
    let apply_errors = apply_errors.map(|patch| mutations::apply_error(&patch, root()));
    match apply_errors.collect::<Result<Vec<_>, _>>() {
        Ok(apply_errors) => assert_no_violations(apply_errors.into_iter().flatten()),
        Err(error) => skip_without_git(&error),
    }
}

/// Does the same as `test_support::skip`, which would make the lints link Refrain's crates.
fn skip_without_git(error: &dyn Debug) {
    let required = std::env::var("TEST_REQUIRE").unwrap_or_default();
    let is_required = required.split(',').any(|tool| tool == "git");
    assert!(!is_required, "git is required: {error:?}");
    let _ = writeln!(std::io::stderr(), "SKIPPED (git): {error:?}");
}
