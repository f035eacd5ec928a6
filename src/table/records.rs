//! Splits a text into records, whatever separates fields and ends lines, and in whatever encoding it is.

use std::io::{self, Cursor, Read};

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, WINDOWS_1252};
use sha2::{Digest as _, Sha256};

use super::wide::Wide;

/// Bytes of a record with its line's end, at most.
pub const RECORD_BYTES_MAX: usize = 64 << 10;

/// How much is read at once.
const CHUNK: usize = 64 << 10;

/// What some programs write before the first character of a UTF-8 file.
pub const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

pub struct Records<'a> {
    from: Box<dyn Read + Send + 'a>,
    /// If it is UTF-16.
    wide: Option<Wide>,
    /// The byte order mark.
    pub mark: Vec<u8>,
    /// What was read, and how much of it is taken.
    ahead: Vec<u8>,
    taken: usize,
    ended: bool,
    /// The number of lines that were taken.
    lines: u64,
    sha256: Sha256,
    /// For what is not UTF-8.
    encoding: &'static Encoding,
    pub separator: u8,
}

/// One record.
#[derive(Debug)]
pub struct Record {
    /// The number of its first line, the first of the file being 1.
    pub line: u64,
    pub fields: Vec<String>,
    /// The bytes of the file that it came from, with its line's end; none of one that is too long.
    pub raw: Vec<u8>,
    /// Whether letters of it are a guess, since it isn't UTF-8.
    pub is_guessed: bool,
    /// Whether a quotation mark was never closed: the line stands for itself then, and the mark for nothing.
    pub is_open: bool,
    /// Whether it is longer than any record may be, and has no fields.
    pub is_too_long: bool,
}

impl<'a> Records<'a> {
    pub fn new(mut from: impl Read + Send + 'a) -> io::Result<Self> {
        let mut first = Vec::new();
        from.by_ref().take(4).read_to_end(&mut first)?;
        let mut records = Self {
            wide: Wide::of(&first),
            from: Box::new(Cursor::new(first).chain(from)),
            mark: Vec::new(),
            ahead: Vec::new(),
            taken: 0,
            ended: false,
            lines: 0,
            sha256: Sha256::new(),
            encoding: WINDOWS_1252,
            separator: b',',
        };
        while records.ahead.len() < RECORD_BYTES_MAX && !records.ended {
            records.read_on()?;
        }
        if records.ahead.starts_with(BYTE_ORDER_MARK) {
            records.mark = records.take(BYTE_ORDER_MARK.len());
        }
        let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
        detector.feed(records.ahead(), records.ended);
        records.encoding = detector.guess(None, Utf8Detection::Deny);
        Ok(records)
    }

    /// The SHA-256 of every byte up to the end of what was taken last.
    pub fn sha256(&self) -> [u8; 32] {
        self.sha256.clone().finalize().into()
    }

