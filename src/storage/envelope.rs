//! Framing for stored data: a magic string, a format version and a checksum.

use std::io;
use std::path::Path;

use super::files::Files;
use super::open_error::{Cause, OpenError};

/// The framing of one kind of stored data. The layout is the `kind` magic string, the format
/// version (2 bytes), the body, and a CRC32C of all preceding bytes (4 bytes). Integers are
/// big-endian.
///
/// Journal files use a 4-byte format version. To fit this layout, their `kind` includes the
/// version's two high bytes, which are zero.
#[derive(Debug, Clone, Copy)]
pub struct Envelope {
    pub kind: &'static [u8],
    pub format: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnvelopeError {
    #[error("the data is truncated")]
    TooShort,
    #[error("the magic bytes do not match the expected file type")]
    WrongKind,
    #[error("the checksum does not match the contents")]
    Checksum,
    #[error("format version {0} is not supported by this version of refrain")]
    Format(u16),
}

impl Envelope {
    pub fn wrap(&self, body: &[u8]) -> Vec<u8> {
        let format = self.format.to_be_bytes();
        // Allocate the full size up front. The body may contain secrets, and reallocating would
        // leave a copy in freed memory.
        let mut bytes = Vec::with_capacity(self.kind.len() + format.len() + body.len() + 4);
        for part in [self.kind, &format, body] {
            bytes.extend_from_slice(part);
        }
        let crc = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_be_bytes());
        bytes
    }

    pub fn unwrap<'a>(&self, bytes: &'a [u8]) -> Result<&'a [u8], EnvelopeError> {
        let (content, crc) = bytes.split_last_chunk().ok_or(EnvelopeError::TooShort)?;
        if crc32c::crc32c(content).to_be_bytes() != *crc {
            return Err(EnvelopeError::Checksum);
        }
        let rest = content.strip_prefix(self.kind).ok_or(EnvelopeError::WrongKind)?;
        let (format, body) = rest.split_first_chunk().ok_or(EnvelopeError::TooShort)?;
        match u16::from_be_bytes(*format) {
            format if format == self.format => Ok(body),
            format => Err(EnvelopeError::Format(format)),
        }
    }

    /// Reads and verifies a file, and returns its body, or `None` if the file does not exist.
    pub fn load(&self, files: &dyn Files, name: &str) -> Result<Option<Vec<u8>>, OpenError> {
        let read = files.read(Path::new(name));
        let Some(mut bytes) = read.map_err(|error| OpenError::io(name, error))? else {
            return Ok(None);
        };
        match self.unwrap(&bytes).map(<[u8]>::len) {
            // The file can be large, so the body is not copied.
            Ok(length) => {
                bytes.drain(..self.kind.len() + size_of_val(&self.format));
                bytes.truncate(length);
                Ok(Some(bytes))
            }
            Err(EnvelopeError::Format(found)) if found > self.format => {
                Err(OpenError::new(name, Cause::NewerFormat(found)))
            }
            Err(error) => Err(OpenError::damaged(name, error.to_string())),
        }
    }

    /// Wraps `body` in the envelope and durably replaces the file with the result.
    pub fn save(&self, files: &dyn Files, name: &str, body: &[u8]) -> io::Result<()> {
        files.write_durably(Path::new(name), &self.wrap(body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEST: Envelope = Envelope { kind: b"TEST", format: 3 };

    #[test]
    fn body_round_trips() {
        for body in [&b""[..], b"x", &[7; 300]] {
            assert_eq!(TEST.unwrap(&TEST.wrap(body)), Ok(body));
        }
    }

    #[test]
    fn corrupted_or_truncated_bytes_are_detected() {
        let bytes = TEST.wrap(b"some body");
        for offset in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[offset] ^= 0x10;
            let read = TEST.unwrap(&damaged);
            assert_eq!(read, Err(EnvelopeError::Checksum), "byte {offset}");
            assert!(TEST.unwrap(&bytes[..offset]).is_err());
        }
    }

    #[test]
    fn kind_and_format_mismatches_have_distinct_errors() {
        let bytes = TEST.wrap(b"body");
        let vote = Envelope { kind: b"VOTE", ..TEST };
        assert_eq!(vote.unwrap(&bytes), Err(EnvelopeError::WrongKind));
        let earlier = Envelope { format: 2, ..TEST };
        assert_eq!(earlier.unwrap(&bytes), Err(EnvelopeError::Format(3)));
    }
}
