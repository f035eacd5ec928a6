//! Validation and application of changes to namespace settings.

use std::sync::Arc;

use refrain_proto::{persisted::RuleSection, v1::leaf};

use super::{NamespaceId, NamespaceRow, Namespaces};
use crate::{
    change::{FamilyPurposes, NamespaceSettings, Parent},
    command::ConfigureNamespace,
    encoding::{DecodeError, Stored},
    event::{Detail, Event, EventKind},
    feature::Feature,
    identifier_types::{BUILT_IN, TypeSettings},
    limits,
    names::{Namespace, PurposeName},
    outcome::Reply,
    registry::PurposeId,
    rejection::Rejection,
    state::{State, apply::Apply, fold::inconsistent, snapshot::rule_sections},
};

/// The purposes covered by Global Privacy Control by default, based on the laws that recognize the
/// signal (including California's and Colorado's). Unregistered purposes are ignored.
const GPC_PURPOSES: [&str; 3] = ["sale", "sharing", "advertising.targeted"];

/// The effect of a change to namespace settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingsEffect {
    /// The settings already have the requested values.
    Unchanged,
    /// The new settings are at least as restrictive as the current ones.
    Narrowing,
    /// The new settings are less restrictive, which requires two-person approval.
    Widening,
}

impl Namespaces {
    /// Checks that `parent` can become the parent of `id`, and returns the parent's ID. The
    /// hierarchy is limited to two levels.
    fn check_parent(&self, id: NamespaceId, parent: &Namespace) -> Result<NamespaceId, Rejection> {
        let parent_id = self.id(parent)?;
        let reason = if self.parent(parent_id).is_some() {
            "the requested parent is itself a child namespace, and namespaces can be nested only \
             one level deep; choose a top-level namespace as the parent"
        } else if self.children(id).next().is_some() {
            "a namespace with child namespaces cannot have a parent"
        } else {
            let others = self.children(parent_id).filter(|(child, _)| *child != id);
            if others.count() >= limits::MAX_CHILD_NAMESPACES {
                return Err(Rejection::RegistryFull {
                    what: "child namespaces per parent",
                    limit: limits::MAX_CHILD_NAMESPACES,
                });
            }
            return Ok(parent_id);
        };
        Err(Rejection::NamespaceSettingsInvalid { why: reason })
    }
}

impl State {
    /// Returns the purposes covered by Global Privacy Control in a namespace.
    pub fn signal_purposes(&self, namespace: NamespaceId) -> Vec<PurposeName> {
        self.names(&self.nonessential(&self.signal_settings(namespace)))
    }

    /// Omits essential purposes, which nobody can opt out of.
    pub(crate) fn nonessential(&self, ids: &[PurposeId]) -> Vec<PurposeId> {
        let is_optional =
            |id: &PurposeId| self.registry.purpose(*id).is_none_or(|purpose| !purpose.essential);
        ids.iter().copied().filter(is_optional).collect()
    }

    /// Like [`Self::signal_purposes`], but takes the namespace's name.
    pub fn namespace_signal_purposes(
        &self,
        namespace: &Namespace,
    ) -> Result<Vec<PurposeName>, Rejection> {
        Ok(self.signal_purposes(self.namespaces.id(namespace)?))
    }

    /// Returns the namespace's configured GPC purposes. If none are configured, returns the default
    /// GPC purposes that exist in the registry. The result may include purposes that were later
    /// marked essential.
    pub(crate) fn signal_settings(&self, namespace: NamespaceId) -> Vec<PurposeId> {
        if let Some(gpc) = self.namespaces.gpc(namespace) {
            return gpc.to_vec();
        }
        GPC_PURPOSES
            .iter()
            .filter_map(|text| PurposeName::parse(text).ok())
            .filter_map(|name| self.registry.id(&name))
            .collect()
    }

