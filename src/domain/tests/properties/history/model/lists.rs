//! "Import a list again" and "Undo an import" in `docs/guides/import-and-scrub.md`.

use super::super::steps::{Ago, IDS, Id, List, Outcome, Purpose, SPACES, Space};
use super::{Deviation, Fact, Key, Kind, Model, Request, Row, Source, links::Group};

#[derive(Clone)]
pub(super) struct Import {
    space: Space,
    source: Source,
    undone_in: Vec<Space>,
}

#[derive(Clone, Copy)]
struct Entry {
    row: Row,
    purpose: Purpose,
    ago: Option<Ago>,
    keeps_time: bool,
}

impl Model {
    pub(super) fn import(
        &mut self,
        request: &Request,
        list: List,
        purpose: Purpose,
        ago: Option<Ago>,
    ) {
        let (space, row) = (request.space, Row::Imported(self.imports.len()));
        self.imports.push(Import {
            space,
            source: Source::List(space, list),
            undone_in: Vec::new(),
        });
        self.add_row(
            request,
            list,
            Entry {
                row,
                purpose,
                ago,
                keeps_time: false,
            },
        );
    }

    pub(super) fn append(
        &mut self,
        request: &Request,
        list: List,
        purpose: Purpose,
        ago: Option<Ago>,
        keeps_time: bool,
    ) {
        self.add_row(
            request,
            list,
            Entry {
                row: Row::Permanent,
                purpose,
                ago,
                keeps_time,
            },
        );
    }

    /// A row lists and links its identifiers, also in the children. The parent gets only the links.
    fn add_row(&mut self, request: &Request, list: List, entry: Entry) {
        let (source, purpose) = (Source::List(request.space, list), entry.purpose);
        for &space in [request.space].iter().chain(&request.children) {
            self.with_lists.insert(space);
            for &id in request.ids {
                self.add_entry(
                    Key {
                        space,
                        id,
                        source,
                        purpose,
                    },
                    entry,
                );
            }
            self.link_row(space, source, request.ids, entry.row);
            self.spread(space, request.ids);
        }
        if let Some(parent) = self.parent(request.space) {
            let ids = self.without_forgotten(request.space, request.ids);
            self.link_row(
                parent,
                source,
                &self.without_forgotten(parent, &ids),
                entry.row,
            );
        }
    }

    /// An entry keeps the latest timestamp. Without one, it counts from its first import.
    fn add_entry(&mut self, key: Key, entry: Entry) {
        let old = self.current(key);
        let listed = old.filter(|old| old.kind == Kind::OptOut);
        let at = match (listed, entry.ago) {
            (Some(listed), ago) if ago.is_none() || entry.keeps_time => listed.at,
            (_, Some(ago)) => ago.before(self.now).max(old.map_or(0, |old| old.at)),
            (_, None) => self.now,
        };
        if self.deviates(Deviation::RowReplacesRevokedRows)
            && let Some(listed) = listed.filter(|listed| listed.at < at)
            && let Some(stated) = self.current(Key::stated(key.space, key.id, key.purpose))
            && stated.opts_in()
            && stated.at > listed.at
        {
            self.remove(|fact| fact.key == key);
        }
        self.record_row(key, Kind::OptOut, at, Some(entry.row));
    }

    /// A list remembers the rows that linked each identifier, but not to which other identifier.
    fn link_row(&mut self, space: Space, source: Source, ids: &[Id], row: Row) {
        self.link(space, source, &self.without_forgotten(space, ids));
        if ids.iter().filter(|id| id.is_linkable()).count() < 2 {
            return;
        }
        for id in ids {
            if let Some(group) = self
                .groups
                .iter_mut()
                .find(|group| group.has(space, source, *id))
            {
                group.members.entry(*id).or_default().push(row);
                self.with_lists.insert(space);
            }
        }
    }

    /// Removes the identifiers' own entries for exactly this purpose, and the copies of those.
    pub(super) fn leave_list(
        &mut self,
        request: &Request,
        list: List,
        purpose: Purpose,
    ) -> Outcome {
        let source = Source::List(request.space, list);
        let mut outcome = Err("NOT_LISTED");
        for &space in [request.space].iter().chain(&request.children) {
            for &id in request.ids {
                let key = Key {
                    space,
                    id,
                    source,
                    purpose,
                };
                if self
                    .current(key)
                    .is_some_and(|entry| entry.kind == Kind::OptOut)
                {
                    self.remove(|fact| fact.key == key);
                    self.settle(space, &self.linked(space, &[id]), Some(source));
                    outcome = Ok(());
                }
            }
        }
        outcome
    }

    pub(super) fn undo(&mut self, back: usize) {
        let numbers = (0..self.imports.len()).rev();
        let mut remaining = numbers.filter(|number| self.imports[*number].undone_in.is_empty());
        let Some(number) = remaining.nth(back) else {
            return;
        };
        let Import { space, source, .. } = self.imports[number];
        let spaces = if self.deviates(Deviation::UndoMissesFormerRelatives) {
            self.family(space)
        } else {
            SPACES.to_vec()
        };
        for space in spaces {
            self.imports[number].undone_in.push(space);
            for id in IDS {
                self.remove_undone(space, source, id);
            }
        }
    }

    /// Removes an identifier's entries and links unless they also came from a row that remains.
    fn remove_undone(&mut self, space: Space, source: Source, id: Id) {
        let is_undone = |entry: &Fact| {
            let rows: Vec<_> = self
                .history(entry.key)
                .filter_map(|fact| fact.row)
                .collect();
            entry.key.source == source
                && entry.kind == Kind::OptOut
                && self.are_undone(space, source, &rows)
        };
        let entries = self.facts(space, id).filter(is_undone);
        let entries: Vec<_> = entries.map(|entry| entry.key).collect();
        let is_member = |group: &Group| group.has(space, source, id);
        let group = self.groups.iter().find(|group| is_member(group));
        let unlinks =
            group.is_some_and(|group| self.are_undone(space, source, &group.members[&id]));
        if unlinks || !entries.is_empty() {
            let affected = self.linked(space, &[id]);
            self.remove(|fact| entries.contains(&fact.key));
            self.leave_groups(id, |group| unlinks && is_member(group));
            self.settle(space, &affected, (!unlinks).then_some(source));
        }
    }

    fn are_undone(&self, space: Space, source: Source, rows: &[Row]) -> bool {
        let counts = |row: Row| {
            if self.deviates(Deviation::UndoWaitsForImportsInBetween) {
                return (rows[0]..=rows[rows.len() - 1]).contains(&row);
            }
            rows.contains(&row)
        };
        let remains = |(number, import): (usize, &Import)| {
            import.source == source
                && !import.undone_in.contains(&space)
                && counts(Row::Imported(number))
        };
        !rows.contains(&Row::Permanent) && !self.imports.iter().enumerate().any(remains)
    }

    /// Updates the inherited opt-outs after an entry or a link of a list has ended.
    fn settle(&mut self, space: Space, ids: &[Id], only: Option<Source>) {
        self.release(space, ids, only);
        if !self.deviates(Deviation::RemovedEntryTakesInheritedOne) {
            self.spread(space, ids);
        }
    }
}
