//! A lenient CSV parser with a configurable separator. It accepts any line ending and detects the
//! character encoding.

use std::{
    borrow::Cow,
    io::{self, Cursor, Read},
};

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, WINDOWS_1252};
use sha2::{Digest as _, Sha256};

pub use super::record_parser::RECORD_BYTES_MAX;
use super::{
    footer::is_footer,
    record_parser::{Fields, ParsedRecord, line_ending_len, parse_record},
    utf16::Utf16Decoder,
};

/// Size of each read from the input, in bytes.
const READ_CHUNK_BYTES: usize = 64 << 10;

/// Maximum capacity of a reused string. Without it, every column could grow to the record limit.
const REUSED_FIELD_BYTES: usize = 256;

/// Maximum size of a report's footer, in bytes and in lines.
const FOOTER_MAX: (usize, usize) = (2048, 20);

/// The UTF-8 byte order mark.
pub const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

pub struct Records<'a> {
    reader: Box<dyn Read + Send + 'a>,
    /// The decoder, if the input is UTF-16.
    utf16_decoder: Option<Utf16Decoder>,
    /// The input's byte order mark, or empty if it has none.
    pub bom: Vec<u8>,
    /// Buffered input, of which the first `consumed` bytes have already been parsed.
    buffer: Vec<u8>,
    consumed: usize,
    at_eof: bool,
    /// Number of lines consumed so far.
    lines: u64,
    /// The hash of the consumed input, if it was requested.
    sha256: Option<Sha256>,
    /// The detected fallback encoding for fields that are not valid UTF-8.
    encoding: &'static Encoding,
    pub separator: u8,
    /// Number of columns, if the input is a table that may have a footer.
    pub width: Option<usize>,
    /// The columns with identifiers that have no recognizable form, such as account IDs.
    pub id_columns: Vec<usize>,
    /// Whether the most recently read record is part of the footer.
    pub is_in_footer: bool,
    /// The fields of the most recently parsed record.
    fields: Fields,
    /// The strings of a finished record, which the next record reuses.
    pub spare_fields: Vec<String>,
}

/// A parsed CSV record.
#[derive(Debug, Default)]
pub struct Record {
    /// The 1-based number of the record's first line.
    pub line: u64,
    pub fields: Vec<String>,
    /// The record's original bytes, including the line ending. Empty if the record is too long.
    pub raw: Vec<u8>,
    /// Whether a field was not valid UTF-8 and was decoded with a guessed encoding.
    pub has_guessed_encoding: bool,
    /// Whether the record has an unclosed quotation mark. If so, the record consists of just its
    /// first line, with the quotation marks removed.
    pub has_unclosed_quote: bool,
    /// Whether the record exceeds `RECORD_BYTES_MAX`. If so, `fields` is empty.
    pub is_too_long: bool,
}

impl<'a> Records<'a> {
    pub fn new(reader: impl Read + Send + 'a) -> io::Result<Self> {
        Self::open(reader, None)
    }

    /// Like [`Self::new`], but also hashes the input.
    pub fn hashing(reader: impl Read + Send + 'a) -> io::Result<Self> {
        Self::open(reader, Some(Sha256::new()))
    }

    fn open(mut reader: impl Read + Send + 'a, sha256: Option<Sha256>) -> io::Result<Self> {
        let mut prefix = Vec::new();
        reader.by_ref().take(4).read_to_end(&mut prefix)?;
        let mut records = Self {
            utf16_decoder: Utf16Decoder::for_bom(&prefix),
            reader: Box::new(Cursor::new(prefix).chain(reader)),
            bom: Vec::new(),
            buffer: Vec::new(),
            consumed: 0,
            at_eof: false,
            lines: 0,
            sha256,
            encoding: WINDOWS_1252,
            separator: b',',
            width: None,
            id_columns: Vec::new(),
            is_in_footer: false,
            fields: Fields::default(),
            spare_fields: Vec::new(),
        };
        while records.buffer.len() < RECORD_BYTES_MAX && !records.at_eof {
            records.fill_buffer()?;
        }
        if records.buffer.starts_with(BYTE_ORDER_MARK) {
            records.bom = records.consume(BYTE_ORDER_MARK.len());
        }
        let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
        detector.feed(records.unparsed(), records.at_eof);
        records.encoding = detector.guess(None, Utf8Detection::Deny);
        Ok(records)
    }

