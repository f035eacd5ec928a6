//! The gate's side of the lease protocol in `docs/design/leases.md`: registration, snapshot
//! download and lease renewal.

use std::{sync::Arc, time::Duration};

use refrain_domain::{
    FEATURE_LEVEL, PartialReplica, Subscription, TokenKey, decision_id::DecisionKey,
};
use refrain_net::sealed::Recipient;
use refrain_proto::v1;
use tokio::{sync::oneshot, time::sleep};

use super::{
    GateOptions,
    state::{Shared, lock, random_id},
};
use crate::{
    Error, Outcome,
    error::SideEffect,
    limits::{DEFAULT_LEASE_MS, LEADER_RETRY_DELAY},
    settings::CallTimeouts,
    stream::ResumableStream,
};

/// Minimum delay before registering again after an error.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// Notifies the caller that the gate has obtained its first lease or has failed to open.
type OpenedSender = oneshot::Sender<Result<(), Error>>;

pub struct LeaseRenewer {
    shared: Arc<Shared>,
    subscription: Subscription,
    exact_up_to: u64,
    /// The next renewal request, with the current registration ID and the last applied position.
    renewal: v1::RenewLeaseRequest,
    /// The duration of the most recent lease.
    lease: Duration,
}

impl LeaseRenewer {
    pub fn new(shared: Arc<Shared>, options: GateOptions) -> Result<Self, Error> {
        let GateOptions { mut namespaces, purposes, exact_up_to } = options;
        let default_namespace = &shared.client.0.settings.namespace;
        if namespaces.is_empty() && !default_namespace.is_empty() {
            namespaces.push(default_namespace.clone());
        }
        let subscription = Some(v1::GateSubscription { namespaces, purposes });
        Ok(Self {
            shared,
            subscription: Subscription::parse(subscription.as_ref())
                .map_err(|error| Error::invalid_setting(error.to_string()))?,
            exact_up_to,
            renewal: v1::RenewLeaseRequest {
                subscription,
                feature_level: FEATURE_LEVEL,
                ..Default::default()
            },
            lease: Duration::from_millis(DEFAULT_LEASE_MS.into()),
        })
    }

    pub async fn run(mut self, opened: OpenedSender) {
        let (stop, mut opened) = (self.shared.stop.clone(), Some(opened));
        let _stopped = self.shared.stopped.clone().drop_guard();
        while !stop.is_cancelled() {
            self.renewal.id = random_id(&self.shared.client);
            let started = self.shared.now();
            let run_session = Box::pin(self.run_session(&mut opened));
            let result = stop.run_until_cancelled(run_session).await;
            self.shared.update(|state| state.expires_at = Duration::ZERO);
            // Releasing the lease is best-effort. If the request is lost, the lease simply expires.
            let _ = self.renew(true).await;
            if let Some(Err(error)) = result {
                *lock(&self.shared.last_error) = Some(error.clone());
                if let Some(opened) = opened.take() {
                    return drop(opened.send(Err(error)));
                }
                // Wait about as long as the failed session lasted. Each retry downloads a new
                // snapshot, so this delay limits the load on the node when snapshots are large.
                let pause =
                    self.shared.now().saturating_sub(started).clamp(MIN_BACKOFF, MAX_BACKOFF);
                stop.run_until_cancelled(sleep(pause)).await;
            }
        }
    }

