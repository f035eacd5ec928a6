//! Evaluation of processing reports against the preferences that were in effect at the time of
//! processing.

use std::{collections::HashMap, iter};

use crate::decision::{Check, ChoiceKind, Denial, Finding};
use crate::state::preferences::{Depth, Search, Web};
use crate::{
    change::Override,
    event::Event,
    ids::{EventId, Millis},
    limits,
    monitor::{DecisionPoint, ProcessingReport, Proof, ReportVerdict, ViolationKind},
    names::ListName,
    registry::PurposeId,
    rejection::Rejection,
    state::{
        State,
        preferences::{MergedSubject, Records, Statement},
        registry::NamespaceId,
    },
    token::SubjectToken,
};

impl State {
    /// Evaluates a report against the state at the time of processing.
    ///
    /// If the subject's preferences have changed since that time, `history` must contain the
    /// subject's events up to that time, oldest first. Without the history, this method returns
    /// `NeedsHistory`.
    ///
    /// An opt-out is enforced only after a grace period ([`limits::VIOLATION_GRACE_MS`]). The grace
    /// period allows for clock skew between the service and the cluster, and for earlier ALLOW
    /// decisions that are still in flight.
    ///
    /// If the report cites an ALLOW that was issued after an opt-out, the opt-out must have been
    /// revoked or suspended, so there is normally no violation. However, an ALLOW that resulted
    /// from an override is valid only while the override is in effect.
    ///
    /// # Errors
    /// Returns the same errors as [`State::decide`], except that an outdated schema version is
    /// reported as a violation instead of an error.
    pub fn evaluate_report(
        &self,
        report: &ProcessingReport,
        history: Option<&[Event]>,
    ) -> Result<ReportVerdict, Rejection> {
        let namespace = match self.validate_query(&report.namespace, &report.tokens, 0, 0) {
            // Accept reports even from services whose schema version is below the cluster-wide
            // minimum.
            Err(Rejection::SchemaTooOld { .. }) => self.namespaces.id(&report.namespace),
            admitted => admitted,
        }?;
        let (id, purpose) = self.purpose(&report.purpose)?;
        let violation =
            |kind, opt_out: Option<EventId>| Ok(ReportVerdict::Violation { kind, opt_out });
        if !purpose.essential {
            let Some(opt_outs) = self.opt_outs(namespace, report, id, history)? else {
                return Ok(ReportVerdict::NeedsHistory);
            };
            let violated = opt_outs
                .iter()
                .filter(|(token, record)| self.counts_against(report, token, record))
                .max_by_key(|(_, record)| record.revision());
            if let Some((token, record)) = violated {
                let kind = self.violation_kind(report, token, record);
                return violation(kind, Some(record.event_id()));
            }
        }
        match report.proof {
            // A service with an outdated schema version cannot prove that it made a check, because
            // the cluster rejects its checks. In that case, report the outdated version as the
            // violation, rather than the missing check.
            Proof::None => match self.evaluate_floor(report, id) {
                ReportVerdict::Compliant => violation(ViolationKind::NoCheck, None),
                below => Ok(below),
            },
            Proof::Invalid => violation(ViolationKind::FalseProof, None),
            Proof::UnknownKey => Ok(ReportVerdict::UnknownKey),
            // A check must precede the processing. Treat a later check as if none had been made.
            Proof::Decided(decision) | Proof::Stamped(decision)
                if decision.at.0.saturating_sub(report.at.0) > limits::VIOLATION_GRACE_MS =>
            {
                violation(ViolationKind::NoCheck, None)
            }
            Proof::Decided(_) | Proof::Stamped(_) => Ok(self.evaluate_floor(report, id)),
        }
    }

    /// Returns a violation if the service's schema version was below the required minimum (the
    /// floor). To give services time to upgrade, a new floor is enforced only after the grace
    /// period.
    fn evaluate_floor(&self, report: &ProcessingReport, id: PurposeId) -> ReportVerdict {
        let below = self.registry.path(id).any(|step| {
            let current = self.floors.at(step);
            let then = self.monitor.floor_at(step, current, minus_grace(report.at));
            let now = self.monitor.floor_at(step, current, report.at);
            then.min(now) > report.schema_version
        });
        if below {
            ReportVerdict::Violation { kind: ViolationKind::BelowFloor, opt_out: None }
        } else {
            ReportVerdict::Compliant
        }
    }

