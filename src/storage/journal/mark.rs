//! The durable mark: which bundles were once complete here, so that one lost later is noticed instead of fetched again.

use std::{io, path::Path};

use super::{error::JournalError, path::MARK, ranges::Ranges};
use crate::{envelope::Envelope, files::Files};

const ENVELOPE: Envelope = Envelope {
    kind: b"RFJC\0\0",
    format: 1,
};

/// Each range as its first bundle and the first after it, 8 bytes each, big-endian, in an envelope.
pub(super) fn encode(complete: &Ranges) -> Vec<u8> {
    let ranges = complete.iter();
    let ranges = ranges.flat_map(|(first, after)| [first.to_be_bytes(), after.to_be_bytes()]);
    ENVELOPE.wrap(ranges.collect::<Vec<_>>().as_flattened())
}

pub(super) fn decode(bytes: &[u8]) -> Result<Ranges, String> {
    let contents = ENVELOPE.unwrap(bytes).map_err(|error| error.to_string())?;
    let (numbers, rest) = contents.as_chunks::<8>();
    let (ranges, odd) = numbers.as_chunks::<2>();
    if !rest.is_empty() || !odd.is_empty() {
        return Err("it is cut off".to_owned());
    }
    let mut complete = Ranges::default();
    for &[first, after] in ranges {
        complete.insert_range(u64::from_be_bytes(first), u64::from_be_bytes(after));
    }
    Ok(complete)
}

/// `None` if the journal was never opened before.
pub(super) fn load(files: &dyn Files) -> Result<Option<Ranges>, JournalError> {
    let bytes = files.read(Path::new(MARK))?;
    let mark = bytes.map(|bytes| decode(&bytes)).transpose();
    mark.map_err(|what| JournalError::damaged(MARK, what))
}

/// Replaces the mark, durably. The bundles that it names must have been synced before.
pub(super) fn save(files: &dyn Files, complete: &Ranges) -> io::Result<()> {
    files.write_durably(Path::new(MARK), &encode(complete))
}
