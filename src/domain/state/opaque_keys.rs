//! An index from opaque idempotency keys (keys that are not `UUIDv7` request IDs) to entries in the
//! idempotency table.

use super::shared_map::SharedMap;
use crate::ids::{OpaqueKey, RequestId};

/// Maps each idempotency key to the request ID that a node generated when a request with that key
/// was first accepted.
#[derive(Debug, Clone, Default)]
pub struct OpaqueKeys {
    by_key: SharedMap<OpaqueKey, RequestId>,
    by_request: SharedMap<RequestId, OpaqueKey>,
}

impl OpaqueKeys {
    /// Returns the index for the given requests only.
    pub fn only(&self, requests: impl Iterator<Item = RequestId>) -> Self {
        let mut kept = Self::default();
        for (key, id) in requests.filter_map(|id| Some((self.key(id)?, id))) {
            kept.insert(key, id);
        }
        kept
    }

    pub fn request(&self, key: OpaqueKey) -> Option<RequestId> {
        self.by_key.get(key).copied()
    }

    pub fn key(&self, id: RequestId) -> Option<OpaqueKey> {
        self.by_request.get(id).copied()
    }

    pub fn insert(&mut self, key: OpaqueKey, id: RequestId) {
        self.by_key.insert(key, id);
        self.by_request.insert(id, key);
    }

    /// Removes the keys of all requests up to and including `floor`.
    pub fn evict_through(&mut self, floor: Option<RequestId>) {
        while let Some(id) = self.by_request.first_key().filter(|id| Some(*id) <= floor) {
            if let Some(key) = self.by_request.remove(id) {
                self.by_key.remove(key);
            }
        }
    }
}
