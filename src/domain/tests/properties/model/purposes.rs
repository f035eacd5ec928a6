//! Changes to the purpose registry in the reference model.

use super::{Model, covered};
use crate::*;

impl Model {
    /// Validates a purpose, using only the checks that do not depend on the registry.
    pub(super) fn check_put(put: &Purpose) -> Result<(), &'static str> {
        let others = &put.also_denied_by;
        let has_duplicate = (0..others.len()).any(|a| (0..a).any(|b| others[a] == others[b]));
        if has_duplicate || others.contains(&put.name) || (put.essential && !others.is_empty()) {
            Err("PURPOSE_INVALID")
        } else {
            Ok(())
        }
    }

    /// Returns the purpose to store. If `put.also_denied_by` is empty, the existing purpose's list
    /// is kept, unless `put` marks the purpose as essential.
    pub(super) fn completed(&self, put: &Purpose) -> Purpose {
        let mut put = put.clone();
        if put.also_denied_by.is_empty()
            && !put.essential
            && let Some(old) = self.purpose(put.name.as_str())
        {
            put.also_denied_by.clone_from(&old.also_denied_by);
        }
        put
    }

    /// Returns the purpose as it would be stored, or `None` if nothing would change. The returned
    /// flag is true if the change turns a DENY into an ALLOW or removes the ability to opt out.
    pub(super) fn plan(&self, put: &Purpose) -> Result<Option<(Purpose, bool)>, &'static str> {
        let name = put.name.as_str();
        let parent = name.rsplit_once('.').map(|(parent, _)| parent);
        let parent_essential = match parent {
            None => true,
            Some(parent) => self.purpose(parent).ok_or("PARENT_UNKNOWN")?.essential,
        };
        let existing = self.purpose(name).map_or(&[][..], |old| &old.also_denied_by);
        for other in put.also_denied_by.iter().filter(|other| !existing.contains(other)) {
            self.check_purposes(std::slice::from_ref(other))?;
        }
        let named = self.purposes.iter().map(|p| &p.name);
        let named = named.filter(|other| put.also_denied_by.contains(other));
        let put = &Purpose { also_denied_by: named.cloned().collect(), ..put.clone() };
        if put.essential && !parent_essential {
            return Err("ESSENTIAL_MISPLACED");
        }
        let next = Purpose {
            schema_version: self.schema_version + 1,
            since: if self.level > 2 { self.revision + 1 } else { 0 },
            ..put.clone()
        };
        let Some(old) = self.purpose(name) else {
            let denies =
                |p: &Purpose| p.default_deny && !p.essential && covered(name, p.name.as_str());
            let beneath = !put.default_deny && self.purposes.iter().any(denies);
            // Re-registering a removed purpose with weaker restrictions permits more processing.
            let removed = self.removed.iter().rfind(|p| p.name == put.name);
            let opened = removed.is_some_and(|old| {
                let is_registered = |other: &&PurposeName| self.purpose(other.as_str()).is_some();
                let mut others = old.also_denied_by.iter().filter(is_registered);
                !old.essential
                    && (put.essential
                        || (old.default_deny && !put.default_deny)
                        || others.any(|other| !put.also_denied_by.contains(other)))
            });
            return Ok(Some((next, put.essential || beneath || opened)));
        };
        let is_dropped = |other: &PurposeName| !put.also_denied_by.contains(other);
        let widens = !old.essential
            && (put.essential
                || (old.default_deny && !put.default_deny)
                || old.also_denied_by.iter().any(is_dropped));
        let child = |p: &Purpose| p.name.parent() == Some(name) && p.essential;
        if old.essential && !put.essential && self.purposes.iter().any(child) {
            return Err("ESSENTIAL_MISPLACED");
        }
        let meaning = old.essential != put.essential || old.default_deny != put.default_deny;
        if meaning {
            return Ok(Some((next, widens)));
        }
        let reworded =
            Purpose { schema_version: old.schema_version, since: old.since, ..put.clone() };
        Ok((reworded != *old).then_some((reworded, widens)))
    }

    pub(super) fn remove_purpose(&mut self, name: &PurposeName) -> Result<(), &'static str> {
        let purpose = self.purpose(name.as_str()).ok_or("PURPOSE_UNKNOWN")?.clone();
        let text = name.as_str();
        let others = self
            .purposes
            .iter()
            .any(|p| p.name.parent() == Some(text) || p.also_denied_by.contains(name));
        let defaults = ["sale", "sharing", "advertising.targeted"];
        let signalled = match &self.gpc {
            Some(gpc) => {
                gpc.contains(name) || (self.namespaces.len() > 1 && defaults.contains(&text))
            }
            None => defaults.contains(&text),
        };
        let proposed = self.pending.iter().any(|pending| {
            pending.since + fixtures::DAY > self.log_time
                && match &pending.propose.change {
                    ProposedChange::Override(terms) => terms.purposes.contains(name),
                    ProposedChange::Purpose(put) => {
                        put.name == *name || put.also_denied_by.contains(name)
                    }
                    ProposedChange::SchemaFloor(floor) => floor.purpose.as_ref() == Some(name),
                    ProposedChange::Settings(settings) => settings.gpc_purposes.contains(name),
                    ProposedChange::Unlink(_) | ProposedChange::UndoImport(_) => false,
                }
        });
        if self.changes.iter().any(|c| c.purpose == text)
            || others
            || self.floor(text) > 0
            || signalled
            || self.overrides.iter().any(|approved| approved.terms.purposes.contains(name))
            || proposed
        {
            return Err("STILL_IN_USE");
        }
        self.purposes.retain(|p| p.name != *name);
        self.removed.push(purpose);
        self.revision += 1;
        Ok(())
    }

    /// Removes an unused namespace. There is no need to check whether the namespace has settings or
    /// overrides, because the generated test scripts create those only in the `default` namespace.
    pub(super) fn remove_namespace(&mut self, name: &Namespace) -> Result<(), &'static str> {
        if !self.namespaces.contains(name) {
            return Err("NAMESPACE_UNKNOWN");
        }
        if *name == Namespace::default_namespace()
            || self.changes.iter().any(|c| c.namespace == *name)
        {
            return Err("STILL_IN_USE");
        }
        self.namespaces.retain(|namespace| namespace != name);
        self.revision += 1;
        Ok(())
    }

    pub(super) fn put_planned(&mut self, planned: Purpose) {
        self.schema_version = self.schema_version.max(planned.schema_version);
        match self.purposes.iter_mut().find(|p| p.name == planned.name) {
            Some(existing) => *existing = planned,
            None => self.purposes.push(planned),
        }
        self.revision += 1;
    }
}
