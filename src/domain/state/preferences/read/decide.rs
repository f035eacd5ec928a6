//! Evaluates a check: supplies the rules of [`crate::decision`] with defaults and overrides, and
//! turns their finding into a verdict.

use crate::decision::{Check, ChoiceKind, Denial, Finding};
use crate::state::State;
use crate::state::preferences::store::record::Statement;
use crate::state::preferences::{MergedSubject, people::web::Web};
use crate::state::registry::NamespaceId;
use crate::{
    change::Override,
    command::Decision,
    feature::Feature,
    ids::{EventId, Millis, Revision},
    names::{Namespace, PurposeName, ServiceName},
    purpose::Purpose,
    region::Region,
    registry::PurposeId,
    token::SubjectToken,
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
    /// DENY: a message to the address bounced, and nothing else denies the purpose.
    Bounced,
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

impl State {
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
        self.evaluation(query, namespace, (id, purpose), overrides)
            .of(&self.gather(namespace, query.tokens))
    }

    /// Reads everything that decides about a subject, for any number of purposes.
    #[inline]
    pub(crate) fn gather<'a>(&self, id: NamespaceId, tokens: &'a [SubjectToken]) -> Gathered<'a> {
        if self.supports(Feature::LatestWish) {
            Gathered::Current { web: self.web(id, tokens), is_one_check: true }
        } else {
            Gathered::Legacy(self.merge_subject(id, tokens))
        }
    }

    /// Like [`Self::verdict`], for a gathered subject and without overrides.
    pub(crate) fn verdict_of(
        &self,
        query: &DecisionQuery<'_>,
        subject: &Gathered<'_>,
        purpose: (PurposeId, &Purpose),
    ) -> Verdict {
        let namespace = match subject {
            Gathered::Current { web, .. } => web.namespace,
            Gathered::Legacy(merged) => merged.namespace,
        };
        self.evaluation(query, namespace, purpose, false).of(subject)
    }

    /// Returns whether an override may suspend an opt-out that is within the override's scope.
    ///
    /// An override for a single person applies only to opt-outs that predate its proposal. If the
    /// person opts out again afterward, the opt-out is enforced.
    pub fn suspends(&self, active_override: &Override, opt_out: &Statement) -> bool {
        let stated_at = opt_out.stated_at().max(opt_out.repeated_at());
        active_override.terms.subject.is_none()
            || !self.supports(Feature::NewerOptOutsBeatOverrides)
            || stated_at < active_override.proposed_at
    }
}

/// The input of the rules of the cluster's feature level.
pub(crate) enum Gathered<'a> {
    Current { web: Web, is_one_check: bool },
    Legacy(MergedSubject<'a>),
}

impl Gathered<'_> {
    /// Checks each identifier on its own instead. The most restrictive result is the verdict.
    #[must_use]
    pub fn separately(self) -> Self {
        match self {
            Self::Current { web, .. } => Self::Current { web, is_one_check: false },
            Self::Legacy(merged) => Self::Legacy(MergedSubject { is_one_check: false, ..merged }),
        }
    }
}

/// One check of one purpose.
#[derive(Clone, Copy)]
pub(crate) struct Evaluation<'a> {
    pub state: &'a State,
    pub query: &'a DecisionQuery<'a>,
    pub namespace: NamespaceId,
    pub id: PurposeId,
    pub purpose: &'a Purpose,
    pub at: Millis,
    /// Whether any override may apply.
    pub has_overrides: bool,
}

impl State {
    #[inline]
    pub(crate) fn evaluation<'a>(
        &'a self,
        query: &'a DecisionQuery<'a>,
        namespace: NamespaceId,
        (id, purpose): (PurposeId, &'a Purpose),
        overrides: bool,
    ) -> Evaluation<'a> {
        // A local clock that is far behind the log time cannot tell whether an override has
        // expired.
        let clock_is_current = !self.is_ahead_of(query.at);
        Evaluation {
            state: self,
            query,
            namespace,
            id,
            purpose,
            at: self.evaluation_time(query.at),
            has_overrides: overrides && clock_is_current && !self.overrides.is_empty(),
        }
    }
}

