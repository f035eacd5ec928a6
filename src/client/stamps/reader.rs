//! Offline stamp verification with the cluster's cached public keys.

use std::sync::{Arc, Mutex};

use refrain_base::{clock::Millis, ignore_poison};
use refrain_proto::v1::ListStampKeysResponse;
use refrain_stamp::{AllowedAsOf, Denied, KeySet, Offline, PublicKey, StampError, Wanted};
use tokio::time::{Instant, timeout};

use super::denied::NoGoAhead;
use crate::{
    Client,
    limits::{MAX_STAMP_KEYS, STAMP_KEYS_MAX_AGE, STAMP_KEYS_MIN_INTERVAL},
};

/// Verifies stamps offline, using the cluster's public keys.
///
/// A valid stamp only proves that processing was allowed *when the stamp was issued*. The person
/// may have opted out since then. Before processing, use [`LiveStamps`](super::LiveStamps) or query
/// the cluster.
///
/// Cloning is cheap, and clones share the key cache.
#[derive(Clone)]
pub struct Stamps {
    client: Client,
    cache: Arc<Cache>,
}

#[derive(Default)]
struct Cache {
    keys: Mutex<Option<Arc<CachedKeys>>>,
    /// The completion time and result of the last fetch. Locked during a fetch, so that concurrent
    /// callers share one request.
    last: tokio::sync::Mutex<Option<(Instant, FetchResult)>>,
}

struct CachedKeys {
    set: KeySet,
    requested_at: Instant,
}

type FetchResult = Result<Arc<CachedKeys>, NoGoAhead>;

impl Stamps {
    pub(super) fn new(client: Client) -> Self {
        Self { client, cache: Arc::default() }
    }

    /// Verifies a stamp for a namespace and purpose.
    ///
    /// This method does not check which person the stamp was issued for. Compare
    /// [`AllowedAsOf::tokens`] with the subject tokens of the person whose data you are processing.
    ///
    /// The public keys are fetched on first use. They are refreshed when they are more than a
    /// minute old or a stamp references an unknown key. Fetches are limited to one per second. If
    /// the keys cannot be fetched, the stamp is denied.
    pub async fn read(&self, stamp: &str, wanted: Wanted<'_>) -> Result<AllowedAsOf, NoGoAhead> {
        let keys = match self.cached() {
            Some(keys) => keys,
            None => self.fetch(None).await?,
        };
        let result = self.verify(&keys, stamp, wanted);
        if result == Err(Denied::Stamp(StampError::UnknownKey))
            && let Ok(newer) = self.fetch(Some(keys.requested_at)).await
        {
            return Ok(self.verify(&newer, stamp, wanted)?);
        }
        Ok(result?)
    }

    fn verify(
        &self,
        keys: &CachedKeys,
        stamp: &str,
        wanted: Wanted<'_>,
    ) -> Result<AllowedAsOf, Denied> {
        let now = self.client.0.settings.clock.now().0 / 1_000;
        match keys.set.judge(stamp, self.client.with_default_namespace(wanted), now) {
            Offline::AllowedAsOf(allowed) => Ok(allowed),
            Offline::Deny(denied) => Err(denied),
        }
    }

    fn cached(&self) -> Option<Arc<CachedKeys>> {
        let keys = self.cache.keys.lock();
        let keys = ignore_poison(keys).clone();
        keys.filter(|keys| keys.requested_at.elapsed() <= STAMP_KEYS_MAX_AGE)
    }

