//! Resource paths of C2SP tlog-tiles: `tile/<level>/<number>[.p/<width>]` and
//! `tile/entries/<number>[.p/<width>]`.

/// Number of hashes in a full tile, and of events in a full entry bundle.
pub const WIDTH: u64 = 256;

/// Highest tile level, which is sufficient for a tree of 2^64 leaves.
pub const LEVELS: u8 = 7;

/// The path prefix of entry bundles.
pub const ENTRIES: &str = "tile/entries/";

/// Replaces [`ENTRIES`] for bundles that may contain [markers](super::tiles::marker), which do not
/// conform to tlog-tiles.
pub const REDACTED: &str = "tile/redacted/";

/// Encodes a tile number as three-digit path segments. Every segment except the last has the prefix
/// `x`.
pub fn index(number: u64) -> String {
    let mut path = format!("{:03}", number % 1000);
    let mut rest = number / 1000;
    while rest > 0 {
        path = format!("x{:03}/{path}", rest % 1000);
        rest /= 1000;
    }
    path
}

/// A hash tile or an entry bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Resource {
    /// Level of a hash tile, or `None` for an entry bundle.
    pub level: Option<u8>,
    pub number: u64,
    /// Number of hashes or entries, from 1 to 256. A full resource has 256.
    pub width: u16,
}

impl Resource {
    pub fn is_full(&self) -> bool {
        u64::from(self.width) == WIDTH
    }

    /// Returns the path relative to the log's URL prefix.
    pub fn path(&self) -> String {
        let kind = self.level.map_or("entries".to_owned(), |level| level.to_string());
        let index = index(self.number);
        if self.is_full() {
            format!("tile/{kind}/{index}")
        } else {
            format!("tile/{kind}/{index}.p/{}", self.width)
        }
    }

    /// Parses a path relative to the log's URL prefix. Returns `None` unless the path is valid and
    /// canonical.
    pub fn parse(path: &str) -> Option<Self> {
        let (kind, index) = path.strip_prefix("tile/")?.split_once('/')?;
        let level = match kind {
            "entries" => None,
            digits => Some(digits.parse().ok().filter(|level| *level <= LEVELS)?),
        };
        let (index, width) = match index.split_once(".p/") {
            None => (index, 256),
            Some((index, width)) => {
                (index, width.parse().ok().filter(|width| (1..256).contains(width))?)
            }
        };
        let mut number = 0_u64;
        for part in index.split('/') {
            let digits = part.strip_prefix('x').unwrap_or(part);
            let part: u64 = digits.parse().ok()?;
            number = number.checked_mul(1000)?.checked_add(part)?;
        }
        let parsed = Self { level, number, width };
        (parsed.path() == path).then_some(parsed)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn index_encoding_matches_specification() {
        for (number, path) in [
            (0, "000"),
            (67, "067"),
            (999, "999"),
            (1000, "x001/000"),
            (1_234_067, "x001/x234/067"),
            (u64::MAX, "x018/x446/x744/x073/x709/x551/615"),
        ] {
            assert_eq!(index(number), path);
        }
    }

    #[test]
    fn non_canonical_path_is_rejected() {
        for invalid in [
            "",
            "tile",
            "tile/0",
            "tile/0/",
            "tile/8/000",
            "tile/00/000",
            "tile/+1/000",
            "tile/0/0",
            "tile/0/0000",
            "tile/0/x000/000",
            "tile/0/001/000",
            "tile/0/x001/x000",
            "tile/0/000.p/0",
            "tile/0/000.p/256",
            "tile/0/000.p/01",
            "tile/0/000.p/",
            "tile/0/000.p",
            "tile/0/000/",
            "tile/entries/../000",
            "tile/0/x999/x999/x999/x999/x999/x999/999",
        ] {
            assert_eq!(Resource::parse(invalid), None, "{invalid:?}");
        }
    }

    proptest! {
        #[test]
        fn resource_round_trips_through_path(
            level in proptest::option::of(0..=LEVELS),
            number: u64,
            width in 1..=256_u16
        ) {
            let resource = Resource { level, number, width };
            prop_assert_eq!(Resource::parse(&resource.path()), Some(resource));
        }

        #[test]
        fn parsed_path_formats_to_same_text(
            path in "tile/([0-9]|entries)/(x[0-9]{3}/){0,2}[0-9]{3}(\\.p/[0-9]{1,3})?"
        ) {
            if let Some(resource) = Resource::parse(&path) {
                prop_assert_eq!(resource.path(), path);
            }
        }
    }
}
