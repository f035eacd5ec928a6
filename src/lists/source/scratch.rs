//! Storage for input that is read more than once. Nodes keep it in memory, because they must never
//! write plaintext identifiers to disk.

use std::{
    fs::File,
    io::{self, BufWriter, Read, Seek, SeekFrom, Write},
    os::unix::fs::FileExt as _,
    sync::Arc,
};

use super::budget::{Budget, Cancellation};

/// Copies `reader` to the storage that `budget` selects.
pub fn store(mut reader: impl Read, budget: &Budget) -> io::Result<Stored> {
    let mut scratch = Scratch::new(budget)?;
    io::copy(&mut reader, &mut scratch)?;
    scratch.finish()
}

/// A size-limited writer whose output can be read back.
struct Scratch {
    budget: Budget,
    written: u64,
    /// An anonymous temporary file, which is deleted when it is closed.
    file: Option<BufWriter<File>>,
    bytes: Vec<u8>,
}

impl Scratch {
    fn new(budget: &Budget) -> io::Result<Self> {
        let file = budget.memory_limit.is_none().then(tempfile::tempfile);
        Ok(Self {
            budget: budget.clone(),
            written: 0,
            file: file.transpose()?.map(BufWriter::new),
            bytes: Vec::new(),
        })
    }

    fn finish(self) -> io::Result<Stored> {
        let mut stored = match self.file {
            Some(file) => Stored::from_file(file.into_inner()?)?,
            None => Stored::from_bytes(self.bytes),
        };
        stored.cancellation = self.budget.cancellation;
        Ok(stored)
    }
}

impl Write for Scratch {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.written += bytes.len() as u64;
        self.budget.check(self.written)?;
        match &mut self.file {
            Some(file) => file.write_all(bytes)?,
            None => self.bytes.extend_from_slice(bytes),
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A cursor over a file or a buffer. Clones have independent positions.
#[derive(Clone)]
pub struct Stored {
    content: Arc<Content>,
    pub size: u64,
    position: u64,
    pub cancellation: Cancellation,
    /// Called with the position after each read.
    pub observer: Option<Arc<dyn Fn(u64) + Send + Sync>>,
}

enum Content {
    File(File),
    Bytes(Box<dyn AsRef<[u8]> + Send + Sync>),
}

impl Stored {
    pub fn from_file(file: File) -> io::Result<Self> {
        Ok(Self::new(file.metadata()?.len(), Content::File(file)))
    }

    pub fn from_bytes(bytes: impl AsRef<[u8]> + Send + Sync + 'static) -> Self {
        Self::new(bytes.as_ref().len() as u64, Content::Bytes(Box::new(bytes)))
    }

    fn new(size: u64, content: Content) -> Self {
        Self {
            content: Arc::new(content),
            size,
            position: 0,
            cancellation: Cancellation::default(),
            observer: None,
        }
    }
}

impl Read for Stored {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.cancellation.check()?;
        let count = match &*self.content {
            Content::File(file) => file.read_at(buffer, self.position)?,
            Content::Bytes(bytes) => {
                let start = usize::try_from(self.position).unwrap_or(usize::MAX);
                let mut rest = (**bytes).as_ref().get(start..).unwrap_or_default();
                rest.read(buffer)?
            }
        };
        self.position += count as u64;
        if let Some(observer) = &self.observer {
            observer(self.position);
        }
        Ok(count)
    }
}

impl Seek for Stored {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let position = match target {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(offset) => self.size.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

/// A writer of the CSV to which workbooks and JSON are converted.
pub struct ScratchCsv(csv::Writer<Scratch>);

impl ScratchCsv {
    pub fn new(budget: &Budget) -> io::Result<Self> {
        let mut builder = csv::WriterBuilder::new();
        Ok(Self(builder.flexible(true).from_writer(Scratch::new(budget)?)))
    }

    pub fn write_row(&mut self, fields: &[String]) -> io::Result<()> {
        let blank = [String::new()];
        let fields = if fields.is_empty() { &blank } else { fields };
        let bytes = fields.iter().map(|field| field.len() as u64 + 1).sum();
        self.0.get_ref().budget.charge_converted(bytes)?;
        Ok(self.0.write_record(fields)?)
    }

    pub fn finish(self) -> io::Result<Stored> {
        let scratch = self.0.into_inner();
        scratch.map_err(csv::IntoInnerError::into_error)?.finish()
    }
}

/// Replaces line breaks with spaces, so that line numbers equal row numbers.
pub fn single_line(text: &str) -> String {
    text.replace(['\r', '\n'], " ")
}
