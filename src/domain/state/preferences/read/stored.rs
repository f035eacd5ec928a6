//! Answers a check from each identifier's own statements and notices, which are stored results.
//! A gate knows no links, and a node saves the time of following them.

use std::slice::from_ref;

use super::decide::Evaluation;
use crate::decision::{Check, Choice, ChoiceKind, Denial, Finding, Id, Kind, Origin};
use crate::registry::PurposeId;
use crate::state::preferences::people::web::{Notice, Spelling, Trust};
use crate::state::preferences::store::record::{PointerKind, Record, StatementKind};
use crate::state::preferences::{Depth, Search, Statement, Web};
use crate::{Decision, DecisionQuery, Millis, Reason, State, SubjectToken, Verdict};

/// Returns whether a record can affect a purpose. A node ignores the others, which a gate may lack.
fn matters(Check { registry, .. }: Check<'_>, record: &Statement, purpose: PurposeId) -> bool {
    registry.overlap(record.purpose(), purpose) || registry.is_related(record.purpose(), purpose)
}

impl Web {
    /// Returns whether every possible set of links leads to the `finding` of a web of notices.
    ///
    /// Notices give each identifier its answer when it is checked alone. An opt-out counts in a
    /// larger check only if it does so for one of them, but the others can outrank it.
    pub fn is_certain(&self, check: Check<'_>, purpose: PurposeId, finding: Finding<'_>) -> bool {
        let people = &self.people;
        let is_lifted =
            |one: &Notice| one.record.is_lifted() && matters(check, &one.record, purpose);
        // Digits that are denied get no notice of a newer opt-out, which an opt-in may not revoke.
        let may_hide_newer = |one: &Spelling| {
            let choices = &people[one.identifier].choices;
            one.trust == Trust::Ambiguous
                && choices.iter().any(|own| own.key.token() == one.subject.token)
                && choices.iter().any(|own| own.kind == ChoiceKind::OptIn)
        };
        if self.is_truncated
            || self.notices.iter().any(is_lifted)
            || self.spellings.iter().any(may_hide_newer)
        {
            return false;
        }
        if self.named.len() == 1 {
            return true;
        }
        // A notice cannot tell that an erasure counts only for some recipients.
        if people.choices().any(Choice::is_shared_erasure) {
            return false;
        }
        let is_wish = |denial: &Denial<'_>| denial.choice.kind != ChoiceKind::Bounce;
        let is_denied =
            |id| Check { named: from_ref(id), ..check }.denials(purpose).iter().any(is_wish);
        if !self.named.iter().any(is_denied) {
            // A link can extend a consent.
            let lacks_consent =
                matches!(finding, Finding::DefaultDeny(_) | Finding::Unconfirmed(..));
            return !lacks_consent || people.choices().all(|one| one.kind != ChoiceKind::OptIn);
        }
        let overlaps = |other| {
            let related = check.registry.also_denied_by(other).iter();
            related.chain([&other]).any(|other| check.registry.overlap(*other, purpose))
        };
        // A newer notice can hide an opt-in that an account has made for the address.
        let may_be_spoken_for = |id: Id, since: Millis| {
            let mut newer = people[id].choices.iter().filter(|one| one.at > since);
            check.is_address(id, purpose)
                && newer.any(|one| one.record.is_notice() && overlaps(one.purpose()))
        };
        let is_final = |Denial { choice, denied, .. }: &Denial<'_>| {
            let is_own = !choice.record.is_notice() && choice.origin == Origin::Here;
            choice.kind == ChoiceKind::Erasure
                || choice.kind == ChoiceKind::OptOut && check.is_group(*denied)
                || choice.kind == ChoiceKind::OptOut
                    && is_own
                    && check.is_address(*denied, purpose)
                    && !may_be_spoken_for(*denied, choice.at)
        };
        let is_unanswered = |id: &Id| {
            let denials = Check { named: from_ref(id), ..check }.direct_denials(purpose);
            let oldest = denials.into_iter().filter(is_wish).map(|one| one.choice.at).min();
            oldest.is_some_and(|at| {
                self.named.iter().filter(|other| *other != id).all(|other| {
                    let mut opt_ins = people[*other].choices_of(ChoiceKind::OptIn);
                    !opt_ins.any(|one| one.at >= at && overlaps(one.purpose()))
                        && !may_be_spoken_for(*other, at)
                })
            })
        };
        // Any address or account could be a crowd, whose denial counts only without a person.
        let may_be_person =
            |id: &&Id| people[**id].is_personal() || people[**id].kind <= Kind::Email;
        let mut persons = self.named.iter().filter(may_be_person).peekable();
        let is_denied = match persons.peek() {
            Some(_) => persons.all(is_unanswered),
            None => self.named.iter().any(is_unanswered),
        };
        matches!(finding, Finding::Denied(denial)
            if denial.choice.kind != ChoiceKind::Bounce && denial.purpose == purpose)
            && (is_denied || check.direct_denials(purpose).iter().any(is_final))
    }
}

