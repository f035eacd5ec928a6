//! Reassembles log entries from records in key order, and detects gaps, overlaps and missing
//! pieces.

use std::io;

use super::record::{self, Header, Record};
use super::{LogEntry, damaged};

#[derive(Debug, Default)]
pub(super) struct Assembler {
    /// The expected index of the next entry, or `None` to accept any index.
    next: Option<u64>,
    /// The entry that is being reassembled from multiple records: the header of its latest record
    /// and the payload so far.
    partial: Option<(Header, Vec<u8>)>,
}

impl Assembler {
    pub fn new(next: Option<u64>) -> Self {
        Self { next, partial: None }
    }

    /// Processes the next record and appends any completed entries to `out`.
    pub fn accept(&mut self, record: &Record, out: &mut Vec<LogEntry>) -> io::Result<()> {
        let (header, mut entries) = decode(record)?;
        let is_next_piece = self.partial.as_ref().is_some_and(|(previous, _)| {
            let next = Header { piece: previous.piece + 1, ..*previous };
            header == next
        });
        if !is_next_piece {
            self.check_start(&header)?;
        }
        if header.is_piece()
            && let Some(piece) = entries.pop()
        {
            let (_, mut payload) = self.partial.take().unwrap_or((header, Vec::new()));
            payload.extend_from_slice(&piece.payload);
            if header.completes().is_none() {
                self.partial = Some((header, payload));
                return Ok(());
            }
            entries.push(LogEntry { payload: payload.into(), ..piece });
        }
        self.next = Some(header.last + 1);
        out.extend(entries);
        Ok(())
    }

    /// Returns whether the last entry is still missing some of its pieces.
    pub fn has_partial_entry(&self) -> bool {
        self.partial.is_some()
    }

    /// Checks that `header` is a valid start for the next entry.
    fn check_start(&self, header: &Header) -> io::Result<()> {
        let index = header.first;
        let reason = match (&self.partial, self.next) {
            (Some((last, _)), _) => format!(
                "entry {} is incomplete: found only {} of {} pieces",
                last.first,
                last.piece + 1,
                last.pieces
            ),
            (None, Some(next)) if next < index => {
                format!("entries {next} to {} are missing", index - 1)
            }
            (None, Some(next)) if next > index => format!("entry {index} is stored twice"),
            _ if header.piece != 0 => format!("entry {index} is missing its first piece"),
            _ => return Ok(()),
        };
        Err(damaged(reason))
    }
}

/// Verifies and decodes a single record. Errors include the record's entry index and piece number.
pub(super) fn decode(record: &Record) -> io::Result<(Header, Vec<LogEntry>)> {
    record::decode(record).map_err(|error| {
        let [index @ .., high, low] = record.key;
        let (index, piece) = (u64::from_be_bytes(index), u16::from_be_bytes([high, low]));
        damaged(format!("invalid record for entry {index}, piece {piece}: {error}"))
    })
}
