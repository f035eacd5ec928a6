//! A person's timeline: their events and the reported uses of their data, newest first.

use std::cmp::Reverse;

use maud::{Markup, html};
use prost_types::Timestamp;
use refrain_api::{EXPORT_PATH, rpcs::ApiRequest as _, status::Failure};
use refrain_auth::Permission;
use refrain_base::limits;
use refrain_proto::v1::{
    Derivation, Event, EventKind, GetPreferencesResponse, ListEventsRequest, ListEventsResponse,
    ListProcessingResponse,
};

use super::{NAV_ITEM, PersonQuery, identifiers::Identifiers, reports};
use crate::console::{
    components::{empty_state, error_notice, time},
    events::{describe_event, event_actor, receipt},
    icons::Icon,
    titles::Titles,
    visitor::{SERVICE, Visitor},
};
use crate::fields::Fields;

/// Number of events per page.
const PAGE_SIZE: usize = 20;

/// Number of entries that are always visible. Older ones are collapsed unless they are violations.
const VISIBLE_ENTRIES: usize = 5;

/// Returns up to `limit` of a person's events before revision `before`, or the newest events if
/// `before` is 0. Includes the events of linked identifiers.
pub async fn list_events(
    visitor: &Visitor,
    person: &PersonQuery,
    before: u64,
    limit: usize,
) -> Result<ListEventsResponse, Failure> {
    let request = request(visitor, person, before, limit).await?;
    visitor.send(request).await
}

async fn request(
    visitor: &Visitor,
    person: &PersonQuery,
    before: u64,
    limit: usize,
) -> Result<ListEventsRequest, Failure> {
    Ok(ListEventsRequest {
        namespace: person.namespace.clone(),
        identifiers: person.identifiers(),
        page_size: u32::try_from(limit).unwrap_or(u32::MAX),
        before_revision: before,
        linked: true,
        schema_version: visitor.schema_version().await?,
        service: SERVICE.to_owned(),
        ..Default::default()
    })
}

pub struct Timeline {
    history: ListEventsResponse,
    /// Whether the node could not search its journal for erasures of evidence.
    lacks_erasures: bool,
    /// `None` on later pages, which list only older events.
    processing: Option<Result<ListProcessingResponse, Failure>>,
    /// `None` if the lookup failed. The entries are then shown without their identifiers.
    identifiers: Option<Identifiers>,
    /// The identifier of each report.
    report_labels: Vec<String>,
}

struct Entry {
    at: Option<Timestamp>,
    /// The CSS class of the entry's marker.
    class: &'static str,
    identifier: Option<String>,
    body: Markup,
}

impl Timeline {
    pub async fn page(
        visitor: &Visitor,
        person: &PersonQuery,
        before: u64,
    ) -> Result<Self, Failure> {
        let mut history = list_events(visitor, person, before, PAGE_SIZE).await?;
        let request = request(visitor, person, before, PAGE_SIZE).await?;
        let erasures = visitor.web.list_evidence_erasures(
            visitor.call(ListEventsRequest::POLICY)?,
            request,
            history.next_before_revision,
        );
        let lacks_erasures =
            erasures.await.map(|erasures| history.events.extend(erasures)).is_err();
        history.events.sort_by_key(|event| Reverse(event.revision));
        let mut processing = None;
        if before == 0 {
            processing = Some(reports::load(visitor, person, limits::MAX_LISTED_REPORTS).await);
        }
        let identifiers = Identifiers::load(visitor, person).await.ok();
        let mut report_labels = Vec::new();
        if let (Some(identifiers), Some(Ok(processing))) = (&identifiers, &processing) {
            report_labels = identifiers
                .report_labels(visitor, person, processing, limits::MAX_LISTED_REPORTS)
                .await
                .unwrap_or_default();
        }
        Ok(Self { history, lacks_erasures, processing, identifiers, report_labels })
    }

    pub fn linked(&self) -> Vec<String> {
        self.identifiers.as_ref().map_or_default(Identifiers::linked_labels)
    }

    fn reports(&self) -> impl Iterator<Item = &refrain_proto::v1::ReportedProcessing> {
        let processing = self.processing.iter().flatten();
        processing.flat_map(|response| &response.reports)
    }

    pub fn has_reports(&self) -> bool {
        self.reports().next().is_some()
    }

    pub fn violations(&self) -> usize {
        self.reports().filter(|report| report.violation.is_some()).count()
    }