impl Evaluation<'_> {
    /// Returns the ID of an override that suspends `record` for the purpose `denied`. Overrides
    /// suspend only opt-outs, not expired or outdated consent.
    pub(crate) fn override_for(
        &self,
        token: &SubjectToken,
        denied: PurposeId,
        record: &Statement,
    ) -> Option<EventId> {
        if !self.has_overrides || !record.opts_out() {
            return None;
        }
        let state = self.state;
        let query = self.query;
        let name = &state.registry.purpose(denied).unwrap_or(self.purpose).name;
        let found = state.overrides.values().find(|active| {
            active.suspends(query.namespace, token, name, query.service, self.at)
                && state.suspends(active, record)
        });
        found.map(|active| active.id)
    }

    pub(crate) fn verdict(
        &self,
        decision: Decision,
        reason: Reason,
        record: Option<&Statement>,
    ) -> Verdict {
        Verdict {
            decision,
            reason,
            event_id: record.map(Statement::event_id),
            revision: self.state.revision,
            evaluated_at: self.at,
            override_id: None,
            refused_part: None,
            holds_until: None,
        }
    }
}

impl Evaluation<'_> {
    pub(super) fn of(&self, subject: &Gathered<'_>) -> Verdict {
        let (web, size) = match subject {
            Gathered::Legacy(merged) => return self.evaluate(merged),
            Gathered::Current { web, is_one_check: true } => (web, web.named.len().max(1)),
            Gathered::Current { web, is_one_check: false } => (web, 1),
        };
        if self.purpose.essential {
            return self.verdict(Decision::Allow, Reason::Essential, None);
        }
        let mut findings = web
            .named
            .chunks(size)
            .map(|named| self.find(web, web.check(self.state, named, self.at)));
        // A query has at least one identifier. Fail closed anyway.
        let first = findings.next().unwrap_or(Finding::DefaultDeny(0));
        let denial = if first.denies() { None } else { findings.find(|one| one.denies()) };
        self.verdict_for(web, denial.unwrap_or(first))
    }

    /// Applies the rules to a check of some of a web's identifiers.
    pub(crate) fn find<'a>(&self, web: &Web, check: Check<'a>) -> Finding<'a> {
        let denying = || self.default_in(web, check).denying;
        match check.decide(self.id, &denying, &|denial| self.suspended_by(web, denial)) {
            finding if web.is_truncated && !finding.denies() => {
                Finding::DefaultDeny(check.named[0])
            }
            finding => finding,
        }
    }

    /// Returns the override that suspends a denial. Overrides do not apply to erased people.
    pub(crate) fn suspended_by(&self, web: &Web, denial: &Denial<'_>) -> Option<EventId> {
        if !self.has_overrides {
            return None;
        }
        let tokens = web.sent(self.query.tokens, denial.denied);
        let record = denial.choice.record.with_repeat(denial.choice.at);
        let found = self.override_for(&tokens[0], denial.purpose, &record)?;
        (!self.state.was_erased(self.namespace, tokens)).then_some(found)
    }

    pub(crate) fn verdict_for(&self, web: &Web, finding: Finding<'_>) -> Verdict {
        let deny = |reason, record| self.verdict(Decision::Deny, reason, record);
        let allow = |reason, record| {
            let expiries = web.people.choices().filter_map(|one| one.record.valid_until());
            let holds_until = expiries.filter(|end| *end > self.at).min();
            Verdict { holds_until, ..self.verdict(Decision::Allow, reason, record) }
        };
        match finding {
            Finding::Denied(denial) => {
                let reason = match denial.choice.kind {
                    ChoiceKind::OptIn => Reason::ConsentEnded,
                    ChoiceKind::Bounce => Reason::Bounced,
                    ChoiceKind::OptOut | ChoiceKind::Erasure | ChoiceKind::Unconfirmed => {
                        Reason::OptedOut
                    }
                };
                let part =
                    (denial.purpose != self.id).then(|| self.state.registry.name(denial.purpose));
                Verdict {
                    refused_part: part.flatten(),
                    ..deny(reason, web.cited(self.state, &denial).as_ref())
                }
            }
            Finding::Unconfirmed(_, choice) => deny(Reason::Unconfirmed, Some(&choice.record)),
            Finding::DefaultDeny(_) => deny(Reason::DefaultDeny, None),
            Finding::Overridden(_, id) => Verdict {
                override_id: Some(id),
                ..self.verdict(Decision::Allow, Reason::Overridden, None)
            },
            Finding::OptedIn(id, choice) => allow(Reason::OptedIn, web.cited_consent(id, choice)),
            Finding::DefaultAllow => allow(Reason::DefaultAllow, None),
        }
    }
}
