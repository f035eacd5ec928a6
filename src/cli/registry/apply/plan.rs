//! Validates a file against the cluster's registry, and computes the steps between the two.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
};

use refrain_api::convert::{self, responses};
use refrain_cli_client::CommandError;
use refrain_client::Client;
use refrain_domain::Namespace;
use refrain_formats::labels::{PurposeWarnings, purpose_warnings};
use refrain_proto::v1::{NamespaceSettings, Purpose, RegionalDefault};

use super::file::{
    ANY_TYPE, DefaultDecision, Fields, NO_TYPES, NamespaceEntry, PurposeEntry, RegistryFile,
    fields, list_or,
};
use crate::registry::purpose::parse;

type Validated<T> = Result<T, Box<dyn Error>>;

/// The purposes and namespaces of a cluster, by name.
pub struct Registry {
    purposes: BTreeMap<String, Purpose>,
    namespaces: BTreeMap<String, NamespaceSettings>,
}

/// One write that brings the cluster closer to the file.
pub struct Step {
    pub name: String,
    pub action: Action,
    /// The current and the desired values of the settings that differ.
    pub before: Fields,
    pub after: Fields,
    /// The reason why the API cannot make this change.
    pub obstacle: Option<&'static str>,
}

pub enum Action {
    AddPurpose(Purpose),
    UpdatePurpose(Purpose),
    /// An update that empties a list. Only a proposal can, because `PutPurpose` keeps the list.
    ProposePurpose(Purpose),
    RemovePurpose,
    AddNamespace,
    Configure(NamespaceSettings),
    RemoveNamespace,
}

impl Action {
    /// Returns the operation and the kind of its target.
    pub fn labels(&self) -> (&'static str, &'static str) {
        match self {
            Self::AddPurpose(_) => ("add", "purpose"),
            Self::UpdatePurpose(_) | Self::ProposePurpose(_) => ("update", "purpose"),
            Self::RemovePurpose => ("remove", "purpose"),
            Self::AddNamespace => ("add", "namespace"),
            Self::Configure(_) => ("update", "namespace"),
            Self::RemoveNamespace => ("remove", "namespace"),
        }
    }

    /// Returns whether the action needs the purpose `name`.
    pub fn refers_to(&self, name: &str) -> bool {
        match self {
            Self::AddPurpose(put) | Self::UpdatePurpose(put) | Self::ProposePurpose(put) => {
                dependencies(&put.name, &put.into()).any(|other| other == name)
            }
            Self::Configure(settings) => settings.gpc_purposes.iter().any(|other| other == name),
            Self::RemovePurpose | Self::AddNamespace | Self::RemoveNamespace => false,
        }
    }
}

impl Step {
    fn new(name: &str, action: Action) -> Self {
        Self {
            name: name.to_owned(),
            action,
            before: Fields::new(),
            after: Fields::new(),
            obstacle: None,
        }
    }

    /// Records the settings that differ. Returns `None` if there are none.
    fn with_difference(mut self, before: &Fields, after: &Fields) -> Option<Self> {
        (self.before, self.after) = (before.clone(), after.clone());
        self.before.retain(|key, old| after.get(key) != Some(old));
        self.after.retain(|key, new| before.get(key) != Some(new));
        (before != after).then_some(self)
    }
}

impl Registry {
    pub async fn read(client: &Client) -> Result<Self, CommandError> {
        let purposes = client.purposes().await?.purposes.into_iter();
        let purposes = purposes.map(|purpose| (purpose.name.clone(), purpose));
        let listed = client.namespaces().await?;
        Ok(Self {
            purposes: purposes.collect(),
            namespaces: listed.namespaces.into_iter().zip(listed.settings).collect(),
        })
    }

    pub fn export(&self) -> RegistryFile {
        RegistryFile {
            purpose: self
                .purposes
                .iter()
                .map(|(name, purpose)| (name.clone(), purpose.into()))
                .collect(),
            namespace: self
                .namespaces
                .iter()
                .map(|(name, settings)| (name.clone(), settings.into()))
                .collect(),
        }
    }

    /// Returns the steps that remove everything that the file does not list. A file without any
    /// purpose does not manage purposes, and likewise for namespaces.
    pub fn removals(&self, file: &RegistryFile) -> Vec<Step> {
        let namespaces = self
            .namespaces
            .keys()
            .filter(|name| *name != "default" && is_unlisted(&file.namespace, name))
            .map(|name| Step::new(name, Action::RemoveNamespace));
        // The reverse order puts children before their parents.
        let purposes = self
            .purposes
            .keys()
            .rev()
            .filter(|name| is_unlisted(&file.purpose, name))
            .map(|name| Step::new(name, Action::RemovePurpose));
        namespaces.chain(purposes).collect()
    }

