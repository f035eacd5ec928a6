//! Saved contexts, which select the CLI's endpoints and access token.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, process::Output};

use test_support::assert_contains;
use tonic::Code;

use super::{ADA, json, refrain_command, status, stderr, stdout};
use crate::fake::{Fake, Fault, error_status};

/// Runs the CLI with `home` as its configuration directory and without `REFRAIN_ENDPOINT`.
fn run(home: &Path, node: &Fake, line: &str) -> Output {
    let mut command = refrain_command(node);
    command.env_remove("REFRAIN_ENDPOINT");
    command.env("XDG_CONFIG_HOME", home);
    command.args(line.split_whitespace()).output().unwrap()
}

#[test]
fn saved_context_supplies_endpoint_token_and_namespace() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    let token = home.path().join("token");
    fs::write(&token, "s3cret\n").unwrap();
    fs::set_permissions(&token, fs::Permissions::from_mode(0o600)).unwrap();
    let run = |line: &str| run(home.path(), &node, line);

    let flags =
        format!("--endpoint {} --namespace acme --token-file {}", node.uri(), token.display());
    let saved = run(&format!("context set prod {flags}"));
    assert_eq!(status(&saved), 0, "{}", stderr(&saved));
    assert!(stdout(&saved).contains("prod") && !stdout(&saved).contains("s3cret"));

    assert_eq!(status(&run(&format!("check {ADA}"))), 0);
    assert_eq!(node.model().last_caller.0, "acme");
    assert_eq!(node.model().authorizations.pop().unwrap(), "s3cret");

    // An empty environment variable is treated as unset.
    let mut command = refrain_command(&node);
    command.env_remove("REFRAIN_ENDPOINT").env("REFRAIN_NAMESPACE", "");
    command.env("XDG_CONFIG_HOME", home.path());
    let check_line = format!("check {ADA}");
    command.args(check_line.split_whitespace()).output().unwrap();
    assert_eq!(node.model().last_caller.0, "acme");

    assert_eq!(status(&run("context set prod --namespace other")), 0);
    assert_eq!(status(&run("context set prod --ca-file missing")), 64);
    node.model().authorizations.clear();
    assert_eq!(status(&run(&check_line)), 0);
    assert_eq!(node.model().last_caller.0, "other");
    assert_eq!(node.model().authorizations, ["s3cret"]);

    let replaced = run(&format!("context set prod --endpoint {}", node.uri()));
    assert_contains(&stderr(&replaced), &["dropped --token-file /", "--namespace other"]);

    let mut command = refrain_command(&node);
    command.env("XDG_CONFIG_HOME", home.path()).env("REFRAIN_ENDPOINT", "other.example:7400");
    let updated = command.args(["context", "set", "prod", "--namespace=acme"]).output().unwrap();
    assert_contains(&stdout(&updated), &[&node.uri(), "acme"]);
    assert_contains(&stderr(&updated), &["REFRAIN_ENDPOINT overrides"]);

    assert_eq!(status(&run("context remove prod")), 0);
    let listed = json(&run("context list --output json").stdout);
    assert_eq!(listed["contexts"], serde_json::json!({}));
}

#[test]
fn concurrent_updates_keep_every_context() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    let run = |line: &str| run(home.path(), &node, line);
    std::thread::scope(|scope| {
        for name in 0..16 {
            let line = format!("context set c{name} --endpoint {}", node.uri());
            scope.spawn(move || assert_eq!(status(&run(&line)), 0));
        }
    });
    let listed = json(&run("context list --output json").stdout);
    assert_eq!(listed["contexts"].as_object().unwrap().len(), 16);
}

#[test]
fn unreadable_contexts_file_fails_without_being_replaced() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    // Create a directory in place of the file. Unlike file permissions, this makes the read fail
    // even when the test runs as root.
    let saved = home.path().join("refrain/contexts.json");
    fs::create_dir_all(&saved).unwrap();
    let set = format!("context set prod --endpoint {}", node.uri());
    for line in [set, format!("check {ADA}")] {
        let output = run(home.path(), &node, &line);
        assert_eq!(status(&output), 64, "{line}: {}", stderr(&output));
        assert!(stderr(&output).contains("contexts.json"));
    }
    assert!(saved.is_dir());
}