    pub fn render(
        &self,
        visitor: &Visitor,
        person: &PersonQuery,
        preferences: &GetPreferencesResponse,
        titles: &Titles,
        entered: &Fields,
    ) -> Markup {
        let can_read_evidence = visitor.has_all_purposes(Permission::Evidence, &person.namespace);
        let all = &self.history.events;
        let label = |event| self.identifiers.as_ref().map(|known| known.event_label(event));
        let events = all.iter().filter(|event| !all.iter().any(|one| is_copy_of(event, one)));
        let events = events.map(|event| Entry {
            at: event.received_at,
            identifier: label(event),
            class: if event.kind() == EventKind::OptIn { "in" } else { "out" },
            body: html! {
                (describe_event(event, titles))
                small.more {
                    "By " (event_actor(event)) " · "
                    (receipt(event.revision, &event.namespace, "Receipt"))
                }
                @for copy in all.iter().filter(|one| is_copy_of(one, event)) {
                    small.more {
                        "Also applies to "
                        (label(copy).unwrap_or_else(|| "a linked identifier".to_owned()))
                        @if copy.purposes != event.purposes { ", for " (titles.list(&copy.purposes)) }
                        " · " (receipt(copy.revision, &copy.namespace, "Receipt"))
                    }
                }
                @if can_read_evidence && !event.evidence_sha256.is_empty() {
                    (evidence_form(person, event, entered))
                }
            },
        });
        let reports = self.reports().enumerate();
        let reports = reports.map(|(index, report)| Entry {
            at: report.processed_at,
            identifier: self.report_labels.get(index).cloned(),
            class: if report.violation.is_some() { "violation" } else { "use" },
            body: html! {
                (reports::describe(report, preferences, titles))
                @if report.principal != report.service {
                    small.more { "Reported by " (report.principal) }
                }
            },
        });
        let mut entries: Vec<_> = events.chain(reports).collect();
        entries.sort_by_key(|entry| Reverse(entry.at.map(|at| (at.seconds, at.nanos))));
        let (visible, older): (Vec<_>, Vec<_>) = entries
            .iter()
            .enumerate()
            .partition(|(index, entry)| *index < VISIBLE_ENTRIES || entry.class == "violation");
        let list = |entries: &[(usize, &Entry)]| {
            html! {
                ol.timeline {
                    @for (_, entry) in entries {
                        li class=(entry.class) {
                            small.when {
                                (time(entry.at.as_ref()))
                                @if let Some(label) = &entry.identifier { " · For " (label) }
                                @else { " · Identifier unavailable" }
                            }
                            div { (entry.body) }
                        }
                    }
                }
            }
        };
        html! {
            section aria-labelledby="timeline" {
                h2 #timeline { "Timeline" }
                @if entries.is_empty() {
                    (empty_state(Icon::CLOCK, "Nothing recorded yet", &html! {
                        "Opt-outs, opt-ins and reported uses of data will appear here."
                    }))
                } @else {
                    (list(&visible))
                    @if !older.is_empty() {
                        details { summary { "Show " (older.len()) " more" } (list(&older)) }
                    }
                    form.acts method="post" action=(NAV_ITEM.path) {
                        (person.hidden_inputs())
                        @let before = self.history.next_before_revision;
                        @if before > 0 {
                            button.quiet type="submit" name="before" value=(before) {
                                "Older events"
                            }
                        }
                        button.quiet type="submit" formaction=(EXPORT_PATH) {
                            (Icon::DOWNLOAD) "Export CSV"
                        }
                    }
                }
                @if self.lacks_erasures {
                    p.footnote { small { "Erasures of evidence cannot be listed at the moment." } }
                }
                @match &self.processing {
                    Some(Ok(response)) => p.footnote {
                        small { (reports::completeness(response)) }
                    },
                    Some(Err(failure)) => (error_notice(failure)),
                    None => {}
                }
            }
        }
    }
}

/// Returns whether an event passes the opt-out of `source` on to other identifiers.
fn is_copy_of(event: &Event, source: &Event) -> bool {
    event.kind() == EventKind::OptOut
        && event.follows == source.id
        && source.follows.is_empty()
        && matches!(source.kind(), EventKind::OptOut | EventKind::Preferences)
        && !matches!(event.derivation(), Derivation::Kept | Derivation::KeptPart)
}

/// Renders the form for viewing evidence or a ticket reference, which requires a reason.
fn evidence_form(person: &PersonQuery, event: &Event, entered: &Fields) -> Markup {
    let is_open = entered.number("revision") == event.revision;
    html! {
        details open[is_open] {
            summary { @if event.channel.is_some() { "View reference" } @else { "View evidence" } }
            form.row method="post" action="/console/person/evidence" {
                (person.hidden_inputs())
                input type="hidden" name="revision" value=(event.revision);
                @if let Some(subject) = event.tokens.first() {
                    input type="hidden" name="named_type" value=(subject.r#type);
                    input type="hidden" name="named" value=(subject.token);
                }
                label { "Reason for access"
                    small { "Stored permanently in the audit log. Do not include personal data." }
                    input name="reason" value=[is_open.then(|| entered.get("reason"))] required
                        maxlength="1024" autocomplete="off";
                }
                button.quiet type="submit" {
                    @if event.channel.is_some() { "Show reference" } @else { "Show evidence" }
                }
            }
        }
    }
}
