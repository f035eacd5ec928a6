//! Packs concurrent writes into shared log entries, which saves most of their cost in Raft.
//!
//! There is no timer: a pack has the writes that arrived before its task next ran. A follower
//! forwards a pack in one request.

use std::sync::Arc;

use futures::{StreamExt as _, stream::FuturesUnordered};
use refrain_domain::{Cost, EncodedProposal, Reply};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout_at},
};
use tracing::{Instrument as _, Span};

use crate::{
    core::{
        Core,
        write_queue::{AckLevel, WaitingWrite},
    },
    errors::{Unavailable, WriteError},
    limits::MAX_WAITING_WRITES,
};

impl Core {
    /// Makes one attempt at a write together with others. Returns `None` if it was not sent.
    pub(super) async fn try_packed(
        &self,
        ack_level: AckLevel,
        proposal: &EncodedProposal,
        deadline: Instant,
    ) -> Option<Result<Vec<Reply>, WriteError>> {
        if !proposal.body().can_share_entry() {
            return None;
        }
        let (replies, receiver) = oneshot::channel();
        let write = WaitingWrite {
            proposal: proposal.clone(),
            ack_level,
            deadline,
            span: Span::current(),
            replies,
        };
        self.waiting_writes.try_send(write).ok()?;
        // The sender is dropped at the deadline or at shutdown.
        receiver.await.unwrap_or(Some(Err(WriteError::unknown(Unavailable::Deadline))))
    }
}

/// Sends the waiting writes. The callers' concurrency limits bound the packs in flight.
pub async fn run(core: Arc<Core>, mut waiting: mpsc::Receiver<WaitingWrite>) {
    let mut in_flight = FuturesUnordered::new();
    let mut writes = Vec::new();
    loop {
        tokio::select! {
            biased;
            Some(()) = in_flight.next() => {}
            1.. = waiting.recv_many(&mut writes, MAX_WAITING_WRITES) => {
                in_flight.extend(split(&mut writes).into_iter().map(|pack| send(&core, pack)));
            }
            else => return,
        }
    }
}

/// Moves the writes whose callers are still waiting into packs with one level of acknowledgment.
fn split(writes: &mut Vec<WaitingWrite>) -> Vec<Vec<WaitingWrite>> {
    writes.retain(|write| !write.replies.is_closed());
    writes.sort_by_key(|write| write.ack_level);
    let mut packs: Vec<Vec<WaitingWrite>> = Vec::new();
    let mut total = Cost::default();
    for write in writes.drain(..) {
        total = total + write.proposal.cost();
        match packs.last_mut() {
            Some(pack) if total.fits_entry() && pack[0].ack_level == write.ack_level => {
                pack.push(write);
            }
            _ => {
                total = write.proposal.cost();
                packs.push(vec![write]);
            }
        }
    }
    packs
}

async fn send(core: &Core, pack: Vec<WaitingWrite>) {
    let mut result = None;
    if let [first, _, ..] = &pack[..] {
        let deadline = pack.iter().map(|write| write.deadline).fold(first.deadline, Instant::max);
        let proposals: Vec<_> = pack.iter().map(|write| write.proposal.clone()).collect();
        // The steps of the commit belong to the first write that is traced.
        let span = pack.iter().map(|write| &write.span).find(|span| !span.is_none());
        let span = span.cloned().unwrap_or_else(Span::none);
        // Boxed, because a write that is alone does not need this future.
        let sent = Box::pin(timeout_at(deadline, core.send_to_leader(first.ack_level, &proposals)));
        let Ok(replies) = sent.instrument(span).await else {
            return;
        };
        result = Some(replies.map(Vec::into_iter));
    }
    for write in pack {
        let replies = result.as_mut().map(|result| match result {
            Ok(replies) => Ok(replies.take(write.proposal.count()).collect()),
            Err(error) => Err(error.clone()),
        });
        // The caller may have reached its deadline.
        let _ = write.replies.send(replies);
    }
}
