//! The decision rules: precedence among preference records, defaults and overrides.

use std::cmp::Reverse;

use super::super::State;
use super::super::registry::NamespaceId;
use super::merge::{MergedRecords, MergedSubject, RecordView};
use super::record::{Key, Record, RecordKind};
use super::records::SubjectRecords;
use crate::{
    change::Override,
    command::Decision,
    feature::Feature,
    ids::{EventId, Millis, Revision},
    limits,
    names::{Namespace, PurposeName, ServiceName},
    purpose::Purpose,
    region::Region,
    registry::{PurposeId, Registry},
    rejection::Rejection,
    token::{SubjectToken, TokenRole},
    validate::check_tokens,
};

/// The reason for a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reason {
    /// DENY: an opt-out covers the purpose.
    OptedOut,
    /// DENY: no record applies, and the purpose is denied by default.
    DefaultDeny,
    /// ALLOW: an opt-in covers the purpose, and no opt-out does.
    OptedIn,
    /// ALLOW: no record applies, and the purpose is allowed by default.
    DefaultAllow,
    /// ALLOW: the purpose is essential.
    Essential,
    /// ALLOW: an opt-out covers the purpose, but an override suspends it.
    Overridden,
    /// DENY: the person has not confirmed their opt-in yet.
    Unconfirmed,
    /// DENY: the consent has expired, or the consent text has changed.
    ConsentEnded,
}

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    pub decision: Decision,
    pub reason: Reason,
    /// The event that determined the decision. `None` if no single event did, as for a default or
    /// an essential purpose.
    pub event_id: Option<EventId>,
    /// The revision at which the decision was made.
    pub revision: Revision,
    /// The time at which the decision was made. The same query at the same time and revision always
    /// yields the same verdict.
    pub evaluated_at: Millis,
    /// The override that turned the decision into an ALLOW.
    pub override_id: Option<EventId>,
    /// If the check was denied because the person opted out of a descendant of the queried purpose,
    /// the name of that descendant.
    pub refused_part: Option<PurposeName>,
    /// The time at which an ALLOW stops being valid because a consent expires.
    pub holds_until: Option<Millis>,
}

/// The parameters of a check.
#[derive(Debug, Clone, Copy)]
pub struct DecisionQuery<'a> {
    pub namespace: &'a Namespace,
    /// The subject, identified by 1 to 16 distinct tokens.
    pub tokens: &'a [SubjectToken],
    /// The purpose to check.
    pub purpose: &'a PurposeName,
    /// The calling service.
    pub service: &'a ServiceName,
    /// The schema version that the caller was built for, or 0.
    pub schema_version: u32,
    /// The minimum revision that the state must have reached, or 0.
    pub min_revision: Revision,
    /// An upper bound on the current time, taken from the local clock. If this value is far behind
    /// the latest timestamp in the Raft log, the clock is assumed to be faulty and overrides are
    /// ignored.
    pub at: Millis,
    /// The person's region, if the caller knows it.
    pub region: Option<Region>,
}

/// A validated query that can be repeated for other subjects.
pub struct CheckPlan<'a> {
    state: &'a State,
    query: DecisionQuery<'a>,
    namespace: NamespaceId,
    id: PurposeId,
    purpose: &'a Purpose,
}

impl CheckPlan<'_> {
    /// Returns the result of [`State::decide`] for the same query with different tokens.
    pub fn decide(&self, tokens: &[SubjectToken]) -> Result<Verdict, Rejection> {
        check_tokens(tokens)?;
        self.state.check_parent_tokens(self.namespace, tokens)?;
        Ok(self.verdict(tokens))
    }

    fn verdict(&self, tokens: &[SubjectToken]) -> Verdict {
        let query = DecisionQuery {
            tokens,
            ..self.query
        };
        (self.state).verdict(&query, self.namespace, self.id, self.purpose, true)
    }
}

