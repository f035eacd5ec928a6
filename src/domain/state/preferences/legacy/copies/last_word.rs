//! Extends the consent of the address that receives a message to the other identifiers in a check.

use super::merge::{MergedRecords, MergedSubject, RecordView};
use super::precedence::Denial;
use crate::state::State;
use crate::state::preferences::DecisionQuery;
use crate::state::preferences::read::decide::{Reason, Verdict};
use crate::state::preferences::store::record::{Companions, Statement};
use crate::state::registry::NamespaceId;
use crate::{Decision, Feature, Mark, Millis, SubjectToken, registry::PurposeId};

/// The kinds of identifiers that say whose consent an opt-in is, even if a check lacks them.
pub(crate) const OWNERS: Companions = Companions::ACCOUNT.union(Companions::EMAIL);

/// One identifier in a check.
#[derive(Clone, Copy)]
pub(crate) struct Checked<'t, 'r> {
    pub tokens: &'t [SubjectToken],
    pub view: RecordView<'r>,
}

/// An address's opt-in, and the kinds of identifiers that its request also named.
pub(crate) struct Consent {
    pub record: Statement,
    pub companions: Companions,
}

impl Consent {
    /// Returns whether the consent counts for an identifier of the kind `other`. `consenting` are
    /// the kinds of the check's identifiers that have a consent of their own.
    fn counts_for(&self, other: Companions, consenting: Companions) -> bool {
        if other == Companions::NONE {
            return true;
        }
        let is_other_account = other == Companions::ACCOUNT && self.companions.intersects(other);
        !is_other_account
            && (self.companions.intersects(consenting)
                || !self.companions.intersects(OWNERS.union(other)))
    }
}

