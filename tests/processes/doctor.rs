//! `refrain doctor` against a three-node cluster.

use std::process::Command;

use refrain::client::Client;
use test_support::{
    Cluster, LaunchOptions, Node, TEST_TIMEOUT, assert_contains, binary, eventually, expect,
    free_port, http::get, skip, token_key, write_key,
};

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
    expect(&cluster.nodes[0].run(&["doctor", "--template", template]), 0);
    std::fs::write(template, "max_calls = 4096\nstamp_minutes = 5\n").unwrap();
    let printed = expect(&cluster.nodes[0].run(&["doctor", "--template", template]), 2);
    assert_eq!(
        printed.matches("stamp_minutes is `15`, but the template specifies `5`").count(),
        3,
        "{printed}"
    );
    std::fs::write(template, "max_cals = 4096\n").unwrap();
    let printed = expect(&cluster.nodes[0].run(&["doctor", "--template", template]), 64);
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
    assert!(printed.contains(&id) && printed.contains("compared 2 of 3 nodes"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_and_log_raise_no_false_alarms() {
    let mut trio = Trio::start(&STEADY).await;
    let [leader, follower, _] = trio.roles().await;
    let template = tempfile::NamedTempFile::new().unwrap();
    let printed =
        trio.output(leader, ADA, &["doctor", "--template", template.path().to_str().unwrap()]);
    let printed = String::from_utf8(printed.stdout).unwrap();
    assert!(printed.contains("findings") && !printed.contains("principal is"), "{printed}");

    trio.nodes[follower].kill();
    let done = trio.run(leader, ADA, &["opt-out", "--email", "ada@example.com", "--all"]);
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_reports_two_clusters() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (one, other) = tokio::join!(Node::start_single(&dirs[0]), Node::start_single(&dirs[1]));
    let mut doctor = Command::new(binary());
    doctor.args(["doctor", "--endpoint", &one.client, "--endpoint", &other.client]);
    assert_contains(&expect(&doctor.output().unwrap(), 2), &["TWO CLUSTERS"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_reports_a_nearly_full_table() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    for number in 0..55 {
        let name = format!("brand{number}");
        expect(&node.run(&["namespace", "add", &name]), 0);
        expect(&node.run(&["namespace", "configure", &name, "--parent", "default"]), 0);
    }
    assert_contains(&expect(&node.run(&["doctor"]), 2), &["`child_namespaces` is 85% full"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_reports_memory_near_the_limit() {
    let (dir, cgroup) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    std::fs::create_dir(cgroup.path().join("memory")).unwrap();
    // Only the node sees the mock files, and the kernel does not enforce their limit.
    let wrapper = [
        "unshare",
        "--mount",
        "--propagation=private",
        "sh",
        "-c",
        r#"mount --bind "$0" /sys/fs/cgroup && exec "$@""#,
        cgroup.path().to_str().unwrap(),
    ];
    let probe = Command::new(wrapper[0]).args(&wrapper[1..]).arg("true").output();
    if !probe.as_ref().is_ok_and(|output| output.status.success()) {
        return skip("disk", &format!("cannot mount mock cgroups: {probe:?}"));
    }
    let options =
        LaunchOptions { wrapper: wrapper.map(str::to_owned).to_vec(), ..LaunchOptions::default() };
    let (data, key) = (dir.path().join("node"), token_key(dir.path()));
    let node = Node::start_at(options, &data, &key, &[], Vec::new()).await;
    node.until_ready().await;
    expect(&node.run(&["doctor"]), 0);

    let status_file = format!("/proc/{}/status", node.pid().unwrap().as_raw_nonzero());
    let set_usage = |percent: u64| {
        let status = std::fs::read_to_string(&status_file).unwrap();
        let (_, rest) = status.split_once("VmRSS:").unwrap();
        let kib: u64 = rest.split_whitespace().next().unwrap().parse().unwrap();
        let limit = (kib * 1_024 * 100 / percent).to_string();
        for file in ["memory.max", "memory/memory.limit_in_bytes"] {
            std::fs::write(cgroup.path().join(file), &limit).unwrap();
        }
    };
    // The resident size can shrink between the two readings.
    let output = eventually("doctor fails", || async {
        set_usage(90);
        let output = node.run(&["doctor"]);
        (!output.status.success()).then_some(output)
    })
    .await;
    assert_contains(
        &expect(&output, 2),
        &["`memory_bytes`", &node.id, "raise the node's memory limit"],
    );
    set_usage(25);
    expect(&node.run(&["doctor"]), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loading_node_is_live_but_not_ready() {
    let dir = tempfile::tempdir().unwrap();
    // Reading a pipe blocks the startup, as a large snapshot does.
    let pages = dir.path().join("pages.toml");
    assert!(Command::new("mkfifo").arg(&pages).status().unwrap().success());
    let address = format!("127.0.0.1:{}", free_port());
    let mut serve = tokio::process::Command::new(binary());
    serve
        .args(["serve", "--listen", &address, "--peer-listen", "127.0.0.1:0", "--data"])
        .arg(dir.path().join("data"))
        .env("REFRAIN_PAGES", pages);
    let _node = serve.kill_on_drop(true).spawn().unwrap();
    let client = Client::builder().endpoint(&address).deadline(TEST_TIMEOUT).build().unwrap();
    assert!(eventually("the node responds", || async { client.health("live").await.ok() }).await);
    let live = ["health", "--endpoint", &address, "--service", "live"];
    assert!(Command::new(binary()).args(live).output().unwrap().status.success());
    for service in ["", "links"] {
        assert!(!client.health(service).await.unwrap(), "`{service}` is serving");
    }
    get(address.as_str(), "/livez").await.assert_status(200);
    for path in ["/readyz", "/readyz/links"] {
        let response = get(address.as_str(), path).await;
        response.assert_status(503);
        assert_eq!(response.json()["reason"], "starting");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wiped_member_without_join_forms_no_cluster() {
    let mut cluster = Cluster::start(2, &[]).await;
    cluster.nodes[1].kill();
    let (dir, peer) = (cluster.dir.path(), &cluster.nodes[1].peer);
    let options =
        LaunchOptions { peer: peer.replace("127.0.0.1", "0.0.0.0"), ..LaunchOptions::default() };
    let flags = ["--peer-advertise", peer, "--insecure"];
    let node =
        Node::start_at(options, &dir.join("wiped"), &token_key(dir), &flags, Vec::new()).await;
    eventually("the node exits", || async {
        node.log().contains("a new cluster would allow everyone").then_some(())
    })
    .await;
}
