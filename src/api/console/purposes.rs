//! Purposes as a tree and the namespaces, with what a change would do before it is made.

use axum::response::Response;
use maud::{Markup, html};

use super::{
    frame::{Notice, Place, known, table},
    visitor::Visitor,
};
use crate::{
    admission::Permission::Check,
    api::{fields::Fields, middleware::gate::Row, status::Failure},
    domain::plain,
    proto::v1::{
        ListNamespacesRequest, ListPurposesRequest, PendingChange, ProposeChangeRequest, Purpose,
        PutPurposeRequest, SchemaFloor, SetSchemaFloorRequest, pending_change::Change,
    },
    words,
};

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
const NAMESPACES: Row = Row::of("RegistryService/ListNamespaces");
const PUT: Row = Row::of("RegistryService/PutPurpose");
const FLOOR: Row = Row::of("RegistryService/SetSchemaFloor");
const PROPOSE: Row = Row::of("RegistryService/ProposeChange");

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    answer(&visitor, &fields, &Notice::None).await
}

async fn answer(visitor: &Visitor, fields: &Fields, notice: &Notice) -> Response {
    visitor.page(&PLACE, notice, content(visitor, fields, notice).await)
}

async fn content(visitor: &Visitor, fields: &Fields, notice: &Notice) -> Result<Markup, Failure> {
    let listed = visitor
        .api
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
                    a href={ (PLACE.path) "?name=" (it.name) "#change" } { (it.name) }
                    small { " " (plain(&it.description)) }
                }
            },
            html! { (words::rule(it)) small { (words::others(it)) } },
            html! { @if it.schema_floor > 0 { (it.schema_floor) } @else { "none" } },
        ]
    });
    let widens = matches!(notice, Notice::Failed(it) if it.explained().reason == "WIDENS_ALLOW");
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
        (namespaces(visitor).await?)
        @if visitor.may(PUT.permissions) {
            (change(fields, chosen, widens))
            (floor(fields, widens))
        }
    })
}

async fn namespaces(visitor: &Visitor) -> Result<Markup, Failure> {
    let listed = visitor
        .api
        .list_namespaces(visitor.call(NAMESPACES)?, ListNamespacesRequest {});
    // Who may ask in one namespace doesn't learn of the others.
    let Some(listed) = known(listed.await)? else {
        return Ok(html! {});
    };
    let rows = listed
        .namespaces
        .iter()
        .zip(&listed.settings)
        .map(|(name, settings)| {
            vec![
                html! { strong { (name) } },
                html! { (words::settings(settings)) },
            ]
        });
    Ok(html! {
        section aria-labelledby="namespaces" {
            h2 #namespaces { "Namespaces" }
            (table("Namespaces", &["Namespace", "Settings"], rows))
        }
    })
}

/// The form that adds a purpose or changes one. `widens`: it was refused, since it takes two principals.
fn change(fields: &Fields, chosen: Option<&Purpose>, widens: bool) -> Markup {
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
                div.acts {
                    button.quiet type="submit" name="what" value="preview" { "Show what it would do" }
                    button type="submit" name="what" value="save" { "Save" }
                    @if widens && fields.has("rule") {
                        button type="submit" name="what" value="propose" { "Propose it to somebody else" }
                    }
                }
            }
        }
    }
}

fn floor(fields: &Fields, widens: bool) -> Markup {
    html! {
        section aria-labelledby="floor" {
            h2 #floor { "Schema floor" }
            p.soft { "Services that were built for an older version are refused, except for opt-outs." }
            form method="post" action=(PLACE.path) {
                div.row {
                    label { "Purpose" input name="of" value=(fields.get("of")) placeholder="all of them"; }
                    label { "Version" input name="version" inputmode="numeric" required value=(fields.get("version")); }
                }
                div.acts {
                    button.quiet type="submit" name="what" value="preview" { "Show whom it would refuse" }
                    button type="submit" name="what" value="save" { "Set" }
                    @if widens && fields.has("version") {
                        button type="submit" name="what" value="propose" { "Propose it to somebody else" }
                    }
                }
            }
        }
    }
}

pub async fn act(visitor: Visitor, fields: Fields) -> Response {
    let done = if fields.has("version") {
        set_floor(&visitor, &fields).await
    } else {
        put(&visitor, &fields).await
    };
    let kept = fields.get("what") == "preview" || done.is_err();
    let notice = Notice::of(done, |said| said);
    let fields = if kept { fields } else { Fields::default() };
    answer(&visitor, &fields, &notice).await
}

async fn put(visitor: &Visitor, fields: &Fields) -> Result<Markup, Failure> {
    let rule = fields.get("rule");
    let purpose = Purpose {
        name: fields.get("name").to_owned(),
        description: fields.get("description").to_owned(),
        default_deny: (rule != "essential").then_some(rule != "allow"),
        essential: rule == "essential",
        ..Purpose::default()
    };
    let name = purpose.name.clone();
    if fields.get("what") == "propose" {
        return propose(visitor, Change::Purpose(purpose)).await;
    }
    let dry_run = fields.get("what") == "preview";
    let request = PutPurposeRequest {
        request_id: String::new(),
        purpose: Some(purpose),
        dry_run,
    };
    let done = visitor.api.put_purpose(visitor.call(PUT)?, request).await?;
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
        p { "You can save this. Nothing is changed yet." }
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

async fn set_floor(visitor: &Visitor, fields: &Fields) -> Result<Markup, Failure> {
    let floor = SchemaFloor {
        purpose: fields.get("of").to_owned(),
        version: u32::try_from(fields.number("version")).unwrap_or(u32::MAX),
    };
    if fields.get("what") == "propose" {
        return propose(visitor, Change::Floor(floor)).await;
    }
    let dry_run = fields.get("what") == "preview";
    let request = SetSchemaFloorRequest {
        request_id: String::new(),
        floor: Some(floor),
        dry_run,
    };
    let done = visitor
        .api
        .set_schema_floor(visitor.call(FLOOR)?, request)
        .await?;
    Ok(html! {
        p { @if dry_run { "Nothing is changed yet." } @else if done.changed { "The floor is set." } @else { "The floor was that already." } }
        @if done.refused.is_empty() {
            p { "No service that called within the last day is below it." }
        } @else {
            p { "These services called within the last day with an older version, and are refused below the floor:" }
            ul { @for it in &done.refused { li { (it.service) ", version " (it.schema_version) } } }
        }
    })
}

async fn propose(visitor: &Visitor, change: Change) -> Result<Markup, Failure> {
    let request = ProposeChangeRequest {
        reason: String::new(),
        request_id: String::new(),
        change: Some(PendingChange {
            change: Some(change),
        }),
    };
    visitor
        .api
        .propose_change(visitor.call(PROPOSE)?, request)
        .await?;
    Ok(html! { p { "Proposed. It is made once somebody else approves it." } })
}
