//! CLI authentication, access token generation, error hints and exit codes.

mod administration;
pub mod apply;
mod audit_log;
mod defaults;
mod erase;
mod lists;
mod questions;
mod topics;

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, process::Output};

use refrain::node::{
    auth::{Permission, TokenHash},
    config::Config,
};
use test_support::{assert_contains, isolated_command};
use tokio::process::Command;

use crate::{
    principals::{grant, mailer_and_root, with_principals},
    support::Node,
};

/// Returns a `refrain` command that does not inherit `REFRAIN_*` environment variables.
pub fn refrain_command(arguments: &str) -> Command {
    let mut command = Command::from(isolated_command());
    command.args(arguments.split_whitespace());
    command
}

pub fn command_for(node: &Node, arguments: &str) -> Command {
    let mut command = refrain_command(arguments);
    command.env("REFRAIN_ENDPOINT", node.running.client_address.to_string());
    command
}

pub async fn run(command: &mut Command) -> (i32, String, String) {
    let Output { status, stdout, stderr } = command.output().await.expect("run");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (status.code().expect("status"), text(stdout), text(stderr))
}

/// A node, and a directory in which commands run.
pub struct Shell {
    pub node: Node,
    pub dir: tempfile::TempDir,
}

impl Shell {
    pub fn new(node: Node) -> Self {
        Self { node, dir: tempfile::tempdir().expect("temp dir") }
    }

    /// Runs a command, asserts its exit status, and returns both output streams. The line can start
    /// with `NAME:` to run as a principal.
    pub async fn expect(&self, line: &str, expected: i32) -> String {
        let (principal, line) = line.split_once(": ").unwrap_or(("", line));
        let mut command = command_for(&self.node, line);
        if !principal.is_empty() {
            command.env("REFRAIN_TOKEN", principal);
        }
        let (status, stdout, stderr) = run(command.current_dir(self.dir.path())).await;
        assert_eq!(status, expected, "{line}: {stdout}{stderr}");
        stdout + &stderr
    }

    /// Runs a command for each line. Every command must succeed.
    pub async fn script(&self, lines: &str) {
        for line in lines.lines() {
            self.expect(line.trim(), 0).await;
        }
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).expect("file");
    }
}

fn token_file(dir: &Path, text: &str, mode: u32) -> String {
    let path = dir.join(format!("token-{mode:o}"));
    fs::write(&path, text).expect("file");
    fs::set_permissions(&path, fs::Permissions::from_mode(mode)).expect("mode");
    path.to_str().expect("path").to_owned()
}

const CHECK_ARGS: &str = "--namespace shop check --email ada@example.com --purpose";

#[tokio::test]
async fn token_is_read_from_environment_or_file() {
    let node = mailer_and_root().await;
    let dir = tempfile::tempdir().expect("temp dir");
    let granted = format!("{CHECK_ARGS} marketing.email");

    let (status, _, stderr) = run(&mut command_for(&node, &granted)).await;
    assert_eq!(status, 77, "{stderr}");
    assert_contains(&stderr, &["treat as DENY", "UNAUTHENTICATED"]);
    assert_contains(&stderr, &["REFRAIN_TOKEN", "--token-file"]);

    let (status, _, stderr) =
        run(command_for(&node, &granted).env("REFRAIN_TOKEN", "mailer")).await;
    assert_eq!(status, 0, "{stderr}");
    let file = token_file(dir.path(), "mailer\n", 0o600);
    let with_file = format!("{granted} --token-file {file}");
    // The flag takes precedence over the environment variable.
    let (status, _, stderr) =
        run(command_for(&node, &with_file).env("REFRAIN_TOKEN", "nobody's")).await;
    assert_eq!(status, 0, "{stderr}");

    let (status, _, stderr) =
        run(command_for(&node, &granted).env("REFRAIN_TOKEN", "secretive")).await;
    assert_eq!(status, 77, "{stderr}");
    assert!(!stderr.contains("secretive"), "{stderr}");
    let denied = format!("--output json {CHECK_ARGS} sale");
    let (status, _, stderr) = run(command_for(&node, &denied).env("REFRAIN_TOKEN", "mailer")).await;
    assert_eq!(status, 77, "{stderr}");
    let error: serde_json::Value = serde_json::from_str(&stderr).expect("json");
    assert_eq!(error["error"]["reason"], "PERMISSION_DENIED");
    assert_eq!(error["decision"], "DENY");
    assert!(stderr.contains("[[principal.grant]]"), "{stderr}");
}