    /// Returns a purpose with the defaults that it will have after the file is applied. Returns
    /// `None` for an invalid entry, which `plan` reports.
    pub fn desired(&self, file: &RegistryFile, name: &str) -> Option<refrain_domain::Purpose> {
        let unlisted = PurposeEntry::default();
        let entry = file.purpose.get(name).unwrap_or(&unlisted);
        let mut purpose = parse(&merge(name, entry, self.purposes.get(name)).ok()?)?;
        if purpose.origin.follows_parent {
            purpose.follow(&self.desired(file, purpose.name.parent()?)?);
        }
        Some(purpose)
    }

    /// Returns the warnings for a step that updates a purpose, given the rest of the file.
    pub fn warnings(&self, file: &RegistryFile, step: &Step) -> Option<PurposeWarnings> {
        let (Action::UpdatePurpose(new) | Action::ProposePurpose(new)) = &step.action else {
            return None;
        };
        let old = parse(self.purposes.get(&step.name)?)?;
        let new = parse(new)?;
        let others: Vec<_> = self
            .purposes
            .keys()
            .filter(|name| name.starts_with(&step.name))
            .filter_map(|name| self.desired(file, name))
            .collect();
        Some(purpose_warnings(&old, &new, &others, str::to_owned))
    }

    pub fn plan(&self, file: &RegistryFile, prune: bool) -> Result<Vec<Step>, CommandError> {
        let planner = Planner { registry: self, file, prune };
        let mut steps = Vec::new();
        for (name, entry) in &file.purpose {
            let invalid = |error| CommandError::data(format!("purpose `{name}`: {error}"));
            steps.extend(planner.purpose(name, entry).map_err(invalid)?);
        }
        let added = file.namespace.keys().filter(|name| !self.namespaces.contains_key(*name));
        steps.extend(added.map(|name| Step::new(name, Action::AddNamespace)));
        for (name, entry) in &file.namespace {
            let invalid = |error| CommandError::data(format!("namespace `{name}`: {error}"));
            steps.extend(planner.namespace(name, entry).map_err(invalid)?);
        }
        if prune {
            steps.extend(self.removals(file));
        }
        Ok(steps)
    }
}

fn is_unlisted<T>(entries: &BTreeMap<String, T>, name: &str) -> bool {
    !entries.is_empty() && !entries.contains_key(name)
}

struct Planner<'a> {
    registry: &'a Registry,
    file: &'a RegistryFile,
    prune: bool,
}

