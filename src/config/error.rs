//! The configuration error type.

use std::{fmt::Display, path::Path};

use refrain_base::redact;

/// All problems found in a configuration, one per line in the form `location: problem; hint`.
///
/// The messages never contain secrets. The process exits with [`ConfigError::EXIT_STATUS`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct ConfigError(pub(super) Vec<String>);

impl ConfigError {
    /// The exit status for configuration errors: `EX_USAGE` from `sysexits.h`.
    pub const EXIT_STATUS: u8 = 64;

    pub(super) fn single(
        location: impl Display,
        problem: impl Display,
        hint: impl Display,
    ) -> Self {
        Self(vec![format!("{location}: {problem}; {hint}")])
    }

    pub(super) fn key_file(path: &Path, problem: impl Display, hint: impl Display) -> Self {
        Self::single(format!("key file {}", redact::path(path)), problem, hint)
    }

    /// Returns the error for an existing data directory that is missing its automatically generated
    /// key file.
    pub fn lost_key(path: &Path) -> Self {
        Self::key_file(
            path,
            "the file is missing, but the existing data directory requires this key",
            "restore the key file, or update the configured path if the file was moved (a new key \
             would not work with the existing data)",
        )
    }
}
