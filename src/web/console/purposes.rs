//! Purposes as a tree and the schema floors, with what a change would do before it is made.

use axum::response::Response;
use maud::{Markup, html};
use refrain_admission::Permission::Check;
use refrain_api::{
    middleware::access::Row,
    status::{Failure, Input},
};
use refrain_domain::plain;
use refrain_formats::words;
use refrain_proto::v1::{
    ListPurposesRequest, Purpose, PutPurposeRequest, SchemaFloor, SetSchemaFloorRequest,
    pending_change::Change,
};

use super::{
    changes::{self, Outcome},
    frame::{Notice, Place, table},
    visitor::Visitor,
};
use crate::fields::Fields;

pub const PLACE: Place = Place {
    path: "/console/purposes",
    name: "Purposes",
    permissions: &[Check],
    elsewhere: &[
        "refrain purpose list",
        "refrain purpose put marketing.sms --deny",
        "refrain schema floor",
        "GET /admin/v1/purposes",
        "PUT /admin/v1/purposes/{name}",
        "PUT /admin/v1/schema-floors",
    ],
};

const LIST: Row = Row::of("RegistryService/ListPurposes");
const PUT: Row = Row::of("RegistryService/PutPurpose");
const FLOOR: Row = Row::of("RegistryService/SetSchemaFloor");

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    visitor.page(
        &PLACE,
        &Notice::None,
        content(&visitor, &fields, false).await,
    )
}

/// `widens`: what the fields say takes two principals.
async fn content(visitor: &Visitor, fields: &Fields, widens: bool) -> Result<Markup, Failure> {
    let listed = visitor
        .web
        .list_purposes(visitor.call(LIST)?, ListPurposesRequest {});
    let listed = listed.await?;
    let chosen = listed
        .purposes
        .iter()
        .find(|it| it.name == fields.get("name"));
    let rows = listed.purposes.iter().map(|it| {
        let depth = it.name.matches('.').count();
        vec![
            html! {
                div class={ "depth-" (depth) } {
                    @if visitor.may(PUT.permissions) { a href={ (PLACE.path) "?name=" (it.name) "#change" } { (it.name) } } @else { (it.name) }
                    small { " " (plain(&it.description)) }
                }
            },
            html! { (words::rule(it)) small { (words::others(it)) } },
            html! { @if it.schema_floor > 0 { (it.schema_floor) } @else { "none" } },
        ]
    });
    Ok(html! {
        h1 { "Purposes" }
        p.soft {
            "What data is used for. Schema version " (listed.schema_version)
            @if listed.schema_floor > 0 { "; services must be built for version " (listed.schema_floor) " at least" }
            "."
        }
        section {
            (table("Purposes", &["Purpose", "People who said nothing", "Schema floor"], rows))
        }
        @if visitor.may(PUT.permissions) {
            (change(visitor, fields, chosen, widens))
            (floor(visitor, fields, widens))
        }
    })
}

/// The form that adds a purpose or changes one.
fn change(visitor: &Visitor, fields: &Fields, chosen: Option<&Purpose>, widens: bool) -> Markup {
    let of = |field: &str, standing: Option<&str>| match fields.get(field) {
        "" => standing.unwrap_or_default().to_owned(),
        given => given.to_owned(),
    };
    let rule = match chosen {
        Some(it) if it.essential => "essential",
        Some(it) if !it.default_deny() => "allow",
        _ => "deny",
    };
    let rule = of("rule", Some(rule));
    let rules = [
        ("deny", "are denied: they have to opt in"),
        ("allow", "are allowed, until they opt out"),
        (
            "essential",
            "are allowed, and nobody can opt out (a password reset, a legal notice)",
        ),
    ];
    html! {
        section #change aria-labelledby="put" {
            h2 #put { @if chosen.is_some() { "Change a purpose" } @else { "Add a purpose" } }
            form method="post" action=(PLACE.path) {
                div.row {
                    label { "Name"
                        small { "The part before the last dot is the purpose above it." }
                        input name="name" required value=(fields.get("name")) placeholder="marketing.sms";
                    }
                    label.wide { "Description for people"
                        input name="description" maxlength="1024" value=(of("description", chosen.map(|it| it.description.as_str())));
                    }
                }
                fieldset {
                    legend { "People who said nothing" }
                    @for (value, text) in rules {
                        label.tick { input type="radio" name="rule" value=(value) checked[value == rule]; (text) }
                    }
                }
                (changes::buttons(visitor, fields, widens && fields.has("rule")))
            }
        }
    }
}

