//! Tests for replaying opt-outs from the spool and from truncated log entries. They also cover
//! damaged files and clusters that were restored from a backup.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use refrain::node::domain::{
    Body, EventId, ImportChunk, ImportRow, Millis, Namespace, Principal, Proposal, RequestId,
    SetPreference, Signal, SubjectToken, TokenKey, Tokenizer,
};
use refrain::node::storage::{data_dir::DataDir, log::LogEntry, spool::Spool};
use refrain_proto::persisted::{LogPayload, log_payload::Kind};
use refrain_storage::replaced::ReplacedEntries;
use test_support::{Cluster, Node, builders::email, eventually, expect, not_denied};

use crate::no_quorum::{click, link, signal, until_quorum_lost};

const SPOOL: &str = "kept_opt_outs";
/// A timestamp in November 2023, far older than any request that the idempotency table still
/// retains.
const LONG_AGO: Millis = Millis(1_700_000_000_000);

fn tokens(namespace: &Namespace, addresses: &str) -> Vec<SubjectToken> {
    let naming = Tokenizer {
        types: &refrain::node::domain::TypeRules::default(),
        key: &TokenKey::new([0x5b; 32]),
        namespace,
        parent: None,
        country: None,
    };
    let identifiers: Vec<_> = addresses.split(',').map(email).collect();
    naming.tokens(&identifiers).unwrap()
}

/// Builds an opt-out for one person, given a comma-separated list of their email addresses.
fn opt_out(addresses: &str, purpose: &str) -> Proposal {
    let namespace = Namespace::default_namespace();
    let tokens = tokens(&namespace, addresses);
    Proposal {
        principal: Principal::parse("link").unwrap(),
        body: Body::SetPreference(SetPreference::new_opt_out(
            RequestId::new(LONG_AGO, *tokens[0].token.bytes.first_chunk().unwrap()),
            namespace,
            tokens,
            vec![purpose.parse().unwrap()],
            Signal::ListUnsubscribe,
        )),
    }
}

fn addresses(prefix: usize) -> Vec<String> {
    (0..5).map(|n| format!("p{prefix}-{n}@example.com")).collect()
}

fn spool(directory: &Path, addresses: &[String], purpose: &str) {
    let spool = Spool::open(Arc::new(DataDir::open(directory).unwrap())).unwrap();
    for address in addresses {
        assert!(spool.append(&opt_out(address, purpose)).unwrap());
    }
}

/// Writes a file of opt-outs to the `replaced/` directory. A node uses that directory to save
/// committed entries before truncating them from the log.
fn replace(directory: &Path, addresses: &[String], purpose: &str) {
    let proposals = addresses.iter().map(|address| opt_out(address, purpose));
    save_replaced(directory, proposals);
}

fn save_replaced(directory: &Path, proposals: impl IntoIterator<Item = Proposal>) {
    let entries = (10..).zip(proposals).map(|(index, proposal)| {
        let id = EventId::new(LONG_AGO, [1; 10]).derive(index);
        let command = proposal.into_command(LONG_AGO, id);
        let kind = Some(Kind::Command(command.encode()));
        LogEntry { term: 1, index, payload: LogPayload { kind }.encode_to_vec().into() }
    });
    let files = ReplacedEntries::new(Arc::new(DataDir::open(directory).unwrap()));
    files.save(&entries.collect::<Vec<_>>()).unwrap();
}

type Damage = fn(&mut Vec<u8>);

fn damage(file: &Path, damage: Damage) {
    let mut bytes = fs::read(file).unwrap();
    damage(&mut bytes);
    fs::write(file, bytes).unwrap();
}

/// Returns the offset of a record in a spool that contains five records of equal size.
fn record(bytes: &[u8], number: usize) -> usize {
    10 + (bytes.len() - 10) / 5 * number
}

fn zero_last_two(bytes: &mut Vec<u8>) {
    let (from, length) = (record(bytes, 3), bytes.len());
    bytes.truncate(from);
    bytes.resize(length, 0);
}

fn run(node: &Node, line: &str, status: i32) -> String {
    expect(&node.run(&line.split(' ').collect::<Vec<_>>()), status)
}

