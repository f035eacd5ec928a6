//! Backup of a running cluster, and restore after the loss of all nodes and disks.

mod age;
mod destination;
mod erasure;
pub mod evidence;

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use refrain::proto::v1::preference_service_client::PreferenceServiceClient;
use serde_json::Value;
use test_support::{
    Cluster, KillOnDrop, Node, binary, channel, eventually, expect, not_denied, opt_out_through,
    python::python, refrain, root,
};

/// A cluster and an encryption key for its backups.
struct Drill {
    cluster: Cluster,
    recipient: String,
}

impl Drill {
    async fn start() -> Self {
        Self::of(3).await
    }

    async fn of(size: usize) -> Self {
        let cluster = Cluster::start(size, &["--erasure-period-minutes=0"]).await;
        let key = cluster.dir.path().join("backup.key");
        let created = refrain("", &["backup", "key", text(&key)]);
        let recipient = expect(&created, 0).trim().to_owned();
        Self { cluster, recipient }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.dir.path().join(name)
    }

    fn back_up(&self, index: usize, to: &str) -> String {
        let to = self.path(to);
        let args = ["backup", text(&to), "--recipient", &self.recipient];
        expect(&self.cluster.nodes[index].run(&args), 0)
    }

    /// Starts `backup --follow` against a node.
    fn follow(&self, index: usize) -> KillOnDrop {
        let (to, node) = (self.path("backup"), &self.cluster.nodes[index].client);
        let mut command = Command::new(binary());
        command
            .args(["backup", text(&to), "--recipient", &self.recipient])
            .args(["--follow", "--endpoint", node])
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        KillOnDrop(command.spawn().unwrap())
    }

    fn backed_up(&self) -> Option<u64> {
        let manifest = std::fs::read(self.path("backup/manifest.json")).ok()?;
        serde_json::from_slice::<Value>(&manifest).unwrap()["journal"]["revision"].as_u64()
    }

    async fn until_backed_up(&self, revision: u64) {
        eventually("the revision is backed up", || async {
            (self.backed_up()? >= revision).then_some(())
        })
        .await;
    }

    fn objects(&self) -> Vec<PathBuf> {
        self.objects_in("")
    }

