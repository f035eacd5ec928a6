//! The rows of the audit log. The events of an import or of an undo share one expandable row, as do
//! consecutive probes and registrations of identifiers.

use maud::{Markup, html};
use refrain_auth::Permission::Audit;
use refrain_formats::labels;
use refrain_proto::v1::{Derivation, Event, EventKind, Signal};

use super::NAV_ITEM;
use crate::console::{
    components::{names, time, with_query},
    events::{describe_event, event_actor, receipt},
    titles::Titles,
    visitor::Visitor,
};

/// Maximum number of rows per page.
const PAGE_SIZE: usize = 20;

/// Number of events that an expanded row shows.
const SAMPLE_SIZE: usize = 5;

/// The bulk operation that an event belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Bulk {
    Import,
    Undo,
    Probe,
    Pointers,
}

impl Bulk {
    fn of(event: &Event) -> Option<Self> {
        match event.kind() {
            _ if event.signal() == Signal::Probe => Some(Self::Probe),
            _ if event.list.is_empty() => labels::links_nothing(event).then_some(Self::Pointers),
            _ if event.derivation() == Derivation::Redated => Some(Self::Undo),
            EventKind::OptOut | EventKind::Repeated | EventKind::Linked => Some(Self::Import),
            EventKind::ImportUndone => Some(Self::Undo),
            // Without a cause, the event is the removal of one person from the list.
            EventKind::Released | EventKind::Unlinked if !event.follows.is_empty() => {
                Some(Self::Undo)
            }
            _ => None,
        }
    }
}

/// Returns the name of an event's list, without the parent namespace that it was inherited from.
pub fn list_name(event: &Event) -> &str {
    event.list.rsplit('/').next().unwrap_or_default()
}

struct Row {
    /// The newest events, newest first.
    sample: Vec<Event>,
    /// The oldest event so far, which is the one that started the operation.
    first: Event,
    /// The import ID. Empty until an event that has one is seen.
    import_id: String,
    count: u64,
}

impl Row {
    /// Returns whether `event`, which is older than the row's events, belongs to the row.
    fn includes(&self, event: &Event, bulk: Bulk) -> bool {
        let is_same_import = if event.follows.is_empty() && self.first.follows.is_empty() {
            event.import_id == self.import_id
        } else {
            // An event that another one caused has no import ID.
            self.import_id.is_empty()
                || event.import_id.is_empty()
                || event.import_id == self.import_id
        };
        Bulk::of(&self.first) == Some(bulk)
            && list_name(&self.first) == list_name(event)
            && self.first.kind() != EventKind::ImportUndone
            && (bulk != Bulk::Pointers || self.first.principal == event.principal)
            && (bulk != Bulk::Import || is_same_import && self.first.principal == event.principal)
    }

    fn cells(&self, visitor: &Visitor, titles: &Titles) -> Vec<Markup> {
        let (first, newest) = (&self.first, self.sample.first().unwrap_or(&self.first));
        let receipt_of =
            |event: &Event| receipt(event.revision, &event.namespace, &event.revision.to_string());
        let description = if self.count == 1 {
            describe_event(first, titles)
        } else {
            let (list, before) = (list_name(first), (newest.revision + 1).to_string());
            let all =
                with_query(NAV_ITEM.path, &[("list", list), ("before", &before), ("fold", "no")]);
            html! {
                details {
                    summary {
                        @match Bulk::of(first) {
                            Some(Bulk::Probe) => "Synthetic probes",
                            Some(Bulk::Pointers) => (labels::event_label(first)),
                            Some(Bulk::Undo) if first.derivation.is_some() => {
                                "Opt-outs removed from " (names([list]))
                            }
                            Some(Bulk::Undo) => { "Import undone in " (names([list])) }
                            _ if self.import_id.is_empty() => {
                                "Opt-outs added to " (names([list]))
                            }
                            _ => { "Import into " (names([list])) }
                        }
                        ": " (labels::pluralize(self.count, "event"))
                    }
                    ul.sample {
                        @for event in &self.sample {
                            li {
                                (labels::event_label(event)) " " (titles.list(&event.purposes)) " "
                                (receipt_of(event))
                            }
                        }
                    }
                    a href=(all) { "Show each event" }
                }
            }
        };
        // A parent's log includes events of its children, whose receipts need a permission there.
        let has_receipt = (self.count == 1 || first.kind() == EventKind::ImportUndone)
            && visitor.has_all_purposes(Audit, &first.namespace);
        vec![
            time(newest.received_at.as_ref()),
            description,
            event_actor(first),
            html! { (first.namespace) },
            html! { @if has_receipt { (receipt_of(first)) } },
        ]
    }
}

/// One page of rows.
pub struct Rows {
    rows: Vec<Row>,
    fold: bool,
}

impl Rows {
    pub fn new(fold: bool) -> Self {
        let rows = Vec::new();
        Self { rows, fold }
    }

    /// Adds the next older event. Returns `false` if it needs a new row and the page is full.
    pub fn push(&mut self, event: Event) -> bool {
        let bulk = Bulk::of(&event).filter(|_| self.fold);
        // Probes never stop, so a row that took all of them would have to read the whole log.
        let candidates =
            if matches!(bulk, Some(Bulk::Probe | Bulk::Pointers)) { 1 } else { PAGE_SIZE };
        let mut rows = self.rows.iter_mut().rev().take(candidates);
        if let Some(row) = bulk.and_then(|bulk| rows.find(|row| row.includes(&event, bulk))) {
            row.count += 1;
            if row.import_id.is_empty() {
                row.import_id.clone_from(&event.import_id);
            }
            if row.sample.len() < SAMPLE_SIZE {
                row.sample.push(event.clone());
            }
            row.first = event;
        } else if self.rows.len() < PAGE_SIZE {
            self.rows.push(Row {
                sample: vec![event.clone()],
                import_id: event.import_id.clone(),
                first: event,
                count: 1,
            });
        } else {
            return false;
        }
        true
    }

    pub fn cells(&self, visitor: &Visitor) -> Vec<Vec<Markup>> {
        let titles = Titles::new(visitor);
        self.rows.iter().map(|row| row.cells(visitor, &titles)).collect()
    }
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::{EventToken, LinkedIdentifiers};

    use super::*;

    #[test]
    fn derived_events_are_labeled_and_join_their_operation() {
        let event = |kind: EventKind, derivation: Option<Derivation>| Event {
            kind: kind.into(),
            list: "crm".to_owned(),
            follows: derivation.map_or("", |_| "cause").to_owned(),
            derivation: derivation.map(i32::from),
            ..Event::default()
        };
        let linked = |size| Event {
            kind: EventKind::Linked.into(),
            linked: vec![LinkedIdentifiers { tokens: vec![EventToken::default(); size] }],
            ..Event::default()
        };
        let mut rows = Rows::new(true);
        for (event, label) in [
            (event(EventKind::OptOut, Some(Derivation::Redated)), "date changed"),
            (event(EventKind::ImportUndone, None), "Import undone"),
            (event(EventKind::Repeated, Some(Derivation::Inherited)), "outranks"),
            (event(EventKind::OptOut, None), "Opted out"),
            (linked(1), "registered"),
            (linked(1), "registered"),
            (linked(2), "linked"),
        ] {
            assert!(labels::event_label(&event).contains(label), "{label}");
            rows.push(event);
        }
        let counts: Vec<_> = rows.rows.iter().map(|row| row.count).collect();
        assert_eq!(counts, [2, 2, 2, 1]);
    }
}