#[tokio::test]
async fn unusable_token_file_is_rejected_before_connecting() {
    let dir = tempfile::tempdir().expect("temp dir");
    let open = token_file(dir.path(), "secret", 0o644);
    let empty = token_file(dir.path(), " \n", 0o600);
    let garbled = token_file(dir.path(), "sec ret", 0o640);
    for (file, expected) in [
        (open.as_str(), "chmod 600"),
        (&empty, "must not be empty"),
        (&garbled, "visible ASCII"),
        ("/no/such/token", "cannot be read"),
    ] {
        let line = format!("{CHECK_ARGS} sale --endpoint 127.0.0.1:1 --token-file {file}");
        let (status, _, stderr) = run(&mut refrain_command(&line)).await;
        assert_eq!(status, 64, "{stderr}");
        assert!(stderr.contains(expected), "{stderr}");
        assert!(!stderr.contains("secret") && !stderr.contains("sec ret"), "{stderr}");
    }
    // There is no `--token` flag, because it would expose the token in the process list.
    let (status, _, _) =
        run(&mut refrain_command(&format!("{CHECK_ARGS} sale --token secret"))).await;
    assert_eq!(status, 64);
}

#[tokio::test]
async fn principal_new_prints_working_token_and_config() {
    let (status, token, lines) = run(&mut refrain_command("principal new newsletter")).await;
    assert_eq!(status, 0, "{lines}");
    let token = token.trim_end();
    assert_eq!(token.len(), 43, "256 bits");
    assert!(!lines.contains(token), "the printed configuration contains the token");
    let hash = TokenHash::of(token.as_bytes()).to_hex();
    assert!(lines.contains(&format!("token_sha256 = \"{hash}\"")), "{lines}");
    assert!(lines.contains("\nservices = [\"newsletter\"] "), "{lines}");

    // The printed configuration works unmodified: a node that loads it accepts the new token.
    let begin = lines.find("[[principal]]").expect("lines");
    let dir = tempfile::tempdir().expect("temp dir");
    let file = dir.path().join("refrain.toml");
    fs::write(&file, &lines[begin..]).expect("file");
    let args = refrain::node::config::ServeArgs { config: Some(file), ..Default::default() };
    let principals = Config::load(&args).expect("config").principals;
    let node = Node::start_with(|config| config.principals = principals).await;
    let mut check = command_for(&node, "check --email ada@example.com --purpose analytics");
    let (status, _, stderr) = run(check.env("REFRAIN_TOKEN", token)).await;
    assert_eq!(status, 0, "{stderr}");

    let (_, again, _) = run(&mut refrain_command("principal new newsletter")).await;
    assert_ne!(again.trim_end(), token);
    let (_, json, json_stderr) =
        run(&mut refrain_command("--output json principal new newsletter")).await;
    let created: serde_json::Value = serde_json::from_str(&json).expect("json");
    let token = created["token"].as_str().expect("token");
    let hash = TokenHash::of(token.as_bytes()).to_hex();
    assert_eq!((created["token_sha256"].as_str(), json_stderr.as_str()), (Some(hash.as_str()), ""));

    for bad in ["local", "cluster", "\u{e4}", ""] {
        let mut command = refrain_command("principal new");
        let (status, token, stderr) = run(command.arg(bad)).await;
        assert_eq!((status, token.as_str()), (64, ""), "{stderr}");
    }
}

#[tokio::test]
async fn principal_new_limits_the_grant_to_the_namespace_flag() {
    let (_, _, lines) = run(&mut refrain_command("principal new shop --namespace acme")).await;
    assert!(lines.contains("\nnamespaces = [\"acme\"]"), "{lines}");
    let mut command = refrain_command("principal new shop");
    let (_, _, lines) = run(command.env("REFRAIN_NAMESPACE", "acme")).await;
    assert!(!lines.contains("\nnamespaces"), "{lines}");
}

