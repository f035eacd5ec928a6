//! Node startup. Missing or damaged data is detected before the node sends any message.

use std::sync::{Arc, Mutex};
use std::{io, panic::resume_unwind, thread};

use futures::future::BoxFuture;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver as _;
use refrain_storage::{
    OpenError,
    journal::Journal,
    secrets::{EVIDENCE, JOURNAL, STAMPS, Secret},
};
use tokio::sync::{Notify, Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::core::{
    Core, Parts, clocks::Clocks, leader_contact::LeaderContact, peer_table::PeerTable,
    read_queue::ReadQueue, usage::Usage,
};
use super::errors::Unavailable;
use super::peers::{Peers, log_loss::LossDetector, network::Network};
use super::raft::{
    log_store::LogStore,
    replaced::ReplacedStore,
    replica::Replica,
    rollback, runtime, settings,
    snapshots::{self, SnapshotContent, Snapshots},
    state_machine::StateMachine,
    types::Types,
};
use super::{Consensus, restored, tasks};
use crate::keys::keyring::Keyring;
use crate::keys::secrets::{SecretKeys, SigningKeys, SigningKind, WrappingKey, new_secret};
use crate::reports::{store::ReportStore, violations::ViolationBuffer};
use crate::spool::{Spool, replay::initial_key_fingerprint};
use crate::status::{backups::Backups, saved_reports};

/// Number of events from which the journal is verified on a separate thread during startup.
const PARALLEL_START_EVENTS: u64 = 1 << 14;

/// The error returned when a node fails to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data on disk is damaged or cannot be opened.
    #[error(transparent)]
    Storage(#[from] OpenError),
    #[error("raft settings: {0}")]
    Settings(#[from] openraft::ConfigError),
    #[error("raft: {0}")]
    Raft(String),
}

fn open_error(location: &str) -> impl FnOnce(io::Error) -> OpenError {
    let location = location.to_owned();
    move |error| OpenError::io(location, error)
}

impl Consensus {
    /// Starts the node. Returns before a leader is known; use [`Core::health`] to wait for
    /// readiness.
    pub fn start(parts: Parts) -> BoxFuture<'static, Result<Self, StartError>> {
        // Box the future so that the calling crate does not have to recompile openraft's core and
        // all background tasks.
        Box::pin(Self::open(parts))
    }

    async fn open(parts: Parts) -> Result<Self, StartError> {
        let (log, files) = (parts.log.clone(), parts.files.clone());
        let entropy = parts.entropy.clone();
        let node_id = parts.identity.node_id;
        let (connectors, connector_file) = saved_reports::load_connectors(&*files);
        let backups = Backups::load(&*files);
        let stamp_keys = STAMPS.load_or_discard(&*files)?;
        let journal_keys = JOURNAL.load_or_discard(&*files)?;
        // Fail if the wrapping keys cannot be loaded. Signing keys can simply be regenerated, but
        // new wrapping keys could not decrypt the existing evidence.
        let wrapping_keys = EVIDENCE.load(&*files)?;
        let ends = log.ends();
        let (snapshots, content, journal) = open_snapshot(&parts)?;
        let covered = content.meta.last_log_id.map(|id| id.index);
        let first_start = ends.last.is_none() && ends.purged.is_none() && covered.is_none();
        let wrapping_keys = open_wrapping_keys(&parts, wrapping_keys, first_start)?;
        let keyring = Keyring::open(&*files, &parts.sealing_key)?;
        let journal =
            journal.unwrap_or_else(|| Ok(Journal::open(files.clone(), &content.frontier)?));
        let journal = Arc::new(journal.map_err(open_error("journal"))?);
        let index = covered.unwrap_or(0);
        // An entry after the stored commit index may not have been applied, so log its anomalies.
        let logged = log.committed().map_or(0, |(_, index)| index);
        let replica = Arc::new(Replica::new(content.state, journal.clone(), index, logged));
        let mut machine = StateMachine::new(replica.clone(), snapshots.clone(), content.meta);
        machine.verify_replay(node_id, ends.last.map_or(0, |(_, index)| index));
        let loss_detector = LossDetector::begin(
            files.clone(),
            log.clone(),
            replica.clone(),
            entropy.clone(),
            parts.accept_loss,
        )?;
        let spool = Arc::new(Spool::open(files.clone())?);
        let report_store =
            ReportStore::open(files.clone(), parts.report_retention, parts.clock.now())
                .map_err(open_error("reports"))?;
        let initial_key_fingerprint = initial_key_fingerprint(&*log).map_err(open_error("log"))?;
        let removed_through = crate::tasks::removal::load_progress(&*files);
        let replaced = ReplacedStore::open(files, journal).map_err(open_error("replaced"))?;
        let peers = Peers::new(
            parts.connector.clone(),
            node_id,
            parts.identity.cluster_id,
            loss_detector.clone(),
            parts.meters.clone(),
        );
        let store = LogStore::new(log, replaced.clone());
        let syncs = store.syncs();
        let raft = start_raft(&parts, &peers, store, machine, first_start).await?;
        let (reads, waiting) = ReadQueue::new();
        let (leader_notifier, leader_changes) = watch::channel(());
        let mut incarnation = [0; 8];
        entropy.fill(&mut incarnation);
        let (waiting_writes, writes) =
            tokio::sync::mpsc::channel(crate::limits::MAX_WAITING_WRITES);
        let core = Arc::new(Core {
            raft,
            replica,
            snapshots,
            peers,
            loss_detector,
            replaced,
            removed_through: removed_through.into(),
            spool,
            initial_key_fingerprint,
            log_conflict: watch::Sender::new(None),
            reads,
            waiting_writes,
            leader_contact: LeaderContact::default(),
            leader_changes,
            clocks: Clocks::default(),
            syncs,
            proposed_rows: watch::Sender::new(None),
            polled: Notify::new(),
            foreign_call: Mutex::default(),
            peer_table: PeerTable::default(),
            health: watch::Sender::new(Err(Unavailable::Starting).into()),
            cut_off: watch::Sender::new(false),
            stopped: CancellationToken::new(),
            leases: watch::Sender::default(),
            usage: Usage::new(u64::from_be_bytes(incarnation)),
            violations: ViolationBuffer::new(u64::from_be_bytes(incarnation)),
            connector_file,
            backups,
            connectors,
            report_store: Arc::new(report_store),
            report_lookups: Arc::new(Semaphore::new(crate::limits::MAX_REPORT_LOOKUPS)),
            stamp_keys: SigningKeys::new(SigningKind::Stamps, STAMPS, stamp_keys),
            journal_keys: SigningKeys::new(SigningKind::Checkpoints, JOURNAL, journal_keys),
            wrapping_keys,
            keyring,
            identity: Mutex::new(parts.identity),
            membership: tokio::sync::Mutex::default(),
            parts,
        });
        if core.cluster_id().is_none() && core.parts.log.ends().last.is_some() {
            core.assign_cluster_id().map_err(|e| StartError::Raft(e.to_string()))?;
        }
        core.parts.log.enable_ring();
        let tasks = tasks::spawn(&core, waiting, writes, leader_notifier);
        Ok(Self { core, tasks: Arc::new(Mutex::new(tasks)) })
    }
}

/// The journal, if it was opened while the snapshot was being decoded.
type EarlyJournal = Option<io::Result<Journal>>;

/// Loads the snapshot, and verifies that it matches the log and the vote.
fn open_snapshot(
    parts: &Parts,
) -> Result<(Arc<Snapshots>, SnapshotContent, EarlyJournal), StartError> {
    let (log, files, node_id) = (&*parts.log, &parts.files, parts.identity.node_id);
    let purged = log.ends().purged.map(|(_, index)| index);
    let mut verification = None;
    let opened = Snapshots::open_observed(files.clone(), parts.space.clone(), |meta, frontier| {
        // Opening the journal modifies it, so an outdated snapshot must not get that far.
        let is_current = snapshots::check_covers(purged, meta.last_log_id.map(|id| id.index));
        if is_current.is_ok() && frontier.size() >= PARALLEL_START_EVENTS {
            let (files, frontier) = (files.clone(), frontier.clone());
            verification = Some(thread::spawn(move || Ok(Journal::open(files, &frontier)?)));
        }
    });
    let journal = verification
        .map(|verification| verification.join().unwrap_or_else(|panic| resume_unwind(panic)));
    let (snapshots, mut content) = opened.map_err(open_error("snapshots"))?;
    let snapshots = Arc::new(snapshots);
    restored::fill_in_addresses(&mut content.meta, node_id, &parts.advertised)
        .map_err(open_error("snapshots"))?;
    let covered = content.meta.last_log_id.map(|id| id.index);
    snapshots::check_covers(purged, covered)?;
    rollback::check(log, &content.meta, node_id)?;
    Ok((snapshots, content, journal))
}

/// Wraps the stored keys, or creates the first one on a node without data.
fn open_wrapping_keys(
    parts: &Parts,
    mut secrets: Vec<Secret>,
    first_start: bool,
) -> Result<SecretKeys<WrappingKey>, StartError> {
    if secrets.is_empty() {
        if !first_start {
            let message = "the key file is missing, so this node cannot decrypt the stored \
                    consent evidence";
            return Err(OpenError::damaged(EVIDENCE.name, message).into());
        }
        secrets.push(new_secret(&*parts.entropy));
        let saved = EVIDENCE.save(&*parts.files, &secrets);
        saved.map_err(open_error(EVIDENCE.name))?;
    }
    Ok(SecretKeys::new(EVIDENCE, secrets, |secret| WrappingKey {
        sealer: parts.sealing_key.sealer(parts.identity.node_id, secret),
        since: None,
    }))
}

async fn start_raft(
    parts: &Parts,
    peers: &Peers,
    store: LogStore,
    machine: StateMachine,
    first_start: bool,
) -> Result<Raft<Types, StateMachine>, StartError> {
    let starting = Raft::new(
        parts.identity.node_id,
        Arc::new(settings::settings(&parts.timing)?),
        Network { peers: peers.clone() },
        store,
        machine,
    );
    // Boxed because the future is large.
    let raft = Box::pin(runtime::with_entropy(parts.entropy.clone(), starting))
        .await
        .map_err(|e| StartError::Raft(e.to_string()))?;
    if !first_start {
        // Wait until Raft has loaded its log. Until then the membership is empty, and every
        // peer would appear to have been removed.
        let mut metrics = raft.metrics();
        while metrics.borrow_watched().last_log_index.is_none() {
            let changed = metrics.changed().await;
            changed.map_err(|_| StartError::Raft("stopped during startup".to_owned()))?;
        }
    }
    Ok(raft)
}
