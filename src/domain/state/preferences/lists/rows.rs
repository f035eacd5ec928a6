//! Opt-outs from imported lists.
//!
//! Each list stores its records in its own partition, separate from the person's stated
//! preferences, so that a faulty import can be undone.

use std::{cell::LazyCell, slice};

use super::entry_rows::{add_row, entry_time};
use crate::state::preferences::people::person::Subject;
use crate::state::preferences::store::record::{ImportRange, Key, Selector, Statement};
use crate::state::preferences::store::records::{Contribution, ContributionKind, StatementSet};
use crate::state::{apply::Apply, registry::NamespaceId};
use crate::{
    Detail, Event, EventId, EventKind, EventToken, Feature, ListName, ListRef, Millis, Namespace,
    Recorded, Rejection, SealedEvidence, Signal, SubjectToken, registry::PurposeId,
};

/// A row of an imported list, with names resolved to IDs.
pub struct ListRow<'a> {
    pub event_id: EventId,
    pub namespace: &'a Namespace,
    /// The partition that stores the list's records.
    pub partition: NamespaceId,
    pub tokens: &'a [SubjectToken],
    pub purposes: &'a [PurposeId],
    /// The time of the opt-out, if the row specifies it.
    pub stated_at: Option<Millis>,
    /// Whether an existing entry keeps its time even if `stated_at` is later.
    pub keeps_time: bool,
    /// Whether the row belongs to a complete export of its list.
    pub is_complete: bool,
    /// The sequence number of the list's latest finished complete import, by purpose.
    pub baselines: &'a [(PurposeId, u32)],
    pub is_bounce: bool,
    pub list: &'a ListRef,
    pub children: &'a [(Namespace, Vec<SubjectToken>)],
}

impl<'a> ListRow<'a> {
    pub(crate) fn entry(&self, purpose: PurposeId) -> Selector {
        Selector::entry(purpose, self.is_bounce)
    }

    /// Returns the baseline for `purpose`, if it began before the row's import.
    fn baseline(&self, purpose: PurposeId) -> Option<u32> {
        let (_, number) = self.baselines.iter().find(|(id, _)| *id == purpose)?;
        (*number < self.list.number).then_some(*number)
    }

    pub fn subject(&self) -> Subject<'a> {
        Subject {
            list: Some(self.list),
            children: self.children,
            ..Subject::new(self.partition, self.tokens)
        }
    }
}

