//! The dates on which a person made their choices, which can precede the time of recording.

use std::{
    collections::{BTreeSet, HashMap},
    iter::successors,
};

use refrain_api::{convert::responses, status::Failure};
use refrain_base::limits::MAX_DOSSIER_ENTRIES;
use refrain_formats::labels;
use refrain_proto::v1::{Event, Signal};

use super::{PersonQuery, decisions::Choice, timeline::list_events};
use crate::console::visitor::Visitor;

/// The events behind a person's choices, by ID.
pub struct RequestDates(HashMap<String, Event>);

impl RequestDates {
    pub async fn load(
        visitor: &Visitor,
        person: &PersonQuery,
        choices: &[Choice],
    ) -> Result<Self, Failure> {
        let records = choices.iter().filter_map(|choice| choice.record.as_ref());
        let revisions: BTreeSet<_> = records.map(|record| record.revision).collect();
        let feed = &visitor.web.parts().feed;
        let retained = revisions.range(feed.earliest()..).copied().collect();
        let events = feed.events(retained).await?;
        let mut events: Vec<_> = events.into_iter().map(responses::event).collect();
        // A copy of a linked identifier's opt-out lacks the date of the original request. If the
        // history is compacted or not permitted, the copy still gives an upper bound.
        if events.iter().any(|event| !event.follows.is_empty()) {
            let history = list_events(visitor, person, 0, MAX_DOSSIER_ENTRIES).await;
            events.extend(history.unwrap_or_default().events);
        }
        let by_id = events.into_iter().map(|event| (event.id.clone(), event));
        Ok(Self(by_id.collect()))
    }

    /// Returns whether the choice is the opt-out that an erasure left.
    pub fn is_erasure(&self, choice: &Choice) -> bool {
        let event = choice
            .record
            .as_ref()
            .and_then(|record| self.0.get(&record.event_id));
        event.is_some_and(|event| event.erasure.is_some())
    }

    /// Returns the date of the request, or an upper bound if the request itself is not available.
    pub fn describe(&self, choice: &Choice) -> Option<String> {
        let event = self.0.get(&choice.record.as_ref()?.event_id);
        let causes = successors(event, |event| self.0.get(&event.follows));
        let origin = causes.take(self.0.len()).last()?;
        let day = labels::day(&origin.expressed_at.or(origin.received_at)?);
        if origin.follows.is_empty() && origin.signal() != Signal::Import {
            Some(day)
        } else {
            Some(format!("{day} or earlier"))
        }
    }
}
