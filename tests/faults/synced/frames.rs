//! Matches requests with responses in traced socket I/O by decoding HTTP/2 frames.

use std::collections::HashMap;

use super::calls::Syscall;

/// The HTTP/2 client connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Size of an HTTP/2 frame header: length, type, flags and stream ID.
const FRAME_HEADER_LEN: usize = 9;

/// A request, and its response if there was one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exchange {
    /// Trace index at which the request was fully received.
    pub arrived: usize,
    /// Trace index at which the process began to send the response, if it did.
    pub sent: Option<usize>,
}

/// The data observed on one HTTP/2 stream.
#[derive(Default)]
struct Stream {
    request: Vec<u8>,
    arrived: Option<usize>,
    sent: Option<usize>,
}

/// Returns the request-response pairs that the traced process served, keeping only those whose
/// request body matches `wanted`.
pub fn exchanges(calls: &[Syscall], wanted: impl Fn(&[u8]) -> bool) -> Vec<Exchange> {
    let mut sockets: HashMap<u32, Socket> = HashMap::new();
    let mut found = Vec::new();
    for (index, call) in calls.iter().enumerate() {
        match call {
            Syscall::Received { descriptor, bytes } => {
                let socket = sockets.entry(*descriptor).or_default();
                for frame in socket.received.frames(bytes) {
                    if frame.kind == Frame::DATA {
                        let stream = socket.streams.entry(frame.stream).or_default();
                        stream.request.extend(frame.bytes);
                        stream.arrived = Some(index);
                    }
                }
            }
            Syscall::Sends { descriptor, bytes } => {
                let socket = sockets.entry(*descriptor).or_default();
                for frame in socket.sent.frames(bytes) {
                    let stream = socket.streams.entry(frame.stream).or_default();
                    // A frame sent before anything was received on its stream belongs to an
                    // outgoing request, not to a response. Skip such frames.
                    if stream.arrived.is_none() {
                        continue;
                    }
                    if frame.kind == Frame::HEADERS {
                        stream.sent.get_or_insert(index);
                    }
                }
            }
            Syscall::Closed { descriptor } => found.extend(sockets.remove(descriptor)),
            Syscall::Syncs | Syscall::Synced { .. } | Syscall::Nothing => {}
        }
    }
    let all = found.into_iter().chain(sockets.into_values());
    let streams = all.flat_map(|socket| socket.streams.into_values());
    streams
        .filter(|stream| wanted(&stream.request))
        .filter_map(|stream| Some(Exchange { arrived: stream.arrived?, sent: stream.sent }))
        .collect()
}

#[derive(Default)]
struct Socket {
    received: Direction,
    sent: Direction,
    streams: HashMap<u32, Stream>,
}

#[derive(Default)]
struct Direction(Vec<u8>);

struct Frame {
    kind: u8,
    stream: u32,
    bytes: Vec<u8>,
}

impl Frame {
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
}

impl Direction {
    /// Buffers `bytes` and returns the frames that are now complete.
    fn frames(&mut self, bytes: &[u8]) -> Vec<Frame> {
        self.0.extend(bytes);
        if self.0.starts_with(PREFACE) {
            self.0.drain(..PREFACE.len());
        }
        let mut frames = Vec::new();
        while let Some(head) = self.0.first_chunk::<FRAME_HEADER_LEN>() {
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let (kind, flags) = (head[3], head[4]);
            let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]) & (u32::MAX >> 1);
            if self.0.len() < FRAME_HEADER_LEN + length {
                break;
            }
            let bytes: Vec<u8> =
                self.0.drain(..FRAME_HEADER_LEN + length).skip(FRAME_HEADER_LEN).collect();
            assert!(kind != Frame::DATA || flags & 8 == 0, "padded frames are not supported");
            frames.push(Frame { kind, stream, bytes });
        }
        frames
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, stream: u8, bytes: &[u8]) -> Vec<u8> {
        let mut frame = vec![0, 0, u8::try_from(bytes.len()).unwrap(), kind, 0, 0, 0, 0, stream];
        frame.extend(bytes);
        frame
    }

    #[test]
    fn responses_are_matched_to_requests() {
        let mut arrived = PREFACE.to_vec();
        arrived.extend(frame(Frame::DATA, 1, b"one"));
        arrived.extend(frame(Frame::DATA, 3, b"three"));
        let (early, late) = arrived.split_at(40);
        let received = |bytes: &[u8]| Syscall::Received { descriptor: 9, bytes: bytes.to_vec() };
        let sends = |bytes: Vec<u8>| Syscall::Sends { descriptor: 9, bytes };
        let calls = [
            received(early),
            received(late),
            sends(frame(Frame::HEADERS, 3, b"")),
            sends(frame(Frame::HEADERS, 1, b"")),
        ];
        let of = |body: &[u8]| {
            let found = exchanges(&calls, |request| request == body);
            found.iter().map(|exchange| (exchange.arrived, exchange.sent)).collect::<Vec<_>>()
        };
        assert_eq!(of(b"one"), [(0, Some(3))]);
        assert_eq!(of(b"three"), [(1, Some(2))]);
        assert_eq!(of(b"two"), []);
    }
}
