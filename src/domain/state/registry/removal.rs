//! Removal of purposes and namespaces that were registered by mistake. Removal is only allowed
//! while nothing refers to them.

use super::namespaces::NamespaceId;
use crate::{
    change::ProposedChange,
    command::{RemoveNamespace, RemovePurpose},
    event::{Detail, Event, EventKind},
    names::{Namespace, PurposeName},
    outcome::Reply,
    purpose::Purpose,
    registry::PurposeId,
    rejection::Rejection,
    state::{State, apply::Apply, approvals::scope_of},
};

impl Apply<'_> {
    pub fn remove_purpose(&mut self, remove: &RemovePurpose) -> Reply {
        let (id, existing) = self.state.purpose(&remove.purpose)?;
        ensure_unused(remove.purpose.as_str(), &self.state.uses_of_purpose(id))?;
        let event = self.purpose_event(Purpose { removed: true, ..existing.clone() });
        self.record_and_reply(Some(event))
    }

    pub fn remove_namespace(&mut self, remove: &RemoveNamespace) -> Reply {
        let name = &remove.namespace;
        let id = self.state.namespaces.id(name)?;
        ensure_unused(name.as_str(), &self.state.uses_of_namespace(id, name))?;
        self.record_and_reply(Some(Event {
            namespace: Some(name.clone()),
            ..self.event(EventKind::NamespaceRemoved, Detail::None)
        }))
    }
}

fn ensure_unused(name: &str, uses: &[String]) -> Result<(), Rejection> {
    if uses.is_empty() {
        return Ok(());
    }
    Err(Rejection::StillInUse { what: name.to_owned(), by: uses.join(", ") })
}

impl State {
    /// Describes the references to a purpose for an error message, with at most one description per
    /// kind of reference.
    fn uses_of_purpose(&self, id: PurposeId) -> Vec<String> {
        let named = |names: &[PurposeName]| {
            names.iter().filter_map(|name| self.registry.id(name)).any(|other| other == id)
        };
        let purpose_counts = self.records.counts().filter(|(_, at, _)| *at == id);
        let recorded: u64 = purpose_counts.flat_map(|(.., counts)| counts).sum();
        let child = |purpose: &&Purpose| {
            let parent = purpose.name.parent().and_then(|name| PurposeName::parse(name).ok());
            parent.is_some_and(|parent| named(&[parent]))
        };
        let child = self.registry.purposes().find(child);
        let mut others = self.registry.purposes();
        let denied = others.find(|purpose| named(&purpose.also_denied_by));
        // An opt-out from any purpose in `also_denied_by` denies this purpose, and therefore also
        // denies this purpose's ancestors. While such an opt-out exists, this purpose cannot be
        // removed, because its ancestors would become allowed again.
        let opted_out_of = self
            .registry
            .also_denied_by(id)
            .iter()
            .find(|other| {
                let path: Vec<PurposeId> = self.registry.path(**other).collect();
                self.records.counts().any(|(_, at, counts)| {
                    path.contains(&at) && counts[..4].iter().any(|count| *count > 0)
                })
            })
            .and_then(|other| self.names(&[*other]).pop());
        let mut namespaces = self.namespaces();
        let gpc_namespace = namespaces.find(|name| {
            self.namespaces
                .id(name)
                .map(|namespace| self.signal_settings(namespace))
                .is_ok_and(|settings| settings.contains(&id))
        });
        let family = self.namespaces().find(|name| {
            let listed = |parent| self.namespaces.listed_for_family(parent).unwrap_or_default();
            self.namespaces.id(name).is_ok_and(|parent| listed(parent).contains(&id))
        });
        let overridden = self.overrides().any(|existing| named(&existing.terms.purposes));
        let proposed = self.pending_changes(self.log_time).any(|pending| {
            let denying = match &pending.change {
                ProposedChange::Purpose(put) => &put.also_denied_by[..],
                ProposedChange::Override(_)
                | ProposedChange::SchemaFloor(_)
                | ProposedChange::Settings(_)
                | ProposedChange::Unlink(_)
                | ProposedChange::UndoImport(_) => &[],
            };
            named(&scope_of(&pending.change).1) || named(denying)
        });
        let uses = [
            (recorded > 0).then(|| {
                format!("preferences have been recorded for the purpose ({recorded} in total)")
            }),
            child.map(|purpose| format!("the purpose has a child purpose (`{}`)", purpose.name)),
            denied
                .map(|purpose| format!("`{}` lists the purpose in `also_denied_by`", purpose.name)),
            opted_out_of.map(|name| {
                format!(
                    "preferences have been recorded for `{name}` or one of its ancestors, and the \
                     purpose being removed inherits opt-outs from those purposes through \
                     `also_denied_by`"
                )
            }),
            (self.floors.at(id) > 0).then(|| "the purpose has a schema floor".to_owned()),
            gpc_namespace.map(|name| {
                format!(
                    "Global Privacy Control applies to the purpose in the \
                    namespace `{name}`"
                )
            }),
            family.map(|name| format!("the namespace `{name}` lists it in `family_purposes`")),
            overridden.then(|| "an override applies to the purpose".to_owned()),
            proposed.then(|| "a proposed change refers to the purpose".to_owned()),
        ];
        uses.into_iter().flatten().collect()
    }

    /// Describes the references to a namespace for an error message.
    fn uses_of_namespace(&self, id: NamespaceId, name: &Namespace) -> Vec<String> {
        let mut counts =
            self.records.counts().filter(|(partition, ..)| self.namespaces.owner(*partition) == id);
        let recorded = counts.any(|(.., counts)| counts.iter().any(|count| *count > 0));
        let mut proposed = self.pending_changes(self.log_time);
        let mut partitions = self.namespaces.partitions(id);
        let linked = !recorded && partitions.any(|partition| self.records.is_occupied(partition));
        let uses = [
            (*name == Namespace::default_namespace(), "it is the default namespace"),
            (recorded, "the namespace contains recorded preferences"),
            (linked, "the namespace contains linked identifiers"),
            (
                self.namespaces.is_configured(id),
                "the namespace has custom settings or child namespaces",
            ),
            (
                self.overrides().any(|existing| existing.terms.namespace == *name),
                "an override applies to the namespace",
            ),
            (
                proposed.any(|pending| scope_of(&pending.change).0.as_ref() == Some(name)),
                "a proposed change refers to the namespace",
            ),
        ];
        uses.into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, description)| description.to_owned())
            .collect()
    }
}
