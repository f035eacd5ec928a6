//! Configuration reloading and SIGHUP handling.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    process::{Command, Output, Stdio},
};

use refrain::node::auth::Permission;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use test_support::{Node, binary, eventually, expect, http, skip, token_key};

fn principal(name: &str) -> String {
    test_support::principal(name, &[Permission::Check, Permission::Cluster])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reload_updates_principals_and_ignores_invalid_file() {
    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let file = dir.path().join("refrain.toml");
    fs::write(&file, "").unwrap();
    let config = file.to_str().unwrap();
    let mut node = Node::start(&dir.path().join("node"), &key, &["--config", config]).await;
    node.until_ready().await;
    let run_as = |name: &str, args: &[&str]| -> Output {
        let token = dir.path().join(name);
        fs::write(&token, name).unwrap();
        // The CLI rejects token files that other users can read.
        fs::set_permissions(&token, Permissions::from_mode(0o600)).unwrap();
        let by = ["--token-file", token.to_str().unwrap()];
        node.run(&[&by, args].concat())
    };
    let check_args = ["check", "--email", "ada@example.com", "--purpose", "marketing.email"];

    // The node polls the file for changes.
    fs::write(&file, principal("ann")).unwrap();
    eventually("the configuration is reloaded", || async {
        (run_as("nobody", &check_args).status.code() == Some(77)).then_some(())
    })
    .await;
    expect(&run_as("ann", &check_args), 0);

    // SIGHUP triggers an immediate reload.
    let hang_up = || kill_process(node.pid().unwrap(), Signal::HUP).unwrap();
    fs::write(&file, principal("ann") + &principal("bob") + "max_cals = 1").unwrap();
    hang_up();
    let printed = eventually("the bad file is reported", || async {
        let output = run_as("ann", &["cluster", "status"]);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        (output.status.code() == Some(2)).then_some(printed)
    })
    .await;
    assert!(printed.contains("max_cals: no such setting"), "{printed}");
    expect(&run_as("bob", &check_args), 77);
    fs::write(&file, principal("bob")).unwrap();
    hang_up();
    eventually("the valid configuration is applied", || async {
        (run_as("bob", &check_args).status.code() == Some(0)).then_some(())
    })
    .await;
    expect(&run_as("ann", &check_args), 77);
    expect(&run_as("bob", &["cluster", "status"]), 0);
    assert!(node.terminate().await.success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn form_with_unknown_name_is_rejected_until_the_name_exists() {
    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let file = dir.path().join("pages.toml");
    let write_form = |purpose: &str| {
        let form = format!("[forms.stop]\npurposes = [\"sale\", \"{purpose}\"]\n");
        fs::write(&file, form).unwrap();
    };
    write_form("fax");
    let args = ["--pages", file.to_str().unwrap()];
    let mut node = Node::start(&dir.path().join("node"), &key, &args).await;
    node.until_ready().await;
    let reload = || {
        kill_process(node.pid().unwrap(), Signal::HUP).unwrap();
        node.run(&["cluster", "status"])
    };
    // The node started with the first name, and reloads the second.
    for (purpose, alarm) in [("fax", "serves a form"), ("telex", "rejected its new")] {
        write_form(purpose);
        eventually("the unknown purpose is reported", || async {
            let printed = String::from_utf8(reload().stdout).unwrap();
            let problem = format!("unknown purpose `{purpose}`");
            (printed.contains(alarm) && printed.contains(&problem)).then_some(())
        })
        .await;
        let metrics = http::get(&node, "/metrics").await;
        metrics.assert_contains("refrain_config_refused 1");
        expect(&node.run(&["purpose", "put", purpose, "--default-deny"]), 0);
        eventually("the file is accepted without a signal", || async {
            let output = node.run(&["cluster", "status"]);
            output.status.success().then_some(())
        })
        .await;
    }
    assert!(node.terminate().await.success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_attached_to_terminal_stops_on_sighup() {
    let dir = tempfile::tempdir().unwrap();
    let ready = dir.path().join("ready.json");
    // Reset the SIGHUP handler, because the test runner may have set the signal to be ignored.
    let command = format!(
        "exec env --default-signal=HUP {} serve --listen 127.0.0.1:0 --peer-listen \
         127.0.0.1:0 --data {} --ready-file {}",
        binary().display(),
        dir.path().join("node").display(),
        ready.display()
    );
    // `script` runs the command in its own pseudoterminal.
    let script = Command::new("script")
        .args(["--quiet", "--return", "--command", &command, "/dev/null"])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn();
    let Ok(mut script) = script else {
        return skip("script", "`script` is not installed");
    };
    let pid = eventually("the node listens", || async {
        let ready: Value = serde_json::from_slice(&fs::read(&ready).ok()?).ok()?;
        ready["pid"].as_i64()
    })
    .await;
    let pid = Pid::from_raw(pid.try_into().unwrap()).unwrap();
    kill_process(pid, Signal::HUP).unwrap();
    let ended = eventually("the node stops", || {
        let ended = script.try_wait().unwrap();
        async move { ended }
    })
    .await;
    assert!(ended.success(), "{ended}");
}
