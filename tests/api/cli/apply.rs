//! `refrain apply`.

use serde_json::Value;
use test_support::assert_contains;

use super::{command_for, run};
use crate::{principals::ada_and_grace, support::Node};

const BRANDS: &str = r#"
[purpose."marketing.push"]
description = "Push \"alerts\"\n\u202e\u007f"
default_deny = false
regions = { eu = "deny", UK = "deny" }
also_denied_by = ["marketing.sms", "marketing.web"]
consent_text = "2026-03"

[purpose."marketing.web"]
default_deny = true
also_denied_by = ["marketing.push"]

[namespace.acme]
parent = "company"
phone_country = "us"
gpc_purposes = ["sharing", "sale", "advertising", "marketing.web"]

[namespace.company]
ask_again_after_days = 400
"#;

pub async fn run_as(node: &Node, principal: &str, line: &str, code: i32) -> String {
    let mut command = command_for(node, line);
    let (status, stdout, stderr) = run(command.env("REFRAIN_TOKEN", principal)).await;
    assert_eq!(status, code, "{line}: {stdout}{stderr}");
    stdout + &stderr
}

pub async fn apply(node: &Node, text: &str, flags: &str, code: i32) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let line = format!("apply -f {} {flags}", file.path().display());
    run_as(node, "ada", &line, code).await
}

async fn export(node: &Node) -> String {
    run_as(node, "ada", "apply --export", 0).await
}

/// Approves all pending changes and returns their number.
pub async fn approve_all(node: &Node) -> usize {
    let listed = run_as(node, "grace", "changes list -o json", 0).await;
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let changes = listed["changes"].as_array().unwrap();
    for change in changes {
        let line = format!("changes approve {}", change["change_id"].as_str().unwrap());
        run_as(node, "grace", &line, 0).await;
    }
    changes.len()
}

