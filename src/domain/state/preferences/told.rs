//! What an event says of the decisions that follow from it, so that nobody who reads events has to know the rules.

use super::super::State;
use super::decide::Question;
use crate::{
    command::{Change, Decision},
    event::{Event, EventKind},
    limits,
    names::{PurposeName, ServiceName},
    registry::PurposeId,
    token::SubjectToken,
};

impl State {
    /// Adds to the event that came last how it leaves the purposes that it is about. `tokens` are its own, as the request has them: where the
    /// namespace has a parent and they don't say who the person is there, only denials are certain.
    pub fn with_decisions(&self, mut event: Event, tokens: &[SubjectToken]) -> Event {
        let Some(namespace) = event
            .namespace
            .as_ref()
            .filter(|_| self.covers_the_person())
        else {
            return event;
        };
        let Ok(id) = self.namespaces.id(namespace) else {
            return event;
        };
        let question = Question {
            namespace,
            tokens,
            purpose: &PurposeName::root(),
            service: &ServiceName::none(),
            schema_version: 0,
            min_revision: 0,
            at: self.log_time,
            region: None,
        };
        // Lists may have the end of a telephone number, which the event doesn't know.
        let phone = tokens
            .iter()
            .any(|it| it.identifier_type.as_str() == "phone");
        let whole = self.check_tokens_above(id, tokens).is_ok() && !(phone && self.has_lists(id));
        let decided = self.touched(&event).into_iter().filter_map(|at| {
            let purpose = self.registry.purpose(at).filter(|it| !it.essential)?;
            let verdict = self.verdict(&question, id, at, purpose, false);
            let certain = whole || verdict.decision == Decision::Deny;
            certain.then(|| (purpose.name.clone(), verdict.decision))
        });
        event.decisions = decided.collect();
        event
    }

    /// The purposes that an event is about, those above them, those that their opt-outs deny too and, where it opts in or ends an opt-out, those
    /// below: as many as an event has room for.
    fn touched(&self, event: &Event) -> Vec<PurposeId> {
        let registry = &*self.registry;
        let ids = |names: &mut dyn Iterator<Item = &PurposeName>| -> Vec<PurposeId> {
            names.filter_map(|name| registry.id(name)).collect()
        };
        let changes = event.changes();
        let opened = changes
            .iter()
            .filter(|(_, change)| *change == Change::OptIn);
        let mut opened = ids(&mut opened.map(|(name, _)| *name));
        let mut named = ids(&mut changes.iter().map(|(name, _)| *name));
        if event.kind == EventKind::Released {
            opened = ids(&mut event.purposes.iter());
            named.clone_from(&opened);
        }
        let related = registry
            .relations()
            .filter(|(_, others)| others.iter().any(|it| named.contains(it)));
        let below = registry
            .ids()
            .filter(|it| opened.iter().any(|above| registry.is_below(*it, *above)));
        let all = named.iter().copied().chain(related.map(|(id, _)| id));
        let all = all.flat_map(|id| registry.path(id)).chain(below);
        let mut touched = Vec::new();
        for id in all {
            if touched.len() == limits::DECISIONS_OF_AN_EVENT {
                break;
            }
            if !touched.contains(&id) {
                touched.push(id);
            }
        }
        touched
    }
}
