//! Rewrites the HTTP/2 `:authority` header of gRPC clients that target a list of addresses, such as
//! `ipv4:10.0.0.1:7400,10.0.0.2:7400`.
//!
//! The gRPC core library sends the whole list as `:authority`, but RFC 3986 allows only one
//! address. The `http` crate rejects the second colon, and `h2` resets the stream before the server
//! sees the call.
//!
//! This module replaces each comma with `@` as the bytes are read. Everything before the last `@`
//! then parses as the URI's userinfo component, which is ignored. Frame lengths do not change.
//!
//! The parser handles only the encoding that gRPC core uses: literals without Huffman coding, in
//! the first frame of a header block (RFC 9113, section 6.2; RFC 7541, section 6). If the first
//! call on a connection has no address list, the rest of the connection is not inspected.

/// The HTTP/2 client connection preface (RFC 9113, section 3.4).
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Size of a frame header: length (3 bytes), type (1), flags (1) and stream ID (4).
const FRAME_HEADER_LEN: usize = 9;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
const AUTHORITY: &[u8] = b":authority";
/// Index of `:authority` in the HPACK static table.
const AUTHORITY_INDEX: u8 = 1;

/// An incremental HTTP/2 parser that rewrites `:authority` values in place.
#[derive(Debug, Default)]
pub(super) struct AuthorityRewriter {
    frame: FrameState,
    hpack: HpackState,
    /// Whether an address list has been found on this connection.
    found: bool,
}

/// The parser's position in the sequence of HTTP/2 frames.
#[derive(Debug, Clone, Copy, Default)]
enum FrameState {
    /// Inside the connection preface, with the number of bytes read.
    Preface(usize),
    /// Inside a frame header, with its buffer and the number of bytes read.
    Header([u8; FRAME_HEADER_LEN], usize),
    /// Inside a header block, with the number of bytes left in the frame.
    Block(usize),
    /// Inside a frame that is not inspected, with the number of bytes left.
    Skip(usize),
    /// Inspection is disabled for the remainder of the connection.
    #[default]
    Off,
}

/// The parser's position in an HPACK header block.
#[derive(Debug, Clone, Copy, Default)]
enum HpackState {
    /// At the start of a header field.
    #[default]
    Field,
    /// Inside the continuation bytes of an index. `value` is `true` if a literal value follows.
    Index { value: bool },
    /// At the start of a string literal.
    LiteralStart(Literal),
    /// Inside the continuation bytes that encode the length of a literal. The numeric fields are
    /// the length decoded so far and the bit shift for the next byte.
    Length(Literal, usize, u32),
    /// Inside a string literal, with the number of bytes left.
    InLiteral(Literal, usize),
}

#[derive(Debug, Clone, Copy)]
enum Literal {
    /// A header name. Contains the number of bytes that have matched `:authority` so far, or `None`
    /// if the name does not match.
    Name(Option<usize>),
    /// A header value, with a flag that is `true` for the value of `:authority`.
    Value(bool),
}

impl AuthorityRewriter {
    pub(super) fn enabled() -> Self {
        Self { frame: FrameState::Preface(0), ..Self::default() }
    }

    /// Parses the next bytes of the connection and rewrites them in place.
    pub(super) fn rewrite(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            let consumed = match self.frame {
                FrameState::Off => return,
                FrameState::Skip(left) => {
                    let consumed = left.min(bytes.len());
                    self.frame = in_frame(left - consumed, FrameState::Skip);
                    consumed
                }
                FrameState::Preface(offset) => {
                    self.frame = match offset + 1 {
                        _ if bytes[0] != PREFACE[offset] => FrameState::Off,
                        offset if offset == PREFACE.len() => {
                            FrameState::Header([0; FRAME_HEADER_LEN], 0)
                        }
                        offset => FrameState::Preface(offset),
                    };
                    1
                }
                FrameState::Header(mut header, offset) => {
                    header[offset] = bytes[0];
                    self.frame = if offset + 1 == FRAME_HEADER_LEN {
                        self.start_frame(header)
                    } else {
                        FrameState::Header(header, offset + 1)
                    };
                    1
                }
                FrameState::Block(left) => {
                    self.hpack = self.read(&mut bytes[0]);
                    self.frame = in_frame(left - 1, FrameState::Block);
                    if left == 1 && !self.found {
                        self.frame = FrameState::Off;
                    }
                    1
                }
            };
            bytes = &mut bytes[consumed..];
        }
    }

    /// Returns the state that follows a complete frame header.
    fn start_frame(&mut self, header: [u8; FRAME_HEADER_LEN]) -> FrameState {
        let length = u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize;
        let (kind, flags) = (header[3], header[4]);
        // Inspect only plain `HEADERS` frames. Frames with padding or priority fields can be
        // skipped, because the gRPC core library never sends them.
        if kind != HEADERS || flags & (PADDED | PRIORITY) != 0 || length <= PRIORITY_BYTES {
            return in_frame(length, FrameState::Skip);
        }
        self.hpack = HpackState::Field;
        FrameState::Block(length)
    }

    /// Processes one byte of a header block. If the byte is a comma in the `:authority` value,
    /// replaces it with `@`.
    fn read(&mut self, byte: &mut u8) -> HpackState {
        match self.hpack {
            HpackState::Field => field(*byte),
            HpackState::Index { .. } if *byte & 0x80 != 0 => self.hpack,
            HpackState::Index { value: true } => HpackState::LiteralStart(Literal::Value(false)),
            HpackState::Index { value: false } => HpackState::Field,
            HpackState::LiteralStart(literal) => {
                // Skip Huffman-coded literals, which the gRPC core library does not send.
                let literal = if *byte & 0x80 == 0 { literal } else { literal.unmatched() };
                match usize::from(*byte & 0x7f) {
                    0x7f => HpackState::Length(literal, 0x7f, 0),
                    length => in_literal(literal, length),
                }
            }
            HpackState::Length(literal, length, shift) => {
                let more = usize::from(*byte & 0x7f).checked_shl(shift).unwrap_or(0);
                let length = length.saturating_add(more);
                if *byte & 0x80 == 0 {
                    in_literal(literal, length)
                } else {
                    HpackState::Length(literal, length, shift + 7)
                }
            }
            HpackState::InLiteral(literal, left) => {
                if let Literal::Value(true) = literal
                    && *byte == b','
                {
                    *byte = b'@';
                    self.found = true;
                }
                in_literal(literal.advance(*byte), left - 1)
            }
        }
    }
}

