//! Which namespaces there are, and what is kept of each.

mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hashbrown::HashMap;
use refrain_proto::{persisted::NamespaceSection, v1::leaf};

use super::super::State;
use super::super::apply::Apply;
use super::super::fold::inconsistent;
use super::super::hash::{Row, Sum};
use super::super::snapshot::batches;
use crate::{
    change::{NamespaceSettings, Parent},
    command::AddNamespace,
    encoding::{DecodeError, Stored},
    event::{Detail, Event, EventKind},
    ids::{EventId, Revision},
    limits,
    names::{IdentifierType, ListName, Namespace, PurposeName},
    outcome::Reply,
    refusal::Refusal,
    region::Region,
    registry::PurposeId,
};

pub use settings::Planned;

/// The types whose identifiers are linked where a namespace does not say: a device may be shared.
pub const LINKED_TYPES: [&str; 3] = ["email", "phone", "account"];

/// The place of a namespace in the order in which namespaces were added, from 0; the same on every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NamespaceId(pub u16);

impl NamespaceId {
    /// Reads one of a snapshot.
    pub fn stored(place: u32) -> Result<Self, DecodeError> {
        let place = u16::try_from(place);
        place.map_or(Err(DecodeError::Damaged("a namespace's place")), |it| {
            Ok(Self(it))
        })
    }
}

/// A list, in the row of its place.
#[derive(Debug, Clone)]
pub struct Listed {
    pub of: NamespaceId,
    pub name: ListName,
    /// How many imports of it there were.
    pub imports: u32,
    /// The numbers of those that were undone.
    pub undone: BTreeSet<u32>,
    /// The revision of the first event that names it.
    pub since: Revision,
    pub ending: Option<Ending>,
}

/// How far events have been read for what undone imports brought.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ending {
    /// The event that undid the last of them.
    pub undone_by: EventId,
    pub to: Revision,
    pub until: Revision,
}

impl Listed {
    pub fn new(of: NamespaceId, name: ListName, since: Revision) -> Self {
        Self {
            of,
            name,
            imports: 0,
            undone: BTreeSet::new(),
            since,
            ending: None,
        }
    }
}

/// The registered namespaces.
#[derive(Debug, Clone, Default)]
pub struct Namespaces {
    /// In the order in which they were added.
    rows: Vec<Registered>,
    by_name: HashMap<Namespace, NamespaceId>,
    /// The namespaces that have one as their parent, by that.
    children: BTreeMap<NamespaceId, Vec<NamespaceId>>,
    /// The types beside [`LINKED_TYPES`] that are or were linked anywhere, in the order in which they came.
    later_types: Vec<IdentifierType>,
}

#[derive(Debug, Clone, Default)]
struct Registered {
    /// None in the place of one that was removed.
    name: Option<Namespace>,
    /// What Global Privacy Control opts out of, where it was configured.
    gpc: Option<Vec<PurposeId>>,
    /// The numbers of the types whose identifiers are linked, where they were configured.
    linked: Option<Vec<u8>>,
    /// Days, where it was configured.
    ask_again_after: Option<u32>,
    parent: Option<NamespaceId>,
    /// Where telephone numbers without a country code are from, where it was configured.
    phone_country: Option<Region>,
    /// The places of its lists, in the order in which they were added.
    lists: Vec<NamespaceId>,
    /// Of a list, whose row has nothing else.
    list: Option<Box<Listed>>,
}

impl Registered {
    /// Whether anything was configured beside signals.
    fn has_later_settings(&self) -> bool {
        self.linked.is_some()
            || self.ask_again_after.is_some()
            || self.parent.is_some()
            || self.phone_country.is_some()
    }

    fn is_configured(&self) -> bool {
        self.gpc.is_some() || self.has_later_settings()
    }
}

impl Namespaces {
    pub fn id(&self, name: &Namespace) -> Result<NamespaceId, Refusal> {
        let id = self.by_name.get(name).copied();
        id.ok_or_else(|| Refusal::NamespaceUnknown {
            namespace: name.to_string(),
        })
    }

