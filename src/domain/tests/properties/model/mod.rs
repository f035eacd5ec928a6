//! A naive reference model of the rules, independent of `State`. It stores every change and answers
//! queries by linear scan.

mod anomalies;
mod evidence;
mod imports;
mod members;
mod purposes;
mod rules;
mod writes;

use crate::*;

/// A preference change for one subject and one purpose.
struct PastChange {
    revision: Revision,
    namespace: Namespace,
    token: Token,
    purpose: String,
    change: Change,
    /// Whether the change came from a signal such as Global Privacy Control.
    signalled: bool,
    event_id: EventId,
    received_at: u64,
    /// The time of the most recent request that repeated this change, or 0 if it was never
    /// repeated.
    repeated_at: u64,
}

/// The reference model's state.
pub(super) struct Model {
    /// The feature level, which selects the rules that apply.
    level: u32,
    revision: Revision,
    changes: Vec<PastChange>,
    purposes: Vec<Purpose>,
    /// Removed purposes, in order of removal.
    removed: Vec<Purpose>,
    schema_version: u32,
    namespaces: Vec<Namespace>,
    log_time: u64,
    /// The idempotency table: the ID, content and outcome of each accepted request that has not
    /// been evicted.
    requests: Vec<(RequestId, (Principal, Body), CommandOutcome)>,
    request_floor: Option<RequestId>,
    imports: Vec<(RequestId, u64)>,
    import_floor: Option<RequestId>,
    floors: Vec<(String, u32)>,
    gpc: Option<Vec<PurposeName>>,
    pending: Vec<PendingProposal>,
    overrides: Vec<ApprovedOverride>,
    anomalies: anomalies::AnomalyTracker,
    evidence: Vec<evidence::EvidenceEvent>,
    /// Membership history: each node's address and voter status, or `None` if it was removed.
    members: Vec<(u64, Option<(PeerAddress, bool)>)>,
}

/// A proposed change that awaits approval.
#[derive(Clone)]
struct PendingProposal {
    id: EventId,
    propose: Propose,
    by: Principal,
    since: u64,
    /// The value that the change would replace, formatted as text when the change was proposed.
    baseline: String,
}

/// An approved override.
struct ApprovedOverride {
    id: EventId,
    terms: OverrideTerms,
    revoked_at: Option<u64>,
}

type ModelReply = Result<CommandOutcome, &'static str>;

/// The decision, reason, event ID and override ID for a query.
pub(super) type ModelDecision = (Decision, Reason, Option<EventId>, Option<EventId>);

/// A subject's decision for each purpose, and the latest record for each combination of token,
/// purpose and source (a signal or an explicit request).
pub(super) type ModelPreferences =
    (Vec<(String, Decision, Reason, Option<EventId>)>, Vec<(Token, String, bool, Change, EventId)>);

/// Returns whether `purpose` is `ancestor` or one of its descendants.
fn covered(purpose: &str, ancestor: &str) -> bool {
    ancestor == "*" || purpose == ancestor || purpose.starts_with(&format!("{ancestor}."))
}

fn depth(purpose: &str) -> usize {
    if purpose == "*" { 0 } else { purpose.split('.').count() }
}

impl Model {
    /// Creates a model of a new cluster with the built-in purposes.
    pub(super) fn new(level: u32) -> Self {
        let mut purposes = fixtures::initial_purposes(level);
        for purpose in &mut purposes {
            purpose.schema_version = 1;
            purpose.since = u64::from(level > 2);
        }
        Self {
            level,
            revision: 1,
            changes: Vec::new(),
            purposes,
            removed: Vec::new(),
            schema_version: 1,
            namespaces: vec![Namespace::default_namespace()],
            log_time: fixtures::START,
            requests: Vec::new(),
            request_floor: None,
            imports: Vec::new(),
            import_floor: None,
            floors: Vec::new(),
            gpc: None,
            pending: Vec::new(),
            overrides: Vec::new(),
            anomalies: anomalies::AnomalyTracker::new(),
            evidence: Vec::new(),
            members: Vec::new(),
        }
    }

    fn purpose(&self, name: &str) -> Option<&Purpose> {
        self.purposes.iter().find(|purpose| purpose.name.as_str() == name)
    }