impl State {
    /// Returns the subject as the purpose's addresses leave it: the other identifiers have their
    /// consent and no bounces, and declared placeholders are gone. With several addresses, an
    /// identifier appears once for each.
    ///
    /// Returns `None` if the rule does not apply.
    pub(crate) fn extend_consent<'t>(
        &self,
        subject: &MergedSubject<'t>,
        purpose: PurposeId,
        at: Millis,
    ) -> Option<MergedSubject<'t>> {
        let records = |tokens: &[SubjectToken]| self.merge_records(subject.namespace, tokens);
        self.extend_consent_from(subject, purpose, at, &records)
    }

    /// Like [`Self::extend_consent`], with `records` as the source for the earlier addresses.
    pub(crate) fn extend_consent_from<'t>(
        &self,
        subject: &MergedSubject<'t>,
        purpose: PurposeId,
        at: Millis,
        records: &dyn Fn(&[SubjectToken]) -> MergedRecords,
    ) -> Option<MergedSubject<'t>> {
        if subject.others.is_empty() || !subject.is_one_check {
            return None;
        }
        let deciding = self.registry.deciding_type(purpose)?;
        let id = subject.namespace;
        let all = subject.identifiers().map(|(tokens, merged)| Checked {
            tokens,
            view: self.identifier_view(id, tokens, merged, at),
        });
        let real = all.filter(|one| self.mark(id, one.tokens) != Mark::Placeholder);
        let (addresses, others): (Vec<_>, Vec<_>) =
            real.partition(|one| one.tokens.iter().any(|token| token.identifier_type == *deciding));
        if addresses.is_empty() || addresses.len() == subject.identifiers().count() {
            return None;
        }
        let mut extended: Vec<_> =
            addresses.iter().map(|one| (one.tokens, MergedRecords::of(one.view))).collect();
        let consents = if addresses.iter().all(|one| self.has_consent(one.view, purpose)) {
            addresses.iter().map(|one| self.consents_of(id, one, purpose)).collect()
        } else if let [address] = &addresses[..]
            && let Some(earlier) = self.earlier_consent_from(id, address, purpose, records)
        {
            extended[0].1 = MergedRecords::of(address.view).without(|one| earlier.has_revoked(one));
            vec![earlier.consents]
        } else {
            vec![Vec::new()]
        };
        let consenting = others
            .iter()
            .filter(|one| self.has_consent(one.view, purpose))
            .fold(Companions::NONE, |kinds, one| kinds.union(Companions::of(one.tokens)));
        for other in &others {
            let kind = Companions::of(other.tokens);
            let is_erased =
                other.view.is_opted_out_of_all(&self.registry) && self.was_erased(id, other.tokens);
            for of_address in &consents {
                let counted =
                    of_address.iter().filter(|one| !is_erased && one.counts_for(kind, consenting));
                let wishes = MergedRecords::of(other.view).without(Statement::is_bounce);
                extended.push((other.tokens, wishes.extended(counted.map(|one| &one.record))));
            }
        }
        Some(MergedSubject { namespace: id, first: None, others: extended, is_one_check: false })
    }

    /// Returns the result of `find` for each of a subject's identifiers, after
    /// [`Self::extend_consent`].
    pub(crate) fn denials(
        &self,
        subject: &MergedSubject<'_>,
        purpose: PurposeId,
        at: Millis,
        find: impl Fn(RecordView<'_>) -> Option<Denial<'_>>,
    ) -> Vec<Option<Statement>> {
        let extended = self.extend_consent(subject, purpose, at);
        let evaluated = extended.as_ref().unwrap_or(subject);
        let denial_of = |own: &[SubjectToken]| {
            evaluated.identifiers().filter(|(tokens, _)| *tokens == own).find_map(
                |(tokens, merged)| {
                    Some(*find(self.identifier_view(subject.namespace, tokens, merged, at))?.record)
                },
            )
        };
        subject.identifiers().map(|(tokens, _)| denial_of(tokens)).collect()
    }

    pub(crate) fn has_consent(&self, view: RecordView<'_>, purpose: PurposeId) -> bool {
        self.newest_denial(view, purpose).is_none()
            && view.deciding_record(&self.registry, purpose).is_some_and(Statement::opts_in)
    }

    /// Returns an address's valid opt-ins to the purpose, its ancestors, and the other purposes of
    /// the same deciding type.
    pub(crate) fn consents_of(
        &self,
        id: NamespaceId,
        address: &Checked<'_, '_>,
        purpose: PurposeId,
    ) -> Vec<Consent> {
        let registry = &*self.registry;
        let is_relevant = |other: PurposeId| {
            registry.path(purpose).any(|step| step == other)
                || registry.deciding_type(other) == registry.deciding_type(purpose)
        };
        // A bare START from a number that two people have used could be from either.
        let is_contested = self.is_contested(id, address.tokens);
        let shared_until = self.shared_until(id, address.tokens);
        let valid = address.view.own.iter().filter(|record| {
            record.opts_in()
                && is_relevant(record.purpose())
                && record.valid_until().is_none_or(|end| end > address.view.at)
                && !registry.outdates(record.purpose(), record.revision())
        });
        let consent = |record: &Statement| Consent {
            record: *record,
            companions: match record.companions() {
                _ if is_contested || record.revision() < shared_until => Companions::ALL,
                Some(companions) => companions,
                None if self.named_only(record, address.tokens)
                    && !self.looks_shared(id, address.tokens) =>
                {
                    Companions::NONE
                }
                None => Companions::ALL,
            },
        };
        valid.map(consent).collect()
    }

    /// Returns whether two people are known to have used an identifier.
    pub(crate) fn is_contested(&self, id: NamespaceId, identifier: &[SubjectToken]) -> bool {
        let has_several_users = || {
            let web = self.web(id, identifier);
            !web.people[web.named[0]].is_personal() && web.people.users(web.named[0]).len() > 1
        };
        self.mark(id, identifier) == Mark::Shared
            || self.is_reused_number(id, identifier)
            || self.supports(Feature::LatestWish) && has_several_users()
    }

    /// Returns whether the evidence of an opt-in shows that its request named only one identifier.
    fn named_only(&self, opt_in: &Statement, identifier: &[SubjectToken]) -> bool {
        self.evidence.get(opt_in.revision()).is_some_and(|entry| {
            entry.tokens.iter().all(|token| identifier.iter().any(|own| own.token == *token))
        })
    }

    /// Returns whether a gate could extend a consent differently than a node, because it knows no
    /// evidence, erasures or links.
    pub(crate) fn extension_needs_node(
        &self,
        subject: &MergedSubject<'_>,
        purpose: PurposeId,
        verdict: &Verdict,
    ) -> bool {
        let Some(deciding) = self.registry.deciding_type(purpose) else {
            return false;
        };
        let is_old = |record: &Statement| record.opts_in() && record.companions().is_none();
        !subject.others.is_empty()
            && subject.identifiers().any(|(tokens, merged)| {
                let view = self.identifier_view(subject.namespace, tokens, merged, Millis(0));
                // A gate cannot distinguish an erasure from an opt-out of `*`.
                if verdict.reason != Reason::OptedOut && view.is_opted_out_of_all(&self.registry) {
                    return true;
                }
                if verdict.decision == Decision::Allow {
                    return false;
                }
                let is_address = tokens.iter().any(|one| one.identifier_type == *deciding);
                view.own.iter().any(is_old)
                    || is_address && self.is_denied_by_inheritance(view, purpose)
            })
    }
}

impl State {
    /// Returns a gate's verdict, unless it could differ from a node's.
    pub(crate) fn legacy_local_verdict(&self, query: &DecisionQuery<'_>) -> Option<Verdict> {
        let namespace = self.namespaces.id(query.namespace).ok()?;
        let has_expiry = |token: &SubjectToken| {
            let token = std::slice::from_ref(token);
            let merged = self.merge_records(namespace, token);
            let records = self.identifier_view(namespace, token, &merged, Millis(0));
            records
                .own
                .iter()
                .chain(records.inherited.iter())
                .any(|record| record.valid_until().is_some())
        };
        let verdict = self.decide(query).ok()?;
        if query.tokens.len() > 1 {
            let subject = self.merge_subject(namespace, query.tokens);
            let purpose = self.registry.id(query.purpose)?;
            if self.extension_needs_node(&subject, purpose, &verdict) {
                return None;
            }
        }
        (!query.tokens.iter().any(has_expiry)).then_some(verdict)
    }
}
