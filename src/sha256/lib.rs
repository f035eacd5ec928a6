//! SHA-256 and HMAC for the short messages that every check and write hashes.
//!
//! Without SHA instructions, [`Hashes`] and [`Tags`] are several times faster than hashing the same
//! messages one at a time.

mod batch;
mod compress;
#[cfg(test)]
mod tests;

use std::slice;

pub use self::batch::{Hashes, Tags};
use self::compress::{BLOCK_BYTES, Block, INITIAL_STATE, State, compress};

pub type Digest = [u8; 32];

/// The offset of the message length in the last block.
const LENGTH_OFFSET: usize = BLOCK_BYTES - 8;

/// An incremental SHA-256 computation.
#[derive(Clone)]
pub struct Sha256 {
    state: State,
    /// The incomplete block, followed by zeros.
    block: Block,
    /// The number of bytes so far.
    length: u64,
}

impl Default for Sha256 {
    #[inline]
    fn default() -> Self {
        Self { state: INITIAL_STATE, block: [0; BLOCK_BYTES], length: 0 }
    }
}

impl Sha256 {
    /// Returns the hash of the concatenation of `parts`.
    #[inline]
    pub fn digest(parts: &[&[u8]]) -> Digest {
        let mut hash = Self::default();
        for part in parts {
            hash.update(part);
        }
        hash.finish()
    }

    #[inline]
    pub fn update(&mut self, part: impl AsRef<[u8]>) {
        let (part, start) = (part.as_ref(), self.buffered());
        self.length += part.len() as u64;
        if part.len() < BLOCK_BYTES - start {
            self.block[start..][..part.len()].copy_from_slice(part);
        } else {
            self.complete_blocks(start, part);
        }
    }

    fn complete_blocks(&mut self, start: usize, part: &[u8]) {
        let (head, rest) = part.split_at(BLOCK_BYTES - start);
        self.block[start..].copy_from_slice(head);
        self.compress_block();
        let (blocks, tail) = rest.as_chunks();
        if !blocks.is_empty() {
            compress(&mut self.state, blocks);
        }
        self.block[..tail.len()].copy_from_slice(tail);
    }

    pub fn finish(mut self) -> Digest {
        let end = self.buffered();
        self.block[end] = 0x80;
        if end >= LENGTH_OFFSET {
            self.compress_block();
        }
        self.block[LENGTH_OFFSET..].copy_from_slice(&(self.length * 8).to_be_bytes());
        self.compress_block();
        to_digest(self.state)
    }

    fn compress_block(&mut self) {
        compress(&mut self.state, slice::from_ref(&self.block));
        self.block = [0; BLOCK_BYTES];
    }

    #[inline]
    fn buffered(&self) -> usize {
        usize::from(self.length.to_le_bytes()[0]) % BLOCK_BYTES
    }
}

fn to_digest(state: State) -> Digest {
    let mut digest = [0; 32];
    for (bytes, word) in digest.as_chunks_mut().0.iter_mut().zip(state) {
        *bytes = word.to_be_bytes();
    }
    digest
}

/// An incremental HMAC-SHA-256 computation. Clone it to reuse the key or a prefix of the message.
#[derive(Clone)]
pub struct Hmac {
    inner: Sha256,
    /// The state of the outer hash after the key.
    outer: State,
}

impl Hmac {
    pub fn new(key: &[u8; 32]) -> Self {
        let [inner, outer] = [0x36, 0x5c].map(|pad| {
            let mut hash = Sha256::default();
            hash.update(key.map(|byte| byte ^ pad));
            hash.update([pad; 32]);
            hash
        });
        let outer = outer.state;
        Self { inner, outer }
    }

    #[inline]
    pub fn update(&mut self, part: impl AsRef<[u8]>) {
        self.inner.update(part);
    }

    pub fn finish(mut self) -> Digest {
        compress(&mut self.outer, &[outer_block(&self.inner.finish())]);
        to_digest(self.outer)
    }
}

/// Returns the padded block that follows the key in HMAC's outer hash.
fn outer_block(inner: &Digest) -> Block {
    let mut block = [0; BLOCK_BYTES];
    block[..32].copy_from_slice(inner);
    block[32] = 0x80;
    block[LENGTH_OFFSET..].copy_from_slice(&((BLOCK_BYTES as u64 + 32) * 8).to_be_bytes());
    block
}
