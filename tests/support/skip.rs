//! Reporting of tests that are skipped because an external dependency is missing.

use std::io::Write as _;

/// Prints a skip notice to stderr, bypassing the test harness's output capture.
///
/// Panics instead if `requirement` is listed in `TEST_REQUIRE`, which `.ci/run` sets.
pub fn skip(requirement: &str, reason: &str) {
    let required = std::env::var("TEST_REQUIRE").unwrap_or_default();
    assert!(
        !required.split(',').any(|one| one == requirement),
        "{requirement} is required: {reason}"
    );
    let _ = writeln!(std::io::stderr(), "SKIPPED ({requirement}): {reason}");
}
