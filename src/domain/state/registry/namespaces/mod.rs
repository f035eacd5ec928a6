//! The namespace table, which has one slot for each namespace and for each imported list.

mod family;
mod in_use;
mod settings;
mod slots;
mod types;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use hashbrown::HashMap;
use refrain_proto::{persisted::NamespaceSection, v1::leaf};

use crate::{
    change::{FamilyPurposes, NamespaceSettings, Parent},
    command::AddNamespace,
    encoding::{DecodeError, Stored},
    event::{Detail, Event, EventKind},
    feature::Feature,
    identifier_types::NamespaceTypes,
    ids::{EventId, Revision},
    limits,
    names::{IdentifierType, ListName, Namespace, PurposeName},
    outcome::Reply,
    region::Region,
    registry::PurposeId,
    rejection::Rejection,
    state::{
        State,
        apply::Apply,
        fold::inconsistent,
        hash::{RowTag, Sum},
        snapshot::batches,
    },
    tokenizer::TokenSettings,
};

pub use settings::SettingsEffect;

/// Identifier types that are linked by default. `device` is excluded because several people may
/// share a device.
pub const LINKED_TYPES: [&str; 3] = ["email", "phone", "account"];

/// The index of a slot in the namespace table. Slots are assigned deterministically, so IDs are the
/// same on every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NamespaceId(pub u16);

impl NamespaceId {
    /// Decodes an ID from a snapshot.
    pub fn stored(slot: u32) -> Result<Self, DecodeError> {
        u16::try_from(slot)
            .map_or(Err(DecodeError::Damaged("namespace ID is out of range")), |id| Ok(Self(id)))
    }
}

/// Metadata of an imported list.
#[derive(Debug, Clone)]
pub struct ListInfo {
    pub owner: NamespaceId,
    pub name: ListName,
    /// Number of imports into this list.
    pub imports: u32,
    /// Sequence numbers of the imports that were undone.
    pub undone: BTreeSet<u32>,
    /// Revision of the first event that refers to this list.
    pub since: Revision,
    pub undo_progress: Option<UndoProgress>,
    /// Sequence numbers of the latest finished complete imports, by purpose. The last one is the
    /// baseline. No event records them, so they are excluded from the state hash.
    pub baselines: BTreeMap<PurposeId, BTreeSet<u32>>,
}

/// Progress of the journal scan that removes the records of undone imports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UndoProgress {
    /// ID of the event that most recently undid an import.
    pub undone_by: EventId,
    pub scanned_to: Revision,
    pub until: Revision,
}

impl ListInfo {
    pub fn new(owner: NamespaceId, name: ListName, since: Revision) -> Self {
        Self {
            owner,
            name,
            imports: 0,
            undone: BTreeSet::new(),
            since,
            undo_progress: None,
            baselines: BTreeMap::new(),
        }
    }
}

/// The registered namespaces.
#[derive(Debug, Clone, Default)]
pub struct Namespaces {
    /// Slots, indexed by `NamespaceId`.
    rows: Vec<NamespaceRow>,
    /// Counts the changes of a slot's occupant or types since the table was loaded.
    version: u64,
    /// The number of slots that may not be used. Always 0 outside of tests.
    withheld_slots: usize,
    by_name: HashMap<Namespace, NamespaceId>,
    /// Child namespaces, keyed by parent.
    children: BTreeMap<NamespaceId, Vec<NamespaceId>>,
    /// Custom identifier types for which any namespace has ever enabled linking, in order of first
    /// use. Excludes the default [`LINKED_TYPES`].
    extra_types: Vec<IdentifierType>,
}

