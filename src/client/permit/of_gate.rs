//! A permit that lasts for as long as a gate allows it by itself.

use std::sync::{Arc, Mutex};

use refrain_proto::v1::CheckRequest;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Held, Permit};
use crate::{
    Denied, Error,
    check::judge,
    gate::{Asked, Gate},
};

/// None where only the cluster can tell.
pub fn permit(gate: &Gate, question: &CheckRequest) -> Option<Result<Permit, Denied>> {
    let asked = gate.shared().read(question)?;
    let answer = judge(gate.shared().answer(&asked)?, question.min_revision);
    Some(answer.map(|allowed| {
        let own = gate.clone();
        let held = Arc::new(Held {
            question: question.clone(),
            gate: Some(Box::new(move || {
                own.shared()
                    .allows_for(&asked)
                    .ok_or_else(|| why_not(&own, &asked))
            })),
            state: Mutex::new(Ok((allowed, Instant::now()))),
            ended: CancellationToken::new(),
        });
        let observed = Arc::downgrade(&held);
        gate.shared()
            .observe(move || observed.upgrade().is_some_and(|it| it.state().is_ok()));
        // A change may have come before it was observed.
        drop(held.state());
        let permit = Permit(Arc::clone(&held));
        // Cancels its tokens at the end of the lease.
        tokio::spawn(async move { held.end().await });
        permit
    }))
}

fn why_not(gate: &Gate, asked: &Asked) -> Denied {
    let denied = gate
        .shared()
        .answer(asked)
        .and_then(|it| judge(it, 0).err());
    denied.unwrap_or_else(|| Error::broken("the gate can't tell any more: ask again").into())
}
