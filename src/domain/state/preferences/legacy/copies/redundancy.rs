//! Detects the changes that need no new event.

use super::merge::RecordView;
use crate::state::State;
use crate::state::apply::Apply;
use crate::state::preferences::store::record::{Key, Statement, StatementKind};
use crate::state::preferences::write::change::SubjectChange;
use crate::{CommandOutcome, Recorded, Rejection, Reply};
use crate::{feature::Feature, ids::Millis, limits, names::Namespace, registry::PurposeId};
use std::cell::LazyCell;

impl State {
    /// Checks whether a change is redundant, and if so, returns the newest existing record that
    /// matches the change. Returns `None` if the change would have an effect, or if any matching
    /// record is at least a day old.
    pub fn find_redundant(&self, change: &SubjectChange<'_>) -> Option<Statement> {
        if change.is_direct_statement() && !self.all_linked_opted_out(change) {
            return None;
        }
        self.find_repeated(change, &|opt_in| {
            self.follows_opt_out(change, opt_in) || self.renews_consent(change, opt_in)
        })
    }

    /// Like [`Self::find_redundant`], but considers only the identifiers that the change names. An
    /// existing opt-in does not match if it `needs_later_time`.
    pub fn find_repeated(
        &self,
        change: &SubjectChange<'_>,
        needs_later_time: &dyn Fn(&Statement) -> bool,
    ) -> Option<Statement> {
        // An opt-out must also take effect in the child namespaces. If the request has no tokens
        // for some child namespace, the opt-out cannot be copied to that child. A new event is then
        // needed in this namespace, so the change is not redundant.
        let has_tokens_for =
            |children: &Namespace| change.children.iter().any(|(name, _)| name == children);
        let mut children = self.namespaces.children(change.namespace_id);
        if change.is_direct_statement()
            && !change.denied.is_empty()
            && !children.all(|(_, name)| has_tokens_for(name))
        {
            return None;
        }
        // A backdated opt-in, such as an old paper form, is redundant if newer opt-ins cover all of
        // its purposes.
        if let Some(newer) = self.superseding_consent(change) {
            return Some(newer);
        }
        if self.has_new_details(change) {
            return None;
        }
        let mut newest: Option<Statement> = None;
        for subject in change.tokens {
            let token = std::slice::from_ref(subject);
            let merged = self.merge_records(change.namespace_id, token);
            let at = self.log_time;
            let view = self.identifier_view(change.namespace_id, token, &merged, at);
            for (purpose, kind) in change.record_kinds() {
                let record = if self.asks_to_resubscribe(change, subject, purpose) {
                    let own = self.records.get(&Key::new(change.namespace_id, subject.token));
                    *own.unconfirmed().find(|one| {
                        one.purpose() == purpose
                            && one.revision() == own.last_revision()
                            && self.is_recent(one)
                    })?
                } else {
                    *self.matching_record(view, purpose, kind, change.import_time())?
                };
                // Unlike the erasure's opt-out, the person's own one propagates.
                let is_erasure =
                    self.erasures.wrote(&Key::new(change.namespace_id, subject.token), &record);
                if (kind == StatementKind::OptOut && is_erasure)
                    || (kind == StatementKind::OptIn && needs_later_time(&record))
                {
                    return None;
                }
                if newest.is_none_or(|newest| newest.revision() < record.revision()) {
                    newest = Some(record);
                }
            }
        }
        newest
    }

    /// Returns whether no identifier that inherits the change's opt-outs has opted in since they
    /// were last recorded.
    pub fn all_linked_opted_out(&self, change: &SubjectChange<'_>) -> bool {
        let id = change.namespace_id;
        let opt_ins = LazyCell::new(|| self.opt_ins_of_person(&change.subject()));
        change.tokens.iter().all(|subject| {
            change.denied.iter().all(|purpose| {
                let own = self.records.get(&Key::new(id, subject.token)).at(*purpose);
                own.is_some_and(|own| {
                    own.opts_out()
                        && !opt_ins
                            .records()
                            .consents(&self.registry, *purpose)
                            .any(|opt_in| opt_in.revokes(own))
                })
            })
        })
    }

    /// Returns whether anyone has opted out since an opt-in that the change repeats. That opt-out
    /// could be inherited through a later link, so the repeat must be recorded with its own time.
    fn follows_opt_out(&self, change: &SubjectChange<'_>, existing: &Statement) -> bool {
        existing.stated_at() < change.stated_at(self.log_time)
            && existing.stated_at() <= self.pending_repeats.last_opt_out
    }

