//! The Purposes page: the purpose tree and schema floors, with forms to preview and apply changes.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::{
    middleware::access::CallPolicy,
    status::{Failure, Input},
};
use refrain_auth::Permission::Check;
use refrain_formats::labels;
use refrain_proto::v1::{
    ListPurposesRequest, Purpose, PutPurposeRequest, SchemaFloor, SetSchemaFloorRequest,
    pending_change::Change,
};

use super::{
    changes::{self, FormOutcome},
    components::{NavItem, Notice, capitalize, table},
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
        "refrain schema floor",
        "GET /admin/v1/purposes",
        "PUT /admin/v1/purposes/{name}",
        "PUT /admin/v1/schema-floors",
    ],
};

const LIST: CallPolicy = CallPolicy::of("RegistryService/ListPurposes");
const PUT: CallPolicy = CallPolicy::of("RegistryService/PutPurpose");
const FLOOR: CallPolicy = CallPolicy::of("RegistryService/SetSchemaFloor");

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    visitor.page(
        &NAV_ITEM,
        &Notice::None,
        content(&visitor, &fields, false).await,
    )
}

/// Renders the page. `needs_approval` is true if the submitted change requires a second approver.
async fn content(
    visitor: &Visitor,
    fields: &Fields,
    needs_approval: bool,
) -> Result<Markup, Failure> {
    let response = visitor
        .web
        .list_purposes(visitor.call(LIST)?, ListPurposesRequest {});
    let response = response.await?;
    let chosen = response
        .purposes
        .iter()
        .find(|purpose| purpose.name == fields.get("name"));
    let rows = response.purposes.iter().map(|purpose| {
        let depth = purpose.name.matches('.').count();
        vec![
            html! {
                div class={ "depth-" (depth) } {
                    @if visitor.can_edit_purposes() {
                        a href={ (NAV_ITEM.path) "?name=" (purpose.name) "#change" } {
                            (purpose.name)
                        }
                    } @else {
                        (purpose.name)
                    }
                    " " small.more { (purpose.description) }
                }
            },
            html! {
                (capitalize(&labels::describe_default(purpose)))
                small { (labels::purpose_annotations(purpose)) }
            },
            html! {
                @if purpose.schema_floor > 0 { (purpose.schema_floor) }
                @else { span.soft { "None" } }
            },
        ]
    });
    Ok(html! {
        h1 { "Purposes" }
        p.soft {
            "Purposes describe how personal data is used. The current schema version is "
            (response.schema_version)
            @if response.schema_floor > 0 {
                ", and services must use version " (response.schema_floor) " or later"
            }
            "."
        }
        section {
            (table("Purposes", &["Purpose", "Default", "Schema floor"], rows))
        }
        @if visitor.can_edit_purposes() {
            (purpose_form(visitor, fields, chosen, needs_approval))
            (floor_form(visitor, fields, needs_approval))
        }
    })
}

/// Renders the form for adding or editing a purpose.
fn purpose_form(
    visitor: &Visitor,
    fields: &Fields,
    chosen: Option<&Purpose>,
    needs_approval: bool,
) -> Markup {
    let value_or = |field: &str, current: Option<&str>| match fields.get(field) {
        "" => current.unwrap_or_default().to_owned(),
        given => given.to_owned(),
    };
    let rule = match chosen {
        Some(purpose) if purpose.essential => "essential",
        Some(purpose) if !purpose.default_deny() => "allow",
        _ => "deny",
    };
    let rule = value_or("rule", Some(rule));
    let rules = [
        ("deny", "Denied until the person opts in"),
        ("allow", "Allowed until the person opts out"),
        (
            "essential",
            "Essential: always allowed, with no opt-out (for example, password resets and legal \
             notices)",
        ),
    ];
    html! {
        section #change aria-labelledby="put" {
            h2 #put { @if chosen.is_some() { "Edit purpose" } @else { "Add purpose" } }
            form method="post" action=(NAV_ITEM.path) {
                div.row {
                    label { "Name"
                        small { "Use dots to nest purposes. For example, marketing.sms is a child \
                            of marketing." }
                        input name="name" required value=(fields.get("name"))
                            placeholder="marketing.sms";
                    }
                    label.wide { "Public description"
                        input name="description" maxlength="1024"
                            value=(value_or(
                                "description",
                                chosen.map(|purpose| purpose.description.as_str())
                            ));
                    }
                }
                fieldset {
                    legend { "Default for people with no recorded preference" }
                    @for (value, text) in rules {
                        label.tick {
                            input type="radio" name="rule" value=(value) checked[value == rule];
                            (text)
                        }
                    }
                }
                (changes::buttons(visitor, fields, needs_approval && fields.has("rule")))
            }
        }
    }
}

