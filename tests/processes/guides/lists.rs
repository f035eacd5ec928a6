//! The guides for lists.

use test_support::script::Guide;

#[test]
fn import_and_scrub_guide_works() {
    Guide {
        page: "import-and-scrub.md",
        // Imports only the first rows of the sample list and the row for grace@example.com.
        setup: r#"start
            mkdir examples
            grace=$(printf grace@example.com | sha256sum | cut -c1-64)
            sed -n "1,20p; /$grace/p" "$root/examples/suppression-list.csv" \
              > examples/suppression-list.csv
            printf 'email\nada@example.com\n' > newsletter.csv
            refrain import newsletter.csv --list newsletter --purpose marketing.email
            printf 'email\nada@example.com\ngrace@example.com\n' > customers.csv
            consume() { printf '{"email":"%s@example.com"}\n' grace ada; }
            send() { sed 's/^/sent /'; }"#,
        skip: &[("import undo", "needs a proposer and an approver")],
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