#[tokio::test]
async fn second_run_changes_nothing_and_dry_run_detects_drift() {
    let node = ada_and_grace().await;
    let before = export(&node).await;
    let planned = apply(&node, BRANDS, "--dry-run", 2).await;
    assert_contains(&planned, &["add namespace acme", "GB = \"deny\""]);
    assert_eq!(export(&node).await, before);

    apply(&node, BRANDS, "", 0).await;
    let again = apply(&node, BRANDS, "-o json", 0).await;
    assert_contains(&again, &[r#""changes":[]"#]);

    let manual = "purpose put marketing.push --consent-text v2";
    run_as(&node, "ada", manual, 0).await;
    let drift = apply(&node, BRANDS, "--dry-run", 2).await;
    assert_contains(&drift, &["- consent_text = \"v2\"", "invalidates"]);
    assert_contains(&apply(&node, BRANDS, "", 77).await, &["--yes"]);
    assert_contains(&export(&node).await, &["v2"]);
    // The earlier text would make its consents count again.
    assert_contains(&apply(&node, BRANDS, "--yes", 2).await, &["refrain changes approve"]);
}

#[tokio::test]
async fn export_reproduces_registry_in_another_cluster() {
    let (first, second) = (ada_and_grace().await, ada_and_grace().await);
    apply(&first, BRANDS, "", 0).await;
    let exported = export(&first).await;
    apply(&second, &exported, "--prune", 0).await;
    assert_eq!(export(&second).await, exported);
    apply(&second, BRANDS, "--dry-run", 0).await;
}

#[tokio::test]
async fn widening_changes_are_proposed_once_and_delay_no_others() {
    let node = ada_and_grace().await;
    let file = r#"
        purpose.billing.essential = true
        purpose."billing.tax".default_deny = true
        namespace.shop = { parent = "default", linked_types = [] }
    "#;
    for (flags, warns) in [("--reason a", false), ("", false), ("--reason b", true)] {
        let output = apply(&node, file, flags, 2).await;
        assert_contains(&output, &["changes approve", "depends on a proposal"]);
        assert_eq!(output.contains("earlier reason"), warns, "{output}");
    }
    assert_contains(&export(&node).await, &["parent = \"default\""]);
    assert_eq!(approve_all(&node).await, 2);
    apply(&node, file, "", 0).await;
}

#[tokio::test]
async fn new_custom_linked_type_is_flagged() {
    let node = ada_and_grace().await;
    let file = r#"namespace.default.linked_types = ["emial", "device"]"#;
    let output = apply(&node, file, "--dry-run", 2).await;
    assert_contains(&output, &["not built in: emial;"]);
}

#[tokio::test]
async fn reverted_file_warns_about_its_proposal() {
    let node = ada_and_grace().await;
    apply(&node, "purpose.profiling.default_deny = false", "", 2).await;
    let output = apply(&node, "purpose.profiling.default_deny = true", "", 0).await;
    assert_contains(&output, &["refrain changes withdraw"]);
}

#[tokio::test]
async fn empty_values_are_applied_or_rejected() {
    let node = ada_and_grace().await;
    apply(&node, BRANDS, "", 0).await;
    let emptied = r#"
        purpose."marketing.push".regions = {}
        purpose."marketing.web".also_denied_by = []
        namespace.acme.parent = ""
    "#;
    apply(&node, emptied, "", 2).await;
    assert_eq!(approve_all(&node).await, 3);
    apply(&node, emptied, "--dry-run", 0).await;

    let exception = r#"purpose.sale = { default_deny = true, regions = { US = "allow" } }"#;
    let check = "check --email a@example.com --purpose sale --region US";
    apply(&node, exception, "", 0).await;
    run_as(&node, "ada", check, 0).await;
    apply(&node, "purpose.sale.regions = {}", "", 0).await;
    run_as(&node, "ada", check, 3).await;

    for file in
        [r#"purpose."marketing.push".consent_text = """#, r#"namespace.acme.phone_country = """#]
    {
        assert_contains(&apply(&node, file, "", 77).await, &["cannot be removed"]);
    }
}

#[tokio::test]
async fn only_prune_removes_and_never_opt_outs() {
    let node = ada_and_grace().await;
    let file = export(&node).await;
    let added = "purpose.used.default_deny = false\n[namespace.spare]";
    apply(&node, added, "", 0).await;
    let person = "--email a@example.com --purpose used";
    run_as(&node, "ada", &format!("opt-out {person}"), 0).await;
    let spare = "purpose.spare.default_deny = false";
    let sibling = apply(&node, spare, "", 77).await;
    assert_contains(&sibling, &["allowed for people who opted out of used"]);
    apply(&node, spare, "--yes", 0).await;

    let kept = apply(&node, &file, "", 0).await;
    assert_contains(&kept, &["namespace spare, purpose spare, purpose used"]);
    let planned = apply(&node, "[namespace.default]", "--prune --dry-run", 2).await;
    assert_contains(&planned, &["remove namespace spare", "1 change"]);
    let unconfirmed = apply(&node, &file, "--prune", 77).await;
    assert_contains(&unconfirmed, &["nothing was changed", "unsubscribe links"]);
    let pruned = apply(&node, &file, "--prune --yes", 77).await;
    assert_contains(&pruned, &["STILL_IN_USE"]);
    assert!(!export(&node).await.contains("spare"));
    run_as(&node, "ada", &format!("check {person}"), 3).await;
}

#[tokio::test]
async fn invalid_file_changes_nothing() {
    let node = ada_and_grace().await;
    run_as(&node, "ada", "purpose rename profiling scoring", 0).await;
    let before = export(&node).await;
    for (entry, message) in [
        ("purpose.sale.default_denny = true", "unknown field"),
        ("[purpose.marketing.push]", "need quotes"),
        ("purpose.service.default_deny = false", "essential = false"),
        ("[namespace]\na.parent = 'b'\nb.parent = 'default'", "nested"),
        ("[purpose.new]", "default_deny"),
        ("[purpose.'service.new']", "parent is essential"),
        ("purpose.'sale.new'.follows_parent = false", "requires `default_deny`"),
        ("purpose.'sale.new' = { follows_parent = true, default_deny = true }", "conflicts"),
        ("[purpose.profiling]", "renamed to `scoring`"),
        ("purpose.sale.also_denied_by = ['shring']", "does not exist"),
        ("purpose.sale.regions.Europe = 'deny'", "region"),
        ("namespace.shop.parent = 'compny'", "does not exist"),
        ("namespace.shop.ask_again_after_days = 9999", "at most"),
    ] {
        let file = format!("purpose.first.default_deny = true\n{entry}");
        assert_contains(&apply(&node, &file, "", 65).await, &[message]);
    }
    apply(&node, "", "--prune", 65).await;
    assert_eq!(export(&node).await, before);
}

#[tokio::test]
async fn stricter_parent_names_children_that_stay_allowed() {
    let node = ada_and_grace().await;
    let file = r#"
        purpose."advertising.contextual".regions.DE = "allow"
        purpose.advertising.regions.EU = "deny"
    "#;
    let output = apply(&node, file, "--dry-run", 2).await;
    assert_contains(&output, &["do not apply to advertising.contextual;"]);
}

#[tokio::test]
async fn parent_and_followers_apply_in_one_run() {
    let (first, second) = (ada_and_grace().await, ada_and_grace().await);
    let file = r#"
        purpose.marketing.regions.EU = "deny"
        purpose."marketing.email" = { follows_parent = true, regions = { CA = "deny" } }
        [purpose."marketing.email.news"]
    "#;
    assert!(!apply(&first, file, "", 0).await.contains("warning"));
    assert_contains(&apply(&first, file, "-o json", 0).await, &[r#""changes":[]"#]);
    let check = "check --email a@example.com --purpose marketing.email.news --region";
    for (region, status) in [("DE", 3), ("CA", 3), ("US", 0)] {
        run_as(&first, "ada", &format!("{check} {region}"), status).await;
    }
    let exported = export(&first).await;
    assert_eq!(exported.matches("EU = ").count(), 1, "{exported}");
    apply(&first, &exported, "--dry-run", 0).await;
    apply(&second, &exported, "", 0).await;
    assert_eq!(export(&second).await, exported);

    let pinned = apply(&first, "purpose.'marketing.sms'.default_deny = true", "", 0).await;
    assert_contains(&pinned, &["- follows_parent = true", r#"+ regions = { EU = "deny" }"#]);
    let file = "purpose.'marketing.sms' = { follows_parent = true, regions = {} }
        namespace.default.group_types = ['workspace']";
    apply(&first, file, "", 2).await;
    apply(&first, file, "", 2).await;
    assert_eq!(approve_all(&first).await, 2);
    apply(&first, file, "--dry-run", 0).await;
}

#[tokio::test]
async fn unrelated_syntax_error_omits_hint_about_dots() {
    let node = ada_and_grace().await;
    for file in ["[purpose.sale", "[purpose.sale]\n# A comment.\ndefault_denny = true"] {
        let output = apply(&node, file, "", 65).await;
        assert!(!output.contains("need quotes"), "{output}");
    }
}