#[tokio::test]
async fn principal_new_keeps_the_file_if_a_node_would_reject_the_result() {
    let dir = tempfile::tempdir().expect("temp dir");
    let file = dir.path().join("refrain.toml");
    let add = async || run(refrain_command("principal new ada --config").arg(&file)).await;
    // The token key that `join` requires may come from the environment.
    fs::write(&file, "join = true").expect("file");
    assert_eq!(add().await.0, 0);
    let existing = fs::read_to_string(&file).expect("file");
    for text in [&*existing, "listen = ", "lisen = 1", "principal = []"] {
        fs::write(&file, text).expect("file");
        let (status, token, stderr) = add().await;
        assert_eq!((status, token.as_str()), (64, ""), "{stderr}");
        assert_eq!(fs::read_to_string(&file).expect("file"), text);
    }
}

#[tokio::test]
async fn cert_and_context_write_nothing_that_cannot_be_used() {
    let dir = tempfile::tempdir().expect("temp dir");
    let status = async |line: &str| {
        let mut command = refrain_command(line);
        run(command.current_dir(&dir).env("XDG_CONFIG_HOME", dir.path())).await.0
    };
    let path = |name: &str| dir.path().join(name);
    assert_eq!(status("cert node").await, 0);
    assert_eq!(status("cert node --folder other").await, 0);
    assert_eq!(status("cert node:7400").await, 64);
    let working = fs::read(path("node.pem")).expect("certificate");
    fs::copy(path("other/ca.key"), path("ca.key")).expect("copy");
    assert_eq!(status("cert node").await, 65);
    assert_eq!(fs::read(path("node.pem")).expect("certificate"), working);

    fs::write(path("empty"), "").expect("file");
    for flags in [
        "ftp://localhost:1",
        "localhost:1 --namespace Not/Valid",
        "localhost:1 --token-file empty",
        "https://localhost:1 --ca-file ca.key",
        "https://localhost:1 --ca-file ca.pem --cert-file ca.pem",
    ] {
        assert_eq!(status(&format!("context set a --endpoint {flags}")).await, 64, "{flags}");
    }
    assert!(!path("refrain").exists());
}

#[tokio::test]
async fn unknown_name_suggests_closest_match() {
    let node = Node::start().await;
    let check = |line: &str| format!("check --email ada@example.com {line}");
    for (line, suggestion) in [
        ("--purpose marketing.emial", "`marketing.email`"),
        ("--purpose sale --namespace defualt", "`default`"),
    ] {
        let (status, _, stderr) = run(&mut command_for(&node, &check(line))).await;
        assert_eq!(status, 65, "{stderr}");
        assert!(stderr.contains(&format!("did you mean {suggestion}?")), "{stderr}");
    }
    let (_, _, stderr) = run(&mut command_for(&node, &check("--purpose zebra"))).await;
    assert!(!stderr.contains("did you mean"), "{stderr}");
}

#[tokio::test]
async fn opt_out_applies_to_linked_identifiers() {
    let node = Node::start().await;
    let ada = "--email ada@example.com";
    let both = format!("identifiers link {ada} --id account:4711");
    for expected in ["erasures do not follow links", "nothing changed"] {
        let (status, text, stderr) = run(&mut command_for(&node, &both)).await;
        assert!(status == 0 && text.contains(expected), "{text}{stderr}");
    }
    let out = format!("opt-out {ada} --purpose sale --purpose nosuch");
    let (status, _, stderr) = run(&mut command_for(&node, &out)).await;
    assert_eq!(status, 65, "{stderr}");
    assert_contains(&stderr, &["only the opt-outs for sale were recorded", "were applied (event "]);
    assert!(!stderr.contains("the outcome is unknown"), "{stderr}");
    let (_, _, stderr) = run(&mut command_for(&node, &format!("-o json {out}"))).await;
    let error: serde_json::Value = serde_json::from_str(&stderr).expect("json");
    assert_eq!(error["error"]["outcome"], "opt_outs_taken");
    let check = "check --id account:4711 --purpose sale";
    assert_eq!(run(&mut command_for(&node, check)).await.0, 3);

    let (_, text, _) = run(&mut command_for(&node, &format!("preferences {ada}"))).await;
    assert!(!text.contains(" account "), "{text}");
    for command in ["preferences", "history"] {
        let (status, text, stderr) =
            run(&mut command_for(&node, &format!("{command} --linked {ada}"))).await;
        assert_eq!(status, 0, "{stderr}");
        assert_contains(&text, &["email 1:", "account 1:"]);
    }
}

