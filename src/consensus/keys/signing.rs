//! Generates, registers and rotates the keys with which this node signs stamps and journal
//! checkpoints.

use std::io;
use std::sync::Arc;

use refrain_domain::{Millis, State};
use refrain_proof::{JournalSigner, origin};
use refrain_stamp::SigningKey;
use refrain_storage::{secrets::Secret, space::is_disk_full};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::secrets::{Renewal, SigningKeys, SigningKind, new_secret};
use crate::{
    core::Core,
    limits::{STAMP_KEY_RETRY_DELAY, STAMP_KEY_TIMEOUT, TASK_INTERVAL},
};

/// The key and cluster ID needed to sign a stamp.
#[derive(Clone)]
pub struct Signer {
    pub cluster_id: [u8; 16],
    /// A signing key that the replicated state lists as active.
    pub key: Arc<SigningKey>,
}

impl Core {
    /// Returns the signer for stamps. If this node has no key yet, requests one and waits briefly
    /// for its registration.
    pub async fn signer(&self, deadline: Instant) -> Option<Signer> {
        let (_, key) = self.key_in_use(&self.stamp_keys, deadline).await?;
        let cluster_id = self.with_state(State::cluster_id)?;
        Some(Signer { cluster_id, key })
    }

    /// Like [`Self::signer`], but for journal checkpoints.
    pub async fn journal_signer(&self, deadline: Instant) -> Option<JournalSigner> {
        let (secret, _) = self.key_in_use(&self.journal_keys, deadline).await?;
        let cluster_id = self.with_state(State::cluster_id)?;
        Some(JournalSigner::new(&origin(cluster_id), &secret))
    }

    async fn key_in_use(
        &self,
        keys: &SigningKeys,
        deadline: Instant,
    ) -> Option<(Secret, Arc<SigningKey>)> {
        let mut committed = self.committed();
        let in_use = || {
            let public = self.with_state(|state| keys.kind.in_use(state, self.node_id()))?;
            keys.find(public)
        };
        if let Some(key) = in_use() {
            return Some(key);
        }
        keys.wanted.notify_one();
        let registered = async {
            loop {
                committed.changed().await.ok()?;
                if let Some(key) = in_use() {
                    return Some(key);
                }
            }
        };
        let until = deadline.min(Instant::now() + STAMP_KEY_TIMEOUT);
        timeout_at(until, registered).await.ok().flatten()
    }
}

/// Keeps one kind of signing key registered and rotated for the lifetime of the node.
pub async fn renew(core: Arc<Core>, keys: fn(&Core) -> &SigningKeys) {
    let keys = keys(&core);
    let mut wanted = false;
    loop {
        let notified = timeout(TASK_INTERVAL, keys.wanted.notified()).await;
        // Checkpoint verifiers need the keys of all nodes, including nodes that have not signed
        // anything yet.
        let others_sign = keys.kind == SigningKind::Checkpoints && !core.other_members().is_empty();
        wanted |= notified.is_ok() || others_sign;
        match renew_once(&core, keys, wanted).await {
            Ok(StepOutcome::Done) => {}
            Ok(StepOutcome::RegistrationFailed) => sleep(STAMP_KEY_RETRY_DELAY).await,
            // A full disk is temporary, so keep retrying.
            Err(error) if is_disk_full(&error) => {
                tracing::warn!(
                    %error,
                    "not enough disk space to store a new signing key; retrying"
                );
                sleep(STAMP_KEY_RETRY_DELAY).await;
            }
            Err(error) => {
                tracing::error!(%error, signs = ?keys.kind, "disk error; this node will not \
                     generate any more signing keys");
                return;
            }
        }
    }
}

/// The outcome of one rotation step.
enum StepOutcome {
    /// The step succeeded, or none was due.
    Done,
    /// The cluster rejected the new key or did not respond, so the step must be retried.
    RegistrationFailed,
}

/// Performs the next rotation step. Returns an error if the disk fails.
async fn renew_once(core: &Core, keys: &SigningKeys, wanted: bool) -> io::Result<StepOutcome> {
    if core.ensure_state_valid().is_err() {
        return Ok(StepOutcome::Done);
    }
    let node_id = core.node_id();
    let (registered, log_time) =
        core.with_state(|state| (keys.kind.registered(state), state.log_time()));
    let mut own = registered.iter().filter(|key| key.node_id == node_id);
    let in_use = own.find(|key| key.in_use).map(|key| {
        let lifetime = core.parts.timing.stamp_key_ms;
        let expired = |added_at: Millis| log_time.0 >= added_at.0.saturating_add(lifetime);
        (key.public, key.added_at.is_some_and(expired))
    });
    let files = &*core.parts.files;
    let mut held = keys.secrets.all();
    let public = |key: &SigningKey| *key.public().as_bytes();
    let public_keys: Vec<_> = held.iter().map(|(_, key)| public(key)).collect();
    match Renewal::next_step(&public_keys, in_use, &registered, wanted) {
        Renewal::UpToDate => return Ok(StepOutcome::Done),
        Renewal::DiscardOlder => {
            held.drain(..held.len() - 1);
            keys.secrets.replace(files, held)?;
            return Ok(StepOutcome::Done);
        }
        Renewal::RegisterNewest => {}
        Renewal::Generate => {
            // Keep the current key, because the node signs with it until the new key is registered.
            held.retain(|(_, key)| in_use.is_some_and(|(current, _)| current == public(key)));
            let secret = new_secret(&*core.parts.entropy);
            let key = Arc::new(SigningKey::new(&secret));
            held.push((secret, key));
            keys.secrets.replace(files, held.clone())?;
        }
    }
    let Some((_, newest)) = held.last() else {
        return Ok(StepOutcome::Done);
    };
    let register = keys.kind.register(node_id, Some(public(newest)));
    if let Err(error) = core.write_internal(register, STAMP_KEY_RETRY_DELAY).await {
        tracing::warn!(
            %error,
            signs = ?keys.kind,
            "cannot register this node's signing key; retrying"
        );
        return Ok(StepOutcome::RegistrationFailed);
    }
    Ok(StepOutcome::Done)
}