impl State {
    /// Decides whether the subject's data may be used for a purpose. If the tokens disagree, the
    /// least permissive result wins.
    ///
    /// # Errors
    /// Callers must treat every error as a denial: `IDENTIFIERS_REQUIRED`, `TOO_MANY_IDENTIFIERS`,
    /// `DUPLICATE_IDENTIFIER`, `CLUSTER_NOT_INITIALISED`, `NAMESPACE_UNKNOWN`, `SCHEMA_UNKNOWN`,
    /// `SCHEMA_TOO_OLD`, `REVISION_AHEAD`, `PURPOSE_UNKNOWN`, and `PURPOSE_INVALID` for `*`.
    pub fn decide(&self, query: &DecisionQuery<'_>) -> Result<Verdict, Rejection> {
        Ok(self.plan_check(query)?.verdict(query.tokens))
    }

    /// Validates a query and resolves its names. Fails like [`Self::decide`].
    pub fn plan_check<'a>(&'a self, query: &DecisionQuery<'a>) -> Result<CheckPlan<'a>, Rejection> {
        let namespace = self.validate_query(
            query.namespace,
            query.tokens,
            query.schema_version,
            query.min_revision,
        )?;
        if query.purpose.is_root() {
            return Err(Rejection::PurposeInvalid {
                why: "the wildcard `*` is not allowed in a check; specify the purpose that the \
                      data will be used for",
            });
        }
        self.check_parent_tokens(namespace, query.tokens)?;
        let (id, purpose) = self.purpose(query.purpose)?;
        (self.floors).check(&self.registry, id, query.schema_version)?;
        Ok(CheckPlan {
            state: self,
            query: *query,
            namespace,
            id,
            purpose,
        })
    }

    /// Validates the tokens against the namespace hierarchy. Opt-outs in a parent namespace also
    /// apply to its children. Each token for a child namespace must therefore include a parent
    /// token, which identifies the same person in the parent namespace. If the namespace has no
    /// parent, the tokens must not include a parent token.
    pub fn check_parent_tokens(
        &self,
        namespace: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let Some(parent) = self.namespaces.parent(namespace) else {
            return if tokens.iter().all(|token| token.above.is_none()) {
                Ok(())
            } else {
                Err(Rejection::IdentifierInvalid {
                    why: "the subject token was issued for a child namespace, but the request \
                        specifies a top-level namespace; specify the child namespace instead, or \
                        request a new token",
                })
            };
        };
        if tokens
            .iter()
            .all(|token| token.in_parent(parent.0).is_some())
        {
            return Ok(());
        }
        let parent = self.namespaces.name(parent);
        Err(Rejection::TokenIncomplete {
            parent: parent.map_or_else(String::new, ToString::to_string),
        })
    }

    /// Runs the validation shared by all subject queries and returns the namespace ID.
    pub fn validate_query(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        schema_version: u32,
        min_revision: Revision,
    ) -> Result<NamespaceId, Rejection> {
        check_tokens(tokens)?;
        if self.cluster.is_none() {
            return Err(Rejection::ClusterNotInitialised);
        }
        let namespace = self.namespaces.id(namespace)?;
        self.registry.check_schema(schema_version)?;
        (self.floors).check(&self.registry, PurposeId::ROOT, schema_version)?;
        self.check_reached(min_revision)?;
        Ok(namespace)
    }

    /// Computes the verdict across all of the query's tokens. Overrides are ignored unless
    /// `overrides` is set.
    pub(crate) fn verdict(
        &self,
        query: &DecisionQuery<'_>,
        namespace: NamespaceId,
        id: PurposeId,
        purpose: &Purpose,
        overrides: bool,
    ) -> Verdict {
        let subject = self.merge_subject(namespace, query.tokens);
        self.merged_verdict(query, &subject, (id, purpose), overrides)
    }

