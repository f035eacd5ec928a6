//! Restores a backup into a data directory. A node started from that directory becomes the only
//! member of a new cluster.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::Context as _;
use refrain_base::clock::{Clock as _, Entropy as _, SystemClock, SystemEntropy};
use refrain_config::{Config, Secret};
use refrain_consensus as consensus;
use refrain_domain::{
    DataKey, Event, EventId, Member, NodeId, PeerAddress, Restored, Revision, Sealer, State,
    WRAPPING_RANDOM_BYTES,
};
use refrain_storage::{
    journal::{Journal, JournalFrontier},
    secrets::EVIDENCE,
};
use zeroize::Zeroizing;

use super::{disk::Disk, first_start};

/// Directory that a file system creates on an otherwise empty volume.
const LOST_AND_FOUND: &str = "lost+found";

/// Writes the data directory during a restore. Nodes cannot start from the directory until
/// [`RestoreWriter::finish`] has returned.
pub struct RestoreWriter {
    dir: PathBuf,
    disk: Disk,
    journal: Journal,
}

/// Summary of a completed restore.
pub struct RestoredNode {
    pub node_id: String,
    /// ID of the new cluster, as 32 hex digits.
    pub cluster_id: String,
    /// Revision of the restored state, which equals the number of journal events.
    pub revision: Revision,
    /// Number of opt-ins whose evidence is unreadable because its key is missing. Does not include
    /// evidence that was deliberately erased.
    pub missing_keys: u64,
}

impl RestoreWriter {
    /// Fails if `dir` exists and is not empty.
    pub fn check(dir: &Path) -> anyhow::Result<()> {
        let existing = match fs::read_dir(dir) {
            Ok(entries) => entries.collect::<Result<Vec<_>, _>>()?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", dir.display()))?,
        };
        if existing.iter().any(|entry| entry.file_name() != LOST_AND_FOUND) {
            anyhow::bail!(
                "{} is not empty and will not be overwritten: choose a new directory, or rename \
                 the existing one. Keep an old data directory until `refrain cluster bring-in` has \
                 copied its opt-outs to the restored cluster and exited with status 0. If it \
                 contains token.key, also keep that file",
                dir.display()
            );
        }
        Ok(())
    }

    /// Starts a restore into `dir`, which must be empty or not exist.
    pub fn begin(dir: &Path) -> anyhow::Result<Self> {
        Self::check(dir)?;
        let disk = Disk::open_with(dir, first_start::begin_restoring, &SystemEntropy)?;
        let journal = Journal::open(Arc::clone(&disk.files), &JournalFrontier::default())?;
        Ok(Self { dir: dir.to_owned(), disk, journal })
    }

    /// Appends the next event from the backup to the journal, unchanged.
    pub fn append(&self, leaf: &[u8], evidence: Option<&[u8]>) -> anyhow::Result<()> {
        self.journal.append(leaf, evidence)?;
        Ok(())
    }

    /// Hides the leaves whose removal the last appended event authorizes. The restored node removes
    /// those that the backup still contained.
    pub fn authorize_removal(&self, revisions: &[Revision]) {
        self.journal.authorize_removal(revisions);
    }

    /// Converts `state` into the state of a new cluster and persists it. `until` is the last
    /// revision taken from the original cluster. `token_key` is written to the directory, like a
    /// generated key.
    pub fn finish(
        mut self,
        mut state: State,
        until: Revision,
        keys: &BTreeMap<Revision, DataKey>,
        token_key: Option<&Secret>,
    ) -> anyhow::Result<RestoredNode> {
        let missing_keys = self.wrap_keys(&mut state, keys)?;
        let (files, node_id) = (&*self.disk.files, self.disk.identity.node_id);
        let mut cluster_id = [0; 16];
        SystemEntropy.fill(&mut cluster_id);
        let mut random = [0; 10];
        SystemEntropy.fill(&mut random);
        let now = SystemClock.now();
        let restored = Restored {
            cluster_id,
            former: state.cluster_id().unwrap_or_default(),
            until,
            founder: Member {
                node_id,
                // Left empty. The node fills in its address when it starts.
                peer_address: PeerAddress::default(),
                voter: true,
            },
        };
        let events = state.restore_as(restored, EventId::new(now, random), now)?;
        for event in events.iter().map(Event::encode) {
            self.append(&event, None)?;
        }
        let revision = state.revision();
        let frontier = self.journal.sync()?;
        anyhow::ensure!(
            frontier.size() == revision,
            "the restored journal has {} events, but the restored state is at revision {revision}; \
             the two numbers must match",
            frontier.size()
        );
        let mut secret = Zeroizing::new([0; 32]);
        SystemEntropy.fill(&mut *secret);
        EVIDENCE.save(files, &[secret])?;
        let config = Config::with_data_dir(&self.dir);
        token_key.map(|key| config.token_key.store(key)).transpose()?;
        // Generate the sealing key, as a node does on its first start.
        config.sealing_key.resolve_salt(&SystemEntropy, token_key.is_none())?;
        consensus::restored::store(
            Arc::clone(&self.disk.files),
            &*self.disk.log,
            Arc::clone(&self.disk.space),
            node_id,
            state,
            frontier,
        )?;
        // Save the identity last. Startup rejects the directory until the identity exists.
        self.disk.identity.cluster_id = Some(cluster_id);
        self.disk.persist_identity()?;
        Ok(RestoredNode {
            node_id: NodeId(node_id).to_string(),
            cluster_id: hex::encode(cluster_id),
            revision,
            missing_keys,
        })
    }

    /// Wraps the evidence keys with a new wrapping key, and returns the number of missing evidence
    /// keys.
    fn wrap_keys(
        &self,
        state: &mut State,
        keys: &BTreeMap<Revision, DataKey>,
    ) -> anyhow::Result<u64> {
        let mut secret = Zeroizing::new([0; 32]);
        SystemEntropy.fill(&mut *secret);
        // No cluster member owns this temporary wrapping key. The first leader will therefore
        // rewrap the evidence keys with its own wrapping key.
        let wrapping = Sealer::from_secret(0, &secret);
        let mut wrapped = 0;
        for (revision, key) in keys {
            if state.evidence_key(*revision).is_some() {
                let mut nonce = [0; WRAPPING_RANDOM_BYTES];
                SystemEntropy.fill(&mut nonce);
                state.replace_evidence_key(*revision, wrapping.wrap(&**key, &nonce)?);
                wrapped += 1;
            }
        }
        if wrapped > 0 {
            consensus::restored::store_wrapping_key(&*self.disk.files, &wrapping, &SystemEntropy)?;
        }
        Ok(state.evidence_key_count() - wrapped)
    }
}
