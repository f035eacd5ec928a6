//! Runs the Rust example of the testing guide.

mod example;

#[test]
fn guide_contains_the_tested_example() {
    let (_, example) = include_str!("example.rs").split_once("\n\n").unwrap();
    let example = example.replace(r#"env!("CARGO_BIN_EXE_refrain")"#, r#""refrain""#);
    assert!(include_str!("../../../docs/guides/testing.md").contains(&example));
}
