//! Commands with default settings, on a node with default settings.

use refrain::node::config::SecretSource;
use refrain::proto::v1::{ExportEvidenceKeysRequest, backup_service_client::BackupServiceClient};
use serde_json::Value;
use test_support::{assert_contains, eventually, http::exchange};

use super::{Shell, command_for, run};
use crate::{
    console::Browser,
    principals::ada_and_grace,
    support::{Node, assert_rejected},
};

const MAIL: &str = "--purpose marketing.email";

async fn with_brand() -> Shell {
    let shell = Shell::new(Node::start().await);
    shell.expect("namespace add pine", 0).await;
    shell.expect("check --email ada@example.com --purpose sale", 0).await;
    shell.expect(&format!("opt-out --email ada@example.com {MAIL} --namespace pine"), 0).await;
    shell
}

#[tokio::test]
async fn sole_operator_undoes_an_import() {
    let shell = Shell::new(Node::start().await);
    shell.write("list.csv", "email\nada@example.com\nbob@example.com\n");
    shell.expect(&format!("opt-out --email bob@example.com {MAIL}"), 0).await;
    let imported = shell.expect(&format!("import list.csv {MAIL}"), 0).await;
    let (_, undo) = imported.split_once("to undo this import: refrain ").unwrap();

    assert_contains(&shell.expect(undo.lines().next().unwrap(), 0).await, &["applied"]);
    eventually("the import is undone", || async {
        let check = shell.node.check("ada@example.com", "marketing.email").await;
        (check.decision() == refrain::proto::v1::Decision::Allow).then_some(())
    })
    .await;
    shell.expect(&format!("check --email bob@example.com {MAIL}"), 3).await;
}

#[tokio::test]
async fn sole_operator_unlinks_but_cannot_widen_a_purpose() {
    let shell = Shell::new(Node::start().await);
    shell
        .script(
            "identifiers link --email ada@example.com --id account:42
             identifiers unlink --id account:42
             opt-out --email ada@example.com --purpose sale
             check --id account:42 --purpose sale",
        )
        .await;
    let widen = "purpose put profiling --default-deny=false --propose";
    assert_contains(&shell.expect(widen, 77).await, &["SECOND_PRINCIPAL_REQUIRED"]);
}

#[tokio::test]
async fn principal_still_needs_an_approver() {
    let shell = Shell::new(ada_and_grace().await);
    shell.expect("ada: identifiers link --email ben@example.com --id account:42", 0).await;
    let proposed = shell.expect("ada: identifiers unlink --id account:42 -o json", 0).await;
    let proposed: Value = serde_json::from_str(&proposed).unwrap();
    let approve = format!("ada: changes approve {}", proposed["change_id"].as_str().unwrap());
    assert_contains(&shell.expect(&approve, 77).await, &["SECOND_PRINCIPAL_REQUIRED"]);
}

#[tokio::test]
async fn consent_counts_again_when_its_text_is_restored() {
    let shell = Shell::new(Node::start().await);
    shell
        .script(
            "purpose put profiling --consent-text v1
             opt-in --email ada@example.com --purpose profiling --evidence form --consent-text v1
             purpose put profiling --consent-text v11 --yes
             opt-in --email ben@example.com --purpose profiling --evidence form --consent-text v11",
        )
        .await;
    let check = |name| format!("check --email {name}@example.com --purpose profiling");
    shell.expect(&check("ada"), 3).await;
    shell.expect("purpose put profiling --consent-text v1 --yes", 0).await;
    shell.expect(&check("ada"), 0).await;
    shell.expect(&check("ben"), 3).await;
}

#[tokio::test]
async fn principal_needs_approval_to_restore_a_consent_text() {
    let shell = Shell::new(ada_and_grace().await);
    let put = |text| format!("ada: purpose put profiling --consent-text {text} --yes");
    shell.expect(&put("v1"), 0).await;
    shell.expect(&put("v2"), 0).await;
    assert_contains(&shell.expect(&put("v1"), 77).await, &["--propose"]);
}