/// Returns the state for a frame with `left` bytes remaining.
fn in_frame(left: usize, state: fn(usize) -> FrameState) -> FrameState {
    if left == 0 { FrameState::Header([0; FRAME_HEADER_LEN], 0) } else { state(left) }
}

/// Returns the state that follows the first byte of a header field.
fn field(byte: u8) -> HpackState {
    let (mask, literal) = match byte {
        0x80.. => (0x7f, false),
        0x40.. => (0x3f, true),
        0x20.. => (0x1f, false),
        _ => (0x0f, true),
    };
    match byte & mask {
        index if index == mask => HpackState::Index { value: literal },
        _ if !literal => HpackState::Field,
        0 => HpackState::LiteralStart(Literal::Name(Some(0))),
        index => HpackState::LiteralStart(Literal::Value(index == AUTHORITY_INDEX)),
    }
}

/// Returns the state for a string literal with `left` bytes remaining.
fn in_literal(literal: Literal, left: usize) -> HpackState {
    match literal {
        _ if left > 0 => HpackState::InLiteral(literal, left),
        Literal::Name(offset) => {
            HpackState::LiteralStart(Literal::Value(offset == Some(AUTHORITY.len())))
        }
        Literal::Value(_) => HpackState::Field,
    }
}

impl Literal {
    fn unmatched(self) -> Self {
        match self {
            Self::Name(_) => Self::Name(None),
            Self::Value(_) => Self::Value(false),
        }
    }

    fn advance(self, byte: u8) -> Self {
        match self {
            Self::Name(offset) => {
                let matched = offset.filter(|offset| AUTHORITY.get(*offset) == Some(&byte));
                Self::Name(matched.map(|offset| offset + 1))
            }
            value @ Self::Value(_) => value,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        let length = u8::try_from(payload.len()).unwrap();
        [&[0, 0, length, kind, 4, 0, 0, 0, 1], payload].concat()
    }

    fn string(string: &str) -> Vec<u8> {
        let length = u8::try_from(string.len()).unwrap();
        [&[length], string.as_bytes()].concat()
    }

    /// Builds a `HEADERS` frame like those sent by the gRPC C core library. The header name
    /// `:authority` is encoded as a literal if `by_name` is set, and as an HPACK static table index
    /// otherwise.
    fn call(authority: &str, by_name: bool) -> Vec<u8> {
        let name = if by_name { [&[0x40][..], &string(":authority")].concat() } else { vec![0x41] };
        let path = [&[0x44][..], &string("/a,b")].concat();
        let other = [&[0x00][..], &string("x-a"), &string("1,2")].concat();
        let parts = [&[0x83, 0x86][..], &path, &name, &string(authority), &other];
        frame(HEADERS, &parts.concat())
    }

    fn rewritten(sent: &[u8], chunk_size: usize) -> Vec<u8> {
        let (mut rewriter, mut bytes) = (AuthorityRewriter::enabled(), sent.to_vec());
        bytes.chunks_mut(chunk_size).for_each(|chunk| rewriter.rewrite(chunk));
        bytes
    }

    #[test]
    fn address_list_is_rewritten_to_valid_authority() {
        let list = "127.0.0.1:7400,127.0.0.1:7410";
        let expected = list.replace(',', "@");
        assert!(list.parse::<http::uri::Authority>().is_err());
        assert_eq!(expected.parse::<http::uri::Authority>().unwrap().port_u16(), Some(7410));
        for by_name in [false, true] {
            let calls = |authority| {
                let data = frame(0, b"\x41\x03a,b");
                let call = call(authority, by_name);
                [PREFACE, &frame(4, &[]), &call, &data, &call].concat()
            };
            for chunk_size in [1, 7, 10_000] {
                assert_eq!(rewritten(&calls(list), chunk_size), calls(&expected));
            }
        }
    }

    #[test]
    fn other_traffic_is_unchanged() {
        let plain = [PREFACE, &call("refrain:1", true), &call("a:1,b:2", true)].concat();
        let http = b"GET / HTTP/1.1\r\nhost: a:1,b:2\r\n\r\n".to_vec();
        let nonsense: Vec<u8> = (0..=255).cycle().take(3_000).collect();
        let nonsense = [PREFACE, &frame(HEADERS, &nonsense[..250]), &nonsense].concat();
        for sent in [plain, http] {
            assert_eq!(rewritten(&sent, 5), sent);
        }
        assert_eq!(rewritten(&nonsense, 3).len(), nonsense.len());
    }
}