    /// The name of a namespace; of a list, that of its namespace.
    pub fn name(&self, id: NamespaceId) -> Option<&Namespace> {
        let row = self.row(id)?;
        match &row.list {
            Some(list) => self.row(list.of)?.name.as_ref(),
            None => row.name.as_ref(),
        }
    }

    /// How many namespaces and lists there ever were.
    pub fn places_taken(&self) -> usize {
        self.rows.len()
    }

    pub fn listed(&self, id: NamespaceId) -> Option<&Listed> {
        self.row(id)?.list.as_deref()
    }

    pub fn listed_mut(&mut self, id: NamespaceId) -> Option<&mut Listed> {
        self.rows.get_mut(usize::from(id.0))?.list.as_deref_mut()
    }

    /// The places of a namespace's lists.
    pub fn lists(&self, id: NamespaceId) -> &[NamespaceId] {
        self.row(id).map_or(&[], |row| &row.lists)
    }

    pub fn all_lists(&self) -> impl Iterator<Item = (NamespaceId, &Listed)> {
        let rows = (0..).map(NamespaceId).zip(&self.rows);
        rows.filter_map(|(id, row)| Some((id, row.list.as_deref()?)))
    }

    pub fn has_room_for_list(&self, of: NamespaceId) -> bool {
        u16::try_from(self.rows.len()).is_ok() && self.lists(of).len() < limits::LISTS
    }

    pub fn add_list(&mut self, list: Listed) -> Result<NamespaceId, Refusal> {
        let full = Refusal::RegistryFull {
            what: "lists of a namespace",
            limit: limits::LISTS,
        };
        let id = u16::try_from(self.rows.len()).map(NamespaceId);
        let id = id.ok().filter(|_| self.has_room_for_list(list.of));
        let id = id.ok_or(full)?;
        let of = usize::from(list.of.0);
        self.rows.push(Registered {
            list: Some(Box::new(list)),
            ..Registered::default()
        });
        self.rows[of].lists.push(id);
        Ok(id)
    }

    /// The name in a row as it is kept, with that of a list behind its namespace's; empty in the place of one that was removed.
    fn kept_name(&self, row: &Registered) -> String {
        match &row.list {
            Some(list) => {
                let of = self.name(list.of).map_or("", Namespace::as_str);
                format!("{of}/{}", list.name)
            }
            None => row.name.store(),
        }
    }

    /// Adds one. Where it is refused, nothing has changed.
    pub fn add(&mut self, name: Namespace) -> Result<(), Refusal> {
        if self.by_name.contains_key(&name) {
            return inconsistent("a namespace that is there already");
        }
        let full = Refusal::RegistryFull {
            what: "namespaces",
            limit: limits::NAMESPACES,
        };
        let id = u16::try_from(self.rows.len()).ok();
        let id = id.filter(|_| self.by_name.len() < limits::NAMESPACES);
        self.by_name
            .insert(name.clone(), NamespaceId(id.ok_or(full)?));
        self.rows.push(Registered {
            name: Some(name),
            ..Registered::default()
        });
        Ok(())
    }

    /// Removes one to which nothing refers. Its place stays.
    pub fn remove(&mut self, name: &Namespace) -> Result<(), Refusal> {
        let id = self.id(name)?;
        self.by_name.remove(name);
        for place in self.places(id).collect::<Vec<_>>() {
            self.rows[usize::from(place.0)] = Registered::default();
        }
        Ok(())
    }

    fn row(&self, id: NamespaceId) -> Option<&Registered> {
        self.rows.get(usize::from(id.0))
    }

    /// The namespace whose opt-outs hold in another one too.
    pub fn parent(&self, id: NamespaceId) -> Option<NamespaceId> {
        self.row(id)?.parent
    }

    /// The namespaces that have one as their parent.
    pub fn children(&self, parent: NamespaceId) -> impl Iterator<Item = (NamespaceId, &Namespace)> {
        let children = self.children.get(&parent).into_iter().flatten();
        children.filter_map(|id| Some((*id, self.name(*id)?)))
    }