#[test]
fn explicit_endpoint_does_not_receive_context_token() {
    let home = tempfile::tempdir().unwrap();
    let (one, other) = (Fake::start(), Fake::start());
    let token = home.path().join("token");
    fs::write(&token, "s3cret").unwrap();
    fs::set_permissions(&token, fs::Permissions::from_mode(0o600)).unwrap();
    let set = format!("context set prod --endpoint {} --token-file {}", one.uri(), token.display());
    assert_eq!(status(&run(home.path(), &one, &set)), 0);

    let typed = format!("check {ADA} --endpoint {}", other.uri());
    assert_eq!(status(&run(home.path(), &one, &typed)), 0);
    assert_eq!(other.model().authorizations, [""]);
    // `--endpoint` also takes precedence over `REFRAIN_CONTEXT`, but conflicts with `--context`.
    let mut command = refrain_command(&one);
    command.env("XDG_CONFIG_HOME", home.path()).env("REFRAIN_CONTEXT", "prod");
    let output = command.args(typed.split_whitespace()).output().unwrap();
    assert_eq!(status(&output), 0, "{}", stderr(&output));
    assert_eq!(other.model().authorizations, ["", ""]);
    assert_eq!(one.model().authorizations.len(), 0);
    let both = run(home.path(), &one, &format!("{typed} --context prod"));
    assert_eq!(status(&both), 64, "{}", stderr(&both));

    // The context's token takes precedence over `REFRAIN_TOKEN`.
    let mut command = refrain_command(&one);
    command.env_remove("REFRAIN_ENDPOINT").env("XDG_CONFIG_HOME", home.path());
    command.env("REFRAIN_TOKEN", "another");
    let check_line = format!("check {ADA} --context prod");
    command.args(check_line.split_whitespace()).output().unwrap();
    assert_eq!(one.model().authorizations, ["s3cret"]);
}

#[test]
fn connection_failure_names_the_context() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    let run = |line: &str| stderr(&run(home.path(), &node, line));
    node.kill();
    let endpoint = format!("--endpoint {}", node.uri());
    let explicit = format!("check {ADA} {endpoint}");
    assert!(!run(&explicit).contains("context"));
    assert_eq!(run(&format!("context set prod {endpoint}")), "");
    for line in [&*format!("check {ADA}"), "sync status", "sync remove crm"] {
        assert_contains(&run(line), &["using context `prod`"]);
    }
    assert_contains(&run(&explicit), &["`prod` is ignored because --endpoint"]);

    let other = Fake::start();
    let rejection = error_status(Code::Unauthenticated, "UNAUTHENTICATED", "not_applied");
    other.fail([Fault::Reject(rejection)]);
    let rejected = run(&format!("check {ADA} --endpoint {}", other.uri()));
    assert_contains(&rejected, &["`prod` is ignored because --endpoint"]);

    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    run(&format!("context set prod --endpoint {}", silent.local_addr().unwrap()));
    let late = run(&format!("check {ADA} --timeout 500ms"));
    assert_contains(&late, &["using context `prod`"]);
}