#[derive(Debug, Clone, Default)]
struct NamespaceRow {
    /// `None` for a list or a removed namespace.
    name: Option<Namespace>,
    /// Purposes covered by Global Privacy Control, if configured.
    gpc: Option<Vec<PurposeId>>,
    /// Numeric IDs of the linked identifier types, if configured.
    linked: Option<Vec<u8>>,
    /// The number of days to wait after an opt-out before asking the person to opt in again, if
    /// configured.
    ask_again_after: Option<u32>,
    parent: Option<NamespaceId>,
    /// Default country for phone numbers without a country code, if configured.
    phone_country: Option<Region>,
    types: Option<Arc<NamespaceTypes>>,
    /// The purposes whose opt-outs apply in the whole family, if configured.
    family: Option<Vec<PurposeId>>,
    devices_inherit: bool,
    /// Slots of this namespace's lists.
    lists: BTreeMap<ListName, NamespaceId>,
    /// Set if this row represents an imported list instead of a namespace. The fields above are
    /// then empty.
    list: Option<Box<ListInfo>>,
    history: Option<Box<slots::SlotHistory>>,
    /// Caches the hash of the slot's ID and stored name. Cleared when the row is modified.
    name_hash: OnceLock<[u8; 32]>,
}

impl NamespaceRow {
    /// Returns whether a setting other than purposes or `devices_inherit` is configured.
    fn has_other_settings(&self) -> bool {
        // Destructured, so that a new setting cannot be left out of snapshots and gate updates.
        let Self {
            linked,
            ask_again_after,
            parent,
            phone_country,
            // Read by `type_settings`.
            types: _,
            name: _,
            gpc: _,
            family: _,
            devices_inherit: _,
            lists: _,
            list: _,
            history: _,
            name_hash: _,
        } = self;
        linked.is_some()
            || ask_again_after.is_some()
            || parent.is_some()
            || phone_country.is_some()
            || !self.type_settings().is_empty()
    }

    fn type_settings(&self) -> crate::TypeSettings {
        self.types.as_deref().map_or_default(NamespaceTypes::settings)
    }

    /// Returns whether an operator has changed a setting. A new namespace has `devices_inherit`.
    fn is_configured(&self) -> bool {
        self.gpc.is_some() || self.family.is_some() || self.has_other_settings()
    }

    fn needs_settings_row(&self) -> bool {
        self.is_configured() || self.devices_inherit
    }
}

impl Namespaces {
    pub fn id(&self, name: &Namespace) -> Result<NamespaceId, Rejection> {
        self.by_name
            .get(name)
            .copied()
            .ok_or_else(|| Rejection::NamespaceUnknown { namespace: name.to_string() })
    }

    /// Returns the name of a namespace. If `id` refers to an imported list, returns the name of the
    /// namespace that owns the list.
    pub fn name(&self, id: NamespaceId) -> Option<&Namespace> {
        let row = self.row(id)?;
        match &row.list {
            Some(list) => self.row(list.owner)?.name.as_ref(),
            None => row.name.as_ref(),
        }
    }

    /// Returns the number of slots ever allocated, including those of removed namespaces.
    pub fn slot_count(&self) -> usize {
        self.rows.len()
    }

    pub fn list_info(&self, id: NamespaceId) -> Option<&ListInfo> {
        self.row(id)?.list.as_deref()
    }

    pub fn list_info_mut(&mut self, id: NamespaceId) -> Option<&mut ListInfo> {
        self.rows.get_mut(usize::from(id.0))?.list.as_deref_mut()
    }

