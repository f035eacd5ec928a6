//! openraft's storage conformance suite, on the log that is served from disk.

use std::path::Path;
use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use refrain_domain::State;
use refrain_storage::{
    data_folder::DataFolder,
    files::Files,
    journal::{Journal, JournalEdge},
    log::{LogOptions, SledLog},
    space::Space,
};
use tempfile::TempDir;

use crate::raft::{
    log_store::LogStore,
    machine::Machine,
    replaced::Replaced,
    replica::Replica,
    snapshots::Snapshots,
    types::{SnapshotMeta, Types},
};

struct Disk;

impl StoreBuilder<Types, LogStore, Machine, TempDir> for Disk {
    async fn build(&self) -> Result<(TempDir, LogStore, Machine), StorageError<Types>> {
        let folder = tempfile::tempdir().unwrap();
        let (log, machine) = open(folder.path());
        Ok((folder, log, machine))
    }
}

fn open(folder: &Path) -> (LogStore, Machine) {
    let files: Arc<dyn Files> = Arc::new(DataFolder::open(folder).unwrap());
    let fatal = Arc::new(|error: &std::io::Error| panic!("storage failed: {error}"));
    let log = SledLog::open(files.clone(), folder, &LogOptions::default(), fatal).unwrap();
    let space = Arc::new(Space::new(files.clone(), None));
    let (snapshots, content) = Snapshots::open(files.clone(), space).unwrap();
    assert_eq!(content.meta, SnapshotMeta::default());
    let journal = Arc::new(Journal::open(files.clone(), &JournalEdge::default()).unwrap());
    let replaced = Replaced::open(files, journal.clone()).unwrap();
    let replica = Arc::new(Replica::new(State::default(), journal, 0, 0));
    let machine = Machine::new(replica, Arc::new(snapshots), SnapshotMeta::default());
    (LogStore::new(Arc::new(log), replaced), machine)
}

#[test]
#[ignore = "slow: .ci/run"]
fn the_store_conforms() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(Suite::test_all(Disk)).unwrap();
}