#[tokio::test]
async fn purpose_put_warns_about_side_effects_and_saves() {
    let node = Node::start().await;
    run(&mut command_for(&node, "purpose put marketing.email --default-deny=false")).await;
    for (flags, warning) in [
        ("--default-in EU=deny", Some("do not apply to marketing.email;")),
        ("--default-in EU=deny", None),
        ("--description Offers", None),
        ("--consent-text v1", None),
        ("--consent-text v2 --yes", Some("unless you restore that version")),
        ("--consent-text v3 -o json", Some(r#"{"warning":{"message":"changing the consent"#)),
    ] {
        let line = format!("purpose put marketing {flags}");
        let (status, _, stderr) = run(&mut command_for(&node, &line)).await;
        assert_eq!(status, 0, "{line}: {stderr}");
        match warning {
            Some(warning) => assert_contains(&stderr, &[warning]),
            None => assert!(!stderr.contains("warning"), "{line}: {stderr}"),
        }
    }
}

#[tokio::test]
async fn status_suggests_cluster_status() {
    let (status, _, stderr) = run(&mut refrain_command("status")).await;
    assert_eq!(status, 64, "{stderr}");
    assert_contains(&stderr, &["refrain cluster status"]);
}

#[tokio::test]
async fn undated_opt_in_error_suggests_time_flag() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "sale").await;
    let form = "opt-in --email ada@example.com --purpose sale --signal operator --evidence form";
    let (status, _, stderr) = run(&mut command_for(&node, form)).await;
    assert_eq!(status, 77, "{stderr}");
    assert_contains(&stderr, &["EXPRESSED_AT_REQUIRED", "--said-at TIME"]);
    let (status, _, stderr) = run(&mut command_for(&node, &format!("{form} --said-at 7d"))).await;
    assert_eq!(status, 77, "{stderr}");
    assert_contains(&stderr, &["OPTED_OUT_SINCE", "after the time in --said-at"]);
    assert!(!stderr.contains("clock"), "{stderr}");
    let (status, _, stderr) = run(&mut command_for(&node, &format!("{form} --said-at 0s"))).await;
    assert_eq!(status, 0, "{stderr}");
    let out = "opt-out --email ada@example.com --purpose sale --said-at 2020-01-31";
    let (status, text, stderr) = run(&mut command_for(&node, out)).await;
    assert_eq!(status, 0, "{stderr}");
    assert_contains(&text, &["recorded an earlier opt-out of sale", "still allows sale"]);
    let allowed = node.check("ada@example.com", "sale").await;
    assert_eq!(allowed.decision(), refrain::proto::v1::Decision::Allow);
}

#[tokio::test]
async fn link_reports_consent_that_new_address_lacks() {
    let node = Node::start().await;
    let cli = async |line: &str| {
        let (status, text, stderr) = run(&mut command_for(&node, line)).await;
        assert_eq!(status, 0, "{line}: {stderr}");
        text
    };
    cli("purpose put marketing.email --default-in EU=deny").await;
    let person = "--id account:7 --email ada@example.com";
    cli(&format!("opt-in {person} --purpose marketing.email --region DE --evidence form")).await;
    let linked = cli(&format!("identifiers link {person} --id email:new@example.com")).await;
    assert_contains(&linked, &["has consented to marketing.email, but not for every address"]);
    let linked = cli("identifiers link --id account:8 --email bob@example.com").await;
    assert!(!linked.contains("has consented"), "{linked}");
}

#[tokio::test]
async fn opt_in_with_confirm_reports_interim_decision() {
    let node = Node::start().await;
    let dir = tempfile::tempdir().expect("temp dir");
    let receipt = dir.path().join("receipt.json");
    let command = format!(
        "opt-in --email ada@example.com --purpose marketing.email --evidence form --confirm \
         --receipt {}",
        receipt.display()
    );
    let (status, text, stderr) = run(&mut command_for(&node, &command)).await;
    assert_eq!(status, 0, "{stderr}");
    assert_contains(&text, &["until the person confirms", "without one are denied"]);
    assert!(receipt.exists());
    node.opt_out("bob@example.com", "marketing.email").await;
    let other =
        "opt-in --email bob@example.com --purpose marketing.email --evidence form --confirm";
    let (status, text, stderr) = run(&mut command_for(&node, other)).await;
    assert_eq!(status, 0, "{stderr}");
    assert_contains(&text, &["earlier preferences apply"]);
}

