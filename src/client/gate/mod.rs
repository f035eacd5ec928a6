//! Gates: in-process decisions from a leased replica.
//!
//! A gate keeps a partial replica of the cluster's state in memory and evaluates checks without a
//! network call. The cluster acknowledges a write only after every gate has applied it or lost its
//! lease, so a gate never returns ALLOW after an acknowledged opt-out.

mod mistakes;
mod renewal;
mod state;

use std::{fmt, sync::Arc, time::Duration};

use refrain_base::ignore_poison;
use tokio::sync::oneshot;
use tokio_util::sync::DropGuard;

pub(super) use self::state::ResolvedCheck;
use refrain_domain::{Decision, SubjectToken};
use refrain_proto::v1::{CheckRequest, CheckResponse, Identifier};

use self::{renewal::LeaseRenewer, state::Shared};
use super::{Allowed, Client, Denied, Error, decision::evaluate_response};

/// Options that select the data that a gate replicates.
#[derive(Debug, Clone)]
pub struct GateOptions {
    /// The namespaces to replicate. If empty, the client's namespace is used.
    pub namespaces: Vec<String>,
    /// The purposes to replicate, including their descendants. If empty, all purposes are
    /// replicated.
    pub purposes: Vec<String>,
    /// The maximum number of records to replicate in full, at about 60 bytes each. Defaults to one
    /// million.
    ///
    /// Above this limit, the gate stores only a compact filter that indicates which subjects may
    /// have records. Checks for those subjects must be sent to the cluster.
    pub exact_up_to: u64,
}

impl Default for GateOptions {
    fn default() -> Self {
        Self { namespaces: Vec::new(), purposes: Vec::new(), exact_up_to: 1_000_000 }
    }
}

/// The result of a local check by a gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Answer {
    /// Processing is permitted.
    Allow,
    /// Processing is denied.
    Deny,
    /// The gate cannot decide locally. Treat this as a denial, or query the cluster with
    /// [`Gate::ask`].
    Ask,
}

/// A person's precomputed subject tokens in the client's namespace, for use in repeated checks.
///
/// The tokens become stale if the namespace's parent, phone country or type settings change. Checks
/// then return [`Answer::Ask`], and you must create a new `Person`.
#[derive(Clone)]
pub struct Person {
    /// ID of the gate that computed the tokens. Another gate may use a different key or namespace.
    gate: u64,
    tokens: Vec<SubjectToken>,
    settings: state::Derivation,
}

/// A handle to an in-process replica that evaluates checks locally.
///
/// Cloning is cheap. The gate releases its lease when the last clone is dropped.
#[derive(Clone)]
pub struct Gate(pub(super) Arc<Handle>);

pub(super) struct Handle {
    shared: Arc<Shared>,
    _stop_on_drop: DropGuard,
}

impl Client {
    /// Opens a gate for all purposes in this client's namespace, and waits for its first lease.
    ///
    /// While the gate is open, this client's permits are also checked through the gate.
    ///
    /// A background task on the current runtime applies updates to the gate. Do not block the
    /// runtime: every write in the cluster waits until that task has applied it or the gate's lease
    /// expires.
    pub async fn gate(&self) -> Result<Gate, Error> {
        self.gate_with(GateOptions::default()).await
    }

    /// Opens a gate like `gate`, but for the namespaces and purposes selected in `options`.
    pub async fn gate_with(&self, options: GateOptions) -> Result<Gate, Error> {
        let (shared, (opened, outcome)) = (Arc::new(Shared::new(self)?), oneshot::channel());
        let gate = Gate(Arc::new(Handle {
            _stop_on_drop: shared.stop.clone().drop_guard(),
            shared: Arc::clone(&shared),
        }));
        tokio::spawn(LeaseRenewer::new(shared, options)?.run(opened));
        outcome.await.map_err(|_| Error::broken("the runtime has shut down"))??;
        *ignore_poison(self.0.gate.lock()) = Arc::downgrade(&gate.0);
        Ok(gate)
    }

    /// Returns the most recently opened gate, unless it has been dropped.
    pub(super) fn current_gate(&self) -> Option<Gate> {
        ignore_poison(self.0.gate.lock()).upgrade().map(Gate)
    }
}

impl Gate {
    /// Checks a person in the client's namespace against the local replica, without a network call.
    pub fn check(&self, person: &[Identifier], purpose: &str) -> Answer {
        let shared = &self.0.shared;
        answer(shared.check(purpose, |naming| shared.own_tokens(naming, person)))
    }

