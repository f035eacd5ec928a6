//! Applies a preference change from a request, a browser signal or an imported row.
//!
//! A change produces a new event, unless it is redundant. In that case the reply refers to the
//! existing event.

use refrain_base::clock::DAY_MS;
use smallvec::SmallVec;

use crate::state::State;
use crate::state::apply::Apply;
use crate::state::preferences::people::{graph::Graph, person::Subject};
use crate::state::preferences::store::record::{Key, Statement, StatementKind};
use crate::state::preferences::store::records::SubjectRecords;
use crate::state::registry::NamespaceId;
use crate::{
    command::{Change, Channel, Signal, TokensByNamespace},
    event::{Detail, Event, EventKind, EventToken},
    evidence::SealedEvidence,
    feature::Feature,
    ids::{EventId, Millis},
    names::{Namespace, ServiceName},
    outcome::Recorded,
    region::Region,
    registry::PurposeId,
    rejection::Rejection,
    token::SubjectToken,
};

/// A preference change for one subject, with namespace and purpose names resolved to IDs.
#[derive(Clone)]
pub struct SubjectChange<'a> {
    pub event_id: EventId,
    pub namespace: &'a Namespace,
    pub namespace_id: NamespaceId,
    pub tokens: &'a [SubjectToken],
    /// The request's other tokens, under which nothing is recorded.
    pub ambiguous: &'a [SubjectToken],
    /// Opt-outs or unconfirmed opt-ins; see `SetPreference::denied`.
    pub(crate) denied: Vec<PurposeId>,
    pub(crate) opt_in: Vec<PurposeId>,
    pub signal: Signal,
    pub channel: Option<Channel>,
    /// The time at which the person expressed the preference, if the request specifies it.
    pub expressed_at: Option<Millis>,
    /// Whether the opt-outs count from `expressed_at`, as opt-ins do.
    pub is_backdated: bool,
    pub evidence: Option<&'a SealedEvidence>,
    pub service: &'a ServiceName,
    pub region: Option<Region>,
    /// See [`crate::SetPreference`].
    pub valid_for_days: u32,
    pub consent_text: &'a str,
    pub children: &'a TokensByNamespace,
}

impl SubjectChange<'_> {
    /// Returns each affected purpose with the kind of record to write for it.
    pub(crate) fn record_kinds(&self) -> impl Iterator<Item = (PurposeId, StatementKind)> + '_ {
        let kind = StatementKind::for_change(Change::OptOut, self.signal);
        let denied = self.denied.iter().map(move |id| (*id, kind));
        denied.chain(self.opt_in.iter().map(|id| (*id, StatementKind::OptIn)))
    }

    pub fn subject(&self) -> Subject<'_> {
        let children = if self.awaits_confirmation() { &[] } else { &self.children[..] };
        Subject {
            partition: self.namespace_id,
            list: None,
            tokens: self.tokens,
            children,
            service: Some(self.service),
        }
    }

    pub fn awaits_confirmation(&self) -> bool {
        self.signal == Signal::Unconfirmed
    }

    /// Returns whether this change is a direct statement, that is, a preference that the person is
    /// expressing right now. Browser signals, unconfirmed opt-ins and imported rows that have their
    /// own date are not direct statements. If a direct statement matches the existing preference,
    /// the state still records that the person repeated the preference.
    pub fn is_direct_statement(&self) -> bool {
        let is_indirect = matches!(self.signal, Signal::Gpc | Signal::Unconfirmed);
        !is_indirect && self.import_time().is_none()
    }

    /// Returns the opt-out time given by an imported row, or `None` if the change is not a dated
    /// import.
    pub fn import_time(&self) -> Option<Millis> {
        if self.signal == Signal::Import { self.expressed_at } else { None }
    }

    /// Returns the time at which the person expressed the preference, which is at most `now`.
    pub fn stated_at(&self, now: Millis) -> Millis {
        self.expressed_at.map_or(now, |at| at.min(now))
    }

    /// Returns the expiry time of the change's opt-ins, counted from the time of consent.
    fn valid_until(&self, now: Millis) -> Option<Millis> {
        let stated_at = self.stated_at(now);
        let until = Millis(stated_at.0.saturating_add(u64::from(self.valid_for_days) * DAY_MS));
        (self.valid_for_days > 0 && !self.opt_in.is_empty()).then(|| until.min(Millis::MAX))
    }
}

