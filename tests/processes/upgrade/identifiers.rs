//! Custom types and unusual spellings that the previous release recorded.

use refrain::node::domain::value_sha256;
use test_support::{Cluster, Node, binary, eventually, expect};

use super::previous;

const UUID: &str = "C81E728D-9D4C-4F63-AF06-7F89CC14862C";

fn run(node: &Node, line: &str, status: i32) -> String {
    let output = node.run(&line.split(' ').collect::<Vec<_>>());
    expect(&output, status);
    String::from_utf8(output.stderr).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full upgrade"]
async fn earlier_identifiers_keep_denying_without_warnings() {
    let mut cluster = Cluster::start_as(&previous(), 1, &[]).await;
    let node = &mut cluster.nodes[0];
    let hash = |text| hex::encode(value_sha256(text));
    let mut denied = vec![
        "--id patron:7".to_owned(),
        "--id loyalty_id:7".to_owned(),
        format!("--id account:{UUID}"),
        format!("--id visitor:{}", UUID.replace('C', "c")),
        "--email o\u{2019}hara@example.com".to_owned(),
        "--email d\u{2018}arcy@example.com".to_owned(),
        format!("--id sha256_email:{}", hash("ada@example.com")),
    ];
    for who in &denied {
        run(node, &format!("opt-out {who} --purpose sale"), 0);
    }
    denied.extend([
        format!("--id account:{}", UUID.to_lowercase()),
        format!("--sha256 account:{}", hash(UUID)),
        "--email o'hara@example.com".to_owned(),
    ]);
    let check_all = |node: &Node| {
        for who in &denied {
            assert_eq!(run(node, &format!("check {who} --purpose sale"), 3), "", "{who}");
        }
    };
    assert!(node.terminate().await.success());
    node.program = binary().into();
    node.restart().await;
    node.until_ready().await;
    check_all(node);

    run(node, "cluster upgrade", 0);
    eventually("the earlier types are known", || async {
        let warning = run(node, "check --id patron_id:7 --purpose sale", 0);
        warning.contains("did you mean `patron`").then_some(())
    })
    .await;
    check_all(node);
    run(node, &format!("check --sha256 email:{} --purpose sale", hash("ada@example.com")), 3);

    run(node, "namespace configure default --type-aliases sha256_email=email", 0);
    run(node, "check --email ada@example.com --purpose sale", 3);
}
