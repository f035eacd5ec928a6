//! Backup and restore of evidence, including the removal of erased keys from the destination.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use refrain::node::auth::Permission;
use refrain::proto::v1::{ExportEvidenceKeysRequest, backup_service_client::BackupServiceClient};
use serde_json::Value;
use test_support::{Node, assert_contains, channel, eventually, expect, get_page, principal};

use super::{Drill, text};

/// Records an opt-in with evidence and returns its revision.
pub fn opt_in(node: &Node, person: &str, more: &[&str]) -> u64 {
    let (email, form) =
        (format!("--email={person}@example.com"), format!("--evidence=form of {person}"));
    let args = ["opt-in", &email, &form, "--purpose=profiling", "-ojson"];
    let output = node.run(&[&args[..], more].concat());
    expect(&output, 0);
    let done: Value = serde_json::from_slice(&output.stdout).unwrap();
    done["revision"].as_u64().unwrap()
}

pub fn is_readable(node: &Node, person: &str, revision: u64) -> bool {
    let (email, revision) = (format!("--email={person}@example.com"), revision.to_string());
    let shown = node.run(&["evidence", "show", &revision, &email, "--reason=audit"]);
    String::from_utf8_lossy(&shown.stdout).contains(&format!("form of {person}"))
}

fn erase(node: &Node, person: &str) {
    let email = format!("--email={person}@example.com");
    expect(&node.run(&["evidence", "erase", &email]), 0);
}

async fn key_of(node: &Node, revision: u64) -> Vec<u8> {
    let request = ExportEvidenceKeysRequest {
        from_revision: revision,
        to_revision: revision,
        ..ExportEvidenceKeysRequest::default()
    };
    let mut client = BackupServiceClient::new(channel(&node.client).unwrap());
    let mut page = client.export_evidence_keys(request).await.unwrap();
    page.get_mut().keys.remove(0).key
}

/// Returns whether any decrypted object contains `key`, or `None` if an object changed while it was
/// read.
fn destination_has(drill: &Drill, key: &[u8]) -> Option<bool> {
    let secret = std::fs::read_to_string(drill.path("backup.key")).unwrap();
    let secret: age::x25519::Identity = secret.lines().last().unwrap().parse().unwrap();
    let mut found = false;
    for object in drill.objects() {
        let mut bytes = std::fs::read(&object).ok()?;
        if bytes.starts_with(b"age-encryption.org") {
            bytes = age::decrypt(&secret, &bytes).ok()?;
        }
        found |= bytes.windows(key.len()).any(|window| window == key);
    }
    Some(found)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_evidence_is_readable_unless_erased() {
    let mut drill = Drill::start().await;
    let nodes = &drill.cluster.nodes;
    let people = ["ada", "ben", "cyd"];
    let [ada, ben, cyd] = [0, 1, 2].map(|at| opt_in(&nodes[at], people[at], &[]));
    let keys = [key_of(&nodes[0], ada).await, key_of(&nodes[0], ben).await];
    drill.back_up(0, "backup");
    assert_eq!(destination_has(&drill, &keys[0]), Some(true));

    erase(&nodes[1], "ada");
    drill.back_up(1, "backup");
    assert_eq!(destination_has(&drill, &keys[0]), Some(false));
    assert_eq!(destination_has(&drill, &keys[1]), Some(true));

    let following = drill.follow(2);
    drill.until_backed_up(opt_in(&nodes[0], "dee", &[])).await;
    erase(&nodes[0], "ben");
    eventually("the erased key is gone", || async {
        (!destination_has(&drill, &keys[1])?).then_some(())
    })
    .await;
    let eve = opt_in(&nodes[1], "eve", &[]);
    drill.until_backed_up(eve).await;
    drop(following);
    drill.lose_everything();

    let until = cyd.to_string();
    for (data, more) in [
        ("latest", &[][..]),
        ("earlier", &["--until", &until]),
        ("forgetful", &["--until", &until, "--forget-later"]),
    ] {
        let output = drill.restore("backup", data, more, 0);
        assert!(!output.contains("missing"), "{output}");
        let node = drill.serve(data).await;
        assert!(is_readable(&node, "cyd", cyd), "{data}");
        assert_eq!(is_readable(&node, "eve", eve), data == "latest", "{data}");
        assert!(!is_readable(&node, "ada", ada), "{data}");
        assert!(!is_readable(&node, "ben", ben), "{data}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_without_evidence_permission_reports_missing_keys() {
    use Permission::{Backup, Erase, Evidence, OptIn};
    let mut drill = Drill::of(0).await;
    let config = drill.path("refrain.toml");
    let principals = [
        principal("shop", &[OptIn, Erase]),
        principal("narrow", &[Backup]),
        principal("wide", &[Backup, Evidence]),
    ];
    std::fs::write(&config, principals.concat()).unwrap();
    let (data, key) = (drill.path("node"), drill.path("token.key"));
    let node = Node::start(&data, &key, &["--config", text(&config)]).await;
    let ready = format!("http://{}/readyz", node.client);
    eventually("the node is ready", || async { get_page(&ready).ok() }).await;
    drill.cluster.nodes.push(node);
    let node = &drill.cluster.nodes[0];
    let token = |name: &str| {
        let file = drill.path(name);
        std::fs::write(&file, name).unwrap();
        std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        format!("--token-file={}", text(&file))
    };
    let back_up = |name: &str, status| {
        let location = drill.path("backup");
        let args = ["backup", text(&location), "--recipient", &drill.recipient];
        expect(&node.run(&[&args[..], &[&token(name)]].concat()), status)
    };
    opt_in(node, "ada", &[&token("shop")]);
    let ben = opt_in(node, "ben", &[&token("shop")]);
    let output = back_up("narrow", 77);
    drill.verify("backup", &[], 65);
    assert_contains(&output, &["keys are missing for 2 opt-ins"]);
    assert!(output.contains("the `evidence` permission"), "{output}");
    let output = drill.restore("backup", "keyless", &[], 0);
    assert_contains(&output, &["keys are missing for 2 opt-ins"]);

    let output = back_up("wide", 0);
    assert!(!output.contains("missing"), "{output}");
    drill.restore("backup", "complete", &[], 0);
    assert!(is_readable(&drill.serve("complete").await, "ben", ben));

    // The `narrow` principal lacks the `evidence` permission, so its backup cannot rewrite the
    // object that contains the erased key. The backup must delete that object instead.
    let erase = ["evidence", "erase", "--email=ada@example.com"];
    expect(&node.run(&[&erase[..], &[&token("shop")]].concat()), 0);
    let output = back_up("narrow", 77);
    assert_contains(&output, &["keys are missing for 1 opt-in,"]);
    assert_eq!(drill.objects_in("keys").len(), 0);
}