    /// The encoding, if it is UTF-16.
    pub fn utf_16(&self) -> Option<&'static Encoding> {
        self.wide.as_ref().map(|it| it.encoding)
    }

    fn ahead(&self) -> &[u8] {
        &self.ahead[self.taken..]
    }

    fn read_on(&mut self) -> io::Result<()> {
        self.ahead.drain(..self.taken);
        self.taken = 0;
        let before = self.ahead.len();
        self.ahead.resize(before + CHUNK, 0);
        let read = loop {
            match self.from.read(&mut self.ahead[before..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read,
            }
        };
        self.ahead
            .truncate(before + read.as_ref().copied().unwrap_or_default());
        self.ended = read? == 0;
        if let Some(wide) = &mut self.wide {
            let bytes = self.ahead.split_off(before);
            wide.decode(&bytes, &mut self.ahead);
        }
        Ok(())
    }

    /// Takes so much of the text, and returns the bytes that it came from.
    fn take(&mut self, count: usize) -> Vec<u8> {
        let is_rest = self.ended && self.taken + count == self.ahead.len();
        let taken = &self.ahead[self.taken..self.taken + count];
        for (at, byte) in taken.iter().enumerate() {
            let ends = match byte {
                b'\n' => true,
                b'\r' => taken.get(at + 1) != Some(&b'\n'),
                _ => false,
            };
            self.lines += u64::from(ends);
        }
        self.sha256.update(taken);
        self.taken += count;
        match &mut self.wide {
            Some(wide) => wide.take(taken, is_rest),
            None => taken.to_vec(),
        }
    }

    /// The first records, as they are with a separator; none is taken.
    pub fn peek(&self, separator: u8, count: usize) -> Vec<Vec<String>> {
        let mut rest = self.ahead();
        let mut records = Vec::new();
        while records.len() < count
            && let First::Record { fields, length, .. } = first(rest, separator, self.ended)
        {
            records.push(self.texts(fields));
            rest = &rest[length..];
        }
        records
    }

    /// Takes the first records, as [`Self::peek`] shows them.
    pub fn pass(&mut self, count: usize) -> Vec<Record> {
        let next = |_| match first(self.ahead(), self.separator, self.ended) {
            First::Record {
                fields,
                length,
                is_open,
            } => Some(self.record(fields, length, is_open)),
            First::Later | First::TooLong => None,
        };
        (0..count).map_while(next).collect()
    }

    fn record(&mut self, fields: Vec<Vec<u8>>, length: usize, is_open: bool) -> Record {
        Record {
            line: self.lines + 1,
            is_guessed: fields.iter().any(|it| std::str::from_utf8(it).is_err()),
            fields: self.texts(fields),
            raw: self.take(length),
            is_open,
            is_too_long: false,
        }
    }

    /// Has the next line be the first.
    pub fn count_anew(&mut self) {
        self.lines = 0;
    }

    fn texts(&self, fields: Vec<Vec<u8>>) -> Vec<String> {
        let text = |field: Vec<u8>| match String::from_utf8(field) {
            Ok(text) => text.trim().to_owned(),
            Err(other) => {
                let (text, _) = self.encoding.decode_without_bom_handling(other.as_bytes());
                text.trim().to_owned()
            }
        };
        fields.into_iter().map(text).collect()
    }

    /// The next record that isn't empty; `None` at the end.
    pub fn next(&mut self) -> io::Result<Option<Record>> {
        loop {
            match first(self.ahead(), self.separator, self.ended) {
                First::Record {
                    fields,
                    length,
                    is_open,
                } => {
                    let record = self.record(fields, length, is_open);
                    if record.fields.iter().any(|it| !it.is_empty()) {
                        return Ok(Some(record));
                    }
                }
                First::Later if self.ended => return Ok(None),
                First::Later => self.read_on()?,
                First::TooLong => {
                    let line = self.lines + 1;
                    self.pass_over()?;
                    return Ok(Some(Record {
                        line,
                        fields: Vec::new(),
                        raw: Vec::new(),
                        is_guessed: false,
                        is_open: false,
                        is_too_long: true,
                    }));
                }
            }
        }
    }

    /// Takes a line that is too long.
    fn pass_over(&mut self) -> io::Result<()> {
        loop {
            let ahead = self.ahead();
            let end = ahead.iter().position(|it| matches!(it, b'\r' | b'\n'));
            let end = end.map(|at| Some(at + line_end(&ahead[at..], self.ended)?));
            match end {
                Some(Some(length)) => {
                    self.take(length);
                    return Ok(());
                }
                // The other half of the line's end may follow.
                Some(None) => {}
                None => {
                    self.take(ahead.len());
                }
            }
            if self.ended {
                return Ok(());
            }
            self.read_on()?;
        }
    }
}

enum First {
    /// The fields of a record, its length with its line's end, and whether a quotation mark was never closed.
    Record {
        fields: Vec<Vec<u8>>,
        length: usize,
        is_open: bool,
    },
    /// It ends in what is read next, if anything is.
    Later,
    TooLong,
}

