//! The gate's side of `docs/leases.md`: register, take a snapshot, and renew the lease with each change.

use std::{sync::Arc, time::Duration};

use refrain_domain::{Excerpt, FEATURE_LEVEL, Subscription, TokenKey, decision_id::DecisionKey};
use refrain_net::sealed::Recipient;
use refrain_proto::v1::{self, gate_service_client::GateServiceClient};
use tokio::{sync::oneshot, time::sleep};

use super::{
    GateOptions,
    held::{Shared, lock, random_id},
};
use crate::{
    Error, Outcome,
    error::Effect,
    limits::{LEASE_MS, RETRY_PAUSE},
    settings::Limits,
    stream::Resumed,
};

/// Before it registers again after an error.
const PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Is told of the first lease, or of an error before that.
type Opened = oneshot::Sender<Result<(), Error>>;

pub struct Follower {
    shared: Arc<Shared>,
    to: Subscription,
    exact_up_to: u64,
    /// Who it is now, and how far.
    renewal: v1::RenewLeaseRequest,
    /// The length of the last lease.
    lease: Duration,
}

impl Follower {
    pub fn new(shared: Arc<Shared>, options: GateOptions) -> Result<Self, Error> {
        let GateOptions {
            mut namespaces,
            purposes,
            exact_up_to,
        } = options;
        let own = &shared.client.0.settings.namespace;
        if namespaces.is_empty() && !own.is_empty() {
            namespaces.push(own.clone());
        }
        let subscription = Some(v1::GateSubscription {
            namespaces,
            purposes,
        });
        Ok(Self {
            shared,
            to: Subscription::parse(subscription.as_ref())
                .map_err(|why| Error::setting(why.to_string()))?,
            exact_up_to,
            renewal: v1::RenewLeaseRequest {
                subscription,
                feature_level: FEATURE_LEVEL,
                ..Default::default()
            },
            lease: Duration::from_millis(LEASE_MS.into()),
        })
    }

    pub async fn run(mut self, opened: Opened) {
        let (stop, mut opened) = (self.shared.stop.clone(), Some(opened));
        let _stopped = self.shared.stopped.clone().drop_guard();
        while !stop.is_cancelled() {
            self.renewal.id = random_id(&self.shared.client);
            let began = self.shared.now();
            let live = Box::pin(self.live(&mut opened));
            let ended = stop.run_until_cancelled(live).await;
            self.shared.change(|held| held.until = Duration::ZERO);
            // If this isn't heard, the lease ends by itself.
            let _ = self.renew(true).await;
            if let Some(Err(why)) = ended {
                *lock(&self.shared.trouble) = Some(why.clone());
                if let Some(opened) = opened.take() {
                    return drop(opened.send(Err(why)));
                }
                // As long as it has tried: a snapshot in vain costs the node much.
                let pause = self
                    .shared
                    .now()
                    .saturating_sub(began)
                    .clamp(PAUSE, PAUSE_MAX);
                stop.run_until_cancelled(sleep(pause)).await;
            }
        }
    }

    /// One registration, until it takes another.
    async fn live(&mut self, opened: &mut Option<Opened>) -> Result<(), Error> {
        self.register().await?;
        let mut of_snapshot = None;
        if self.renewal.taken.is_none() {
            let excerpt = tokio::select! {
                excerpt = self.snapshot() => excerpt?,
                () = self.stay_registered() => return Ok(()),
            };
            self.renewal.taken = excerpt.position().cloned();
            of_snapshot.clone_from(&self.renewal.taken);
            self.shared.change(|held| held.excerpt = Some(excerpt));
        }
        let given_up = self.shared.now() + self.shared.client.0.settings.limits.call;
        while self.renewal.taken.is_some() {
            let asked = self.shared.now();
            let answer = self.renew(false).await;
            *lock(&self.shared.trouble) = answer.as_ref().err().cloned();
            // None is granted while it catches up.
            let granted = answer.as_ref().is_ok_and(|it| it.lease_ms > 0);
            match answer {
                Ok(answer) if answer.unknown => break,
                Ok(answer) if answer.changes.is_none() && self.renewal.taken == of_snapshot => {
                    self.take(answer, asked);
                    return Err(Error::broken(
                        "more has changed during the snapshot than the leader remembers, as in a large import",
                    ));
                }
                Ok(answer) => self.take(answer, asked),
                Err(why) if why.is_temporary() && (opened.is_none() || asked < given_up) => {
                    sleep(RETRY_PAUSE).await;
                }
                Err(why) => return Err(why),
            }
            if let Some(opened) = opened.take_if(|_| self.shared.lease().is_ok()) {
                // Whoever doesn't wait any more has stopped it.
                let _ = opened.send(Ok(()));
            } else if opened.is_some() && granted && asked >= given_up {
                return Err(Error::broken(
                    "no lease came in time: leases have to be longer than the way to the leader and back",
                ));
            }
        }
        Ok(())
    }

