//! Public keys for verifying stamps and journal checkpoints. Reading them requires no permission.

use refrain_domain::{JournalKey, Millis, Rejection, Revision, StampKey, State};
use tokio::time::Instant;

use super::{AccessError, Authority};

/// The public keys that verify stamps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StampKeys {
    pub cluster_id: [u8; 16],
    /// Currently accepted keys, oldest first.
    pub keys: Vec<StampKey>,
    /// Revision at which the keys were read.
    pub revision: Revision,
    /// Time at which key expiry was evaluated.
    pub at: Millis,
}

impl StampKeys {
    pub fn of(state: &State, at: Millis) -> Result<Self, Rejection> {
        // Evaluate key expiry with the same clock as decisions. A stamp's issue time comes from
        // that clock, so the two times must be comparable.
        let at = state.evaluation_time(at);
        let keys = state.stamp_keys().iter();
        let mut keys: Vec<StampKey> = keys.filter(|key| key.is_accepted(at)).copied().collect();
        keys.sort_by_key(|key| (key.added_at, key.node_id));
        Ok(Self {
            cluster_id: state.cluster_id().ok_or(Rejection::ClusterNotInitialised)?,
            keys,
            revision: state.revision(),
            at,
        })
    }
}

/// The public keys that verify journal checkpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalKeys {
    pub cluster_id: [u8; 16],
    /// All keys, including retired ones, in the order in which they were added.
    pub keys: Vec<JournalKey>,
}

impl Authority {
    pub async fn stamp_keys(&self, deadline: Instant) -> Result<StampKeys, AccessError> {
        self.read_without_authorization(deadline, StampKeys::of).await
    }

    pub async fn journal_keys(&self, deadline: Instant) -> Result<JournalKeys, AccessError> {
        self.read_without_authorization(deadline, |state, _| {
            Ok(JournalKeys {
                cluster_id: state.cluster_id().ok_or(Rejection::ClusterNotInitialised)?,
                keys: state.journal_keys().to_vec(),
            })
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use refrain_domain::{
        Body, Command, Create, EventId, FEATURE_LEVEL, KeyFingerprint, Namespace, Principal,
        ReplaceKey,
    };

    use super::*;

    #[test]
    fn keys_expire_by_log_time_when_clocks_lag() {
        let mut state = State::default();
        let create = Create {
            cluster_id: [1; 16],
            key_fingerprint: KeyFingerprint([2; 16]),
            purposes: Vec::new(),
            namespaces: vec![Namespace::default_namespace()],
            feature_level: FEATURE_LEVEL,
            founder: None,
        };
        let key = |public_key, node_id| ReplaceKey { node_id, public_key: Some([public_key; 32]) };
        let retire = ReplaceKey { node_id: 1, public_key: None };
        let late = 1_000_000_000;
        let bodies = [
            (1, Body::Create(create)),
            (2, Body::StampKey(key(1, 1))),
            (3, Body::StampKey(retire)),
            (late, Body::StampKey(key(2, 2))),
        ];
        for (at, body) in bodies {
            let applied = state.apply(&Command {
                received_at: Millis(at),
                event_id: EventId::new(Millis(at), [0; 10]),
                principal: Principal::cluster(),
                body,
                settings_digest: None,
            });
            assert!(applied.reply.is_ok(), "{:?}", applied.reply);
        }
        let accepted = StampKeys::of(&state, Millis(4)).expect("keys");
        assert_eq!(accepted.at, Millis(late));
        let keys: Vec<u8> = accepted.keys.iter().map(|key| key.public_key[0]).collect();
        assert_eq!(keys, [2], "the retired key should have expired");
    }
}
