//! Finds a Python interpreter and the scripts in `tests/interop`.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::{binary, root, skip};

/// Returns the first Python interpreter that can run `imports`. Tries `TEST_PYTHON`, the virtual
/// environment of `.ci/run`, and then the system interpreter.
pub fn python(imports: &str) -> Option<PathBuf> {
    let named = std::env::var_os("TEST_PYTHON").map(PathBuf::from);
    let target = binary().ancestors().nth(2).map(|path| path.join("python/bin/python"));
    let candidates = [named, target, Some("python3".into()), Some("python".into())];
    let found = candidates.into_iter().flatten().find(|python| {
        let imports = Command::new(python).args(["-c", imports]).stdin(Stdio::null()).output();
        imports.is_ok_and(|output| output.status.success())
    });
    if found.is_none() {
        skip(
            "python",
            "no Python with the dependencies of tests/interop and examples/python was found; \
             `python3 -m venv target/python && target/python/bin/pip install -r \
             tests/interop/requirements.txt \
             -r examples/python/requirements.txt && target/python/bin/pip install \
             --ignore-requires-python -r tests/interop/requirements-tlog.txt` creates one",
        );
    }
    found
}

pub fn live(name: &str) -> PathBuf {
    root().join("tests/interop").join(name)
}
