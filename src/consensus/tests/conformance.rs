//! Runs openraft's storage conformance suite against the on-disk log.

use std::path::Path;
use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use refrain_domain::State;
use refrain_storage::{
    data_dir::DataDir,
    files::Files,
    journal::{Journal, JournalFrontier},
    log::{LogOptions, SledLog},
    space::DiskSpace,
};
use tempfile::TempDir;

use crate::raft::{
    log_store::LogStore,
    replaced::ReplacedStore,
    replica::Replica,
    snapshots::Snapshots,
    state_machine::StateMachine,
    types::{SnapshotMeta, Types},
};

struct Disk;

impl StoreBuilder<Types, LogStore, StateMachine, TempDir> for Disk {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<Types>> {
        let dir = tempfile::tempdir().unwrap();
        let (log, machine) = open(dir.path());
        Ok((dir, log, machine))
    }
}

fn open(dir: &Path) -> (LogStore, StateMachine) {
    let files: Arc<dyn Files> = Arc::new(DataDir::open(dir).unwrap());
    let fatal = Arc::new(|error: &std::io::Error| panic!("storage failed: {error}"));
    let log = SledLog::open(files.clone(), dir, &LogOptions::default(), fatal).unwrap();
    let space = Arc::new(DiskSpace::new(files.clone(), None));
    let (snapshots, content) = Snapshots::open(files.clone(), space).unwrap();
    assert_eq!(content.meta, SnapshotMeta::default());
    let journal = Arc::new(Journal::open(files.clone(), &JournalFrontier::default()).unwrap());
    let replaced = ReplacedStore::open(files, journal.clone()).unwrap();
    let replica = Arc::new(Replica::new(State::default(), journal, 0, 0));
    let machine = StateMachine::new(replica, Arc::new(snapshots), SnapshotMeta::default());
    (LogStore::new(Arc::new(log), replaced), machine)
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn store_passes_openraft_conformance_suite() {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(Suite::test_all(Disk)).unwrap();
}
