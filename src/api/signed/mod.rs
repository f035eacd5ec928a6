//! HMAC-signed links. All nodes share the signing keys, so any node can verify a link that another
//! node created.
//!
//! Unsubscribe links use the keys in `link_key_file`. Preference center and confirmation links use
//! the keys in `peer_key_file`. Both settings default to the token key.

#[cfg(any(test, feature = "test-util"))]
pub mod fuzzed;
pub mod link;
pub mod recent;