    /// Returns the IDs of a namespace's imported lists.
    pub fn lists(&self, id: NamespaceId) -> impl Iterator<Item = NamespaceId> + '_ {
        self.row(id).map(|row| row.lists.values()).into_iter().flatten().copied()
    }

    pub fn list(&self, id: NamespaceId, name: &ListName) -> Option<NamespaceId> {
        self.row(id)?.lists.get(name).copied()
    }

    pub fn has_lists(&self, id: NamespaceId) -> bool {
        self.lists(id).next().is_some()
    }

    pub fn all_lists(&self) -> impl Iterator<Item = (NamespaceId, &ListInfo)> {
        (0..=u16::MAX)
            .map(NamespaceId)
            .zip(&self.rows)
            .filter_map(|(id, row)| Some((id, row.list.as_deref()?)))
    }

    /// Returns the name of a row as used in snapshots and the state hash: `namespace`,
    /// `namespace/list`, or an empty string if the row was removed.
    fn stored_name(&self, row: &NamespaceRow) -> String {
        match &row.list {
            Some(list) => {
                let owner = self.name(list.owner).map_or("", Namespace::as_str);
                format!("{owner}/{}", list.name)
            }
            None => row.name.store(),
        }
    }

    /// Removes an unused namespace. The IDs of the namespace and its lists are never reused.
    pub fn remove(&mut self, name: &Namespace) -> Result<(), Rejection> {
        let id = self.id(name)?;
        self.by_name.remove(name);
        for slot in self.partitions(id).collect::<Vec<_>>() {
            self.rows[usize::from(slot.0)] = NamespaceRow::default();
        }
        Ok(())
    }

    fn row(&self, id: NamespaceId) -> Option<&NamespaceRow> {
        self.rows.get(usize::from(id.0))
    }

    /// Returns the parent namespace, whose opt-outs also apply in `id`.
    pub fn parent(&self, id: NamespaceId) -> Option<NamespaceId> {
        self.row(id)?.parent
    }

    pub fn children(&self, parent: NamespaceId) -> impl Iterator<Item = (NamespaceId, &Namespace)> {
        self.children
            .get(&parent)
            .into_iter()
            .flatten()
            .filter_map(|id| Some((*id, self.name(*id)?)))
    }

    /// Returns the number of days to wait after an opt-out before asking the person to opt in
    /// again.
    pub fn ask_again_after(&self, id: NamespaceId) -> u32 {
        self.row(id).and_then(|row| row.ask_again_after).unwrap_or(limits::DEFAULT_ASK_AGAIN_DAYS)
    }

    /// Returns whether devices of a type inherit opt-outs in one direction. Those of a linked type
    /// do not.
    pub fn attaches(&self, id: NamespaceId, name: &IdentifierType) -> bool {
        name.is_device()
            && self.row(self.owner(id)).is_some_and(|row| row.devices_inherit)
            && self.linked_type(id, name).is_none()
    }

    /// Returns the default country for phone numbers without a country code.
    pub fn phone_country(&self, id: NamespaceId) -> Option<Region> {
        self.row(id)?.phone_country
    }

    /// Returns the numeric ID of an identifier type, or `None` if the namespace does not have
    /// linking enabled for that type. An alias of a linked type has that type's ID.
    pub fn linked_type(&self, id: NamespaceId, name: &IdentifierType) -> Option<u8> {
        let id = self.owner(id);
        let configured = self.row(id).and_then(|row| row.linked.as_deref());
        let linked = |name: &IdentifierType| {
            let number = u8::try_from(self.type_index(name)?).ok()?;
            let is_default = usize::from(number) < LINKED_TYPES.len();
            configured.map_or(is_default, |numbers| numbers.contains(&number)).then_some(number)
        };
        linked(name).or_else(|| {
            self.type_rules(id, false).other_names(name.as_str()).into_iter().find_map(linked)
        })
    }

    /// Returns the identifier type with the given numeric ID.
    pub fn type_of(&self, number: u8) -> Option<IdentifierType> {
        let number = usize::from(number);
        match LINKED_TYPES.get(number) {
            Some(first) => IdentifierType::parse(first).ok(),
            None => self.extra_types.get(number - LINKED_TYPES.len()).cloned(),
        }
    }

    /// Returns the identifier types for which a namespace has linking enabled.
    pub fn linked_types(&self, id: NamespaceId) -> Vec<IdentifierType> {
        let configured = self.row(id).and_then(|row| row.linked.clone());
        let numbers = configured.unwrap_or_else(|| vec![0, 1, 2]);
        numbers.into_iter().filter_map(|number| self.type_of(number)).collect()
    }

    pub fn type_index(&self, name: &IdentifierType) -> Option<usize> {
        let first = LINKED_TYPES.iter().position(|builtin| *builtin == name.as_str());
        let extra = || self.extra_types.iter().position(|extra_type| extra_type == name);
        first.or_else(|| Some(LINKED_TYPES.len() + extra()?))
    }

    /// Returns the numeric IDs of the given identifier types, assigning IDs to new types.
    fn intern_types(&mut self, names: &[IdentifierType]) -> Result<Vec<u8>, Rejection> {
        let new: Vec<IdentifierType> =
            names.iter().filter(|name| self.type_index(name).is_none()).cloned().collect();
        if self.extra_types.len() + new.len() > limits::MAX_LINKED_TYPES {
            return Err(Rejection::RegistryFull {
                what: "linked identifier types",
                limit: limits::MAX_LINKED_TYPES,
            });
        }
        self.extra_types.extend(new);
        let numbers = names.iter().filter_map(|name| self.type_index(name));
        Ok(numbers.filter_map(|index| u8::try_from(index).ok()).collect())
    }

    pub fn extra_types(&self) -> Vec<String> {
        self.extra_types.store()
    }

    pub fn restore_types(&mut self, types: &Vec<String>) -> Result<(), DecodeError> {
        self.extra_types = Stored::load(types)?;
        Ok(())
    }

    /// Returns whether the namespace has explicit settings or child namespaces.
    pub fn is_configured(&self, id: NamespaceId) -> bool {
        self.row(id).is_some_and(NamespaceRow::is_configured) || self.children(id).next().is_some()
    }

    /// Returns a namespace's explicitly configured settings, without defaults.
    fn settings(
        &self,
        id: NamespaceId,
        gpc_purposes: Vec<PurposeName>,
        family_purposes: FamilyPurposes,
    ) -> Option<NamespaceSettings> {
        let row = self.row(id)?;
        let linked = row.linked.is_some().then(|| self.linked_types(id));
        let parent = row.parent.and_then(|parent| self.name(parent).cloned());
        Some(NamespaceSettings {
            namespace: row.name.clone()?,
            gpc_purposes,
            linked_types: linked.unwrap_or_default(),
            ask_again_after_days: row.ask_again_after,
            parent: parent.map(|name| Parent(Some(name))),
            phone_country: row.phone_country,
            types: row.type_settings(),
            family_purposes,
            devices_inherit: row.devices_inherit.then_some(true),
        })
    }

    /// Returns the purposes covered by Global Privacy Control, or `None` if they were never
    /// configured.
    pub fn gpc(&self, id: NamespaceId) -> Option<&[PurposeId]> {
        self.rows.get(usize::from(id.0))?.gpc.as_deref()
    }

    pub fn hash(&self, sum: &mut Sum) {
        for (id, row) in (0..=u16::MAX).zip(&self.rows) {
            sum.add(*row.name_hash.get_or_init(|| {
                let name = self.stored_name(row);
                RowTag::Namespace.hash(&[&id.to_be_bytes(), name.as_bytes()])
            }));
            for (tag, list) in [(RowTag::Settings, &row.gpc), (RowTag::Family, &row.family)] {
                if let Some(list) = list {
                    let purposes: Vec<u8> =
                        list.iter().flat_map(|purpose| purpose.0.to_be_bytes()).collect();
                    sum.add_row(tag, &[&id.to_be_bytes(), &purposes]);
                }
            }
            if (row.has_other_settings() || row.devices_inherit)
                && let Some(settings) =
                    self.settings(NamespaceId(id), Vec::new(), FamilyPurposes::default())
            {
                sum.add_stored::<leaf::NamespaceSettings>(RowTag::SettingsExtension, &settings);
            }
        }
    }

    pub fn sections(&self) -> impl Iterator<Item = NamespaceSection> + '_ {
        let names = self.rows.iter().map(|row| self.stored_name(row));
        batches(names, String::len).map(|namespaces| NamespaceSection { namespaces })
    }

    /// Restores all slots at once, because a list in a reused slot can precede its namespace.
    pub fn restore(&mut self, names: &[String]) -> Result<(), DecodeError> {
        if names.len() > limits::MAX_SLOTS {
            return Err(DecodeError::Damaged("there are too many slots"));
        }
        self.rows.resize_with(names.len(), NamespaceRow::default);
        let slots = || (0..=u16::MAX).map(NamespaceId).zip(names);
        // An empty name marks the slot of a removed namespace.
        for (slot, name) in slots().filter(|(_, name)| !name.is_empty() && !name.contains('/')) {
            let name = Namespace::load(name)?;
            self.check_new_namespace(&name).map_err(|_| {
                DecodeError::Damaged("a namespace is duplicated, or there are too many namespaces")
            })?;
            self.put_namespace(slot, name);
        }
        let invalid = DecodeError::Damaged("invalid list");
        for (slot, name) in slots() {
            if let Some((owner, name)) = name.split_once('/') {
                let owner = self.id(&Stored::load(&owner.to_owned())?).or(Err(invalid))?;
                let name = Stored::load(&name.to_owned())?;
                if self.list(owner, &name).is_some() {
                    return Err(invalid);
                }
                self.put_list(slot, ListInfo::new(owner, name, 0));
            }
        }
        Ok(())
    }
}

