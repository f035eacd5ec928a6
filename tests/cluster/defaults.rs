//! What a node with default settings survives: a lost disk, a replaced key and a restart.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

use refrain::node::auth::Permission;
use refrain::proto::v1::{
    ConnectorState, ConnectorStatus, ReportConnectorRequest, sync_service_client::SyncServiceClient,
};
use tempfile::TempDir;
use test_support::{
    Node, assert_contains, channel, eventually, expect, isolated_command, principal, token_key,
    write_key, write_secret,
};

const OPT_IN: &str = "opt-in --purpose profiling --evidence signed-form --email";
const RESTORE: &str = "restore backup --key backup.key --data restored";
const VERIFY: &str = "backup verify backup --key backup.key";

/// A directory with a backup key, in which commands run.
struct Site {
    dir: TempDir,
    /// The command that takes a backup.
    backup: String,
}

impl Site {
    fn new() -> Self {
        let mut site = Self { dir: tempfile::tempdir().unwrap(), backup: String::new() };
        let recipient = site.offline("backup key backup.key", 0);
        site.backup = format!("backup backup --recipient {}", recipient.trim());
        site
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.dir.path().join(name)
    }

    #[track_caller]
    fn offline(&self, line: &str, status: i32) -> String {
        let mut command = isolated_command();
        command.args(line.split(' ')).current_dir(self.dir.path()).stdin(Stdio::null());
        expect(&command.output().unwrap(), status)
    }

    #[track_caller]
    fn run(&self, node: &Node, line: &str, status: i32) -> String {
        self.offline(&format!("{line} --endpoint {}", node.client), status)
    }

    /// Records a consent, and returns the command that shows its evidence.
    #[track_caller]
    fn opt_in(&self, node: &Node, email: &str) -> String {
        let done = self.run(node, &format!("{OPT_IN} {email} -ojson"), 0);
        let done: serde_json::Value = serde_json::from_str(&done).unwrap();
        format!("evidence show {} --email {email} --reason audit", done["revision"])
    }
}

fn contains(dir: &Path, secret: &str) -> bool {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            return contains(&path, secret);
        }
        String::from_utf8_lossy(&fs::read(path).unwrap()).contains(secret)
    })
}

#[tokio::test]
async fn backup_and_its_key_restore_a_default_node_twice() {
    let site = Site::new();
    let mut node = Node::start_default(&site.path("node"), &[]).await;
    site.run(&node, "opt-out --email ada@example.com --purpose sale", 0);
    let show = site.opt_in(&node, "ben@example.com");
    let key = fs::read_to_string(node.data.join("token.key")).unwrap();
    for _ in 0..2 {
        assert!(!site.run(&node, &site.backup, 0).contains("token key"));
        assert!(!contains(&site.path("backup"), &key[..64]));
        site.offline(VERIFY, 0);
        node.kill();
        fs::remove_dir_all(&node.data).unwrap();

        assert!(!site.offline(RESTORE, 0).contains("--token-key-file"));
        fs::remove_dir_all(site.path("backup")).unwrap();
        node = Node::start_default(&site.path("restored"), &[]).await;
        site.run(&node, "check --email ada@example.com --purpose sale", 3);
        site.run(&node, "check --email ben@example.com --purpose profiling", 0);
        assert_contains(&site.run(&node, &show, 0), &["signed-form"]);
    }
}

#[tokio::test]
async fn supplied_token_key_is_named_and_never_exported() {
    let site = Site::new();
    let node = Node::start_single(&site.dir).await;
    let key = site.path("token.key");
    assert_contains(&site.run(&node, &site.backup, 0), &[key.to_str().unwrap()]);
    assert_contains(&site.offline(VERIFY, 0), &["also needs the token key"]);
    assert_contains(&site.offline(RESTORE, 64), &["--token-key-file"]);
    site.offline(&format!("{RESTORE} --token-key-file token.key"), 0);
}

