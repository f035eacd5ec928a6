//! Deterministic random number generators derived from the seed.

use std::sync::{Mutex, PoisonError};

use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use refrain::clock::Entropy;
use sha2::{Digest as _, Sha256};

/// Returns an independent generator for each `label`, so that draws by one component do not affect
/// another.
pub fn stream(seed: u64, label: &str) -> StdRng {
    let mut hash = Sha256::new();
    hash.update(seed.to_le_bytes());
    hash.update(label);
    StdRng::from_seed(hash.finalize().into())
}

/// A node's seeded entropy source.
pub struct SeededEntropy(Mutex<StdRng>);

impl SeededEntropy {
    /// Creates the entropy source for one incarnation of a node.
    pub fn new(seed: u64, node: usize, incarnation: u64) -> Self {
        Self(Mutex::new(stream(seed, &format!("node {node}, life {incarnation}"))))
    }
}

impl Entropy for SeededEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        let mut random = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        random.fill_bytes(bytes);
    }
}