    /// Validates new settings, and determines whether they are more or less restrictive than the
    /// current ones.
    pub fn plan_settings(&self, settings: &NamespaceSettings) -> Result<SettingsEffect, Rejection> {
        let NamespaceSettings {
            namespace,
            gpc_purposes,
            linked_types,
            ask_again_after_days,
            parent,
            phone_country,
            types: TypeSettings { declared, aliases, groups: _ },
            family_purposes,
            devices_inherit,
        } = settings;
        let namespaces = &self.namespaces;
        let id = namespaces.id(namespace)?;
        let gpc = self.preferable(gpc_purposes)?;
        let still_covered =
            |id: &PurposeId| self.registry.path(*id).any(|step| gpc.contains(&step));
        let fewer_signals = !gpc.is_empty() && !self.signal_settings(id).iter().all(still_covered);
        let linked = namespaces.linked_types(id);
        let fewer_links =
            !linked_types.is_empty() && !linked.iter().all(|name| linked_types.contains(name));
        let current_parent = namespaces.parent(id);
        let parent = match parent {
            None => current_parent,
            Some(Parent(None)) => None,
            Some(Parent(Some(parent))) => Some(namespaces.check_parent(id, parent)?),
        };
        let family = self.plan_family(id, family_purposes, parent)?;
        let inherited = namespaces.rows[usize::from(id.0)].devices_inherit;
        let inherits = devices_inherit.unwrap_or(inherited);
        // After a change of the default country, existing opt-outs may no longer match, because a
        // phone number without a country code would then identify a different person.
        let current_country = namespaces.phone_country(id);
        let other_country = phone_country.zip(current_country).is_some_and(|(new, old)| new != old);
        let current = namespaces.types(id).cloned().unwrap_or_default();
        let declared = declared.as_ref().unwrap_or(&current.declared);
        let aliases = aliases.as_ref().unwrap_or(&current.aliases);
        let fewer_aliases = !current.aliases.iter().all(|alias| aliases.contains(alias));
        let same_types = aliases.len() == current.aliases.len()
            && declared.len() == current.declared.len()
            && declared.iter().all(|name| current.declared.contains(name));
        let other_groups = self.changes_groups(id, &settings.types, parent)?;
        Ok(
            if fewer_signals
                || family == SettingsEffect::Widening
                || inherited && !inherits
                || fewer_aliases
                || other_groups
                || fewer_links
                || other_country
                || current_parent.is_some_and(|current| parent != Some(current))
            {
                SettingsEffect::Widening
            } else if phone_country.is_none_or(|country| current_country == Some(country))
                && (gpc.is_empty() || namespaces.gpc(id) == Some(&gpc))
                && linked_types.iter().all(|name| linked.contains(name))
                && parent == current_parent
                && same_types
                && family == SettingsEffect::Unchanged
                && inherits == inherited
                && ask_again_after_days.is_none_or(|days| days == namespaces.ask_again_after(id))
            {
                SettingsEffect::Unchanged
            } else {
                SettingsEffect::Narrowing
            },
        )
    }

    /// Returns a namespace's effective settings, including defaults for those that are not
    /// configured.
    pub fn namespace_settings(
        &self,
        namespace: &Namespace,
    ) -> Result<NamespaceSettings, Rejection> {
        let id = self.namespaces.id(namespace)?;
        let parent =
            self.namespaces.parent(id).and_then(|parent| self.namespaces.name(parent).cloned());
        let row = &self.namespaces.rows[usize::from(id.0)];
        Ok(NamespaceSettings {
            namespace: namespace.clone(),
            gpc_purposes: self.signal_purposes(id),
            linked_types: self.namespaces.linked_types(id),
            ask_again_after_days: Some(self.namespaces.ask_again_after(id)),
            parent: parent.map(|name| Parent(Some(name))),
            phone_country: self.namespaces.phone_country(id),
            types: row.type_settings(),
            family_purposes: FamilyPurposes(
                row.family.as_ref().map(|ids| self.names(&self.nonessential(ids))),
            ),
            devices_inherit: self.supports(Feature::Devices).then_some(row.devices_inherit),
        })
    }

