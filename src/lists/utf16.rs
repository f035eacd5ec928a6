//! Decodes UTF-16 input to UTF-8 while retaining the original bytes.

use std::collections::VecDeque;

use encoding_rs::{Decoder, Encoding, UTF_8};

pub struct Utf16Decoder {
    pub encoding: &'static Encoding,
    decoder: Decoder,
    /// The original bytes of text that has been decoded but not yet consumed.
    raw: VecDeque<u8>,
}

impl Utf16Decoder {
    /// Returns a decoder if `prefix` starts with a UTF-16 byte order mark.
    pub fn for_bom(prefix: &[u8]) -> Option<Self> {
        let (encoding, _) = Encoding::for_bom(prefix).filter(|(encoding, _)| *encoding != UTF_8)?;
        Some(Self {
            encoding,
            decoder: encoding.new_decoder_without_bom_handling(),
            raw: VecDeque::new(),
        })
    }

    /// Decodes `bytes` and appends the UTF-8 to `text`. An empty slice signals the end of the
    /// input.
    pub fn decode(&mut self, bytes: &[u8], text: &mut Vec<u8>) {
        self.raw.extend(bytes);
        let before = text.len();
        let max_len = self.decoder.max_utf8_buffer_length(bytes.len());
        text.resize(before + max_len.unwrap_or_default(), 0);
        let is_last = bytes.is_empty();
        let (_, _, written, _) = self.decoder.decode_to_utf8(bytes, &mut text[before..], is_last);
        text.truncate(before + written);
    }

    /// Removes and returns the UTF-16 bytes from which `text` was decoded. `text` must be the next
    /// unconsumed part of the decoded output. If `is_last` is true, returns all remaining bytes.
    pub fn take(&mut self, text: &[u8], is_last: bool) -> Vec<u8> {
        let units = text.iter().map(|byte| match byte {
            0x80..0xc0 => 0,
            // A four-byte UTF-8 sequence is a surrogate pair in UTF-16.
            0xf0.. => 2,
            _ => 1,
        });
        let bytes = 2 * units.sum::<usize>();
        let bytes = if is_last { self.raw.len() } else { bytes };
        self.raw.drain(..bytes.min(self.raw.len())).collect()
    }
}
