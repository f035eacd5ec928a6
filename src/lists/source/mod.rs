//! Unpacks and converts input to text, so that one parser handles every file format.

mod archive;
mod budget;
mod json;
mod json_fields;
mod scratch;
mod sniff;
mod workbook;
mod workbook_parts;

use std::{
    fs::File,
    io::{self, BufReader, Cursor, Read},
    sync::Arc,
};

use flate2::read::MultiGzDecoder;
use refrain_domain::escaped;

use self::{
    budget::Budget,
    scratch::{Stored, store},
    sniff::{FileType, file_type, read_prefix},
};
pub use self::{budget::Cancellation, json_fields::reject_column_table};
pub use super::layout::SourceFormat;
use super::{
    Mapping, Part, Question, TableError,
    columns::{has_word, name_words, simplified},
    identifiers::{detect_type, may_be_identifier},
    layout::Layout,
    mapping::words::Word,
    records::Records,
};

/// Maximum number of nested containers, such as a workbook in a ZIP archive in a .gz file.
const MAX_NESTING: usize = 3;

type Reader = Box<dyn Read + Send>;

/// The bytes of a list.
pub struct Input {
    content: Content,
    budget: Budget,
}

enum Content {
    Stored(Stored),
    /// Input that is derived from stored bytes, so it can be read again from the start.
    Derived(Box<dyn Fn() -> Reader + Send>),
    Stream(Reader),
}

impl Input {
    /// Reads a regular file. `on_progress` is called with the position in the file.
    pub fn file(file: File, on_progress: impl Fn(u64) + Send + Sync + 'static) -> io::Result<Self> {
        let mut stored = Stored::from_file(file)?;
        stored.observer = Some(Arc::new(on_progress));
        Ok(Self { content: Content::Stored(stored), budget: Budget::default() })
    }

    /// Reads input that is available only once, such as standard input.
    pub fn stream(reader: impl Read + Send + 'static) -> Self {
        Self { content: Content::Stream(Box::new(reader)), budget: Budget::default() }
    }

    /// Reads a buffer without using temporary files. It may expand to `limit` bytes.
    pub fn memory(bytes: impl AsRef<[u8]> + Send + Sync + 'static, limit: usize) -> Self {
        Self {
            content: Content::Stored(Stored::from_bytes(bytes)),
            budget: Budget::in_memory(limit),
        }
    }

    /// Copies a stream to a temporary file, so that it can be read twice.
    pub(crate) fn into_stored(mut self) -> io::Result<Self> {
        self.content = Content::Stored(self.content.into_stored(&self.budget)?);
        Ok(self)
    }

    /// Makes every step of reading the list fail soon after `cancellation` is set.
    #[must_use]
    pub fn with_cancellation(mut self, cancellation: &Cancellation) -> Self {
        self.budget.cancellation = cancellation.clone();
        if let Content::Stored(stored) = &mut self.content {
            stored.cancellation = cancellation.clone();
        }
        self
    }
}

impl Content {
    /// Returns a reader at the start of the content. A stream is empty after the first call.
    fn open(&mut self) -> Reader {
        match self {
            Self::Stored(stored) => Box::new(stored.clone()),
            Self::Derived(open) => open(),
            Self::Stream(reader) => std::mem::replace(reader, Box::new(io::empty())),
        }
    }

    fn file_type(&mut self) -> Result<FileType, TableError> {
        let mut reader = self.open();
        let prefix = read_prefix(&mut reader)?;
        let file_type = file_type(&prefix);
        if let Self::Stream(stream) = self {
            *stream = Box::new(Cursor::new(prefix).chain(reader));
        }
        file_type
    }

    fn gunzip(self, budget: &Budget) -> Self {
        let part = budget.part();
        let decode = move |reader: Reader| part.meter(MultiGzDecoder::new(reader));
        let open: Box<dyn Fn() -> Reader + Send> = match self {
            Self::Stored(stored) => Box::new(move || -> Reader { Box::new(stored.clone()) }),
            Self::Derived(open) => open,
            Self::Stream(reader) => return Self::Stream(Box::new(decode(reader))),
        };
        Self::Derived(Box::new(move || Box::new(FullReads(decode(open())))))
    }

    fn into_stored(self, budget: &Budget) -> io::Result<Stored> {
        match self {
            Self::Stored(stored) => Ok(stored),
            mut other => store(other.open(), budget),
        }
    }
}

/// A reader that fills each buffer. The parser rescans an incomplete record after every read, and
/// a gzip file may consist of members of one byte each.
struct FullReads<R>(R);