impl Apply<'_> {
    /// Returns the partition that stores an imported list's records, allocating one if the list is
    /// new. After an allocation, the caller must record an event for the list's first row.
    pub fn ensure_list_partition(
        &mut self,
        namespace: &Namespace,
        list: &ListRef,
    ) -> Result<NamespaceId, Rejection> {
        let row = Event {
            namespace: Some(namespace.clone()),
            list: Some(list.clone()),
            ..self.event(EventKind::OptOut, Detail::None)
        };
        self.state.ensure_partition_of(&row)
    }

    /// Applies a row in one namespace. If the list already contains all of the row's opt-outs,
    /// creates no event and returns a reference to the existing one.
    pub(super) fn apply_list_row(&mut self, row: &ListRow<'_>) -> Result<Recorded, Rejection> {
        if row.purposes.len() < 2 || row.stated_at.is_some() || self.returned_at(row).is_none() {
            return self.apply_with_one_date(row);
        }
        // The purposes that stayed in the list keep their dates. They record no opt-out, so the
        // row's event ID is still used only once.
        let (stayed, changed): (Vec<PurposeId>, Vec<PurposeId>) =
            row.purposes.iter().copied().partition(|purpose| self.only_repeats(row, *purpose));
        if !stayed.is_empty() {
            self.apply_with_one_date(&ListRow { purposes: &stayed, ..*row })?;
        }
        self.apply_with_one_date(&ListRow { purposes: &changed, ..*row })
    }

    /// Returns whether a row neither adds nor redates an entry for `purpose`.
    fn only_repeats(&self, row: &ListRow<'_>, purpose: PurposeId) -> bool {
        let state = &*self.state;
        let part = ListRow { purposes: slice::from_ref(&purpose), ..*row };
        let is_new = |subject: &SubjectToken| {
            let entries = state.records.get(&Key::new(row.partition, subject.token));
            entries.is_new_to_list(row.entry(purpose), None)
        };
        !row.tokens.iter().any(is_new)
            && self.dated(&part, &|| state.opt_ins_of_person(&row.subject())).stated_at.is_none()
    }

    fn apply_with_one_date(&mut self, row: &ListRow<'_>) -> Result<Recorded, Rejection> {
        let state = &*self.state;
        let row = &self.dated(row, &|| state.opt_ins_of_person(&row.subject()));
        let keys = || row.tokens.iter().map(|one| Key::new(row.partition, one.token));
        let entries: Vec<_> = keys()
            .flat_map(|key| {
                let entries = row.purposes.iter().map(|purpose| row.entry(*purpose));
                entries.map(move |entry| (key, entry, state.records.entry_rows(&key, entry)))
            })
            .filter(|(.., rows)| !rows.is_empty())
            .collect();
        if state.supports(Feature::LatestWish) {
            let (recorded, joined_accounts) = self.write_about(&row.subject(), true, |apply| {
                let recorded = apply.record_entries(row)?;
                apply.add_to_entries(row, entries);
                Ok(recorded)
            })?;
            return Ok(Recorded { joined_accounts, ..recorded });
        }
        let rings = state.records.rings(keys()).into_iter();
        let mut links: Vec<_> =
            rings.filter_map(|ring| state.link_rows(&ring)).flat_map(|ring| ring.rows).collect();
        let graph = self.prepare_write(&row.subject(), false)?;
        let first = self.events.len();
        let recorded = self.record_entries(row)?;
        self.add_to_entries(row, entries);
        self.record_links(&row.subject())?;
        self.state.add_link_import(row.partition, row.tokens, row.list.number);
        if !links.is_empty() {
            links.push((keys().collect(), ImportRange::including(None, row.list.number)));
            for ring in self.state.records.rings(keys()) {
                self.state.set_link_rows(&ring, &links);
            }
        }
        self.inherit(&row.subject(), first, graph)?;
        Ok(recorded)
    }

    /// Returns the row with the date that its entries get. `linked_opt_ins` returns the opt-ins
    /// that count in addition to those of the row's own tokens.
    pub fn dated<'r>(
        &self,
        row: &ListRow<'r>,
        linked_opt_ins: &dyn Fn() -> StatementSet,
    ) -> ListRow<'r> {
        let stated_at = match row.stated_at {
            Some(at) => Some(self.row_time(row, at)),
            // All imports without a list name share one list, although they may come from
            // different sources. If the person opted in after being added to that shared list,
            // treat an undated row as a new opt-out.
            None if self.opted_in_since_listed(row, linked_opt_ins) => Some(self.state.log_time),
            None if self.may_repeat_opt_out(row) => {
                self.returned_at(row).or_else(|| self.listed_before_bounce(row))
            }
            None => self.returned_at(row),
        };
        ListRow { stated_at, ..*row }
    }

    /// Returns the time at which a row of a complete import returned to its list, if the list had
    /// one of the row's identifiers before and the baseline lacked it. Another of its identifiers,
    /// such as a shared phone number, may have stayed in the list through someone else's row.
    ///
    /// That is the time of the first import since the baseline that had the row, so repeating the
    /// row does not revoke a later opt-in.
    fn returned_at(&self, row: &ListRow<'_>) -> Option<Millis> {
        if !row.is_complete {
            return None;
        }
        let state = &*self.state;
        let undone = &state.namespaces.list_info(row.partition)?.undone;
        let for_identifier = |identifier: &[SubjectToken], purpose: &PurposeId| {
            let baseline = row.baseline(*purpose)?;
            let mut returned_at: Option<Millis> = None;
            for subject in identifier {
                let key = Key::new(row.partition, subject.token);
                let mut rows = state.records.entry_rows(&key, row.entry(*purpose));
                if rows.is_empty() && self.may_repeat_opt_out(row) {
                    rows = state.records.entry_rows(&key, Selector::entry(*purpose, false));
                }
                if rows.iter().any(|one| one.imports.contains(baseline)) {
                    return None;
                }
                let since = rows.iter().find(|one| {
                    one.imports.starts_after(baseline) && !one.imports.are_all_undone(undone)
                });
                if !rows.is_empty() {
                    returned_at = returned_at.max(Some(since.map_or(state.log_time, |one| one.at)));
                }
            }
            returned_at
        };
        let for_purpose = |purpose: &PurposeId| {
            SubjectToken::identifiers(row.tokens)
                .filter_map(|identifier| for_identifier(identifier, purpose))
                .max()
        };
        row.purposes.iter().filter_map(for_purpose).max()
    }

    /// Returns the time of a row that is dated `at`. A row that may be new also outranks the
    /// person's opt-ins whose dates may come from a fast clock.
    fn row_time(&self, row: &ListRow<'_>, at: Millis) -> Millis {
        let state = &*self.state;
        let at = at.min(state.log_time);
        let Some(skewed) = state.skewed_dates() else {
            return at;
        };
        let may_be_new = |subject: &SubjectToken| {
            let entries = state.records.get(&Key::new(row.partition, subject.token));
            row.purposes.iter().any(|purpose| {
                entries.is_new_to_list(row.entry(*purpose), Some(at))
                    || entries.selected(row.entry(*purpose)).is_some_and(|entry| {
                        entry.stated_at() != at && skewed.contains(entry.stated_at())
                    })
            })
        };
        if !row.tokens.iter().any(may_be_new) {
            return at;
        }
        let opt_ins = state.opt_ins_of_person(&row.subject());
        let consents = row
            .purposes
            .iter()
            .flat_map(|purpose| opt_ins.records().consents(&state.registry, *purpose));
        consents
            .map(Statement::stated_at)
            .filter(|date| skewed.contains(*date))
            .fold(at, Millis::max)
    }

    /// Adds an applied row to the earlier rows of the entries that it repeats.
    fn add_to_entries(
        &mut self,
        row: &ListRow<'_>,
        mut entries: Vec<(Key, Selector, Vec<Contribution>)>,
    ) {
        let state = &*self.state;
        let opt_ins = LazyCell::new(|| state.opt_ins_of_person(&row.subject()));
        for (key, entry, rows) in &mut entries {
            let is_later = state.records.get(key).selected(*entry).map(Statement::stated_at)
                > entry_time(rows);
            let is_dated = is_later || row.stated_at.is_some() && !row.keeps_time;
            let new = Contribution {
                kind: if is_dated { ContributionKind::Dated } else { ContributionKind::Undated },
                tag: entry.purpose.0,
                is_bounce: row.is_bounce,
                at: row.stated_at.unwrap_or(state.log_time),
                imports: ImportRange::including(None, row.list.number),
            };
            add_row(rows, new, row.baseline(entry.purpose), |at| {
                row.stated_at.is_none()
                    && opt_ins
                        .records()
                        .consents(&state.registry, entry.purpose)
                        .all(|opt_in| opt_in.stated_at() < at)
            });
        }
        drop(opt_ins);
        for (key, entry, rows) in entries {
            self.state.records.set_entry_rows(key, entry, &rows);
        }
    }

    /// Records the entries of a row that are new or have a later date.
    pub fn record_entries(&mut self, row: &ListRow<'_>) -> Result<Recorded, Rejection> {
        let state = &*self.state;
        let records =
            |subject: &SubjectToken| state.records.get(&Key::new(row.partition, subject.token));
        let later_time = if row.keeps_time { None } else { row.stated_at };
        let is_new = |subject: &SubjectToken, purpose: &PurposeId| {
            records(subject).is_new_to_list(row.entry(*purpose), later_time)
        };
        let mut new_purposes = row.purposes.to_vec();
        new_purposes.retain(|purpose| row.tokens.iter().any(|subject| is_new(subject, purpose)));
        if new_purposes.is_empty() {
            let existing = row.tokens.iter().flat_map(|subject| {
                row.purposes
                    .iter()
                    .filter_map(move |purpose| records(subject).selected(row.entry(*purpose)))
            });
            let newest = existing.max_by_key(|record| record.revision());
            return newest.map(Statement::unchanged).ok_or(Rejection::PurposesRequired);
        }
        let tokens = row
            .tokens
            .iter()
            // The other identifiers tell whose opt-out it is, unless the event would redate them.
            .filter(|subject| {
                let is_redated =
                    |purpose| records(subject).is_new_to_list(row.entry(purpose), row.stated_at);
                state.supports(Feature::LatestWish) && !new_purposes.iter().copied().any(is_redated)
                    || new_purposes.iter().any(|purpose| is_new(subject, purpose))
            })
            .map(|subject| EventToken {
                subject: state.journaled(subject),
                previous: state.last_revision_at(row.partition, &subject.token),
            });
        let event = Event {
            id: row.event_id,
            namespace: Some(row.namespace.clone()),
            tokens: tokens.collect(),
            purposes: state.names(&new_purposes),
            signal: Signal::Import,
            expressed_at: row.stated_at,
            list: Some(ListRef { is_bounce: row.is_bounce, ..row.list.clone() }),
            from_parent: row.list.name.is_qualified(),
            ..self.event(EventKind::OptOut, Detail::None)
        };
        self.record_list_event(event, row.tokens, None)
    }

    /// Returns whether the subject of `row` opted in to any of the row's purposes after being added
    /// to the imported list. This applies only to the list shared by imports that specify no list
    /// name. For any other list, the result is `false`.
    fn opted_in_since_listed(
        &self,
        row: &ListRow<'_>,
        linked_opt_ins: &dyn Fn() -> StatementSet,
    ) -> bool {
        let state = &*self.state;
        let owner = state.namespaces.owner(row.partition);
        let others = LazyCell::new(linked_opt_ins);
        let has_consented = |identifier: &[SubjectToken]| {
            let is_complete =
                identifier.len() > 1 || identifier[0].identifier_type.as_str() != "phone";
            identifier.iter().any(|subject| {
                let listed = state.records.get(&Key::new(row.partition, subject.token));
                let own = state.records.get(&Key::new(owner, subject.token));
                let is_revoked = |listed: &Statement| {
                    // If a phone number was imported as a hash or without a country code, it cannot
                    // be matched to its owner's opt-ins. So if such a token has no preference
                    // records, assume that the owner opted in after being added to the list. The
                    // row is then recorded as a new opt-out.
                    let mut consents = [own, others.records()]
                        .into_iter()
                        .flat_map(|all| all.consents(&state.registry, listed.purpose()));
                    !is_complete && own.iter().next().is_none()
                        || consents.any(|own| own.revokes(listed))
                };
                let entry = |purpose| listed.selected(row.entry(purpose)).or(listed.at(purpose));
                row.purposes.iter().copied().filter_map(entry).any(is_revoked)
            })
        };
        row.list.name == ListName::unnamed()
            && SubjectToken::identifiers(row.tokens).any(has_consented)
    }

    pub(super) fn record_list_event(
        &mut self,
        event: Event,
        tokens: &[SubjectToken],
        evidence: Option<&SealedEvidence>,
    ) -> Result<Recorded, Rejection> {
        self.state.fold(&event)?;
        let event = self.state.with_decisions(event, tokens);
        if let (Some(sealed), Some(namespace)) = (evidence, &event.namespace) {
            let id = self.state.namespaces.id(namespace)?;
            self.state.insert_evidence_key(&event, id, sealed.key);
        }
        let recorded = Recorded::changed_by(&event);
        self.events.push((event, evidence.cloned()));
        Ok(recorded)
    }
}
