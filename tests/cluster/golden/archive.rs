//! Storage of golden data directories in the repository. Each file is gzipped, because sled
//! allocates 8 MiB segments.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use test_support::files_under;

/// Files outside the data directory that are stored uncompressed.
const COMPANION_FILES: [&str; 2] = ["token.key", "refrain.toml"];

/// Returns the directory that contains the fixtures of all versions.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/data")
}

/// Copies the data directory `from/node`, along with its key and config file, into `fixture`.
pub fn pack(from: &Path, fixture: &Path) {
    let node = from.join("node");
    for file in files_under(&node) {
        let to = fixture.join("node").join(file.strip_prefix(&node).unwrap());
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        let name = format!("{}.gz", to.display());
        let mut packed = GzEncoder::new(File::create(name).unwrap(), Compression::best());
        packed.write_all(&fs::read(&file).unwrap()).unwrap();
        packed.finish().unwrap();
    }
    for name in COMPANION_FILES {
        fs::copy(from.join(name), fixture.join(name)).unwrap();
    }
}

/// Extracts a fixture written by [`pack`] into `to`.
pub fn unpack(fixture: &Path, to: &Path) {
    let node = fixture.join("node");
    for file in files_under(&node) {
        let relative = file.strip_prefix(fixture).unwrap().with_extension("");
        write(&to.join(relative), &decompress(&file));
    }
    for name in COMPANION_FILES {
        write(&to.join(name), &fs::read(fixture.join(name)).unwrap());
    }
}

/// Returns the immutable journal files (leaves, hashes and evidence) that differ between `fixture`
/// and `copy`.
pub fn modified_journal_files(fixture: &Path, copy: &Path) -> Vec<PathBuf> {
    let parts = ["node/journal/tile", "node/journal/evidence"];
    // Skip missing directories. A short journal has not created them yet.
    let parts = parts.iter().map(|part| fixture.join(part)).filter(|dir| dir.exists());
    let mut files: Vec<PathBuf> = parts.flat_map(|dir| files_under(&dir)).collect();
    files.retain(|file| {
        let relative = file.strip_prefix(fixture).unwrap().with_extension("");
        fs::read(copy.join(relative)).ok() != Some(decompress(file))
    });
    files
}

fn decompress(file: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut packed = GzDecoder::new(File::open(file).unwrap());
    packed.read_to_end(&mut bytes).unwrap();
    bytes
}

/// Writes a file with mode 0600. Nodes require that mode for secrets, and git does not preserve it.
fn write(path: &Path, bytes: &[u8]) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}
