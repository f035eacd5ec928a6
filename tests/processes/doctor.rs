//! `refrain doctor` against a three-node cluster.

use test_support::{Cluster, Node, assert_contains, eventually, expect, write_key};

use crate::interfaces::trio::{ADA, STEADY, Trio};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_reports_config_drift_and_unreachable_node() {
    let mut cluster = Cluster::start(3, &[]).await;
    let printed = expect(&cluster.nodes[0].run(&["doctor"]), 0);
    assert_contains(&printed, &["no problems found on 3 nodes"]);
    assert!(printed.contains("set `peer_key_file`"), "{printed}");

    let template = cluster.dir.path().join("template.toml");
    std::fs::write(&template, "max_calls = 4096\nlisten = \"127.0.0.9:7400\"\n").unwrap();
    let template = template.to_str().unwrap();
    expect(
        &cluster.nodes[0].run(&["doctor", "--template", template]),
        0,
    );
    std::fs::write(template, "max_calls = 4096\nstamp_minutes = 5\n").unwrap();
    let printed = expect(
        &cluster.nodes[0].run(&["doctor", "--template", template]),
        2,
    );
    assert_eq!(
        printed
            .matches("stamp_minutes is `15`, but the template specifies `5`")
            .count(),
        3,
        "{printed}"
    );
    std::fs::write(template, "max_cals = 4096\n").unwrap();
    let printed = expect(
        &cluster.nodes[0].run(&["doctor", "--template", template]),
        64,
    );
    assert!(printed.contains("max_calls"), "{printed}");

    let other = ("REFRAIN_MAX_CALLS".to_owned(), "64".to_owned());
    cluster.nodes[2].env.push(other);
    cluster.nodes[2].restart().await;
    cluster.nodes[2].until_ready().await;
    let id = cluster.nodes[2].id.clone();
    let drifts = format!("max_calls is `64` on {id} but `4096` on most members");
    eventually("the drift is reported", || async {
        let output = cluster.nodes[0].run(&["doctor"]);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        (output.status.code() == Some(2) && printed.contains(&drifts)).then_some(())
    })
    .await;
    cluster.nodes[2].kill();
    let printed = expect(&cluster.nodes[0].run(&["doctor"]), 2);
    assert!(
        printed.contains(&id) && printed.contains("compared 2 of 3 nodes"),
        "{printed}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_and_log_raise_no_false_alarms() {
    let mut trio = Trio::start(&STEADY).await;
    let [leader, follower, _] = trio.roles().await;
    let template = tempfile::NamedTempFile::new().unwrap();
    let printed = trio.output(
        leader,
        ADA,
        &["doctor", "--template", template.path().to_str().unwrap()],
    );
    let printed = String::from_utf8(printed.stdout).unwrap();
    assert!(
        printed.contains("findings") && !printed.contains("principal is"),
        "{printed}"
    );

    trio.nodes[follower].kill();
    let done = trio.run(
        leader,
        ADA,
        &["opt-out", "--email", "ada@example.com", "--all"],
    );
    let revision = format!("0,{:03}", done["revision"].as_u64().unwrap());
    trio.run(leader, ADA, &["receipt", &revision]);
    let log = eventually("the leader notices that the follower is down", || async {
        Some(trio.nodes[leader].log()).filter(|log| log.contains("a peer has stopped responding"))
    })
    .await;
    assert!(!log.contains("replication"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_and_doctor_report_wrong_token_key() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start_single(&dir).await;
    write_key(&dir.path().join("token.key"), "6c");
    node.restart().await;
    for command in [&["cluster", "status"][..], &["doctor"]] {
        eventually("the wrong key is reported", || async {
            let printed = expect(&node.run(command), 2);
            assert!(!printed.contains("healthy"), "{printed}");
            printed.contains("(token_key_mismatch)").then_some(())
        })
        .await;
    }
}