impl Planner<'_> {
    fn purpose(&self, name: &str, entry: &PurposeEntry) -> Validated<Option<Step>> {
        for name in [name].into_iter().chain(dependencies(name, entry)) {
            self.require_purpose(name)?;
        }
        let current = self.registry.purposes.get(name);
        let mut desired = convert::purpose(merge(name, entry, current)?)?;
        if desired.origin.follows_parent
            && let Some((parent, _)) = name.rsplit_once('.')
        {
            if self.registry.desired(self.file, parent).is_some_and(|parent| parent.essential) {
                return Err("`default_deny` is required, because the parent is essential".into());
            }
            // A pending proposal has the parent's current defaults, and must compare as equal.
            if let Some(parent) = self.registry.purposes.get(parent).and_then(parse) {
                desired.follow(&parent);
            }
        }
        desired.validate()?;
        let mut purpose = responses::purpose(&desired, 0);
        let Some(current) = current else {
            let after = fields(&PurposeEntry::from(&purpose));
            // New purposes that refer to each other are added first and completed by the next plan.
            purpose.also_denied_by.retain(|other| !self.is_added_after(other, name));
            let step = Step::new(name, Action::AddPurpose(purpose));
            return Ok(step.with_difference(&Fields::new(), &after));
        };

        let mut must_propose =
            purpose.also_denied_by.is_empty() && !current.also_denied_by.is_empty();
        let has_own_default = !purpose.essential && !purpose.follows_parent();
        if has_own_default && purpose.regions.is_empty() && !current.regions.is_empty() {
            must_propose |=
                parse(current).is_some_and(|current| desired.allows_more_than(&current));
            if !must_propose {
                // A proposal would be rejected as unnecessary. Giving each region the global
                // default results in the same decisions as removing it.
                purpose.regions.clone_from(&current.regions);
                for default in &mut purpose.regions {
                    default.deny = desired.default_deny;
                }
            }
        }
        let drops_text = purpose.consent_text.is_empty() && !current.consent_text.is_empty();
        let obstacle = (drops_text && !purpose.essential)
            .then_some("a consent text cannot be removed; put its current version in the file");
        let [before, after] = [current, &purpose].map(|side| fields(&PurposeEntry::from(side)));
        let action = if must_propose {
            Action::ProposePurpose(purpose)
        } else {
            Action::UpdatePurpose(purpose)
        };
        let step = Step { obstacle, ..Step::new(name, action) };
        Ok(step.with_difference(&before, &after))
    }

    /// Returns one step per setting, so that a new parent takes effect while another setting awaits
    /// approval.
    fn namespace(&self, name: &str, entry: &NamespaceEntry) -> Validated<Vec<Step>> {
        let namespace = Namespace::parse(name)?;
        for purpose in entry.gpc_purposes.iter().chain(&entry.family_purposes).flatten() {
            self.require_purpose(purpose)?;
        }
        if let Some(parent) = self.parent(name) {
            if parent != "default" {
                self.require(parent, &self.file.namespace, &self.registry.namespaces)?;
            }
            let mut others = self.registry.namespaces.keys();
            if self.parent(parent).is_some() || others.any(|other| self.parent(other) == Some(name))
            {
                return Err("namespaces can be nested only one level deep".into());
            }
        }
        let mut steps = Vec::new();
        for (key, update) in updates(entry) {
            let update = convert::settings(namespace.clone(), &update)?;
            let obstacle = if update.is_empty() {
                Some("this setting cannot be removed; put its current value in the file")
            } else {
                update.validate()?;
                None
            };
            let update = responses::settings(&update);
            let select = |settings: &NamespaceSettings| {
                let mut selected = fields(&NamespaceEntry::from(settings));
                selected.retain(|other, _| other == key);
                selected
            };
            let before = match self.registry.namespaces.get(name) {
                Some(current) => select(current),
                // A new namespace has no parent, phone country, declared types, aliases or groups.
                None if obstacle.is_some() || update.parent == "-" => continue,
                None if update.identifier_types == [ANY_TYPE] => continue,
                None if update.type_aliases == [NO_TYPES] => continue,
                None if update.group_types == [NO_TYPES] => continue,
                None => Fields::new(),
            };
            let after = select(&update);
            let step = Step { obstacle, ..Step::new(name, Action::Configure(update)) };
            steps.extend(step.with_difference(&before, &after));
        }
        Ok(steps)
    }

    /// Returns the parent that a namespace will have after the file is applied.
    fn parent(&self, name: &str) -> Option<&str> {
        let listed = self.file.namespace.get(name).and_then(|entry| entry.parent.as_deref());
        let parent = listed.or_else(|| Some(self.registry.namespaces.get(name)?.parent.as_str()));
        parent.filter(|parent| !["", "-"].contains(parent))
    }

    fn require_purpose(&self, name: &str) -> Validated<()> {
        let was_named = |purpose: &&Purpose| purpose.former_names.iter().any(|old| old == name);
        match self.registry.purposes.values().find(was_named) {
            Some(Purpose { name: new, .. }) => {
                Err(format!("`{name}` was renamed to `{new}`; use the new name").into())
            }
            None if name == "*" => Ok(()),
            None => self.require(name, &self.file.purpose, &self.registry.purposes),
        }
    }

    /// Checks that a referenced name will exist after the file is applied.
    fn require<L, R>(
        &self,
        name: &str,
        listed: &BTreeMap<String, L>,
        registered: &BTreeMap<String, R>,
    ) -> Validated<()> {
        if !listed.contains_key(name) && !registered.contains_key(name) {
            Err(format!("`{name}` does not exist; correct the name or add it to the file").into())
        } else if self.prune && is_unlisted(listed, name) {
            Err(format!("--prune would remove `{name}`; add it to the file").into())
        } else {
            Ok(())
        }
    }

    /// Returns whether `name` is a new purpose that depends on `first`, directly or indirectly.
    fn is_added_after(&self, name: &str, first: &str) -> bool {
        let (mut queue, mut seen) = (vec![name], BTreeSet::new());
        while let Some(name) = queue.pop() {
            if !self.registry.purposes.contains_key(name)
                && seen.insert(name)
                && let Some(entry) = self.file.purpose.get(name)
            {
                queue.extend(dependencies(name, entry));
            }
        }
        seen.contains(first)
    }
}

/// Returns the purposes that must exist before this one.
fn dependencies<'a>(name: &'a str, entry: &'a PurposeEntry) -> impl Iterator<Item = &'a str> {
    let others = entry.also_denied_by.iter().flatten().map(String::as_str);
    others.chain(name.rsplit_once('.').map(|(parent, _)| parent))
}

