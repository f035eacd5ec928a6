//! Texts that are authenticated by the cluster's token key, so that every node accepts those of any node: links.

#[cfg(any(test, feature = "test-util"))]
pub mod fuzzed;
pub mod link;
