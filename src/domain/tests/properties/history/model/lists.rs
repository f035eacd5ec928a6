//! "Undoing an import", and "Import a list again" in `docs/guides/import-and-scrub.md`.

use super::super::steps::{Action, Ago, List, Outcome, Purpose, Space};
use super::links::Link;
use super::{Kind, Model, Request, Statement};
use crate::limits::MAX_CONTRIBUTIONS;

#[derive(Clone)]
pub struct Import {
    list: (Space, List),
    is_undone: bool,
}

/// The imports of one list that contained a row.
#[derive(Clone, Copy)]
pub struct Imports {
    pub list: (Space, List),
    /// The indexes of the first and the last import, or `None` if the row was appended.
    range: Option<(usize, usize)>,
}

impl Imports {
    pub fn union(self, other: Self) -> Self {
        let ranges = self.range.zip(other.range);
        Self { range: ranges.map(|(one, other)| (one.0.min(other.0), one.1.max(other.1))), ..self }
    }

    /// A repeated row stays until the list's imports in between are undone too.
    fn are_undone(self, imports: &[Import]) -> bool {
        self.range.is_some_and(|(first, last)| {
            imports[first..=last].iter().all(|import| import.list != self.list || import.is_undone)
        })
    }
}

#[derive(Clone, Copy)]
struct Row {
    at: u64,
    is_dated: bool,
    imports: Imports,
}

/// An identifier's opt-out or bounce for one purpose in one list.
#[derive(Clone)]
pub struct Entry {
    pub statement: Statement,
    rows: Vec<Row>,
}

impl Entry {
    /// Adds a row, or merges it with the row that it repeats. An undated row repeats only rows
    /// after `opted_in_at`.
    fn add(&mut self, new: Row, opted_in_at: Option<u64>) {
        let rows = &mut self.rows;
        if new.is_dated && new.imports.range.is_none() && rows.iter().all(|row| row.at <= new.at) {
            rows.clear();
        }
        let repeated = rows.iter_mut().enumerate().find(|(index, row)| {
            let is_first = *index == 0;
            let is_outranked =
                is_first && row.imports.range.is_none() && (!new.is_dated || new.at < row.at);
            is_outranked || (is_first || !row.is_dated) && opted_in_at.is_some_and(|at| at < row.at)
        });
        match repeated {
            Some((_, row)) => row.imports = row.imports.union(new.imports),
            None => rows.push(new),
        }
        if rows.len() > MAX_CONTRIBUTIONS {
            let second = rows.remove(1);
            rows[0].at = rows[0].at.max(second.at);
            rows[0].imports = rows[0].imports.union(second.imports);
        }
        self.update();
    }

    /// An entry has the date of its first row, or the latest date that a later row gives.
    fn update(&mut self) {
        let dated = self.rows.iter().filter(|row| row.is_dated).chain(self.rows.first());
        self.statement.at = dated.map(|row| row.at).max().unwrap_or(0);
    }
}

impl List {
    /// Returns the list in which the rows are stored.
    fn name(self) -> Self {
        if self == Self::Bounces { Self::Crm } else { self }
    }
}