impl State {
    /// Returns all namespaces, sorted by name.
    pub fn namespaces(&self) -> impl Iterator<Item = &Namespace> {
        let mut sorted: Vec<_> = self.namespaces.by_name.keys().collect();
        sorted.sort_unstable();
        sorted.into_iter()
    }

    /// Returns the namespace's default country for phone numbers without a country code.
    pub fn phone_country(&self, namespace: &Namespace) -> Option<Region> {
        let id = self.namespaces.id(namespace).ok()?;
        self.namespaces.phone_country(id)
    }

    /// Returns the ID and name of the parent namespace, whose opt-outs also apply in `namespace`.
    pub fn parent(&self, namespace: &Namespace) -> Option<(u16, Namespace)> {
        let id = self.namespaces.id(namespace).ok()?;
        let parent = self.namespaces.parent(id)?;
        Some((parent.0, self.namespaces.name(parent)?.clone()))
    }

    /// Returns the settings that determine the tokens of a write. An unknown namespace has the
    /// default settings.
    pub fn token_settings(&self, namespace: &Namespace) -> TokenSettings {
        let namespaces = &self.namespaces;
        let mut settings = self.read_settings(namespace);
        let ids = settings.index.into_iter().map(NamespaceId);
        let children = ids
            .flat_map(|id| namespaces.children(id))
            .map(|(id, name)| (name.clone(), namespaces.phone_country(id)));
        settings.children.extend(children);
        settings.children.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        settings
    }

