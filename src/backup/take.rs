//! Taking a backup: what the cluster sends is verified, encrypted and written, and the manifest last.

use std::{
    sync::mpsc::{SyncSender, sync_channel},
    thread::{self, JoinHandle},
    time::Duration,
};

use futures::StreamExt as _;
use prost::Message as _;
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_client::Client;
use refrain_command::{Failure, exit};
use refrain_formats::words::grouped;
use refrain_proof::{
    Checkpoint, KnownKey, VerifierKeys,
    merkle::{Peaks, leaf_hash},
};
use refrain_proto::v1::{BackupPart, StateHead, StoredEvent};
use refrain_server::StoredState;
use tokio::time::{Instant, sleep};

use super::{
    manifest::{JournalTo, Manifest, STATES, StateAt, journal_part, state_folder, state_part},
    place::Place,
    sealed::Recipients,
};

/// Bytes of events from which on an object is full. One that is not is written again with each backup.
const EVENTS_BYTES: usize = 1 << 20;
/// The same of parts of the state.
const STATE_BYTES: usize = 8 << 20;
/// How long `--follow` waits before it asks for what is new.
const PAUSE: Duration = Duration::from_secs(1);
/// How often `--follow` sends the state: the older it is, the longer takes a restore.
const STATE_EVERY: Duration = Duration::from_secs(24 * 60 * 60);
/// How long it waits after that broke off, since a state may be large.
const STATE_PAUSE: Duration = Duration::from_secs(10 * 60);

/// The location of a backup and the recipients that it is encrypted to.
pub struct Destination {
    place: Place,
    recipients: Recipients,
}

impl Destination {
    /// Opens a directory, which is created and locked, or an object store URL. Each recipient is an `age1...` key or a file of such keys.
    pub fn open(location: &str, recipients: &[String]) -> Result<Self, Failure> {
        let recipients = Recipients::read(recipients)?;
        let place = Place::to(location)?;
        Ok(Self { place, recipients })
    }
}

/// A progress report from [`back_up`].
#[derive(Debug)]
pub enum Progress {
    /// The first pass is complete. Reported once.
    BackedUp {
        cluster_id: String,
        revision: u64,
        new_events: u64,
    },
    /// A temporary failure interrupted a continuous backup, which keeps retrying. Reported once per outage.
    Interrupted(Failure),
    /// A continuous backup recovered from an outage.
    Resumed,
}

/// Takes an incremental backup. With `follow`, continues until a permanent failure.
///
/// An error from `report` ends the backup.
pub async fn back_up(
    client: &Client,
    destination: Destination,
    follow: bool,
    report: impl FnMut(Progress) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let backup = Backup::begin(client, destination).await?;
    backup.run(follow, report).await
}

struct Backup<'a> {
    client: &'a Client,
    place: Place,
    recipients: Recipients,
    /// What lies there already.
    kept: Option<Manifest>,
    /// What was written last, if it isn't known whether it lies there.
    tried: Option<Manifest>,
    journal: Journal,
}

/// The journal as far as it was sent.
struct Journal {
    revision: u64,
    tree: Peaks,
    /// Up to where nothing more is added to what was written.
    full: u64,
    full_tree: Peaks,
    /// The events since then.
    events: Vec<StoredEvent>,
    bytes: usize,
}

impl<'a> Backup<'a> {
    /// Goes on from what lies at the place.
    async fn begin(client: &'a Client, destination: Destination) -> Result<Self, Failure> {
        let Destination { place, recipients } = destination;
        let kept = Manifest::read(&place).await?;
        let others = kept.as_ref().map(|it| &it.recipients);
        if others.is_some_and(|it| !it.is_empty() && *it != recipients.names()) {
            return Err(
                Failure::refused("the backup that lies there is encrypted to other recipients, and no single key would open all of it")
                    .advise("name the same recipients, or another place"),
            );
        }
        let (full, tree) = match &kept {
            Some(kept) => (kept.journal.full, kept.journal.tree()?),
            None => (0, Peaks::default()),
        };
        let journal = Journal {
            revision: full,
            tree: tree.clone(),
            full,
            full_tree: tree,
            events: Vec::new(),
            bytes: 0,
        };
        Ok(Self {
            client,
            place,
            recipients,
            kept,
            tried: None,
            journal,
        })
    }