#[tokio::test]
async fn backup_without_the_generated_token_key_saves_the_opt_outs_and_fails() {
    use Permission::{Backup, Evidence, OptOut};
    let site = Site::new();
    let config = site.path("refrain.toml");
    let principals =
        principal("narrow", &[Backup, OptOut]) + &principal("wide", &[Backup, Evidence]);
    fs::write(&config, principals).unwrap();
    for name in ["narrow", "wide"] {
        write_secret(&site.path(name), name);
    }
    let node =
        Node::start_default(&site.path("node"), &["--config", config.to_str().unwrap()]).await;
    site.run(&node, "opt-out --email ada@example.com --purpose sale --token-file narrow", 0);

    let failure = site.run(&node, &format!("{} --token-file narrow", site.backup), 77);
    assert_contains(&failure, &["the opt-outs were saved", "`evidence` permission"]);
    assert_contains(&site.offline(VERIFY, 65), &["lacks the token key"]);
    site.offline(RESTORE, 64);
    site.offline("restore backup --key backup.key --data other --token-key-file node/token.key", 0);

    // The key is added even if nothing else has changed, and a narrower run keeps it.
    site.run(&node, &format!("{} --token-file wide", site.backup), 0);
    site.run(&node, &format!("{} --token-file narrow", site.backup), 0);
    site.offline(RESTORE, 0);
    let restored = Node::start_default(&site.path("restored"), &[]).await;
    site.run(&restored, "check --email ada@example.com --purpose sale", 3);
}

#[tokio::test]
async fn bring_in_repeats_erasures_unless_the_person_has_returned() {
    let site = Site::new();
    let mut old = Node::start_default(&site.path("old"), &[]).await;
    let [ada, _, cyd] =
        ["ada", "ben", "cyd"].map(|name| site.opt_in(&old, &format!("{name}@example.com")));
    site.run(&old, &site.backup, 0);
    site.run(&old, "erase --email ada@example.com --yes", 0);
    site.run(&old, "erase --email ben@example.com --yes", 0);
    old.terminate().await;
    site.offline(RESTORE, 0);
    let node = Node::start_default(&site.path("restored"), &[]).await;
    site.run(&node, &ada, 0);
    site.run(&node, "opt-in --email ben@example.com --purpose ai_training --evidence form", 0);

    let output = site.run(&node, "cluster bring-in old", 0);
    assert_contains(&output, &["repeated 1 erasure", "have opted in to the cluster since"]);
    site.run(&node, "check --email ada@example.com --purpose analytics", 3);
    let shown = node.run(&ada.split(' ').collect::<Vec<_>>());
    assert!(!String::from_utf8_lossy(&shown.stdout).contains("signed-form"));
    assert_contains(&site.run(&node, &cyd, 0), &["signed-form"]);
    site.run(&node, "check --email ben@example.com --purpose ai_training", 0);
    assert!(!site.run(&node, "cluster bring-in old", 0).contains("repeated 1"));
}

#[tokio::test]
async fn changed_sealing_key_stops_opt_ins_until_it_is_back_or_given_up() {
    let site = Site::new();
    let mut node = Node::start_default(&site.path("node"), &[]).await;
    let show = site.opt_in(&node, "ada@example.com");
    let path = node.data.join("sealing.key");
    let original = fs::read_to_string(&path).unwrap();
    let restart_with = async |node: &mut Node, key: &str| {
        write_secret(&path, key);
        node.restart().await;
        node.until_ready().await;
    };

    restart_with(&mut node, &"1c".repeat(32)).await;
    let refusal = site.run(&node, &format!("{OPT_IN} ben@example.com"), 69);
    assert_contains(&refusal, &["SEALING_KEY_CHANGED"]);
    site.run(&node, "opt-out --email ben@example.com --purpose sale", 0);
    let partial = site.run(
        &node,
        "opt-out --email cyd@example.com --purpose sale --channel phone --reference 7",
        69,
    );
    assert_contains(&partial, &["opt-outs in the request were applied"]);
    assert_contains(&site.run(&node, "doctor", 2), &["UNREADABLE EVIDENCE"]);
    assert_contains(&site.run(&node, &site.backup, 65), &["the opt-outs were saved"]);
    site.offline(VERIFY, 65);

    restart_with(&mut node, &original).await;
    site.run(&node, "cluster status", 0);
    assert_contains(&site.run(&node, &show, 0), &["signed-form"]);
    site.run(&node, &site.backup, 0);
    site.offline(VERIFY, 0);

    restart_with(&mut node, &"1c".repeat(32)).await;
    let status = site.run(&node, "cluster status", 2);
    let number = status.split("--accept-loss ").nth(1).unwrap().split_whitespace().next().unwrap();
    node.kill();
    let node = Node::start_default(&site.path("node"), &["--accept-loss", number]).await;
    eventually("the alarm ends", || async { node.status().await?.alarms.is_empty().then_some(()) })
        .await;
    let show = site.opt_in(&node, "ben@example.com");
    assert_contains(&site.run(&node, &show, 0), &["signed-form"]);
    site.run(&node, "check --email ada@example.com --purpose profiling", 0);
    site.run(&node, &site.backup, 0);
}