    pub fn fold_settings(
        &mut self,
        namespace: Option<&Namespace>,
        gpc: &[PurposeName],
    ) -> Result<(), Rejection> {
        let Some(name) = namespace else {
            return inconsistent("settings event has no namespace");
        };
        let id = self.namespaces.id(name)?;
        let purposes = self.preferable(gpc)?;
        self.change_settings(name, |state| {
            Arc::make_mut(&mut state.namespaces).rows[usize::from(id.0)].gpc = Some(purposes);
            Ok(())
        })
    }

    /// Applies an event that changes a namespace's settings. Settings that the event omits keep
    /// their values. Changes that affect only the GPC purposes use a separate event kind and are
    /// not handled here.
    pub fn fold_configured(&mut self, settings: &NamespaceSettings) -> Result<(), Rejection> {
        let gpc = self.preferable(&settings.gpc_purposes)?;
        let family = self.preferable(settings.family_purposes.names())?;
        self.change_settings(&settings.namespace, |state| {
            state.prepare_family(settings, &family)?;
            state.configure(settings, gpc, family)
        })
    }

    fn configure(
        &mut self,
        settings: &NamespaceSettings,
        gpc: Vec<PurposeId>,
        family: Vec<PurposeId>,
    ) -> Result<(), Rejection> {
        // The caller resolves the names of purposes to `gpc` and `family`.
        let NamespaceSettings {
            namespace,
            linked_types,
            ask_again_after_days,
            parent,
            phone_country,
            types: TypeSettings { declared, aliases, groups },
            family_purposes,
            devices_inherit,
            gpc_purposes: _,
        } = settings;
        let id = self.namespaces.id(namespace)?;
        let parent_id = match parent {
            Some(Parent(Some(parent))) => Some(self.namespaces.check_parent(id, parent)?),
            Some(Parent(None)) | None => None,
        };
        let namespaces = Arc::make_mut(&mut self.namespaces);
        let linked = namespaces.intern_types(linked_types)?;
        let types = namespaces.types_mut(id);
        if let Some(declared) = declared {
            types.declared.clone_from(declared);
        }
        if let Some(aliases) = aliases {
            types.aliases.clone_from(aliases);
        }
        if let Some(groups) = groups {
            types.groups.clone_from(groups);
        }
        if !linked.is_empty() {
            types.linked.clone_from(linked_types);
            types
                .linked
                .retain(|name| name.as_str() != "none" && !BUILT_IN.contains(&name.as_str()));
        }
        let row = &mut namespaces.rows[usize::from(id.0)];
        if !gpc.is_empty() {
            row.gpc = Some(gpc);
        }
        if !linked.is_empty() {
            row.linked = Some(linked);
        }
        if family_purposes.0.is_some() {
            row.family = Some(family);
        }
        row.devices_inherit = devices_inherit.unwrap_or(row.devices_inherit);
        row.ask_again_after = ask_again_after_days.or(row.ask_again_after);
        row.phone_country = phone_country.or(row.phone_country);
        if parent.is_some() {
            let old_parent = std::mem::replace(&mut row.parent, parent_id);
            if let Some(children) = old_parent.and_then(|old| namespaces.children.get_mut(&old)) {
                children.retain(|child| *child != id);
            }
            if let Some(parent_id) = parent_id {
                namespaces.children.entry(parent_id).or_default().push(id);
            }
        }
        Ok(())
    }

