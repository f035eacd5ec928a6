//! The guides for privacy teams.

use test_support::{
    agency::{Agency, KEY},
    script::Guide,
};

#[test]
fn audit_guide_works() {
    Guide {
        page: "audit.md",
        setup: r#"start
            revision=$(refrain opt-in --email ada@example.com --purpose marketing \
              --evidence 'signup form' -o json | sed -n 's/.*"revision": *"*\([0-9]*\).*/\1/p')"#,
        replace: &[("REVISION", "$revision")],
        finish: "cat events.csv",
        expect: &["signup form", "OPT_OUT"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn complaint_guide_works() {
    Guide {
        page: "answer-a-complaint.md",
        setup: "start
            refrain opt-in --email ada@example.com --purpose marketing --evidence 'signup form'",
        expect: &["signup form"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn explanation_guide_works() {
    Guide {
        page: "explain-a-decision.md",
        setup: "start
            refrain opt-in --email ada@example.com --id account:7 --purpose marketing.email \
              --evidence form
            refrain opt-out --id account:7 --purpose marketing --service shop",
        replace: &[("--purpose marketing.email", "--purpose marketing.email || test $? = 3")],
        expect: &[
            "DENY",
            "That denies marketing.email for the email address.",
            "It was recorded for a linked account ID by the service shop.",
            "is older, so it does not count here.",
            "If the person agrees, record their consent to marketing.email for the email address.",
        ],
        ..Guide::default()
    }
    .run();
}

#[test]
fn groups_guide_works() {
    Guide {
        page: "groups.md",
        setup: "for name in alice bob; do
              refrain principal new $name --permissions all --config trial.toml > $name.token
            done
            chmod 600 alice.token bob.token
            export REFRAIN_TOKEN=$(cat bob.token)
            start --config trial.toml",
        replace: &[("--explain", "--explain || test $? = 3")],
        expect: &["approved and applied", "approved and applied", "DENY", "group"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn reports_guide_works() {
    Guide {
        page: "reports.md",
        setup: "start
            refrain opt-out --email ada@example.com --purpose sale",
        expect: &["sale or sharing"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn processing_reports_guide_works() {
    Guide {
        page: "processing-reports.md",
        setup: "start",
        expect: &["NO_CHECK", "newsletter", "75.00"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn access_control_guide_works() {
    Guide {
        page: "access-control.md",
        skip: &[("kubectl", "needs Kubernetes")],
        replace: &[("new newsletter", "new newsletter > token 2> entry")],
        finish: r#"sed -n '/^..principal..$/,$p' entry > refrain.toml
            export REFRAIN_TOKEN=$(cat token)
            start --config refrain.toml
            refrain check --email ada@example.com --purpose sale
            refrain opt-out --email ada@example.com --purpose sale || echo "status $?""#,
        expect: &["ALLOW", "status 77"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn preference_center_guide_works() {
    Guide {
        page: "preference-center.md",
        setup: "start",
        replace: &[("--base http://127.0.0.1:7400", "--base http://127.0.0.1:7400 > link")],
        finish: r#"curl -fsS "$(grep -o 'http://[^ ]*' link)""#,
        expect: &["<html", "<form"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn drop_guide_works() {
    let agency = Agency::start();
    // The Base64-encoded SHA-256 of ada@example.com.
    let list = "ID,Hash\nEmail0000001,tfyF5VdV+eDQMKEKtEKbaylEhV+aDWAHf+gyvsvEHXI=\n";
    agency.lists(&[("20260312_4821_Email.csv", list)]);
    Guide {
        page: "drop.md",
        variables: &[("AGENCY", &agency.uri()), ("KEY", KEY)],
        setup: r"start
            printf 'id,email\n1,ada@example.com\n' > customers.csv",
        replace: &[
            ("KEY=...", "KEY=$KEY"),
            ("drop download", "drop download --server $AGENCY"),
            ("drop upload", "drop upload --server $AGENCY"),
            ("drop amend", "drop amend --server $AGENCY"),
            ("/var/lib/node_exporter/", ""),
        ],
        finish: "cat matches.csv refrain_drop.prom
            refrain check --email ada@example.com --purpose sale || test $? = 3",
        expect: &["Email,delete", "refrain_drop_", "DENY"],
        ..Guide::default()
    }
    .run();
    let uploads = &agency.state().uploads;
    assert_eq!(uploads[0].2, "Id,Status\nEmail0000001,3\n");
}