#[tokio::test]
async fn data_directory_lacks_the_sealing_key_if_the_token_key_is_elsewhere() {
    let site = Site::new();
    let mut node = Node::start_single(&site.dir).await;
    let show = site.opt_in(&node, "ada@example.com");
    node.restart().await;
    node.until_ready().await;
    assert_contains(&site.run(&node, &show, 0), &["signed-form"]);

    // The stored value does not work as a key.
    let path = node.data.join("sealing.key");
    write_secret(&path, fs::read_to_string(&path).unwrap().strip_prefix("salt ").unwrap());
    node.restart().await;
    node.until_ready().await;
    assert_contains(&site.run(&node, "cluster status", 2), &["UNREADABLE EVIDENCE"]);
}

#[tokio::test]
async fn separate_keys_are_required_only_for_a_new_cluster() {
    let site = Site::new();
    let key = token_key(site.dir.path());
    let [peer, link] = [("peer", "6c"), ("link", "7d")].map(|(name, byte)| {
        write_key(&site.path(name), byte);
        format!("--{name}-key-file={}", site.path(name).display())
    });
    let start = async |more: &[&str]| {
        let flags = [&["--join", "--separate-keys"], more].concat();
        Node::start(&site.path("node"), &key, &flags).await
    };
    for (flags, missing) in [(&*link, "peer_key_file"), (&*peer, "link_key_file")] {
        assert_contains(&site.run(&start(&[flags]).await, "cluster init", 77), &[missing]);
    }
    let node = start(&[&peer, &link]).await;
    site.run(&node, "cluster init", 0);
    drop(node);
    start(&[]).await.until_ready().await;
}

#[tokio::test]
async fn failed_connector_is_still_listed_after_a_restart() {
    let site = Site::new();
    let mut node = Node::start_single(&site.dir).await;
    let status = ConnectorStatus {
        name: "shop-texts".to_owned(),
        kind: "twilio".to_owned(),
        state: ConnectorState::Running.into(),
        max_lag_ms: 600_000,
        ..ConnectorStatus::default()
    };
    let mut client = SyncServiceClient::new(channel(&node.client).unwrap());
    client.report_connector(ReportConnectorRequest { status: Some(status) }).await.unwrap();
    eventually("the report is saved", || async {
        let saved = fs::read(node.data.join("site_audits")).ok()?;
        String::from_utf8_lossy(&saved).contains("shop-texts").then_some(())
    })
    .await;
    node.restart().await;
    node.until_ready().await;
    let status = node.run(&["sync", "status"]);
    assert_contains(&String::from_utf8_lossy(&status.stdout), &["shop-texts"]);
}

#[tokio::test]
async fn backup_keeps_the_evidence_keys_that_the_node_has_lost() {
    let site = Site::new();
    let mut node = Node::start_default(&site.path("node"), &[]).await;
    let saved = site.opt_in(&node, "ada@example.com");
    site.run(&node, &site.backup, 0);
    site.opt_in(&node, "ben@example.com");
    write_key(&node.data.join("sealing.key"), "1c");
    node.restart().await;
    node.until_ready().await;
    for _ in 0..2 {
        assert_contains(&site.run(&node, &site.backup, 65), &["missing for 1 opt-in,"]);
    }
    site.offline(RESTORE, 0);
    let restored = Node::start_default(&site.path("restored"), &[]).await;
    assert_contains(&site.run(&restored, &saved, 0), &["signed-form"]);
}