#[test]
fn ignored_settings_cause_warnings() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    let token = home.path().join("token");
    fs::write(&token, "s3cret").unwrap();
    fs::set_permissions(&token, fs::Permissions::from_mode(0o600)).unwrap();
    let (uri, check) = (node.uri(), format!("check {ADA}"));
    let set = format!("context set outlet --namespace outlet --token-file {}", token.display());
    // Correcting the scheme drops no node.
    for uri in [&uri.replace("http://", ""), &uri] {
        let output = run(home.path(), &node, &format!("{set} --endpoint {uri}"));
        assert_eq!(stderr(&output), "");
    }
    let explicit = format!("{check} --namespace outlet");
    let named = format!("{check} --context outlet");
    let renew = format!("context set outlet --token-file {}", token.display());
    for (variable, value, line, warning) in [
        ("REFRAIN_ENDPOINT", &*uri, "context list", "REFRAIN_ENDPOINT overrides"),
        ("REFRAIN_ENDPOINT", &uri, &check, "pass --namespace outlet"),
        ("REFRAIN_ENDPOINT", &uri, &explicit, ""),
        ("REFRAIN_CONTEXT", "prod", "context use outlet", "REFRAIN_CONTEXT=prod overrides"),
        ("REFRAIN_CONTEXT", "outlet", "context use outlet", ""),
        ("REFRAIN_TOKEN", "other", &check, "REFRAIN_TOKEN is ignored"),
        ("REFRAIN_TOKEN", "", &check, ""),
        ("REFRAIN_CERT_FILE", token.to_str().unwrap(), &check, "takes precedence"),
        ("REFRAIN_CERT_FILE", "", &check, ""),
        ("REFRAIN_CA_FILE", "", &renew, ""),
        ("REFRAIN_NAMESPACE", "shop", &check, "=shop overrides"),
        ("REFRAIN_NAMESPACE", "shop", "context list", "=shop overrides"),
        ("REFRAIN_NAMESPACE", "shop", &renew, "=shop overrides"),
        ("REFRAIN_NAMESPACE", "shop", &explicit, ""),
        ("REFRAIN_NAMESPACE", "outlet", &check, ""),
        ("REFRAIN_NAMESPACE", "shop", &named, "=shop is ignored"),
        ("REFRAIN_NAMESPACE", "outlet", &named, ""),
        ("REFRAIN_ENDPOINT", "127.0.0.1:1", &named, "REFRAIN_ENDPOINT is ignored"),
    ] {
        let mut command = refrain_command(&node);
        command.env_remove("REFRAIN_ENDPOINT").env(variable, value);
        command.env("XDG_CONFIG_HOME", home.path());
        let output = command.args(line.split_whitespace()).output().unwrap();
        let printed = stderr(&output);
        assert_eq!(status(&output), 0, "{printed}");
        assert_eq!(printed.is_empty(), warning.is_empty(), "{line}: {printed}");
        assert_contains(&printed, &[warning]);
    }
}

#[test]
fn token_variable_beside_certificate_flag_causes_warning() {
    let (node, certificate) = (Fake::start(), tempfile::NamedTempFile::new().unwrap());
    for (token, is_overridden) in [("s3cret", true), ("", false)] {
        let mut command = refrain_command(&node);
        command.env("REFRAIN_TOKEN", token).args(format!("check {ADA}").split_whitespace());
        let printed = stderr(&command.arg("--cert-file").arg(certificate.path()).output().unwrap());
        assert_eq!(printed.contains("unset REFRAIN_TOKEN"), is_overridden, "{printed}");
    }
}

#[test]
fn unknown_context_and_malformed_file_are_usage_errors() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    for line in
        ["context use none", "context remove none", "context set none", "--context none services"]
    {
        let output = run(home.path(), &node, line);
        assert_eq!(status(&output), 64, "{line}: {}", stderr(&output));
    }
    let file = home.path().join("refrain/contexts.json");
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(&file, "{ nonsense").unwrap();
    let output = run(home.path(), &node, &format!("check {ADA}"));
    assert_eq!(status(&output), 64);
    assert_contains(&stderr(&output), &["contexts.json"]);
}

#[test]
fn cluster_commands_do_not_warn_about_the_namespace() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    let run = |line| run(home.path(), &node, &format!("{line} --endpoint {}", node.uri()));
    assert_eq!(status(&run("context set outlet --namespace outlet")), 0);
    for line in ["cluster status", "health", "namespace list", "sync status"] {
        let printed = stderr(&run(line));
        assert!(!printed.contains("--namespace"), "{line}: {printed}");
    }
}

