//! Backup destinations: repair, write amplification and configuration errors.

use std::collections::BTreeMap;
use std::fs;
use std::process::{Command, Stdio};

use test_support::{KillOnDrop, binary, eventually, expect, not_denied};

use super::evidence::{is_readable, opt_in};
use super::{Drill, text};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_backup_repairs_missing_and_damaged_objects() {
    let drill = Drill::of(1).await;
    let node = &drill.cluster.nodes[0];
    let ada = opt_in(node, "ada", &[]);
    // Import enough events to fill a segment of the backup. Later backups do not normally rewrite a
    // full segment.
    let rows = (0..8_000).map(|row| format!("r{row}@example.com\n"));
    let list = drill.path("list.csv");
    fs::write(&list, format!("email\n{}", rows.collect::<String>())).unwrap();
    expect(&node.run(&["import", text(&list), "--purpose=sale"]), 0);
    let (opted_out, _) = drill.opt_out(0..2).await;
    drill.back_up(0, "backup");
    assert!(drill.objects_in("journal").len() > 1);

    let damages: [fn(&std::path::Path); 2] = [
        |path| fs::remove_file(path).unwrap(),
        |path| {
            let mut bytes = fs::read(path).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            fs::write(path, bytes).unwrap();
        },
    ];
    for damage in damages {
        let objects = ["journal", "state", "keys"].map(|dir| drill.objects_in(dir).remove(0));
        for object in &objects {
            damage(object);
        }
        let output = drill.back_up(0, "backup");
        assert!(output.contains("repaired 3 missing or damaged"), "{output}");
        drill.verify("backup", &[], 0);
    }
    // If the index is missing, the next backup must not assume that any existing object is intact.
    fs::remove_file(drill.path("backup/index.json")).unwrap();
    fs::remove_file(&drill.objects_in("journal")[0]).unwrap();
    drill.back_up(0, "backup");
    drill.restore("backup", "restored", &[], 0);
    let restored = drill.serve("restored").await;
    assert_eq!(not_denied(&restored, &opted_out).await, [""; 0]);
    assert!(is_readable(&restored, "ada", ada));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follow_does_not_rewrite_earlier_events() {
    let drill = Drill::of(1).await;
    let (_, last) = drill.opt_out(0..300).await;
    let _following = drill.follow(0);
    drill.until_backed_up(last).await;
    let journal = || -> BTreeMap<_, _> {
        let objects = drill.objects_in("journal").into_iter();
        objects.filter_map(|path| Some((path.clone(), fs::read(path).ok()?))).collect()
    };
    let before = journal();
    for person in 300..302 {
        let (_, last) = drill.opt_out(person..person + 1).await;
        drill.until_backed_up(last).await;
    }
    let mut after = journal();
    after.retain(|path, bytes| before.get(path) != Some(bytes));
    let [before, written] = [before, after].map(|all| all.values().map(Vec::len).sum::<usize>());
    assert!(written * 20 < before, "{written} of {before} bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusable_store_is_rejected_with_its_cause() {
    let drill = Drill::of(0).await;
    for (location, cause) in [
        ("s3:/backups/refrain", "start it with `s3://`"),
        ("", "is empty"),
        ("http://127.0.0.1:1/backups", "use a directory, s3://"),
        ("memory://backup", "cannot be used for backups"),
        ("s3://backups/refrain", "set AWS_ALLOW_HTTP=true"),
    ] {
        let output = Command::new(binary())
            .args(["backup", location, "--recipient", &drill.recipient])
            .env("REFRAIN_ENDPOINT", "http://127.0.0.1:1")
            .env("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
            .output();
        let output = expect(&output.unwrap(), 64);
        assert!(output.contains(cause), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_keeps_and_ignores_unrelated_files() {
    let drill = Drill::of(1).await;
    let to = drill.path("backup");
    let names = [
        "keys/link.key",
        "keys/2026.age",
        "state/prod/terraform.tfstate",
        "state/1/0.age",
        "state/journal/00000000000000000001.age",
        "journal/tile/0/000",
    ];
    for name in names {
        fs::create_dir_all(to.join(name).parent().unwrap()).unwrap();
        fs::write(to.join(name), name).unwrap();
    }
    let args = ["backup", text(&to), "--recipient", &drill.recipient];
    let index = to.join("index.json");
    fs::write(&index, "{}").unwrap();
    expect(&drill.cluster.nodes[0].run(&args), 64);
    assert_eq!(fs::read_to_string(&index).unwrap(), "{}");
    // An interrupted first run can leave an index without a manifest.
    fs::write(&index, r#"{"revision":1,"objects":{}}"#).unwrap();
    drill.back_up(0, "backup");
    drill.verify("backup", &[], 0);
    fs::write(to.join("aside/notes"), "aside/notes").unwrap();
    expect(&drill.cluster.nodes[0].run(&args), 64);
    for name in names.into_iter().chain(["aside/notes"]) {
        assert_eq!(fs::read_to_string(to.join(name)).unwrap(), name);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follow_across_restore_names_the_new_cluster() {
    // The restored cluster is either ahead of the backup or behind it.
    for lost in [0, 20] {
        let mut drill = Drill::of(1).await;
        drill.back_up(0, "older");
        drill.restore("older", "restored", &[], 0);
        drill.opt_out(0..lost).await;
        let [to, restored] = ["backup", "restored"].map(|name| drill.path(name));
        let node = &mut drill.cluster.nodes[0];
        let log = to.with_extension("log");
        let (_following, _) = KillOnDrop::spawn_and_read_line(
            Command::new(binary())
                .args(["backup", text(&to), "--recipient", &drill.recipient])
                .args(["--follow", "--endpoint", &node.client])
                .stdin(Stdio::null())
                .stderr(fs::File::create(&log).unwrap()),
        );
        node.kill();
        fs::remove_dir_all(&node.data).unwrap();
        fs::rename(restored, &node.data).unwrap();
        node.restart().await;
        eventually("the backup names the new cluster", || async {
            let output = fs::read_to_string(&log).ok()?;
            output.contains("now belongs to cluster").then_some(())
        })
        .await;
    }
}