    /// Returns the opt-outs that the service had to honor at the time of processing, each with its
    /// subject token. This includes the opt-outs in the parent namespace, and excludes those that
    /// had been revoked or were still in their grace period.
    ///
    /// Returns `None` if the subject's history is needed but was not provided.
    fn opt_outs<'a>(
        &self,
        namespace: NamespaceId,
        report: &'a ProcessingReport,
        purpose: PurposeId,
        history: Option<&[Event]>,
    ) -> Result<Option<Vec<(&'a SubjectToken, Statement)>>, Rejection> {
        let since = minus_grace(report.at);
        let identifiers = || SubjectToken::identifiers(&report.tokens);
        let opt_outs = |records: &Records, owner: &dyn Fn(NamespaceId) -> NamespaceId, depth| {
            if self.supports(crate::Feature::LatestWish) {
                let search = Search::new(self, namespace, depth).reading(records, owner);
                return self.certain_opt_outs(
                    &search.run([(namespace, &report.tokens[..])]),
                    purpose,
                    depth,
                );
            }
            let mut merged =
                identifiers().map(|tokens| (tokens, records.merge(self, namespace, owner, tokens)));
            let subject = MergedSubject {
                namespace,
                first: merged.next(),
                others: merged.collect(),
                is_one_check: true,
            };
            let denials = self
                .denials(&subject, purpose, Millis(0), |view| self.newest_denial(view, purpose));
            denials.into_iter().map(|denial| denial.filter(Statement::opts_out)).collect::<Vec<_>>()
        };
        let parent = self.namespaces.parent(namespace);
        let in_parent = |subject: &SubjectToken| subject.in_parent(parent?.0);
        let inherited: Vec<_> = report.tokens.iter().filter_map(in_parent).collect();
        let own: Vec<_> = self
            .stored_tokens(namespace, &report.tokens)
            .into_iter()
            .map(|token| SubjectToken { token, ..report.tokens[0].clone() })
            .collect();
        let sources = iter::once((namespace, &own)).chain(parent.zip(Some(&inherited)));
        let changed = sources.clone().any(|(id, tokens)| {
            tokens
                .iter()
                .flat_map(|one| self.records_by_partition(id, one.token))
                .any(|(_, of)| of.iter().any(|record| record.received_at() > since))
        });
        if !changed {
            let found = identifiers().zip(opt_outs(
                &self.records,
                &|id| self.namespaces.owner(id),
                Depth::Check,
            ));
            return Ok(Some(
                found.filter_map(|(tokens, record)| Some((&tokens[0], record?))).collect(),
            ));
        }
        let Some(events) = history else {
            return Ok(None);
        };
        let mut past = PastRecords::new(sources.clone().map(|(id, _)| id));
        let mut fold = |events: &[Event]| {
            for event in events {
                let name = event.namespace.as_ref();
                let mut sources = sources.clone();
                if let Some((id, tokens)) =
                    sources.find(|(id, _)| self.namespaces.name(*id) == name)
                {
                    past.fold(self, id, event, tokens)?;
                }
            }
            Ok(opt_outs(&past.records, &|partition| past.owner(partition), Depth::Notices))
        };
        let effective = events.partition_point(|event| event.received_at <= since);
        let processed = events.partition_point(|event| event.received_at <= report.at);
        let then = fold(&events[..effective])?;
        let now = fold(&events[effective..processed.max(effective)])?;
        // Ignore opt-outs that were revoked during the grace period.
        let in_effect = identifiers()
            .zip(then.into_iter().zip(now))
            .filter_map(|(token, (then, now))| now.and(then).map(|record| (&token[0], record)));
        Ok(Some(in_effect.collect()))
    }

    /// Returns the opt-out that denies each identifier of a report, unless a link could outrank it.
    fn certain_opt_outs(
        &self,
        web: &Web,
        purpose: PurposeId,
        depth: Depth,
    ) -> Vec<Option<Statement>> {
        let check = web.check(self, &web.named, Millis(0));
        let mut denials = check.denials(purpose);
        denials.retain(|denial| denial.choice.kind != ChoiceKind::OptIn);
        let is_certain = |denial: &Denial<'_>| {
            depth != Depth::Notices || web.is_certain(check, purpose, Finding::Denied(*denial))
        };
        let opt_out = |id: &usize| {
            let own = denials.iter().copied().filter(|denial| denial.denied == *id);
            web.cited(self, &Check::weightiest(own).filter(is_certain)?)
        };
        web.named.iter().map(opt_out).collect()
    }

    /// Returns whether the reported processing violates `opt_out`.
    fn counts_against(
        &self,
        report: &ProcessingReport,
        token: &SubjectToken,
        opt_out: &Statement,
    ) -> bool {
        let at = report.at;
        let overridden = self.overrides_of(report, token).any(|(candidate, approved_at)| {
            let in_effect = |time: Millis| approved_at <= time && time < candidate.ends_at();
            // Allow for clock skew. If the service made its check while the override was in
            // effect, also accept a reported processing time shortly before the override began
            // or shortly after it ended. The margin equals the grace period for opt-outs.
            let decided_in_effect = matches!(
                report.proof,
                Proof::Decided(decided_in_effect) if in_effect(decided_in_effect.at)
            );
            (in_effect(at)
                || decided_in_effect
                    && approved_at <= plus_grace(at)
                    && minus_grace(at) < candidate.ends_at())
                && self.suspends(candidate, opt_out)
        });
        let was_erased = |namespace| {
            SubjectToken::identifiers(&report.tokens)
                .any(|tokens| tokens[0] == *token && self.was_erased(namespace, tokens))
        };
        let namespace = self.namespaces.id(&report.namespace);
        if overridden && report.acts_for_service && !namespace.is_ok_and(was_erased) {
            return false;
        }
        // Returns whether a decision was made after the opt-out. Both the revision and the time are
        // compared, because a cluster reuses revision numbers after it is restored from a backup.
        let has_seen = |decided_in_effect: DecisionPoint| {
            decided_in_effect.revision >= opt_out.revision()
                && decided_in_effect.at >= opt_out.received_at()
        };
        match report.proof {
            // The processing is justified only by an ALLOW that was issued after the opt-out and
            // did not result from an override. Processing under a valid override was already
            // handled above.
            Proof::Decided(decided_in_effect) => {
                !has_seen(decided_in_effect)
                    || self.was_overridden_at(report, token, decided_in_effect.at)
            }
            // Stamps are never issued for an ALLOW that results from an override, so overrides need
            // not be considered here.
            Proof::Stamped(decided_in_effect) => !has_seen(decided_in_effect),
            Proof::None | Proof::Invalid | Proof::UnknownKey => true,
        }
    }

    fn violation_kind(
        &self,
        report: &ProcessingReport,
        token: &SubjectToken,
        opt_out: &Statement,
    ) -> ViolationKind {
        match report.proof {
            Proof::Decided(decision)
                if report.acts_for_service
                    && self.was_overridden_at(report, token, decision.at) =>
            {
                ViolationKind::ExpiredOverride
            }
            Proof::Stamped(decision) if decision.revision < opt_out.revision() => {
                ViolationKind::StaleStamp
            }
            _ => ViolationKind::AfterOptOut,
        }
    }

    fn was_overridden_at(
        &self,
        report: &ProcessingReport,
        token: &SubjectToken,
        at: Millis,
    ) -> bool {
        self.overrides_of(report, token)
            .any(|(candidate, approved_at)| approved_at <= at && at < candidate.ends_at())
    }

    /// Returns the overrides, active or ended, that apply to `token` and to the report's namespace,
    /// purpose and service. Each override is paired with its approval time.
    fn overrides_of<'a>(
        &'a self,
        report: &'a ProcessingReport,
        token: &'a SubjectToken,
    ) -> impl Iterator<Item = (&'a Override, Millis)> {
        let monitor = &self.monitor;
        let approved_at = |current: &Override| monitor.approved_at.get(&current.id).copied();
        let active = self
            .overrides()
            .map(move |current| (current, approved_at(current).unwrap_or(current.proposed_at)));
        let ended = monitor.ended.iter().map(|ended| (&ended.definition, ended.approved_at));
        let known = active.chain(ended);
        // Overrides refer to purposes by their current names, but the report may use a former name.
        let purpose =
            self.registry.get(&report.purpose).map_or(&report.purpose, |purpose| &purpose.name);
        known.filter(move |(candidate, _)| {
            candidate.covers(&report.namespace, token, purpose, &report.service)
        })
    }
}

