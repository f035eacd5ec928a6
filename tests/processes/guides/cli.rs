//! The guides for the CLI.

use test_support::script::Guide;

#[test]
fn cli_guide_works() {
    Guide {
        page: "cli.md",
        setup: "start
            echo unused > ~/.refrain-token
            refrain opt-in --email ada@example.com --purpose marketing --evidence form",
        replace: &[
            ("https://node-1.example.org", "http://127.0.0.1"),
            ("https://node-2.example.org", "http://localhost"),
        ],
        finish: "ls ~/.local/share/man/man1",
        expect: &["production", "sending the newsletter", "ALLOW", "refrain.1"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn benchmark_examples_work() {
    Guide {
        page: "../reference/performance.md",
        setup: "start",
        replace: &[("--duration 1m", "--duration 1s")],
        expect: &["check", "opt-out"],
        ..Guide::default()
    }
    .run();
}
