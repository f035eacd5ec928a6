//! Point-in-time restore of purposes, namespaces and schema floors. Only the restrictive part of
//! each change is replayed.

use std::{collections::BTreeSet, iter};

use crate::{
    change::{FamilyPurposes, NamespaceSettings, Parent},
    event::{Detail, Event, EventKind},
    names::{IdentifierType, Namespace, PurposeName},
    purpose::{DefaultOrigin, Purpose},
    rejection::Rejection,
    state::State,
};

impl State {
    /// Extracts the changes in a configuration event that further restrict processing. Returns
    /// `None` if the whole event should be dropped.
    pub(super) fn restrictive_part(&self, event: &Event) -> Result<Option<Detail>, Rejection> {
        Ok(match (event.kind, &event.detail, &event.namespace) {
            (EventKind::FeatureLevel, Detail::FeatureLevel(level), _) => {
                (*level > self.feature_level()).then(|| event.detail.clone())
            }
            (EventKind::Namespace, _, Some(namespace)) => {
                self.namespaces.id(namespace).is_err().then_some(Detail::None)
            }
            (EventKind::NamespaceSettings, Detail::Settings(gpc), Some(namespace)) => {
                self.more_signal_purposes(namespace, gpc)?.map(Detail::Settings)
            }
            (EventKind::NamespaceSettings, Detail::Configured(settings), _) => {
                let stricter = self.stricter_settings(settings)?;
                stricter.map(|settings| Detail::Configured(Box::new(settings)))
            }
            (EventKind::Purpose, Detail::Purpose(purpose), _) if !purpose.removed => {
                let stricter = self.stricter_purpose(purpose, event);
                stricter.map(|purpose| Detail::Purpose(Box::new(purpose)))
            }
            (EventKind::SchemaFloor, Detail::SchemaFloor(floor), _) => {
                let before = self.schema_floor(floor.purpose.as_ref());
                (floor.version > before).then(|| event.detail.clone())
            }
            _ => None,
        })
    }

    /// Returns the purposes that a GPC signal opts out of in `namespace`, extended with the
    /// purposes in `later`. Returns `None` if all purposes in `later` are already covered.
    fn more_signal_purposes(
        &self,
        namespace: &Namespace,
        later: &[PurposeName],
    ) -> Result<Option<Vec<PurposeName>>, Rejection> {
        Ok(self.more_purposes(self.signal_purposes(self.namespaces.id(namespace)?), later))
    }

    /// Extends `purposes` with those in `later`. Returns `None` if they are all covered already.
    fn more_purposes(
        &self,
        mut purposes: Vec<PurposeName>,
        later: &[PurposeName],
    ) -> Option<Vec<PurposeName>> {
        let before = purposes.len();
        for name in later {
            let mut covering = purposes.iter();
            if !covering.any(|above| self.registry.is_within(name, above)) {
                purposes.push(name.clone());
            }
        }
        (purposes.len() > before).then_some(purposes)
    }

    /// Returns the settings from `later` that are stricter than the current ones, or `None` if
    /// there are none.
    fn stricter_settings(
        &self,
        later: &NamespaceSettings,
    ) -> Result<Option<NamespaceSettings>, Rejection> {
        let current = self.namespace_settings(&later.namespace)?;
        let parent = later.parent.clone().filter(|new| *new != Parent(None));
        let conflict = |reason| Err(Rejection::NamespaceSettingsInvalid { why: reason });
        if parent.is_some() && current.parent.is_some() && parent != current.parent {
            return conflict(
                "the namespace was moved to a different parent after the restore point; the \
                 restored namespace cannot inherit opt-outs from both the old parent and the new \
                 one",
            );
        }
        if later.phone_country.zip(current.phone_country).is_some_and(|(new, old)| new != old) {
            return conflict(
                "the namespace's default country for phone numbers changed after the restore \
                 point, so a number without a country code could refer to two different people",
            );
        }
        let groups = |of: &[IdentifierType]| of.iter().cloned().collect::<BTreeSet<_>>();
        let current_groups = groups(current.types.groups.as_deref().unwrap_or_default());
        if later.types.groups.as_deref().is_some_and(|new| groups(new) != current_groups) {
            return conflict(
                "the namespace's group types changed after the restore point, and each setting \
                 allows checks that the other denies; choose a later restore point",
            );
        }
        let mut linked_types = later.linked_types.clone();
        linked_types.retain(|name| !current.linked_types.contains(name));
        if !linked_types.is_empty() {
            linked_types.splice(..0, current.linked_types);
        }
        let gpc_purposes = self.more_signal_purposes(&later.namespace, &later.gpc_purposes)?;
        let family = current.family_purposes.0.unwrap_or_default();
        let family = self.more_purposes(family, later.family_purposes.names());
        let longer = |days: &u32| Some(*days) > current.ask_again_after_days;
        let mut aliases = current.types.aliases.unwrap_or_default();
        let added: Vec<_> = later
            .types
            .aliases
            .iter()
            .flatten()
            .filter(|one| !aliases.contains(one))
            .cloned()
            .collect();
        aliases.extend_from_slice(&added);
        // Keep the later declaration, or the services that use a newer type would be rejected.
        let declared = later.types.declared.clone();
        let stricter = NamespaceSettings {
            types: crate::TypeSettings {
                declared: declared.filter(|list| !list.is_empty()),
                aliases: (!added.is_empty()).then_some(aliases),
                groups: None,
            },
            family_purposes: FamilyPurposes(family),
            devices_inherit: (later.devices_inherit > current.devices_inherit).then_some(true),
            namespace: current.namespace,
            gpc_purposes: gpc_purposes.unwrap_or_default(),
            linked_types,
            ask_again_after_days: later.ask_again_after_days.filter(longer),
            parent: if current.parent.is_none() { parent } else { None },
            phone_country: if current.phone_country.is_none() { later.phone_country } else { None },
        };
        let is_empty = stricter.is_empty();
        Ok((!is_empty).then_some(stricter))
    }