    /// How many days after an opt-out a person is not asked again.
    pub fn ask_again_after(&self, id: NamespaceId) -> u32 {
        let configured = self.row(id).and_then(|row| row.ask_again_after);
        configured.unwrap_or(limits::ASK_AGAIN_AFTER_DAYS)
    }

    /// Where telephone numbers are from that are written without a country code.
    pub fn phone_country(&self, id: NamespaceId) -> Option<Region> {
        self.row(id)?.phone_country
    }

    /// The number of a type, if its identifiers are linked in a namespace.
    pub fn linked_type(&self, id: NamespaceId, name: &IdentifierType) -> Option<u8> {
        let configured = self.row(self.owner(id));
        let configured = configured.and_then(|row| row.linked.as_deref());
        let number = u8::try_from(self.place_of_type(name)?).ok()?;
        let linked = configured.map_or(usize::from(number) < LINKED_TYPES.len(), |it| {
            it.contains(&number)
        });
        linked.then_some(number)
    }

    /// The type of a number.
    pub fn type_of(&self, number: u8) -> Option<IdentifierType> {
        let number = usize::from(number);
        match LINKED_TYPES.get(number) {
            Some(first) => IdentifierType::parse(first).ok(),
            None => self.later_types.get(number - LINKED_TYPES.len()).cloned(),
        }
    }

    /// The types whose identifiers are linked in a namespace.
    pub fn linked_types(&self, id: NamespaceId) -> Vec<IdentifierType> {
        let configured = self.row(id).and_then(|row| row.linked.clone());
        let numbers = configured.unwrap_or_else(|| vec![0, 1, 2]);
        numbers
            .into_iter()
            .filter_map(|it| self.type_of(it))
            .collect()
    }

    fn place_of_type(&self, name: &IdentifierType) -> Option<usize> {
        let first = LINKED_TYPES.iter().position(|it| *it == name.as_str());
        let later = || self.later_types.iter().position(|it| it == name);
        first.or_else(|| Some(LINKED_TYPES.len() + later()?))
    }

    /// The numbers of types, which get one if they have none yet.
    fn numbers_of_types(&mut self, names: &[IdentifierType]) -> Result<Vec<u8>, Refusal> {
        let new = names.iter().filter(|it| self.place_of_type(it).is_none());
        let new: Vec<IdentifierType> = new.cloned().collect();
        if self.later_types.len() + new.len() > limits::LINKED_TYPES {
            return Err(Refusal::RegistryFull {
                what: "types of identifiers that are linked",
                limit: limits::LINKED_TYPES,
            });
        }
        self.later_types.extend(new);
        let places = names.iter().filter_map(|it| self.place_of_type(it));
        Ok(places.filter_map(|it| u8::try_from(it).ok()).collect())
    }

    pub fn later_types(&self) -> Vec<String> {
        self.later_types.store()
    }

    pub fn restore_types(&mut self, types: &Vec<String>) -> Result<(), DecodeError> {
        self.later_types = Stored::load(types)?;
        Ok(())
    }

    /// Whether anything was configured, or another namespace has it as its parent.
    pub fn is_configured(&self, id: NamespaceId) -> bool {
        let own = self.row(id);
        own.is_some_and(Registered::is_configured) || self.children(id).next().is_some()
    }

    /// All settings of a namespace that were ever set.
    fn settings(
        &self,
        id: NamespaceId,
        gpc_purposes: Vec<PurposeName>,
    ) -> Option<NamespaceSettings> {
        let row = self.row(id)?;
        let linked = row.linked.is_some().then(|| self.linked_types(id));
        let parent = row.parent.and_then(|it| self.name(it).cloned());
        Some(NamespaceSettings {
            namespace: row.name.clone()?,
            gpc_purposes,
            linked_types: linked.unwrap_or_default(),
            ask_again_after_days: row.ask_again_after,
            parent: parent.map(|it| Parent(Some(it))),
            phone_country: row.phone_country,
        })
    }

    /// What Global Privacy Control was configured to opt out of; none where it was not.
    pub fn gpc(&self, id: NamespaceId) -> Option<&[PurposeId]> {
        self.rows.get(usize::from(id.0))?.gpc.as_deref()
    }

