//! Removing a purpose or a namespace that was registered by mistake: only while nothing refers to it.

use super::super::State;
use super::super::apply::Apply;
use super::super::two_principals::about;
use super::namespaces::NamespaceId;
use crate::{
    change::ProposedChange,
    command::{RemoveNamespace, RemovePurpose},
    event::{Detail, Event, EventKind},
    names::{Namespace, PurposeName},
    outcome::Reply,
    purpose::Purpose,
    refusal::Refusal,
    registry::PurposeId,
};

impl Apply<'_> {
    pub fn remove_purpose(&mut self, remove: &RemovePurpose) -> Reply {
        let (id, standing) = self.state.purpose(&remove.purpose)?;
        refuse(remove.purpose.as_str(), &self.state.uses_of_purpose(id))?;
        let event = self.purpose_event(Purpose {
            removed: true,
            ..standing.clone()
        });
        self.record_and_answer(Some(event))
    }

    pub fn remove_namespace(&mut self, remove: &RemoveNamespace) -> Reply {
        let name = &remove.namespace;
        let id = self.state.namespaces.id(name)?;
        refuse(name.as_str(), &self.state.uses_of_namespace(id, name))?;
        self.record_and_answer(Some(Event {
            namespace: Some(name.clone()),
            ..self.event(EventKind::NamespaceRemoved, Detail::None)
        }))
    }
}

fn refuse(what: &str, uses: &[String]) -> Result<(), Refusal> {
    if uses.is_empty() {
        return Ok(());
    }
    Err(Refusal::StillInUse {
        what: what.to_owned(),
        by: uses.join(", "),
    })
}

impl State {
    /// What refers to a purpose, in words: one of each kind.
    fn uses_of_purpose(&self, id: PurposeId) -> Vec<String> {
        let named = |names: &[PurposeName]| {
            let mut ids = names.iter().filter_map(|name| self.registry.id(name));
            ids.any(|it| it == id)
        };
        let at_it = self.records.counts().filter(|(_, at, _)| *at == id);
        let recorded: u64 = at_it.flat_map(|(.., counts)| counts).sum();
        let beneath = |it: &&Purpose| {
            let parent = it.name.parent().and_then(|it| PurposeName::parse(it).ok());
            parent.is_some_and(|parent| named(&[parent]))
        };
        let beneath = self.registry.purposes().find(beneath);
        let mut others = self.registry.purposes();
        let denied = others.find(|it| named(&it.also_denied_by));
        // Whoever refused another purpose refused this part of what lies above it.
        let mut denying = self.registry.also_denied_by(id).iter();
        let refused = denying.find(|other| {
            let path: Vec<PurposeId> = self.registry.path(**other).collect();
            let mut counts = self.records.counts();
            counts.any(|(_, at, counts)| path.contains(&at) && counts.iter().any(|it| *it > 0))
        });
        let refused = refused.and_then(|other| self.names(&[*other]).pop());
        let mut namespaces = self.namespaces();
        let signalled = namespaces.find(|it| {
            let settings = self.namespaces.id(it).map(|it| self.signal_settings(it));
            settings.is_ok_and(|settings| settings.contains(&id))
        });
        let overridden = self.overrides().any(|it| named(&it.terms.purposes));
        let proposed = self.pending_changes(self.log_time).any(|it| {
            let denying = match &it.change {
                ProposedChange::Purpose(put) => &put.also_denied_by[..],
                _ => &[],
            };
            named(&about(&it.change).1) || named(denying)
        });
        let uses = [
            (recorded > 0).then(|| format!("people have set {recorded} preferences for it")),
            beneath.map(|it| format!("`{}` lies below it", it.name)),
            denied.map(|it| format!("its opt-outs deny `{}` too", it.name)),
            refused.map(|it| format!("people who opted out of `{it}` are out of it too")),
            (self.floors.at(id) > 0).then(|| "it has a schema floor".to_owned()),
            signalled.map(|it| format!("Global Privacy Control opts out of it in `{it}`")),
            overridden.then(|| "an override covers it".to_owned()),
            proposed.then(|| "a proposed change names it".to_owned()),
        ];
        uses.into_iter().flatten().collect()
    }

    /// The same of a namespace.
    fn uses_of_namespace(&self, id: NamespaceId, name: &Namespace) -> Vec<String> {
        let counts = self.records.counts();
        let mut counts = counts.filter(|(of, ..)| self.namespaces.owner(*of) == id);
        let recorded = counts.any(|(.., counts)| counts.iter().any(|count| *count > 0));
        let mut proposed = self.pending_changes(self.log_time);
        let mut places = self.namespaces.places(id);
        let linked = !recorded && places.any(|it| self.records.has_links(it));
        let uses = [
            (
                *name == Namespace::default_namespace(),
                "every cluster has it",
            ),
            (recorded, "people have set preferences in it"),
            (linked, "identifiers are linked in it"),
            (
                self.namespaces.is_configured(id),
                "it has settings, or another one has it as its parent",
            ),
            (
                self.overrides().any(|it| it.terms.namespace == *name),
                "an override applies in it",
            ),
            (
                proposed.any(|it| about(&it.change).0.as_ref() == Some(name)),
                "a proposed change names it",
            ),
        ];
        let uses = uses.into_iter().filter(|(holds, _)| *holds);
        uses.map(|(_, what)| what.to_owned()).collect()
    }
}
