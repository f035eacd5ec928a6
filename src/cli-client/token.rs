//! Loads the access token from a file or the environment. Tokens are never accepted on the command
//! line.

use std::{fs::File, io::Read as _, os::unix::fs::PermissionsExt as _, path::Path};

use refrain_base::redact;
use zeroize::Zeroizing;

use super::CommandError;

const VARIABLE: &str = "REFRAIN_TOKEN";

/// Maximum number of bytes read from a token file.
const FILE_BYTES: u64 = 4_096;

pub fn find(file: Option<&Path>) -> Result<Option<Zeroizing<String>>, CommandError> {
    find_in(file, VARIABLE)
}

/// Reads a secret from `file` or, if no file is given, from the environment variable.
pub fn find_in(
    file: Option<&Path>,
    variable: &str,
) -> Result<Option<Zeroizing<String>>, CommandError> {
    match file {
        Some(file) => read(file).map(Some),
        None => from_environment(variable),
    }
}

/// Reads a token from an environment variable. An empty variable is treated as unset.
fn from_environment(variable: &str) -> Result<Option<Zeroizing<String>>, CommandError> {
    let Some(value) = std::env::var_os(variable).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let token = value
        .into_string()
        .map_err(|_| CommandError::usage(format!("{variable} is not valid UTF-8")))?;
    Ok(Some(Zeroizing::new(token)))
}

fn read(path: &Path) -> Result<Zeroizing<String>, CommandError> {
    let invalid = |problem: String| {
        CommandError::usage(format!("token file {}: {problem}", redact::path(path)))
    };
    let unreadable = |error: std::io::Error| invalid(format!("cannot be read: {error}"));
    let file = File::open(path).map_err(unreadable)?;
    let metadata = file.metadata().map_err(unreadable)?;
    if metadata.is_file() && metadata.permissions().mode() & 0o004 != 0 {
        let hint = format!("restrict its permissions: chmod 600 {}", path.display());
        return Err(invalid("must not be world-readable".to_owned()).advise(hint));
    }
    let mut text = Zeroizing::new(String::new());
    let read = file.take(FILE_BYTES).read_to_string(&mut text);
    read.map_err(unreadable)?;
    let token = text.trim();
    if token.is_empty() {
        return Err(invalid("must not be empty".to_owned()));
    }
    Ok(Zeroizing::new(token.to_owned()))
}