    pub fn hash(&self, sum: &mut Sum) {
        for (id, row) in (0_u16..).zip(&self.rows) {
            let name = self.kept_name(row);
            sum.row(Row::Namespace, &[&id.to_be_bytes(), name.as_bytes()]);
        }
        for (id, row) in (0_u16..).zip(&self.rows) {
            if let Some(gpc) = &row.gpc {
                let purposes = gpc.iter().flat_map(|purpose| purpose.0.to_be_bytes());
                let purposes: Vec<u8> = purposes.collect();
                sum.row(Row::Settings, &[&id.to_be_bytes(), &purposes]);
            }
            if row.has_later_settings()
                && let Some(settings) = self.settings(NamespaceId(id), Vec::new())
            {
                sum.stored::<leaf::NamespaceSettings>(Row::LaterSettings, &settings);
            }
        }
    }

    pub fn sections(&self) -> impl Iterator<Item = NamespaceSection> + '_ {
        let names = self.rows.iter().map(|row| self.kept_name(row));
        batches(names, String::len).map(|namespaces| NamespaceSection { namespaces })
    }

    pub fn restore(&mut self, names: &[String]) -> Result<(), DecodeError> {
        for name in names {
            if let Some((of, name)) = name.split_once('/') {
                let unfit = |_| DecodeError::Damaged("a list that does not fit");
                let of = self.id(&Stored::load(&of.to_owned())?).map_err(unfit)?;
                let list = Listed::new(of, Stored::load(&name.to_owned())?, 0);
                self.add_list(list).map_err(unfit)?;
                continue;
            }
            let Some(name) = Stored::load(name)? else {
                // In the place of one that was removed.
                self.rows.push(Registered::default());
                continue;
            };
            let added = self.add(name);
            added.map_err(|_| DecodeError::Damaged("a namespace that does not fit"))?;
        }
        Ok(())
    }
}

impl State {
    /// The namespaces, by name.
    pub fn namespaces(&self) -> impl Iterator<Item = &Namespace> {
        let mut sorted: Vec<_> = self.namespaces.by_name.keys().collect();
        sorted.sort_unstable();
        sorted.into_iter()
    }

    /// Where telephone numbers without a country code are from.
    pub fn phone_country(&self, namespace: &Namespace) -> Option<Region> {
        let id = self.namespaces.id(namespace).ok()?;
        self.namespaces.phone_country(id)
    }

    /// The namespace whose opt-outs hold in another one too, with its place.
    pub fn parent(&self, namespace: &Namespace) -> Option<(u16, Namespace)> {
        let id = self.namespaces.id(namespace).ok()?;
        let parent = self.namespaces.parent(id)?;
        Some((parent.0, self.namespaces.name(parent)?.clone()))
    }

    /// The namespaces that have one as their parent.
    pub fn children(&self, namespace: &Namespace) -> Vec<Namespace> {
        let id = self.namespaces.id(namespace).ok();
        let children = id.into_iter().flat_map(|id| self.namespaces.children(id));
        children.map(|(_, name)| name.clone()).collect()
    }

    pub fn fold_namespace(&mut self, name: Option<&Namespace>) -> Result<(), Refusal> {
        let Some(name) = name else {
            return inconsistent("a namespace without a name");
        };
        Arc::make_mut(&mut self.namespaces).add(name.clone())
    }

    pub fn fold_removed(&mut self, name: Option<&Namespace>) -> Result<(), Refusal> {
        let Some(name) = name else {
            return inconsistent("a namespace without a name");
        };
        Arc::make_mut(&mut self.namespaces).remove(name)
    }
}

impl Apply<'_> {
    pub fn add_namespace(&mut self, add: &AddNamespace) -> Reply {
        let known = self.state.namespaces.id(&add.namespace).is_ok();
        let event = (!known).then(|| Event {
            namespace: Some(add.namespace.clone()),
            ..self.event(EventKind::Namespace, Detail::None)
        });
        self.record_and_answer(event)
    }
}