impl<R: Read> Read for FullReads<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len()
            && let count @ 1.. = self.0.read(&mut buffer[filled..])?
        {
            filled += count;
        }
        Ok(filled)
    }
}

/// The text of one list.
pub struct Source {
    content: Content,
    budget: Budget,
    pub format: SourceFormat,
    /// Whether the list was in an archive or was compressed.
    pub was_packed: bool,
    /// Messages for the user about the sheets and archive members that were read or skipped.
    pub notes: Vec<String>,
    /// Whether the file has other sheets or members, which are not read.
    pub has_skipped_parts: bool,
}

impl Source {
    /// Unpacks `input` and selects one list in it. JSON is left as it is.
    pub fn open(input: Input, mapping: &Mapping) -> Result<Self, TableError> {
        mapping.check_size()?;
        let source = Self::unpack(input.content, &input.budget, mapping, 0)?;
        let misplaced = match source.format {
            _ if mapping.member.is_some() && !source.was_packed => "an archive member",
            format if mapping.sheet.is_some() && format != SourceFormat::Workbook => "a sheet",
            format if mapping.json_path.is_some() && format != SourceFormat::Json => "a JSON path",
            _ => return Ok(source),
        };
        Err(TableError::Invalid(format!("{misplaced} was selected, but the file has none")))
    }

    /// Unpacks every member of a ZIP archive, with its name, or else the only list in `input`.
    pub fn open_all(mut input: Input) -> Result<Vec<(Option<String>, Self)>, TableError> {
        if matches!(input.content.file_type()?, FileType::Zip) {
            let stored = input.content.into_stored(&input.budget)?;
            let zip = archive::open(stored.clone())?;
            input.content = Content::Stored(stored);
            if !workbook::is_workbook(&zip) {
                let open = |name: String| {
                    let mapping = Mapping { member: Some(name.clone()), ..Mapping::default() };
                    let source = archive::select_member(zip.clone(), &input.budget, &mapping, 1)?;
                    Ok((Some(name), source))
                };
                return archive::data_members(&zip)?.into_iter().map(open).collect();
            }
        }
        Ok(vec![(None, Self::open(input, &Mapping::default())?)])
    }

    fn new(content: Content, budget: &Budget, format: SourceFormat) -> Self {
        Self {
            content,
            budget: budget.clone(),
            format,
            was_packed: false,
            notes: Vec::new(),
            has_skipped_parts: false,
        }
    }

    fn unpack(
        mut content: Content,
        budget: &Budget,
        mapping: &Mapping,
        depth: usize,
    ) -> Result<Self, TableError> {
        let source = match content.file_type()? {
            FileType::Delimited => return Ok(Self::new(content, budget, SourceFormat::Delimited)),
            FileType::Json => return Ok(Self::new(content, budget, SourceFormat::Json)),
            _ if depth == MAX_NESTING => {
                return Err(TableError::invalid(
                    "the file consists of nested archives; unpack it first",
                ));
            }
            FileType::Gzip => Self::unpack(content.gunzip(budget), budget, mapping, depth + 1)?,
            FileType::Zip => {
                let stored = content.into_stored(budget)?;
                let zip = archive::open(stored.clone())?;
                if workbook::is_workbook(&zip) {
                    return workbook::select_sheet(zip, stored, budget, mapping);
                }
                archive::select_member(zip, budget, mapping, depth + 1)?
            }
        };
        Ok(Self { was_packed: true, ..source })
    }

    /// Converts JSON to delimited text whose first line contains the field names.
    pub fn convert_json(&mut self, mapping: &Mapping) -> Result<(), TableError> {
        if self.format == SourceFormat::Json {
            let reader = BufReader::new(self.content.open());
            let (header, rows) = json::convert(reader, &self.budget, mapping.json_path.as_deref())?;
            let open = move || -> Reader { Box::new(header.clone().chain(rows.clone())) };
            self.content = Content::Derived(Box::new(open));
        }
        Ok(())
    }

    /// Returns a reader at the start of the text. A stream can be read only once.
    pub fn reader(&mut self) -> Reader {
        self.content.open()
    }

    pub fn cancellation(&self) -> Cancellation {
        self.budget.cancellation.clone()
    }

    pub fn is_stream(&self) -> bool {
        matches!(self.content, Content::Stream(_))
    }

