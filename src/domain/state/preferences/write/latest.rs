//! Applies a preference change from feature level 20, at which every choice keeps its own date.

use std::collections::BTreeSet;

use super::change::SubjectChange;
use crate::decision::{Choice, ChoiceKind, Kind};
use crate::registry::PurposeId;
use crate::state::preferences::people::{person::Subject, search::Depth, web::Web};
use crate::state::preferences::store::record::{Key, Record, Statement, StatementKind};
use crate::state::preferences::store::records::StatementSet;
use crate::state::{State, apply::Apply};
use crate::{
    CommandOutcome, Feature, IdentifierType, Millis, Recorded, Rejection, Reply, SetPreference,
    Signal, SubjectToken, limits,
};

impl State {
    /// Returns the newest existing record of a change that needs no new event.
    fn find_repeat(&self, change: &SubjectChange<'_>) -> Option<Statement> {
        if let Some(newer) = self.superseding_consent(change) {
            return Some(newer);
        }
        if self.has_new_details(change) {
            return None;
        }
        let web = std::cell::LazyCell::new(|| self.web(change.namespace_id, change.tokens));
        let with_person = self.named_with_person(change.namespace_id, change.tokens);
        let mut newest: Option<Statement> = None;
        for (purpose, kind) in change.record_kinds() {
            let mut first: Option<Statement> = None;
            for subject in change.tokens {
                let record = self.repeated_record(change, subject, (purpose, kind))?;
                let is_repeat = match kind {
                    StatementKind::OptIn => {
                        // Another request may have named other people.
                        first.get_or_insert(record).revision() == record.revision()
                            && (subject.identifier_type != IdentifierType::PHONE
                                || record.is_anonymous()
                                || change
                                    .tokens
                                    .iter()
                                    .any(|one| Kind::of(&one.identifier_type) <= Kind::Email))
                            && !self.is_denied(&web, purpose)
                            && !self.would_speak_anew(&web, change.tokens, &record)
                            // The link may be new after an unlink, which deleted the author.
                            && !self.would_tie(change.namespace_id, change.tokens)
                    }
                    StatementKind::OptOut
                        if !with_person.contains(&subject.token)
                            && !record.is_anonymous()
                            && web.may_be_shared(subject.token) =>
                    {
                        false
                    }
                    StatementKind::OptOut
                        if !change.is_backdated && change.import_time().is_none() =>
                    {
                        let own = self.records.get(&Key::new(change.namespace_id, subject.token));
                        !self.has_opted_in_since(&web, &record)
                            && own.awaited().all(|one| {
                                one.purpose() != purpose || one.kind() != StatementKind::Pending
                            })
                    }
                    _ => true,
                };
                is_repeat.then_some(())?;
                newest = newest.into_iter().chain([record]).max_by_key(Statement::revision);
            }
        }
        newest
    }

    /// Returns a token's record that already expresses one part of a change.
    fn repeated_record(
        &self,
        change: &SubjectChange<'_>,
        subject: &SubjectToken,
        (purpose, kind): (PurposeId, StatementKind),
    ) -> Option<Statement> {
        let (registry, key) = (&*self.registry, Key::new(change.namespace_id, subject.token));
        let own = self.records.get(&key);
        if change.import_time().is_some()
            && !own.accepts(registry, purpose, kind, change.import_time())
        {
            return own.at(purpose).copied();
        }
        let latest = own.at(purpose).filter(|record| self.is_recent(record));
        let found = match kind {
            StatementKind::SignalOptOut => own.signal_at(purpose).filter(|record| {
                self.is_recent(record) && record.kind() == kind
                    || own.opted_in_after_signal(registry, purpose)
            }),
            StatementKind::Unconfirmed if self.asks_to_resubscribe(change, subject, purpose) => {
                own.unconfirmed().find(|one| {
                    one.purpose() == purpose
                        && one.revision() == own.last_revision()
                        && self.is_recent(one)
                })
            }
            StatementKind::Unconfirmed => own.earlier_choice(registry, purpose),
            StatementKind::OptIn => latest.filter(|record| {
                // An opt-out with any earlier date can still arrive, so a repeat needs its own.
                let age = change.stated_at(self.log_time).0.saturating_sub(record.stated_at().0);
                record.kind() == kind
                    && age < limits::CONSENT_RENEWAL_MS
                    && (age == 0 || record.stated_at() > self.pending_repeats.last_opt_out)
                    && record.revision() > registry.last_consent_needed(purpose)
                    && record.revision() > registry.consent_since(purpose)
            }),
            _ if change.is_backdated => own.all().find_map(|record| {
                let record = match record {
                    Record::Statement(one) => one,
                    Record::Tombstone(one) => one.outranked()?,
                    Record::Pending(_) | Record::Pointer(_) | Record::Mark(_) => return None,
                };
                let kinds = [kind, StatementKind::Separate, StatementKind::Outranked];
                let is_same =
                    (record.purpose(), Some(record.stated_at())) == (purpose, change.expressed_at);
                (is_same && kinds.contains(&record.kind())).then_some(record)
            }),
            // Unlike the erasure's opt-out, the person's own one follows links.
            _ => latest.filter(|record| {
                [kind, StatementKind::Separate].contains(&record.kind())
                    && !self.erasures.wrote(&key, record)
            }),
        };
        found.copied()
    }