    /// Returns the hash state of the input consumed so far. Requires [`Self::hashing`].
    pub fn hasher(&self) -> Sha256 {
        self.sha256.clone().unwrap_or_default()
    }

    /// Returns the input encoding if it is UTF-16.
    pub fn utf_16(&self) -> Option<&'static Encoding> {
        self.utf16_decoder.as_ref().map(|decoder| decoder.encoding)
    }

    fn unparsed(&self) -> &[u8] {
        &self.buffer[self.consumed..]
    }

    fn fill_buffer(&mut self) -> io::Result<()> {
        self.buffer.drain(..self.consumed);
        self.consumed = 0;
        let before = self.buffer.len();
        self.buffer.resize(before + READ_CHUNK_BYTES, 0);
        let read = loop {
            match self.reader.read(&mut self.buffer[before..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read,
            }
        };
        self.buffer.truncate(before + read.as_ref().copied().unwrap_or_default());
        self.at_eof = read? == 0;
        if let Some(utf16_decoder) = &mut self.utf16_decoder {
            let bytes = self.buffer.split_off(before);
            utf16_decoder.decode(&bytes, &mut self.buffer);
        }
        Ok(())
    }

    /// Consumes `count` buffered bytes and returns them in their original encoding.
    fn consume(&mut self, count: usize) -> Vec<u8> {
        let is_last = self.at_eof && self.consumed + count == self.buffer.len();
        let consumed = &self.buffer[self.consumed..self.consumed + count];
        for at in memchr::memchr2_iter(b'\n', b'\r', consumed) {
            self.lines += u64::from(!consumed[at..].starts_with(b"\r\n"));
        }
        if let Some(sha256) = &mut self.sha256 {
            sha256.update(consumed);
        }
        self.consumed += count;
        match &mut self.utf16_decoder {
            Some(utf16_decoder) => utf16_decoder.take(consumed, is_last),
            None => consumed.to_vec(),
        }
    }

    /// Parses up to `count` buffered records with `separator`, without consuming them.
    pub fn peek(&self, separator: u8, count: usize) -> Vec<Vec<String>> {
        let (mut rest, mut fields) = (self.unparsed(), Fields::default());
        let mut records = Vec::new();
        while records.len() < count
            && let ParsedRecord::Record { length, .. } =
                parse_record(rest, separator, self.at_eof, &mut fields)
        {
            records.push(self.decode_fields(&fields, Vec::new()));
            rest = &rest[length..];
        }
        records
    }

    /// Returns whether the rest of the input is buffered.
    pub fn is_fully_buffered(&self) -> bool {
        self.at_eof
    }

    /// Returns a parser for a copy of the complete records that are buffered.
    pub fn buffered(&self) -> Records<'static> {
        let (mut end, mut fields) = (0, Fields::default());
        while let ParsedRecord::Record { length, .. } =
            parse_record(&self.unparsed()[end..], self.separator, self.at_eof, &mut fields)
        {
            end += length;
        }
        Records {
            reader: Box::new(io::empty()),
            utf16_decoder: None,
            bom: Vec::new(),
            buffer: self.unparsed()[..end].to_vec(),
            consumed: 0,
            at_eof: true,
            lines: self.lines,
            sha256: None,
            encoding: self.encoding,
            separator: self.separator,
            width: self.width,
            id_columns: self.id_columns.clone(),
            is_in_footer: false,
            fields,
            spare_fields: Vec::new(),
        }
    }

    /// Consumes and returns up to `count` buffered records. Like [`Self::peek`], it includes empty
    /// records.
    pub fn take_buffered(&mut self, count: usize) -> Vec<Record> {
        let next = |_| match self.parse() {
            ParsedRecord::Record { length, has_unclosed_quote } => {
                Some(self.record(length, has_unclosed_quote))
            }
            ParsedRecord::Incomplete | ParsedRecord::TooLong => None,
        };
        (0..count).map_while(next).collect()
    }

    fn parse(&mut self) -> ParsedRecord {
        let unparsed = &self.buffer[self.consumed..];
        parse_record(unparsed, self.separator, self.at_eof, &mut self.fields)
    }

    fn record(&mut self, length: usize, has_unclosed_quote: bool) -> Record {
        let spare_fields = std::mem::take(&mut self.spare_fields);
        Record {
            line: self.lines + 1,
            has_guessed_encoding: !self.fields.is_utf8(),
            fields: self.decode_fields(&self.fields, spare_fields),
            raw: self.consume(length),
            has_unclosed_quote,
            is_too_long: false,
        }
    }

    /// Calls `visit` with the untrimmed fields of each remaining record. This is much faster than
    /// [`Self::next`], because it does not copy, count or hash the records.
    pub fn scan(mut self, mut visit: impl FnMut(&[Cow<'_, str>])) -> io::Result<()> {
        loop {
            if self.is_at_footer()? {
                return Ok(());
            }
            match self.parse() {
                ParsedRecord::Record { length, .. } => {
                    let fields = self.fields.iter().map(|field| self.decode(field));
                    visit(&fields.collect::<Vec<_>>());
                    match self.utf16_decoder {
                        Some(_) => drop(self.consume(length)),
                        None => self.consumed += length,
                    }
                }
                ParsedRecord::Incomplete if self.at_eof => return Ok(()),
                ParsedRecord::Incomplete => self.fill_buffer()?,
                ParsedRecord::TooLong => self.skip_line()?,
            }
        }
    }

    /// Returns whether only a footer remains. Waits for more input only while that is possible.
    fn is_at_footer(&mut self) -> io::Result<bool> {
        while let Some(width) = self.width
            && self.unparsed().len() <= FOOTER_MAX.0
            && !self.unparsed().contains(&b'@')
            && is_footer(&self.peek(self.separator, 1), width, &self.id_columns)
            && let lines = self.peek(self.separator, FOOTER_MAX.1)
            && lines.len() < FOOTER_MAX.1
            && is_footer(&lines, width, &self.id_columns)
        {
            if self.at_eof {
                return Ok(true);
            }
            self.fill_buffer()?;
        }
        Ok(false)
    }

    /// Restarts line numbering, so that the next line is line 1.
    pub fn reset_line_count(&mut self) {
        self.lines = 0;
    }

    /// Decodes each field by itself. With one encoding for the whole file, a stray byte or a long
    /// ASCII start would garble a status such as `désabonné`, and no rule would match it.
    fn decode<'f>(&self, field: &'f [u8]) -> Cow<'f, str> {
        match str::from_utf8(field) {
            Ok(text) => text.into(),
            Err(_) => self.encoding.decode_without_bom_handling(field).0,
        }
    }

    fn decode_fields(&self, fields: &Fields, mut texts: Vec<String>) -> Vec<String> {
        texts.resize_with(fields.iter().len(), String::new);
        for (text, field) in texts.iter_mut().zip(fields.iter()) {
            if text.capacity() > REUSED_FIELD_BYTES {
                *text = String::new();
            }
            self.decode(field).trim().clone_into(text);
        }
        texts
    }

    /// Returns the next non-empty record, or `None` at the footer or the end of the input.
    pub fn next(&mut self) -> io::Result<Option<Record>> {
        Ok(self.next_with_footer()?.filter(|_| !self.is_in_footer))
    }

    /// Like [`Self::next`], but also returns the lines of the footer.
    pub fn next_with_footer(&mut self) -> io::Result<Option<Record>> {
        loop {
            self.is_in_footer = self.is_in_footer || self.is_at_footer()?;
            match self.parse() {
                ParsedRecord::Record { length, has_unclosed_quote } => {
                    let record = self.record(length, has_unclosed_quote);
                    if record.fields.iter().any(|field| !field.is_empty()) {
                        return Ok(Some(record));
                    }
                }
                ParsedRecord::Incomplete if self.at_eof => return Ok(None),
                ParsedRecord::Incomplete => self.fill_buffer()?,
                ParsedRecord::TooLong => {
                    let line = self.lines + 1;
                    self.skip_line()?;
                    return Ok(Some(Record {
                        line,
                        fields: Vec::new(),
                        raw: Vec::new(),
                        has_guessed_encoding: false,
                        has_unclosed_quote: false,
                        is_too_long: true,
                    }));
                }
            }
        }
    }

    /// Discards the input up to and including the next line ending.
    fn skip_line(&mut self) -> io::Result<()> {
        loop {
            let unparsed = self.unparsed();
            let end = unparsed.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
            let end = end.map(|at| Some(at + line_ending_len(&unparsed[at..], self.at_eof)?));
            match end {
                Some(Some(length)) => {
                    self.consume(length);
                    return Ok(());
                }
                // The buffer ends with `\r`, which may be the first half of `\r\n`.
                Some(None) => {}
                None => {
                    self.consume(unparsed.len());
                }
            }
            if self.at_eof {
                return Ok(());
            }
            self.fill_buffer()?;
        }
    }
}