fn floor_form(visitor: &Visitor, fields: &Fields, needs_approval: bool) -> Markup {
    html! {
        section aria-labelledby="floor" {
            h2 #floor { "Schema floor" }
            p.soft { "The schema floor is the minimum schema version that services must use. \
                Requests from services built for an older version are rejected. Opt-outs are the \
                exception: they are always accepted." }
            form method="post" action=(NAV_ITEM.path) {
                div.row {
                    label {
                        "Purpose"
                        input name="of" value=(fields.get("of")) placeholder="All purposes";
                    }
                    label {
                        "Version"
                        input name="version" inputmode="numeric" required
                            value=(fields.get("version"));
                    }
                }
                (changes::buttons(visitor, fields, needs_approval && fields.has("version")))
            }
        }
    }
}

pub async fn submit(visitor: Visitor, fields: Fields) -> Response {
    let (notice, fields, needs_approval) =
        changes::form_state(handle_form(&visitor, &fields).await, fields);
    visitor.page(
        &NAV_ITEM,
        &notice,
        content(&visitor, &fields, needs_approval).await,
    )
}

async fn handle_form(visitor: &Visitor, fields: &Fields) -> Result<FormOutcome, Failure> {
    if !fields.has("rule") {
        let floor = SchemaFloor {
            purpose: fields.get("of").to_owned(),
            version: fields
                .optional_number("version")?
                .ok_or(Input::NumberInvalid)?,
        };
        let change = Change::Floor(floor.clone());
        return changes::submit(visitor, fields, change, |dry_run| {
            set_floor(visitor, floor, dry_run)
        })
        .await;
    }
    // The form shows only some of a purpose's settings. Load the current purpose so that saving or
    // proposing the change preserves the remaining settings.
    let response = visitor
        .web
        .list_purposes(visitor.call(LIST)?, ListPurposesRequest {})
        .await?;
    let current = response
        .purposes
        .into_iter()
        .find(|purpose| purpose.name == fields.get("name"));
    // The form shows the sanitized description. Keep the original unless it was edited.
    let submitted = fields.get("description");
    let stored = current.as_ref().map(|purpose| purpose.description.clone());
    let unedited = stored.filter(|stored| crate::sanitize::html(stored.clone()) == submitted);
    let current = current
        .filter(|_| fields.get("rule") != "essential")
        .unwrap_or_default();
    let rule = fields.get("rule");
    let purpose = Purpose {
        name: fields.get("name").to_owned(),
        description: unedited.unwrap_or_else(|| submitted.to_owned()),
        default_deny: (rule != "essential").then_some(rule != "allow"),
        essential: rule == "essential",
        also_denied_by: current.also_denied_by,
        regions: current.regions,
        consent_text: current.consent_text,
        ..Purpose::default()
    };
    let change = Change::Purpose(purpose.clone());
    changes::submit(visitor, fields, change, |dry_run| {
        put(visitor, purpose, dry_run)
    })
    .await
}

async fn put(visitor: &Visitor, purpose: Purpose, dry_run: bool) -> Result<Markup, Failure> {
    let name = purpose.name.clone();
    let request = PutPurposeRequest {
        request_id: String::new(),
        purpose: Some(purpose),
        dry_run,
    };
    let response = visitor.web.put_purpose(visitor.call(PUT)?, request).await?;
    if !dry_run {
        return Ok(html! {
            p {
                code { (name) }
                @if response.changed { " was saved." } @else { " is unchanged." }
            }
        });
    }
    let siblings: Vec<_> = response
        .siblings
        .iter()
        .filter(|sibling| sibling.opted_out + sibling.signalled > 0)
        .collect();
    Ok(html! {
        @if !siblings.is_empty() {
            p { "If a person opts out of the parent purpose, the opt-out also applies to this \
                purpose. By default, opting out of a sibling purpose does not affect this \
                purpose. These parent or sibling purposes have opt-outs. The numbers count \
                identifiers, and one person can have several:" }
            ul {
                @for sibling in siblings {
                    li {
                        code { (sibling.purpose) }
                        ": " (labels::pluralize(sibling.opted_out, "identifier")) " opted out, "
                        (sibling.signalled) " via browser signal"
                    }
                }
            }
        }
    })
}

async fn set_floor(
    visitor: &Visitor,
    floor: SchemaFloor,
    dry_run: bool,
) -> Result<Markup, Failure> {
    let request = SetSchemaFloorRequest {
        request_id: String::new(),
        floor: Some(floor),
        dry_run,
    };
    let response = visitor
        .web
        .set_schema_floor(visitor.call(FLOOR)?, request)
        .await?;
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
