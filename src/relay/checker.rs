//! Runs a check for each message in a batch and decides how to handle the message.

use std::{iter::repeat, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::join_all;
use refrain_client::{
    Allowed, Cause, Client, Denied,
    gate::{Gate, GateOptions},
    identifier,
};
use refrain_command::CommandError;
use refrain_proto::v1::{CheckRequest, Identifier, Reason};
use tokio::time::Instant;

use super::extract::{Bypass, Extracted};

/// Maximum time between a decision and the moment that the relay starts sending the message.
pub const MAX_DECISION_AGE: Duration = Duration::from_millis(100);

/// Maximum number of checks per call. Splitting a batch into several calls lets the node sign
/// stamps on several threads.
const CHECKS_PER_CALL: usize = 250;

/// Error reasons that indicate a problem with the message itself. If a check fails with one of
/// these reasons, the message is treated as unreadable. After any other error, the check is
/// retried. That includes an undeclared type, which would otherwise drain the whole queue.
const UNREADABLE_REASONS: [&str; 3] =
    ["IDENTIFIER_INVALID", "DUPLICATE_IDENTIFIER", "TOO_MANY_IDENTIFIERS"];

pub enum Disposition {
    Allowed(Allowed),
    Bypassed(Bypass),
    Denied(Reason),
    Unreadable(&'static str),
    /// The message may be forwarded, but the broker rejects it.
    Undeliverable(&'static str),
}

pub struct MessageChecker {
    client: Client,
    gate: Option<Gate>,
    /// Check request with every field set except the identifiers.
    template: CheckRequest,
}

impl MessageChecker {
    /// Creates a checker, and validates `template` by running a check for a dummy identifier.
    ///
    /// Fails if the cluster returns a permanent error, such as an unknown purpose. Succeeds if the
    /// cluster is unavailable, because messages can wait until it recovers.
    pub async fn new(
        client: Client,
        template: CheckRequest,
        use_gate: bool,
    ) -> Result<Self, CommandError> {
        let mut checker = Self { client, gate: None, template };
        let trial = checker.request_for(&[identifier::sha256("account", [0; 32])]);
        if let Err(Cause::Unanswered(error)) =
            checker.client.check(trial).await.map_err(|denied| denied.cause)
            && !error.is_temporary()
        {
            return Err(error.into());
        }
        if use_gate {
            let options = GateOptions {
                purposes: vec![checker.template.purpose.clone()],
                ..Default::default()
            };
            checker.gate = Some(checker.client.gate_with(options).await?);
        }
        Ok(checker)
    }

    pub async fn close(&self) {
        if let Some(gate) = &self.gate {
            gate.close().await;
        }
    }

    fn request_for(&self, identifiers: &[Identifier]) -> CheckRequest {
        CheckRequest { identifiers: identifiers.to_vec(), ..self.template.clone() }
    }

    /// Checks a batch of messages. Returns the action to take for each message, and the time of the
    /// oldest decision. If this method fails, the caller must retry the batch.
    pub async fn check_batch(
        &self,
        messages: &[&Extracted],
    ) -> Result<(Vec<Disposition>, Instant)> {
        let known = |message: &Extracted| {
            let bypassed = message.bypass.map(Disposition::Bypassed);
            bypassed.or(message.problem.map(Disposition::Unreadable))
        };
        let to_check = messages.iter().filter(|message| known(message).is_none());
        let to_check: Vec<_> = to_check.map(|message| &*message.identifiers).collect();
        let (results, decided_at) = self.check(&to_check).await;
        let results = results.into_iter().map(|result| self.classify(result));
        let mut results = results.collect::<Result<Vec<_>>>()?.into_iter();
        let dispositions = messages.iter().map(|message| known(message).or_else(|| results.next()));
        let mut dispositions = dispositions
            .collect::<Option<Vec<_>>>()
            .context("the cluster returned too few results")?;

        // An opt-out takes precedence over any problem, so check the identifiers of unreadable
        // messages one by one.
        let (owners, singles): (Vec<_>, Vec<_>) = (0..messages.len())
            .filter(|index| matches!(dispositions[*index], Disposition::Unreadable(_)))
            .flat_map(|index| repeat(index).zip(messages[index].identifiers.chunks(1)))
            .unzip();
        for (owners, singles) in owners.chunks(CHECKS_PER_CALL).zip(singles.chunks(CHECKS_PER_CALL))
        {
            for (index, result) in owners.iter().zip(self.check(singles).await.0) {
                // On its own, an identifier whose type was never written cannot be checked.
                let error = result.as_ref().err().and_then(Denied::error);
                if error.is_some_and(|error| error.reason() == "IDENTIFIER_TYPE_UNDECLARED") {
                    continue;
                }
                let result = self.classify(result)?;
                if matches!(result, Disposition::Denied(reason) if outranks_unreadable(reason)) {
                    dispositions[*index] = result;
                }
            }
        }
        Ok((dispositions, decided_at))
    }

    async fn check(&self, to_check: &[&[Identifier]]) -> (Vec<Result<Allowed, Denied>>, Instant) {
        let calls = to_check.chunks(CHECKS_PER_CALL).map(async |chunk| {
            let requests =
                || chunk.iter().map(|identifiers| self.request_for(identifiers)).collect();
            if let Some(gate) = &self.gate {
                // The gate answers some checks locally and forwards the rest to the cluster. If
                // forwarding is slow, the local decisions are too old by the time it completes. In
                // that case, discard the results and send the whole chunk to the cluster.
                let (started, results) = (Instant::now(), gate.ask_all(requests()).await);
                if started.elapsed() < MAX_DECISION_AGE / 2 {
                    return (started, results);
                }
            }
            let results = self.client.batch_check(requests()).await;
            (Instant::now(), results)
        });
        let (times, results): (Vec<_>, Vec<_>) = join_all(calls).await.into_iter().unzip();
        let decided_at = times.into_iter().min().unwrap_or_else(Instant::now);
        (results.into_iter().flatten().collect(), decided_at)
    }

    fn classify(&self, result: Result<Allowed, Denied>) -> Result<Disposition> {
        match result.map_err(|denied| denied.cause) {
            Ok(allowed) => {
                // Do not require a stamp for an ALLOW that results from an override, because such
                // decisions are never stamped.
                let needs_stamp =
                    self.template.want_stamp && allowed.answer().override_id.is_empty();
                ensure!(
                    !needs_stamp || !allowed.answer().stamp.is_empty(),
                    "the node has no stamp signing key yet"
                );
                Ok(Disposition::Allowed(allowed))
            }
            Err(Cause::Decided(result)) => Ok(Disposition::Denied(result.reason())),
            Err(Cause::Unanswered(error)) => {
                match UNREADABLE_REASONS.into_iter().find(|reason| *reason == error.reason()) {
                    Some(reason) => Ok(Disposition::Unreadable(reason)),
                    None => bail!(
                        "the cluster returned no decision: {} ({})",
                        error.message(),
                        error.reason()
                    ),
                }
            }
        }
    }
}

/// Returns whether the denial of one identifier settles a message that is otherwise unreadable.
fn outranks_unreadable(reason: Reason) -> bool {
    match reason {
        Reason::OptedOut | Reason::Bounced => true,
        Reason::Unspecified
        | Reason::DefaultDeny
        | Reason::OptedIn
        | Reason::DefaultAllow
        | Reason::Essential
        | Reason::Overridden
        | Reason::Unconfirmed
        | Reason::ConsentEnded => false,
    }
}
