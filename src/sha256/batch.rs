//! Hashes independent messages together, one in each lane of a vector register.

use std::{array::from_fn, hint::black_box, ops::Range};

use crate::{
    Digest, Hmac, LENGTH_OFFSET, Sha256,
    compress::{BLOCK_BYTES, Block, LANES, State, compress, compress_lanes, is_faster_than_sha2},
    outer_block, to_digest,
};

/// The number of messages below which the scalar code is faster than partly used lanes.
const MIN_LANES: usize = 3;

/// A batch of SHA-256 computations. Its copy of the messages is overwritten after use.
pub struct Hashes {
    messages: Vec<Message>,
    /// The padded messages.
    blocks: Vec<Block>,
    pub(crate) uses_lanes: bool,
}

struct Message {
    state: State,
    blocks: Range<usize>,
}

impl Hashes {
    pub fn with_capacity(messages: usize) -> Self {
        Self {
            messages: Vec::with_capacity(messages),
            blocks: Vec::with_capacity(2 * messages),
            uses_lanes: is_faster_than_sha2(),
        }
    }

    /// Adds the message that consists of `prefix` and `rest`.
    pub fn push(&mut self, prefix: &Sha256, rest: &[u8]) {
        let (first, start) = (self.blocks.len(), prefix.buffered());
        let end = start + rest.len();
        let last = first + (end + BLOCK_BYTES - LENGTH_OFFSET) / BLOCK_BYTES;
        if last >= self.blocks.capacity() {
            // Growing the vector in place could leave the messages in freed memory.
            let mut larger = Vec::with_capacity(2 * (last + 1));
            larger.extend_from_slice(&self.blocks);
            self.wipe();
            self.blocks = larger;
        }
        self.blocks.push(prefix.block);
        self.blocks.resize(last + 1, [0; BLOCK_BYTES]);
        let bytes = self.blocks[first..].as_flattened_mut();
        bytes[start..end].copy_from_slice(rest);
        bytes[end] = 0x80;
        let bits = (prefix.length + rest.len() as u64) * 8;
        self.blocks[last][LENGTH_OFFSET..].copy_from_slice(&bits.to_be_bytes());
        self.messages.push(Message { state: prefix.state, blocks: first..self.blocks.len() });
    }

    /// Returns the hash of each message, in order.
    pub fn finish(mut self) -> Vec<Digest> {
        self.compress_all();
        let states = self.messages.iter().map(|message| message.state);
        states.map(to_digest).collect()
    }

    fn compress_all(&mut self) {
        for group in self.messages.chunks_mut(LANES) {
            if self.uses_lanes && group.len() >= MIN_LANES {
                compress_group(group, &self.blocks);
            } else {
                for message in group {
                    compress(&mut message.state, &self.blocks[message.blocks.clone()]);
                }
            }
        }
    }

    fn wipe(&mut self) {
        self.blocks.as_flattened_mut().fill(0);
        // Keeps the compiler from removing the writes to memory that is about to be freed.
        black_box(&self.blocks);
    }
}

impl Drop for Hashes {
    fn drop(&mut self) {
        self.wipe();
    }
}

/// Compresses up to [`LANES`] messages. The result of a lane whose message has ended is ignored.
fn compress_group(group: &mut [Message], blocks: &[Block]) {
    let (mut states, mut longest) = ([[0; LANES]; 8], 0);
    for (message, lane) in group.iter().zip(0..LANES) {
        for (word, value) in states.iter_mut().zip(message.state) {
            word[lane] = value;
        }
        longest = message.blocks.len().max(longest);
    }
    let mut inputs = [&[0; BLOCK_BYTES]; LANES];
    for index in 0..longest {
        for (message, input) in group.iter().zip(&mut inputs) {
            if index < message.blocks.len() {
                *input = &blocks[message.blocks.start + index];
            }
        }
        compress_lanes(&mut states, &inputs);
        for (message, lane) in group.iter_mut().zip(0..LANES) {
            if index + 1 == message.blocks.len() {
                message.state = from_fn(|word| states[word][lane]);
            }
        }
    }
}

/// A batch of HMAC-SHA-256 computations.
pub struct Tags {
    pub(crate) inner: Hashes,
    outer: Vec<State>,
}

impl Tags {
    pub fn with_capacity(messages: usize) -> Self {
        Self { inner: Hashes::with_capacity(messages), outer: Vec::with_capacity(messages) }
    }

    /// Adds the message that consists of `prefix` and `rest`, with the key of `prefix`.
    pub fn push(&mut self, prefix: &Hmac, rest: &[u8]) {
        self.inner.push(&prefix.inner, rest);
        self.outer.push(prefix.outer);
    }

    /// Returns the tag of each message, in order.
    pub fn finish(self) -> Vec<Digest> {
        let mut hashes = self.inner;
        hashes.compress_all();
        // Each outer hash reuses the first block of its message.
        for (message, outer) in hashes.messages.iter_mut().zip(self.outer) {
            hashes.blocks[message.blocks.start] = outer_block(&to_digest(message.state));
            message.blocks.end = message.blocks.start + 1;
            message.state = outer;
        }
        hashes.finish()
    }
}
