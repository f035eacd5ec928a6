//! The only path from an API call to the replicated state. Reads and writes are authorized here
//! before they reach consensus.

mod administration;
mod connectors;
mod gates;
mod keys;
mod parents;
mod shares;
mod writes;

use std::sync::Arc;

use refrain_auth::{
    AccessScope, AuthorizationError, Caller, Permission, PermissionDenied, Requirement,
    Requirements,
};
use refrain_base::limits;
use refrain_consensus::{Consensus, ReportedReply, Usage};
use refrain_domain::{
    Body, CommandOutcome, Evidence, Millis, Namespace, ProcessingReport, Proposal, PurposeName,
    Registry, Rejection, ReportVerdict, Revision, Sealer, ServiceName, State, SubjectToken, Token,
    TokenSettings, Violations,
};
use refrain_proof::JournalSigner;
use refrain_proto::v1::{ExportEvidenceKeysRequest, ExportEvidenceKeysResponse};
use refrain_telemetry::traces;
use tokio::{sync::watch, time::Instant};
use tracing::Instrument as _;

pub use self::{administration::Administration, keys::StampKeys, writes::own_deadline};
pub use refrain_consensus::{
    AckLevel, AddStage, AdminError, ConnectorError, Health, Member, NodeStats, ReplacedOptOut,
    Role, Signer, Unavailable, WriteError,
};

/// Error returned by a read or a write.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// The caller lacks a permission.
    #[error("{0}")]
    Denied(#[from] PermissionDenied),
    /// The request violates a domain rule.
    #[error("{0}")]
    Rejected(#[from] Rejection),
    /// The node cannot serve the request. Nothing was written.
    #[error("{0}")]
    Unavailable(#[from] Unavailable),
    /// The outcome is unknown: the write may have been applied, or may be applied later.
    #[error("{0}")]
    Unknown(Unavailable),
}

impl From<AuthorizationError> for AccessError {
    fn from(error: AuthorizationError) -> Self {
        match error {
            AuthorizationError::Denied(denied) => Self::Denied(denied),
            AuthorizationError::Rejected(rejection) => Self::Rejected(rejection),
        }
    }
}

impl From<WriteError> for AccessError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Rejected(rejection) => Self::Rejected(rejection),
            WriteError::NotApplied { cause: error } => Self::Unavailable(error),
            WriteError::Unknown { cause: error } => Self::Unknown(error),
        }
    }
}

/// Outcome of an opt-out whose sender will not retry it.
#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "almost every value is the large variant, so boxing would only add an allocation"
)]
pub enum SubmitOutcome {
    Applied(CommandOutcome),
    /// The opt-out is queued on this node's disk. It takes effect once the node can reach a quorum
    /// again.
    Spooled,
}

/// A handle to the replicated state that authorizes every access.
#[derive(Clone)]
pub struct Authority {
    consensus: Consensus,
    additions: shares::Additions,
}

impl Authority {
    pub fn new(consensus: Consensus) -> Self {
        Self { consensus, additions: shares::Additions::default() }
    }

    /// Like [`Self::write`], but for an opt-out whose sender will not retry. If the write cannot be
    /// committed immediately, queues it on this node's disk.
    pub async fn write_or_spool(
        &self,
        caller: &Caller,
        body: Body,
        deadline: Instant,
    ) -> Result<SubmitOutcome, AccessError> {
        let written = self.write(caller, body.clone(), self.deadline_before_spooling(deadline));
        let maybe_applied = match written.await {
            Ok(outcome) => return Ok(SubmitOutcome::Applied(outcome)),
            Err(AccessError::Unavailable(_)) => false,
            Err(AccessError::Unknown(_)) => true,
            Err(error) => return Err(error),
        };
        self.spool(caller, body, maybe_applied).await?;
        Ok(SubmitOutcome::Spooled)
    }

