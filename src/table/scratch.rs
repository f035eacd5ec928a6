//! Room for a table while it is converted: a node uses memory, since no identifier may reach its disk.

use std::{
    fs::File,
    io::{self, Cursor, Read, Seek, SeekFrom, Write},
};

pub enum Scratch {
    /// Without a name, so that it ends with the process.
    File(File),
    /// With the most bytes that it takes.
    Memory(Cursor<Vec<u8>>, usize),
}

impl Scratch {
    pub fn new(memory: Option<usize>) -> io::Result<Self> {
        match memory {
            Some(most) => Ok(Self::Memory(Cursor::default(), most)),
            None => tempfile::tempfile().map(Self::File),
        }
    }
}

pub fn too_large() -> io::Error {
    let why =
        "it is too large when it is unpacked: save it as CSV, or give it to the program `refrain`";
    io::Error::new(io::ErrorKind::FileTooLarge, why)
}

impl Write for Scratch {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::File(file) => file.write(bytes),
            Self::Memory(held, most) if held.get_ref().len() + bytes.len() > *most => {
                Err(too_large())
            }
            Self::Memory(held, _) => held.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Scratch {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::File(file) => file.read(into),
            Self::Memory(held, _) => held.read(into),
        }
    }
}

impl Seek for Scratch {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        match self {
            Self::File(file) => file.seek(to),
            Self::Memory(held, _) => held.seek(to),
        }
    }
}