    /// Merges the records of each of a subject's identifiers.
    pub(crate) fn merge_subject<'a>(
        &self,
        namespace: NamespaceId,
        tokens: &'a [SubjectToken],
    ) -> MergedSubject<'a> {
        let identifiers = SubjectToken::identifiers(tokens);
        let mut merged = identifiers.map(|tokens| (tokens, self.merge_records(namespace, tokens)));
        MergedSubject {
            namespace,
            first: merged.next(),
            others: merged.collect(),
        }
    }

    /// Like [`Self::verdict`], for a subject that is evaluated for several purposes.
    pub(crate) fn merged_verdict(
        &self,
        query: &DecisionQuery<'_>,
        subject: &MergedSubject<'_>,
        (id, purpose): (PurposeId, &Purpose),
        overrides: bool,
    ) -> Verdict {
        let namespace = subject.namespace;
        let evaluated_at = self.evaluation_time(query.at);
        let verdict = |decision, reason, record: Option<&Record>| Verdict {
            decision,
            reason,
            event_id: record.map(Record::event_id),
            revision: self.revision,
            evaluated_at,
            override_id: None,
            refused_part: None,
            holds_until: None,
        };
        if purpose.essential {
            return verdict(Decision::Allow, Reason::Essential, None);
        }
        // If the local clock is far behind the log time, it cannot be trusted to determine whether
        // an override has expired. Ignore all overrides in that case.
        let behind = self.log_time.0.saturating_sub(query.at.0);
        let overrides = overrides && behind <= limits::MAX_CLOCK_AHEAD_MS;
        let overridden = |token: &SubjectToken, denial: &PurposeName, record: &Record| {
            let mut active = self.overrides.values().filter(|_| overrides);
            active.find(|candidate| {
                let (namespace, service) = (query.namespace, query.service);
                candidate.suspends(namespace, token, denial, service, evaluated_at)
                    && self.suspends(candidate, record)
            })
        };
        let mut opted_out: Option<Denial> = None;
        let mut opted_in = None;
        let mut holds_until: Option<Millis> = None;
        let mut unconfirmed = None;
        let mut undecided = false;
        let mut denied_by_default = false;
        let mut overridden_by = None;
        for (tokens, merged) in subject.identifiers() {
            let token = &tokens[0];
            let view = self.identifier_view(namespace, tokens, merged, evaluated_at);
            let denies = self.denies_by_default(namespace, tokens, query.region, purpose);
            // An ALLOW is valid only until the earliest expiry among the subject's opt-ins. Include
            // the opt-ins for all purposes, even descendant purposes, and those in the parent
            // namespace, because the expiry of any opt-in could change the decision.
            let records = view.own.iter().chain(view.inherited.iter());
            let ends = records.filter_map(Record::valid_until);
            holds_until = holds_until
                .into_iter()
                .chain(ends)
                .filter(|at| *at > evaluated_at)
                .min();
            let (mut denial, mut any_suspended) = (None::<Denial>, false);
            let suspended = |at: PurposeId, record: &Record| {
                let name = self
                    .registry
                    .purpose(at)
                    .map_or(&purpose.name, |at| &at.name);
                // An override suspends only opt-outs. It has no effect on expired or outdated
                // consent.
                overridden(token, name, record).filter(|_| record.opts_out())
            };
            let counts = |at, record: &Record| suspended(at, record).is_none();
            self.for_each_denial(view, id, &counts, |found| {
                denial = Some(found.or_newer(denial));
            });
            if denial.is_none() && overrides && !self.overrides.is_empty() {
                self.for_each_denial(view, id, &|_, _| true, |found| {
                    any_suspended = true;
                    let active = suspended(found.purpose, found.record);
                    overridden_by = overridden_by.or(active.map(|active| active.id));
                });
            }
            if let Some(denial) = denial {
                opted_out = Some(denial.or_newer(opted_out));
                continue;
            }
            // If an override suspends an opt-out, the subject is treated as having no record, so
            // the purpose's default still applies.
            let record = view
                .deciding_record(&self.registry, id)
                .filter(|_| !any_suspended);
            match record {
                Some(record) if record.kind() == RecordKind::Unconfirmed => {
                    unconfirmed = Some(record);
                }
                Some(record) if self.is_consent(record, id, denies) => {
                    opted_in = Some(newer(opted_in, record));
                }
                _ => {
                    undecided = true;
                    denied_by_default |= denies;
                }
            }
        }
        if let Some(denial) = opted_out {
            let descendant = self.registry.purpose(denial.purpose);
            let descendant = descendant.filter(|_| denial.purpose != id);
            let reason = if denial.record.opts_in() {
                Reason::ConsentEnded
            } else {
                Reason::OptedOut
            };
            Verdict {
                refused_part: descendant.map(|descendant| descendant.name.clone()),
                ..verdict(Decision::Deny, reason, Some(denial.record))
            }
        } else if unconfirmed.is_some() {
            verdict(Decision::Deny, Reason::Unconfirmed, unconfirmed)
        } else if denied_by_default {
            verdict(Decision::Deny, Reason::DefaultDeny, None)
        } else if overridden_by.is_some() {
            Verdict {
                override_id: overridden_by,
                ..verdict(Decision::Allow, Reason::Overridden, None)
            }
        } else if opted_in.is_some() {
            Verdict {
                holds_until,
                ..verdict(Decision::Allow, Reason::OptedIn, opted_in)
            }
        } else if undecided {
            Verdict {
                holds_until,
                ..verdict(Decision::Allow, Reason::DefaultAllow, None)
            }
        } else {
            // Unreachable, because a query has at least one token. Fail closed anyway.
            verdict(Decision::Deny, Reason::DefaultDeny, None)
        }
    }

    /// Returns whether an override may suspend an opt-out that is within the override's scope.
    ///
    /// An override for a single person applies only to opt-outs that predate its proposal. If the
    /// person opts out again afterward, the opt-out is enforced.
    pub fn suspends(&self, active_override: &Override, opt_out: &Record) -> bool {
        let stated_at = opt_out.stated_at().max(opt_out.repeated_at());
        active_override.terms.subject.is_none()
            || !self.supports(Feature::NewerOptOutsBeatOverrides)
            || stated_at < active_override.proposed_at
    }

    /// Returns whether the purpose is denied by default for this person. The default can vary by
    /// region. If the region in the check differs from the person's recorded region, the stricter
    /// default applies.
    fn denies_by_default(
        &self,
        namespace: NamespaceId,
        tokens: &[SubjectToken],
        region: Option<Region>,
        purpose: &Purpose,
    ) -> bool {
        if purpose.regions.is_empty() {
            return purpose.default_deny;
        }
        let mut full_tokens = tokens
            .iter()
            .filter(|subject| subject.role != TokenRole::PhoneSuffix);
        let recorded = full_tokens
            .find_map(|subject| self.records.region(&Key::new(namespace, subject.token)));
        match (region, recorded) {
            (Some(one), Some(other)) => purpose.denies(Some(one)) || purpose.denies(Some(other)),
            (one, other) => purpose.denies(one.or(other)),
        }
    }

    /// Returns a view of one token's records, evaluated at time `at`.
    pub fn token_view(
        &self,
        namespace: NamespaceId,
        subject: &SubjectToken,
        at: Millis,
    ) -> RecordView<'_> {
        let parent = self.namespaces.parent(namespace);
        RecordView {
            own: self.records.get(&Key::new(namespace, subject.token)),
            inherited: self.records.inherited(parent, subject),
            listed: SubjectRecords::default(),
            at,
        }
    }

    pub fn merge_records(&self, namespace: NamespaceId, tokens: &[SubjectToken]) -> MergedRecords {
        if tokens.len() < 2 && !self.has_lists(namespace) {
            return MergedRecords::default();
        }
        let parent = self.namespaces.parent(namespace);
        (self.records).merge(namespace, parent, |id| self.namespaces.owner(id), tokens)
    }

    /// Returns a view of an identifier's records across all of its tokens, evaluated at time `at`.
    pub fn identifier_view<'a>(
        &'a self,
        namespace: NamespaceId,
        tokens: &[SubjectToken],
        merged: &'a MergedRecords,
        at: Millis,
    ) -> RecordView<'a> {
        if merged.is_populated {
            merged.view(at)
        } else {
            self.token_view(namespace, &tokens[0], at)
        }
    }
}