    pub fn settings_sections(&self) -> impl Iterator<Item = RuleSection> + '_ {
        let rows = (0..=u16::MAX).map(NamespaceId).zip(&self.namespaces.rows);
        let configured = rows.filter(|(_, row)| row.needs_settings_row());
        let rows = configured.filter_map(|(id, row)| {
            let gpc = self.names(row.gpc.as_deref().unwrap_or_default());
            let family = FamilyPurposes(row.family.as_ref().map(|ids| self.names(ids)));
            Some(self.namespaces.settings(id, gpc, family)?.store())
        });
        rule_sections(rows, |section| &mut section.settings)
    }

    pub fn restore_settings(
        &mut self,
        rows: &[leaf::NamespaceSettings],
    ) -> Result<(), DecodeError> {
        for row in rows {
            let settings = NamespaceSettings::load(row)?;
            let invalid = |_| DecodeError::Damaged("invalid namespace settings");
            let id = self.namespaces.id(&settings.namespace).map_err(invalid)?;
            if self.namespaces.row(id).is_some_and(NamespaceRow::needs_settings_row) {
                return Err(DecodeError::Damaged("duplicate namespace settings"));
            }
            // Do not reject essential purposes. One may have become essential after it was listed.
            let ids = |names: &[PurposeName]| -> Result<Vec<_>, _> {
                names.iter().map(|name| self.purpose_id(name).map_err(invalid)).collect()
            };
            let gpc = ids(&settings.gpc_purposes)?;
            let family = ids(settings.family_purposes.names())?;
            self.configure(&settings, gpc, family).map_err(invalid)?;
        }
        Ok(())
    }

    /// Clears a namespace's GPC purposes, so that a test can configure any set of purposes without
    /// two-person approval.
    #[cfg(test)]
    pub(crate) fn clear_gpc_purposes(&mut self, namespace: &Namespace) {
        self.fold_settings(Some(namespace), &[]).unwrap();
    }
}

impl Apply<'_> {
    pub fn configure_namespace(&mut self, configure: &ConfigureNamespace) -> Reply {
        let settings = &configure.settings;
        let event = match self.state.plan_settings(settings)? {
            SettingsEffect::Unchanged => None,
            SettingsEffect::Narrowing => Some(self.settings_event(settings.clone())),
            SettingsEffect::Widening => {
                let namespace = &settings.namespace;
                let change = format!(
                    "updating the settings of `{namespace}` so that some denials no longer apply"
                );
                return Err(Rejection::WidensAllow { what: change });
            }
        };
        self.record_and_reply(event)
    }

    /// Applies settings that can allow more. Nobody loses an opt-out because a child leaves.
    pub fn apply_approved_settings(&mut self, settings: &NamespaceSettings, event: Event) -> Reply {
        let before = self.state.clone_for_reads();
        let reply = self.record_and_reply(Some(event))?;
        let id = before.namespaces.id(&settings.namespace)?;
        let parent = before.namespaces.parent(id);
        if before.supports(Feature::LatestWish)
            && parent.is_some()
            && parent != self.state.namespaces.parent(id)
        {
            self.keep_after_departure(&before, id)?;
        }
        Ok(reply)
    }

    pub fn settings_event(&self, settings: NamespaceSettings) -> Event {
        let namespace = settings.namespace.clone();
        let detail = if settings.has_non_gpc_settings() {
            Detail::Configured(Box::new(settings))
        } else {
            Detail::Settings(settings.gpc_purposes)
        };
        Event { namespace: Some(namespace), ..self.event(EventKind::NamespaceSettings, detail) }
    }
}

#[cfg(test)]
mod tests {
    use super::GPC_PURPOSES;

    #[test]
    fn shipped_do_not_sell_form_covers_default_gpc_purposes() {
        for text in [
            include_str!("../../../../../deploy/pages.toml"),
            include_str!("../../../../../docs/guides/website.md"),
        ] {
            let (_, form) = text.split_once("[forms.do-not-sell]").unwrap();
            let purposes = form.lines().find_map(|line| line.strip_prefix("purposes = "));
            assert_eq!(purposes.unwrap(), format!("{GPC_PURPOSES:?}"));
        }
    }
}
