//! Direct access to the protobuf wire format, for messages that are processed once per row.
//!
//! Generated messages allocate for every string and nested list. Each user of this module has a
//! property test that compares it with the generated code.

use std::str::FromStr;

use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint,
    encoded_len_varint, skip_field,
};

/// The value of an encoded field.
#[derive(Debug, Clone, Copy)]
pub enum Value<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
    /// A fixed-width number or a group.
    Other,
}

impl<'a> Value<'a> {
    #[inline]
    pub fn number<T: TryFrom<u64>>(self) -> Option<T> {
        match self {
            Self::Varint(number) => number.try_into().ok(),
            _ => None,
        }
    }

    #[inline]
    pub fn bytes(self) -> Option<&'a [u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    #[inline]
    pub fn text(self) -> Option<&'a str> {
        std::str::from_utf8(self.bytes()?).ok()
    }

    #[inline]
    pub(crate) fn name<T: FromStr>(self) -> Option<T> {
        self.text()?.parse().ok()
    }

    #[inline]
    pub(crate) fn array<const N: usize>(self) -> Option<[u8; N]> {
        self.bytes()?.try_into().ok()
    }

    #[inline]
    pub(crate) fn variant<T: TryFrom<i32>>(self) -> Option<T> {
        self.number::<i32>()?.try_into().ok()
    }
}

/// Calls `visit` with the number and value of each field. Returns `None` if the message is
/// malformed or if `visit` returns `None`.
#[inline]
pub fn read_fields<'a>(
    mut message: &'a [u8],
    mut visit: impl FnMut(u32, Value<'a>) -> Option<()>,
) -> Option<()> {
    while !message.is_empty() {
        let (number, wire_type) = decode_key(&mut message).ok()?;
        let value = match wire_type {
            WireType::Varint => Value::Varint(decode_varint(&mut message).ok()?),
            WireType::LengthDelimited => {
                let length = usize::try_from(decode_varint(&mut message).ok()?).ok()?;
                Value::Bytes(message.split_off(..length)?)
            }
            other => {
                skip_field(other, number, &mut message, DecodeContext::default()).ok()?;
                Value::Other
            }
        };
        visit(number, value)?;
    }
    Some(())
}

/// The last value of each field whose number is below `N`. An absent field has its default value.
/// The methods return `None` if a value is invalid.
pub(crate) struct Fields<'a, const N: usize>([Option<Value<'a>>; N]);

impl<'a, const N: usize> Fields<'a, N> {
    /// Reads a message. Also passes every field to `visit`, which collects the repeated ones.
    #[inline]
    pub fn read(
        message: &'a [u8],
        mut visit: impl FnMut(u32, Value<'a>) -> Option<()>,
    ) -> Option<Self> {
        let mut fields = [None; N];
        read_fields(message, |number, value| {
            if let Some(field) = fields.get_mut(number as usize) {
                *field = Some(value);
            }
            visit(number, value)
        })?;
        Some(Self(fields))
    }

    /// Reads a nested message that has no repeated fields.
    pub fn of(message: Value<'a>) -> Option<Self> {
        Self::read(message.bytes()?, |_, _| Some(()))
    }

    pub fn varint(&self, field: usize) -> Value<'a> {
        self.0[field].unwrap_or(Value::Varint(0))
    }

    pub fn delimited(&self, field: usize) -> Value<'a> {
        self.0[field].unwrap_or(Value::Bytes(&[]))
    }
}

#[allow(clippy::option_option, reason = "the outer `None` is an invalid value")]
impl<'a, const N: usize> Fields<'a, N> {
    /// Converts a field that has explicit presence.
    pub fn optional<T>(
        &self,
        field: usize,
        convert: impl FnOnce(Value<'a>) -> Option<T>,
    ) -> Option<Option<T>> {
        self.0[field].map_or(Some(None), |value| convert(value).map(Some))
    }

    /// Converts a string or bytes, which count as absent if they are empty.
    pub fn unless_empty<T>(
        &self,
        field: usize,
        convert: impl FnOnce(Value<'a>) -> Option<T>,
    ) -> Option<Option<T>> {
        match self.delimited(field) {
            Value::Bytes([]) => Some(None),
            value => convert(value).map(Some),
        }
    }
}

/// Appends the fields of a message to a buffer. Call the methods in order of field number.
pub struct Writer<'a>(pub &'a mut Vec<u8>);

impl Writer<'_> {
    /// Writes a number, unless it is zero.
    #[inline]
    pub fn number(&mut self, field: u32, number: impl Into<u64>) {
        self.optional(field, Some(number.into()).filter(|number| *number != 0));
    }

    /// Writes a number that has explicit presence.
    #[inline]
    pub fn optional(&mut self, field: u32, number: Option<u64>) {
        if let Some(number) = number {
            encode_key(field, WireType::Varint, self.0);
            encode_varint(number, self.0);
        }
    }

    /// Writes a string or bytes, unless the value is empty.
    #[inline]
    pub fn bytes(&mut self, field: u32, bytes: impl AsRef<[u8]>) {
        if !bytes.as_ref().is_empty() {
            self.encoded(field, bytes.as_ref());
        }
    }

    /// Writes bytes, unless they are absent or empty.
    #[inline]
    pub fn optional_bytes(&mut self, field: u32, bytes: Option<impl AsRef<[u8]>>) {
        if let Some(bytes) = bytes {
            self.bytes(field, bytes);
        }
    }

    /// Writes a nested message that is already encoded.
    #[inline]
    pub fn encoded(&mut self, field: u32, message: &[u8]) {
        encode_key(field, WireType::LengthDelimited, self.0);
        encode_varint(message.len() as u64, self.0);
        self.0.extend_from_slice(message);
    }

    /// Writes a nested message whose fields are written by `write`.
    #[inline]
    pub fn nested(&mut self, field: u32, write: impl FnOnce(&mut Self)) {
        encode_key(field, WireType::LengthDelimited, self.0);
        // Reserve one byte for the length, which is enough for most messages.
        self.0.push(0);
        let start = self.0.len();
        write(self);
        let end = self.0.len();
        let length = (end - start) as u64;
        let extra = encoded_len_varint(length) - 1;
        if extra > 0 {
            self.0.resize(end + extra, 0);
            self.0.copy_within(start..end, start + extra);
        }
        let mut prefix = &mut self.0[start - 1..];
        encode_varint(length, &mut prefix);
    }
}
