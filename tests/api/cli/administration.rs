//! CLI commands for history, the registry, two-person approval, overrides and membership.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use test_support::assert_contains;

use super::{command_for, run};
use crate::{principals::ada_and_grace, support::Node};

/// Runs a command as `principal`, asserts its exit code, and returns stdout, or stderr on failure.
async fn run_as(node: &Node, principal: &str, line: &str, code: i32) -> String {
    let mut command = command_for(node, line);
    let (status, stdout, stderr) = run(command.env("REFRAIN_TOKEN", principal)).await;
    assert_eq!(status, code, "{line}: {stdout}{stderr}");
    if code == 0 { stdout } else { stderr }
}

/// Runs a command that must succeed as `ada`.
async fn run_text(node: &Node, line: &str) -> String {
    run_as(node, "ada", line, 0).await
}

async fn run_json(node: &Node, line: &str) -> Value {
    let text = run_text(node, &format!("{line} --output json")).await;
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Returns the JSON of one purpose, or null if it does not exist.
async fn purpose(node: &Node, name: &str) -> Value {
    let listed = run_json(node, "purpose list").await;
    let mut purposes = listed["purposes"].as_array().unwrap().iter();
    let found = purposes.find(|purpose| purpose["name"] == name);
    found.cloned().unwrap_or_default()
}

#[tokio::test]
async fn history_and_preferences_print_state() {
    let node = Node::start().await;
    let mut revisions = Vec::new();
    for purpose in ["sale", "sharing", "analytics"] {
        revisions.push(node.opt_out("ada@example.com", purpose).await.revision);
    }
    let all = run_text(&node, "history --email ada@example.com").await;
    assert_eq!(all.lines().count(), 4, "{all}");
    let two = run_json(&node, "history --email ada@example.com --limit 2").await;
    assert_eq!(two["events"][0]["revision"], revisions[2]);
    assert_eq!(two["next_before_revision"], revisions[1]);
    let text = run_text(&node, "preferences --email ada@example.com").await;
    assert_contains(&text, &["DENY", "opted out"]);
}

#[tokio::test]
async fn purpose_put_keeps_fields_without_flags() {
    let node = ada_and_grace().await;
    // The CLI must not choose a default decision for a new top-level purpose.
    let text = run_as(&node, "ada", "purpose put push", 65).await;
    assert_contains(&text, &["--default-deny"]);
    run_text(&node, "purpose put marketing.push --default-deny").await;
    let text = run_text(&node, "purpose list").await;
    let mut lines = text.lines();
    let line = lines.find(|line| line.contains("marketing.push"));
    assert_contains(line.unwrap(), &["denied"]);
    run_text(&node, "purpose put marketing.push --description pings").await;
    let push = purpose(&node, "marketing.push").await;
    assert_eq!(push["description"], "pings");
    assert_eq!(push["default_deny"], true);

    let text = run_text(&node, "purpose rename marketing.push marketing.app").await;
    assert!(text.starts_with("marketing.push renamed to marketing.app"), "{text}");
    let text = run_text(&node, "purpose list").await;
    assert_contains(&text, &["(formerly marketing.push)"]);
    // An update through the former name also keeps the other fields.
    run_text(&node, "purpose put marketing.push --consent-text Yes").await;
    let app = purpose(&node, "marketing.app").await;
    assert_eq!(app["description"], "pings");
    assert_eq!(app["default_deny"], true);
    // A flag takes precedence over the existing value.
    run_text(&node, "purpose put analytics --default-deny").await;
    assert_eq!(purpose(&node, "analytics").await["default_deny"], true);
}

#[tokio::test]
async fn purpose_and_namespace_can_be_removed() {
    let node = Node::start().await;
    run_text(&node, "purpose put marketing.psot --default-deny").await;
    let text = run_text(&node, "purpose remove marketing.psot").await;
    assert!(text.starts_with("marketing.psot removed"), "{text}");
    assert!(purpose(&node, "marketing.psot").await.is_null());
    run_text(&node, "namespace add ohter").await;
    assert_contains(&run_text(&node, "namespace list").await, &["ohter"]);
    let text = run_text(&node, "namespace remove ohter").await;
    assert!(text.starts_with("ohter removed"), "{text}");
    assert!(!run_text(&node, "namespace list").await.contains("ohter"));
}

#[tokio::test]
async fn new_default_allow_purpose_warns_about_sibling_opt_outs() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "*").await;
    node.opt_out_many(1_200).await;
    // Without a terminal, the command prints the warning and does not prompt.
    let put = "purpose put games --default-deny=false";
    let (status, _, warning) = run(&mut command_for(&node, put)).await;
    assert_eq!(status, 0, "{warning}");
    assert_contains(&warning, &["1,200", "* ", "--also-denied-by sale\n"]);
    assert!(!warning.contains("sharing"), "{warning}");
    // The command prints no warning if the purpose already exists, if the purpose is denied by
    // default, or if `--also-denied-by` lists the sibling purposes.
    for line in [
        put,
        "purpose put surveys --default-deny",
        "purpose put resale --default-deny=false --also-denied-by sale,sharing",
    ] {
        let (status, _, stderr) = run(&mut command_for(&node, line)).await;
        assert_eq!((status, stderr.as_str()), (0, ""), "{line}");
    }
    let text = run_text(&node, "purpose list").await;
    assert_contains(&text, &["(also denied by sale, sharing)"]);
    // Removing an `--also-denied-by` entry requires two-person approval.
    let text = run_as(&node, "ada", "purpose put resale --also-denied-by=", 64).await;
    assert_contains(&text, &["--propose"]);
}

