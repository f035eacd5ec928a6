//! Evidence whose wrapping key no member has, for example after a sealing key was replaced.

use refrain_domain::{Body, RewrapEvidence, WrappedKey, WrappingId};

use crate::{core::Core, errors::Unavailable, limits::REWRAP_TIMEOUT};

/// Returns the `--accept-loss` number for the loss of these keys. It has too many digits to be the
/// number of a lost log.
pub fn incident(keys: &[WrappingId]) -> u64 {
    let mixed =
        keys.iter().flat_map(|key| key.0.as_chunks().0).map(|word| u32::from_be_bytes(*word));
    1 << 32 | u64::from(mixed.fold(0, u32::wrapping_add))
}

impl Core {
    /// Returns whether this node cannot derive one of its own wrapping keys, which means that its
    /// sealing key has changed. It must keep the stored secret until the original key is restored.
    pub(super) fn lacks_own_key(&self) -> bool {
        self.missing_keys().iter().any(|id| id.node_id() == self.node_id())
    }

    /// Fails if new evidence would become unreadable when the original sealing key is restored.
    pub fn ensure_sealing_key(&self) -> Result<(), Unavailable> {
        // Until the node has caught up, its state can list keys that have been destroyed.
        let has_changed = self.lacks_own_key() && self.health().borrow().ready;
        (!has_changed).ok_or(Unavailable::SealingKeyChanged)
    }

    /// Gives up the evidence of the missing keys, if the operator has accepted exactly this loss.
    pub(super) async fn abandon_lost_keys(&self) {
        let missing = self.missing_keys();
        if self.parts.accept_loss != Some(incident(&missing)) {
            return;
        }
        for from in missing {
            let mut next = Some(0);
            while let Some(first) = next
                && let Ok((found, rest)) =
                    self.with_loaded_state(|state| state.evidence_keys_wrapped_by(from, first))
            {
                next = rest;
                tokio::task::yield_now().await;
                let keys: Vec<_> = found.iter().map(|(at, _)| (*at, WrappedKey::MISSING)).collect();
                if keys.is_empty() {
                    continue;
                }
                let abandon = Body::RewrapEvidence(RewrapEvidence { from, keys });
                if let Err(error) = self.write_internal(abandon, REWRAP_TIMEOUT).await {
                    return tracing::warn!(%error, "cannot record the loss of evidence; retrying");
                }
            }
        }
    }
}
