//! Namespaces as a tree of companies and their brands, with their settings.

use axum::response::Response;
use maud::{Markup, html};
use refrain_admission::Permission::Check;
use refrain_api::{middleware::access::Row, status::Failure};
use refrain_formats::words;
use refrain_proto::v1::{
    AddNamespaceRequest, ConfigureNamespaceRequest, ListNamespacesRequest, NamespaceChange,
    NamespaceSettings, pending_change::Change,
};

use super::{
    changes::{self, NONE, Outcome, has_parent},
    frame::{Notice, Place, names, sentence, table},
    visitor::Visitor,
};
use crate::fields::Fields;

pub const PLACE: Place = Place {
    path: "/console/namespaces",
    name: "Namespaces",
    permissions: &[Check],
    elsewhere: &[
        "refrain namespace list",
        "refrain namespace add brand",
        "refrain namespace configure brand --parent company",
        "GET /admin/v1/namespaces",
        "PUT /admin/v1/namespaces/{namespace}",
    ],
};

const LIST: Row = Row::of("RegistryService/ListNamespaces");
const ADD: Row = Row::of("RegistryService/AddNamespace");
const CONFIGURE: Row = Row::of("RegistryService/ConfigureNamespace");

async fn all(visitor: &Visitor) -> Result<Vec<(String, NamespaceSettings)>, Failure> {
    let listed = visitor
        .web
        .list_namespaces(visitor.call(LIST)?, ListNamespacesRequest {})
        .await?;
    Ok(listed.namespaces.into_iter().zip(listed.settings).collect())
}

/// The namespace that a form names.
pub fn chosen(fields: &Fields) -> String {
    match fields.get("namespace") {
        "" => "default".to_owned(),
        named => named.to_owned(),
    }
}

/// The field for it; nothing if there is only one. Whoever may not list them types the name.
pub async fn choice(visitor: &Visitor, chosen: &str) -> Markup {
    let all = all(visitor).await;
    html! {
        @match all {
            Ok(all) if all.len() == 1 => {}
            Ok(all) => label { "Namespace" select name="namespace" { @for (name, _) in &all { option selected[name == chosen] { (name) } } } },
            Err(_) => label { "Namespace" input name="namespace" value=(chosen); },
        }
    }
}

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    visitor.page(
        &PLACE,
        &Notice::None,
        content(&visitor, &fields, false).await,
    )
}

async fn content(visitor: &Visitor, fields: &Fields, widens: bool) -> Result<Markup, Failure> {
    let mut all = all(visitor).await?;
    all.sort_by_cached_key(|(name, it)| {
        if has_parent(it) {
            (it.parent.clone(), true)
        } else {
            (name.clone(), false)
        }
    });
    let may = visitor.may(CONFIGURE.permissions);
    let rows = all.iter().map(|(name, settings)| {
        vec![
            html! {
                div."depth-1"[has_parent(settings)] {
                    @if may { a href={ (PLACE.path) "?name=" (name) "#change" } { (name) } } @else { (name) }
                }
            },
            html! { (sentence(&words::settings(settings))) "." },
        ]
    });
    let chosen = all.iter().find(|(name, _)| name == fields.get("name"));
    Ok(html! {
        h1 { "Namespaces" }
        p.soft { "Companies and their brands. An opt-out holds in its namespace, and in those below it." }
        section { (table("Namespaces", &["Namespace", "Settings"], rows)) }
        @if may {
            @if let Some((name, settings)) = chosen { (change(visitor, fields, name, settings, widens)) }
            section {
                form.row method="post" action=(PLACE.path) {
                    label { "Name of a new namespace" input name="new" required value=(fields.get("new")); }
                    button type="submit" { "Add" }
                }
            }
        }
    })
}

fn change(
    visitor: &Visitor,
    fields: &Fields,
    name: &str,
    stands: &NamespaceSettings,
    widens: bool,
) -> Markup {
    let days = stands.ask_again_after_days().to_string();
    let parent = if has_parent(stands) {
        &stands.parent
    } else {
        ""
    };
    let each = [
        ("parent", "Namespace above it", parent),
        (
            "gpc",
            "What Global Privacy Control opts out of",
            &stands.gpc_purposes.join(" "),
        ),
        (
            "linked",
            "Types of identifiers that belong to one person",
            &stands.linked_types.join(" "),
        ),
        (
            "days",
            "Days after an opt-out until a person may be asked again",
            &days,
        ),
        (
            "country",
            "Country of telephone numbers without a country code",
            &stands.phone_country,
        ),
    ];
    html! {
        section #change {
            h2 { "Change " (name) }
            form method="post" action=(PLACE.path) {
                input type="hidden" name="name" value=(name);
                @for (field, label, stands) in each {
                    // Only the parent can be taken away.
                    label { (label)
                        input name=(field) required[field != "parent" && !stands.is_empty()] value=(if fields.has("what") { fields.get(field) } else { stands });
                    }
                }
                (changes::buttons(visitor, fields, widens))
            }
        }
    }
}

pub async fn act(visitor: Visitor, fields: Fields) -> Response {
    let (notice, fields, widens) = changes::told(take(&visitor, &fields).await, fields);
    visitor.page(&PLACE, &notice, content(&visitor, &fields, widens).await)
}

async fn take(visitor: &Visitor, fields: &Fields) -> Result<Outcome, Failure> {
    if !fields.has("name") {
        let request = AddNamespaceRequest {
            request_id: String::new(),
            namespace: fields.get("new").to_owned(),
        };
        let done = visitor
            .web
            .add_namespace(visitor.call(ADD)?, request)
            .await?;
        let said = if done.changed {
            " is added."
        } else {
            " was there already."
        };
        return Ok(Outcome::Done(
            html! { p { (names([fields.get("new")])) (said) } },
        ));
    }
    let namespace = fields.get("name").to_owned();
    let parent = if fields.has("parent") {
        fields.get("parent")
    } else {
        NONE
    };
    let settings = Some(NamespaceSettings {
        gpc_purposes: fields.words("gpc"),
        linked_types: fields.words("linked"),
        ask_again_after_days: fields.typed("days")?,
        parent: parent.to_owned(),
        phone_country: fields.get("country").to_uppercase(),
    });
    let change = Change::Settings(NamespaceChange {
        namespace: namespace.clone(),
        settings: settings.clone(),
    });
    let make = |dry_run| async move {
        if dry_run {
            return Ok(
                html! { @if parent != NONE { p { "If the namespace above it is new, services that store tokens are refused until they get them again." } } },
            );
        }
        let request = ConfigureNamespaceRequest {
            request_id: String::new(),
            namespace,
            settings,
        };
        visitor
            .web
            .configure_namespace(visitor.call(CONFIGURE)?, request)
            .await?;
        Ok(html! { p { "The settings are saved." } })
    };
    changes::act(visitor, fields, change, make).await
}