    /// Returns the purpose's current definition, updated with the name and the restrictions from
    /// `later`, a definition recorded after the restore point. Returns `None` if nothing would
    /// change.
    ///
    /// If the purpose did not exist at the restore point, it is added as a default-deny purpose.
    fn stricter_purpose(&self, later: &Purpose, event: &Event) -> Option<Purpose> {
        let Purpose {
            name,
            essential,
            schema_version,
            also_denied_by,
            former_names,
            consent_text,
            consent_since,
            deciding_type,
            description: _,
            earlier_texts: _,
            default_deny: _,
            since: _,
            since_at: _,
            removed: _,
            regions: _,
            origin: _,
        } = later;
        let revision = self.revision + 1;
        let also_denied_by: Vec<PurposeName> = also_denied_by
            .iter()
            .filter_map(|name| self.registry.get(name))
            .map(|other| other.name.clone())
            .collect();
        let mut names = iter::once(name).chain(former_names.iter().rev());
        let Some(current) = names.find_map(|name| self.registry.get(name)) else {
            return Some(Purpose {
                default_deny: true,
                essential: false,
                also_denied_by,
                regions: Vec::new(),
                former_names: Vec::new(),
                since: revision,
                since_at: event.received_at,
                consent_since: 0,
                earlier_texts: Vec::new(),
                deciding_type: deciding_type.as_ref().map(|_| IdentifierType::NONE),
                origin: DefaultOrigin::default(),
                ..later.clone()
            });
        };
        let mut stricter = current.clone();
        // Keep the higher schema version. Otherwise, services that were built for the newer schema
        // would have their checks rejected.
        stricter.schema_version = current.schema_version.max(*schema_version);
        if *name != current.name && former_names.contains(&current.name) {
            stricter.name = name.clone();
            stricter.former_names.retain(|former| former != name);
            stricter.former_names.push(current.name.clone());
        }
        if *essential {
            return (stricter != *current).then_some(stricter);
        }
        if current.essential {
            stricter.essential = false;
            stricter.default_deny = false;
        }
        for other in also_denied_by {
            if !stricter.also_denied_by.contains(&other) {
                stricter.also_denied_by.push(other);
            }
        }
        self.tighten_defaults(&mut stricter, (current, later), event);
        if deciding_type.is_some() && *deciding_type != current.deciding_type {
            stricter.deciding_type = Some(IdentifierType::NONE);
        }
        if !consent_text.is_empty() {
            stricter.consent_text.clone_from(consent_text);
        }
        if *consent_since == event.revision {
            stricter.consent_since = revision;
        }
        // A return to an earlier text must not revive consents.
        if stricter.consent_text != current.consent_text {
            stricter.earlier_texts.retain(|earlier| earlier.text != *consent_text);
        }
        (stricter != *current).then_some(stricter)
    }

    /// Adds the default denials of `later` to `stricter`, which is derived from `current`.
    fn tighten_defaults(
        &self,
        stricter: &mut Purpose,
        (current, later): (&Purpose, &Purpose),
        event: &Event,
    ) {
        let is_tightened = stricter.allows_more_in(self.atlas(), later);
        if is_tightened {
            stricter.tighten_defaults(self.atlas(), later);
        }
        let is_redefined = later.denies(None)
            && (later.since == event.revision || later.since_at > current.since_at);
        let both_follow = current.only_follows() && later.only_follows();
        if both_follow {
            // The parent has been tightened in the same way.
            stricter.origin.regions = stricter.regions.iter().map(|(region, _)| *region).collect();
        } else if is_tightened
            || is_redefined
            || later.denies(None) && later.origin != current.origin
        {
            let is_lenient = current.is_lenient() && later.is_lenient();
            stricter.origin = DefaultOrigin { is_lenient, ..DefaultOrigin::default() };
        }
        // Update `since` if the purpose is no longer essential, or if it was redefined and is
        // denied by default. Earlier opt-ins for its ancestors then no longer cover the purpose.
        if current.essential || is_redefined || is_tightened && !both_follow {
            stricter.since = self.revision + 1;
            stricter.since_at = event.received_at;
        }
    }
}