    /// Stores an opt-out on this node's disk until it can be committed. On success, the opt-out has
    /// been fsynced. Set `maybe_applied` if an earlier attempt to write it had an unknown outcome.
    ///
    /// The opt-out is replayed whatever the namespace's settings are by then, so its tokens must
    /// not depend on the phone country.
    pub async fn spool(
        &self,
        caller: &Caller,
        body: Body,
        maybe_applied: bool,
    ) -> Result<(), AccessError> {
        self.with_purpose_aliases(|registry| refrain_auth::authorize(caller, &body, registry))?;
        let principal = caller.principal().clone();
        let proposal = Proposal { principal, body };
        proposal.validate()?;
        match self.consensus.spool_opt_out(proposal).await {
            Err(WriteError::NotApplied { cause }) if maybe_applied => {
                Err(AccessError::Unknown(cause))
            }
            spooled => Ok(spooled?),
        }
    }

    /// Returns the time at which to stop waiting for the cluster and queue the opt-out on disk
    /// (spool it) instead.
    ///
    /// - If the node is ready, this is halfway to `deadline`, which leaves time for the disk write.
    /// - If the node is not ready, this is the current time.
    /// - If the node cannot spool, this is `deadline` in either case.
    pub fn deadline_before_spooling(&self, deadline: Instant) -> Instant {
        let now = Instant::now();
        let health = self.health();
        let health = health.borrow();
        match (health.accepts_opt_outs, health.ready) {
            (false, _) => deadline,
            (true, true) => now + deadline.saturating_duration_since(now) / 2,
            (true, false) => now,
        }
    }

    /// Checks that the caller has the required permissions.
    pub fn authorize(
        &self,
        caller: &Caller,
        requirements: &Requirements<'_>,
    ) -> Result<(), PermissionDenied> {
        self.with_purpose_aliases(|registry| caller.authorize(requirements, registry))
    }

    /// Runs an authorization check with the purpose names exactly as given. If the check fails,
    /// runs it again with the registry, so that a renamed purpose also matches under its other
    /// names.
    fn with_purpose_aliases<E>(
        &self,
        authorize: impl Fn(Option<&Registry>) -> Result<(), E>,
    ) -> Result<(), E> {
        authorize(None).or_else(|_| authorize(Some(&self.registry())))
    }

    /// Like [`Self::with_purpose_aliases`], but catches up before it denies a caller whose grants
    /// name purposes. This node may not know a purpose's new name yet.
    async fn authorize_current<E: Into<AccessError>>(
        &self,
        caller: &Caller,
        deadline: Instant,
        authorize: impl Fn(Option<&Registry>) -> Result<(), E>,
    ) -> Result<(), AccessError> {
        let attempt = || self.with_purpose_aliases(&authorize).map_err(Into::into);
        match traces::step("admission").in_scope(attempt) {
            Err(AccessError::Denied(_)) if caller.has_purpose_grants() => {}
            result => return result,
        }
        Box::pin(self.catch_up(deadline)).await?;
        attempt()
    }

    /// Waits until the local state reflects every write that was acknowledged before this call.
    pub async fn catch_up(&self, deadline: Instant) -> Result<(), Unavailable> {
        self.consensus.read(deadline).await.map(drop)
    }

    /// Returns a namespace's token settings from the local state. They may be stale, so pass their
    /// digest to [`Self::write_until`].
    pub fn token_settings(&self, namespace: &Namespace) -> TokenSettings {
        self.consensus.with_state(|state| state.token_settings(namespace))
    }

    /// Returns the local purpose registry. It may be stale, so use it to resolve names but never to
    /// make decisions.
    pub fn registry(&self) -> Arc<Registry> {
        self.consensus.with_state(State::shared_registry)
    }

    /// Queries the local state for metrics. It may be stale, so never use it to make decisions.
    pub fn with_local_state<T>(&self, query: impl FnOnce(&State) -> T) -> T {
        self.consensus.with_state(query)
    }