    /// Changes and lease come in force together. Without changes that fit, it holds nothing any more.
    fn take(&mut self, answer: v1::RenewLeaseResponse, asked: Duration) {
        let lease = Duration::from_millis(answer.lease_ms.into());
        self.renewal.taken = self.shared.change(|held| {
            let mut excerpt = held.excerpt.take()?;
            excerpt.take(answer.changes?)?;
            if !lease.is_zero() {
                self.lease = lease;
                // A fifth is for clocks that drift.
                held.until = asked + lease * 4 / 5;
            }
            held.excerpt.insert(excerpt).position().cloned()
        });
    }

    async fn register(&self) -> Result<(), Error> {
        let client = &self.shared.client;
        let recipient =
            Recipient::new().map_err(|why| Error::setting(format!("no key can be made: {why}")))?;
        let request = v1::RegisterGateRequest {
            id: self.renewal.id,
            service: client.0.settings.service.clone(),
            subscription: self.renewal.subscription.clone(),
            feature_level: FEATURE_LEVEL,
            public_key: recipient.public_key.clone(),
        };
        let answer = client
            .call(Effect::Changes, request, GateServiceClient::register_gate)
            .await?;
        let secret = recipient
            .open(answer.encapsulated, &answer.token_key)
            .ok_or_else(|| invalid("the token key can't be opened"))?;
        let (key, _) = self
            .shared
            .keys
            .get_or_init(|| (TokenKey::new(*secret), DecisionKey::derive(&secret)));
        // Tokens that were made before would name nobody.
        if *key.expose() != *secret {
            return Err(invalid(
                "the cluster has another token key now: open a new gate",
            ));
        }
        Ok(())
    }

    async fn snapshot(&self) -> Result<Excerpt, Error> {
        let client = &self.shared.client;
        let request = v1::GetGateSnapshotRequest {
            subscription: self.renewal.subscription.clone(),
            exact_up_to: self.exact_up_to,
        };
        let (mut pieces, mut excerpt) = (
            Resumed::new(client, Effect::Reads, client.backup_patience()),
            None,
        );
        loop {
            let piece = pieces
                .next(&request, GateServiceClient::get_gate_snapshot)
                .await?;
            let changes = piece.changes.unwrap_or_default();
            // Also when another node begins anew.
            if !changes.rules.is_empty() {
                excerpt = Some(Excerpt::new(self.to.clone(), piece.rows, self.exact_up_to));
            }
            excerpt
                .as_mut()
                .and_then(|it| it.take(changes))
                .ok_or_else(|| invalid("the snapshot can't be read"))?;
            if let Some(whole) = excerpt.take_if(|it| it.position().is_some()) {
                return Ok(whole);
            }
        }
    }

    /// Ends only if it was struck off all the same.
    async fn stay_registered(&self) {
        loop {
            sleep(PAUSE).await;
            if self.renew(false).await.is_ok_and(|it| it.unknown) {
                return;
            }
        }
    }

    async fn renew(&self, leaving: bool) -> Result<v1::RenewLeaseResponse, Error> {
        // Short enough to reach another node within the lease.
        let patience = (self.lease / 2).max(PAUSE);
        let (limits, request) = (
            Limits {
                call: patience,
                attempt: patience,
            },
            v1::RenewLeaseRequest {
                leaving,
                services: self.shared.take_askers(),
                ..self.renewal.clone()
            },
        );
        self.shared
            .client
            .call_within(
                limits,
                Effect::Reads,
                request,
                GateServiceClient::renew_lease,
            )
            .await
    }
}

fn invalid(why: &str) -> Error {
    Error::invalid_answer(Outcome::NotApplied, why)
}
