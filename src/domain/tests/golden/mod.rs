//! Golden tests that compare the stored encodings byte for byte with the files in
//! `tests/golden/domain/`.
//!
//! After an intentional change, regenerate the files with `REFRAIN_WRITE_GOLDEN=1 cargo test -p
//! refrain-domain golden` and review the diff.

mod changes;
mod cluster;
mod levels;
mod persons;
mod preferences;
mod proof;
mod registry;
mod rules;

use std::fmt::Debug;
use std::fs;
use std::path::PathBuf;

use crate::*;

/// Asserts that `bytes` match a hex-encoded golden file, or rewrites the file if
/// `REFRAIN_WRITE_GOLDEN` is set.
pub(super) fn assert_golden(file: &str, bytes: &[u8]) {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/domain");
    let path = dir.join(format!("{file}.hex"));
    let lines = bytes.chunks(32).map(|line| hex::encode(line) + "\n");
    let text: String = lines.collect();
    if std::env::var_os("REFRAIN_WRITE_GOLDEN").is_some() {
        fs::create_dir_all(&dir).unwrap();
        fs::write(&path, text).unwrap();
        return;
    }
    let golden = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    assert_eq!(
        text, golden,
        "the encoding of {file} has changed, which could make existing data unreadable"
    );
}

/// Asserts that `bytes` match a golden file and decode back to `value`.
pub(super) fn assert_round_trip<T: PartialEq + Debug>(
    file: &str,
    value: &T,
    bytes: &[u8],
    decode: impl Fn(&[u8]) -> Result<T, DecodeError>,
) {
    assert_golden(file, bytes);
    assert_eq!(decode(bytes).as_ref(), Ok(value), "{file}");
}
