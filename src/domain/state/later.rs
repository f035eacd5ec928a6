//! What still counts of events that came later than the moment to which a state is restored: all that denies, and nothing that allows.

use super::State;
use super::apply::Apply;
use crate::{
    change::{NamespaceSettings, Parent},
    command::{Body, Proposal, RaiseFeatureLevel},
    event::{Detail, Event, EventKind},
    ids::Revision,
    names::{Namespace, PurposeName, ServiceName},
    purpose::Purpose,
    refusal::Refusal,
    token::SubjectToken,
};

impl State {
    /// Takes in what counts of a later event, and returns that as the next ones. An opt-out counts although the person has opted in since,
    /// for that opt-in is gone. `until` is the last revision that is restored.
    pub fn keep(&mut self, later: Event, until: Revision) -> Result<Vec<Event>, Refusal> {
        self.check_parent(&later)?;
        let Some(kept) = self.counts_still(later, until) else {
            return Ok(Vec::new());
        };
        let mut kept = Event {
            revision: self.revision + 1,
            evidence_sha256: None,
            decisions: Vec::new(),
            ..kept
        };
        let namespace = kept.namespace.clone();
        if let Some(namespace) = namespace.filter(|_| !kept.tokens.is_empty()) {
            let namespace = self.namespaces.id(&namespace)?;
            for token in &mut kept.tokens {
                token.previous = self.last_revision_at(namespace, &token.subject.token);
            }
        }
        self.follow(&kept)?;
        let tokens = kept.tokens.iter().map(|it| it.subject.clone());
        let tokens: Vec<SubjectToken> = tokens.collect();
        let reached = self.reach_whole_persons(&kept)?;
        let kept = if tokens.is_empty() {
            kept
        } else {
            self.with_decisions(kept, &tokens)
        };
        Ok(std::iter::once(kept).chain(reached).collect())
    }

    /// Has what stands against some identifiers of a person hold for all of them: here they may be linked although they were not when that was
    /// said, and an opt-out may stand that had been lifted.
    fn reach_whole_persons(&mut self, kept: &Event) -> Result<Vec<Event>, Refusal> {
        let persons = match (kept.kind, &kept.detail) {
            (EventKind::Linked, Detail::Linked(persons)) => persons.clone(),
            (EventKind::OptOut, _) => vec![kept.subjects().cloned().collect()],
            _ => return Ok(Vec::new()),
        };
        let Some(namespace) = kept.namespace.as_ref().filter(|_| self.covers_the_person()) else {
            return Ok(Vec::new());
        };
        let place = self.namespaces.place_of(kept)?;
        // What comes of it are events like those of a command, with a time and ids.
        let level = self.feature_level();
        let command = Proposal::by_cluster(Body::RaiseFeatureLevel(RaiseFeatureLevel { level }));
        let mut apply = Apply {
            state: self,
            command: &command.into_command(kept.received_at, kept.id.derive(0)),
            events: Vec::new(),
        };
        for tokens in &persons {
            apply.spread(place, namespace, tokens, &ServiceName::none())?;
        }
        Ok(apply.events.into_iter().map(|(event, _)| event).collect())
    }

    /// Refuses to go back to another parent of a namespace: what people refused in the later one would not hold there.
    fn check_parent(&self, later: &Event) -> Result<(), Refusal> {
        let Detail::Configured(settings) = &later.detail else {
            return Ok(());
        };
        let before = later.namespace.as_ref().and_then(|it| self.parent(it));
        match (&settings.parent, before) {
            (Some(Parent(Some(after))), Some((_, before))) if *after != before => {
                Err(Refusal::NamespaceSettingsInvalid {
                    why: "the namespace got another parent by then, and opt-outs there hold in it",
                })
            }
            _ => Ok(()),
        }
    }

