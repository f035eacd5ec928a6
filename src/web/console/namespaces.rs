//! The Namespaces page: parent and child namespaces with their settings.

use axum::{extract::Path, response::Response};
use maud::{Markup, html};
use refrain_api::{
    convert::{self, responses},
    rpcs::ApiRequest as _,
    status::Failure,
};
use refrain_auth::{
    AccessScope,
    Permission::{Check, Registry},
    Requirement,
};
use refrain_config::pages::KnownNames;
use refrain_proto::v1::{
    AddNamespaceRequest, ConfigureNamespaceRequest, ListNamespacesRequest, NamespaceChange,
    NamespaceSettings, pending_change::Change,
};

use super::{
    changes::{self, FormOutcome, NO_PARENT, has_parent},
    components::{NavItem, Notice, capitalize, names, table},
    identifier_types::omitted_types,
    titles::Titles,
    visitor::Visitor,
};
use crate::{
    fields::Fields,
    preference_center::{self, PageContext},
};

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/namespaces",
    name: "Namespaces",
    permissions: &[Check],
    equivalents: &[
        "refrain namespace list",
        "refrain namespace add brand",
        "refrain namespace configure brand --parent company",
        "refrain namespace configure brand --group-types workspace",
        "GET /admin/v1/namespaces",
        "PUT /admin/v1/namespaces/{namespace}",
    ],
};

pub const PREVIEW_PATH: &str = "/console/namespaces/{namespace}/preview";

/// The form fields that can be emptied once their setting has a value.
const CLEARABLE: [&str; 5] =
    ["parent", "identifier_types", "type_aliases", "group_types", "family_purposes"];

async fn list_all(visitor: &Visitor) -> Result<Vec<(String, NamespaceSettings)>, Failure> {
    let response = visitor.send(ListNamespacesRequest {}).await?;
    Ok(response.namespaces.into_iter().zip(response.settings).collect())
}

/// Returns a namespace's declared identifier types, if the visitor may read them.
pub async fn declared_types(visitor: &Visitor, name: &str) -> Vec<String> {
    let mut namespaces = list_all(visitor).await.unwrap_or_default().into_iter();
    let found = namespaces.find(|(other, _)| other == name);
    found.unwrap_or_default().1.identifier_types
}

/// Returns the namespace selected in a form, or `default` if no namespace is selected.
pub fn selected_name(fields: &Fields) -> String {
    match fields.get("namespace") {
        "" => "default".to_owned(),
        named => named.to_owned(),
    }
}

/// Fails if a form has no namespace, and the visitor is unlikely to mean `default`.
pub fn check_chosen(visitor: &Visitor, fields: &Fields) -> Result<(), Failure> {
    if fields.get("namespace").is_empty() { visitor.web.check_implicit_namespace() } else { Ok(()) }
}

/// Like [`selected_name`], but returns an empty name if the visitor has yet to choose one.
pub fn chosen_name(visitor: &Visitor, fields: &Fields) -> String {
    check_chosen(visitor, fields).map_or_default(|()| selected_name(fields))
}

/// Renders a namespace dropdown, or nothing if there is only one namespace. Falls back to a text
/// input if the namespaces cannot be listed.
pub async fn selector(visitor: &Visitor, selected_name: &str) -> Markup {
    let namespaces = list_all(visitor).await;
    html! {
        @match namespaces {
            Ok(namespaces) if namespaces.len() == 1 => {}
            Ok(namespaces) => label {
                "Namespace"
                select name="namespace" required {
                    @if selected_name.is_empty() { option value="" { "Choose…" } }
                    @for (name, _) in &namespaces {
                        option selected[name == selected_name] { (name) }
                    }
                }
            },
            Err(_) => label { "Namespace" input name="namespace" required value=(selected_name); },
        }
    }
}

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    visitor.page(&NAV_ITEM, &Notice::None, content(&visitor, &fields, false).await)
}

pub async fn preview(visitor: Visitor, ctx: PageContext, Path(name): Path<String>) -> Response {
    match authorize_preview(&visitor, &name).await {
        Ok(()) => preference_center::preview(ctx, name),
        Err(failure) => visitor.page(&NAV_ITEM, &Notice::None, Err(failure)),
    }
}

