//! A gate's partial replica. Every check first verifies that the lease is valid.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex, MutexGuard, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use crossbeam_utils::sync::ShardedLock;
use refrain_base::ignore_poison;
use refrain_domain::{
    Decision, DecisionQuery, Millis, Namespace, PartialReplica, PurposeName, Region, ServiceName,
    SubjectToken, TokenKey, Tokenizer, TypeRules, Verdict,
    decision_id::{self, DecisionKey, DecisionScope},
};
use refrain_proto::v1::{CheckRequest, CheckResponse, Identifier, IdentifierWarning};
use tokio_util::sync::CancellationToken;

use super::mistakes::Mistakes;
use crate::{Client, Error, limits::MAX_GATE_SERVICES};

/// A callback that runs after each update, before the update is acknowledged to the cluster.
/// Returning `false` unregisters the callback.
type Observer = Box<dyn Fn() -> bool + Send>;

pub struct Shared {
    pub client: Client,
    /// Random ID that takes the place of the node ID in this gate's decision IDs.
    pub id: u64,
    service: ServiceName,
    pub keys: OnceLock<(TokenKey, DecisionKey)>,
    /// Sharded so that concurrent readers do not contend for a cache line.
    state: ShardedLock<LeasedReplica>,
    observers: Mutex<Vec<Observer>>,
    /// Whether the service configured on the client has made a check since the last lease renewal.
    /// Other services are tracked in `callers`.
    ///
    /// Both fields are sent with each renewal, so that the cluster can list the services that a
    /// higher minimum schema version would reject.
    own_service_seen: AtomicBool,
    callers: Mutex<BTreeMap<ServiceName, u32>>,
    pub(super) mistakes: Mistakes,
    /// The most recent error that prevented the gate from obtaining a lease.
    pub last_error: Mutex<Option<Error>>,
    pub stop: CancellationToken,
    pub stopped: CancellationToken,
}

#[derive(Default)]
pub struct LeasedReplica {
    pub replica: Option<PartialReplica>,
    /// The lease expiry, as time since boot.
    pub expires_at: Duration,
}

/// A parsed check request whose identifiers have been converted to subject tokens.
pub struct ResolvedCheck {
    namespace: Namespace,
    tokens: Vec<SubjectToken>,
    settings: Derivation,
    warnings: Vec<IdentifierWarning>,
    purpose: PurposeName,
    service: ServiceName,
    schema_version: u32,
    min_revision: u64,
    region: Option<Region>,
}

/// The namespace settings with which tokens were derived. The tokens are stale if they change.
#[derive(Clone)]
pub struct Derivation(Option<Region>, TypeRules);

impl Derivation {
    fn of(naming: &Tokenizer<'_>) -> Self {
        Self(naming.country, naming.types.clone())
    }

    pub fn is_current(&self, naming: &Tokenizer<'_>) -> bool {
        self.0 == naming.country && self.1.has_same_settings(naming.types)
    }
}

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    ignore_poison(mutex.lock())
}

pub fn random_id(client: &Client) -> u64 {
    let mut random = [0; 8];
    client.0.settings.entropy.fill(&mut random);
    u64::from_le_bytes(random)
}

impl Shared {
    pub fn new(client: &Client) -> Result<Self, Error> {
        Ok(Self {
            client: client.clone(),
            id: random_id(client),
            service: ServiceName::parse(&client.0.settings.service)
                .map_err(|error| Error::invalid_setting(error.to_string()))?,
            keys: OnceLock::new(),
            state: ShardedLock::default(),
            observers: Mutex::default(),
            own_service_seen: AtomicBool::default(),
            callers: Mutex::default(),
            mistakes: Mistakes::default(),
            last_error: Mutex::default(),
            stop: CancellationToken::new(),
            stopped: CancellationToken::new(),
        })
    }

    pub fn now(&self) -> Duration {
        self.client.0.settings.clock.since_boot()
    }

    /// Calls `f` with the replica and the remaining lease time, or returns `None` if there is no
    /// valid lease.
    ///
    /// `f` must not call this method again. Acquiring the read lock a second time would deadlock if
    /// a writer is waiting.
    fn with_lease<T>(&self, f: impl FnOnce(&PartialReplica, Duration) -> Option<T>) -> Option<T> {
        // A poisoned lock means that an update panicked partway through.
        let state = self.state.read().ok()?;
        let remaining = state.expires_at.checked_sub(self.now())?;
        f(state.replica.as_ref()?, remaining)
    }