    fn counts_still(&self, later: Event, until: Revision) -> Option<Event> {
        let (mut kind, namespace) = (later.kind, later.namespace.as_ref());
        let detail = match (kind, &later.detail) {
            (EventKind::OptOut | EventKind::Linked, detail) => detail.clone(),
            (EventKind::Preferences, _) => {
                kind = EventKind::OptOut;
                Detail::None
            }
            // Whom it names is one person, whose opt-outs hold for all of her identifiers.
            (EventKind::OptIn, _) if later.tokens.len() > 1 && later.list.is_none() => {
                let tokens = later.tokens.iter().map(|it| it.subject.clone());
                return Some(Event {
                    id: later.id.derive(0),
                    kind: EventKind::Linked,
                    detail: Detail::Linked(vec![tokens.collect()]),
                    tokens: Vec::new(),
                    purposes: Vec::new(),
                    valid_until: None,
                    consent_text: String::new(),
                    ..later
                });
            }
            (EventKind::EvidenceErased, Detail::ErasedEvidence(erased)) => {
                let mut erased = erased.clone();
                // That of later events is gone with them.
                erased.revisions.retain(|at| *at <= until);
                (!erased.revisions.is_empty()).then_some(Detail::ErasedEvidence(erased))?
            }
            (EventKind::FeatureLevel, Detail::FeatureLevel(level)) => {
                (*level > self.feature_level()).then_some(Detail::FeatureLevel(*level))?
            }
            (EventKind::Namespace, detail) => {
                let known = self.namespaces.id(namespace?).is_ok();
                (!known).then(|| detail.clone())?
            }
            (EventKind::NamespaceSettings, Detail::Configured(settings)) => {
                Detail::Configured(Box::new(self.below_a_parent(namespace?, settings)?))
            }
            (EventKind::Purpose, Detail::Purpose(purpose)) => {
                Detail::Purpose(Box::new(self.narrowed(purpose, &later)?))
            }
            (EventKind::SchemaFloor, Detail::SchemaFloor(floor)) => {
                let before = self.schema_floor(floor.purpose.as_ref());
                (floor.version > before).then(|| Detail::SchemaFloor(floor.clone()))?
            }
            _ => return None,
        };
        Some(Event {
            kind,
            detail,
            valid_until: None,
            consent_text: String::new(),
            ..later
        })
    }

    /// Has the opt-outs of a parent hold in a namespace that had none.
    fn below_a_parent(
        &self,
        namespace: &Namespace,
        later: &NamespaceSettings,
    ) -> Option<NamespaceSettings> {
        let parent = later.parent.clone().filter(|it| *it != Parent(None));
        (parent.is_some() && self.parent(namespace).is_none()).then(|| NamespaceSettings {
            namespace: namespace.clone(),
            gpc_purposes: Vec::new(),
            linked_types: Vec::new(),
            ask_again_after_days: None,
            parent,
            phone_country: None,
        })
    }

    /// A purpose as it stands, under its later name and with all that denied more later. One that was new denies whoever has not opted in.
    fn narrowed(&self, later: &Purpose, event: &Event) -> Option<Purpose> {
        if later.removed {
            return None;
        }
        let (since, since_at) = (self.revision + 1, event.received_at);
        let former = later.former_names.iter().rev();
        let mut names = std::iter::once(&later.name).chain(former);
        let others = self.known(&later.also_denied_by);
        let Some(standing) = names.find_map(|name| self.registry.get(name)) else {
            return Some(Purpose {
                default_deny: true,
                essential: false,
                also_denied_by: others,
                regions: Vec::new(),
                former_names: Vec::new(),
                since,
                since_at,
                ..later.clone()
            });
        };
        let mut narrowed = standing.clone();
        if self.registry.get(&later.name).is_none() {
            narrowed.name = later.name.clone();
            narrowed.former_names.clone_from(&later.former_names);
        }
        for other in others {
            if !narrowed.also_denied_by.contains(&other) {
                narrowed.also_denied_by.push(other);
            }
        }
        if !later.essential && (standing.essential || standing.allows_more_than(later)) {
            // Where each denies some whom the other allows, it denies all.
            let mixed = !standing.essential && later.allows_more_than(standing);
            narrowed.essential = false;
            narrowed.default_deny = mixed || later.default_deny;
            narrowed.regions.clone_from(&later.regions);
            narrowed.regions.retain(|_| !mixed);
            narrowed.schema_version = later.schema_version.max(standing.schema_version);
            (narrowed.since, narrowed.since_at) = (since, since_at);
        }
        (narrowed != *standing).then_some(narrowed)
    }

    /// Those of some purposes that are registered, under their names of today.
    fn known(&self, names: &[PurposeName]) -> Vec<PurposeName> {
        let known = names.iter().filter_map(|name| self.registry.get(name));
        known.map(|it| it.name.clone()).collect()
    }
}
