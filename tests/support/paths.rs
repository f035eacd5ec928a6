//! Paths of the repository, the binary under test and the files in a directory.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// Returns the root directory of the repository.
pub fn root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap()
}

/// Returns the `refrain` binary that Cargo built for the running test or benchmark.
///
/// Cargo does not set `CARGO_BIN_EXE_refrain` when it compiles a library, and only recent versions
/// set it at run time. Without it, the path follows from the running executable, which is in the
/// `deps` directory next to the binary.
pub fn binary() -> &'static Path {
    static BINARY: LazyLock<PathBuf> = LazyLock::new(|| {
        if let Some(path) = std::env::var_os("CARGO_BIN_EXE_refrain") {
            return path.into();
        }
        let executable = std::env::current_exe().unwrap();
        executable.ancestors().nth(2).unwrap().join("refrain")
    });
    &BINARY
}

/// Returns the paths of all files in `dir` and its subdirectories.
pub fn files_under(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files_under(&path));
        } else {
            found.push(path);
        }
    }
    found
}