    pub fn update<T>(&self, update: impl FnOnce(&mut LeasedReplica) -> T) -> T {
        let mut state = ignore_poison(self.state.write());
        let result = update(&mut state);
        drop(state);
        lock(&self.observers).retain(|observer| observer());
        result
    }

    pub fn observe(&self, observer: impl Fn() -> bool + Send + 'static) {
        lock(&self.observers).push(Box::new(observer));
    }

    #[cfg(feature = "sidecar")]
    pub fn registry(&self) -> Option<std::sync::Arc<refrain_domain::Registry>> {
        self.with_lease(|replica, _| Some(replica.registry()))
    }

    #[cfg(feature = "sidecar")]
    pub fn signal_scope(
        &self,
        namespace: &str,
        identifiers: &[Identifier],
        revision: u64,
    ) -> Option<(Vec<PurposeName>, std::sync::Arc<refrain_domain::Registry>)> {
        let tokens =
            self.with_lease(|replica, _| self.naming(replica, namespace)?.tokens(identifiers).ok());
        let names = [namespace, self.client.0.settings.namespace.as_str()];
        let name = names.into_iter().find(|name| !name.is_empty());
        let namespace = Namespace::parse(name.unwrap_or("default")).ok()?;
        let state = self.state.read().ok()?;
        let replica = state.replica.as_ref()?;
        let purposes = replica.unrecorded_signal_purposes(
            &namespace,
            &tokens.unwrap_or_default(),
            revision,
        )?;
        Some((purposes, replica.registry()))
    }

    pub fn lease(&self) -> Result<Duration, Error> {
        let last_error = || {
            lock(&self.last_error).clone().unwrap_or_else(|| Error::broken("the gate has no lease"))
        };
        self.with_lease(|_, remaining| Some(remaining)).ok_or_else(last_error)
    }

    fn record_caller(&self, service: &ServiceName, version: u32) {
        if *service != self.service || version != self.client.0.settings.schema_version {
            let mut callers = lock(&self.callers);
            if callers
                .get(service)
                .map_or(callers.len() < MAX_GATE_SERVICES - 1, |lowest| version < *lowest)
            {
                callers.insert(service.clone(), version);
            }
        } else {
            self.record_own_service();
        }
    }

    /// Records that a check was made under the service name that the client is configured with.
    /// Writes the flag only if it is not already set, to avoid cache line contention between
    /// threads.
    fn record_own_service(&self) {
        if !self.own_service_seen.load(Relaxed) {
            self.own_service_seen.store(true, Relaxed);
        }
    }

    pub fn take_callers(&self) -> BTreeMap<String, u32> {
        let (mut callers, own_version) =
            (std::mem::take(&mut *lock(&self.callers)), self.client.0.settings.schema_version);
        if self.own_service_seen.swap(false, Relaxed) {
            callers
                .entry(self.service.clone())
                .and_modify(|lowest| *lowest = own_version.min(*lowest))
                .or_insert(own_version);
        }
        callers.into_iter().map(|(service, version)| (service.to_string(), version)).collect()
    }

    fn naming<'a>(&'a self, replica: &'a PartialReplica, namespace: &str) -> Option<Tokenizer<'a>> {
        let namespace =
            if namespace.is_empty() { &self.client.0.settings.namespace } else { namespace };
        replica.naming(&self.keys.get()?.0, namespace)
    }

    pub fn tokens(&self, identifiers: &[Identifier]) -> Option<(Vec<SubjectToken>, Derivation)> {
        self.with_lease(|replica, _| {
            let naming = self.naming(replica, "")?;
            Some((self.own_tokens(&naming, identifiers)?, Derivation::of(&naming)))
        })
    }

    /// Returns the subject tokens for a check by the client's own service.
    pub fn own_tokens(
        &self,
        naming: &Tokenizer<'_>,
        identifiers: &[Identifier],
    ) -> Option<Vec<SubjectToken>> {
        let tokens = naming.tokens(identifiers).ok()?;
        self.mistakes.review(&self.client, naming, &self.service, identifiers).map(|_| tokens)
    }

