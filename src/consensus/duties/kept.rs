//! Opt-outs that nobody would send again: kept on this node's disk while it can have nothing committed, and brought in once it can.

use std::io;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use openraft::EntryPayload;
use refrain_domain::{
    Body, Command, KeyFingerprint, Proposal, PurposeName, RefusalKind, ReportSignal, SetPreference,
    State,
};
use refrain_storage::{log::Log, off_thread};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::{
    core::Core,
    errors::{Unavailable, WriteError},
    kept::KeptOptOuts,
    limits::{APPEND_BYTES, KEPT_AT_ONCE, KEPT_TIMEOUT, KEPT_UNDER_WAY},
    raft::types::{EncodedCommand, from_stored},
};

/// Entries of a log among which the cluster's first command is.
const FIRST_ENTRIES: u64 = 64;

impl Core {
    /// Keeps an opt-out that could not be committed, until it can; durable when it returns.
    pub async fn keep(&self, proposal: Proposal) -> Result<(), WriteError> {
        self.may_keep().map_err(WriteError::not_applied)?;
        let kept = self.kept.clone();
        match off_thread(move || kept.keep(&proposal)).await.flatten() {
            Ok(true) => Ok(()),
            Ok(false) => Err(WriteError::not_applied(Unavailable::KeptFull)),
            Err(error) => {
                tracing::error!(%error, "an opt-out could not be kept");
                Err(WriteError::unknown(Unavailable::StorageFailed))
            }
        }
    }

    /// How many opt-outs this node keeps, and every change of that.
    pub fn kept_opt_outs(&self) -> watch::Receiver<usize> {
        self.kept.count()
    }

    /// Whether this node takes opt-outs that it cannot have committed now.
    pub(super) fn keeps(&self) -> bool {
        self.may_keep().is_ok() && !self.kept.is_full()
    }

    /// Whether what this node keeps can ever be brought in.
    fn may_keep(&self) -> Result<(), Unavailable> {
        self.open()?;
        if *self.health.borrow() == Err(Unavailable::Removed).into() {
            return Err(Unavailable::Removed);
        }
        // Nothing of the log is applied before a majority is up: until then, its beginning tells.
        match self
            .with_state(State::key_fingerprint)
            .or(self.created_with)
        {
            None => Err(Unavailable::Starting),
            Some(key) if key == self.parts.key_fingerprint => Ok(()),
            Some(_) => Err(Unavailable::TokenKeyMismatch),
        }
    }

    /// Has a kept opt-out committed. Returns whether it is settled: committed, or refused for good.
    async fn bring_in(&self, proposal: Proposal) -> bool {
        if self.read(Instant::now() + KEPT_TIMEOUT).await.is_err() {
            return false;
        }
        // It was committed after all, though the node did not hear of it. Sent again, it would undo an opt-in that came after it.
        if let Body::SetPreference(set) = &proposal.body
            && self.with_state(|state| state.has_taken(set.request_id))
        {
            return true;
        }
        let refusal = match self.write_kept(&proposal).await {
            Err(WriteError::Refused(refusal)) => refusal,
            written => return written.is_ok(),
        };
        // Its id, its schema version or one of its purposes may be of a time that is over: the opt-out is not.
        let refusal = match self.as_of_now(&proposal) {
            None => refusal,
            Some(anew) => match self.write_kept(&anew).await {
                Err(WriteError::Refused(refusal)) if KeptOptOuts::is_gone(refusal.reason()) => {
                    refusal
                }
                Err(WriteError::Refused(refusal)) => {
                    tracing::warn!(%refusal, "an opt-out that this node keeps is refused; trying again");
                    return false;
                }
                written => return written.is_ok(),
            },
        };
        let (namespace, purposes) = match &proposal.body {
            Body::SetPreference(set) => (Some(&set.namespace), &set.opt_out[..]),
            Body::ReportSignal(report) => (Some(&report.namespace), &[][..]),
            _ => (None, &[][..]),
        };
        tracing::error!(
            namespace = namespace.map(ToString::to_string),
            purposes = purposes.iter().map(PurposeName::as_str).collect::<Vec<_>>().join(", "),
            %refusal,
            "an opt-out that this node had kept is refused, and is forgotten"
        );
        true
    }

