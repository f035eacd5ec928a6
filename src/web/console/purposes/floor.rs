//! The collapsed section for engineers, which shows and sets schema floors.

use maud::{Markup, html};
use refrain_api::status::{Failure, Input};
use refrain_proto::v1::{
    ListPurposesResponse, SchemaFloor, SetSchemaFloorRequest, pending_change::Change,
};

use super::NAV_ITEM;
use crate::{
    console::{
        changes::{self, FormOutcome},
        components::table,
        visitor::Visitor,
    },
    fields::Fields,
};

pub fn render(
    visitor: &Visitor,
    fields: &Fields,
    registry: &ListPurposesResponse,
    needs_approval: bool,
) -> Markup {
    let rows = registry.purposes.iter().map(|purpose| {
        vec![
            html! { code { (purpose.name) } },
            html! {
                @if purpose.schema_floor > 0 { (purpose.schema_floor) }
                @else { span.soft { "None" } }
            },
        ]
    });
    html! {
        details open[fields.has("version") || fields.has("of")] {
            summary { "For engineers" }
            section aria-labelledby="floor" {
                h2 #floor { "Schema floor" }
                p.soft {
                    "The schema floor is the minimum schema version that services must use. \
                     Requests from services built for an older version are rejected, except for \
                     opt-outs. The current schema version is " (registry.schema_version)
                    @if registry.schema_floor > 0 {
                        ", and services must use version " (registry.schema_floor) " or later"
                    }
                    "."
                }
                @if visitor.can_edit_purposes() { (form(fields, needs_approval)) }
                (table("Schema floors", &["Name in code", "Schema floor"], rows))
            }
        }
    }
}

fn form(fields: &Fields, needs_approval: bool) -> Markup {
    html! {
        form method="post" action=(NAV_ITEM.path) {
            div.row {
                label { "Purpose"
                    input name="of" value=(fields.get("of")) placeholder="All purposes";
                }
                label { "Version"
                    input name="version" inputmode="numeric" required value=(fields.get("version"));
                }
            }
            (changes::buttons(fields, needs_approval && fields.has("version")))
        }
    }
}

pub async fn submit(visitor: &Visitor, fields: &Fields) -> Result<FormOutcome, Failure> {
    let floor = SchemaFloor {
        purpose: fields.get("of").to_owned(),
        version: fields.optional_number("version")?.ok_or(Input::NumberInvalid)?,
    };
    let change = Change::Floor(floor.clone());
    changes::submit(visitor, fields, change, |dry_run| set_floor(visitor, floor, dry_run)).await
}

async fn set_floor(
    visitor: &Visitor,
    floor: SchemaFloor,
    dry_run: bool,
) -> Result<Markup, Failure> {
    let request = SetSchemaFloorRequest { request_id: String::new(), floor: Some(floor), dry_run };
    let response = visitor.send(request).await?;
    Ok(html! {
        @if !dry_run {
            p {
                @if response.changed {
                    "Schema floor saved."
                } @else {
                    "The schema floor is unchanged."
                }
            }
        }
        @if response.refused.is_empty() {
            p { "No service has used a schema version below this floor in the last 24 hours." }
        } @else {
            p { "The following services used a schema version below this floor in the last 24 \
                hours. While this floor is in effect, requests that use these versions are \
                rejected:" }
            ul {
                @for seen in &response.refused {
                    li { (seen.service) ", version " (seen.schema_version) }
                }
            }
        }
    })
}
