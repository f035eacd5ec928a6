//! Administration of declared identifier types and aliases, and the reports of mistakes.

use serde_json::json;
use test_support::{
    assert_contains,
    http::{get, json as call, send},
};

use super::{
    cli::{
        apply::{apply, approve_all, run_as},
        command_for, run,
    },
    console::Browser,
    principals::ada_and_grace,
    support::Node,
};

async fn cli(node: &Node, line: &str, code: i32) -> String {
    let (status, stdout, stderr) = run(&mut command_for(node, line)).await;
    assert_eq!(status, code, "{line}: {stdout}{stderr}");
    stdout + &stderr
}

async fn opt_out(node: &Node, id: &str) {
    cli(node, &format!("opt-out --id {id} --purpose sale"), 0).await;
}

async fn check(node: &Node, id: &str, code: i32) {
    let line = format!("check --id {id} --purpose sale --service mailer");
    cli(node, &line, code).await;
}

async fn configure(node: &Node, flags: &str) -> String {
    cli(node, &format!("namespace configure default {flags}"), 0).await
}

/// Runs every command that `doctor` suggests, after which it must find nothing to fix.
async fn follow_doctor(node: &Node) {
    let output = cli(node, "doctor", 2).await;
    for line in output.split('`').filter_map(|span| span.strip_prefix("refrain ")) {
        cli(node, line, 0).await;
    }
    cli(node, "doctor", 0).await;
}

#[tokio::test]
async fn mistakes_are_reported_until_suggested_commands_repair_them() {
    let node = Node::start().await;
    configure(&node, "--type-aliases tel=phone").await;
    for id in ["email:ada@example.com", "account:1", "account_id:2"] {
        opt_out(&node, id).await;
    }
    check(&node, "emial:ada@example.com", 65).await;
    for output in [
        cli(&node, "doctor", 2).await,
        cli(&node, "services", 0).await,
        get(&node, "/console/services").await.body,
    ] {
        assert_contains(
            &output,
            &["mailer", "correct the service or, if", "tel=phone,account_id=account,emial=email"],
        );
        assert!(output.contains("records under both"), "{output}");
    }
    let series = r#"{namespace="default",service="mailer",type="emial",nearest_type="email","#;
    get(&node, "/metrics").await.assert_contains(series);

    get(&node, "/console").await.assert_contains("identifier types do not match");
    assert_contains(&cli(&node, "history --id acount:1", 0).await, &["TYPE_UNKNOWN"]);

    follow_doctor(&node).await;
    for id in ["emial:ada@example.com", "account:2", "account_id:1"] {
        check(&node, id, 3).await;
    }
    assert!(!get(&node, "/metrics").await.body.contains(series));
}

#[tokio::test]
async fn doctor_repairs_undeclared_types() {
    let node = Node::start().await;
    configure(&node, "--identifier-types account_id").await;
    assert_contains(&cli(&node, "doctor", 0).await, &["healthy"]);
    assert!(!get(&node, "/console/cluster").await.body.contains("trial check"));
    for id in ["account:1", "loyalty_card:2", "email:ada@example.com"] {
        opt_out(&node, id).await;
    }
    follow_doctor(&node).await;
    for id in ["account_id:1", "loyalty_card:2", "email:ada@example.com"] {
        check(&node, id, 3).await;
    }
    let listed = cli(&node, "namespace list", 0).await;
    assert_contains(&listed, &["loyalty_card", "account_id=account"]);
}

#[tokio::test]
async fn unknown_type_gets_no_alias_that_cannot_help() {
    let node = Node::start().await;
    opt_out(&node, "account:1 --email ada@example.com").await;
    for id in ["user_id:1", "client_id:1", "user_id:bob@example.com", "md5_email:abcd"] {
        check(&node, &format!("{id} --id device:tablet"), 0).await;
        let output = cli(&node, "doctor", 0).await;
        assert_contains(&output, &["`account`", "if the type is correct, declare it"]);
        assert!(output.contains("user_id") && !output.contains("--type-aliases"), "{output}");
    }
}