    /// Precomputes a person's subject tokens for repeated checks. Computing the tokens is the most
    /// expensive part of [`Self::check`].
    ///
    /// Returns `None` if an identifier is invalid or the gate has no lease.
    pub fn person(&self, identifiers: &[Identifier]) -> Option<Person> {
        let (tokens, settings) = self.0.shared.tokens(identifiers)?;
        Some(Person { gate: self.0.shared.id, tokens, settings })
    }

    /// Like [`Self::check`], but uses subject tokens that this gate has precomputed.
    pub fn check_person(&self, person: &Person, purpose: &str) -> Answer {
        let shared = &self.0.shared;
        answer(shared.check(purpose, |naming| {
            (person.gate == shared.id && person.settings.is_current(naming))
                .then_some(&person.tokens)
        }))
    }

    /// Like [`Client::check`], but calls the cluster only if the gate cannot decide locally.
    ///
    /// The result includes the reason and the decision ID.
    pub async fn ask(&self, request: CheckRequest) -> Result<Allowed, Denied> {
        match self.answer(&request) {
            Some(response) => evaluate_response(response, request.min_revision),
            None => Box::pin(self.client().check(request)).await,
        }
    }

    /// Runs up to 1,000 checks, and calls the cluster only for checks that the gate cannot decide
    /// locally.
    ///
    /// The results are in request order, and may be evaluated at different revisions.
    pub async fn ask_all(&self, requests: Vec<CheckRequest>) -> Vec<Result<Allowed, Denied>> {
        let local: Vec<_> = requests
            .iter()
            .map(|request| Some(evaluate_response(self.answer(request)?, request.min_revision)))
            .collect();
        let remote: Vec<_> = requests
            .into_iter()
            .zip(&local)
            .filter_map(|(request, local)| local.is_none().then_some(request))
            .collect();
        let mut remote_results =
            if remote.is_empty() { Vec::new() } else { self.client().batch_check(remote).await }
                .into_iter();
        local.into_iter().filter_map(|local| local.or_else(|| remote_results.next())).collect()
    }

    /// Returns the remaining lease time, or the error that explains why the gate has no lease.
    ///
    /// Without a lease, every local check returns [`Answer::Ask`] until the gate acquires a new
    /// one.
    pub fn lease(&self) -> Result<Duration, Error> {
        self.0.shared.lease()
    }

    /// Releases the lease and notifies the cluster. This affects all clones of this gate.
    ///
    /// Call this before the process exits. Otherwise, writes in the cluster are delayed until the
    /// lease expires.
    pub async fn close(&self) {
        self.0.shared.stop.cancel();
        self.0.shared.stopped.cancelled().await;
    }

    #[doc(hidden)]
    pub fn client(&self) -> &Client {
        &self.0.shared.client
    }

    /// Evaluates a check locally. Returns `None` if the check must be sent to the cluster.
    #[doc(hidden)]
    pub fn answer(&self, request: &CheckRequest) -> Option<CheckResponse> {
        self.0.shared.respond(&self.0.shared.resolve(request)?)
    }

    /// Evaluates all checks locally at the same revision. Returns `None` if any check must be sent
    /// to the cluster.
    #[cfg(feature = "sidecar")]
    #[doc(hidden)]
    pub fn answer_all(&self, requests: &[CheckRequest]) -> Option<Vec<CheckResponse>> {
        self.0.shared.respond_all(requests)
    }

    /// Returns the purpose registry, or `None` if the gate has no lease.
    #[cfg(feature = "sidecar")]
    #[doc(hidden)]
    pub fn registry(&self) -> Option<Arc<refrain_domain::Registry>> {
        self.0.shared.registry()
    }

    /// Returns the GPC purposes for which the person had no signal on record at `revision`, and
    /// their registry. Without a lease, uses the last known settings and no records.
    #[cfg(feature = "sidecar")]
    #[doc(hidden)]
    pub fn signal_scope(
        &self,
        namespace: &str,
        identifiers: &[Identifier],
        revision: u64,
    ) -> Option<(Vec<refrain_domain::PurposeName>, Arc<refrain_domain::Registry>)> {
        self.0.shared.signal_scope(namespace, identifiers, revision)
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.0.shared
    }
}

fn answer(decision: Option<Decision>) -> Answer {
    match decision {
        Some(Decision::Allow) => Answer::Allow,
        Some(Decision::Deny) => Answer::Deny,
        None => Answer::Ask,
    }
}

impl fmt::Debug for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Gate").field(&self.lease()).finish()
    }
}

/// Omits the subject tokens, which are personal data.
impl fmt::Debug for Person {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Person(..)")
    }
}
