//! How data folders are stored in the repository: each file is compressed, because sled's consist of segments of 8 MiB.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

/// Files beside the data folder, stored uncompressed.
const BESIDE: [&str; 2] = ["token.key", "refrain.toml"];

/// The folders of all versions.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/data")
}

/// Stores `node`'s data folder, and the files that it needs, in `kept`.
pub fn pack(from: &Path, kept: &Path) {
    let node = from.join("node");
    for file in files(&node) {
        let to = kept.join("node").join(file.strip_prefix(&node).unwrap());
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        let name = format!("{}.gz", to.display());
        let mut packed = GzEncoder::new(File::create(name).unwrap(), Compression::best());
        packed.write_all(&fs::read(&file).unwrap()).unwrap();
        packed.finish().unwrap();
    }
    for name in BESIDE {
        fs::copy(from.join(name), kept.join(name)).unwrap();
    }
}

/// Unpacks in `to` what [`pack`] stored.
pub fn unpack(kept: &Path, to: &Path) {
    let node = kept.join("node");
    for file in files(&node) {
        let below = file.strip_prefix(kept).unwrap().with_extension("");
        write(&to.join(below), &unpacked(&file));
    }
    for name in BESIDE {
        write(&to.join(name), &fs::read(kept.join(name)).unwrap());
    }
}

/// Files of the journal (leaves, hashes, evidence) that changed, although they never may.
pub fn rewritten(kept: &Path, copy: &Path) -> Vec<PathBuf> {
    let parts = ["node/journal/tile", "node/journal/evidence"];
    // A young journal has neither yet.
    let parts = parts
        .iter()
        .map(|it| kept.join(it))
        .filter(|it| it.exists());
    let mut files: Vec<PathBuf> = parts.flat_map(|it| files(&it)).collect();
    files.retain(|file| {
        let below = file.strip_prefix(kept).unwrap().with_extension("");
        fs::read(copy.join(below)).ok() != Some(unpacked(file))
    });
    files
}

fn unpacked(file: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut packed = GzDecoder::new(File::open(file).unwrap());
    packed.read_to_end(&mut bytes).unwrap();
    bytes
}

/// Readable only by the owner, as a node requires for its secrets; git does not store that.
fn write(path: &Path, bytes: &[u8]) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.push(path);
        }
    }
    found
}