/// Checks that the visitor has the `check` permission in the namespace, and that it exists.
async fn authorize_preview(visitor: &Visitor, name: &str) -> Result<(), Failure> {
    let call = visitor.call(ListNamespacesRequest::POLICY)?;
    let namespace = convert::namespace(name)?;
    let requirement = Requirement::within(Check, &namespace, AccessScope::Any);
    visitor
        .web
        .read(&call, requirement, |state, _| state.namespace_settings(&namespace).map(drop))
        .await?;
    visitor.ensure_valid()
}

/// Renders a warning for each name in the pages file that is not registered.
fn unknown_names(visitor: &Visitor, namespaces: &[(String, NamespaceSettings)]) -> Markup {
    let pages = visitor.web.parts().pages.current();
    let problems = pages.unknown_names(&KnownNames {
        namespaces: namespaces.iter().map(|(name, _)| name.clone()).collect(),
        registry: visitor.web.authority().registry(),
    });
    html! {
        @if !problems.is_empty() {
            div.notice.warning {
                p { "These entries in the pages file have no effect. Correct or add the names." }
                ul { @for problem in &problems { li { (problem.replace('`', "")) } } }
            }
        }
    }
}

async fn content(
    visitor: &Visitor,
    fields: &Fields,
    needs_approval: bool,
) -> Result<Markup, Failure> {
    let mut namespaces = list_all(visitor).await?;
    namespaces.sort_by_cached_key(|(name, settings)| {
        if has_parent(settings) { (settings.parent.clone(), true) } else { (name.clone(), false) }
    });
    let titles = Titles::new(visitor);
    let can_edit = |name: &str| visitor.has_all_purposes(Registry, name);
    let rows = namespaces.iter().map(|(name, settings)| {
        vec![
            html! {
                div."depth-1"[has_parent(settings)] {
                    @if can_edit(name) {
                        a href={ (NAV_ITEM.path) "?name=" (name) "#change" } { (name) }
                    } @else {
                        (name)
                    }
                }
            },
            html! {
                @for clause in titles.settings(settings).split("; ") {
                    div { (capitalize(clause)) "." }
                }
            },
            html! {
                a href={ (NAV_ITEM.path) "/" (name) "/preview" }
                    aria-label={ "Preview the preference center of " (name) } { "Preview" }
            },
        ]
    });
    let selected_name =
        namespaces.iter().find(|(name, _)| name == fields.get("name") && can_edit(name));
    Ok(html! {
        h1 { "Namespaces" }
        p.soft { "Use namespaces to keep the data of different companies or brands separate. An \
            opt-out recorded in a namespace also applies to all of its child namespaces." }
        (unknown_names(visitor, &namespaces))
        section { (table("Namespaces", &["Namespace", "Settings", "Preference center"], rows)) }
        @if visitor.may::<AddNamespaceRequest>() {
            @if let Some((name, settings)) = selected_name {
                (edit_form(fields, name, settings, needs_approval))
            }
            section {
                form.row method="post" action=(NAV_ITEM.path) {
                    label {
                        "New namespace name" input name="new" required value=(fields.get("new"));
                    }
                    button type="submit" { "Add namespace" }
                }
            }
        }
    })
}

