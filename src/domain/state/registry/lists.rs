//! The lists that were imported into a namespace: each has a place of its own among the namespaces, where its records lie.

use std::sync::Arc;

use refrain_proto::persisted::{ImportedList, RuleSection};

use super::super::State;
use super::super::fold::inconsistent;
use super::super::snapshot::rule_sections;
use super::namespaces::{Ending, Listed, NamespaceId, Namespaces};
use crate::{
    encoding::{DecodeError, Stored},
    event::{Event, FromList},
    ids::{EventId, Revision},
    limits,
    names::{ListName, Namespace},
    refusal::Refusal,
};

impl Namespaces {
    /// The namespace to which a place belongs: itself, or that of a list.
    pub fn owner(&self, id: NamespaceId) -> NamespaceId {
        self.listed(id).map_or(id, |list| list.of)
    }

    /// Where the records of a namespace lie: in its own place, and in those of its lists.
    pub fn places(&self, id: NamespaceId) -> impl Iterator<Item = NamespaceId> + '_ {
        let owner = self.owner(id);
        std::iter::once(owner).chain(self.lists(owner).iter().copied())
    }

    pub fn list(&self, of: NamespaceId, name: &ListName) -> Option<NamespaceId> {
        let lists = self.lists(of).iter().copied();
        { lists }.find(|id| self.listed(*id).is_some_and(|it| it.name == *name))
    }

    /// What an event in the place of a list says of it.
    pub fn origin(&self, id: NamespaceId) -> Option<FromList> {
        self.listed(id).map(|list| FromList {
            name: list.name.clone(),
            import_id: None,
            number: 0,
        })
    }

    /// The place that an event changes.
    pub fn place_of(&self, event: &Event) -> Result<NamespaceId, Refusal> {
        let Some(namespace) = &event.namespace else {
            return inconsistent("a subject's event without a namespace");
        };
        let id = self.id(namespace)?;
        match &event.list {
            None => Ok(id),
            Some(list) => match self.list(id, &list.name) {
                Some(place) => Ok(place),
                None => inconsistent("a list that is not there"),
            },
        }
    }

    /// The parent of a namespace, with its name.
    pub fn above(&self, id: NamespaceId) -> Option<(NamespaceId, Namespace)> {
        let parent = self.parent(id)?;
        Some((parent, self.name(parent)?.clone()))
    }

    /// The same list where it was imported, in the namespaces below, and in the one above, which it may have links in.
    fn everywhere(&self, namespace: &Namespace, name: &ListName) -> Vec<NamespaceId> {
        let Ok(id) = self.id(namespace) else {
            return Vec::new();
        };
        let elsewhere = name.elsewhere(namespace);
        let others = self.children(id).map(|(it, _)| it).chain(self.parent(id));
        let others = others.filter_map(|it| self.list(it, &elsewhere));
        self.list(id, name).into_iter().chain(others).collect()
    }
}

impl State {
    /// Where a list keeps its records. It gets that place by the first event that names it.
    pub fn place_of_list(&mut self, event: &Event) -> Result<NamespaceId, Refusal> {
        let (Some(namespace), Some(list)) = (&event.namespace, &event.list) else {
            return inconsistent("a list without a name");
        };
        let of = self.namespaces.id(namespace)?;
        if let Some(place) = self.namespaces.list(of, &list.name) {
            return Ok(place);
        }
        let listed = Listed::new(of, list.name.clone(), event.revision);
        Arc::make_mut(&mut self.namespaces).add_list(listed)
    }

    pub fn fold_undone(&mut self, event: &Event) -> Result<(), Refusal> {
        let (Some(namespace), Some(list)) = (&event.namespace, &event.list) else {
            return inconsistent("an import without its list");
        };
        let places = self.namespaces.everywhere(namespace, &list.name);
        let namespaces = Arc::make_mut(&mut self.namespaces);
        for place in places {
            if let Some(listed) = namespaces.listed_mut(place) {
                listed.undone.insert(list.number);
                listed.ending = Some(Ending {
                    undone_by: event.id,
                    to: listed.since.saturating_sub(1),
                    until: event.revision,
                });
            }
        }
        Ok(())
    }