fn floor(visitor: &Visitor, fields: &Fields, widens: bool) -> Markup {
    html! {
        section aria-labelledby="floor" {
            h2 #floor { "Schema floor" }
            p.soft { "Services that were built for an older version are refused, except for opt-outs." }
            form method="post" action=(PLACE.path) {
                div.row {
                    label { "Purpose" input name="of" value=(fields.get("of")) placeholder="all of them"; }
                    label { "Version" input name="version" inputmode="numeric" required value=(fields.get("version")); }
                }
                (changes::buttons(visitor, fields, widens && fields.has("version")))
            }
        }
    }
}

pub async fn act(visitor: Visitor, fields: Fields) -> Response {
    let (notice, fields, widens) = changes::told(take(&visitor, &fields).await, fields);
    visitor.page(&PLACE, &notice, content(&visitor, &fields, widens).await)
}

async fn take(visitor: &Visitor, fields: &Fields) -> Result<Outcome, Failure> {
    if !fields.has("rule") {
        let floor = SchemaFloor {
            purpose: fields.get("of").to_owned(),
            version: fields.typed("version")?.ok_or(Input::NumberInvalid)?,
        };
        let change = Change::Floor(floor.clone());
        return changes::act(visitor, fields, change, |dry_run| {
            set_floor(visitor, floor, dry_run)
        })
        .await;
    }
    // What the form doesn't show stays as it is, also in a proposal.
    let listed = visitor
        .web
        .list_purposes(visitor.call(LIST)?, ListPurposesRequest {})
        .await?;
    let stands = listed
        .purposes
        .into_iter()
        .find(|it| it.name == fields.get("name"));
    let stands = stands
        .filter(|_| fields.get("rule") != "essential")
        .unwrap_or_default();
    let rule = fields.get("rule");
    let purpose = Purpose {
        name: fields.get("name").to_owned(),
        description: fields.get("description").to_owned(),
        default_deny: (rule != "essential").then_some(rule != "allow"),
        essential: rule == "essential",
        also_denied_by: stands.also_denied_by,
        regions: stands.regions,
        consent_text: stands.consent_text,
        ..Purpose::default()
    };
    let change = Change::Purpose(purpose.clone());
    changes::act(visitor, fields, change, |dry_run| {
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
    let done = visitor.web.put_purpose(visitor.call(PUT)?, request).await?;
    if !dry_run {
        return Ok(
            html! { p { code { (name) } @if done.changed { " is saved." } @else { " was like that already." } } },
        );
    }
    let left: Vec<_> = done
        .siblings
        .iter()
        .filter(|it| it.opted_out + it.signalled > 0)
        .collect();
    Ok(html! {
        @if !left.is_empty() {
            p { "People have left what is beside it. An opt-out of the purpose above it holds here too, one of the others doesn't:" }
            ul {
                @for it in left {
                    li { code { (it.purpose) } ": " (it.opted_out) " opted out, " (it.signalled) " by a browser's signal" }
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
    let done = visitor
        .web
        .set_schema_floor(visitor.call(FLOOR)?, request)
        .await?;
    Ok(html! {
        @if !dry_run { p { @if done.changed { "The floor is set." } @else { "The floor was that already." } } }
        @if done.refused.is_empty() {
            p { "No service that called within the last day is below it." }
        } @else {
            p { "These services called within the last day with an older version, and are refused below the floor:" }
            ul { @for it in &done.refused { li { (it.service) ", version " (it.schema_version) } } }
        }
    })
}
