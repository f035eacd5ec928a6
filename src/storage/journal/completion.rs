//! The completion file, a durable list of the bundles that this node has stored. If a listed bundle
//! is missing, the journal is damaged. If an unlisted bundle is missing, it just has not been
//! fetched from a peer yet.

use std::{io, path::Path};

use super::{error::JournalError, path::COMPLETION_FILE, ranges::RangeSet};
use crate::{envelope::Envelope, files::Files};

const ENVELOPE: Envelope = Envelope { kind: b"RFJC\0\0", format: 1 };

/// Encodes each range as its inclusive start and exclusive end (big-endian u64), wrapped in an
/// envelope.
pub(super) fn encode(complete: &RangeSet) -> Vec<u8> {
    let ranges = complete.iter().flat_map(|(start, end)| [start.to_be_bytes(), end.to_be_bytes()]);
    ENVELOPE.wrap(ranges.collect::<Vec<_>>().as_flattened())
}

pub(super) fn decode(bytes: &[u8]) -> Result<RangeSet, String> {
    let contents = ENVELOPE.unwrap(bytes).map_err(|error| error.to_string())?;
    let (numbers, rest) = contents.as_chunks::<8>();
    let (ranges, odd) = numbers.as_chunks::<2>();
    if !rest.is_empty() || !odd.is_empty() {
        return Err("the file is truncated".to_owned());
    }
    let mut complete = RangeSet::default();
    for &[start, end] in ranges {
        complete.insert_range(u64::from_be_bytes(start), u64::from_be_bytes(end));
    }
    Ok(complete)
}

/// Loads the set of stored bundles. Returns `None` if the journal has never been opened.
pub(super) fn load(files: &dyn Files) -> Result<Option<RangeSet>, JournalError> {
    let bytes = files.read(Path::new(COMPLETION_FILE))?;
    let ranges = bytes.map(|bytes| decode(&bytes)).transpose();
    ranges.map_err(|reason| JournalError::damaged(COMPLETION_FILE, reason))
}

/// Durably replaces the completion file. The bundles in `complete` must already be synced.
pub(super) fn save(files: &dyn Files, complete: &RangeSet) -> io::Result<()> {
    files.write_durably(Path::new(COMPLETION_FILE), &encode(complete))
}