    /// Has whoever stands on a list stay there, whichever imports were undone: no event tells who was named again by another. So no import until
    /// now can be undone any more.
    pub fn keep_listed(&mut self) {
        let lists: Vec<NamespaceId> = self.namespaces.all_lists().map(|(id, _)| id).collect();
        let namespaces = Arc::make_mut(&mut self.namespaces);
        for place in lists {
            if let Some(listed) = namespaces.listed_mut(place) {
                listed.undone.clear();
                listed.ending = None;
            }
        }
        self.imports.forget_numbers();
    }

    /// The lists of which undone imports brought something that still has to end: each with the last revision that was read for that, and the
    /// last one to be read.
    pub fn ending(&self) -> Vec<(Namespace, ListName, Revision, Revision)> {
        let ending = self.namespaces.all_lists().filter_map(|(_, list)| {
            let namespace = self.namespaces.name(list.of)?.clone();
            let ending = list.ending?;
            Some((namespace, list.name.clone(), ending.to, ending.until))
        });
        ending.collect()
    }

    /// Whether a list says anything of people in a namespace: one of its own, or of its parent.
    pub fn has_lists(&self, id: NamespaceId) -> bool {
        let parent = self.namespaces.parent(id);
        let mut both = [Some(id), parent].into_iter().flatten();
        both.any(|it| !self.namespaces.lists(it).is_empty())
    }

    /// Notes how far events were read for what undone imports of a list brought.
    pub fn ended(&mut self, place: NamespaceId, to: Revision) {
        let listed = Arc::make_mut(&mut self.namespaces).listed_mut(place);
        if let Some(listed) = listed {
            let ending = listed.ending.map(|it| Ending { to, ..it });
            listed.ending = ending.filter(|it| it.to < it.until);
        }
    }

    /// The number of an import of a list: the one that it has, or the next. 0 for one that is not counted any more, and can't be undone.
    pub fn number_import(&mut self, place: NamespaceId, number: Option<u32>) -> u32 {
        let Some(listed) = Arc::make_mut(&mut self.namespaces).listed_mut(place) else {
            return 0;
        };
        let number = number.unwrap_or(listed.imports + 1);
        if number > limits::IMPORTS_OF_LIST {
            return 0;
        }
        listed.imports = listed.imports.max(number);
        number
    }

    pub fn list_sections(&self) -> impl Iterator<Item = RuleSection> + '_ {
        let rows = self
            .namespaces
            .all_lists()
            .map(|(place, list)| ImportedList {
                place: place.0.into(),
                imports: list.imports,
                undone: list.undone.iter().copied().collect(),
                since: list.since,
                undone_by: list.ending.map(|it| it.undone_by).store(),
                ended_to: list.ending.map_or(0, |it| it.to),
                end_until: list.ending.map_or(0, |it| it.until),
            });
        rule_sections(rows, |it| &mut it.lists)
    }

    pub fn restore_lists(&mut self, rows: &[ImportedList]) -> Result<(), DecodeError> {
        let namespaces = Arc::make_mut(&mut self.namespaces);
        for row in rows {
            let listed = namespaces.listed_mut(NamespaceId::stored(row.place)?);
            let listed = listed.ok_or(DecodeError::Damaged("a list that is not there"))?;
            let undone_by: Option<EventId> = Stored::load(&row.undone_by)?;
            *listed = Listed {
                imports: row.imports.min(limits::IMPORTS_OF_LIST),
                undone: row.undone.iter().copied().collect(),
                since: row.since,
                ending: undone_by.map(|undone_by| Ending {
                    undone_by,
                    to: row.ended_to,
                    until: row.end_until,
                }),
                ..listed.clone()
            };
        }
        Ok(())
    }
}
