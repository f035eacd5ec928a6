//! The guides for lists and websites.

use test_support::script::Guide;

use super::START_WITH_PRINCIPALS;

#[test]
fn import_and_scrub_guide_works() {
    Guide {
        page: "import-and-scrub.md",
        setup: &[
            START_WITH_PRINCIPALS,
            r#"printf 'email\nada@example.com\n' > newsletter.csv
            refrain import newsletter.csv --list newsletter --purpose marketing.email
            printf 'email\nlin@example.com\n' > suppressed.csv
            consume() { printf '{"email":"%s@example.com"}\n' grace ada; }
            send() { sed 's/^/sent /'; }"#,
        ]
        .join("\n"),
        replace: &[
            ("--mapping crm.toml", "--mapping crm.toml > imported 2>&1"),
            ("IMPORT_ID", "$(after 'import undo' imported) > proposed 2>&1"),
            ("refrain changes", "REFRAIN_TOKEN=approver-token refrain changes"),
            ("CHANGE_ID", "$(after 'changes approve' proposed)"),
        ],
        finish: "sed 's/^/allowed /' customers.allowed.csv
            sed 's/^/denied /' customers.denied.csv",
        expect: &[
            r#"sent {"email":"ada@example.com"}"#,
            "allowed ada@example.com",
            "denied grace@example.com",
        ],
        ..Guide::default()
    }
    .run();
}

#[test]
fn website_guide_works() {
    Guide {
        page: "website.md",
        setup: r#"sed -n '/^sites = /,/^purposes = /p' "$root/docs/guides/website.md" > pages.toml"#,
        replace: &[("refrain serve", "start")],
        finish: "cat refrain.js
            curl -fsS http://127.0.0.1:7400/u/defaults/default",
        expect: &["refrain_choices", "advertising.targeted"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn site_audit_guide_works() {
    Guide {
        page: "site-audit.md",
        // Only the control's recording has a tracker, so the audit passes.
        setup: r#"entry() {
              printf '{"request":{"url":"%s","headers":[%s]},"response":{"status":200}}' "$1" "$2"
            }
            har() { printf '{"log":{"entries":[%s]}}' "$1"; }
            har "$(entry https://shop.example/),$(entry https://doubleclick.net/ad)" > control.har
            har "$(entry https://shop.example/ '{"name":"Sec-GPC","value":"1"}')" > gpc.har"#,
        skip: &[("--page /products", "needs a browser and a website")],
        finish: "cat site-audits/*.json",
        expect: &[r#""pass""#],
        ..Guide::default()
    }
    .run();
}
