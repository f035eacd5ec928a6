//! Every kept input of `tests/fuzz/corpus` goes through its target; a file holds those of one, a line each, in base64.

use std::{collections::BTreeSet, fs, path::PathBuf};

use base64::{Engine as _, engine::general_purpose::STANDARD};

type Target = fn(&[u8]);

/// The targets, by the names of their files.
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

fn folder(of: &str) -> PathBuf {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    folder.join("..").join(of)
}

#[test]
fn no_target_is_forgotten() {
    let known = TARGETS.map(|(name, _)| name).into_iter();
    let known: BTreeSet<String> = known.map(str::to_owned).collect();
    for place in ["targets", "corpus"] {
        let there = fs::read_dir(folder(place)).expect("a folder").map(|entry| {
            let path = entry.expect("an entry").path();
            let name = path.file_stem().expect("a name");
            name.to_string_lossy().into_owned()
        });
        assert_eq!(there.collect::<BTreeSet<_>>(), known, "{place}");
    }
}

#[test]
fn every_kept_input_holds() {
    for (name, target) in TARGETS {
        let kept = fs::read_to_string(folder("corpus").join(name)).expect("kept inputs");
        let mut count = 0;
        for line in kept.lines() {
            let bytes = STANDARD.decode(line).expect("base64");
            let held = std::panic::catch_unwind(|| target(&bytes));
            assert!(held.is_ok(), "{name}: {line} does not hold");
            count += 1;
        }
        assert!(count > 0, "no inputs are kept for {name}");
    }
}
