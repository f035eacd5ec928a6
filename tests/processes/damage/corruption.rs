//! Kinds of file corruption. Offsets are in thousandths of the file's length.

use std::fs;
use std::path::Path;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    Removed,
    /// Truncates the file at this offset, in thousandths of its length.
    Truncated(u64),
    /// Flips one bit at this offset, in thousandths of the file's length.
    Flipped(u64),
    /// Zeroes the file from this offset, in thousandths of its length.
    Zeroed(u64),
}

/// The kinds of corruption that are tested by default.
pub const QUICK: [Damage; 3] = [Damage::Removed, Damage::Truncated(500), Damage::Flipped(501)];
/// The kinds of corruption that are tested with `DAMAGE=all`.
pub const ALL: [Damage; 12] = [
    Damage::Removed,
    Damage::Truncated(0),
    Damage::Truncated(500),
    Damage::Truncated(999),
    Damage::Flipped(0),
    Damage::Flipped(3),
    Damage::Flipped(250),
    Damage::Flipped(501),
    Damage::Flipped(777),
    Damage::Flipped(1000),
    Damage::Zeroed(0),
    Damage::Zeroed(500),
];

impl Damage {
    /// Corrupts the file. Returns `false` if its contents did not change.
    pub fn apply(self, path: &Path) -> bool {
        let original = fs::read(path).unwrap();
        let length = original.len() as u64;
        let offset =
            |thousandths| usize::try_from(length.saturating_sub(1) * thousandths / 1_000).unwrap();
        let mut bytes = original.clone();
        match self {
            Self::Removed => {
                fs::remove_file(path).unwrap();
                return true;
            }
            Self::Truncated(at) => bytes.truncate(offset(at)),
            Self::Flipped(at) => bytes.get_mut(offset(at)).into_iter().for_each(|byte| *byte ^= 1),
            Self::Zeroed(at) => bytes[offset(at)..].fill(0),
        }
        // Overwrite the file in place to preserve its permissions.
        fs::write(path, &bytes).unwrap();
        bytes != original
    }
}
