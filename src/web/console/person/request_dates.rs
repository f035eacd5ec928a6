//! The dates on which a person made their choices, which can precede the time of recording.

use std::{
    collections::{BTreeSet, HashMap},
    iter::successors,
};

use prost_types::Timestamp;
use refrain_api::{convert, status::Failure};
use refrain_auth::Permission;
use refrain_domain::{
    Change, Derivation, Event, EventId, Namespace, PurposeName, Registry, Signal,
};
use refrain_formats::labels;
use refrain_proto::v1::GetPreferencesResponse;

use super::{
    LOOK_UP, PersonQuery,
    decisions::{Choice, ChoiceKind},
};
use crate::console::visitor::Visitor;

/// The events behind a person's choices.
pub struct RequestDates {
    namespace: Option<Namespace>,
    events: HashMap<EventId, Event>,
    /// The entered identifier's history, without opt-outs that may have been undone or unlinked.
    own: Vec<Event>,
    is_complete: bool,
    may_see_links: bool,
}

impl RequestDates {
    pub async fn load(
        visitor: &Visitor,
        person: &PersonQuery,
        preferences: &GetPreferencesResponse,
    ) -> Result<Self, Failure> {
        let records = preferences.preferences.iter();
        let revisions: BTreeSet<_> = records.map(|record| record.revision).collect();
        let feed = &visitor.web.parts().feed;
        let retained = revisions.range(feed.earliest()..).copied().collect();
        let mut events = feed.events(retained).await?;
        let (call, subject) = (visitor.call(LOOK_UP)?, person.identifiers());
        let namespace = convert::namespace(&person.namespace)?;
        // If the history is compacted, the records still give an upper bound.
        let history = visitor.web.request_history(&call, &namespace, &subject);
        let (tokens, mut own, is_complete) = history.await.unwrap_or_default();
        events.extend(own.iter().cloned());
        let dates = Self {
            namespace: Some(namespace),
            events: events.into_iter().map(|event| (event.id, event)).collect(),
            own: Vec::new(),
            is_complete,
            may_see_links: visitor.has_all_purposes(Permission::Audit, &person.namespace),
        };
        own.retain(|event| {
            let origin = dates.origin(event);
            let is_kept = origin.derivation.map_or(origin.from_parent, |how| {
                matches!(how, Derivation::Kept | Derivation::KeptPart)
            });
            let is_stated = event.list.is_none() && (origin.follows.is_none() || is_kept);
            (is_stated || revisions.contains(&event.revision))
                && event.signal != Signal::Unconfirmed
                && event.subjects().any(|one| tokens.contains(&one.token))
        });
        Ok(Self { own, ..dates })
    }

    /// Returns whether the choice is the opt-out that an erasure left.
    pub fn is_erasure(&self, choice: &Choice) -> bool {
        self.deciding(choice).is_some_and(Event::is_erasure)
    }

    fn deciding(&self, choice: &Choice) -> Option<&Event> {
        let revision = choice.record.as_ref()?.revision;
        self.events.values().find(|one| one.revision == revision)
    }

    /// Follows a copied opt-out back to its earliest available source in the same namespace.
    fn origin<'a>(&'a self, event: &'a Event) -> &'a Event {
        let cause = |copy: &&Event| self.events.get(&copy.follows?).filter(|_| !copy.from_parent);
        let causes = successors(Some(event), cause);
        causes.take(self.events.len()).last().unwrap_or(event)
    }

    /// Returns the opt-outs that cover `purpose` and that no opt-in has revoked for it.
    fn in_force(&self, registry: &Registry, purpose: &PurposeName) -> Vec<&Event> {
        let mut changes = Vec::new();
        for event in &self.own {
            let all = event.iter_changes();
            let relevant = all.filter(|(name, _)| registry.decides(name, purpose));
            changes.extend(relevant.map(|(name, change)| (event, name, change)));
        }
        changes.sort_by_key(|(event, _, change)| (event.stated_at(*change), event.revision));
        let (mut opt_ins, mut opt_outs) = (BTreeSet::new(), Vec::new());
        for (event, name, change) in changes.into_iter().rev() {
            let revokes = |opt_in: &&PurposeName| {
                registry.is_within(opt_in, name) || !registry.is_within(purpose, name)
            };
            if change == Change::OptIn {
                // An opt-in in the parent revokes nothing here.
                if event.namespace == self.namespace {
                    opt_ins.insert(name);
                }
            } else if !opt_ins.iter().any(revokes) {
                opt_outs.push(event);
            }
        }
        opt_outs
    }

    /// Returns the date of the first request that is still in force, or an upper bound if the
    /// request itself is not available, and the time of its recording.
    pub fn describe(
        &self,
        registry: &Registry,
        choice: &Choice,
        or_earlier: &str,
    ) -> Option<(String, Timestamp)> {
        let mut requests = Vec::from_iter(self.deciding(choice));
        let is_opt_out = choice.kind == ChoiceKind::OptOut;
        if is_opt_out {
            requests.extend(self.in_force(registry, &PurposeName::parse(&choice.purpose).ok()?));
        }
        let dates = requests.into_iter().map(|event| {
            let origin = if self.may_see_links { self.origin(event) } else { event };
            let is_local = origin.namespace == self.namespace;
            let is_bound = !is_local || origin.follows.is_some() || origin.signal == Signal::Import;
            let at = origin.expressed_at.filter(|_| is_local);
            (at.unwrap_or(origin.received_at), is_bound, event.received_at)
        });
        let (at, is_bound, recorded) = dates.min()?;
        let mut day = labels::day(&convert::responses::timestamp(at));
        if is_bound || is_opt_out && !self.is_complete {
            day = format!("{day} {or_earlier}");
        }
        Some((day, convert::responses::timestamp(recorded)))
    }
}