    /// Returns keys from a fetch that started after `newer_than`. Concurrent callers share one
    /// request.
    async fn fetch(&self, newer_than: Option<Instant>) -> FetchResult {
        let entered = Instant::now();
        let limit = self.client.0.settings.timeouts.call;
        let mut last = timeout(limit, self.cache.last.lock()).await.map_err(|_| {
            keys_unavailable("timed out waiting for a concurrent key request to finish")
        })?;
        if let Some((ended, fetched)) = &*last
            && (*ended >= entered || ended.elapsed() <= STAMP_KEYS_MIN_INTERVAL)
        {
            return match fetched {
                Ok(keys)
                    if newer_than.is_some_and(|newer_than| keys.requested_at <= newer_than) =>
                {
                    Err(keys_unavailable(
                        "cannot refresh the stamp verification keys yet: refreshes are rate \
                         limited, and the last one was too recent",
                    ))
                }
                fetched => fetched.clone(),
            };
        }
        let fetched = self.request().await;
        if let Ok(keys) = &fetched {
            let cached = self.cache.keys.lock();
            *ignore_poison(cached) = Some(Arc::clone(keys));
        }
        *last = Some((Instant::now(), fetched.clone()));
        fetched
    }

    async fn request(&self) -> FetchResult {
        let requested_at = Instant::now();
        let response = self.client.stamp_keys().await;
        let response = response.map_err(|error| keys_unavailable(&error.to_string()))?;
        let set = key_set(&response, self.client.0.settings.clock.now())?;
        Ok(Arc::new(CachedKeys { set, requested_at }))
    }
}

fn keys_unavailable(reason: &str) -> NoGoAhead {
    NoGoAhead::KeysUnread(reason.to_owned())
}

/// Builds the set of keys that are still accepted at `now`.
pub(super) fn key_set(response: &ListStampKeysResponse, now: Millis) -> Result<KeySet, NoGoAhead> {
    let mut cluster = [0; 16];
    hex::decode_to_slice(&response.cluster_id, &mut cluster)
        .map_err(|_| keys_unavailable("the response has no valid cluster ID"))?;
    if response.keys.len() > MAX_STAMP_KEYS {
        return Err(keys_unavailable("the response contains too many keys"));
    }
    let seconds = i64::try_from(now.0 / 1_000).unwrap_or(i64::MAX);
    let accepted = response.keys.iter().filter(|key| {
        let until = key.accepted_until.as_ref();
        until.is_none_or(|until| until.seconds > seconds)
    });
    let keys =
        accepted.map(|key| PublicKey::from_bytes(key.public_key.as_slice().try_into().ok()?));
    let keys: Option<Vec<PublicKey>> = keys.collect();
    let keys = keys.ok_or_else(|| keys_unavailable("the response contains an invalid key"))?;
    Ok(KeySet::new(&cluster, keys))
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::StampKey;
    use refrain_stamp::SigningKey;

    use super::*;

    fn keys_response(keys: Vec<(Vec<u8>, Option<i64>)>) -> ListStampKeysResponse {
        let keys = keys.into_iter().map(|(public_key, until)| StampKey {
            public_key,
            accepted_until: until.map(|seconds| prost_types::Timestamp { seconds, nanos: 0 }),
            ..StampKey::default()
        });
        ListStampKeysResponse { keys: keys.collect(), revision: 1, cluster_id: "ab".repeat(16) }
    }

    #[test]
    fn key_set_skips_expired_and_rejects_invalid_keys() {
        let key = |byte| SigningKey::new(&[byte; 32]).public();
        let bytes = |byte| key(byte).as_bytes().to_vec();
        let all =
            keys_response(vec![(bytes(1), None), (bytes(2), Some(100)), (bytes(3), Some(101))]);
        let set = key_set(&all, Millis(100_000)).unwrap();
        assert_eq!(set.keys(), [key(1), key(3)]);
        assert_eq!(set.cluster_id(), all.cluster_id);

        for bad in [vec![], vec![1; 31], vec![0; 32]] {
            assert!(key_set(&keys_response(vec![(bad, None)]), Millis(0)).is_err());
        }
        let without_cluster_id =
            ListStampKeysResponse { cluster_id: String::new(), ..keys_response(vec![]) };
        assert!(key_set(&without_cluster_id, Millis(0)).is_err());
        assert!(
            key_set(&keys_response(vec![(bytes(1), None); MAX_STAMP_KEYS + 1]), Millis(0)).is_err()
        );
    }
}