#[test]
fn ca_file_with_plaintext_endpoint_causes_warning() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    let ca = home.path().join("ca.pem");
    let signed = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    fs::write(&ca, signed.cert.pem()).unwrap();
    for (scheme, warns) in [("", true), ("http://", true), ("https://", false)] {
        let flags = format!("--ca-file {} --endpoint {scheme}{}", ca.display(), node.address);
        let output = run(home.path(), &node, &format!("context set prod {flags}"));
        assert_eq!(status(&output), 0, "{}", stderr(&output));
        assert_eq!(stderr(&output).contains("does not use TLS"), warns, "{scheme}");
    }
}

#[test]
fn connector_needs_a_namespace_if_the_context_has_one() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    let run = |line: &str| run(home.path(), &node, line);
    run(&format!("context set outlet --namespace outlet --endpoint {}", node.uri()));
    let config = home.path().join("sync.toml");
    let section = "listen = '127.0.0.1:0'\npurpose = 'marketing'";
    let (outlet, default) = ("namespace = 'outlet'", "namespace = 'default'");
    let cluster = format!("{outlet}\n[cluster]\nendpoints = ['{}']", node.uri());
    for (first, second, expected) in [
        ("", "", "refrain: a connector uses the namespace `default`"),
        (outlet, "", "warning: a connector uses"),
        (default, default, "warning: a connector uses"),
        ("", &cluster, "warning: a connector uses"),
        // This error comes after the namespace check.
        (outlet, &cluster, "refrain: a single run needs"),
        (outlet, default, "refrain: a single run needs"),
    ] {
        let text = format!("[postfix.a]\n{section}\n{first}\n[postfix.b]\n{section}\n{second}");
        fs::write(&config, text).unwrap();
        let printed = stderr(&run(&format!("sync --once --config {}", config.display())));
        assert!(printed.starts_with(expected), "{first}, {second}: {printed}");
    }
}

#[test]
fn context_flag_outranks_namespace_variable() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    for context in ["plain", "shoes --namespace shoes"] {
        let line = format!("context set {context} --endpoint {}", node.uri());
        assert_eq!(status(&run(home.path(), &node, &line)), 0);
    }
    let check = |context: &str, flags: &str| {
        let mut command = refrain_command(&node);
        command.env_remove("REFRAIN_ENDPOINT").env("XDG_CONFIG_HOME", home.path());
        command.env("REFRAIN_NAMESPACE", "hats").env("REFRAIN_CONTEXT", context);
        command.args(format!("check {ADA} {flags}").split_whitespace()).output().unwrap()
    };
    for (context, flags, namespace) in [
        ("", "--context shoes", "shoes"),
        ("", "", "hats"),
        ("", "--context shoes --namespace socks", "socks"),
        ("shoes", "", "hats"),
        ("", "--context plain --namespace socks", "socks"),
        ("plain", "", "hats"),
    ] {
        let output = check(context, flags);
        assert_eq!(status(&output), 0, "{}", stderr(&output));
        assert_eq!(node.model().last_caller.0, namespace, "{context} {flags}");
    }
    let ambiguous = check("", "--context plain");
    assert_eq!(status(&ambiguous), 64);
    assert_contains(&stderr(&ambiguous), &["pass --namespace hats or --namespace default"]);
}

#[test]
fn sync_sql_checks_the_namespace() {
    let (home, node) = (tempfile::tempdir().unwrap(), Fake::start());
    let config = home.path().join("sync.toml");
    let section = "[postgres.shop]\nurl = 'postgres://refrain_sync@127.0.0.1/shop'\n\
        purpose = 'sale'\ntable = 'customers'\ncolumns = { id = 'account' }";
    let line = format!("sync sql --namespace outlet --config {}", config.display());
    for (setting, expected) in [("", 64), ("namespace = 'outlet'", 0)] {
        fs::write(&config, format!("{section}\n{setting}")).unwrap();
        let output = run(home.path(), &node, &line);
        assert_eq!(status(&output), expected, "{}", stderr(&output));
        assert_eq!(stdout(&output).is_empty(), expected != 0);
    }
}