#[tokio::test]
async fn misplaced_identifiers_are_neither_shown_nor_unbounded() {
    let node = Node::start().await;
    let known = json!({ "type": "device", "value": "tablet" });
    for number in 0..40 {
        let swapped = json!({ "type": format!("ada{number}x"), "value": "account" });
        let body = json!({ "identifiers": [swapped, known], "purpose": "sale" });
        call(&node, "POST", "/v1/default/check", &body).await.ok();
    }
    let metrics = get(&node, "/metrics").await.body;
    assert_eq!(metrics.matches("mistake_age_seconds{").count(), 1);
    let output = cli(&node, "doctor", 0).await;
    assert_contains(&output, &["8 more identifier mistakes"]);
    assert!(!(output + &metrics).contains("ada1x"));
}

#[tokio::test]
async fn declaration_warns_only_about_omitted_written_types() {
    let node = Node::start().await;
    for id in ["account_id:1", "shop7:2"] {
        opt_out(&node, id).await;
    }
    let output = configure(&node, "--identifier-types account,shop7").await;
    assert_contains(&output, &["have been written: account_id;"]);
    for flags in [
        "--identifier-types any",
        "--identifier-types account,shop7 --type-aliases account_id=account",
        "--identifier-types shop7,account",
    ] {
        assert!(!configure(&node, flags).await.contains("warning"), "{flags}");
    }
}