    /// A refusal for lack of room counts as none: it is a matter of time.
    async fn write_kept(&self, proposal: &Proposal) -> Result<(), WriteError> {
        let written = self.write(proposal.clone(), Instant::now() + KEPT_TIMEOUT);
        match written.await {
            Err(WriteError::Refused(refusal)) if refusal.kind() == RefusalKind::Exhausted => {
                Err(WriteError::not_applied(Unavailable::Overloaded))
            }
            written => written.map(drop),
        }
    }

    /// The same opt-out as a new request; none if nothing is left of it that can be refused.
    fn as_of_now(&self, proposal: &Proposal) -> Option<Proposal> {
        let body = match &proposal.body {
            Body::SetPreference(set) => {
                let stands = |state: &State| {
                    let one =
                        |it: &&PurposeName| state.preferable(std::slice::from_ref(*it)).is_ok();
                    set.opt_out.iter().filter(one).cloned().collect()
                };
                Body::SetPreference(SetPreference {
                    request_id: self.new_request_id(),
                    opt_out: self.with_state(stands),
                    schema_version: 0,
                    ..set.clone()
                })
            }
            Body::ReportSignal(report) => Body::ReportSignal(ReportSignal {
                request_id: self.new_request_id(),
                schema_version: 0,
                ..report.clone()
            }),
            _ => return None,
        };
        let anew = Proposal {
            body,
            ..proposal.clone()
        };
        anew.validate().is_ok().then_some(anew)
    }
}

/// Brings in what is kept whenever this node serves.
pub async fn bring_in(core: Arc<Core>) {
    let (mut count, mut health) = (core.kept.count(), core.health());
    loop {
        let waits = count.wait_for(|count| *count > 0).await.is_ok();
        if !waits || health.wait_for(|health| health.ready).await.is_err() {
            return;
        }
        match bring_in_some(&core).await {
            Ok(0) => {}
            Ok(left) => {
                tracing::debug!(left, "kept opt-outs could not be brought in yet");
                sleep(KEPT_TIMEOUT).await;
            }
            Err(error) => {
                tracing::error!(%error, "opt-outs that were brought in could not be taken out of the file");
                sleep(KEPT_TIMEOUT).await;
            }
        }
    }
}

/// Returns how many of those that it tried are still to be brought in.
async fn bring_in_some(core: &Core) -> io::Result<usize> {
    let kept = core.kept.clone();
    let next = off_thread(move || kept.next(KEPT_AT_ONCE)).await?;
    let tried = stream::iter(next).map(|proposal| core.bring_in(proposal));
    let settled: Vec<bool> = tried.buffered(KEPT_UNDER_WAY).collect().await;
    let left = settled.iter().filter(|settled| !**settled).count();
    if settled.contains(&true) {
        let brought_in = settled.len() - left;
        tracing::info!(
            brought_in,
            "opt-outs that this node had kept were brought in"
        );
    }
    let kept = core.kept.clone();
    off_thread(move || kept.settle(&settled)).await.flatten()?;
    Ok(left)
}

/// The token key that a cluster was created with, as far as its first entries are in a log.
pub fn created_with(log: &dyn Log) -> io::Result<Option<KeyFingerprint>> {
    for entry in log.read(0..FIRST_ENTRIES, APPEND_BYTES)? {
        if let EntryPayload::Normal(EncodedCommand(bytes)) = from_stored(entry)?.payload
            && let Ok(Command {
                body: Body::Create(create),
                ..
            }) = Command::decode(&bytes)
        {
            return Ok(Some(create.key_fingerprint));
        }
    }
    Ok(None)
}