/// A subject's records at an earlier time, rebuilt from events.
///
/// The table numbers the partitions of lists itself, because a list may have lost its slot since.
struct PastRecords {
    records: Records,
    partitions: HashMap<(NamespaceId, Option<ListName>), NamespaceId>,
    owners: HashMap<NamespaceId, NamespaceId>,
}

impl PastRecords {
    fn new(namespaces: impl Iterator<Item = NamespaceId> + Clone) -> Self {
        Self {
            records: Records::small(),
            partitions: namespaces.clone().map(|id| ((id, None), id)).collect(),
            owners: namespaces.map(|id| (id, id)).collect(),
        }
    }

    fn owner(&self, partition: NamespaceId) -> NamespaceId {
        self.owners.get(&partition).copied().unwrap_or(partition)
    }

    /// Applies an event of the namespace `owner` to those of `tokens` that it names.
    fn fold(
        &mut self,
        state: &State,
        owner: NamespaceId,
        event: &Event,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let list = event.list.as_ref().map(|list| list.name.clone());
        let partition = *self.partitions.entry((owner, list)).or_insert_with(|| {
            (0..=u16::MAX)
                .map(NamespaceId)
                .find(|slot| !self.owners.contains_key(slot))
                .unwrap_or(owner)
        });
        self.owners.insert(partition, owner);
        let is_named = |subject: &&SubjectToken| {
            event.tokens.iter().any(|named| named.subject.token == subject.token)
        };
        let tokens = tokens.iter().filter(is_named);
        if state.supports(crate::Feature::LatestWish) {
            self.records
                .end_notices(&state.registry, event, &|id| self.owners.get(&id) == Some(&owner));
        }
        self.records.fold(
            &state.registry,
            (owner, partition),
            event,
            tokens,
            &state.naming(owner, event),
        )
    }
}

fn minus_grace(at: Millis) -> Millis {
    Millis(at.0.saturating_sub(limits::VIOLATION_GRACE_MS))
}

fn plus_grace(at: Millis) -> Millis {
    Millis(at.0.saturating_add(limits::VIOLATION_GRACE_MS))
}