#[tokio::test]
async fn unused_default_namespace_must_be_named() {
    let shell = with_brand().await;
    shell.write("list.csv", "email\nada@example.com\n");
    for line in [
        "check --email ada@example.com",
        "opt-out --email ada@example.com",
        "scrub list.csv",
        "import list.csv",
    ] {
        let output = shell.expect(&format!("{line} {MAIL}"), 64).await;
        assert_contains(&output, &["--namespace"]);
    }
    shell.write("sync.toml", "[postfix.mail]\nlisten = '127.0.0.1:0'\npurpose = 'sale'");
    let output = shell.expect("sync --config sync.toml --once", 64).await;
    assert_contains(&output, &["set `namespace` in each connector"]);
    shell.script("purpose list\n namespace list\n cluster status").await;

    // The API records an opt-out there, which does not make the namespace used.
    shell.node.opt_out("ben@example.com", "sale").await;
    let check = "check --email ben@example.com --purpose sale";
    shell.expect(check, 64).await;
    shell.expect(&format!("{check} --namespace default"), 3).await;
    let opt_in = "opt-in --email cyd@example.com --purpose profiling --evidence form";
    shell.expect(&format!("{opt_in} --namespace default"), 0).await;
    shell.expect(check, 3).await;
}

#[tokio::test]
async fn console_does_not_preselect_an_unused_default_namespace() {
    let shell = with_brand().await;
    let browser = Browser::new(&shell.node);
    for page in ["/console/person", "/console/lists"] {
        browser.get(page).await.assert_contains("<option value=\"\">Choose");
    }
    let refused = browser.post("/console/person/opt-out", "who=ada@example.com&what=all").await;
    refused.assert_contains("Choose a namespace:");
    shell.expect("check --email ada@example.com --purpose sale --namespace default", 0).await;
}

#[tokio::test]
async fn purpose_change_rejects_a_typed_namespace() {
    let shell = with_brand().await;
    let output = shell.expect("purpose put news --namespace pine", 64).await;
    assert_contains(&output, &["all namespaces share the same purposes"]);
    assert!(!shell.expect("purpose list --namespace pine", 0).await.contains("news "));
    let mut put = command_for(&shell.node, "purpose put news --default-deny");
    assert_eq!(run(put.env("REFRAIN_NAMESPACE", "pine")).await.0, 0);
}

#[tokio::test]
async fn failed_scrub_leaves_no_earlier_allowed_file() {
    let shell = Shell::new(Node::start().await);
    shell.write("list.csv", "email\nada@example.com\n");
    let allowed = shell.dir.path().join("list.allowed.csv");
    shell.expect(&format!("scrub list.csv {MAIL}"), 0).await;
    shell.expect(&format!("scrub list.csv {MAIL}"), 64).await;
    assert!(allowed.exists());
    for (flags, status) in [("mistyped", 65), ("sale --token-file missing", 64)] {
        shell.write("list.allowed.csv", "last week");
        shell.expect(&format!("scrub list.csv --force --purpose {flags}"), status).await;
        assert!(!allowed.exists());
    }

    shell.write("shared.csv", "last week");
    std::os::unix::fs::symlink("shared.csv", &allowed).unwrap();
    for (purpose, status, rows) in [("mistyped", 65, ""), ("sale", 0, "email\nada@example.com\n")] {
        shell.expect(&format!("scrub list.csv --purpose {purpose} --force"), status).await;
        assert_eq!(std::fs::read_to_string(allowed.with_file_name("shared.csv")).unwrap(), rows);
    }
}

#[tokio::test]
async fn request_through_a_plain_nginx_proxy_is_not_local() {
    let node = Node::start().await;
    for path in ["/console/person", "/v1/default/imports"] {
        for (version, is_local) in [("1.1", true), ("1.0", false)] {
            let host = node.running.client_address;
            let request =
                format!("GET {path} HTTP/{version}\r\nHost: {host}\r\nConnection: close\r\n\r\n");
            let response = exchange(&node, request).await.unwrap();
            assert_eq!(response[9..].starts_with("200"), is_local, "{response}");
        }
    }
}

#[tokio::test]
async fn token_key_export_is_recorded_and_withheld_from_anonymous_callers() {
    let node = Node::start_with(|config| {
        config.insecure = true;
        config.token_key = SecretSource::Generated(config.data.join("token.key"));
    })
    .await;
    let mut client = BackupServiceClient::new(node.channel.clone());
    let request = ExportEvidenceKeysRequest { with_token_key: true, ..Default::default() };
    let mut proxied = tonic::Request::new(request);
    proxied.metadata_mut().insert("via", "proxy".parse().unwrap());
    let refusal = client.export_evidence_keys(proxied).await;
    assert_rejected(refusal, tonic::Code::FailedPrecondition, "TOKEN_KEY_WITHHELD");
    let page = client.export_evidence_keys(request).await.unwrap().into_inner();
    assert!(page.token_key.len() == 32 && page.recorded_at > 0);
}