impl Statement {
    /// Returns the outcome of a request that this record made redundant.
    pub fn unchanged(&self) -> Recorded {
        Recorded {
            event_id: self.event_id(),
            revision: self.revision(),
            changed: false,
            received_at: self.received_at(),
            joined_accounts: false,
        }
    }
}

impl Apply<'_> {
    /// Updates the repeat time of `subjects`, and returns the existing event.
    pub fn repeat_change(
        &mut self,
        change: &SubjectChange<'_>,
        subjects: &[SubjectToken],
        existing: &Statement,
    ) -> Recorded {
        self.state.repeat_count += 1;
        self.state.track_repeat(change, subjects);
        existing.unchanged()
    }

    /// Creates the event for a change and applies it to the state.
    pub fn record_change(&mut self, change: &mut SubjectChange<'_>) -> Result<Recorded, Rejection> {
        let affected = self.state.drop_unchanged(change);
        if change.signal == Signal::Gpc && self.state.supports(Feature::StatedTimes) {
            change.expressed_at = self.state.first_signal_time(change, &affected);
        }
        let reversed: SmallVec<_, 1> = affected
            .iter()
            .map(|subject| (subject.without_parent(), self.state.reverses(change, subject)))
            .collect();

        let event = self.change_event(change, &affected);
        self.state.fold(&event)?;
        let event = self.state.with_decisions_beside(event, change.tokens, change.ambiguous);
        if let Some(sealed) = change.evidence {
            self.state.insert_evidence_key(&event, change.namespace_id, sealed.key);
        }
        let recorded = Recorded::changed_by(&event);
        self.events.push((event, change.evidence.cloned()));
        // Anomaly detection ignores probe traffic, and evaluates an import as a whole.
        if change.signal != Signal::Import && !change.namespace.is_probe() {
            self.count_change(change.namespace, change.namespace_id, &reversed);
        }
        Ok(recorded)
    }

    fn change_event(&self, change: &SubjectChange<'_>, affected: &[&SubjectToken]) -> Event {
        let state = &*self.state;
        let denied = state.names(&change.denied);
        let opt_in = state.names(&change.opt_in);
        let (kind, purposes, detail) = match (denied.is_empty(), opt_in.is_empty()) {
            (_, true) => (EventKind::OptOut, denied, Detail::None),
            (true, _) => (EventKind::OptIn, opt_in, Detail::None),
            _ => (EventKind::Preferences, denied, Detail::OptedIn(opt_in)),
        };
        let previous = |subject: &&SubjectToken| EventToken {
            subject: state.journaled(subject),
            previous: state.last_revision_at(change.namespace_id, &subject.token),
        };
        Event {
            id: change.event_id,
            namespace: Some(change.namespace.clone()),
            tokens: affected.iter().map(previous).collect(),
            purposes,
            signal: change.signal,
            channel: change.channel,
            evidence_sha256: change.evidence.map(SealedEvidence::sha256),
            service: change.service.clone(),
            expressed_at: change.expressed_at,
            is_backdated: change.is_backdated,
            region: change.region,
            valid_until: change.valid_until(state.log_time),
            consent_text: change.consent_text.to_owned(),
            ..self.event(kind, detail)
        }
    }
}