/// A denied purpose and the record that causes the denial: an opt-out, or an expired or outdated
/// opt-in.
#[derive(Clone, Copy)]
pub struct Denial<'a> {
    pub record: &'a Record,
    /// The queried purpose or one of its descendants.
    pub(crate) purpose: PurposeId,
}

impl Denial<'_> {
    /// Returns the newer of two denials. The tiebreaker must not depend on the order of the
    /// records, because snapshots do not preserve that order.
    fn or_newer(self, found: Option<Self>) -> Self {
        let rank = |one: &Self| {
            (
                one.record.recency(),
                one.record.purpose() == one.purpose,
                Reverse(one.purpose),
            )
        };
        let found = found.filter(|found| rank(found) >= rank(&self));
        found.unwrap_or(self)
    }
}

impl State {
    /// Returns the newest denial of a purpose.
    pub(crate) fn newest_denial<'a>(
        &self,
        view: RecordView<'a>,
        purpose: PurposeId,
    ) -> Option<Denial<'a>> {
        let mut newest: Option<Denial<'a>> = None;
        self.for_each_denial(view, purpose, &|_, _| true, |found| {
            newest = Some(found.or_newer(newest));
        });
        newest
    }

    /// Calls `visit` with the newest record that causes `purpose` to be denied. If there is no such
    /// record, calls `visit` once for each descendant purpose that has an opt-out, passing the
    /// newest opt-out. Records that do not satisfy the `counts` predicate are filtered out before
    /// the newest record is selected, so an excluded record cannot hide an older one.
    fn for_each_denial<'a>(
        &self,
        view: RecordView<'a>,
        purpose: PurposeId,
        counts: &impl Fn(PurposeId, &Record) -> bool,
        mut visit: impl FnMut(Denial<'a>),
    ) {
        if view.is_empty() {
            return;
        }
        let registry = &*self.registry;
        if let Some(direct) = self.denial_at(view, purpose, &|record| counts(purpose, record)) {
            return visit(direct);
        }
        if !self.supports(Feature::DescendantOptOuts) {
            return;
        }
        let recorded = view.own.iter().chain(view.inherited.iter());
        let recorded = recorded.chain(view.listed.iter());
        let related = registry.relations().map(|(id, _)| id);
        let descendants = recorded
            .map(Record::purpose)
            .chain(related)
            .filter(|descendant| {
                registry.is_descendant(*descendant, purpose)
                    && registry
                        .purpose(*descendant)
                        .is_some_and(|descendant| !descendant.essential)
            });
        // An opt-out from a descendant purpose also denies the ancestor, but an expired or outdated
        // opt-in to the descendant does not. At feature level 9 and above, such opt-ins are
        // filtered out before the newest record is chosen. At lower levels, such an opt-in can hide
        // an older opt-out from the descendant.
        let opt_outs_only = self.supports(Feature::OptOutsOutliveConsent);
        let denial = descendants.filter_map(|descendant| {
            self.denial_at(view, descendant, &|record| {
                counts(descendant, record) && (record.opts_out() || !opt_outs_only)
            })
        });
        denial
            .filter(|found| found.record.opts_out())
            .for_each(visit);
    }

    /// Returns the newest record that denies the purpose, either directly or through
    /// `also_denied_by`. Considers only records that satisfy the `counts` predicate, and ignores
    /// descendant purposes.
    pub(crate) fn denial_at<'a>(
        &self,
        view: RecordView<'a>,
        at: PurposeId,
        counts: &impl Fn(&Record) -> bool,
    ) -> Option<Denial<'a>> {
        let registry = &*self.registry;
        if let Some(record) = view.denying_record(registry, at, counts) {
            return Some(Denial {
                record,
                purpose: at,
            });
        }
        // If purpose A lists purpose B in `also_denied_by`, an opt-out of B is treated as an
        // opt-out of A. A newer opt-in to A therefore takes precedence over that opt-out. When a
        // descendant of A is being checked, so does a newer opt-in to the descendant.
        let denial_through = |other: &PurposeId| {
            let revoked = |opt_out: &Record| {
                registry.path(at).any(|step| {
                    registry.also_denied_by(step).contains(other)
                        && view.own.at(step).is_some_and(|own| {
                            own.revokes(opt_out)
                                && own.valid_until().is_none_or(|end| end > view.at)
                        })
                })
            };
            let record = view.denying_record(registry, *other, &|record| {
                counts(record) && !revoked(record)
            })?;
            Some(Denial {
                record,
                purpose: at,
            })
        };
        let others = registry.also_denied_by(at).iter();
        others
            .filter_map(denial_through)
            .max_by_key(|found| found.record.recency())
    }

    /// Returns whether an opt-in is valid consent for a purpose.
    ///
    /// An opt-in normally covers all descendant purposes. A descendant that is denied by default
    /// needs a separate opt-in in these cases:
    ///
    /// - The descendant has its own consent text.
    /// - The descendant was registered or redefined after the opt-in.
    fn is_consent(&self, opt_in: &Record, id: PurposeId, denied_by_default: bool) -> bool {
        let registry = &*self.registry;
        let is_covered = || {
            let (since, at) = registry.since(id);
            let mut between = registry
                .path(id)
                .take_while(|step| *step != opt_in.purpose());
            opt_in.revision() > since
                && opt_in.stated_at() >= at
                && between.all(|step| registry.consent_text(step).is_empty())
        };
        opt_in.opts_in() && (!denied_by_default || opt_in.purpose() == id || is_covered())
    }
}