impl Model {
    pub(super) fn add_row(
        &mut self,
        request: Request,
        action: Action,
        list: List,
        purpose: Purpose,
        ago: Option<Ago>,
    ) {
        let mut imports = Imports { list: (request.space, list.name()), range: None };
        if matches!(action, Action::Import(..)) {
            imports.range = Some((self.imports.len(), self.imports.len()));
            self.imports.push(Import { list: imports.list, is_undone: false });
        }
        let at = ago.map_or(self.now, |ago| ago.before(self.now));
        let statements = self.statements_of(request, Kind::Entry(list), purpose, at);
        self.share(request);
        let is_dated = ago.is_some() && !matches!(action, Action::AppendIfNew(..));
        let opted_in_at = ago.is_none().then(|| self.last_opt_in(request, purpose));
        // An identifier that keeps an earlier date does not tell whose opt-out the others' is.
        let keeps_date = |one: &&Statement| {
            let entry = self.find_entry(one, list).map(|index| &self.entries[index]);
            ago.is_some() && !is_dated && entry.is_some_and(|entry| entry.statement.at < at)
        };
        let unnamed: Vec<_> = statements.iter().filter(keeps_date).map(|one| one.holder).collect();
        let has_new_entry = statements.iter().any(|one| self.find_entry(one, list).is_none());
        for mut statement in statements {
            statement.is_anonymous = statement.named.iter().all(|token| unnamed.contains(token));

            let row = Row { at, is_dated, imports };
            let (is_anonymous, named) = (statement.is_anonymous, statement.named.clone());
            let index = self.find_entry(&statement, list).unwrap_or_else(|| {
                self.entries.push(Entry { statement, rows: Vec::new() });
                self.entries.len() - 1
            });
            let entry = &mut self.entries[index];
            // Only a row that changes an entry makes it anonymous, and an undo does not reverse
            // that.
            entry.statement.is_anonymous |= is_anonymous && is_dated && at > entry.statement.at;
            entry.statement.named.extend(named);
            entry.add(row, opted_in_at);
        }
        let mut linked = self.without_placeholders(request);
        linked.retain(|token| !self.is_forgotten(request.space, *token));
        if has_new_entry {
            // Without those identifiers, the row may name no person.
            let named: Vec<_> =
                linked.iter().copied().filter(|one| !unnamed.contains(one)).collect();
            self.link(&named, Some(imports));
        }
        self.link(&linked, Some(imports));
    }

    /// Returns the index of the entry that a list has for a statement's holder and purpose.
    fn find_entry(&self, statement: &Statement, list: List) -> Option<usize> {
        self.entries.iter().position(|Entry { statement: old, .. }| {
            (old.holder, old.purpose, old.kind)
                == (statement.holder, statement.purpose, Kind::Entry(list))
        })
    }

    /// Returns the date of the last opt-in of an identifier that a row's opt-out can reach, or 0.
    fn last_opt_in(&self, request: Request, purpose: Purpose) -> u64 {
        let view = self.view(request.space, &[]);
        let named = request.ids.iter().map(|id| view.token(*id));
        let holders =
            named.flat_map(|token| view.neighbors(token).chain([token])).flat_map(|token| {
                let person = view.person(token);
                [view.attached(&person), person, vec![token]].concat()
            });
        let opt_ins = holders.flat_map(|holder| view.statements(holder)).filter(|one| {
            (one.kind, one.is_authored) == (Kind::OptIn, false)
                && purpose.covers(one.purpose)
                && self.is_within(one.space, request.space)
        });
        opt_ins.map(|opt_in| opt_in.at).max().unwrap_or(0)
    }

    /// Removes the identifiers' entries for exactly this purpose. Their links stay.
    pub(super) fn leave_list(&mut self, request: Request, list: List, purpose: Purpose) -> Outcome {
        let tokens = request.tokens();
        let removed = self.entries.extract_if(.., |Entry { statement, .. }| {
            tokens.contains(&statement.holder)
                && statement.purpose == purpose
                && matches!(statement.kind, Kind::Entry(own) if own.name() == list)
        });
        if removed.count() == 0 { Err("NOT_LISTED") } else { Ok(()) }
    }

    pub(super) fn undo(&mut self, back: usize) {
        let mut remaining = self.imports.iter_mut().rev().filter(|import| !import.is_undone);
        if let Some(import) = remaining.nth(back) {
            import.is_undone = true;
        }
        let is_undone = |imports: Imports| imports.are_undone(&self.imports);
        let removed = self.links.extract_if(.., |link| link.imports.is_some_and(is_undone));
        let removed: Vec<_> = removed.collect();
        for entry in &mut self.entries {
            entry.rows.retain(|row| !is_undone(row.imports));
            entry.update();
        }
        self.entries.retain(|entry| !entry.rows.is_empty());
        // Rule 5 ends with the last link.
        let mut statements = std::mem::take(&mut self.statements);
        statements.retain(|one| {
            let (Kind::AccountOptIn, Some(account)) = (one.kind, one.author) else { return true };
            let ends = [one.holder, account].map(|end| self.resolve(end));
            let joins = |link: &Link| {
                self.root(link.space()) == self.root(one.space)
                    && link.ends.iter().all(|end| ends.contains(&self.resolve(*end)))
            };
            !removed.iter().any(joins) || self.links.iter().any(joins)
        });
        self.statements = statements;
    }
}