    /// Evaluates a check against the replica. Avoids cloning the reference-counted names, because
    /// threads would contend on the reference counts.
    pub fn check<T: AsRef<[SubjectToken]>>(
        &self,
        purpose: &str,
        tokens: impl FnOnce(&Tokenizer<'_>) -> Option<T>,
    ) -> Option<Decision> {
        self.record_own_service();
        let version = self.client.0.settings.schema_version;
        self.with_lease(|replica, _| {
            let naming = self.naming(replica, "")?;
            let tokens = tokens(&naming)?;
            replica.decision(naming.namespace, tokens.as_ref(), purpose, &self.service, version)
        })
    }

    /// Parses a request and computes its subject tokens.
    ///
    /// Returns `None` if the request is invalid, asks for a stamp, carries a signal, or needs data
    /// that this gate does not replicate. Such requests are sent to the cluster, which reports any
    /// error.
    pub fn resolve(&self, request: &CheckRequest) -> Option<ResolvedCheck> {
        // Destructured, so that a gate cannot ignore a new field.
        let CheckRequest {
            namespace,
            identifiers,
            purpose,
            schema_version,
            min_revision,
            service,
            want_stamp,
            region,
            gpc,
        } = request;
        let own_version = self.client.0.settings.schema_version;
        self.with_lease(|replica, _| {
            let naming = self.naming(replica, namespace).filter(|_| !want_stamp && !gpc)?;
            let service =
                if service.is_empty() { self.service.clone() } else { service.parse().ok()? };
            Some(ResolvedCheck {
                namespace: naming.namespace.clone(),
                settings: Derivation::of(&naming),
                tokens: naming.tokens(identifiers).ok()?,
                purpose: replica.purpose(purpose)?.into_owned(),
                warnings: self.mistakes.review(&self.client, &naming, &service, identifiers)?,
                service,
                schema_version: if *schema_version == 0 { own_version } else { *schema_version },
                min_revision: *min_revision,
                region: if region.is_empty() { None } else { Some(Region::parse(region).ok()?) },
            })
        })
    }

    /// Returns the remaining lease time if the gate can allow the request locally.
    pub fn allows_for(&self, check: &ResolvedCheck) -> Option<Duration> {
        self.with_lease(|replica, remaining| {
            (self.decide(check, replica, Millis(0))?.decision == Decision::Allow)
                .then_some(remaining)
        })
    }

    pub fn respond(&self, check: &ResolvedCheck) -> Option<CheckResponse> {
        let at = self.client.0.settings.clock.now();
        self.build_response(check, &self.with_lease(|replica, _| self.decide(check, replica, at))?)
    }

    #[cfg(feature = "sidecar")]
    pub fn respond_all(&self, requests: &[CheckRequest]) -> Option<Vec<CheckResponse>> {
        let checks: Vec<ResolvedCheck> =
            requests.iter().map(|request| self.resolve(request)).collect::<Option<_>>()?;
        let at = self.client.0.settings.clock.now();
        let verdicts: Vec<Verdict> = self.with_lease(|replica, _| {
            checks.iter().map(|check| self.decide(check, replica, at)).collect()
        })?;
        checks
            .iter()
            .zip(&verdicts)
            .map(|(checks, verdict)| self.build_response(checks, verdict))
            .collect()
    }

    fn build_response(&self, check: &ResolvedCheck, verdict: &Verdict) -> Option<CheckResponse> {
        self.record_caller(&check.service, check.schema_version);
        let scope = DecisionScope {
            namespace: &check.namespace,
            tokens: &check.tokens,
            purpose: &check.purpose,
            service: check.service.as_str(),
        };
        let outcome = decision_id::DecisionResult {
            node: self.id,
            revision: verdict.revision,
            evaluated_at: verdict.evaluated_at,
            decision: verdict.decision,
        };
        Some(CheckResponse {
            warnings: check.warnings.clone(),
            ..verdict.to_response(self.keys.get()?.1.issue(&scope, &outcome))
        })
    }

    fn decide(
        &self,
        check: &ResolvedCheck,
        replica: &PartialReplica,
        at: Millis,
    ) -> Option<Verdict> {
        self.naming(replica, check.namespace.as_str())
            .filter(|naming| check.settings.is_current(naming))?;
        let purpose = replica.purpose(check.purpose.as_str())?;
        replica.decide(&DecisionQuery {
            namespace: &check.namespace,
            tokens: &check.tokens,
            purpose: &purpose,
            service: &check.service,
            schema_version: check.schema_version,
            min_revision: check.min_revision,
            at,
            region: check.region,
        })
    }
}
