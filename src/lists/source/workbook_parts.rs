//! Limits the memory and the work that the parts of a workbook can cause.
//!
//! The workbook parser streams worksheets, but loads other parts whole, such as the shared strings.
//! A file can give its parts any name and declare any size. Each part is therefore measured first,
//! and is identified by its offset when the parser reads it.

use std::{
    cell::RefCell,
    collections::HashMap,
    io::{self, BufReader, Read, Seek, SeekFrom},
};

use refrain_base::limits::MAX_WORKBOOK_MEMORY_BYTES;

use super::{
    archive::{Zip, unreadable},
    budget::Budget,
    scratch::Stored,
};
use crate::TableError;

/// Maximum size of one text or one row, in bytes. Excel limits a cell to 32,767 characters.
pub const TEXT_BYTES_MAX: usize = 1 << 20;

/// Maximum number of merged ranges in a workbook, which the parser loads whole.
const MERGES_MAX: usize = 500_000;

pub struct Parts {
    /// Whether the workbook has merged cells, for which each sheet is read a second time.
    pub has_merges: bool,
    by_offset: HashMap<u64, Part>,
    budget: Budget,
    /// Number of bytes that the parser has loaded, or `None` once it streams worksheets.
    loaded: Option<u64>,
    /// The cause of a failed read, which the parser's own errors cannot carry.
    pub rejection: Option<TableError>,
}

#[derive(Default)]
struct Part {
    size: u64,
    has_oversized_text: bool,
    reads: u8,
}

impl Parts {
    /// Unpacks and discards every part, and charges it to `budget`.
    pub fn measure(mut zip: Zip, budget: &Budget) -> Result<Self, TableError> {
        let (mut by_offset, mut buffer) = (HashMap::new(), vec![0; 64 << 10]);
        let mut merges = 0;
        for index in 0..zip.len() {
            let member = zip.by_index(index).map_err(unreadable)?;
            budget.check(member.size())?;
            let offset = member.data_start().ok_or_else(|| unreadable("a part has no data"))?;
            let mut member = budget.part().meter(member);
            let (mut part, mut meter) = (Part::default(), TextMeter::default());
            while let count @ 1.. = member.read(&mut buffer)? {
                part.size += count as u64;
                merges += memchr::memmem::find_iter(&buffer[..count], "mergeCell").count();
                part.has_oversized_text |= meter.add(&buffer[..count]) > TEXT_BYTES_MAX;
            }
            if part.size > 0 && by_offset.insert(offset, part).is_some() {
                return Err(unreadable("its parts overlap"));
            }
        }
        if merges > MERGES_MAX {
            return Err(TableError::invalid(
                "the workbook has more than 500,000 merged ranges; unmerge and fill the cells",
            ));
        }
        Ok(Self {
            has_merges: merges > 0,
            by_offset,
            budget: budget.clone(),
            loaded: Some(0),
            rejection: None,
        })
    }

    /// Records that the parser has opened the workbook. Fails if it ignored a rejected read.
    pub fn finish_loading(&mut self) -> Result<(), TableError> {
        self.loaded = None;
        self.rejection.take().map_or(Ok(()), Err)
    }

    /// Accounts for the part at `offset`, if there is one.
    fn admit(&mut self, offset: u64) -> Result<(), TableError> {
        let Some(part) = self.by_offset.get_mut(&offset) else {
            return Ok(());
        };
        if part.has_oversized_text {
            return Err(oversized_text());
        }
        if let Some(loaded) = &mut self.loaded {
            *loaded += part.size;
            if *loaded > MAX_WORKBOOK_MEMORY_BYTES {
                return Err(TableError::Invalid(format!(
                    "the workbook is too large: its strings and styles expand to more than {} MiB; \
                     save the sheet as CSV",
                    MAX_WORKBOOK_MEMORY_BYTES >> 20
                )));
            }
        } else if part.reads > u8::from(self.has_merges) {
            return Err(unreadable("several sheets refer to the same part"));
        } else {
            part.reads += 1;
        }
        self.budget.add_unconverted(part.size);
        Ok(())
    }
}

/// The parser's view of the file. It fails at the start of a part that exceeds a limit.
pub struct PartReader<'a> {
    reader: BufReader<Stored>,
    position: u64,
    parts: &'a RefCell<Parts>,
}

impl<'a> PartReader<'a> {
    pub fn new(stored: Stored, parts: &'a RefCell<Parts>) -> Self {
        Self { reader: BufReader::new(stored), position: 0, parts }
    }
}

impl Read for PartReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        let mut parts = self.parts.borrow_mut();
        if count > 0
            && let Err(rejection) = parts.admit(self.position)
        {
            let error = io::Error::other(rejection.to_string());
            parts.rejection = Some(rejection);
            return Err(error);
        }
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for PartReader<'_> {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        self.position = self.reader.seek(target)?;
        Ok(self.position)
    }
}

/// Measures the text that the XML parser would accumulate: one cell, one shared string, or a run
/// without any tag. The measurement is accurate to one chunk.
#[derive(Default)]
struct TextMeter {
    is_in_cell: bool,
    bytes: usize,
}

impl TextMeter {
    /// Adds the next chunk of XML, and returns the size of the current text.
    fn add(&mut self, chunk: &[u8]) -> usize {
        let opens_cell = |tag: &[u8]| {
            let end = tag.iter().position(|byte| *byte == b'>')?;
            let name = tag[..end].split(|byte| *byte == b' ').next()?;
            let local = name.rsplit(|byte| b"/:".contains(byte)).next()?;
            match local {
                b"c" | b"si" => Some(!name.starts_with(b"/") && !tag[..end].ends_with(b"/")),
                b"row" | b"sheetData" => Some(false),
                _ => None,
            }
        };
        match chunk.rsplit(|byte| *byte == b'<').find_map(opens_cell) {
            Some(is_in_cell) => *self = Self { is_in_cell, bytes: 0 },
            None if self.is_in_cell || !chunk.contains(&b'<') => self.bytes += chunk.len(),
            None => self.bytes = 0,
        }
        self.bytes
    }
}

pub fn oversized_text() -> TableError {
    TableError::invalid(
        "the workbook is too large: a cell or row expands to more than 1 MiB; save the sheet as CSV",
    )
}
