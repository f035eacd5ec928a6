//! The client-facing API: transport-independent call handlers, and the gRPC and REST transports on
//! top of them.
//!
//! A request passes through these layers:
//!
//! 1. [`middleware`] authenticates the caller, checks its permission for this kind of call, and
//!    enforces limits.
//! 2. `grpc` or `rest` decodes the message and passes it to the [`Api`] method of the same name.
//!    [`rpcs`] lists the policy, the method and the routes of each call.
//! 3. [`calls`] implements these methods. Each converts the message ([`convert`]), reads or writes
//!    through `authority`, and converts the result. For an example, see `calls/check`.
//! 4. [`status`] maps a [`Failure`] to a gRPC or HTTP status.
//!
//! The pages in `refrain-web` call the same methods. The [`sidecar`] serves the same transports in
//! front of a gate.

pub mod calls;
mod connections;
pub mod convert;
mod grpc;
pub mod handler;
mod health;
mod ingress;
mod lifetime;
mod limits;
mod long_reads;
pub mod middleware;
mod offload;
mod proxy;
mod rest;
pub mod rpcs;
mod server;
pub mod sidecar;
pub mod signed;
mod snapshots;
pub mod status;
mod view;

use std::{sync::Arc, time::Duration};

use axum::http::{Extensions, HeaderMap};
use refrain_auth::{AuthenticationError, Caller, Pool, PrincipalStore, RateLimiter, Requirements};
use refrain_authority::{Authority, Unavailable};
use refrain_base::clock::{Clock, Entropy};
use refrain_config::{Deadlines, SecretSource, pages::ActivePages, proxies::Rules};
use refrain_domain::{
    Body, CommandOutcome, Millis, Rejection, State, TokenKey, decision_id::DecisionKey,
};
use refrain_feed::Feed;
use refrain_telemetry::metrics::Meters;
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

use self::{
    middleware::{
        access::{self, CallerLimits},
        deadline::Deadline,
        trace,
    },
    offload::Offloads,
    snapshots::SnapshotReads,
    status::{Failure, input},
};

pub use self::{middleware::EXPORT_PATH, server::ApiServer, signed::link::LinkKey};

/// The injected dependencies and settings of the API.
pub struct ApiParts {
    pub authority: Authority,
    pub feed: Feed,
    /// The key that derives subject tokens from identifiers.
    pub token_key: TokenKey,
    pub token_key_source: SecretSource,
    /// Whether nodes also accept the token key for peer authentication. If so, a gate could
    /// impersonate a node, because gates receive the token key.
    pub token_key_admits_peers: bool,
    pub decision_key: DecisionKey,
    /// Key that signs unsubscribe links. These links never expire and can only be used to opt out.
    pub link_key: LinkKey,
    /// Key for signing links that can record an opt-in. It is derived from the peer key, which
    /// gates never receive.
    pub opt_in_link_key: LinkKey,
    pub pages: ActivePages,
    pub proxies: Rules,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub deadlines: Deadlines,
    /// Age at which a client connection is closed gracefully, or zero for no limit.
    pub connection_max_age: Duration,
    /// Validity period of stamps.
    pub stamp_ttl: Duration,
    /// Time within which the events of an erased person are removed.
    pub erasure_period: Duration,
    /// Maximum number of minutes from now until an override expires.
    pub override_max_minutes: u32,
    pub principals: Arc<PrincipalStore>,
    /// Whether to accept non-loopback callers when no principals are configured.
    pub insecure: bool,
    pub meters: Meters,
    /// Ends long-lived calls when the node drains.
    pub drain: CancellationToken,
}

/// The transport-independent API, with one method per call. See [`calls`].
#[derive(Clone)]
pub struct Api(Arc<Shared>);

struct Shared {
    parts: ApiParts,
    watch_snapshots: SnapshotReads,
    backup_snapshots: SnapshotReads,
    gate_snapshots: SnapshotReads,
    /// Limits audit exports. The middleware cannot attribute the console's exports to a principal.
    exports: Pool,
    batches: Offloads,
    batch_writes: calls::batch_write::BatchSlots,
    /// Ensures that only one batch of processing reports is evaluated at a time.
    report_evaluation: Arc<Semaphore>,
    census: calls::statistics::CensusCache,
    alias_scan: calls::aliases::AliasScan,
}

/// The context of one API call: the authenticated caller, the deadline and the rate limiter.
#[derive(Clone)]
pub struct Call {
    caller: Caller,
    deadline: Deadline,
    /// The caller's rate limiter, if it has limits.
    rate_limiter: Option<RateLimiter>,
}

impl Call {
    /// Creates the context for a caller that was authenticated by a console session or a signed
    /// link instead of by the middleware.
    pub fn new(caller: Caller, deadline: Deadline, rate_limiter: Option<RateLimiter>) -> Self {
        Self { caller, deadline, rate_limiter }
    }

    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    pub fn deadline(&self) -> &Deadline {
        &self.deadline
    }