    fn changes_of<'a>(
        &'a self,
        namespace: &Namespace,
        token: Token,
    ) -> impl DoubleEndedIterator<Item = &'a PastChange> {
        let namespace = namespace.clone();
        self.changes.iter().filter(move |c| c.namespace == namespace && c.token == token)
    }

    /// Returns the newest opt-out that denies `purpose`.
    ///
    /// An opt-out applies to its own purpose and all descendants. A later opt-in revokes it if the
    /// opt-in is for a purpose on the path from the opted-out purpose down to `purpose`.
    fn denying(&self, namespace: &Namespace, token: Token, purpose: &str) -> Option<&PastChange> {
        self.all_denying(namespace, token, purpose).max_by_key(|out| out.revision)
    }

    fn all_denying(
        &self,
        namespace: &Namespace,
        token: Token,
        purpose: &str,
    ) -> impl Iterator<Item = &PastChange> {
        let on_path = move |c: &&PastChange| covered(purpose, &c.purpose);
        let outs = self
            .changes_of(namespace, token)
            .filter(on_path)
            .filter(|c| c.change == Change::OptOut);
        outs.filter(move |out| {
            !self.changes_of(namespace, token).filter(on_path).any(|c| {
                c.change == Change::OptIn
                    && c.revision > out.revision
                    && depth(&c.purpose) >= depth(&out.purpose)
            })
        })
    }

    /// Returns whether the person made or repeated an opt-out covering `purpose` at or after the
    /// time `since`. If `seen` is true, the caller already knows about the original opt-out, so
    /// only the time of the latest repetition is considered.
    fn denied_since(
        &self,
        namespace: &Namespace,
        token: Token,
        purpose: &str,
        (since, seen): (u64, bool),
    ) -> bool {
        let made_since = |out: &PastChange| {
            let first = if seen { 0 } else { out.received_at };
            first.max(out.repeated_at) >= since
        };
        // Consider only the latest change for each purpose, treating browser signals separately
        // from other changes. The latest change supersedes the earlier ones, even if they were
        // repeated.
        let last = |out: &&PastChange| {
            !self.changes_of(namespace, token).any(|c| {
                c.revision > out.revision
                    && c.purpose == out.purpose
                    && c.signalled == out.signalled
            })
        };
        let mut denying = self.all_denying(namespace, token, purpose).filter(last);
        self.level > 1 && denying.any(made_since)
    }

    /// Validates the namespace and schema version of a query.
    fn validate_query(&self, query: &DecisionQuery<'_>) -> Result<(), &'static str> {
        if !self.namespaces.contains(query.namespace) {
            return Err("NAMESPACE_UNKNOWN");
        }
        if query.schema_version > self.schema_version {
            return Err("SCHEMA_UNKNOWN");
        }
        if query.schema_version < self.floor("*") {
            return Err("SCHEMA_TOO_OLD");
        }
        Ok(())
    }

    /// Returns the expected result of [`State::preferences`]: a decision for every purpose visible
    /// to the caller, and the latest record per token and purpose. Explicit preferences and signals
    /// have separate records.
    pub(super) fn preferences(
        &self,
        query: &DecisionQuery<'_>,
    ) -> Result<ModelPreferences, &'static str> {
        self.validate_query(query)?;
        let mut names: Vec<&PurposeName> = self.purposes.iter().map(|p| &p.name).collect();
        names.sort_unstable();
        let decisions = names.into_iter().filter_map(|purpose| {
            // Preferences show the person's own choices, so overrides are ignored.
            let (decision, reason, event_id, _) =
                self.evaluate(&DecisionQuery { purpose, ..*query }, false).ok()?;
            Some((purpose.to_string(), decision, reason, event_id))
        });
        let mut records = Vec::new();
        for token in query.tokens.iter().map(|t| t.token) {
            let changes = || self.changes_of(query.namespace, token);
            let last = |c: &&PastChange| {
                let later = |other: &PastChange| {
                    other.purpose == c.purpose
                        && other.signalled == c.signalled
                        && other.revision > c.revision
                };
                !changes().any(later)
            };
            let mut of_token: Vec<_> = changes()
                .filter(last)
                .map(|c| (token, c.purpose.clone(), c.signalled, c.change, c.event_id))
                .collect();
            of_token.sort_unstable_by(|a, b| (&a.1, a.2).cmp(&(&b.1, b.2)));
            records.extend(of_token);
        }
        Ok((decisions.collect(), records))
    }

    /// Returns the expected result of [`State::decide`].
    pub(super) fn decide(&self, query: &DecisionQuery<'_>) -> Result<ModelDecision, &'static str> {
        self.evaluate(query, true)
    }

    fn evaluate(
        &self,
        query: &DecisionQuery<'_>,
        apply_overrides: bool,
    ) -> Result<ModelDecision, &'static str> {
        let DecisionQuery { namespace, tokens, schema_version, .. } = *query;
        let purpose = query.purpose.as_str();
        self.validate_query(query)?;
        let registered = self.purpose(purpose).ok_or("PURPOSE_UNKNOWN")?;
        let needed = self.floors.iter().filter(|(at, _)| covered(purpose, at));
        if needed.map(|(_, version)| *version).max() > Some(schema_version) {
            return Err("SCHEMA_TOO_OLD");
        }
        if registered.essential {
            return Ok((Decision::Allow, Reason::Essential, None, None));
        }
        // A subject whose opt-out is overridden is treated as having no recorded preference.
        let (lifted, others): (Vec<&SubjectToken>, Vec<&SubjectToken>) =
            tokens.iter().partition(|t| {
                apply_overrides
                    && self.denying(namespace, t.token, purpose).is_some()
                    && self.applicable_override(query, t.token, purpose).is_some()
            });
        let denying = others.iter().filter_map(|t| self.denying(namespace, t.token, purpose));
        if let Some(out) = denying.max_by_key(|out| out.revision) {
            return Ok((Decision::Deny, Reason::OptedOut, Some(out.event_id), None));
        }
        // No opt-out applies, so every opt-in for this purpose or its ancestors is in effect.
        let opt_in = |token: Token| {
            let on_path =
                self.changes_of(namespace, token).filter(|c| covered(purpose, &c.purpose));
            on_path.filter(|c| c.change == Change::OptIn).max_by_key(|c| c.revision)
        };
        let opt_ins: Vec<_> = others.iter().map(|t| opt_in(t.token)).collect();
        let no_preference = !lifted.is_empty() || opt_ins.iter().any(Option::is_none);
        if registered.default_deny && no_preference {
            return Ok((Decision::Deny, Reason::DefaultDeny, None, None));
        }
        if let Some(first) = lifted.first() {
            let by = self.applicable_override(query, first.token, purpose);
            return Ok((Decision::Allow, Reason::Overridden, None, by));
        }
        match opt_ins.into_iter().flatten().max_by_key(|c| c.revision) {
            Some(lifted) => Ok((Decision::Allow, Reason::OptedIn, Some(lifted.event_id), None)),
            None => Ok((Decision::Allow, Reason::DefaultAllow, None, None)),
        }
    }

    /// Returns the number of events so far.
    pub(super) fn revision(&self) -> Revision {
        self.revision
    }
}