#[tokio::test]
async fn schema_floor_supports_dry_run_and_update() {
    let node = Node::start().await;
    let text = run_text(&node, "services").await;
    assert_contains(&text, &["No services have been seen"]);
    let text = run_text(&node, "schema floor 1 --dry-run").await;
    assert_contains(&text, &["dry run: setting the minimum schema version to 1"]);
    let preview = run_json(&node, "schema floor 1 --dry-run").await;
    assert_eq!(preview["changed"], false);
    assert_eq!(preview["dry_run"], true);
    assert_contains(&run_text(&node, "purpose list").await, &["floor none"]);

    let text = run_text(&node, "schema floor 1 --purpose marketing").await;
    assert_contains(&text, &["for marketing is now 1"]);
    run_text(&node, "schema floor 1").await;
    assert_contains(&run_text(&node, "schema floor 1").await, &["already"]);
    assert_contains(&run_text(&node, "purpose list").await, &["floor 1"]);
}

#[tokio::test]
async fn widening_change_requires_proposal_and_approval() {
    let node = ada_and_grace().await;
    run_text(&node, "schema floor 1").await;
    for line in ["schema floor 0", "purpose put security --essential"] {
        assert_contains(&run_as(&node, "ada", line, 77).await, &["--propose"]);
    }
    assert_eq!(run_text(&node, "changes list").await.lines().count(), 1);

    let floor = run_json(&node, "schema floor 0 --propose").await;
    let floor = floor["change_id"].as_str().unwrap();
    let proposed = run_text(&node, "purpose put security --essential --propose").await;
    let text = run_text(&node, "changes list").await;
    let essential = "purpose security: always allowed (essential)";
    assert_contains(&text, &["cluster schema floor: 0", essential, floor]);
    let waiting = run_json(&node, "changes list").await;
    let changes = waiting["changes"].as_array().unwrap();
    let change = |key| changes.iter().find(|change| change[key].is_object()).unwrap();
    assert_eq!(change("schema_floor")["schema_floor"]["version"], 0);
    assert_eq!(change("purpose")["purpose"]["essential"], true);

    let approve = format!("changes approve {}", change("purpose")["change_id"].as_str().unwrap());
    assert_contains(&proposed, &[&format!("refrain {approve}")]);
    run_as(&node, "ada", &approve, 77).await;
    run_as(&node, "grace", &approve, 0).await;
    run_text(&node, "purpose put security --description Logins").await;
    assert_eq!(purpose(&node, "security").await["essential"], true);

    let withdraw = format!("changes withdraw {floor}");
    let withdrawn = run_json(&node, &withdraw).await;
    assert_ne!(withdrawn["event_id"].as_str().unwrap(), "");
    run_as(&node, "ada", &withdraw, 65).await;
    let text = run_text(&node, "changes list").await;
    assert_contains(&text, &["No changes are awaiting approval"]);
}

#[tokio::test]
async fn namespace_configure_updates_settings() {
    let node = ada_and_grace().await;
    let line = "namespace configure acme --gpc-purpose analytics --gpc-purpose sale \
                --gpc-purpose sharing --gpc-purpose advertising.targeted";
    run_as(&node, "ada", line, 65).await;
    run_text(&node, "namespace add acme").await;
    assert_contains(&run_text(&node, line).await, &["analytics, sale"]);
    assert_contains(&run_text(&node, "namespace list").await, &["analytics sale"]);

    let line = "namespace configure acme --gpc-purpose sale --propose";
    let proposed = run_json(&node, line).await;
    let text = run_text(&node, "changes list").await;
    assert_contains(&text, &["settings for acme: Global Privacy Control applies only to sale"]);
    let waiting = run_json(&node, "changes list").await;
    let settings = &waiting["changes"][0]["settings"];
    assert_eq!(settings["namespace"], "acme");
    assert_eq!(settings["gpc_purposes"], json!(["sale"]));
    let id = proposed["change_id"].as_str().unwrap();
    run_as(&node, "grace", &format!("changes approve {id}"), 0).await;
    let all = run_json(&node, "namespace list").await;
    assert_eq!(all["settings"][0]["gpc_purposes"], json!(["sale"]));
}

