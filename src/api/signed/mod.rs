//! Texts that are authenticated by the cluster's token key, so that every node accepts those of any node: links.

#[cfg(any(test, fuzzing))]
pub mod fuzzed;
pub mod link;