    async fn run(
        mut self,
        follow: bool,
        mut report: impl FnMut(Progress) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let before = self.kept.as_ref().map_or(0, |kept| kept.journal.revision);
        let (head, mut state) = self.state().await?;
        self.journal(&head, &state).await?;
        let revision = self.journal.revision;
        report(Progress::BackedUp {
            cluster_id: hex::encode(&head.cluster_id),
            revision,
            new_events: revision.saturating_sub(before),
        })?;
        if !follow {
            return Ok(());
        }
        let (mut next_state, mut troubled) = (Instant::now() + STATE_EVERY, false);
        loop {
            sleep(PAUSE).await;
            let went = async {
                if Instant::now() >= next_state {
                    next_state = Instant::now() + STATE_PAUSE;
                    (_, state) = self.state().await?;
                    next_state = Instant::now() + STATE_EVERY;
                }
                self.journal(&head, &state).await
            };
            match went.await {
                Ok(()) if troubled => {
                    troubled = false;
                    report(Progress::Resumed)?;
                }
                Ok(()) => {}
                Err(failure) if [exit::UNAVAILABLE, exit::TEMPORARY].contains(&failure.status) => {
                    if !std::mem::replace(&mut troubled, true) {
                        report(Progress::Interrupted(failure))?;
                    }
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Sends the state of the newest revision, unless it lies there.
    async fn state(&mut self) -> Result<(StateHead, StateAt), Failure> {
        let mut parts = self.client.stored_state();
        let mut under_way: Option<(StateHead, Parts)> = None;
        while let Some(part) = parts.next().await {
            let part = part?;
            if let Some(head) = part.head {
                self.fits(&head)?;
                let kept = self.kept.as_ref().map(|kept| &kept.state);
                if let Some(kept) = kept.filter(|it| it.hash == hex::encode(&head.hash)) {
                    return Ok((head, kept.clone()));
                }
                under_way = Some((head, Parts::begin()?));
                continue;
            }
            let Some((head, mut state)) = under_way.take() else {
                return Err(Failure::other(
                    "the node sent parts of a state without its head",
                ));
            };
            if part.complete {
                let parts = state.finish(self, &head).await?;
                let hash = hex::encode(&head.hash);
                let revision = head.revision;
                return Ok((
                    head,
                    StateAt {
                        revision,
                        hash,
                        parts,
                    },
                ));
            }
            state.push(part.chunk, self, &head).await?;
            under_way = Some((head, state));
        }
        Err(Failure::other("the node sent no whole state"))
    }

    /// Refuses to mix two clusters at one place.
    fn fits(&self, head: &StateHead) -> Result<(), Failure> {
        match &self.kept {
            Some(kept) if kept.cluster_id != hex::encode(&head.cluster_id) => {
                let what = format!(
                    "another cluster's backup lies there, that of {}",
                    kept.cluster_id
                );
                Err(Failure::refused(what).advise(
                    "name another place; after a restore the cluster is another one, and begins a backup of its own",
                ))
            }
            _ => Ok(()),
        }
    }

    /// Sends the events that are new, and then has the manifest name them.
    async fn journal(&mut self, head: &StateHead, state: &StateAt) -> Result<(), Failure> {
        let mut signed = String::new();
        let mut pieces = self.client.stored_events(self.journal.revision + 1);
        while let Some(piece) = pieces.next().await {
            let piece = piece?;
            for event in piece.events {
                self.journal.push(event);
                self.only_grew()?;
                if self.journal.bytes >= EVENTS_BYTES && self.journal.revision >= self.known() {
                    self.write_events().await?;
                    self.journal.close();
                }
            }
            signed = piece.checkpoint;
        }
        if self.journal.revision < self.known() {
            return Err(Failure::refused(format!(
                "the cluster has {} events, and {} lie in the backup: it has lost some",
                grouped(self.journal.revision),
                grouped(self.known())
            ))
            .advise("keep that backup, and name another place"));
        }
        let stands = self.kept.as_ref();
        let stands = stands
            .is_some_and(|it| it.state == *state && it.journal.revision == self.journal.revision);
        if stands {
            return Ok(());
        }
        self.verify(&signed).await?;
        if !self.journal.events.is_empty() {
            self.write_events().await?;
        }
        let journal = JournalTo {
            revision: self.journal.revision,
            root: hex::encode(self.journal.tree.root()),
            checkpoint: signed,
            full: self.journal.full,
            peaks: self
                .journal
                .full_tree
                .hashes()
                .iter()
                .map(hex::encode)
                .collect(),
        };
        let ids = (
            hex::encode(&head.cluster_id),
            hex::encode(&head.key_fingerprint),
        );
        let (recipients, now) = (self.recipients.names(), SystemClock.now().0);
        let manifest = Manifest::new(ids, recipients, now, state.clone(), journal);
        // A folder is locked; in a cloud another process may write, and remove what this one relies on.
        let lies_there = Manifest::read(&self.place).await?;
        if lies_there != self.kept && lies_there != self.tried {
            return Err(Failure::refused("another backup writes to the same place")
                .advise("have one of them run at a time, or name another place"));
        }
        self.tried = Some(manifest.clone());
        manifest.write(&self.place).await?;
        let before = self.kept.replace(manifest);
        if before.is_some_and(|before| before.state == *state) {
            return Ok(());
        }
        // Every event lies there, so that nobody needs an older state. It would also keep the keys of evidence that was erased since.
        let newest = state_folder(state.revision);
        self.place.keep_only(STATES, &newest).await
    }

    /// The last revision that lies there.
    fn known(&self) -> u64 {
        self.kept.as_ref().map_or(0, |kept| kept.journal.revision)
    }

    /// Compares the journal with the one that lies there, before anything of that is written over.
    fn only_grew(&self) -> Result<(), Failure> {
        match &self.kept {
            Some(kept)
                if kept.journal.revision == self.journal.revision
                    && kept.journal.root != hex::encode(self.journal.tree.root()) =>
            {
                Err(Failure::refused(format!(
                    "up to revision {} the cluster has other events than the backup that lies there: one of the two was changed",
                    grouped(self.journal.revision)
                ))
                .advise("keep that backup as evidence, and name another place"))
            }
            _ => Ok(()),
        }
    }

    /// Verifies that a node signed the journal as it was sent.
    async fn verify(&self, signed: &str) -> Result<(), Failure> {
        let listed = self.client.journal_keys().await?.keys;
        let keys = listed.iter().filter_map(|listed| {
            let retired_at = Some(listed.retired_at).filter(|at| *at > 0);
            let key = listed.verifier_key.parse().ok()?;
            Some(KnownKey { key, retired_at })
        });
        let read = Checkpoint::verify(signed, &VerifierKeys::new(keys));
        let (checkpoint, _) =
            read.map_err(|error| Failure::other(format!("the node's checkpoint: {error}")))?;
        let sent = (self.journal.revision, self.journal.tree.root());
        if (checkpoint.size, checkpoint.root) != sent {
            return Err(Failure::other(
                "the events that the node sent do not give the root that it signed",
            ));
        }
        Ok(())
    }

    async fn write_events(&self) -> Result<(), Failure> {
        let part = BackupPart {
            events: self.journal.events.clone(),
            chunks: Vec::new(),
        };
        self.write(&journal_part(self.journal.full + 1), &part)
            .await
    }

    async fn write(&self, name: &str, part: &BackupPart) -> Result<(), Failure> {
        let sealed = self.recipients.seal(&part.encode_to_vec())?;
        self.place.put(name, &sealed).await
    }
}

impl Journal {
    fn push(&mut self, event: StoredEvent) {
        self.tree.push(self.revision, leaf_hash(&event.leaf));
        self.revision += 1;
        self.bytes += event.leaf.len() + event.evidence.len();
        self.events.push(event);
    }

    /// Notes that what was written last is full.
    fn close(&mut self) {
        self.full = self.revision;
        self.full_tree = self.tree.clone();
        self.events.clear();
        self.bytes = 0;
    }
}

/// A state that is sent, and built again beside that to verify it.
struct Parts {
    chunks: Vec<Vec<u8>>,
    bytes: usize,
    written: u32,
    built: JoinHandle<Result<String, String>>,
    to_build: SyncSender<Vec<u8>>,
}

impl Parts {
    fn begin() -> Result<Self, Failure> {
        let (to_build, chunks) = sync_channel::<Vec<u8>>(4);
        let built = thread::Builder::new().spawn(move || {
            let [hash, ..] = StoredState::read(chunks)?.ids();
            Ok(hash)
        })?;
        Ok(Self {
            chunks: Vec::new(),
            bytes: 0,
            written: 0,
            built,
            to_build,
        })
    }

    async fn push(
        &mut self,
        chunk: Vec<u8>,
        backup: &Backup<'_>,
        head: &StateHead,
    ) -> Result<(), Failure> {
        // If it takes no more, it says why in the end.
        let _ = self.to_build.send(chunk.clone());
        self.bytes += chunk.len();
        self.chunks.push(chunk);
        if self.bytes >= STATE_BYTES {
            self.write(backup, head).await?;
        }
        Ok(())
    }

    async fn write(&mut self, backup: &Backup<'_>, head: &StateHead) -> Result<(), Failure> {
        let part = BackupPart {
            events: Vec::new(),
            chunks: std::mem::take(&mut self.chunks),
        };
        self.bytes = 0;
        let name = state_part(head.revision, self.written);
        self.written += 1;
        backup.write(&name, &part).await
    }

    /// Returns in how many objects it lies.
    async fn finish(mut self, backup: &Backup<'_>, head: &StateHead) -> Result<u32, Failure> {
        self.write(backup, head).await?;
        drop(self.to_build);
        let built = self.built.join();
        match built.unwrap_or_else(|_| Err("it cannot be built".to_owned())) {
            Ok(hash) if hash == hex::encode(&head.hash) => Ok(self.written),
            Ok(_) => Err(Failure::other(
                "the state that the node sent has another hash than it said",
            )),
            Err(why) => Err(Failure::other(format!(
                "the state that the node sent: {why}"
            ))),
        }
    }
}
