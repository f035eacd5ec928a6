//! Which namespaces there are, and their settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::HashMap;

use super::super::State;
use super::super::apply::Apply;
use super::super::fold::inconsistent;
use super::super::hash::{Row, Sum};
use super::super::snapshot::{batches, rule_sections};
use super::lists::Listed;
use crate::domain::change::{NamespaceSettings, Parent};
use crate::domain::command::{AddNamespace, ConfigureNamespace};
use crate::domain::encoding::{DecodeError, Stored};
use crate::domain::event::{Detail, Event, EventKind};
use crate::domain::names::{IdentifierType, Namespace, PurposeName};
use crate::domain::outcome::Reply;
use crate::domain::refusal::Refusal;
use crate::domain::region::Region;
use crate::domain::registry::PurposeId;
use crate::limits;
use crate::proto::persisted::{NamespaceSection, RuleSection};
use crate::proto::v1::leaf;

/// The purposes that Global Privacy Control opts out of where a namespace does not say: what the laws that know it name
/// (California's and Colorado's among them), as far as it is registered.
const GPC_PURPOSES: [&str; 3] = ["sale", "sharing", "advertising.targeted"];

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

/// What a change of settings would do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Planned {
    /// They stand so.
    Nothing,
    /// It would deny more, or as much.
    Narrowing,
    /// It would deny less: that needs two principals.
    Widening,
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

    /// Checks that a namespace can get a parent, which has none itself.
    fn check_parent(&self, id: NamespaceId, parent: &Namespace) -> Result<NamespaceId, Refusal> {
        let above = self.id(parent)?;
        let why = if self.parent(above).is_some() {
            "its parent has a parent itself: name that one"
        } else if self.children(id).next().is_some() {
            "it is the parent of others, so it can't have one itself"
        } else {
            let others = self.children(above).filter(|(it, _)| *it != id);
            if others.count() >= limits::CHILDREN {
                return Err(Refusal::RegistryFull {
                    what: "namespaces below another one",
                    limit: limits::CHILDREN,
                });
            }
            return Ok(above);
        };
        Err(Refusal::NamespaceSettingsInvalid { why })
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

    /// What Global Privacy Control opts out of in a namespace.
    pub fn signal_purposes(&self, namespace: NamespaceId) -> Vec<PurposeName> {
        let mut ids = self.signal_settings(namespace);
        // One that has become essential since cannot be opted out of any more; the others still can.
        ids.retain(|id| self.registry.purpose(*id).is_none_or(|it| !it.essential));
        self.names(&ids)
    }

    /// What was configured, or what is usual, as far as it is registered; those that are essential too.
    pub fn signal_settings(&self, namespace: NamespaceId) -> Vec<PurposeId> {
        if let Some(gpc) = self.namespaces.gpc(namespace) {
            return gpc.to_vec();
        }
        let usual = GPC_PURPOSES
            .iter()
            .filter_map(|text| PurposeName::parse(text).ok());
        usual.filter_map(|name| self.registry.id(&name)).collect()
    }

    /// Looks whether a namespace can be set so, and whether a signal would then opt out of less than it does.
    pub fn plan_settings(&self, settings: &NamespaceSettings) -> Result<Planned, Refusal> {
        let namespaces = &self.namespaces;
        let id = namespaces.id(&settings.namespace)?;
        let gpc = self.preferable(&settings.gpc_purposes)?;
        let kept = |id: &PurposeId| self.registry.path(*id).any(|step| gpc.contains(&step));
        let fewer_signals = !gpc.is_empty() && !self.signal_settings(id).iter().all(kept);
        let types = &settings.linked_types;
        let linked = namespaces.linked_types(id);
        let fewer_links = !types.is_empty() && !linked.iter().all(|it| types.contains(it));
        let stands = namespaces.parent(id);
        let parent = match &settings.parent {
            None => stands,
            Some(Parent(None)) => None,
            Some(Parent(Some(parent))) => Some(namespaces.check_parent(id, parent)?),
        };
        let after = settings.ask_again_after_days;
        // The same digits would be somebody else's.
        let country = (settings.phone_country, namespaces.phone_country(id));
        let other_country = matches!(country, (Some(new), Some(old)) if new != old);
        Ok(
            if fewer_signals
                || fewer_links
                || other_country
                || stands.is_some_and(|it| parent != Some(it))
            {
                Planned::Widening
            } else if settings
                .phone_country
                .is_none_or(|it| namespaces.phone_country(id) == Some(it))
                && (gpc.is_empty() || namespaces.gpc(id) == Some(&gpc))
                && types.iter().all(|it| linked.contains(it))
                && parent == stands
                && after.is_none_or(|days| days == namespaces.ask_again_after(id))
            {
                Planned::Nothing
            } else {
                Planned::Narrowing
            },
        )
    }

    /// The settings of a namespace as they stand, also what is usual where nothing was set.
    pub fn namespace_settings(&self, namespace: &Namespace) -> Result<NamespaceSettings, Refusal> {
        let id = self.namespaces.id(namespace)?;
        let parent = self.namespaces.parent(id);
        let parent = parent.and_then(|it| self.namespaces.name(it).cloned());
        Ok(NamespaceSettings {
            namespace: namespace.clone(),
            gpc_purposes: self.signal_purposes(id),
            linked_types: self.namespaces.linked_types(id),
            ask_again_after_days: Some(self.namespaces.ask_again_after(id)),
            parent: parent.map(|it| Parent(Some(it))),
            phone_country: self.namespaces.phone_country(id),
        })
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

    pub fn fold_settings(
        &mut self,
        namespace: Option<&Namespace>,
        gpc: &[PurposeName],
    ) -> Result<(), Refusal> {
        let Some(name) = namespace else {
            return inconsistent("settings without a namespace");
        };
        let id = self.namespaces.id(name)?;
        let purposes = self.preferable(gpc)?;
        let namespaces = Arc::make_mut(&mut self.namespaces);
        namespaces.rows[usize::from(id.0)].gpc = Some(purposes);
        Ok(())
    }

    /// Takes in what was set beside signals, or with them. What is left out stays.
    pub fn fold_configured(&mut self, settings: &NamespaceSettings) -> Result<(), Refusal> {
        let gpc = self.preferable(&settings.gpc_purposes)?;
        self.configure(settings, gpc)
    }

    fn configure(
        &mut self,
        settings: &NamespaceSettings,
        gpc: Vec<PurposeId>,
    ) -> Result<(), Refusal> {
        let id = self.namespaces.id(&settings.namespace)?;
        let parent = match &settings.parent {
            Some(Parent(Some(parent))) => Some(self.namespaces.check_parent(id, parent)?),
            _ => None,
        };
        let namespaces = Arc::make_mut(&mut self.namespaces);
        let linked = namespaces.numbers_of_types(&settings.linked_types)?;
        let row = &mut namespaces.rows[usize::from(id.0)];
        if !gpc.is_empty() {
            row.gpc = Some(gpc);
        }
        if !linked.is_empty() {
            row.linked = Some(linked);
        }
        row.ask_again_after = settings.ask_again_after_days.or(row.ask_again_after);
        row.phone_country = settings.phone_country.or(row.phone_country);
        if settings.parent.is_some() {
            let before = std::mem::replace(&mut row.parent, parent);
            let before = before.and_then(|it| namespaces.children.get_mut(&it));
            if let Some(children) = before {
                children.retain(|it| *it != id);
            }
            if let Some(parent) = parent {
                namespaces.children.entry(parent).or_default().push(id);
            }
        }
        Ok(())
    }

    pub fn settings_sections(&self) -> impl Iterator<Item = RuleSection> + '_ {
        let rows = (0..).map(NamespaceId).zip(&self.namespaces.rows);
        let configured = rows.filter(|(_, row)| row.is_configured());
        let rows = configured.filter_map(|(id, row)| {
            let gpc = self.names(row.gpc.as_deref().unwrap_or_default());
            Some(self.namespaces.settings(id, gpc)?.store())
        });
        rule_sections(rows, |it| &mut it.settings)
    }

    pub fn restore_settings(
        &mut self,
        rows: &[leaf::NamespaceSettings],
    ) -> Result<(), DecodeError> {
        for row in rows {
            let settings = NamespaceSettings::load(row)?;
            let unfit = |_| DecodeError::Damaged("settings that do not fit");
            let id = self.namespaces.id(&settings.namespace).map_err(unfit)?;
            if self
                .namespaces
                .row(id)
                .is_some_and(Registered::is_configured)
            {
                return Err(DecodeError::Damaged("a namespace's settings come twice"));
            }
            // One of them may have become essential since.
            let gpc = settings.gpc_purposes.iter().map(|it| self.purpose_id(it));
            let gpc = gpc.collect::<Result<_, _>>().map_err(unfit)?;
            self.configure(&settings, gpc).map_err(unfit)?;
        }
        Ok(())
    }

    /// Has Global Privacy Control mean nothing in a namespace, so that what is configured next narrows it, as it could before
    /// that took two principals.
    #[cfg(test)]
    pub(crate) fn forget_signals(&mut self, namespace: &Namespace) {
        self.fold_settings(Some(namespace), &[]).unwrap();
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

    pub fn configure_namespace(&mut self, configure: &ConfigureNamespace) -> Reply {
        let settings = configure.settings();
        let event = match self.state.plan_settings(&settings)? {
            Planned::Nothing => None,
            Planned::Narrowing => Some(self.settings_event(settings)),
            Planned::Widening => {
                let namespace = &settings.namespace;
                let what = format!("fewer opt-outs that hold in `{namespace}`");
                return Err(Refusal::WidensAllow { what });
            }
        };
        self.record_and_answer(event)
    }

    pub fn settings_event(&self, settings: NamespaceSettings) -> Event {
        let namespace = settings.namespace.clone();
        let detail = if settings.needs_level() > 1 {
            Detail::Configured(Box::new(settings))
        } else {
            Detail::Settings(settings.gpc_purposes)
        };
        Event {
            namespace: Some(namespace),
            ..self.event(EventKind::NamespaceSettings, detail)
        }
    }
}
