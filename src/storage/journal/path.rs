//! Paths of the journal's files. They follow C2SP tlog-tiles (see
//! [`proof::path`](refrain_proof::path)) under `journal/`.

use std::path::PathBuf;

use refrain_proof::path::index;

/// The file that records which bundles have been stored. See the `completion` module.
pub(super) const COMPLETION_FILE: &str = "journal/complete";

/// The file that caches a checksum of each bundle. See the `checksums` module.
pub(super) const CHECKSUM_FILE: &str = "journal/checksums";

/// Returns the path of a full hash tile.
pub fn tile(level: u8, number: u64) -> PathBuf {
    format!("journal/tile/{level}/{}", index(number)).into()
}

/// Returns the path of a full entry bundle.
pub fn entries(number: u64) -> PathBuf {
    format!("journal/tile/entries/{}", index(number)).into()
}

/// Returns the path of an entry bundle's encrypted evidence. This file is not part of tlog-tiles.
/// Evidence is stored outside the Merkle log so that it can be erased without invalidating any
/// hash.
pub fn evidence(number: u64) -> PathBuf {
    format!("journal/evidence/{}", index(number)).into()
}

/// Returns the paths of a full bundle's entries, hash tile and evidence, in that order.
pub(super) fn of_bundle(number: u64) -> [PathBuf; 3] {
    [entries(number), tile(0, number), evidence(number)]
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    #[test]
    fn paths_follow_tlog_tiles_layout() {
        assert_eq!(super::tile(1, 1_234_067), Path::new("journal/tile/1/x001/x234/067"));
        assert_eq!(super::entries(1_234_067), Path::new("journal/tile/entries/x001/x234/067"));
        assert_eq!(super::evidence(5), Path::new("journal/evidence/005"));
    }
}