    /// Returns whether the text may be a list of people. The source must not be a stream.
    fn has_people(&mut self, mapping: &Mapping) -> io::Result<bool> {
        let records = Records::new(self.reader())?;
        let lines = records.peek(b'\n', usize::MAX).concat();
        if self.format == SourceFormat::Json {
            let has_identifier = lines
                .iter()
                .any(|line| line.contains(['@', '+']) || simplified(line).contains("phone"));
            return Ok(has_identifier || !records.is_fully_buffered());
        }
        if let Ok(layout) = Layout::find(&records, mapping, self.format) {
            return Ok(layout.has_people(&records, mapping));
        }
        // Bare national numbers need a region or a header, but they must not go unnoticed.
        let has_number = |line: &&String| line.split([',', ';']).any(may_be_identifier);
        let mut has_people = lines.iter().filter(has_number).count() * 2 > lines.len();
        if !has_people && !records.is_fully_buffered() {
            // The first identifier may come after the buffered lines.
            records.scan(|fields| {
                let mut cells = fields.iter().flat_map(|field| field.split([';', '\t', '|']));
                has_people = has_people || cells.any(|cell| detect_type(cell.trim()).is_some());
            })?;
        }
        Ok(has_people)
    }
}

/// Returns whether a sheet, file or array is named as the list of those who did not opt out.
fn is_subscriber_list(name: &str) -> bool {
    let words = name_words(name);
    let is_subscribed = |word: &String| {
        matches!(Word::of(word), Word::Subscribed | Word::Active) || word == "subscribers"
    };
    words.iter().any(is_subscribed) && !is_opt_out_list(name)
}

/// Returns whether a title says that a list has opt-outs and nobody else.
pub fn has_only_opt_outs(title: &str) -> bool {
    is_opt_out_list(title)
        && !has_word(title, "active incl including non status subscribed without")
}

fn is_opt_out_list(name: &str) -> bool {
    let is_opt_out =
        |word: &str| matches!(Word::of(word), Word::OptOut | Word::Ended | Word::Bounce);
    is_opt_out(name) || name_words(name).iter().any(|word| is_opt_out(word))
}

/// Returns the only one of `names` that contains a list of people, and notes the others as skipped.
fn select_part(
    part: Part,
    names: &[String],
    hidden: &[String],
    mapping: &Mapping,
    mut open: impl FnMut(&str) -> Result<Option<Source>, TableError>,
) -> Result<Source, TableError> {
    let (mut lists, mut skipped, mut selected) = (Vec::new(), Vec::new(), None);
    for name in names {
        let mut source = open(name)?;
        let has_people = source.as_mut().map(|source| source.has_people(mapping));
        // If there is no alternative, the parser's own error is more specific.
        if has_people.transpose()?.is_some_and(|has_people| has_people || names.len() == 1) {
            lists.push(name.clone());
            selected = source;
        } else {
            skipped.push(name.clone());
        }
    }
    let noun = part.noun();
    let mut others = skipped.iter().chain(hidden);
    match (selected, &lists[..]) {
        // If nobody has opted out yet, the list of subscribers is the only one with identifiers.
        (Some(_), [name])
            if is_subscriber_list(name) && others.any(|other| is_opt_out_list(other)) =>
        {
            let names = [names, hidden].concat();
            Err(Question::Part { part, names }.into())
        }
        (Some(mut source), [name]) => {
            source.has_skipped_parts |= !skipped.is_empty() || !hidden.is_empty();
            if part == Part::Member || !skipped.is_empty() {
                source.notes.push(format!("reading the {noun} `{}`", escaped(name)));
            }
            source.notes.extend(skipped.iter().map(|name| {
                format!("skipped the {noun} `{}`, which has no identifiers", escaped(name))
            }));
            let note = |name: &String| format!("skipped the hidden {noun} `{}`", escaped(name));
            source.notes.extend(hidden.iter().map(note));
            Ok(source)
        }
        (None, _) => Err(TableError::Invalid(format!(
            "no {noun} has a column of identifiers; found {}",
            super::quoted_list(names)
        ))),
        _ => Err(Question::Part { part, names: lists }.into()),
    }
}

/// Returns the entry of `names` that the user selected with `requested`.
fn find_part<'a>(part: Part, names: &'a [String], requested: &str) -> Result<&'a str, TableError> {
    let exact = names.iter().find(|name| *name == requested);
    let found = exact.or_else(|| names.iter().find(|name| name.eq_ignore_ascii_case(requested)));
    found.map(String::as_str).ok_or_else(|| {
        TableError::Invalid(format!(
            "there is no {} named `{}`; found {}",
            part.noun(),
            escaped(requested),
            super::quoted_list(names)
        ))
    })
}