impl Evaluation<'_> {
    /// Returns the only record of the only token, if it is an opt-out that covers the purpose. This
    /// is the most common denial, and needs no web.
    fn lone_opt_out(&self) -> Option<&Statement> {
        let Self { state, namespace, query, id, .. } = *self;
        let [SubjectToken { token, parent_token: None, .. }] = query.tokens else { return None };
        let mut partitions = state.records.of_token(*token);
        let (partition, stored) = partitions.next()?;
        let mut records = stored.all();
        let Record::Statement(record) = records.next()? else { return None };
        (record.kind() == StatementKind::OptOut
            && state.registry.covers(record.purpose(), id)
            && state.namespaces.owner(partition) == namespace
            && records.next().is_none()
            && partitions.next().is_none())
        .then_some(record)
    }

    /// Returns the verdict, unless it depends on a link or on the time. Ignores overrides.
    pub(super) fn stored_verdict(&self) -> Option<Verdict> {
        let Self { state, namespace, query, .. } = *self;
        if self.purpose.essential {
            return Some(self.verdict(Decision::Allow, Reason::Essential, None));
        }
        // After a change of settings, notices are missing until a scan has written them.
        if !state.family_backfill().is_done() {
            return None;
        }
        let mut tokens = query.tokens.iter().flat_map(SubjectToken::parts);
        if self.purpose.regions.is_empty()
            && tokens.all(|token| state.records.of_token(token).next().is_none())
        {
            return Some(if self.purpose.default_deny {
                self.verdict(Decision::Deny, Reason::DefaultDeny, None)
            } else {
                self.verdict(Decision::Allow, Reason::DefaultAllow, None)
            });
        }
        if let Some(opt_out) = self.lone_opt_out() {
            return Some(self.verdict(Decision::Deny, Reason::OptedOut, Some(opt_out)));
        }
        let web = Search::new(state, namespace, Depth::Notices).run([(namespace, query.tokens)]);
        let check = web.check(state, &web.named, self.at);
        let finding = self.find(&web, check);
        // An ALLOW reports the next expiry, whatever its purpose.
        let can_expire = web.people.choices().any(|Choice { record, .. }| {
            record.valid_until().is_some() && (!finding.denies() || matters(check, record, self.id))
        });
        // A gate cannot see the links of a child's unshared token. They could outrank a notice, but
        // not the parent's own opt-out.
        let is_unshared = |one: &Spelling| {
            state.namespaces.parent(one.namespace).is_some()
                && one.trust == Trust::Full
                && web.notices.iter().any(|notice| notice.identifier == one.identifier)
                && !check.direct_denials(self.id).iter().any(|denial| {
                    (denial.denied, denial.choice.origin) == (one.identifier, Origin::Parent)
                })
                && state
                    .pointer(one.namespace, one.subject.token, PointerKind::ParentToken)
                    .is_none()
        };
        (!can_expire
            && !web.spellings.iter().any(is_unshared)
            && web.is_certain(check, self.id, finding))
        .then(|| self.verdict_for(&web, finding))
    }
}

impl State {
    /// Returns a gate's verdict, unless it must ask a node.
    pub(crate) fn local_verdict(&self, query: &DecisionQuery<'_>) -> Option<Verdict> {
        let plan = self.plan_check(query).ok()?;
        self.evaluation(query, plan.namespace, (plan.id, plan.purpose), false).stored_verdict()
    }
}