#[tokio::test]
async fn link_warns_about_dkim_and_header_folding() {
    let node = Node::start().await;
    let command = "link --email ada@example.com --purpose marketing.email --base https://a.example";
    let (status, text, stderr) = run(&mut command_for(&node, command)).await;
    assert_eq!(status, 0, "{stderr}");
    assert_contains(&text, &["List-Unsubscribe: <https://a.example/u/"]);
    assert_contains(&stderr, &["DKIM", "exceeds 78"]);
}

#[tokio::test]
async fn status_and_doctor_fail_until_cluster_is_initialized() {
    let node = Node::start_with(|config| config.join = true).await;
    for line in ["cluster status", "doctor"] {
        let (status, text, _) = run(&mut command_for(&node, line)).await;
        assert_eq!(status, 2, "{text}");
        assert!(text.contains("cluster init") && !text.contains("healthy"), "{text}");
        assert!(text.contains("a trial check failed"), "{text}");
    }
    assert_eq!(run(&mut command_for(&node, "cluster init")).await.0, 0);
    let (status, text, _) = run(&mut command_for(&node, "cluster status -o json")).await;
    assert!(status == 0 && text.contains("\"passed\""), "{text}");
}

#[tokio::test]
async fn doctor_claims_no_health_without_permission_to_check() {
    let operator = vec![grant(&[Permission::Cluster], None, None)];
    let node = with_principals([("operator".to_owned(), operator)]).await;
    for line in ["cluster status", "doctor"] {
        let (_, text, _) = run(command_for(&node, line).env("REFRAIN_TOKEN", "operator")).await;
        assert!(text.contains("no trial check was possible"), "{text}");
        assert!(!text.contains("healthy") && !text.contains("ALARM"), "{text}");
    }
}

#[tokio::test]
async fn probe_without_namespace_suggests_prepare() {
    let node = Node::start().await;
    let (status, _, stderr) = run(&mut command_for(&node, "probe")).await;
    assert_eq!(status, 65, "{stderr}");
    assert!(stderr.contains("refrain probe --prepare"), "{stderr}");
    let (status, _, stderr) = run(&mut command_for(&node, "probe --prepare")).await;
    assert_eq!(status, 0, "{stderr}");
}

#[tokio::test]
async fn missing_command_prints_help_despite_environment() {
    for (arguments, heading) in [("", "Common commands:"), ("cluster", "Commands:")] {
        let mut command = refrain_command(arguments);
        let (status, _, stderr) = run(command.env("REFRAIN_ENDPOINT", "127.0.0.1:7400")).await;
        assert_eq!(status, 64);
        assert!(stderr.contains(heading), "{stderr}");
    }
}

#[tokio::test]
async fn server_error_names_flag_instead_of_field() {
    let node = Node::start().await;
    let (status, _, stderr) = run(&mut command_for(&node, "purpose put newsletter")).await;
    assert_eq!(status, 65);
    assert!(stderr.contains("--default-deny") && !stderr.contains("default_deny"), "{stderr}");
}

#[tokio::test]
async fn cluster_add_learner_reports_actual_role() {
    let first = Node::start().await;
    let second = Node::start_with(|config| config.join = true).await;
    let add = format!("cluster add {}", second.running.peer_address);
    let add_learner = format!("{add} --learner");
    for (line, role) in [(&add_learner, "as learner"), (&add, "as voter")] {
        for result in ["added ", "is already a member"] {
            let (status, stdout, stderr) = run(&mut command_for(&first, line)).await;
            let is_expected = stdout.contains(result) && stdout.contains(role);
            assert!(status == 0 && is_expected, "{stdout}{stderr}");
        }
    }
    let (status, stdout, stderr) = run(&mut command_for(&first, &add_learner)).await;
    assert_eq!((status, stdout.as_str()), (77, ""), "{stderr}");
    assert!(stderr.contains("is already voter"), "{stderr}");
}