impl<'a> RecordView<'a> {
    /// Returns whether there are no records at all, which is the common case.
    fn is_empty(self) -> bool {
        self.own.is_empty() && self.inherited.is_empty() && self.listed.is_empty()
    }

    /// Returns the newest record that denies the purpose and satisfies the `counts` predicate. The
    /// record is either an opt-out or an opt-in that is no longer valid.
    pub(crate) fn denying_record(
        self,
        registry: &Registry,
        purpose: PurposeId,
        counts: &impl Fn(&Record) -> bool,
    ) -> Option<&'a Record> {
        let mut denying_record = None;
        self.for_each_denying_record(registry, purpose, |record| {
            if counts(record) {
                denying_record = Some(newer(denying_record, record));
            }
        });
        denying_record
    }

    /// Returns the record that determines the decision for a purpose. The newest denying record
    /// takes precedence, followed by the newest opt-in, and then by an unconfirmed opt-in.
    pub(crate) fn deciding_record(
        self,
        registry: &Registry,
        purpose: PurposeId,
    ) -> Option<&'a Record> {
        if self.is_empty() {
            return None;
        }
        let mut denying_record = None;
        let opted_in = self.for_each_denying_record(registry, purpose, |record| {
            denying_record = Some(newer(denying_record, record));
        });
        let unconfirmed = || {
            let mut own = registry.path(purpose).filter_map(|step| self.own.at(step));
            own.find(|own| own.kind() == RecordKind::Unconfirmed)
        };
        denying_record.or(opted_in).or_else(unconfirmed)
    }

    /// Calls `visit` with each record that denies the purpose, and returns the newest valid opt-in.
    ///
    /// Skips any record that has been revoked by a newer opt-in. To revoke a record, the opt-in
    /// must cover the queried purpose, and the opt-in's purpose must be at least as specific as the
    /// record's purpose. For example, an opt-in to `marketing.email` takes precedence over an older
    /// opt-out from `marketing`. However, an opt-in to `marketing` does not revoke an opt-out from
    /// `marketing.email`.
    pub(crate) fn for_each_denying_record(
        self,
        registry: &Registry,
        purpose: PurposeId,
        mut visit: impl FnMut(&'a Record),
    ) -> Option<&'a Record> {
        let mut opted_in: Option<&Record> = None;
        let mut parent_opt_in: Option<&Record> = None;
        let mut ended: Option<&Record> = None;
        let revokes =
            |opt_in: Option<&Record>, record| opt_in.is_some_and(|opt_in| opt_in.revokes(record));
        let mut consent_since = 0;
        // Walk from the purpose up to the root. In this order, every opt-in seen so far is for the
        // current record's purpose or for a more specific one.
        //
        // For each purpose, read the person's stated preference before the browser signal, so that
        // a newer opt-in can take precedence over a signal for the same purpose.
        for step in registry.path(purpose) {
            consent_since = consent_since.max(registry.consent_since(step));
            let outdated = |record: &Record| record.revision() <= consent_since;
            let has_expired =
                |record: &Record| record.valid_until().is_some_and(|until| until <= self.at);
            let own = self.own.at(step).into_iter();
            for record in own.chain(self.own.signal_at(step)) {
                if record.opts_in() && !outdated(record) {
                    if has_expired(record) {
                        ended = Some(newer(ended, record));
                    } else {
                        opted_in = Some(newer(opted_in, record));
                    }
                } else if record.kind() != RecordKind::Unconfirmed && !revokes(opted_in, record) {
                    visit(record);
                }
            }
            let inherited = self.inherited.at(step).into_iter();
            for record in inherited.chain(self.inherited.signal_at(step)) {
                if record.opts_in() {
                    if !outdated(record) && !has_expired(record) {
                        parent_opt_in = Some(newer(parent_opt_in, record));
                    }
                } else if record.kind() != RecordKind::Unconfirmed
                    // When a person repeats an opt-out in the parent namespace, no event is created
                    // in this namespace. To revoke the opt-out, an opt-in must therefore be newer
                    // than the latest repeat, not just newer than the original opt-out.
                    && !opted_in.is_some_and(|opt_in| opt_in.revokes_including_repeats(record))
                    && !revokes(parent_opt_in, record)
                {
                    visit(record);
                }
            }
            let listed = self.listed.at(step).into_iter();
            for record in listed.chain(self.listed.signal_at(step)) {
                if !opted_in.is_some_and(|opt_in| opt_in.revokes_including_repeats(record)) {
                    visit(record);
                }
            }
        }
        // An expired opt-in causes the purpose to be denied, unless there is a newer opt-in that is
        // still valid, such as one for an ancestor purpose.
        let ended =
            ended.filter(|expired| opted_in.is_none_or(|own| own.recency() < expired.recency()));
        ended.into_iter().for_each(visit);
        opted_in
    }
}

impl<'a> SubjectRecords<'a> {
    /// Like [`RecordView::deciding_record`], but ignores the parent namespace, lists and consent
    /// expiry.
    pub(crate) fn deciding_record(
        self,
        registry: &Registry,
        purpose: PurposeId,
    ) -> Option<&'a Record> {
        self.to_view().deciding_record(registry, purpose)
    }

    pub fn to_view(self) -> RecordView<'a> {
        RecordView {
            own: self,
            inherited: SubjectRecords::default(),
            listed: SubjectRecords::default(),
            at: Millis(0),
        }
    }
}

/// Returns the newer of `found` and `record`, preferring `found` on a tie.
fn newer<'a>(found: Option<&'a Record>, record: &'a Record) -> &'a Record {
    found
        .filter(|found| found.recency() >= record.recency())
        .unwrap_or(record)
}