    /// Returns a namespace's GPC purposes from the local state, which may be stale.
    pub fn signal_purposes(&self, namespace: &Namespace) -> Result<Vec<PurposeName>, Rejection> {
        self.consensus.with_state(|state| state.namespace_signal_purposes(namespace))
    }

    /// Authorizes the caller and performs a linearizable read, which reflects every write
    /// acknowledged before the call.
    ///
    /// `query` receives the state and the time to use for expiry checks. It runs while the state is
    /// locked, so it must be fast.
    pub async fn read<'a, T>(
        &self,
        caller: &Caller,
        requirements: impl Into<Requirements<'a>>,
        deadline: Instant,
        query: impl FnOnce(&State, Millis) -> Result<T, Rejection>,
    ) -> Result<T, AccessError> {
        let at = self.prepare_read(caller, &requirements.into(), deadline).await?;
        self.query(at, query)
    }

    /// Authorizes a read and waits until it is linearizable. All queries share this code.
    async fn prepare_read(
        &self,
        caller: &Caller,
        requirements: &Requirements<'_>,
        deadline: Instant,
    ) -> Result<Millis, AccessError> {
        let authorize = |registry: Option<&Registry>| caller.authorize(requirements, registry);
        self.authorize_current(caller, deadline, authorize).await?;
        self.linearize(deadline).await
    }

    async fn read_without_authorization<T>(
        &self,
        deadline: Instant,
        query: impl FnOnce(&State, Millis) -> Result<T, Rejection>,
    ) -> Result<T, AccessError> {
        self.query(self.linearize(deadline).await?, query)
    }

    /// Waits until the local state is current, and returns the time for expiry checks.
    async fn linearize(&self, deadline: Instant) -> Result<Millis, AccessError> {
        let span = traces::step("authority.read");
        let read = self.consensus.read(deadline);
        let read = read.instrument(span.clone()).await;
        let at =
            read.inspect_err(|error| traces::record(&span, "refrain.reason", error.reason()))?;
        drop(span);
        // If the deadline has passed, the caller has already given up. Return an error even though
        // the read succeeded.
        if Instant::now() >= deadline {
            return Err(Unavailable::Deadline.into());
        }
        Ok(at)
    }

    fn query<T>(
        &self,
        at: Millis,
        query: impl FnOnce(&State, Millis) -> Result<T, Rejection>,
    ) -> Result<T, AccessError> {
        let query = self.consensus.with_loaded_state(|state| query(state, at))??;
        // The state machine may have panicked while this read was waiting for the state lock. If
        // so, the state is invalid, so discard the result.
        self.consensus.ensure_state_valid()?;
        Ok(query)
    }

    /// Returns the cluster administration handle. Requires the `cluster` permission.
    pub fn administration<'a>(
        &'a self,
        caller: &'a Caller,
    ) -> Result<Administration<'a>, PermissionDenied> {
        caller.authorize(&Requirement::everywhere(Permission::Cluster).into(), None)?;
        Ok(Administration { consensus: &self.consensus, principal: caller.principal() })
    }

    /// Returns this node's current gauge values. Requires the `metrics` permission.
    pub fn stats(&self, caller: &Caller) -> Result<NodeStats, PermissionDenied> {
        caller.authorize(&Requirement::everywhere(Permission::Metrics).into(), None)?;
        Ok(self.consensus.stats())
    }

    /// Commits events for the violations found in a service's processing reports. Reports without a
    /// violation create no event and only increase the service's report count.
    ///
    /// An `OVERLOADED` error means that nothing was written. After a `DEADLINE` error, the
    /// violations may still be committed.
    pub async fn report_violations<'a>(
        &self,
        caller: &Caller,
        requirements: impl Into<Requirements<'a>>,
        (service, evaluated, found): (&ServiceName, u64, Vec<Violations>),
        deadline: Instant,
    ) -> Result<(), AccessError> {
        self.authorize(caller, &requirements.into())?;
        let reported = self.consensus.record_violations(service, evaluated, found, deadline);
        reported.await.map_err(|error| match error {
            Unavailable::Deadline => AccessError::Unknown(error),
            other => other.into(),
        })
    }

    /// Queues evaluated reports for storage, for `ListProcessing`.
    pub fn retain_reports<'a>(
        &self,
        caller: &Caller,
        evaluated: impl Iterator<Item = (&'a ProcessingReport, ReportVerdict)>,
    ) {
        self.consensus.store_reports(caller.principal(), evaluated);
    }

    /// Collects the retained reports about a person from all nodes. Also returns the number of
    /// nodes that did not respond.
    pub async fn retained_reports(
        &self,
        caller: &Caller,
        namespace: &Namespace,
        tokens: &[Token],
        limit: usize,
        deadline: Instant,
    ) -> Result<(ReportedReply, u32), PermissionDenied> {
        self.authorize(caller, &Requirement::over(Permission::Audit, Some(namespace)).into())?;
        Ok(self.consensus.find_reports(namespace, tokens, limit, deadline).await)
    }

    /// Returns the revision of a person's last change, according to the local state. The result may
    /// be stale, so use it only as a hint that a new read is needed.
    pub fn last_change(&self, namespace: &Namespace, tokens: &[SubjectToken]) -> Revision {
        let last = self.consensus.with_state(|state| state.last_revisions(namespace, tokens));
        last.iter().map(|entry| entry.1).max().unwrap_or_default()
    }

    /// Returns the timestamp for a generated ID. This is the node's clock, clamped to within one
    /// second of the median of the members' clocks.
    pub fn time_for_ids(&self) -> Millis {
        self.consensus.time_for_ids()
    }

    /// Returns a timestamp for the ID of a request that arrived at `arrived_at`.
    ///
    /// Every write that was acknowledged before the arrival has an earlier timestamp, even if this
    /// node's clock is wrong. Writes from during a wait of more than [`limits::UNCAPPED_WAIT`] do
    /// not. After such a wait, neither does a write that a former leader dated in the future.
    ///
    /// A request that is read right after a pause of the process has waited since the pause began.
    pub async fn linearizable_time(
        &self,
        arrived_at: Instant,
        deadline: Instant,
    ) -> Result<Millis, Unavailable> {
        let arrived_at = refrain_base::pauses::earliest_arrival(arrived_at);
        self.consensus.read(deadline).await?;
        let Millis(log_time) = self.consensus.with_state(State::log_time);
        let Millis(now) = self.time_for_ids();
        let mut at = if log_time.saturating_sub(now) > limits::MAX_CLOCK_AHEAD_MS {
            // An opt-in with a date in the future would outrank later opt-outs from lists.
            now
        } else {
            log_time.saturating_add(1).max(now.saturating_sub(limits::MAX_ID_CLOCK_SKEW_MS))
        };
        // Log time now includes the writes that other nodes acknowledged during the wait.
        if arrived_at.elapsed() > limits::UNCAPPED_WAIT {
            let Millis(arrival) = self.consensus.leader_time_at(arrived_at, deadline).await?;
            at = at.min(arrival.saturating_add(1));
        }
        Ok(Millis(at).min(Millis::MAX))
    }

    /// Returns this node's usage counters: the number of calls from each service, and the number of
    /// checks that returned ALLOW because of an override.
    pub fn usage(&self) -> &Usage {
        self.consensus.usage()
    }

    /// Returns the latest revision that this node has applied.
    pub fn revision(&self) -> Revision {
        self.consensus.with_state(State::revision)
    }

    /// Returns a purpose's schema floor from the local state. It may be stale, so use it only for
    /// display.
    pub fn schema_floor(&self, purpose: &PurposeName) -> u32 {
        self.consensus.with_state(|state| state.schema_floor(Some(purpose)))
    }

    /// Returns whether `schema_version` is below the floor of any of the purposes. The result may
    /// be stale, so use it only for statistics.
    pub fn is_below_floor(&self, purposes: &[PurposeName], schema_version: u32) -> bool {
        self.consensus.with_state(|state| {
            let needed = purposes.iter().filter_map(|purpose| state.schema_needed(purpose));
            needed.max().is_some_and(|needed| schema_version < needed)
        })
    }

    /// Decrypts evidence. `read_at` is the revision of the audit event that recorded this access.
    /// Returns `None` if the evidence was erased after that event.
    pub async fn open_evidence(
        &self,
        caller: &Caller,
        namespace: &Namespace,
        read_at: Revision,
        deadline: Instant,
    ) -> Result<Option<Evidence>, AccessError> {
        let requirement = Requirement::within(Permission::Evidence, namespace, AccessScope::All);
        self.authorize(caller, &requirement.into())?;
        Ok(self.consensus.open_evidence(read_at, deadline).await?)
    }

    /// Returns this node's stamp signer. If the node has no active key, creates one and waits
    /// briefly for it to become active.
    pub async fn signer(&self, deadline: Instant) -> Option<Signer> {
        self.consensus.signer(deadline).await
    }

    /// Returns the key used to encrypt new evidence, waiting until the key has been replicated.
    pub async fn sealer(&self, deadline: Instant) -> Result<Sealer, Unavailable> {
        self.consensus.ensure_sealing_key()?;
        tokio::select! {
            biased;
            sealer = self.consensus.sealer(deadline) => sealer,
            cause = self.consensus.until_cut_off() => Err(cause),
        }
    }

    /// Returns a page of evidence keys. Requires unrestricted `backup` and `evidence` permissions.
    pub async fn export_evidence_keys(
        &self,
        caller: &Caller,
        request: ExportEvidenceKeysRequest,
        deadline: Instant,
    ) -> Result<ExportEvidenceKeysResponse, AccessError> {
        self.authorize(caller, &refrain_auth::key_export())?;
        let page = self.consensus.export_evidence_keys(caller.principal(), request, deadline);
        Ok(Box::pin(page).await?)
    }

    /// Returns this node's checkpoint signer. If the node has no active key, creates one and waits
    /// briefly for it to become active.
    pub async fn journal_signer(&self, deadline: Instant) -> Option<JournalSigner> {
        self.consensus.journal_signer(deadline).await
    }

    pub fn node_id(&self) -> u64 {
        self.consensus.node_id()
    }

    /// Subscribes to the number of opt-outs spooled on this node.
    pub fn spooled_opt_outs(&self) -> watch::Receiver<usize> {
        self.consensus.spooled_count()
    }

    /// Subscribes to whether this node has been without a quorum for longer than an election takes.
    pub fn cut_off(&self) -> watch::Receiver<bool> {
        self.consensus.cut_off()
    }

    pub fn ensure_not_cut_off(&self) -> Result<(), Unavailable> {
        self.consensus.ensure_not_cut_off()
    }

    /// Waits until this node is cut off, and returns the error for its calls.
    pub async fn until_cut_off(&self) -> Unavailable {
        self.consensus.until_cut_off().await
    }

    /// Subscribes to this node's health status.
    pub fn health(&self) -> watch::Receiver<Health> {
        self.consensus.health()
    }
}

/// Rejects a request whose schema version or minimum revision is ahead of the state. A value of 0
/// skips the corresponding check.
pub fn check_not_ahead(
    state: &State,
    schema_version: u32,
    min_revision: Revision,
) -> Result<(), Rejection> {
    state.registry().check_schema(schema_version)?;
    let (requested, reached) = (min_revision, state.revision());
    if requested > reached {
        return Err(Rejection::RevisionAhead { asked: requested, reached });
    }
    Ok(())
}