    pub fn rate_limiter(&self) -> Option<&RateLimiter> {
        self.rate_limiter.as_ref()
    }

    /// Counts one call against the caller's rate limit.
    pub fn charge_call(&self) -> Result<(), Failure> {
        if let Some(rate_limiter) = &self.rate_limiter {
            rate_limiter.call(Instant::now())?;
        }
        Ok(())
    }

    /// Counts `count` batch items against the caller's rate limit. Fails if the limit is exceeded.
    fn charge_items(&self, count: usize) -> Result<(), Failure> {
        if let Some(rate_limiter) = &self.rate_limiter {
            rate_limiter.items(count, Instant::now())?;
        }
        Ok(())
    }

    /// Waits until the rate limit allows `count` more stream items, so that a fast sender is
    /// throttled instead of disconnected.
    pub async fn throttle_items(&self, count: usize) -> Result<(), Failure> {
        if let Some(rate_limiter) = &self.rate_limiter {
            // A call that times out while it waits would use up the quota that its retry needs.
            let (now, mut wait) = (Instant::now(), limits::STREAM_THROTTLE_TIMEOUT);
            if let Some(deadline) = self.deadline.requested {
                wait = wait.min((deadline - now) * 3 / 4);
            }
            let ready_at = rate_limiter.items(count, now + wait)?;
            sleep_until(ready_at).await;
        }
        Ok(())
    }
}

impl Api {
    fn new(parts: ApiParts) -> Self {
        Self(Arc::new(Shared {
            parts,
            watch_snapshots: SnapshotReads::default(),
            backup_snapshots: SnapshotReads::default(),
            gate_snapshots: SnapshotReads::default(),
            exports: Pool::new(limits::MAX_CONCURRENT_EXPORTS),
            batches: Offloads::default(),
            batch_writes: calls::batch_write::BatchSlots::default(),
            report_evaluation: Arc::new(Semaphore::new(1)),
            census: calls::statistics::CensusCache::default(),
            alias_scan: calls::aliases::AliasScan::default(),
        }))
    }

    pub fn parts(&self) -> &ApiParts {
        &self.0.parts
    }

    pub fn authority(&self) -> &Authority {
        &self.0.parts.authority
    }

    /// Builds the call context from the caller that the middleware authenticated. Fails if the
    /// request bypassed the access check.
    fn call(&self, headers: &HeaderMap, extensions: &Extensions) -> Result<Call, Failure> {
        let caller = extensions.get::<Caller>();
        if headers.contains_key(refrain_base::IMPLICIT_NAMESPACE_HEADER) {
            self.check_implicit_namespace()?;
        }
        Ok(Call {
            caller: caller.cloned().ok_or(AuthenticationError::TokenMissing)?,
            deadline: self.deadline(headers).with_arrival(extensions),
            rate_limiter: extensions
                .get()
                .map(|CallerLimits { rate_limiter, .. }| rate_limiter.clone()),
        })
    }

    /// Fails if a person who has chosen no namespace is unlikely to mean `default`.
    pub fn check_implicit_namespace(&self) -> Result<(), Failure> {
        let is_required = self.authority().with_local_state(State::requires_namespace);
        (!is_required).ok_or(status::Input::NamespaceRequired.into())
    }

    pub fn deadline(&self, headers: &HeaderMap) -> Deadline {
        Deadline::of(headers, self.parts().deadlines)
    }

    /// Waits until the node drains or is cut off, and returns the error that ends its streams.
    async fn until_streams_end(&self) -> Unavailable {
        tokio::select! {
            () = self.parts().drain.cancelled() => Unavailable::Draining,
            cause = self.authority().until_cut_off() => cause,
        }
    }

    /// Reads the state under the deadline of a unary call. See [`Authority::read`].
    pub async fn read<'a, T>(
        &self,
        call: &Call,
        required: impl Into<Requirements<'a>>,
        query: impl FnOnce(&State, Millis) -> Result<T, Rejection>,
    ) -> Result<T, Failure> {
        self.read_with_deadline(call, call.deadline.step(), required, query).await
    }

    pub async fn read_with_deadline<'a, T>(
        &self,
        call: &Call,
        deadline: Instant,
        required: impl Into<Requirements<'a>>,
        query: impl FnOnce(&State, Millis) -> Result<T, Rejection>,
    ) -> Result<T, Failure> {
        let read = self.authority().read(&call.caller, required, deadline, query);
        Ok(read.await?)
    }

    /// Commits a write under the deadline of a unary call. See [`Authority::write`].
    async fn write(&self, call: &Call, body: Body) -> Result<CommandOutcome, Failure> {
        self.write_with_deadline(call, call.deadline.step(), body).await
    }

    async fn write_with_deadline(
        &self,
        call: &Call,
        deadline: Instant,
        body: Body,
    ) -> Result<CommandOutcome, Failure> {
        Ok(self.authority().write(&call.caller, body, deadline).await?)
    }
}