/// Completes an entry with the current values of the keys that it omits.
fn merge(name: &str, entry: &PurposeEntry, current: Option<&Purpose>) -> Validated<Purpose> {
    let PurposeEntry {
        description,
        essential,
        follows_parent,
        default_deny,
        regions,
        also_denied_by,
        consent_text,
        deciding_type,
    } = entry;
    if deciding_type.as_deref() == Some("") {
        return Err("`deciding_type` cannot be empty; use \"none\", or remove the key".into());
    }
    let stops_following = *follows_parent == Some(false) || default_deny.is_some();
    let mut kept = match current {
        // The defaults from the parent become the purpose's own.
        Some(current) if stops_following => {
            (&Purpose { inherited: None, ..current.clone() }).into()
        }
        current => current.map_or_default(PurposeEntry::from),
    };
    let description = description.clone().or(kept.description.take());
    let essential = essential.or(kept.essential) == Some(true);
    if essential {
        if default_deny.is_some() {
            return Err("an essential purpose has no `default_deny`; remove the key, or set \
                `essential = false`"
                .into());
        }
        kept = PurposeEntry::default();
    }
    let default_deny = match (*follows_parent, default_deny.or(kept.default_deny)) {
        (Some(true), _) if essential || default_deny.is_some() => {
            return Err(
                "`follows_parent = true` conflicts with `default_deny` and `essential`".into()
            );
        }
        (Some(true), _) => None,
        (Some(false), None) if !essential => {
            return Err("`follows_parent = false` requires `default_deny`".into());
        }
        (_, value) => value,
    };
    let regions =
        regions.clone().or(kept.regions).into_iter().flatten().map(|(region, decision)| {
            RegionalDefault { region, deny: decision == DefaultDecision::Deny }
        });
    let also_denied_by = also_denied_by.clone().or(kept.also_denied_by);
    let consent_text = consent_text.clone().or(kept.consent_text);
    Ok(Purpose {
        name: name.to_owned(),
        description: description.unwrap_or_default(),
        essential,
        default_deny,
        regions: regions.collect(),
        also_denied_by: also_denied_by.unwrap_or_default(),
        consent_text: consent_text.unwrap_or_default(),
        deciding_type: deciding_type.clone().or(kept.deciding_type).unwrap_or_default(),
        ..Purpose::default()
    })
}

/// Returns a separate update for each key of an entry.
fn updates(entry: &NamespaceEntry) -> Vec<(&'static str, NamespaceSettings)> {
    let NamespaceEntry {
        parent,
        phone_country,
        gpc_purposes,
        linked_types,
        identifier_types,
        type_aliases,
        group_types,
        ask_again_after_days,
        family_purposes,
        devices_inherit,
    } = entry;
    let mut updates = Vec::new();
    let mut add = |key, set: &dyn Fn(&mut NamespaceSettings)| {
        let mut update = NamespaceSettings::default();
        set(&mut update);
        updates.push((key, update));
    };
    if let Some(parent) = parent.as_deref() {
        let parent = if parent.is_empty() { "-" } else { parent };
        add("parent", &|update| update.parent = parent.into());
    }
    if let Some(country) = phone_country {
        add("phone_country", &|update| {
            update.phone_country.clone_from(country);
        });
    }
    if let Some(purposes) = gpc_purposes {
        add("gpc_purposes", &|update| {
            update.gpc_purposes.clone_from(purposes);
        });
    }
    if let Some(types) = linked_types {
        add("linked_types", &|update| {
            update.linked_types = list_or(types, NO_TYPES);
        });
    }
    // Aliases come first, so that checks with an alias do not fail between the two steps.
    if let Some(aliases) = type_aliases {
        add("type_aliases", &|update| {
            update.type_aliases = list_or(aliases, NO_TYPES);
        });
    }
    if let Some(types) = group_types {
        add("group_types", &|update| update.group_types = list_or(types, NO_TYPES));
    }
    if let Some(types) = identifier_types {
        add("identifier_types", &|update| {
            update.identifier_types = list_or(types, ANY_TYPE);
        });
    }
    if let days @ Some(_) = *ask_again_after_days {
        add("ask_again_after_days", &|update| {
            update.ask_again_after_days = days;
        });
    }
    if let Some(purposes) = family_purposes {
        add("family_purposes", &|update| {
            update.family_purposes = list_or(purposes, NO_TYPES);
        });
    }
    if devices_inherit.is_some() {
        add("devices_inherit", &|update| update.devices_inherit = *devices_inherit);
    }
    updates
}