    /// Returns [`Self::token_settings`] without the children, which reads do not need.
    pub fn read_settings(&self, namespace: &Namespace) -> TokenSettings {
        let namespaces = &self.namespaces;
        let id = namespaces.by_name.get(namespace).copied();
        let parent = id.and_then(|id| namespaces.parent_with_name(id));
        let types = id.map(|id| namespaces.type_rules(id, self.knows_all_types()));
        TokenSettings {
            namespace: namespace.clone(),
            index: id.map(|id| id.0),
            parent: parent.map(|(id, name)| (id.0, name)),
            country: id.and_then(|id| namespaces.phone_country(id)),
            types: types.unwrap_or_default(),
            children: Vec::new(),
        }
    }

    /// Returns the child namespaces of `namespace`.
    pub fn children(&self, namespace: &Namespace) -> Vec<Namespace> {
        self.namespaces
            .id(namespace)
            .ok()
            .into_iter()
            .flat_map(|id| self.namespaces.children(id))
            .map(|(_, name)| name.clone())
            .collect()
    }

    pub fn fold_namespace(&mut self, name: Option<&Namespace>) -> Result<(), Rejection> {
        let Some(name) = name else {
            return inconsistent("namespace event has no name");
        };
        self.add_namespace(name.clone())?;
        self.apply_new_defaults(name)
    }

    /// Gives a new namespace the settings that an existing one must be configured with.
    pub fn apply_new_defaults(&mut self, name: &Namespace) -> Result<(), Rejection> {
        let id = self.namespaces.id(name)?;
        let devices_inherit = self.supports(Feature::Devices);
        Arc::make_mut(&mut self.namespaces).rows[usize::from(id.0)].devices_inherit =
            devices_inherit;
        Ok(())
    }

    pub fn fold_removed(&mut self, name: Option<&Namespace>) -> Result<(), Rejection> {
        let Some(name) = name else {
            return inconsistent("the namespace removal event does not specify a namespace");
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
        self.record_and_reply(event)
    }
}
