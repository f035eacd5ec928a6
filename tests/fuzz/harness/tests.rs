//! Runs each fuzz target on its corpus file, which contains one base64-encoded input per line.

use std::{collections::BTreeSet, fs, path::PathBuf};

use base64::{Engine as _, engine::general_purpose::STANDARD};

type Target = fn(&[u8]);

/// All fuzz targets, by file name.
const TARGETS: [(&str, Target); 17] = [
    ("bodies", super::bodies),
    ("commands", super::commands),
    ("encodings", super::encodings),
    ("identifiers", super::identifiers),
    ("journal", super::journal),
    ("key_sets", super::key_sets),
    ("links", super::links),
    ("log_records", super::log_records),
    ("notes", super::notes),
    ("receipts", super::receipts),
    ("requests", super::requests),
    ("settings", super::settings),
    ("small_files", super::small_files),
    ("snapshots", super::snapshots),
    ("stamps", super::stamps),
    ("state_chunks", super::state_chunks),
    ("tables", super::tables),
];

fn fuzz_dir(name: &str) -> PathBuf {
    let fuzz_dir = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    fuzz_dir.join("..").join(name)
}

#[test]
fn target_list_matches_targets_and_corpus() {
    let known = TARGETS.map(|(name, _)| name).into_iter();
    let known: BTreeSet<String> = known.map(str::to_owned).collect();
    for subdir in ["targets", "corpus"] {
        let found =
            fs::read_dir(fuzz_dir(subdir)).expect("failed to read the directory").map(|entry| {
                let path = entry.expect("failed to read a directory entry").path();
                let name = path.file_stem().expect("entry has a file name");
                name.to_string_lossy().into_owned()
            });
        assert_eq!(found.collect::<BTreeSet<_>>(), known, "{subdir}");
    }
}

#[test]
fn corpus_inputs_do_not_panic() {
    for (name, target) in TARGETS {
        let corpus =
            fs::read_to_string(fuzz_dir("corpus").join(name)).expect("failed to read the corpus");
        let mut count = 0;
        for line in corpus.lines() {
            let bytes = STANDARD.decode(line).expect("base64");
            let result = std::panic::catch_unwind(|| target(&bytes));
            assert!(result.is_ok(), "target {name} panicked on input {line}");
            count += 1;
        }
        assert!(count > 0, "the corpus for {name} is empty");
    }
}
