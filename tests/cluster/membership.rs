//! Adding and removing members loses no data.

use refrain::proto::v1::preference_service_client::PreferenceServiceClient;
use serde_json::Value;
use test_support::{Cluster, channel, eventually, expect, not_denied, opt_out_through};

async fn write_some(cluster: &Cluster, node: usize, subjects: &mut Vec<String>, count: usize) {
    let address = &cluster.nodes[node].client;
    let mut client = PreferenceServiceClient::new(channel(address).unwrap());
    for _ in 0..count {
        let subject = format!("m{}@example.com", subjects.len());
        opt_out_through(&mut client, &subject).await;
        subjects.push(subject);
    }
}

/// Asserts that the audit export lists each membership change exactly once, attributed to the
/// principal that requested it.
fn assert_membership_events(cluster: &Cluster, through: usize, left: &[usize]) {
    let exported = cluster.nodes[through].run(&["audit", "export"]);
    expect(&exported, 0);
    let exported = String::from_utf8(exported.stdout).unwrap();
    let mut assert_membership_events: Vec<(String, String)> = Vec::new();
    let mut founders = 0;
    for line in exported.lines() {
        let event: Value = serde_json::from_str(line).unwrap();
        let membership = &event["membership"];
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        match text(&event["kind"]).as_str() {
            "CREATED" => {
                assert_eq!(membership["act"], "FOUNDED", "{line}");
                assert_eq!(membership["node_id"], cluster.nodes[0].id.as_str(), "{line}");
                founders += 1;
            }
            "MEMBERSHIP" => {
                assert_ne!(event["principal"], "cluster", "{line}");
                assert_membership_events
                    .push((text(&membership["node_id"]), text(&membership["act"])));
            }
            _ => assert!(membership.is_null(), "{line}"),
        }
    }
    let added = (1..5).flat_map(|index| [(index, "LEARNER"), (index, "VOTER")]);
    let removed = left.iter().map(|index| (*index, "REMOVED"));
    let expected = added.chain(removed);
    let expected = expected.map(|(index, act)| (cluster.nodes[index].id.clone(), act.to_owned()));
    assert_eq!(assert_membership_events, expected.collect::<Vec<_>>());
    assert_eq!(founders, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full cluster"]
async fn cluster_grows_and_shrinks_without_data_loss() {
    let mut cluster = Cluster::start(3, &[]).await;
    let mut subjects = Vec::new();
    write_some(&cluster, 0, &mut subjects, 50).await;
    for _ in 0..2 {
        let index = cluster.spawn().await;
        // Node 1 may be a follower, in which case it forwards the request to the leader.
        expect(&cluster.nodes[1].run(&["cluster", "add", &cluster.nodes[index].peer]), 0);
        cluster.nodes[index].until_ready().await;
        write_some(&cluster, index, &mut subjects, 50).await;
    }
    let status = cluster.nodes[4].status().await.unwrap();
    assert_eq!(status.members.iter().filter(|member| member.role == "voter").count(), 5);

    // Remove two nodes, including the leader.
    let leader = cluster.leader().await;
    let leave: Vec<usize> = [leader, (leader + 1) % 5].to_vec();
    let stay: Vec<usize> = (0..5).filter(|index| !leave.contains(index)).collect();
    for index in &leave {
        let id = cluster.nodes[*index].id.clone();
        expect(&cluster.nodes[stay[0]].run(&["cluster", "remove", &id]), 0);
        write_some(&cluster, stay[1], &mut subjects, 20).await;
    }
    for index in stay.clone() {
        let wrong = not_denied(&cluster.nodes[index], &subjects).await;
        assert!(wrong.is_empty(), "{wrong:?}");
    }
    assert_membership_events(&cluster, stay[0], &leave);
    eventually("the removed node stops serving", || async {
        test_support::check(&cluster.nodes[leave[0]].client, &subjects[0]).await.err()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wiped_node_rejoins_with_new_id() {
    let mut cluster = Cluster::start(3, &[]).await;
    let mut subjects = Vec::new();
    write_some(&cluster, 0, &mut subjects, 30).await;
    let old = cluster.nodes[2].id.clone();
    cluster.nodes[2].kill();
    std::fs::remove_dir_all(&cluster.nodes[2].data).unwrap();
    cluster.nodes[2].restart().await;
    assert_ne!(cluster.nodes[2].id, old, "a wiped node must get a new ID");
    let peer = cluster.nodes[2].peer.clone();
    let output = expect(&cluster.nodes[0].run(&["cluster", "add", &peer]), 77);
    assert!(output.contains(&format!("refrain cluster remove {old}")), "{output}");
    expect(&cluster.nodes[0].run(&["cluster", "remove", &old]), 0);
    expect(&cluster.nodes[0].run(&["cluster", "add", &peer]), 0);
    cluster.nodes[2].until_ready().await;
    let wrong = not_denied(&cluster.nodes[2], &subjects).await;
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn init_never_forms_a_second_cluster() {
    let mut cluster = Cluster::start(0, &[]).await;
    for _ in 0..3 {
        cluster.spawn().await;
    }
    let init = |cluster: &Cluster, first: usize, other: usize| {
        let other = format!("--endpoint=http://{}", cluster.nodes[other].client);
        let flags = ["--if-needed", "--timeout=2s", &other];
        let mut command = std::process::Command::new(test_support::binary());
        command.args(["cluster", "init", "--endpoint", &cluster.nodes[first].client]);
        command.args(flags).output().unwrap()
    };
    expect(&init(&cluster, 0, 1), 0);
    expect(&init(&cluster, 0, 1), 0);
    expect(&init(&cluster, 2, 0), 77);
    let with_member = ["cluster", "init", "--check-endpoints", "--with", &cluster.nodes[0].peer];
    expect(&cluster.nodes[2].run(&with_member), 77);
    cluster.nodes[0].kill();
    expect(&init(&cluster, 2, 0), 69);
    assert_eq!(cluster.nodes[2].status().await.unwrap().cluster_id, "");
}