    /// Returns the sorted paths of all objects under a directory of the backup.
    fn objects_in(&self, directory: &str) -> Vec<PathBuf> {
        let mut objects = Vec::new();
        let mut directories = vec![self.path("backup").join(directory)];
        while let Some(directory) = directories.pop() {
            // Ignore errors, because `backup --follow` may have just deleted the directory.
            for entry in std::fs::read_dir(directory).into_iter().flatten() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    directories.push(path);
                } else if path.file_name().unwrap() != "lock" {
                    objects.push(path);
                }
            }
        }
        objects.sort();
        objects
    }

    /// Opts out the given people. Returns their addresses and the highest revision written.
    async fn opt_out(&self, people: std::ops::Range<usize>) -> (Vec<String>, u64) {
        let (mut opted_out, mut last) = (Vec::new(), 0);
        for person in people {
            let address = format!("p{person}@example.com");
            let nodes = &self.cluster.nodes;
            let node = channel(&nodes[person % nodes.len()].client).unwrap();
            let mut client = PreferenceServiceClient::new(node);
            last = opt_out_through(&mut client, &address).await.max(last);
            opted_out.push(address);
        }
        (opted_out, last)
    }

    /// Kills all nodes and deletes their data directories.
    fn lose_everything(&mut self) {
        for node in &mut self.cluster.nodes {
            node.kill();
            std::fs::remove_dir_all(&node.data).unwrap();
        }
    }

    fn restore(&self, from: &str, to: &str, more: &[&str], status: i32) -> String {
        let [from, to, key, token] =
            [from, to, "backup.key", "token.key"].map(|name| self.path(name));
        let args = ["restore", text(&from), "--data", text(&to), "--key", text(&key)];
        let args = [&args[..], &["--token-key-file", text(&token)], more].concat();
        expect(&refrain("", &args), status)
    }

    fn verify(&self, from: &str, more: &[&str], status: i32) -> String {
        let [from, key] = [from, "backup.key"].map(|name| self.path(name));
        let args = ["backup", "verify", text(&from), "--key", text(&key)];
        expect(&refrain("", &[&args[..], more].concat()), status)
    }

    async fn serve(&self, data: &str) -> Node {
        let node = Node::start(&self.path(data), &self.path("token.key"), &[]).await;
        node.until_ready().await;
        node
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_after_total_loss_keeps_every_opt_out() {
    let mut drill = Drill::start().await;
    let (mut opted_out, _) = drill.opt_out(0..20).await;
    drill.back_up(0, "backup");
    // Take an incremental backup through a different node.
    opted_out.extend(drill.opt_out(20..30).await.0);
    let receipt = drill.path("receipt.json");
    let args = ["opt-out", "--email=ada@example.com", "--purpose=sale"];
    let args = [&args[..], &["--receipt", text(&receipt)]].concat();
    expect(&drill.cluster.nodes[1].run(&args), 0);
    let keys = drill.path("keys");
    let listed = expect(&drill.cluster.nodes[1].run(&["journal", "keys"]), 0);
    std::fs::write(&keys, &listed).unwrap();
    let output = drill.back_up(1, "backup");
    assert!(output.contains("new event"), "{output}");
    let output = drill.verify("backup", &["--keys", text(&keys)], 0);
    assert!(output.contains("verified the backup"), "{output}");
    let others = root().join("tests/golden/receipts/keys");
    drill.verify("backup", &["--keys", text(&others)], 65);

    drill.lose_everything();
    let output = drill.restore("backup", "restored", &["--output=json"], 0);
    let restored: Value = serde_json::from_str(&output).unwrap();
    let node = drill.serve("restored").await;
    let wrong = not_denied(&node, &opted_out).await;
    assert!(wrong.is_empty(), "{wrong:?}");

    // The old receipt still verifies with the old keys, but the restored cluster's checkpoints use
    // a new origin (log identifier).
    let args = ["verify", text(&receipt), "--keys", text(&keys)];
    expect(&refrain("", &args), 0);
    let checkpoint = eventually("the node signs its checkpoint", || async {
        let output = node.run(&["journal", "checkpoint"]);
        let output = output.status.success().then_some(output.stdout)?;
        String::from_utf8(output).ok()
    })
    .await;
    let origin = format!("refrain/{}", restored["cluster_id"].as_str().unwrap());
    assert!(checkpoint.contains(&origin) && !listed.contains(&origin), "{checkpoint}");

    // A node can join the restored cluster and receives all of its data.
    let home = drill.path("another");
    let other = Node::start(&home, &drill.path("token.key"), &["--join"]).await;
    expect(&node.run(&["cluster", "add", &other.peer]), 0);
    other.until_ready().await;
    let wrong = not_denied(&other, &opted_out).await;
    assert!(wrong.is_empty(), "{wrong:?}");
    let location = drill.path("backup");
    let args = ["backup", text(&location), "--recipient", &drill.recipient];
    let output = expect(&other.run(&args), 77);
    assert!(output.contains("another cluster's backup"), "{output}");
    drop(node);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_objects_and_usage_errors_are_reported() {
    let drill = Drill::start().await;
    drill.opt_out(0..5).await;
    drill.back_up(0, "backup");
    let mut objects = drill.objects();
    // Skip the index, because a restore does not read it.
    objects.retain(|object| !object.ends_with("index.json"));
    assert!(objects.len() >= 3, "{objects:?}");
    for object in &objects {
        let original = std::fs::read(object).unwrap();
        let mut damaged = original.clone();
        let at = original.len() / 2;
        damaged[at] ^= 1;
        std::fs::write(object, damaged).unwrap();
        let found = drill.verify("backup", &[], 65);
        assert!(found.contains("the backup is damaged"), "{found}");
        assert!(found.contains("to a new destination"), "{found}");
        std::fs::remove_file(object).unwrap();
        let is_manifest = object.ends_with("manifest.json");
        drill.verify("backup", &[], if is_manifest { 64 } else { 65 });
        std::fs::write(object, original).unwrap();
    }
    drill.verify("backup", &[], 0);

    let output = drill.restore("backup", "restored", &["--until=20270101"], 64);
    assert!(output.contains("the backup ends at revision"), "{output}");
    let output = drill.restore("nowhere", "restored", &[], 64);
    assert!(output.contains("cannot read"), "{output}");
    let output = drill.restore("backup", "backup", &[], 64);
    assert!(output.contains("not empty"), "{output}");
    let other = drill.path("other.key");
    expect(&refrain("", &["backup", "key", text(&other)]), 0);
    let [mine, aside] = ["backup.key", "aside.key"].map(|name| drill.path(name));
    std::fs::rename(&mine, aside).unwrap();
    std::fs::rename(&other, mine).unwrap();
    let output = drill.verify("backup", &[], 64);
    assert!(output.contains("does not decrypt"), "{output}");
    let output = drill.restore("backup", "restored", &[], 64);
    assert!(output.contains("does not decrypt"), "{output}");
    assert!(
        !drill.path("restored").exists(),
        "a failed restore must not create the data directory"
    );

    // Changing the encryption recipients of an existing backup is rejected. Otherwise, no single
    // key could decrypt the entire backup.
    let key = drill.path("third.key");
    let recipient = expect(&refrain("", &["backup", "key", text(&key)]), 0);
    let location = drill.path("backup");
    let args = ["backup", text(&location), "--recipient", recipient.trim()];
    let output = expect(&drill.cluster.nodes[0].run(&args), 77);
    assert!(output.contains("other recipients"), "{output}");
    let secret = std::fs::read_to_string(&key).unwrap();
    let secret = secret.lines().last().unwrap();
    let args = ["backup", text(&location), "--recipient", secret];
    let output = expect(&drill.cluster.nodes[0].run(&args), 64);
    assert!(!output.contains(secret), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn continuous_backup_supports_point_in_time_restore() {
    let mut drill = Drill::start().await;
    let (mut opted_out, _) = drill.opt_out(0..5).await;
    drill.back_up(0, "backup");
    let before = drill.backed_up().unwrap();
    let following = drill.follow(1);
    let (more, last) = drill.opt_out(5..10).await;
    opted_out.extend(more);
    drill.until_backed_up(last).await;
    drop(following);
    drill.lose_everything();

    drill.restore("backup", "whole", &[], 0);
    let original = drill.serve("whole").await;
    let wrong = not_denied(&original, &opted_out).await;
    assert!(wrong.is_empty(), "{wrong:?}");

    // A point-in-time restore keeps opt-outs made after the restore point, unless `--forget-later`
    // is passed.
    let until = before.to_string();
    let output = drill.restore("backup", "earlier", &["--until", &until], 0);
    assert!(output.contains("preserved 5 opt-outs"), "{output}");
    let earlier = drill.serve("earlier").await;
    let wrong = not_denied(&earlier, &opted_out).await;
    assert!(wrong.is_empty(), "{wrong:?}");
    let more = ["--until", &until, "--forget-later"];
    drill.restore("backup", "forgetful", &more, 0);
    let forgetful = drill.serve("forgetful").await;
    assert_eq!(not_denied(&forgetful, &opted_out).await.len(), 5);
}

/// A mock S3 server that is killed on drop.
struct S3 {
    _server: KillOnDrop,
    address: String,
}

impl S3 {
    fn start(python: PathBuf) -> Self {
        let script = root().join("tests/interop/s3_server.py");
        let mut command = Command::new(python);
        let (server, address) =
            KillOnDrop::spawn_and_read_line(command.arg(script).stdin(Stdio::piped()));
        Self { _server: server, address }
    }

    /// Runs the CLI against this server. As in the container image, no CA certificates are
    /// available.
    fn refrain(&self, endpoint: &str, args: &[&str]) -> Output {
        Command::new(binary())
            .args(args)
            .env("REFRAIN_ENDPOINT", format!("http://{endpoint}"))
            .env("AWS_ENDPOINT_URL", &self.address)
            .env("AWS_ALLOW_HTTP", "true")
            .env("SSL_CERT_FILE", "/nonexistent")
            .env("SSL_CERT_DIR", "/nonexistent")
            .env("AWS_REGION", "us-east-1")
            .env("AWS_ACCESS_KEY_ID", "nobody")
            .env("AWS_SECRET_ACCESS_KEY", "nothing")
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s3_backup_can_be_verified_and_restored() {
    let Some(python) = python("import moto.server, boto3") else {
        return;
    };
    let s3 = S3::start(python);
    let drill = Drill::start().await;
    let (mut opted_out, _) = drill.opt_out(0..10).await;
    let node = drill.cluster.nodes[0].client.clone();
    let location = "s3://backups/~zürich/100% refrain";
    let back_up = ["backup", location, "--recipient", &drill.recipient];
    expect(&s3.refrain(&node, &back_up), 0);
    opted_out.extend(drill.opt_out(10..15).await.0);
    expect(&s3.refrain(&node, &back_up), 0);

    let [data, key, token] = ["restored", "backup.key", "token.key"].map(|name| drill.path(name));
    expect(&s3.refrain("", &["backup", "verify", location, "--key", text(&key)]), 0);
    let args = ["restore", location, "--key", text(&key), "--data", text(&data)];
    let args = [&args[..], &["--token-key-file", text(&token)]].concat();
    expect(&s3.refrain("", &args), 0);
    let restored = drill.serve("restored").await;
    let wrong = not_denied(&restored, &opted_out).await;
    assert!(wrong.is_empty(), "{wrong:?}");
    let output =
        s3.refrain(&node, &["backup", "s3://nowhere/refrain", "--recipient", &drill.recipient]);
    assert!(!output.status.success());
}
