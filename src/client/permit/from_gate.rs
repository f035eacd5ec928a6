//! Gate-backed permits, which remain valid as long as the gate's local decision is ALLOW.

use std::sync::{Arc, Mutex};

use refrain_proto::v1::CheckRequest;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Permit, PermitInner};
use crate::{
    Denied, Error,
    decision::evaluate_response,
    gate::{Gate, ResolvedCheck},
};

/// Issues or denies a permit locally. Returns `None` if the decision must be made by the cluster.
pub fn permit(gate: &Gate, request: &CheckRequest) -> Option<Result<Permit, Denied>> {
    let check = gate.shared().resolve(request)?;
    let result = evaluate_response(gate.shared().respond(&check)?, request.min_revision);
    Some(result.map(|allowed| {
        let owned_gate = gate.clone();
        let inner = Arc::new(PermitInner {
            request: request.clone(),
            gate: Some(Box::new(move || {
                owned_gate.shared().allows_for(&check).ok_or_else(|| denial(&owned_gate, &check))
            })),
            state: Mutex::new(Ok((allowed, Instant::now()))),
            ended: CancellationToken::new(),
        });
        let observed = Arc::downgrade(&inner);
        gate.shared()
            .observe(move || observed.upgrade().is_some_and(|inner| inner.state().is_ok()));
        // Check again, in case an update arrived before the observer was registered.
        drop(inner.state());
        let permit = Permit(Arc::clone(&inner));
        // Spawn a task that cancels the permit's tokens when the gate's lease expires.
        tokio::spawn(async move { inner.wait_for_end().await });
        permit
    }))
}

fn denial(gate: &Gate, check: &ResolvedCheck) -> Denied {
    let denied =
        gate.shared().respond(check).and_then(|response| evaluate_response(response, 0).err());
    denied.unwrap_or_else(|| {
        Error::broken("the gate can no longer evaluate checks locally: request a new permit").into()
    })
}
