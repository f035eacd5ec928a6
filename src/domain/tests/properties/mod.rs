//! Property tests that run random command sequences against the domain.

mod acknowledged_opt_outs;
mod company;
mod determinism;
mod encodings;
mod erasure;
mod gates;
mod history;
mod never_lost;
mod player;
mod rejections;
mod renamed;
mod replay;
mod restored;
mod row_plans;
mod rule_values;
mod script;
mod single_principal;
mod values;
mod widening;

/// Returns a configuration that runs `full` cases if `TEST_ALL_CASES` is set.
/// Otherwise, only the first 1/32 of the cases are run.
///
/// `PROPTEST_CASES` overrides the number of cases in both modes.
pub fn cases(full: u32) -> proptest::test_runner::Config {
    let all = std::env::var_os("TEST_ALL_CASES").is_some();
    proptest::test_runner::Config::with_cases(if all { full } else { full.div_ceil(32) })
}
