//! The Purposes page: the purpose tree, with forms to preview and apply changes.

mod floor;
mod form;

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_auth::Permission::Check;
use refrain_formats::labels;
use refrain_proto::v1::{ListPurposesRequest, ListPurposesResponse, Purpose};

use super::{
    changes::{self, FormOutcome},
    components::{NavItem, Notice, capitalize, table},
    titles::Titles,
    visitor::Visitor,
};
use crate::fields::Fields;

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/purposes",
    name: "Purposes",
    permissions: &[Check],
    equivalents: &[
        "refrain purpose list",
        "refrain purpose put marketing.sms --deny",
        "refrain purpose put marketing.sms --follow-parent",
        "refrain schema floor",
        "GET /admin/v1/purposes",
        "PUT /admin/v1/purposes/{name}",
        "PUT /admin/v1/schema-floors",
    ],
};

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    visitor.page(&NAV_ITEM, &Notice::None, content(&visitor, &fields, false).await)
}

async fn list(visitor: &Visitor) -> Result<ListPurposesResponse, Failure> {
    visitor.send(ListPurposesRequest {}).await
}

/// Returns the purpose that the form names, by its current or a former name.
fn chosen<'a>(purposes: &'a [Purpose], fields: &Fields) -> Option<&'a Purpose> {
    let name = fields.get("name").to_owned();
    let mut purposes = purposes.iter();
    purposes.find(|purpose| purpose.name == name || purpose.former_names.contains(&name))
}

/// Renders the page. `needs_approval` is true if the submitted change requires a second approver.
async fn content(
    visitor: &Visitor,
    fields: &Fields,
    needs_approval: bool,
) -> Result<Markup, Failure> {
    let response = list(visitor).await?;
    let titles = Titles::new(visitor);
    let rows = response.purposes.iter().map(|purpose| {
        let title = titles.list([&purpose.name]);
        vec![
            html! {
                div class={ "depth-" (purpose.name.matches('.').count()) } {
                    @if visitor.can_edit_purposes() {
                        a href={ (NAV_ITEM.path) "?name=" (purpose.name) "#change" } { (title) }
                    } @else {
                        (title)
                    }
                    " " small.more { (purpose.description) }
                }
            },
            html! { code { (purpose.name) } },
            html! {
                (capitalize(&labels::describe_default(purpose)))
                small { (titles.annotations(purpose)) }
            },
        ]
    });
    Ok(html! {
        h1 { "Purposes" }
        p.soft { "Purposes describe how personal data is used." }
        section { (table("Purposes", &["Purpose", "Name in code", "Default"], rows)) }
        @if visitor.can_edit_purposes() {
            (form::render(visitor, fields, chosen(&response.purposes, fields), needs_approval))
        }
        (floor::render(visitor, fields, &response, needs_approval))
    })
}

pub async fn submit(visitor: Visitor, fields: Fields) -> Response {
    let (notice, fields, needs_approval) =
        changes::form_state(handle_form(&visitor, &fields).await, fields);
    visitor.page(&NAV_ITEM, &notice, content(&visitor, &fields, needs_approval).await)
}

async fn handle_form(visitor: &Visitor, fields: &Fields) -> Result<FormOutcome, Failure> {
    if !fields.has("rule") {
        return floor::submit(visitor, fields).await;
    }
    let purposes = list(visitor).await?.purposes;
    form::submit(visitor, fields, chosen(&purposes, fields)).await
}
