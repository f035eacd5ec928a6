//! Raft consensus on top of openraft: a linearizable log, and a state machine that applies it on
//! every node.
//!
//! | module | contents |
//! | --- | --- |
//! | `core` | State shared by all components of a node. |
//! | `writes`, `reads` | The write path and linearizable reads. |
//! | `gates` | Gate leases, and making writes wait for their holders. |
//! | `keys` | Signing keys, wrapping keys, and the decryption and erasure of evidence. |
//! | `reports` | Processing reports and violations. |
//! | [`spool`] | Opt-outs spooled to disk while there is no quorum, and overwritten opt-outs. |
//! | `read_index` | The quorum check that confirms leadership for reads. |
//! | `members` | Forming a cluster, adding and removing nodes, and transferring leadership. |
//! | `tasks` | The other background tasks. |
//! | `status` | Node status, cluster status, alarms, and the reports of connectors and backups. |
//! | `restored` | The initial state of a node restored from a backup. |
//! | `offline` | Reading the state and the events of a stopped node. |
//! | `raft` | The openraft integration: types, log store, state machine and snapshots. |
//! | `peers`, `service` | The client and server sides of the peer protocol. |

mod core;
mod errors;
mod gates;
mod in_flight;
mod keys;
mod limits;
mod members;
mod offline;
mod packer;
mod peers;
mod raft;
mod read_index;
mod reads;
mod reports;
pub mod restored;
mod service;
pub mod spool;
mod start;
mod status;
mod tasks;
#[cfg(test)]
mod tests;
mod writes;

use std::ops::Deref;
use std::sync::{Arc, Mutex};

use openraft::async_runtime::WatchReceiver as _;
use refrain_base::ignore_poison;
use tokio::task::JoinSet;

pub use self::core::{
    Core, Parts, SettingsFn,
    drift::{NodeSettings, drift},
    usage::Usage,
    write_queue::AckLevel,
};
pub use errors::{AdminError, Health, Unavailable, WriteError};
pub use keys::signing::Signer;
pub use members::{AddProgress, AddStage};
pub use offline::StoppedNode;
pub use raft::{settings::Timing, types::Peer};
pub use refrain_proto::peer::{ReportedReply, Setting};
pub use reports::store::Retention;
pub use spool::resend::ReplacedOptOut;
pub use spool::salvage::{Salvaged, salvage_replaced};
pub use start::StartError;
pub use status::{
    CONFIG_REJECTED, ClusterStatus, FORMS_INCOMPLETE, Member, NodeStats, Role,
    connectors::ConnectorError, two_clusters,
};

use refrain_proto::peer::peer_server::PeerServer;

use crate::limits::MAX_PEER_MESSAGE_BYTES;

/// A handle to a running node. Dereferences to [`Core`], which provides the operations.
#[derive(Clone)]
pub struct Consensus {
    core: Arc<Core>,
    tasks: Arc<Mutex<JoinSet<()>>>,
}

impl Deref for Consensus {
    type Target = Arc<Core>;

    fn deref(&self) -> &Arc<Core> {
        &self.core
    }
}

impl Consensus {
    /// Returns the gRPC service to serve on the peer listener. Its type is erased, so that the
    /// calling crate does not compile the handlers again.
    pub fn peer_service(&self) -> tonic::service::Routes {
        let service = PeerServer::new(service::PeerService(self.core.clone()))
            .max_decoding_message_size(MAX_PEER_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_PEER_MESSAGE_BYTES);
        tonic::service::Routes::new(service)
    }

    /// Waits for a fatal error that requires the node to stop, and returns its message.
    pub async fn failed(&self) -> String {
        let mut raft = self.core.leader_changes.clone();
        let mut log_conflict = self.core.log_conflict.subscribe();
        loop {
            if let Some(message) = *log_conflict.borrow_and_update() {
                return message.to_owned();
            }
            let closed = tokio::select! {
                changed = raft.changed() => changed.is_err(),
                changed = log_conflict.changed() => changed.is_err(),
            };
            if closed {
                let metrics = self.core.raft.metrics();
                let metrics = metrics.borrow_watched();
                return match &metrics.running_state {
                    Err(fatal) => fatal.to_string(),
                    Ok(()) => "raft has stopped".to_owned(),
                };
            }
        }
    }

    pub async fn shutdown(&self) {
        self.core.stopped.cancel();
        if let Err(error) = self.core.raft.try_shutdown().await {
            tracing::warn!(%error, "raft did not stop cleanly");
        }
        let mut tasks = {
            let mut tasks = ignore_poison(self.tasks.lock());
            std::mem::take(&mut *tasks)
        };
        tasks.shutdown().await;
        let written = self.core.write_reports().await;
        if let Err(error) = written.and_then(|()| self.core.report_store.close()) {
            tracing::warn!(%error, "cannot store the latest processing reports");
        }
    }
}