    /// Returns whether a repeated opt-in must be recorded with its later time. A list can receive a
    /// backdated opt-out afterward, which would otherwise revoke the opt-in.
    pub fn renews_consent(&self, change: &SubjectChange<'_>, existing: &Statement) -> bool {
        let age = change.stated_at(self.log_time).0.saturating_sub(existing.stated_at().0);
        self.supports(Feature::ConsentRenewal)
            && age >= limits::CONSENT_RENEWAL_MS
            && self.has_lists(change.namespace_id)
    }

    fn matching_record<'a>(
        &self,
        view: RecordView<'a>,
        purpose: PurposeId,
        kind: StatementKind,
        import_time: Option<Millis>,
    ) -> Option<&'a Statement> {
        let registry = &*self.registry;
        let records = view.own;
        if import_time.is_some() && !records.accepts(registry, purpose, kind, import_time) {
            return records.at(purpose);
        }
        if kind == StatementKind::Unconfirmed {
            return records.deciding_record(registry, purpose);
        }
        let is_recent = |record: &&Statement| self.is_recent(record);
        if kind == StatementKind::SignalOptOut {
            let signal = records.signal_at(purpose);
            // Match only a signal that was received for this identifier. A signal that was
            // propagated from a linked identifier does not make the new signal redundant.
            return signal.filter(|record| {
                (is_recent(record) && record.kind() == kind)
                    || records.opted_in_after_signal(registry, purpose)
            });
        }
        let own = records.at(purpose).filter(is_recent);
        own.filter(|own| {
            own.kind() == kind
                || (own.kind(), kind) == (StatementKind::Separate, StatementKind::OptOut)
        })
        .filter(|own| match kind {
            // A repeated opt-in is redundant only if the purpose is not currently denied, and
            // neither the purpose's definition nor its consent text has changed since the
            // previous opt-in.
            StatementKind::OptIn => {
                self.denial_at(view, purpose, &|_| true).is_none()
                    && own.revision() > registry.last_consent_needed(purpose)
                    && own.revision() > registry.consent_since(purpose)
            }
            // A repeated opt-out needs a new event if the person has opted in since the
            // previous opt-out, for example to a descendant purpose.
            _ => !records.consents(registry, purpose).any(|other| other.revokes(own)),
        })
    }
}

impl Apply<'_> {
    /// Records a change and propagates it to the person's other identifiers. If the change is
    /// redundant, returns the existing event instead of creating one.
    pub fn apply_with_copies(
        &mut self,
        mut change: SubjectChange<'_>,
    ) -> Result<Recorded, Rejection> {
        if !self.state.supports(Feature::Inheritance) {
            return self.legacy_apply_change(change);
        }
        self.state.drop_unusable_details(&mut change);
        let join = self.state.find_join(change.namespace_id, change.tokens);
        let links = !change.awaits_confirmation();
        let graph = self.prepare_write(&change.subject(), links)?;
        let first = self.events.len();
        let mut recorded = match self.state.find_redundant(&change) {
            Some(existing) => self.repeat_change(&change, change.tokens, &existing),
            None => self.record_change(&mut change)?,
        };
        if links {
            self.record_links(&change.subject())?;
            self.opt_out_local_numbers(&change, recorded.event_id)?;
        }
        self.inherit(&change.subject(), first, graph)?;
        recorded.joined_accounts = self.report_join(change.namespace, join);
        Ok(recorded)
    }
}

impl Apply<'_> {
    pub fn retry_with_copies(
        &mut self,
        change: SubjectChange<'_>,
        cached: CommandOutcome,
    ) -> Reply {
        if !self.state.supports(Feature::Inheritance) {
            return self.legacy_retry(change, cached);
        }
        let is_in_effect = change.denied.is_empty()
            || self.state.all_linked_opted_out(&change) && self.state.all_named_opted_out(&change);
        if !is_in_effect {
            return self.apply_change(change).map(CommandOutcome::Preference);
        }
        self.state.track_repeat(&change, change.tokens);
        self.inherit(&change.subject(), self.events.len(), None)?;
        Ok(cached)
    }
}
impl State {
    /// Returns whether the change's opt-outs are all in effect for the identifiers that it names.
    pub fn all_named_opted_out(&self, change: &SubjectChange<'_>) -> bool {
        change.tokens.iter().all(|subject| {
            let records = self.records.get(&Key::new(change.namespace_id, subject.token));
            change.denied.iter().all(|purpose| records.is_opted_out(&self.registry, *purpose))
        })
    }
}
