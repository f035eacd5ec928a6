//! The audit log's search form and the filter that it describes.

use std::sync::Arc;

use maud::{Markup, html};
use refrain_api::{EXPORT_PATH, status::Failure};
use refrain_domain::{PurposeName, Registry};
use refrain_proto::v1::{Event, EventKind, ExportRequest, Signal};

use super::NAV_ITEM;
use crate::{
    console::{
        components::{DAY, parse_day, unix_timestamp},
        events, filters,
        icons::Icon,
        person::PersonQuery,
        visitor::Visitor,
    },
    fields::Fields,
};

pub struct AuditFilter {
    pub request: ExportRequest,
    principal: String,
    kind: Option<EventKind>,
    purpose: Option<PurposeName>,
    source: Option<Signal>,
    list: String,
    registry: Arc<Registry>,
}

impl AuditFilter {
    pub fn from_fields(visitor: &Visitor, fields: &Fields) -> Result<Self, Failure> {
        // The end date is inclusive.
        let until = parse_day(fields.get("until"))?;
        let purpose = fields.has("purpose").then(|| PurposeName::parse(fields.get("purpose")));
        Ok(Self {
            request: ExportRequest {
                namespace: fields.get("namespace").to_owned(),
                since: parse_day(fields.get("since"))?,
                identifiers: if fields.has("who") {
                    PersonQuery::from_fields(fields).identifiers()
                } else {
                    Vec::new()
                },
                until: until.map(|start| unix_timestamp(start.seconds + DAY)),
                service: fields.get("service").to_owned(),
                ..Default::default()
            },
            principal: fields.get("principal").to_owned(),
            kind: EventKind::from_str_name(&format!("EVENT_KIND_{}", fields.get("kind"))),
            purpose: purpose.transpose()?,
            source: filters::source(fields),
            list: fields.get("list").to_owned(),
            registry: visitor.web.authority().registry(),
        })
    }

    pub fn matches(&self, event: &Event) -> bool {
        // Administrative events have the signal `operator` too, but they are not requests.
        let has_source = |source| event.signal() == source && !event.tokens.is_empty();
        (self.principal.is_empty() || event.principal == self.principal)
            && self.kind.is_none_or(|kind| event.kind() == kind)
            && self.source.is_none_or(has_source)
            && (self.list.is_empty() || super::folding::list_name(event) == self.list)
            && self.purpose.as_ref().is_none_or(|purpose| self.concerns(event, purpose))
    }

    fn concerns(&self, event: &Event, purpose: &PurposeName) -> bool {
        let named = event.purposes.iter().chain(&event.opted_in_purposes);
        let mut named = named.filter_map(|name| PurposeName::parse(name).ok());
        named.any(|name| self.registry.overlaps(&name, purpose))
    }
}

pub fn search_form(visitor: &Visitor, fields: &Fields) -> Markup {
    let kinds = (1..).map_while(|number| EventKind::try_from(number).ok());
    let more = [
        ("service", "Service"),
        ("principal", "Principal"),
        ("namespace", "Namespace"),
        ("list", "List"),
    ];
    html! {
        section {
            form #search method="get" action=(NAV_ITEM.path) {
                @if fields.get("fold") == "no" { input type="hidden" name="fold" value="no"; }
                div.row {
                    label { "From" input type="date" name="since" value=(fields.get("since")); }
                    label { "To" input type="date" name="until" value=(fields.get("until")); }
                    (filters::purpose_select(visitor, fields))
                    (filters::source_select(fields))
                    label { "Event type"
                        select name="kind" {
                            option value="" { "All types" }
                            @for kind in kinds {
                                @let name = kind.as_str_name().trim_start_matches("EVENT_KIND_");
                                option value=(name) selected[name == fields.get("kind")] {
                                    (events::event_type(kind))
                                }
                            }
                        }
                    }
                }
                details open[more.iter().any(|(name, _)| fields.has(name))] {
                    summary { "More filters" }
                    div.row {
                        @for (name, label) in more {
                            label { (label) input name=(name) value=(fields.get(name)); }
                        }
                    }
                }
                div.acts {
                    button type="submit" { "Search" }
                    button.quiet type="submit" formaction=(EXPORT_PATH) {
                        (Icon::DOWNLOAD) "Export CSV"
                    }
                    button.quiet type="submit" formaction=(EXPORT_PATH) name="format"
                        value="jsonl" {
                        (Icon::DOWNLOAD) "Export JSON Lines"
                    }
                }
            }
        }
    }
}