fn bring_in(node: &Node, directory: &Path, status: i32) -> String {
    let line = format!("cluster bring-in {}", directory.display());
    run(node, &line, status)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bring_in_replays_intact_records_and_reports_damage() {
    let cases: [(&str, Damage, usize); 8] = [
        ("flipped header bit", |bytes| bytes[0] ^= 1, 0),
        ("missing header", |bytes| drop(bytes.drain(..10)), 0),
        ("flipped first record", |bytes| bytes[30] ^= 1, 1),
        (
            "zeroed middle",
            |bytes| {
                let range = record(bytes, 1)..record(bytes, 3);
                bytes[range].fill(0);
            },
            2,
        ),
        ("zeroed end", zero_last_two, 2),
        (
            "flipped last length",
            |bytes| {
                let at = record(bytes, 4);
                bytes[at + 2] ^= 1;
            },
            1,
        ),
        ("truncated", |bytes| bytes.truncate(record(bytes, 2) + 9), 3),
        ("emptied", Vec::clear, 5),
    ];
    let home = tempfile::tempdir().unwrap();
    let node = Node::start_single(&home).await;
    for (number, (name, how, lost)) in cases.into_iter().enumerate() {
        let (directory, people) = (home.path().join(number.to_string()), addresses(number));
        spool(&directory, &people, "analytics");
        damage(&directory.join(SPOOL), how);
        // Replay twice, to verify that the second run still reports the damage.
        for _ in 0..2 {
            let output = bring_in(&node, &directory, 65);
            assert!(output.contains("damaged"), "{name}: {output}");
        }
        assert_eq!(not_denied(&node, &people).await.len(), lost, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_accepts_more_tokens_than_identifier_limit() {
    let home = tempfile::tempdir().unwrap();
    let node = Node::start_single(&home).await;
    let addresses: Vec<_> = (0..16).map(|n| format!("p{n}@bücher.example")).collect();
    let (directory, person) = (home.path().join("lost"), addresses.join(","));
    let body = opt_out(&person, "analytics").body;
    assert!(matches!(body, Body::SetPreference(set) if set.tokens.len() > 16));
    spool(&directory, &[person], "analytics");
    bring_in(&node, &directory, 0);
    assert_eq!(not_denied(&node, &addresses).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_covers_identifiers_linked_in_child_namespace() {
    let home = tempfile::tempdir().unwrap();
    let node = Node::start_single(&home).await;
    run(&node, "namespace add brand", 0);
    let person = "--namespace brand --id account:4711";
    run(&node, &format!("identifiers link {person} --email ada@example.com"), 0);
    run(&node, "namespace configure brand --parent default", 0);
    let brand = Namespace::parse("brand").unwrap();
    let mut proposal = opt_out("ada@example.com", "analytics");
    if let Body::SetPreference(set) = &mut proposal.body {
        set.children = vec![(brand.clone(), tokens(&brand, "ada@example.com"))];
    }
    let directory = home.path().join("lost");
    let spool = Spool::open(Arc::new(DataDir::open(&directory).unwrap()));
    assert!(spool.unwrap().append(&proposal).unwrap());
    bring_in(&node, &directory, 0);
    run(&node, &format!("check {person} --purpose analytics"), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_spool_raises_alarm_until_copy_is_deleted() {
    let home = tempfile::tempdir().unwrap();
    let (mut node, people) = (Node::start_single(&home).await, addresses(0));
    node.kill();
    spool(&node.data, &people, "analytics");
    damage(&node.data.join(SPOOL), zero_last_two);
    for _ in 0..2 {
        node.kill();
        node.restart().await;
        node.until_ready().await;
        let status = run(&node, "cluster status", 2);
        assert!(status.contains("DAMAGED SPOOL"), "{status}");
    }
    eventually("the intact records are replayed", || async {
        (not_denied(&node, &people).await.len() == 2).then_some(())
    })
    .await;
    fs::remove_file(node.data.join("kept_opt_outs.damaged")).unwrap();
    let alarms = node.status().await.unwrap().alarms.concat();
    assert!(!alarms.contains("DAMAGED SPOOL"), "{alarms}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_salvages_replaced_entries_from_damaged_files() {
    let home = tempfile::tempdir().unwrap();
    let node = Node::start_single(&home).await;
    let (intact, people) = (home.path().join("intact"), addresses(0));
    replace(&intact, &people, "analytics");
    let output = bring_in(&node, &intact, 0);
    assert!(output.contains("replayed 5 opt-outs"), "{output}");
    assert_eq!(not_denied(&node, &people).await, [""; 0]);
    assert!(bring_in(&node, &intact, 0).contains("no opt-outs to replay"));

    assert!(bring_in(&node, home.path(), 64).contains("not a node's data directory"));

    // A second run replays only the opt-outs that were rejected in the first.
    let mixed = home.path().join("mixed");
    replace(&mixed, &addresses(2), "newsletter");
    fs::rename(mixed.join("replaced/00000000000000000010-1"), mixed.join("replaced/0-1")).unwrap();
    replace(&mixed, &addresses(3), "analytics");
    assert!(bring_in(&node, &mixed, 65).contains("replayed 5 opt-outs"));
    run(&node, "purpose put newsletter --default-deny", 0);
    assert!(bring_in(&node, &mixed, 0).contains("replayed 5 opt-outs"));

    let (damaged, people) = (home.path().join("damaged"), addresses(1));
    replace(&damaged, &people, "analytics");
    let file = fs::read_dir(damaged.join("replaced")).unwrap().next();
    damage(&file.unwrap().unwrap().path(), |bytes| bytes[..60].fill(0));
    let output = bring_in(&node, &damaged, 65);
    assert!(output.contains("is damaged"), "{output}");
    assert_eq!(not_denied(&node, &people).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_send_keeps_rejected_opt_outs() {
    let home = tempfile::tempdir().unwrap();
    let (mut node, people) = (Node::start_single(&home).await, addresses(0));
    node.kill();
    replace(&node.data, &people, "newsletter");
    node.restart().await;
    node.until_ready().await;
    run(&node, "cluster replaced --send", 65);
    run(&node, "purpose put newsletter --default-deny", 0);
    run(&node, "cluster replaced --send", 0);
    let check = format!("check --email {} --purpose newsletter", people[4]);
    assert!(run(&node, &check, 3).contains("opted out"));
}

/// Runs the procedure from the section "After a loss" of `docs/guides/back-up.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disaster_procedure_keeps_spooled_opt_outs() {
    let mut cluster = Cluster::start(2, &[]).await;
    let home = cluster.dir.path().to_owned();
    let at = home.display();
    let old = &cluster.nodes[0];
    let key = old.run(&["backup", "key", &format!("{at}/backup.key")]);
    let recipient = String::from_utf8(key.stdout).unwrap();
    let backup = format!("backup {at}/backup --recipient {}", recipient.trim());
    run(old, &backup, 0);
    opt_out_of_marketing(old, "cy");
    let unsubscribe = link(old, "ada@example.com");

    cluster.nodes[1].kill();
    until_quorum_lost(&cluster.nodes[0]).await;
    assert_eq!(click(&cluster.nodes[0], &unsubscribe, "").0, 202);
    assert_eq!(signal(&cluster.nodes[0], "d-1").0, 202);
    cluster.nodes[0].kill();
    let old = &cluster.nodes[0];
    // Spool one opt-out for the purpose `newsletter`, which is missing from the backup. Also spool
    // five opt-outs that are years old.
    spool(&old.data, &["bo@example.com".to_owned()], "newsletter");
    spool(&old.data, &addresses(0), "analytics");

    let restore =
        format!("restore {at}/backup --key {at}/backup.key --token-key-file {at}/token.key --data");
    let occupied = run(old, &format!("{restore} {}", old.data.display()), 64);
    let restored = run(old, &format!("{restore} {at}/restored"), 0);
    let node = Node::start(&home.join("restored"), &home.join("token.key"), &[]).await;
    node.until_ready().await;

    let output = bring_in(&node, &old.data, 65);
    assert!(output.contains("replayed 8 opt-outs"), "{output}");
    assert!(output.contains("newsletter"), "{output}");
    run(&node, "purpose put newsletter --default-deny", 0);
    assert!(bring_in(&node, &old.data, 0).contains("replayed 1 opt-out"));
    bring_in(&node, &cluster.nodes[1].data, 0);

    assert_eq!(not_denied(&node, &addresses(0)).await, [""; 0]);
    for check in [
        "check --email ada@example.com --purpose sale",
        "check --email cy@example.com --purpose marketing",
        "check --id device:d-1 --purpose sale",
        "check --email bo@example.com --purpose newsletter",
    ] {
        assert!(run(&node, check, 3).contains("opted out"), "{check}");
    }
    for advice in [occupied, restored] {
        assert!(advice.contains("refrain cluster bring-in"), "{advice}");
    }
}

fn opt_in(node: &Node, name: &str, purpose: &str) {
    run(
        node,
        &format!("opt-in --email {name}@example.com --purpose {purpose} --evidence agreed"),
        0,
    );
}

fn opt_out_of_marketing(node: &Node, name: &str) {
    run(node, &format!("opt-out --email {name}@example.com --purpose marketing"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bring_in_recovers_lone_node_and_keeps_later_opt_ins() {
    let homes = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (node, mut lone) =
        tokio::join!(Node::start_single(&homes[0]), Node::start_single(&homes[1]));
    opt_in(&node, "earlier", "marketing");
    run(&lone, "identifiers link --email plain@example.com --email linked@example.com", 0);
    for name in ["plain", "earlier", "later", "revoked", "partial", "repeated"] {
        opt_out_of_marketing(&lone, name);
    }
    opt_in(&lone, "revoked", "marketing");
    opt_in(&lone, "partial", "marketing.email");
    for name in ["later", "repeated", "spooled"] {
        opt_in(&node, name, "marketing");
    }
    opt_out_of_marketing(&lone, "repeated");
    opt_out_of_marketing(&lone, "erased");
    run(&node, "erase --email erased@example.com --yes", 0);
    assert!(bring_in(&node, &lone.data, 1).contains("in use"));
    lone.kill();
    spool(&lone.data, &["spooled@example.com".to_owned()], "marketing");

    // The count includes neither `revoked` nor `erased`.
    let output = bring_in(&node, &lone.data, 0);
    assert!(output.contains("replayed 7 opt-outs"), "{output}");
    assert!(output.contains("despite 2 recovered opt-outs"), "{output}");
    let (denied, allowed) =
        (["plain", "linked", "earlier", "repeated"], ["later", "revoked", "partial", "spooled"]);
    for (names, status) in [(denied, 3), (allowed, 0)] {
        for name in names {
            run(
                &node,
                &format!("check --email {name}@example.com --purpose marketing.email"),
                status,
            );
        }
    }
    run(&node, "check --email partial@example.com --purpose marketing.sms", 3);
    assert!(bring_in(&node, &lone.data, 0).contains("no opt-outs to replay"));
    // A second run does not reverse a removal from the list.
    opt_in(&node, "plain", "marketing --list recovered");
    assert!(bring_in(&node, &lone.data, 0).contains("no opt-outs to replay"));

    fs::remove_dir_all(lone.data.join("log")).unwrap();
    let output = bring_in(&node, &lone.data, 65);
    assert!(output.contains("cannot read") && output.contains("Keep the directory"), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bring_in_overrides_opt_ins_that_slow_node_had_applied() {
    let mut cluster = Cluster::start(3, &[]).await;
    let check = |name: &str| format!("check --email {name}@example.com --purpose marketing.email");
    for name in ["ada", "bo", "cy", "di"] {
        opt_in(&cluster.nodes[2], name, "marketing");
    }
    run(&cluster.nodes[2], &check("di"), 0);
    cluster.nodes[2].kill();
    let (node, slow) = (&cluster.nodes[0], &cluster.nodes[2].data);
    let people = ["ada", "bo", "cy", "di"].map(|name| format!("{name}@example.com"));
    spool(slow, &people[..3], "marketing");
    replace(slow, &people[3..], "marketing");
    opt_in(node, "bo", "analytics");
    opt_in(node, "cy", "marketing.email");
    let output = bring_in(node, slow, 0);
    assert!(output.contains("despite 2 recovered opt-outs"), "{output}");
    for (name, status) in [("ada", 3), ("bo", 3), ("cy", 0), ("di", 0)] {
        run(node, &check(name), status);
    }
    for line in output.lines().filter(|line| line.contains("--token")) {
        let flags = line.trim().replace('\'', "");
        run(node, &format!("opt-out {flags}"), 0);
    }
    for name in ["cy", "di"] {
        run(node, &check(name), 3);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bring_in_adapts_tokens_to_parent_in_other_slot() {
    let homes = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (node, mut lone) =
        tokio::join!(Node::start_single(&homes[0]), Node::start_single(&homes[1]));
    for (own, other) in [("company", "brand"), ("brand", "company")] {
        run(&node, &format!("namespace add {own}"), 0);
        run(&lone, &format!("namespace add {other}"), 0);
    }
    let configure = "namespace configure brand --parent company";
    run(&lone, configure, 0);
    for name in ["company", "brand"] {
        run(&lone, &format!("opt-out --namespace {name} --id account:{name} --all"), 0);
    }
    lone.kill();
    assert!(bring_in(&node, &lone.data, 65).contains(configure));
    run(&node, configure, 0);
    bring_in(&node, &lone.data, 0);
    for name in ["company", "brand"] {
        run(&node, &format!("check --namespace brand --id account:{name} --purpose sale"), 3);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bring_in_rejects_other_token_key_and_keeps_spool() {
    let home = tempfile::tempdir().unwrap();
    let node = Node::start_single(&home).await;
    let key = home.path().join("other.key");
    fs::copy(home.path().join("token.key"), &key).unwrap();
    fs::write(&key, "7c".repeat(32)).unwrap();
    let mut other = Node::start(&home.path().join("other"), &key, &[]).await;
    other.until_ready().await;
    other.kill();
    spool(&other.data, &addresses(0), "analytics");
    let before = fs::read(other.data.join(SPOOL)).unwrap();
    assert!(bring_in(&node, &other.data, 65).contains("different token key"));
    assert_eq!(fs::read(other.data.join(SPOOL)).unwrap(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bring_in_accepts_damaged_member_unless_writes_were_replaced() {
    let mut cluster = Cluster::start(3, &[]).await;
    opt_out_of_marketing(&cluster.nodes[2], "ada");
    cluster.nodes[2].kill();
    let (node, stale) = (&cluster.nodes[0], &cluster.nodes[2].data);
    opt_in(node, "ada", "marketing");
    assert!(bring_in(node, stale, 0).contains("no opt-outs to replay"));
    fs::remove_dir_all(stale.join("log")).unwrap();
    assert!(bring_in(node, stale, 0).contains("not needed"));
    replace(stale, &addresses(0), "analytics");
    for _ in 0..2 {
        assert!(bring_in(node, stale, 65).contains("may lack opt-outs"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bring_in_rejects_replaced_import_and_sends_other_opt_outs() {
    let home = tempfile::tempdir().unwrap();
    let node = Node::start_single(&home).await;
    let (directory, people) = (home.path().join("lost"), addresses(0));
    let namespace = Namespace::default_namespace();
    let rows = vec![ImportRow::OptOut {
        tokens: tokens(&namespace, &people[0]),
        purposes: vec!["analytics".parse().unwrap()],
        expressed_at: None,
        children: Vec::new(),
        is_bounce: false,
    }];
    let import = Proposal::internal(Body::ImportChunk(ImportChunk {
        import_id: RequestId::new(LONG_AGO, [2; 10]),
        namespace,
        schema_version: 0,
        first_row: 0,
        rows,
        list: None,
        complete: None,
    }));
    save_replaced(&directory, [import, opt_out(&people[1], "analytics")]);
    for _ in 0..2 {
        assert!(bring_in(&node, &directory, 65).contains("may have been undone"));
    }
    assert_eq!(not_denied(&node, &people[..1]).await.len(), 1);
    assert_eq!(not_denied(&node, &people[1..2]).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bring_in_does_not_link_spooled_identifiers() {
    let home = tempfile::tempdir().unwrap();
    let node = Node::start_single(&home).await;
    let (directory, people) = (home.path().join("lost"), addresses(0));
    spool(&directory, &[people.join(",")], "analytics");
    bring_in(&node, &directory, 0);
    assert_eq!(not_denied(&node, &people).await, [""; 0]);
    let events = run(&node, "audit export --email p0-0@example.com", 0);
    assert!(events.contains(r#""expressed_at":"2"#), "{events}");
    opt_in(&node, "p0-1", "marketing");
    opt_out_of_marketing(&node, "p0-0");
    let check = "check --email p0-1@example.com --purpose marketing.email";
    run(&node, check, 0);
}
