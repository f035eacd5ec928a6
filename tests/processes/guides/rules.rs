//! The guides for purposes, identifiers and upgrades.

use test_support::script::Guide;

#[test]
fn apply_guide_works() {
    Guide {
        page: "apply.md",
        setup: "start",
        expect: &["add purpose marketing.push", "the cluster matches the file"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn upgrade_guide_works() {
    Guide {
        page: "upgrade.md",
        setup: "start",
        expect: &["leader", "is active"],
        ..Guide::default()
    }
    .run();
}
