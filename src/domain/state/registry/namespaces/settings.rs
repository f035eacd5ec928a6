//! Changing the settings of a namespace: what a change would do, and taking it in.

use std::sync::Arc;

use refrain_proto::{persisted::RuleSection, v1::leaf};

use super::{NamespaceId, Namespaces, Registered};
use crate::{
    change::{NamespaceSettings, Parent},
    command::ConfigureNamespace,
    encoding::{DecodeError, Stored},
    event::{Detail, Event, EventKind},
    limits,
    names::{Namespace, PurposeName},
    outcome::Reply,
    refusal::Refusal,
    registry::PurposeId,
    state::{State, apply::Apply, fold::inconsistent, snapshot::rule_sections},
};

/// The purposes that Global Privacy Control opts out of where a namespace does not say: what the laws that know it name
/// (California's and Colorado's among them), as far as it is registered.
const GPC_PURPOSES: [&str; 3] = ["sale", "sharing", "advertising.targeted"];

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
}

impl State {
    /// What Global Privacy Control opts out of in a namespace.
    pub fn signal_purposes(&self, namespace: NamespaceId) -> Vec<PurposeName> {
        let mut ids = self.signal_settings(namespace);
        // One that has become essential since cannot be opted out of any more; the others still can.
        ids.retain(|id| self.registry.purpose(*id).is_none_or(|it| !it.essential));
        self.names(&ids)
    }

    /// What was configured, or what is usual, as far as it is registered; those that are essential too.
    pub(crate) fn signal_settings(&self, namespace: NamespaceId) -> Vec<PurposeId> {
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