    /// Returns whether any identifier in the web's check is denied on its own.
    pub(super) fn is_denied(&self, web: &Web, purpose: PurposeId) -> bool {
        let mut checks = web.named.chunks(1).map(|one| web.check(self, one, self.log_time));
        checks.any(|check| !check.direct_denials(purpose).is_empty())
    }

    /// Returns whether an opt-out's web has an opt-in that is not older, by date or by arrival.
    fn has_opted_in_since(&self, web: &Web, opt_out: &Statement) -> bool {
        let is_later = |one: &Choice| {
            one.at >= opt_out.stated_at() || one.record.revision() >= opt_out.revision()
        };
        let mut opt_ins = web.people.choices().filter(|one| one.kind == ChoiceKind::OptIn);
        opt_ins.any(|one| is_later(one) && self.registry.answers(one.purpose(), opt_out.purpose()))
    }

    /// Returns the opt-ins of everyone whom a write reaches, in its namespace and in the children.
    pub fn opt_ins_of_person(&self, subject: &Subject<'_>) -> StatementSet {
        if !self.supports(Feature::LatestWish) {
            return self.opt_ins_in_ring(subject);
        }
        let id = self.namespaces.owner(subject.partition);
        let web = self.web_around(id, &self.starts(subject), Depth::Stored);
        let people = &web.people;
        let near = web.named.iter().flat_map(|id| people.linked(*id).chain([*id]));
        let reached: BTreeSet<_> = near
            .flat_map(|id| people[id].person.iter().copied().chain(people.attached(id)).chain([id]))
            .collect();
        let tokens =
            reached.iter().flat_map(|id| web.spellings_of(*id)).map(|one| one.subject.token);
        let stored = tokens.flat_map(|token| self.records.of_token(token));
        let own = stored.filter(|(partition, _)| self.is_within(*partition, id));
        own.flat_map(|(_, records)| records.iter()).copied().filter(Statement::opts_in).collect()
    }
}

impl Apply<'_> {
    /// Records a change, its links and its notices. If the change is redundant, returns the
    /// existing event instead of creating one.
    pub fn apply_change(&mut self, mut change: SubjectChange<'_>) -> Result<Recorded, Rejection> {
        if !self.state.supports(Feature::LatestWish) {
            return self.apply_with_copies(change);
        }
        self.state.drop_unusable_details(&mut change);
        let original = change.clone();
        let links = !change.awaits_confirmation();
        let (recorded, joined_accounts) =
            self.write_about(&original.subject(), links, |apply| {
                let recorded = match apply.state.find_repeat(&change) {
                    Some(existing) => apply.repeat_change(&change, change.tokens, &existing),
                    None => apply.record_change(&mut change)?,
                };
                if links {
                    apply.opt_out_local_numbers(&change, recorded.event_id)?;
                }
                Ok(recorded)
            })?;
        Ok(Recorded { joined_accounts, ..recorded })
    }

    /// Applies rule 1 to the opt-outs of a request.
    pub(super) fn date_opt_outs(&self, change: &mut SubjectChange<'_>, set: &SetPreference) {
        let state = &*self.state;
        let now = state.log_time.min(self.command.received_at);
        // A consent that a fast clock has dated would outrank a newer opt-out.
        if !state.supports(Feature::LatestWish)
            || !set.has_opt_out()
            || matches!(set.signal, Signal::Import | Signal::Gpc)
            || state.skewed_dates().is_some()
        {
            return;
        }
        let arrival = set.arrived_at.map_or(now, |at| at.min(now));
        let is_old =
            |at: &Millis| at.0 > 0 && at.0.saturating_add(limits::SLOW_CLOCK_MS) < arrival.0;
        let date = set.expressed_at.filter(is_old).unwrap_or(arrival);
        if date < now && (change.opt_in.is_empty() || change.expressed_at == Some(date)) {
            change.expressed_at = Some(date);
            change.is_backdated = true;
        }
    }

    /// Applies the opt-outs of a retried request again, unless they have a date.
    pub(super) fn retry_opt_outs(
        &mut self,
        change: SubjectChange<'_>,
        set: &SetPreference,
        cached: CommandOutcome,
    ) -> Reply {
        let state = &*self.state;
        let (CommandOutcome::Preference(first), false) = (&cached, change.is_backdated) else {
            return Ok(cached);
        };
        let web = state.web(change.namespace_id, change.tokens);
        let is_revoked = |purpose: &PurposeId| {
            let mut opt_ins = web.people.choices().filter(|one| one.kind == ChoiceKind::OptIn);
            opt_ins.any(|one| {
                one.record.revision() > first.revision
                    && state.registry.answers(one.purpose(), *purpose)
            })
        };
        let is_erased = || {
            change.tokens.iter().any(|one| {
                let erased = state.erasures.get(&Key::new(change.namespace_id, one.token));
                erased.is_some_and(|erased| erased.revision > first.revision)
            })
        };
        if change.denied.iter().any(is_revoked) || !change.denied.is_empty() && is_erased() {
            return self.apply_change(change).map(CommandOutcome::Preference);
        }
        // A repeat would outrank the request's own opt-ins.
        if set.opt_in.is_empty() {
            self.state.track_repeat(&change, change.tokens);
        }
        self.write_about(&change.subject(), false, |_| Ok(cached)).map(|(cached, _)| cached)
    }
}
