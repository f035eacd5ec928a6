//! "Undoing an import", and "Import a list again" in `docs/guides/import-and-scrub.md`.

use super::super::steps::{Action, Ago, Id, List, Outcome, Purpose, Space};
use super::{Kind, Model, Request, Statement, links::Source, own};
use crate::limits::MAX_CONTRIBUTIONS;

#[derive(Clone)]
pub(super) struct Import {
    list: Kind,
    ids: Vec<Id>,
    is_undone: bool,
}

/// One identifier of a row.
#[derive(Clone, Copy)]
pub(super) struct Row {
    /// The entry that this row alone would create.
    pub entry: Statement,
    is_dated: bool,
    import: Option<usize>,
}

impl List {
    fn name(self) -> Self {
        if self == Self::Bounces { Self::Crm } else { self }
    }
}

impl Kind {
    /// Returns whether this is an opt-out or a bounce in a list.
    pub(super) fn is_in(self, list: Self) -> bool {
        matches!(self, Self::Entry(space, own) if Self::Entry(space, own.name()) == list)
    }
}

impl Row {
    fn is_for(&self, entry: &Statement) -> bool {
        entry.is_stated(self.entry.holder, self.entry.purpose) && entry.kind == self.entry.kind
    }
}

impl Model {
    pub(super) fn add_row(
        &mut self,
        request: &Request,
        action: Action,
        list: List,
        purpose: Purpose,
        ago: Option<Ago>,
    ) {
        let kind = Kind::Entry(request.space, list);
        let import = matches!(action, Action::Import(..)).then_some(self.imports.len());
        self.imports.extend(import.map(|_| Import {
            list: Kind::Entry(request.space, list.name()),
            ids: request.ids.to_vec(),
            is_undone: false,
        }));
        let is_dated = ago.is_some() && !matches!(action, Action::AppendIfNew(..));
        // An address's first bounce repeats its opt-out on the same list, unless it has a date.
        let entry_at = |list| {
            let mut entries = self.of(own(request.space, request.ids[0]));
            entries
                .find(|one| {
                    one.is_stated(one.holder, purpose)
                        && one.kind == Kind::Entry(request.space, list)
                })
                .map(|one| one.at)
        };
        let listed_at = if list == List::Bounces && entry_at(list).is_none() {
            entry_at(List::Crm)
        } else {
            None
        };
        let at = ago.map_or(listed_at.unwrap_or(self.now), |ago| ago.before(self.now));
        self.share(request);
        self.find_persons();
        let opted_in_at = self.last_opt_in_of_heirs(request, purpose);
        for holder in request.holders() {
            let entry = Statement { at, holder, purpose, kind, kept_at: None };
            // A row without a date repeats the first row or an undated one, and takes its position.
            let earlier = self.rows.iter().enumerate().filter(|(_, row)| row.is_for(&entry));
            let repeated = earlier.enumerate().find(|(nth, (_, row))| {
                ago.is_none() && (*nth == 0 || !row.is_dated) && row.entry.at > opted_in_at
            });
            let (index, entry) = repeated
                .map_or((self.rows.len(), entry), |(_, (index, row))| (index + 1, row.entry));
            self.rows.insert(index, Row { entry, is_dated, import });
        }
        self.with_lists.insert(request.space);
        self.date_entries();
        let known: Vec<_> = request.holders().filter(|one| !self.is_forgotten(*one)).collect();
        self.attach(Some(kind), &known);
        self.link_named(Source::Row(import), known);
    }

    fn last_opt_in_of_heirs(&self, request: &Request, purpose: Purpose) -> u64 {
        let named = self.members(request.holders());
        let opt_ins = self.statements.iter().filter(|one| {
            one.opts_in()
                && purpose.covers(one.purpose)
                && self.is_within(one.holder.space, request.space)
                && self.reach(self.member(one.holder)) & named != 0
        });
        opt_ins.map(|one| one.at).max().unwrap_or(0)
    }

    /// An entry has the date of its first row, or the latest date that a later row gives.
    fn date_entries(&mut self) {
        self.statements.retain(|one| one.kept_at.is_some() || !matches!(one.kind, Kind::Entry(..)));
        for row in &self.rows {
            match self.statements.iter_mut().find(|entry| row.is_for(entry)) {
                None => self.statements.push(row.entry),
                Some(entry) if row.is_dated => entry.at = entry.at.max(row.entry.at),
                Some(_) => {}
            }
        }
    }

    /// Removes the identifiers' own and kept entries for exactly this purpose, also in children.
    pub(super) fn leave_list(
        &mut self,
        request: &Request,
        list: List,
        purpose: Purpose,
    ) -> Outcome {
        let named = self.members(self.named(request).into_iter());
        let mut entries = self.statements.clone();
        entries.retain(|one| {
            one.kind.is_in(Kind::Entry(request.space, list))
                && one.purpose == purpose
                && self.member(one.holder) & named != 0
        });
        self.statements.retain(|one| !entries.contains(one));
        self.rows.retain(|row| !entries.iter().any(|entry| row.is_for(entry)));
        entries.first().map(|_| ()).ok_or("NOT_LISTED")
    }

    /// A row creates no link for an erased identifier, but it can repeat one that its list has.
    pub(super) fn repeats_erased_link(&self, space: Space, ids: &[Id]) -> bool {
        let rows = self.links.iter().filter(|link| link.source != Source::Requests);
        let is_named = |holder| ids.iter().any(|id| own(space, *id) == holder);
        ids.len() > 1
            && rows
                .flat_map(|link| &link.holders)
                .any(|one| is_named(*one) && self.is_forgotten(*one))
    }

    fn remaining_import(&self, back: usize) -> Option<usize> {
        (0..self.imports.len()).rev().filter(|index| !self.imports[*index].is_undone).nth(back)
    }

    pub(super) fn undo(&mut self, back: usize) {
        if let Some(index) = self.remaining_import(back) {
            self.imports[index].is_undone = true;
            self.rows.retain(|row| row.import != Some(index));
            self.links.retain(|link| link.source != Source::Row(Some(index)));
            self.date_entries();
        }
    }

    /// Returns whether an undo would leave an import between two undone ones with a common
    /// identifier, or whether the list may have combined its oldest rows.
    pub(super) fn is_inexact_undo(&self, back: usize) -> bool {
        let Some(index) = self.remaining_import(back) else {
            return false;
        };
        let Import { list, ids, .. } = &self.imports[index];
        let rows = self.rows.iter().filter(|row| row.entry.kind.is_in(*list));
        let is_crowded = |id: &Id| {
            rows.clone().filter(|row| row.entry.holder.id == *id).count() > MAX_CONTRIBUTIONS
        };
        ids.iter().any(is_crowded)
            || self.imports.iter().enumerate().any(|(at, other)| {
                let mut between = self.imports[at.min(index)..at.max(index)].iter().skip(1);
                other.is_undone
                    && other.list == *list
                    && other.ids.iter().any(|id| ids.contains(id))
                    && between.any(|one| one.list == *list && !one.is_undone)
            })
    }
}
