//! The guides for purposes, identifiers, erasure and upgrades.

use test_support::script::Guide;

use super::START_WITH_PRINCIPALS;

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
        setup: START_WITH_PRINCIPALS,
        expect: &["leader", "is active"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn changelog_upgrade_steps_work() {
    Guide {
        page: "../../CHANGELOG.md",
        setup: &format!(
            "{START_WITH_PRINCIPALS}
            refrain purpose put marketing.email --deciding-type none"
        ),
        finish: "refrain changes list",
        expect: &["proposed", "(deciding type email)"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn decision_examples_work() {
    Guide {
        page: "../design/decisions.md",
        setup: "start",
        finish: "refrain check --namespace brand --email ada@example.com --purpose sale || true",
        expect: &["DENY"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn identifiers_guide_works() {
    Guide {
        page: "identifiers.md",
        setup: &format!(
            r"{START_WITH_PRINCIPALS}
            refrain namespace add brand
            refrain namespace configure brand --parent default
            printf 'email,customer_id\nada@example.com,42\n' > customers.csv"
        ),
        replace: &[(
            "shared --phone +12025550101",
            "shared --phone +12025550101 > proposed 2>&1
            REFRAIN_TOKEN=approver-token refrain changes approve $(after 'changes approve' proposed)",
        )],
        finish: "refrain opt-out --email ada@example.com --all
            echo finished
            refrain check --id account_id:42 --purpose sale || true",
        expect: &["finished\nDENY"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn erasure_guide_works() {
    Guide {
        page: "erase-a-person.md",
        setup: "start
            refrain identifiers link --email ada@example.com --id account:42",
        finish: "test -s erasure.html
            refrain check --id account:42 --purpose sale || true",
        expect: &["DENY"],
        ..Guide::default()
    }
    .run();
}
