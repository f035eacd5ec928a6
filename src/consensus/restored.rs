//! The initial state of a node that was restored from a backup. The node is the only member of a
//! new cluster, which uses the backup as its initial snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, mpsc};

use openraft::Membership;
use refrain_base::clock::Entropy;
use refrain_domain::{Sealer, State};
use refrain_storage::{files::Files, journal::JournalFrontier, log::Log, space::DiskSpace};

use super::keys::keyring::Keyring;
use super::raft::snapshots::{SnapshotContent, Snapshots};
use super::raft::types::{Peer, SnapshotMeta, StoredMembership, log_id, term_and_index};

/// Durably stores `state` as the initial snapshot of a new node.
pub fn store(
    files: Arc<dyn Files>,
    log: &dyn Log,
    space: Arc<DiskSpace>,
    node_id: u64,
    state: State,
    frontier: JournalFrontier,
) -> io::Result<()> {
    // Every Raft log starts with an entry that defines the initial membership. Make the snapshot
    // cover that entry.
    let first = log_id(0, 0);
    let meta = SnapshotMeta {
        last_log_id: Some(first),
        last_membership: single_node_membership(node_id, Peer::default())?,
    };
    let (snapshots, _) = Snapshots::open(files, space)?;
    snapshots.save(&SnapshotContent { meta, frontier, state })?;
    let (done, purged) = mpsc::sync_channel(1);
    let done = Box::new(move |result| {
        // The send cannot fail, because the receiver waits below.
        let _ = done.send(result);
    });
    log.purge(term_and_index(&first), done);
    let purged = purged.recv();
    purged.unwrap_or_else(|_| Err(io::Error::other("the storage thread has stopped")))
}

/// Durably stores the key that wraps the restored evidence keys.
pub fn store_wrapping_key(
    files: &dyn Files,
    key: &Sealer,
    entropy: &dyn Entropy,
) -> io::Result<()> {
    Keyring::restore(files, key, entropy)
}

/// Fills in the addresses of a restored node, which were unknown when its snapshot was written.
pub fn fill_in_addresses(meta: &mut SnapshotMeta, node_id: u64, own: &Peer) -> io::Result<()> {
    let membership = meta.last_membership.membership();
    if membership.get_node(&node_id) == Some(&Peer::default()) && membership.nodes().count() == 1 {
        meta.last_membership = single_node_membership(node_id, own.clone())?;
    }
    Ok(())
}

fn single_node_membership(node_id: u64, peer: Peer) -> io::Result<StoredMembership> {
    let voters = vec![BTreeSet::from([node_id])];
    let membership = Membership::new(voters, BTreeMap::from([(node_id, peer)]));
    let membership = membership.map_err(io::Error::other)?;
    Ok(StoredMembership::new(Some(log_id(0, 0)), membership))
}