#[tokio::test]
async fn override_is_proposed_listed_and_revoked() {
    let node = ada_and_grace().await;
    let list = || run_text(&node, "override list");
    assert_contains(&list().await, &["No overrides"]);
    run_text(&node, "namespace add acme").await;
    let subject = "--email ada@example.com --purpose sale --namespace acme";
    run_text(&node, &format!("opt-out {subject}")).await;
    let until = prost_types::Timestamp {
        nanos: 0,
        ..(SystemTime::now() + Duration::from_secs(3_600)).into()
    };
    let until = until.to_string();
    let line = format!(
        "override propose --purpose sale --service mailer --service recall --reason recall \
         --until {until} --email ada@example.com --namespace acme"
    );
    let proposed = run_json(&node, &line).await;
    assert_eq!(proposed["expires_at"], until);
    assert_eq!(proposed["unseen_services"], json!(["mailer", "recall"]));
    let warning = "no service named `mailer` or `recall` has been seen";
    let id = proposed["override_id"].as_str().unwrap();
    let text = list().await;
    assert_contains(
        &text,
        &["PROPOSED", &until, "approved   no", "acme", "mailer, recall", warning],
    );
    assert!(!text.contains("ada@example.com"), "{text}");

    let (approve, revoke) = (format!("override approve {id}"), format!("override revoke {id}"));
    run_as(&node, "ada", &approve, 77).await;
    let (_, stdout, stderr) = run(command_for(&node, &approve).env("REFRAIN_TOKEN", "grace")).await;
    assert_contains(&stdout, &[&revoke]);
    assert_contains(&stderr, &[warning]);
    assert_contains(&list().await, &["ACTIVE", "grace", "ada"]);
    let all = run_json(&node, "override list").await;
    assert_eq!(all["overrides"][0]["subject"]["type"], "email");

    let check = format!("check {subject} --service recall");
    assert_contains(&run_text(&node, &check).await, &["OVERRIDDEN", id]);
    // The check may have marked `recall` as seen.
    let warning = "no service named `mailer`";

    assert_contains(&run_text(&node, &revoke).await, &["revoked, revision"]);
    assert_contains(&run_text(&node, &revoke).await, &["already"]);
    run_as(&node, "ada", "override revoke no-such-override", 65).await;
    assert_contains(&list().await, &["REVOKED"]);
    assert!(!list().await.contains(warning));
    let (.., stderr) = run(command_for(&node, &line).env("REFRAIN_TOKEN", "ada")).await;
    assert_contains(&stderr, &[warning]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_commands_manage_members() {
    let start = || Node::start_with(|config| config.join = true);
    let (node, second, third) = (start().await, start().await, start().await);
    let [two, three] = [&second, &third].map(|node| node.running.peer_address);
    let text = run_text(&node, &format!("cluster init --with {two} {three}")).await;
    assert_contains(&text, &[&two.to_string(), &three.to_string()]);
    assert_eq!(text.lines().count(), 3, "{text}");
    run_as(&node, "ada", "cluster init", 77).await;
    run_text(&node, &format!("cluster init --if-needed --with {two},{three}")).await;

    let [two, three] = [&second, &third].map(|node| format!("{:016x}", node.running.node_id));
    run_text(&node, &format!("cluster transfer-leader {two}")).await;
    let status = run_json(&second, "cluster status").await;
    assert_eq!(status["leader_id"], two);
    assert_eq!(status["members"].as_array().unwrap().len(), 3);
    run_text(&second, &format!("cluster remove {three} --force")).await;
    let status = run_json(&second, "cluster status").await;
    assert_eq!(status["members"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn cluster_upgrade_keeps_chosen_settings() {
    let node = ada_and_grace().await;
    let line = "namespace configure default --devices-inherit false --propose";
    let proposed = run_json(&node, line).await;
    let line = format!("changes approve {}", proposed["change_id"].as_str().unwrap());
    run_as(&node, "grace", &line, 0).await;
    run_text(&node, "purpose put marketing.email --deciding-type none --yes").await;
    for line in ["cluster upgrade --dry-run", "cluster upgrade"] {
        let upgraded = run_json(&node, line).await;
        assert_eq!((&upgraded["changes"], &upgraded["settings"]), (&json!([]), &json!([])));
    }
}

#[tokio::test]
async fn cluster_upgrade_proposes_a_missing_deciding_type_once() {
    let node = ada_and_grace().await;
    run_text(&node, "purpose remove marketing.sms").await;
    run_text(&node, "purpose put marketing.sms --default-deny").await;
    assert_contains(&run_text(&node, "cluster upgrade --dry-run").await, &["would set or propose"]);
    assert_contains(&run_text(&node, "cluster upgrade").await, &["refrain changes approve"]);
    assert_contains(&run_text(&node, "cluster upgrade").await, &["awaits approval"]);
    assert_eq!(run_json(&node, "changes list").await["changes"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn cluster_upgrade_sets_a_missing_deciding_type_without_principals() {
    let node = Node::start().await;
    run_text(&node, "purpose remove marketing.sms").await;
    run_text(&node, "purpose put marketing.sms").await;
    let upgraded = run_json(&node, "cluster upgrade").await;
    assert_eq!(upgraded["settings"], json!(["set the deciding type `phone` for marketing.sms"]));
    assert!(purpose(&node, "marketing.sms").await["inherited"].is_object());
    assert_eq!(run_json(&node, "cluster upgrade").await["settings"], json!([]));
}