impl State {
    fn records_of(&self, change: &SubjectChange<'_>, subject: &SubjectToken) -> SubjectRecords<'_> {
        self.records.get(&Key::new(change.namespace_id, subject.token))
    }

    /// Removes a date that the feature level does not support, and a region that would let an
    /// opt-out allow more processing.
    pub fn drop_unusable_details(&self, change: &mut SubjectChange<'_>) {
        if !self.supports(Feature::StatedTimes) {
            change.expressed_at = None;
        }
        let would_allow =
            |region| self.region_would_allow(change.namespace_id, change.tokens, region);
        if change.opt_in.is_empty() && change.region.is_some_and(would_allow) {
            change.region = None;
        }
    }

    /// Removes the purposes for which no record would change, and returns the tokens that the event
    /// lists. A direct statement lists all of its tokens, and any other change only those whose
    /// records change.
    fn drop_unchanged<'a>(&self, change: &mut SubjectChange<'a>) -> SmallVec<&'a SubjectToken, 4> {
        let tokens = change.tokens;
        let namespace = change.namespace_id;
        let records =
            |subject: &SubjectToken| self.records.get(&Key::new(namespace, subject.token));
        let kind = StatementKind::for_change(Change::OptOut, change.signal);
        let import_time = change.import_time();
        let changes = |subject: &SubjectToken, purpose: &PurposeId| {
            records(subject).accepts(&self.registry, *purpose, kind, import_time)
                || self.asks_to_resubscribe(change, subject, *purpose)
        };
        let affected = tokens.iter().filter(|subject| {
            change.is_direct_statement()
                || change.denied.iter().any(|purpose| changes(subject, purpose))
        });
        let affected = affected.collect();
        let mut denied = change.denied.clone();
        denied.retain(|purpose| tokens.iter().any(|subject| changes(subject, purpose)));
        change.denied = denied;
        let expressed_at = change.expressed_at;
        let expires = change.valid_for_days > 0;
        change.opt_in.retain(|purpose| {
            !tokens
                .iter()
                .all(|subject| records(subject).has_newer_consent(*purpose, expressed_at, expires))
        });
        affected
    }

    /// Returns the time since which a browser signal has covered all of the change's purposes and
    /// tokens, or `None` if it is new to any of them.
    fn first_signal_time(
        &self,
        change: &SubjectChange<'_>,
        affected: &[&SubjectToken],
    ) -> Option<Millis> {
        let mut since = Millis(0);
        for subject in affected {
            for purpose in &change.denied {
                let existing = self.records_of(change, subject).signal_at(*purpose);
                let own = existing.filter(|record| record.opts_out()).map(Statement::stated_at);
                let in_family =
                    || self.first_signal_in_family(change.namespace_id, subject, *purpose);
                // The first signal also denies the purposes that were added since.
                let earlier = || {
                    let first = self.records_of(change, subject).first_signal();
                    self.supports(Feature::LatestWish).then_some(first?.stated_at())
                };
                since = since.max(own.or_else(in_family).or_else(earlier)?);
            }
        }
        Some(since)
    }

    /// Returns the time of an identifier's first signal in any related namespace, if opt-outs of
    /// the purpose apply in the whole family.
    fn first_signal_in_family(
        &self,
        id: NamespaceId,
        subject: &SubjectToken,
        purpose: PurposeId,
    ) -> Option<Millis> {
        let listed = self.family_purposes(id);
        self.registry.path(purpose).find(|step| listed.contains(step))?;
        let graph = Graph::new(self, id, std::slice::from_ref(subject), &[]);
        let records = graph.members[graph.named[0]].records(self).into_iter();
        let signals = records.filter(|(_, record)| {
            record.kind() == StatementKind::SignalOptOut && record.purpose() == purpose
        });
        signals.map(|(_, record)| record.stated_at()).min()
    }

    /// Returns whether the change reverses the person's previous preference for any purpose.
    /// Browser signals and unconfirmed opt-ins are not reversals.
    fn reverses(&self, change: &SubjectChange<'_>, subject: &SubjectToken) -> bool {
        let records = self.records_of(change, subject);
        change.record_kinds().any(|(purpose, kind)| {
            let differs = |before: &Statement| before.opts_in() != kind.opts_in();
            !matches!(kind, StatementKind::SignalOptOut | StatementKind::Unconfirmed)
                && records.at(purpose).is_some_and(differs)
        })
    }
}
