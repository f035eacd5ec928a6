//! The form with which staff store a person's region.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_proto::v1::LinkIdentifiersRequest;

use super::{PersonQuery, render};
use crate::{
    console::{components::Notice, visitor::Visitor},
    fields::Fields,
};

pub const PATH: &str = "/console/person/region";

pub fn form(person: &PersonQuery, entered: &Fields) -> Markup {
    html! {
        details open[entered.has("region")] {
            summary { "Set the region" }
            p { "The region selects the defaults for this identifier, and changes no choice." }
            form.row method="post" action=(PATH) {
                (person.hidden_inputs())
                label { "Region code, such as DE or US-CA"
                    input name="region" value=(entered.get("region")) required;
                }
                button.quiet type="submit" { "Save region" }
            }
        }
    }
}

/// Stores a region for one identifier, and returns whether it has changed.
pub async fn store(visitor: &Visitor, person: &PersonQuery, region: &str) -> Result<bool, Failure> {
    let request = LinkIdentifiersRequest {
        request_id: String::new(),
        namespace: person.namespace.clone(),
        identifiers: person.identifiers(),
        region: region.to_owned(),
    };
    Ok(visitor.send(request).await?.changed)
}

pub async fn submit(visitor: Visitor, fields: Fields) -> Response {
    let region = fields.get("region").to_ascii_uppercase();
    let stored = store(&visitor, &PersonQuery::from_fields(&fields), &region).await;
    let notice = Notice::from_result(stored, |changed| {
        html! { p { "The region is " @if changed { "now " (region) } @else { "unchanged" } "." } }
    });
    render(&visitor, &fields, notice).await
}
