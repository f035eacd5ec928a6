//! Adapter from the replica to openraft's state machine traits: applies entries, and builds and
//! installs snapshots.

use std::{io, sync::Arc};

use futures::{Stream, StreamExt as _};
use openraft::{
    EntryPayload, OptionalSend,
    storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot},
};
use refrain_base::{Pacer, off_thread};
use refrain_domain::State;
use refrain_storage::space::is_disk_full;
use tokio::{
    sync::{OwnedRwLockReadGuard, RwLock},
    time::Instant,
};

use super::replica::Replica;
use super::rollback;
use super::snapshot_space::SnapshotOperation;
use super::snapshots::{SnapshotContent, SnapshotData, Snapshots};
use super::types::{LogId, SnapshotMeta, StoredMembership, Types};

/// openraft state machine backed by a `Replica`.
pub struct StateMachine {
    replica: Arc<Replica>,
    snapshots: Arc<Snapshots>,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// This node's ID and the last index of its log at startup, until the journal has been compared
    /// with the replayed log.
    unverified: Option<(u64, u64)>,
    /// Read-locked while a snapshot builder has a copy of the state.
    building: Arc<RwLock<()>>,
}

impl StateMachine {
    /// Creates a state machine from a replica that has applied the log up to `meta.last_log_id`.
    pub fn new(replica: Arc<Replica>, snapshots: Arc<Snapshots>, meta: SnapshotMeta) -> Self {
        Self {
            replica,
            snapshots,
            applied: meta.last_log_id,
            membership: meta.last_membership,
            unverified: None,
            building: Arc::default(),
        }
    }

    /// Enables [`rollback::check_replayed`] at the first new term after `last_index`. No read or
    /// write can succeed before that term's first entry is applied.
    pub fn verify_replay(&mut self, node_id: u64, last_index: u64) {
        self.unverified = Some((node_id, last_index));
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut pacer = Pacer::start();
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            let index = entry.log_id.index;
            let replies = match entry.payload {
                EntryPayload::Normal(command) => {
                    self.replica.apply(index, command.0, &mut pacer).await?
                }
                EntryPayload::Blank => {
                    if let Some((node_id, _)) = self.unverified.take_if(|(_, last)| index > *last)
                        && rollback::is_sole_voter(&self.membership, node_id)
                    {
                        rollback::check_replayed(self.replica.journal())?;
                    }
                    self.replica.skip(index);
                    Vec::new()
                }
                EntryPayload::Membership(members) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), members);
                    self.replica.skip(index);
                    Vec::new()
                }
            };
            self.applied = Some(entry.log_id);
            if let Some(responder) = responder {
                responder.send(replies);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let bytes = self.replica.with_state(State::snapshot_bytes);
        // If the snapshot does not fit, skip the build and let the log grow until there is enough
        // disk space. A failed build would stop the node, and the same failure would recur after
        // every restart.
        if !force && !self.snapshots.space().admit(SnapshotOperation::Build, bytes) {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let (state, frontier) = self.replica.freeze();
        Builder {
            guard: Some(self.building.clone().read_owned().await),
            applied_bytes: self.replica.applied_bytes(),
            content: Some(SnapshotContent { meta: self.meta(), frontier, state }),
            replica: self.replica.clone(),
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        file: SnapshotData,
    ) -> io::Result<()> {
        let (snapshots, expected_meta) = (self.snapshots.clone(), meta.clone());
        // Free the old state first, because memory may not suffice for two.
        drop(self.building.write().await);
        let old = self.replica.unload()?;
        off_thread(move || drop(old)).await?;
        // Persist the snapshot before replacing the in-memory state, so that a node that crashes in
        // between restarts from the snapshot.
        let content = off_thread(move || snapshots.adopt(&expected_meta, file)).await??;
        let index = meta.last_log_id.map_or(0, |id| id.index);
        let revision = content.state.revision();
        let previous = self.replica.install(content.state, &content.frontier, index)?;
        tracing::info!(revision, "installed a snapshot");
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        off_thread(move || drop(previous)).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<openraft::type_config::alias::SmSnapshotOf<Types, Self>>> {
        let (meta, snapshot) = self.snapshots.current();
        let exists = meta.last_log_id.is_some();
        Ok(exists.then_some(Snapshot { meta, snapshot }))
    }
}

/// Writes a single snapshot while the state machine continues to apply entries.
pub struct Builder {
    content: Option<SnapshotContent>,
    /// See [`Replica::snapshot_mark`].
    applied_bytes: u64,
    guard: Option<OwnedRwLockReadGuard<()>>,
    replica: Arc<Replica>,
    snapshots: Arc<Snapshots>,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(
        &mut self,
    ) -> io::Result<openraft::type_config::alias::SnapshotOf<Types, SnapshotData>> {
        let Some(content) = self.content.take() else {
            return Err(io::Error::other("snapshot builder was already used"));
        };
        let (meta, _guard) = (content.meta.clone(), self.guard.take());
        let started = Instant::now();
        let (replica, snapshots) = (self.replica.clone(), self.snapshots.clone());
        let saved = off_thread(move || {
            // The log will be purged up to the snapshot, so the journal must be durable first.
            replica.journal().sync()?;
            let saved = snapshots.save(&content);
            Ok::<_, io::Error>(
                saved.inspect(|_| replica.journal().confirm_snapshot(&content.frontier)),
            )
        })
        .await??;
        match saved {
            Ok(snapshot) => {
                let (bytes, took_ms) = (self.snapshots.bytes(), started.elapsed().as_millis());
                tracing::info!(bytes, took_ms, "made a snapshot");
                self.replica.set_snapshot_mark(self.applied_bytes);
                Ok(Snapshot { meta, snapshot })
            }
            Err(error) if is_disk_full(&error) => {
                // The disk filled up during the build. Do not return an error, because openraft
                // treats every error as fatal. Return the existing snapshot instead, which openraft
                // ignores because it is not new.
                let bytes = self.replica.with_state(State::snapshot_bytes);
                self.snapshots.space().record_disk_full(SnapshotOperation::Build, bytes);
                let (meta, snapshot) = self.snapshots.current();
                Ok(Snapshot { meta, snapshot })
            }
            Err(error) => Err(error),
        }
    }
}