fn edit_form(
    fields: &Fields,
    name: &str,
    current: &NamespaceSettings,
    needs_approval: bool,
) -> Markup {
    let days = current.ask_again_after_days().to_string();
    let parent = if has_parent(current) { &current.parent } else { "" };
    let inputs = [
        ("parent", "Parent namespace", parent),
        ("gpc", "Global Privacy Control purposes", &current.gpc_purposes.join(" ")),
        ("linked", "Linked identifier types", &current.linked_types.join(" ")),
        ("days", "Days to wait after an opt-out before asking for consent again", &days),
        ("country", "Default phone country", &current.phone_country),
        (
            "identifier_types",
            "Declared identifier types (leave empty to accept any)",
            &current.identifier_types.join(" "),
        ),
        (
            "type_aliases",
            "Type aliases, such as account_id=account",
            &current.type_aliases.join(" "),
        ),
        ("group_types", "Group types, such as workspace", &current.group_types.join(" ")),
    ];
    let family = (!has_parent(current)).then(|| {
        let label = "Purposes whose opt-outs apply in all child namespaces, wherever they arrive";
        ("family_purposes", label, current.family_purposes.join(" "))
    });
    let family = family.as_ref().map(|(field, label, value)| (*field, *label, value.as_str()));
    html! {
        section #change {
            h2 { "Edit " (name) }
            form method="post" action=(NAV_ITEM.path) {
                input type="hidden" name="name" value=(name);
                @for (field, label, current) in inputs.into_iter().chain(family) {
                    @let can_clear = CLEARABLE.contains(&field);
                    label { (label)
                        input name=(field) required[!can_clear && !current.is_empty()]
                            value=(if fields.has("what") { fields.get(field) } else { current });
                    }
                }
                @let inherits = devices_inherit(fields).or(current.devices_inherit) == Some(true);
                label { "Devices inherit the opt-outs of their users"
                    select name="devices_inherit" {
                        option value="yes" selected[inherits] { "Yes" }
                        option value="no" selected[!inherits] { "No" }
                    }
                }
                (changes::buttons(fields, needs_approval))
            }
        }
    }
}

fn devices_inherit(fields: &Fields) -> Option<bool> {
    fields.has("devices_inherit").then(|| fields.get("devices_inherit") != "no")
}

pub async fn submit(visitor: Visitor, fields: Fields) -> Response {
    let (notice, fields, needs_approval) =
        changes::form_state(handle_form(&visitor, &fields).await, fields);
    visitor.page(&NAV_ITEM, &notice, content(&visitor, &fields, needs_approval).await)
}

async fn handle_form(visitor: &Visitor, fields: &Fields) -> Result<FormOutcome, Failure> {
    if !fields.has("name") {
        let request = AddNamespaceRequest {
            request_id: String::new(),
            namespace: fields.get("new").to_owned(),
        };
        let response = visitor.send(request).await?;
        let message = if response.changed { " was added." } else { " already exists." };
        return Ok(FormOutcome::Submitted(html! { p { (names([fields.get("new")])) (message) } }));
    }
    let namespace = fields.get("name").to_owned();
    let parent = if fields.has("parent") { fields.get("parent") } else { NO_PARENT };
    let current = changes::read_current(visitor, &namespace, |state, namespace| {
        Some(responses::settings(&state.namespace_settings(namespace).ok()?))
    });
    let current = current.await?.unwrap_or_default();
    // The API needs a reserved word to empty a list.
    let list_or = |field: &str, current: &[String], reserved: &str| {
        let mut list = fields.split_list(field);
        if list.is_empty() && !current.is_empty() && fields.pairs().any(|(key, _)| key == field) {
            list.push(reserved.to_owned());
        }
        list
    };
    // Even an unchanged list would require feature level 20.
    let groups = list_or("group_types", &current.group_types, "none");
    let settings = Some(NamespaceSettings {
        gpc_purposes: fields.split_list("gpc"),
        linked_types: fields.split_list("linked"),
        ask_again_after_days: fields.optional_number("days")?,
        parent: parent.to_owned(),
        phone_country: fields.get("country").to_uppercase(),
        identifier_types: list_or("identifier_types", &current.identifier_types, "any"),
        type_aliases: list_or("type_aliases", &current.type_aliases, "none"),
        group_types: if groups == current.group_types { Vec::new() } else { groups },
        family_purposes: list_or("family_purposes", &current.family_purposes, "none"),
        devices_inherit: devices_inherit(fields),
    });
    let change = Change::Settings(NamespaceChange {
        namespace: namespace.clone(),
        settings: settings.clone(),
    });
    let apply = |dry_run| async move {
        if dry_run {
            return Ok(
                html! { @if parent != NO_PARENT { p { "Setting a new parent namespace invalidates \
                stored subject tokens (hashed identifiers). Services must fetch new tokens, \
                because requests that use the old tokens are rejected." } } },
            );
        }
        let omitted = omitted_types(visitor, &namespace, settings.as_ref()).await;
        let request = ConfigureNamespaceRequest { request_id: String::new(), namespace, settings };
        visitor.send(request).await?;
        Ok(html! { p { "Settings saved." } p { (omitted) } })
    };
    changes::submit(visitor, fields, change, apply).await
}
