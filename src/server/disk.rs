//! Opens a node's storage and detects whether any part of it is missing.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use refrain_base::clock::Entropy;
use refrain_storage::{
    data_dir::DataDir,
    files::Files,
    identity::Identity,
    log::{Log, LogOptions, MemoryLog, SledLog},
    memory::MemoryFiles,
    space::DiskSpace,
};
use refrain_telemetry::metrics::Timer;

use super::first_start;

pub struct Disk {
    pub log: Arc<dyn Log>,
    /// File storage for snapshots and the journal.
    pub files: Arc<dyn Files>,
    pub space: Arc<DiskSpace>,
    /// Records the time taken to make each log batch durable.
    pub log_sync: Timer,
    pub identity: Identity,
    /// Whether the identity was just generated and has not been saved yet.
    pub is_new: bool,
}

impl Disk {
    /// Opens the data directory, creating it if needed. If `join` is set, a new node waits to be
    /// added to an existing cluster.
    pub fn open(dir: &Path, join: bool, entropy: &dyn Entropy) -> anyhow::Result<Self> {
        let begin = |files: &dyn Files| first_start::begin(files, dir, join);
        Self::open_with(dir, begin, entropy)
    }

    /// Like `open`, but with a custom setup step. If the directory has no node identity yet, this
    /// function calls `begin` before storing any data. The callback validates the directory and
    /// writes a marker file.
    pub fn open_with(
        dir: &Path,
        begin: impl FnOnce(&dyn Files) -> anyhow::Result<()>,
        entropy: &dyn Entropy,
    ) -> anyhow::Result<Self> {
        let files: Arc<dyn Files> = Arc::new(DataDir::open(dir)?);
        let stored = Identity::load(&*files).map_err(|error| error.with_data_dir(dir))?;
        if stored.is_none() {
            begin(&*files)?;
        }
        let space = Arc::new(DiskSpace::new(Arc::clone(&files), Some(dir)));
        space
            .prepare()
            .with_context(|| format!("cannot reserve emergency disk space in {}", dir.display()))?;
        let log_sync = Timer::default();
        let mut options = LogOptions::default();
        options.sync = log_sync.clone();
        // If the identity file exists, this is not the node's first start. A missing log therefore
        // means that the data directory is damaged.
        options.must_exist = stored.is_some();
        let on_failure = Arc::new(|error: &std::io::Error| {
            tracing::error!(%error, "shutting down: a disk failure prevents further writes");
        });
        let add_context = |error: refrain_storage::OpenError| match stored {
            Some(identity) => error.with_data_dir(dir).with_node_id(identity.node_id),
            None => error.with_data_dir(dir),
        };
        let log =
            SledLog::open(Arc::clone(&files), dir, &options, on_failure).map_err(add_context)?;
        let identity = stored.unwrap_or_else(|| Identity::random(entropy));
        Ok(Self { log: Arc::new(log), files, space, log_sync, identity, is_new: stored.is_none() })
    }

    /// Creates an in-memory disk for simulations. Clones of `log` and `files` outlive the node and
    /// can be used to restart it.
    pub fn in_memory(
        log: MemoryLog,
        files: MemoryFiles,
        entropy: &dyn Entropy,
    ) -> anyhow::Result<Self> {
        let stored = Identity::load(&files)?;
        let files: Arc<dyn Files> = Arc::new(files);
        Ok(Self {
            log: Arc::new(log),
            space: Arc::new(DiskSpace::new(Arc::clone(&files), None)),
            log_sync: Timer::default(),
            files,
            identity: stored.unwrap_or_else(|| Identity::random(entropy)),
            is_new: stored.is_none(),
        })
    }

    /// Saves the identity if it is new, and removes the first-start marker.
    ///
    /// Call this after the log and the keys have been created. If the node crashes before this
    /// call, the next start reuses the files created so far.
    pub fn persist_identity(&self) -> anyhow::Result<()> {
        if self.is_new {
            self.identity.save(&*self.files).context("cannot save the node's identity")?;
        }
        // Remove the `first-start` marker file even if the node is not new. A previous run may have
        // crashed after saving the identity but before removing the marker.
        first_start::end(&*self.files)
            .context("cannot remove the `first-start` marker file from the data directory")
    }
}