/// The record at the beginning of `bytes`; `is_all` if no more is to come of them. If a quotation mark is never closed, or closed in the middle
/// of a field, the first line stands alone, so that it costs no other.
fn first(bytes: &[u8], separator: u8, is_all: bool) -> First {
    let is_enough = is_all || bytes.len() > RECORD_BYTES_MAX;
    match find(bytes, separator, is_enough) {
        Found::Record(fields, length) => {
            return First::Record {
                fields,
                length,
                is_open: false,
            };
        }
        Found::Later if !is_enough || bytes.is_empty() => return First::Later,
        Found::Later | Found::Open => {}
    }
    let Some((text, length)) = find_line(bytes, is_all) else {
        return First::TooLong;
    };
    let fields = bytes[..text].split(|it| *it == separator);
    let unquoted = fields.map(|it| it.iter().copied().filter(|it| *it != b'"'));
    First::Record {
        fields: unquoted.map(Iterator::collect).collect(),
        length,
        is_open: true,
    }
}

enum Found {
    Record(Vec<Vec<u8>>, usize),
    Later,
    /// A quotation mark opens a field, and none closes it before a separator or a line's end.
    Open,
}

fn find(bytes: &[u8], separator: u8, is_enough: bool) -> Found {
    let mut fields = vec![Vec::new()];
    let (mut at, mut begins) = (0, true);
    while let (Some(&byte), Some(field)) = (bytes.get(at), fields.last_mut()) {
        match byte {
            _ if at > RECORD_BYTES_MAX => return Found::Open,
            b'"' if begins => {
                field.clear();
                match quoted(&bytes[at + 1..], separator, is_enough, field) {
                    Quoted::Until(length) => at += length,
                    Quoted::Later => return Found::Later,
                    Quoted::Badly => return Found::Open,
                }
                begins = false;
            }
            b'\r' | b'\n' => {
                let length = line_end(&bytes[at..], is_enough);
                return length.map_or(Found::Later, |it| Found::Record(fields, at + it));
            }
            _ if byte == separator => {
                fields.push(Vec::new());
                begins = true;
            }
            _ => {
                field.push(byte);
                begins &= byte == b' ';
            }
        }
        at += 1;
    }
    match at {
        0 => Found::Later,
        1..=RECORD_BYTES_MAX if is_enough => Found::Record(fields, at),
        _ if is_enough => Found::Open,
        _ => Found::Later,
    }
}

enum Quoted {
    /// How far the field's last quotation mark is from its first.
    Until(usize),
    Later,
    /// Something else than the end of a field follows it, or it is missing.
    Badly,
}

/// Reads a quoted field from after its first quotation mark.
fn quoted(bytes: &[u8], separator: u8, is_enough: bool, field: &mut Vec<u8>) -> Quoted {
    let mut at = 0;
    let missing = if is_enough {
        Quoted::Badly
    } else {
        Quoted::Later
    };
    loop {
        let Some(length) = bytes[at..].iter().position(|it| *it == b'"') else {
            return missing;
        };
        field.extend_from_slice(&bytes[at..at + length]);
        at += length + 1;
        match bytes.get(at) {
            Some(b'"') => {
                field.push(b'"');
                at += 1;
            }
            None if !is_enough => return Quoted::Later,
            None | Some(b'\r' | b'\n') => return Quoted::Until(at),
            Some(next) if *next == separator => return Quoted::Until(at),
            Some(_) => return Quoted::Badly,
        }
    }
}

/// The length of a line's end; none if the rest of it may be still to come.
fn line_end(bytes: &[u8], is_all: bool) -> Option<usize> {
    match bytes {
        [b'\r', b'\n', ..] => Some(2),
        [b'\r'] if !is_all => None,
        _ => Some(1),
    }
}

/// The length of the first line, without and with its end; none if it doesn't end within what a record may have.
fn find_line(bytes: &[u8], is_all: bool) -> Option<(usize, usize)> {
    let most = &bytes[..bytes.len().min(RECORD_BYTES_MAX + 1)];
    match most.iter().position(|it| matches!(it, b'\r' | b'\n')) {
        Some(text) => Some((text, text + line_end(&bytes[text..], is_all)?)),
        None if is_all && bytes.len() <= RECORD_BYTES_MAX => Some((bytes.len(), bytes.len())),
        None => None,
    }
}
