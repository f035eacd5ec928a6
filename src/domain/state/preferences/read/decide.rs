//! Evaluates a check, in the order of "How a check is evaluated" in `docs/design/decisions.md`.

use crate::state::State;
use crate::state::preferences::store::record::Statement;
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
        let subject = self.merge_subject(namespace, query.tokens);
        self.merged_verdict(query, &subject, (id, purpose), overrides)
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