    /// Registers the gate and renews its lease. Returns when the gate must register again.
    async fn run_session(&mut self, opened: &mut Option<OpenedSender>) -> Result<(), Error> {
        self.register().await?;
        let mut snapshot_position = None;
        if self.renewal.taken.is_none() {
            let replica = tokio::select! {
                replica = self.snapshot() => replica?,
                () = self.stay_registered() => return Ok(()),
            };
            self.renewal.taken = replica.position().cloned();
            snapshot_position.clone_from(&self.renewal.taken);
            self.shared.update(|state| state.replica = Some(replica));
        }
        let deadline = self.shared.now() + self.shared.client.0.settings.timeouts.call;
        while self.renewal.taken.is_some() {
            let sent_at = self.shared.now();
            let response = self.renew(false).await;
            *lock(&self.shared.last_error) = response.as_ref().err().cloned();
            // `lease_ms` is zero while the gate is still catching up, because the leader does not
            // grant a lease until then.
            let granted = response.as_ref().is_ok_and(|response| response.lease_ms > 0);
            match response {
                Ok(response) if response.unknown => break,
                Ok(response)
                    if response.changes.is_none() && self.renewal.taken == snapshot_position =>
                {
                    self.apply_renewal(response, sent_at);
                    return Err(Error::broken(
                        "the gate cannot catch up: changes were made while the gate was \
                         downloading the snapshot, and the leader no longer has those changes (a \
                         large import can cause this)",
                    ));
                }
                Ok(response) => self.apply_renewal(response, sent_at),
                Err(error) if error.is_temporary() && (opened.is_none() || sent_at < deadline) => {
                    sleep(LEADER_RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
            if let Some(opened) = opened.take_if(|_| self.shared.lease().is_ok()) {
                // Ignore a send error. It means that the caller stopped waiting and has already
                // canceled this task.
                let _ = opened.send(Ok(()));
            } else if opened.is_some() && granted && sent_at >= deadline {
                return Err(Error::broken(
                    "timed out waiting for a valid lease: the lease duration must exceed the \
                     round-trip time to the leader",
                ));
            }
        }
        Ok(())
    }

    /// Applies the changes in `response` and extends the lease, as one atomic update. Discards the
    /// replica if the response lacks the required changes or they cannot be applied.
    fn apply_renewal(&mut self, response: v1::RenewLeaseResponse, sent_at: Duration) {
        let lease = Duration::from_millis(response.lease_ms.into());
        self.renewal.taken = self.shared.update(|state| {
            let mut replica = state.replica.take()?;
            replica.apply(response.changes?)?;
            if !lease.is_zero() {
                self.lease = lease;
                // Treat the lease as expired after four fifths of its duration, to leave a margin
                // for clock drift.
                state.expires_at = sent_at + lease * 4 / 5;
            }
            state.replica.insert(replica).position().cloned()
        });
    }

    async fn register(&self) -> Result<(), Error> {
        let client = &self.shared.client;
        let recipient = Recipient::new().map_err(|error| {
            Error::invalid_setting(format!("cannot generate a key pair: {error}"))
        })?;
        let request = v1::RegisterGateRequest {
            id: self.renewal.id,
            service: client.0.settings.service.clone(),
            subscription: self.renewal.subscription.clone(),
            feature_level: FEATURE_LEVEL,
            public_key: recipient.public_key.clone(),
        };
        let response = client.call(SideEffect::Write, request).await?;
        let secret = recipient
            .open(response.encapsulated, &response.token_key)
            .ok_or_else(|| invalid("cannot decrypt the token key"))?;
        let (key, _) =
            self.shared.keys.get_or_init(|| (TokenKey::new(*secret), DecisionKey::derive(&secret)));
        // Fail if the token key has changed. The gate would keep computing subject tokens with the
        // old key, and those tokens would not match any record.
        if *key.expose() != *secret {
            return Err(invalid("the cluster's token key has changed: open a new gate"));
        }
        Ok(())
    }

    async fn snapshot(&self) -> Result<PartialReplica, Error> {
        let client = &self.shared.client;
        let request = v1::GetGateSnapshotRequest {
            subscription: self.renewal.subscription.clone(),
            exact_up_to: self.exact_up_to,
        };
        let (mut chunks, mut replica) =
            (ResumableStream::new(client, SideEffect::Read, client.backup_timeouts()), None);
        loop {
            let chunk = chunks.next(&request).await?;
            let changes = chunk.changes.unwrap_or_default();
            // Only the first chunk of a snapshot contains `rules`. Start a new replica on each such
            // chunk, because the snapshot restarts from the beginning after a failover.
            if !changes.rules.is_empty() {
                replica = Some(PartialReplica::new(
                    self.subscription.clone(),
                    chunk.rows,
                    self.exact_up_to,
                ));
            }
            replica
                .as_mut()
                .and_then(|replica| replica.apply(changes))
                .ok_or_else(|| invalid("cannot decode the snapshot"))?;
            if let Some(complete) = replica.take_if(|replica| replica.position().is_some()) {
                return Ok(complete);
            }
        }
    }

    /// Keeps the gate's registration alive while the snapshot downloads. Returns only if the leader
    /// drops the registration.
    async fn stay_registered(&self) {
        loop {
            sleep(MIN_BACKOFF).await;
            if self.renew(false).await.is_ok_and(|response| response.unknown) {
                return;
            }
        }
    }

    async fn renew(&self, leaving: bool) -> Result<v1::RenewLeaseResponse, Error> {
        // Use a timeout short enough to fail over to another node before the lease expires.
        let timeout = (self.lease / 2).max(MIN_BACKOFF);
        let (timeouts, request) = (
            CallTimeouts { call: timeout, attempt: timeout },
            v1::RenewLeaseRequest {
                leaving,
                services: self.shared.take_callers(),
                mistakes: self.shared.mistakes.take(),
                ..self.renewal.clone()
            },
        );
        self.shared.client.call_with_timeouts(timeouts, SideEffect::Read, request).await
    }
}

fn invalid(message: &str) -> Error {
    Error::invalid_response(Outcome::NotApplied, message)
}