#[tokio::test]
async fn bring_in_spares_only_the_identifier_that_has_returned_to_a_brand() {
    let site = Site::new();
    let mut old = Node::start_default(&site.path("old"), &[]).await;
    site.run(&old, "namespace add films", 0);
    site.run(&old, "namespace configure films --parent default", 0);
    let phone = "--phone +12025550142 --namespace films";
    site.run(&old, &format!("{OPT_IN} ada@example.com {phone}"), 0);
    site.run(&old, &site.backup, 0);
    site.run(&old, "erase --email ada@example.com --namespace films --yes", 0);
    old.terminate().await;
    site.offline(RESTORE, 0);
    let node = Node::start_default(&site.path("restored"), &[]).await;
    site.run(&node, &format!("opt-in {phone} --purpose ai_training --evidence form"), 0);

    let output = site.run(&node, "cluster bring-in old", 0);
    assert_contains(&output, &["refrain erase --only-named --namespace films --token phone:"]);
    site.run(&node, &format!("check {phone} --purpose ai_training"), 0);
    let history = site.run(&node, "history --email ada@example.com --namespace films", 0);
    assert!(!history.contains("OPT_IN"), "{history}");
}

#[tokio::test]
async fn erasure_does_not_cost_the_backup_its_only_copy_of_other_keys() {
    let site = Site::new();
    let mut node = Node::start_default(&site.path("node"), &[]).await;
    let [ada, ben] = ["ada", "ben"].map(|name| site.opt_in(&node, &format!("{name}@example.com")));
    site.run(&node, &site.backup, 0);
    write_key(&node.data.join("sealing.key"), "1c");
    node.restart().await;
    node.until_ready().await;
    site.run(&node, "erase --email ada@example.com --yes", 0);
    for _ in 0..2 {
        assert_contains(&site.run(&node, &site.backup, 65), &["keys of erased evidence"]);
    }
    site.offline(RESTORE, 0);
    let restored = Node::start_default(&site.path("restored"), &[]).await;
    assert_contains(&site.run(&restored, &ben, 0), &["signed-form"]);
    assert!(!site.run(&restored, &ada, 65).contains("signed-form"));
}

#[tokio::test]
async fn bring_in_erases_evidence_and_counts_what_it_leaves() {
    let site = Site::new();
    let mut old = Node::start_default(&site.path("old"), &[]).await;
    let show = site.opt_in(&old, "ada@example.com");
    site.run(&old, &site.backup, 0);
    site.run(&old, "evidence erase --email ada@example.com", 0);
    site.run(&old, "purpose put sale --default-deny", 0);
    old.terminate().await;
    site.offline(RESTORE, 0);
    let node = Node::start_default(&site.path("restored"), &[]).await;
    let output = site.run(&node, "cluster bring-in old", 0);
    assert_contains(&output, &["repeated 1 erasure", "not recovered: 0 opt-ins, 1 change of"]);
    assert!(!site.run(&node, &show, 65).contains("signed-form"));
    site.run(&node, "check --email ada@example.com --purpose profiling", 0);
}

#[tokio::test]
async fn backup_of_an_emptied_node_advises_a_restore() {
    let site = Site::new();
    site.run(&Node::start_default(&site.path("node"), &[]).await, &site.backup, 0);
    let empty = Node::start_default(&site.path("empty"), &[]).await;
    assert_contains(&site.run(&empty, &site.backup, 77), &["allows everyone", "refrain restore"]);
}

#[tokio::test]
async fn rolled_back_node_cannot_damage_its_backup() {
    let site = Site::new();
    let mut node = Node::start_default(&site.path("node"), &[]).await;
    let opt_out = |name| format!("opt-out --email {name}@example.com --purpose sale");
    site.run(&node, &site.backup, 0);
    node.terminate().await;
    let copy = Command::new("cp").arg("-a").arg(&node.data).arg(site.path("earlier")).status();
    assert!(copy.unwrap().success());
    node.restart().await;
    node.until_ready().await;
    for name in ["ada", "ben", "cyd"] {
        site.run(&node, &opt_out(name), 0);
    }
    site.run(&node, &site.backup, 0);

    let earlier = Node::start_default(&site.path("earlier"), &[]).await;
    for name in ["dee", "eve", "fay", "gus", "hal"] {
        site.run(&earlier, &opt_out(name), 0);
        assert_contains(&site.run(&earlier, &site.backup, 77), &["restore this backup"]);
    }
    site.offline(VERIFY, 0);
}
