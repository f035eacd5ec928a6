//! Wrapping key replication. A node sends its own key to a majority of the voters before using it.
//! Each node also fetches every key that the replicated state refers to.

use std::io;
use std::sync::Arc;

use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use openraft::async_runtime::WatchReceiver as _;
use refrain_base::off_thread;
use refrain_domain::{Sealer, WrappingId};
use refrain_proto::peer::{self, FetchWrappingKeysRequest, StoreWrappingKeyRequest};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::{
    core::Core,
    errors::Unavailable,
    limits::{DESCRIBE_TIMEOUT, LEADER_RETRY_DELAY},
};

pub fn to_wire(key: &Sealer) -> peer::WrappingKey {
    peer::WrappingKey { node_id: key.id().node_id(), secret: key.secret().to_vec().into() }
}

pub fn from_wire(key: &peer::WrappingKey) -> Option<Sealer> {
    let secret = key.secret[..].try_into().ok()?;
    Some(Sealer::from_secret(key.node_id, secret))
}

impl Core {
    /// Returns the wrapping key for new evidence, after waiting for a majority of the voters to
    /// store the key.
    pub fn sealer(&self, deadline: Instant) -> BoxFuture<'_, Result<Sealer, Unavailable>> {
        Box::pin(async move {
            self.ensure_joined()?;
            let replicated = async {
                loop {
                    let key = self.own_key().ok_or(Unavailable::StorageFailed)?;
                    if self.is_on_majority(key.id()) {
                        return Ok(key);
                    }
                    let _replicating = self.keyring.replicating.lock().await;
                    self.send_key(&key, || self.is_on_majority(key.id())).await;
                    if !self.is_on_majority(key.id()) {
                        sleep(LEADER_RETRY_DELAY).await;
                    }
                }
            };
            let replicated = timeout_at(deadline, replicated).await;
            replicated.unwrap_or(Err(Unavailable::NoQuorum))
        })
    }

    /// Returns this node's newest wrapping key.
    pub(crate) fn own_key(&self) -> Option<Sealer> {
        let newest = self.wrapping_keys.all().pop();
        newest.map(|(_, key)| key.sealer)
    }

    /// Returns this node's own wrapping keys and its copies of other nodes' keys.
    ///
    /// A key is deleted only after the replicated state marks it as retired. Keys that are still in
    /// use therefore cannot be deleted while the caller holds the state lock. However, the result
    /// does not include keys that this node has never received.
    pub(crate) fn held_keys(&self) -> Vec<Sealer> {
        let own = self.wrapping_keys.all().into_iter();
        own.map(|(_, key)| key.sealer).chain(self.keyring.keys()).collect()
    }

    /// Returns the wrapping keys that are in use but missing from this node.
    pub(crate) fn missing_keys(&self) -> Vec<WrappingId> {
        self.with_state(|state| {
            let held = self.held_keys();
            let used = state.wrapping_keys().keys().copied().filter(|id| !state.is_abandoned(*id));
            used.filter(|id| !held.iter().any(|key| key.id() == *id)).collect()
        })
    }

    fn is_on_majority(&self, key: WrappingId) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let has_key = |id: &&u64| **id == self.node_id() || self.keyring.is_confirmed(key, **id);
        // During joint consensus, a majority of both voter sets is required.
        let sets = metrics.membership_config.membership().get_joint_config();
        !sets.is_empty()
            && sets.iter().all(|voters| voters.iter().filter(has_key).count() * 2 > voters.len())
    }

    /// Sends this node's wrapping key to the members that have not yet confirmed that they stored
    /// it. Stops when the `enough` callback returns `true` or all calls have finished.
    pub(crate) async fn send_key(&self, key: &Sealer, enough: impl Fn() -> bool) {
        let mut members = self.other_members();
        members.retain(|(id, ..)| !self.keyring.is_confirmed(key.id(), *id));
        let calls = members.iter().map(|(id, peer, _)| async move {
            let mut client = self.peers.client(&peer.peer_address).ok()?;
            let request = StoreWrappingKeyRequest {
                envelope: self.peers.envelope(*id),
                key: Some(to_wire(key)),
            };
            let stored = timeout(DESCRIBE_TIMEOUT, client.store_wrapping_key(request));
            stored.await.ok()?.ok().map(|_| *id)
        });
        let mut calls: FuturesUnordered<_> = calls.collect();
        while !enough()
            && let Some(stored) = calls.next().await
        {
            if let Some(id) = stored {
                self.keyring.confirm(key.id(), id);
            }
        }
    }

    /// Asks the other members for the wrapping keys that this node is missing. Unreachable members
    /// are skipped.
    pub(crate) fn fetch_keys(self: &Arc<Self>) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let missing = self.missing_keys();
            if missing.is_empty() {
                return Ok(());
            }
            let ids: Vec<_> = missing.iter().map(|id| id.0.to_vec().into()).collect();
            let members = self.other_members();
            let calls = members.iter().map(|(id, peer, _)| async {
                let mut client = self.peers.client(&peer.peer_address).ok()?;
                let request = FetchWrappingKeysRequest {
                    envelope: self.peers.envelope(*id),
                    ids: ids.clone(),
                };
                let found = timeout(DESCRIBE_TIMEOUT, client.fetch_wrapping_keys(request));
                Some(found.await.ok()?.ok()?.into_inner().keys)
            });
            let mut calls: FuturesUnordered<_> = calls.collect();
            while !self.missing_keys().is_empty()
                && let Some(found) = calls.next().await
            {
                let found = found.unwrap_or_default();
                for key in found.iter().filter_map(from_wire) {
                    if missing.contains(&key.id()) {
                        self.store_key(key).await?;
                    }
                }
            }
            Ok(())
        })
    }

    /// Stores a copy of a wrapping key durably.
    pub(crate) async fn store_key(self: &Arc<Self>, key: Sealer) -> io::Result<()> {
        let core = Arc::clone(self);
        let store = move || core.keyring.add(&*core.parts.files, key, &*core.parts.entropy);
        off_thread(store).await.flatten()
    }

    /// Returns this node's copies of the wrapping keys that are due for rotation. A key is due if
    /// the node that owns it has not rotated it since evidence was last erased.
    pub(crate) fn outdated_copies(&self) -> Vec<Sealer> {
        let mut copies = self.keyring.keys();
        self.with_state(|state| {
            copies
                .retain(|key| state.must_rotate(key.id().node_id()) && !state.is_retired(key.id()));
        });
        copies
    }

    /// Returns the keys in this node's keyring that would otherwise never be retired:
    ///
    /// - keys of former members
    /// - the key created by a restore
    /// - keys that this node created while it was using a different sealing key
    /// - keys that the owning node has already replaced, but whose retirement this node missed
    pub(crate) fn orphaned_keys(&self) -> Vec<Sealer> {
        let (members, copies) = (self.member_ids(), self.keyring.keys());
        self.with_state(|state| {
            let is_orphan = |(at, key): &(usize, &Sealer)| {
                let (id, owner) = (key.id(), key.id().node_id());
                let replaced = copies[at + 1..].iter().any(|newer| newer.id().node_id() == owner)
                    && !state.must_rotate(owner)
                    && !state.wrapping_keys().contains_key(&id);
                !state.is_retired(id)
                    && (replaced || owner == self.node_id() || !members.contains(&owner))
            };
            let orphans = copies.iter().enumerate().filter(is_orphan);
            orphans.map(|(_, key)| key.clone()).collect()
        })
    }
}