#[tokio::test]
async fn apply_manages_types_and_proposes_removal_of_alias() {
    let node = ada_and_grace().await;
    run_as(&node, "ada", "opt-out --id account_id:1 --purpose sale", 0).await;
    let declared = "[namespace.default]\nidentifier_types = ['email', 'account']";
    let planned = apply(&node, declared, "--dry-run", 2).await;
    assert_contains(&planned, &["have been written: account_id;"]);
    let joined = format!("{declared}\ntype_aliases = ['account_id=account']");
    assert!(!apply(&node, &joined, "", 0).await.contains("warning"));
    let exported = run_as(&node, "ada", "apply --export", 0).await;
    assert_contains(
        &exported,
        &[r#"identifier_types = ["account", "email"]"#, "account_id=account"],
    );
    apply(&node, &exported, "--dry-run", 0).await;

    let emptied = "namespace.default = { identifier_types = [], type_aliases = [] }";
    for _ in 0..2 {
        apply(&node, emptied, "", 2).await;
    }
    assert_contains(&run_as(&node, "ada", "changes list", 0).await, &["no type aliases"]);
    assert_eq!(approve_all(&node).await, 1);
    apply(&node, emptied, "--dry-run", 0).await;
}

#[tokio::test]
async fn rest_proposal_carries_both_settings() {
    let node = ada_and_grace().await;
    run_as(&node, "ada", "namespace configure default --type-aliases tel=phone", 0).await;
    let settings = json!({
        "namespace": "default",
        "identifier_types": ["phone"],
        "type_aliases": ["sms=phone"],
    });
    let headers = [("authorization", "Bearer ada"), ("content-type", "application/json")];
    let body = json!({ "settings": settings }).to_string();
    send(&node, "POST", "/admin/v1/changes", &headers, body).await.ok();
    assert_eq!(approve_all(&node).await, 1);
    let listed = send(&node, "GET", "/admin/v1/namespaces", &headers, "").await.ok();
    for key in ["identifier_types", "type_aliases"] {
        assert_eq!(listed["namespaces"][0][key], settings[key]);
    }
}

#[tokio::test]
async fn console_form_sets_and_clears_types() {
    let node = Node::start().await;
    opt_out(&node, "account:1").await;
    let browser = Browser::new(&node);
    let submit = async |fields: &str| {
        browser.post("/console/namespaces", &format!("name=default&{fields}")).await.body
    };
    for what in ["preview", "save"] {
        let fields = format!("what={what}&identifier_types=phone+card&type_aliases=tel%3Dphone");
        assert_contains(&submit(&fields).await, &["have been written: account;"]);
    }
    let form = browser.get("/console/namespaces?name=default").await;
    form.assert_contains(r#"name="type_aliases" value="tel=phone""#);
    assert_contains(&submit("what=save&type_aliases=").await, &["must approve"]);
    let page = submit("what=save&identifier_types=").await;
    assert_contains(&page, &["Settings saved", "tel=phone"]);
    check(&node, "account:1", 3).await;
}

#[tokio::test]
async fn person_page_warns_and_records_opt_out_with_undeclared_type() {
    const UUID: &str = "6BA7B810-9DAD-11D1-80B4-00C04FD430C8";
    let node = Node::start().await;
    configure(&node, "--identifier-types card").await;
    let browser = Browser::new(&node);
    let form = format!("type=account&who={UUID}&what=all&channel=PHONE");
    browser.post("/console/person/opt-out", &form).await.assert_status(200);
    let lowercase = format!("type=account&who={}", UUID.to_lowercase());
    let page = browser.post("/console/person", &lowercase).await.body;
    assert_contains(&page, &["does not declare", "Opted out of all", r#"<option value="card""#]);
    assert!(!page.contains("Other identifiers") && !page.contains("another identifier"));
    let form = format!("{lowercase}&new={UUID}&new_type=account");
    let page = browser.post("/console/person/address", &form).await;
    page.assert_contains("the address that you looked up");
}

#[tokio::test]
async fn synonym_is_reported_at_its_first_write_and_while_undeclared() {
    let node = Node::start().await;
    opt_out(&node, "account:1 --email ada@example.com").await;
    for (id, hint) in [
        ("user_id:2", Some("account")),
        ("hashed_email:ab", Some("sha256_email")),
        ("customer_id:3 --id account:3", None),
    ] {
        let output = cli(&node, &format!("opt-out --id {id} --purpose sale"), 0).await;
        let found =
            output.split_once("did you mean `").and_then(|(_, rest)| rest.split('`').next());
        assert_eq!(found, hint, "{output}");
    }
    assert_contains(&cli(&node, "doctor", 0).await, &["user_id=account", "customer_id=account"]);
    let output =
        configure(&node, "--identifier-types email,account --type-aliases acount=account").await;
    assert_contains(&output, &["import those people again"]);
    opt_out(&node, "account:4").await;
    assert!(!cli(&node, "services -o json", 0).await.contains("acount"));
    assert_contains(&cli(&node, "doctor", 0).await, &["customer_id, hashed_email, user_id"]);
}

#[tokio::test]
async fn sync_rejects_a_namespace_flag_that_no_connector_uses() {
    let (node, file) = (Node::start().await, tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&file, "[postfix.mail]\nlisten = '127.0.0.1:0'\npurpose = 'sale'\n").unwrap();
    let line = format!("sync --once --namespace brand --config {}", file.path().display());
    assert_contains(&cli(&node, &line, 64).await, &["not `brand`"]);
}

#[tokio::test]
async fn doctor_fails_until_opt_outs_from_before_an_alias_are_sent_again() {
    let node = Node::start().await;
    opt_out(&node, "account_id:1").await;
    opt_out(&node, "account_id:2").await;
    cli(&node, "opt-out --id account:2 --email ada@example.com --purpose analytics", 0).await;
    configure(&node, "--type-aliases account_id=account").await;
    check(&node, "email:ada@example.com", 0).await;
    for id in ["account_id:1", "account_id:2"] {
        assert_contains(&cli(&node, "doctor", 2).await, &["account_id=COLUMN --time-column"]);
        opt_out(&node, id).await;
    }
    cli(&node, "doctor", 0).await;
    check(&node, "email:ada@example.com", 3).await;
}
