//! Evaluates a check for each identifier, and combines the results.

use super::merge::{MergedSubject, RecordView};
use super::precedence::{Denial, newer};
use crate::state::preferences::read::decide::Evaluation;
use crate::state::preferences::store::record::{Statement, StatementKind};
use crate::{
    command::Decision,
    ids::{EventId, Millis},
    token::SubjectToken,
};

use crate::state::preferences::read::decide::{Reason, Verdict};
/// The result for one identifier.
#[derive(Clone, Copy)]
pub(crate) enum Finding<'a> {
    Denied(Denial<'a>),
    Unconfirmed(&'a Statement),
    DefaultDeny,
    Overridden(EventId),
    OptedIn(&'a Statement),
    DefaultAllow,
}

impl Finding<'_> {
    /// Returns the more restrictive of the findings for two identifiers.
    fn combine(self, next: Self) -> Self {
        match (self, next) {
            (Self::Denied(one), Self::Denied(next)) => Self::Denied(next.or_newer(Some(one))),
            (Self::OptedIn(one), Self::OptedIn(next)) => Self::OptedIn(newer(Some(one), next)),
            (Self::Unconfirmed(_), Self::Unconfirmed(_)) => next,
            _ if next.strictness() > self.strictness() => next,
            _ => self,
        }
    }

    pub(crate) fn strictness(self) -> u8 {
        match self {
            Self::Denied(_) => 5,
            Self::Unconfirmed(_) => 4,
            Self::DefaultDeny => 3,
            Self::Overridden(_) => 2,
            Self::OptedIn(_) => 1,
            Self::DefaultAllow => 0,
        }
    }
}

impl Evaluation<'_> {
    pub fn evaluate(&self, subject: &MergedSubject<'_>) -> Verdict {
        if self.purpose.essential {
            return self.verdict(Decision::Allow, Reason::Essential, None);
        }
        self.resolve(subject, |_, finding, holds_until| self.conclude(finding, holds_until))
    }

    /// Evaluates each identifier, and does so again if an address has the last word. Passes the
    /// subject that decided to `conclude`, with the result of [`Self::strictest`].
    #[inline]
    pub fn resolve<T>(
        &self,
        subject: &MergedSubject<'_>,
        conclude: impl FnOnce(&MergedSubject<'_>, Finding<'_>, Option<Millis>) -> T,
    ) -> T {
        let (finding, holds_until) = self.strictest(subject);
        if !subject.others.is_empty()
            && !matches!(finding, Finding::OptedIn(_) | Finding::DefaultAllow)
            && let Some(extended) = self.state.extend_consent(subject, self.id, self.at)
            && let (found, _) = self.strictest(&extended)
            && found.strictness() <= finding.strictness()
        {
            return conclude(&extended, found, holds_until);
        }
        conclude(subject, finding, holds_until)
    }

    /// Returns the finding for each identifier.
    pub fn findings<'r, 't>(
        &'r self,
        subject: &'r MergedSubject<'t>,
    ) -> impl Iterator<Item = (&'t [SubjectToken], Finding<'r>)> {
        subject.identifiers().map(|(tokens, merged)| {
            let view = self.state.identifier_view(self.namespace, tokens, merged, self.at);
            (*tokens, self.evaluate_identifier(tokens, view))
        })
    }

    /// Returns the most restrictive finding, and the first expiry of any consent.
    #[inline]
    fn strictest<'r>(&'r self, subject: &'r MergedSubject<'_>) -> (Finding<'r>, Option<Millis>) {
        let mut strictest: Option<Finding<'_>> = None;
        let mut holds_until = None;
        for (tokens, merged) in subject.identifiers() {
            let view = self.state.identifier_view(self.namespace, tokens, merged, self.at);
            let finding = self.evaluate_identifier(tokens, view);
            strictest = Some(strictest.map_or(finding, |found| found.combine(finding)));
            holds_until = view.expiries().chain(holds_until).min();
        }
        // A query has at least one identifier. Fail closed anyway.
        (strictest.unwrap_or(Finding::DefaultDeny), holds_until)
    }

    /// Applies the decision rules to one identifier. The first rule that matches wins.
    fn evaluate_identifier<'r>(
        &self,
        tokens: &[SubjectToken],
        view: RecordView<'r>,
    ) -> Finding<'r> {
        if let Some(denial) = self.enforced_denial(tokens, view) {
            return Finding::Denied(denial);
        }
        let default_denies = self.default_for(tokens).denies();
        // An override removes the opt-out but gives no consent, so an unconfirmed opt-in or a
        // default of DENY still applies.
        let suspended_by = self.override_in_use(&tokens[0], view);
        let record = match suspended_by {
            Some(_) => view.unconfirmed(&self.state.registry, self.id),
            None => view.deciding_record(&self.state.registry, self.id),
        };
        match (suspended_by, record) {
            (_, Some(record)) if record.kind() == StatementKind::Unconfirmed => {
                Finding::Unconfirmed(record)
            }
            (None, Some(record)) if self.is_consent(record, default_denies) => {
                Finding::OptedIn(record)
            }
            _ if default_denies => Finding::DefaultDeny,
            (Some(id), _) => Finding::Overridden(id),
            (None, _) => Finding::DefaultAllow,
        }
    }

    /// Returns the newest denial that no override suspends. Overrides do not apply to erased
    /// people.
    pub fn enforced_denial<'r>(
        &self,
        tokens: &[SubjectToken],
        view: RecordView<'r>,
    ) -> Option<Denial<'r>> {
        let was_erased = self.has_overrides && self.state.was_erased(self.namespace, tokens);
        let is_enforced = |at, record: &Statement| {
            was_erased || self.override_for(&tokens[0], at, record).is_none()
        };
        let mut newest = None;
        self.state.for_each_denial(view, self.id, &is_enforced, |found| {
            newest = Some(found.or_newer(newest));
        });
        newest
    }

    /// Returns the ID of an override that suspends one of the identifier's opt-outs.
    fn override_in_use(&self, token: &SubjectToken, view: RecordView<'_>) -> Option<EventId> {
        let mut first = None;
        if self.has_overrides {
            self.state.for_each_denial(view, self.id, &|_, _| true, |found| {
                first = first.or(self.override_for(token, found.purpose, found.record));
            });
        }
        first
    }

    /// Returns whether an opt-in is valid consent for a purpose.
    ///
    /// An opt-in normally covers all descendant purposes. A descendant that is denied by default
    /// needs a separate opt-in in these cases:
    ///
    /// - The descendant has its own consent text.
    /// - The descendant was registered or redefined after the opt-in.
    fn is_consent(&self, opt_in: &Statement, denied_by_default: bool) -> bool {
        let registry = &*self.state.registry;
        let id = self.id;
        let is_covered = || {
            let (since, at) = registry.since(id);
            let mut between = registry.path(id).take_while(|step| *step != opt_in.purpose());
            opt_in.revision() > since
                && opt_in.stated_at() >= at
                && between.all(|step| registry.consent_text(step).is_empty())
        };
        opt_in.opts_in() && (!denied_by_default || opt_in.purpose() == id || is_covered())
    }

    /// Converts the most restrictive finding to a verdict.
    fn conclude(&self, finding: Finding<'_>, holds_until: Option<Millis>) -> Verdict {
        let deny = |reason, record| self.verdict(Decision::Deny, reason, record);
        let allow = |reason, record| self.verdict(Decision::Allow, reason, record);
        match finding {
            Finding::Denied(Denial { record, purpose }) => {
                let reason = if record.opts_in() { Reason::ConsentEnded } else { Reason::OptedOut };
                let descendant =
                    if purpose == self.id { None } else { self.state.registry.purpose(purpose) };
                Verdict {
                    refused_part: descendant.map(|descendant| descendant.name.clone()),
                    ..deny(reason, Some(record))
                }
            }
            Finding::Unconfirmed(record) => deny(Reason::Unconfirmed, Some(record)),
            Finding::DefaultDeny => deny(Reason::DefaultDeny, None),
            Finding::Overridden(id) => {
                Verdict { override_id: Some(id), ..allow(Reason::Overridden, None) }
            }
            Finding::OptedIn(record) => {
                Verdict { holds_until, ..allow(Reason::OptedIn, Some(record)) }
            }
            Finding::DefaultAllow => Verdict { holds_until, ..allow(Reason::DefaultAllow, None) },
        }
    }
}
