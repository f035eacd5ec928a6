//! The People page: a person's current decisions and history, and the actions that staff can take
//! on their behalf.

mod actions;
mod address;
mod consent;
mod decisions;
mod documents;
mod erasure;
mod identifiers;
mod linked;
mod lookup;
mod other_namespaces;
mod region;
mod reports;
mod request_dates;
mod rows;
mod timeline;
mod typos;
mod unlink;

use axum::{Router, response::Response, routing::get};
use maud::{Markup, html};

pub use self::lookup::PersonQuery;
use refrain_api::{
    convert::{self, responses},
    handler::erased,
    middleware::access::CallPolicy,
    rpcs::ApiRequest as _,
    status::Failure,
};
use refrain_auth::{
    Permission::{Check, Erase, ErasePerson, OptOut, Registry},
    Requirement,
};
use refrain_domain::{OverrideTerms, SubjectToken};
use refrain_formats::labels;
use refrain_proto::v1::{
    GetPreferencesRequest, GetPreferencesResponse, ListPurposesRequest, Reason, SetOptInRequest,
    SetOptOutRequest,
};

use self::{
    actions::{erase_form, opt_out_form},
    decisions::{Choice, ChoiceKind, has_record, topmost},
    lookup::{kind_label, kind_noun, looks_like_name, search_form, type_question},
    rows::Rows,
    timeline::Timeline,
};
use super::{
    components::{
        NavItem, Notice, capitalize, empty_state, error_notice, if_permitted, names, time,
        warning_notices,
    },
    events::PERSON_PATH,
    icons::Icon,
    titles::Titles,
    visitor::Visitor,
};
use crate::{WebState, console::namespaces, fields::Fields};
use axum::routing::MethodRouter;
use refrain_api::status::Input;

pub const NAV_ITEM: NavItem = NavItem {
    path: PERSON_PATH,
    name: "People",
    permissions: &[Check],
    equivalents: &[
        "refrain preferences --email ada@example.com",
        "refrain check --explain --email ada@example.com --purpose sale",
        "refrain history --email ada@example.com",
        "refrain processing --email ada@example.com",
        "refrain opt-out --email ada@example.com --all --channel phone --reference TICKET",
        "refrain identifiers link --email ada@example.com --email ada@example.org",
        "refrain identifiers link --email ada@example.com --region DE",
        "refrain erase --email ada@example.com",
        "POST /v1/{namespace}/preferences:query",
        "POST /v1/{namespace}/processing:query",
        "POST /v1/{namespace}/identifiers:link",
        "PATCH /v1/{namespace}/preferences",
    ],
};

/// The policy under which the page reads a person's state.
const LOOK_UP: CallPolicy = GetPreferencesRequest::POLICY;

/// Returns the page's routes. A GET request to an action URL shows the lookup page.
pub fn routes() -> Router<WebState> {
    Router::new()
        .route(NAV_ITEM.path, action(show))
        .route("/console/person/opt-out", action(actions::submit_opt_out))
        .route(consent::PATH, action(consent::submit))
        .route("/console/person/evidence", action(actions::read_evidence))
        .route("/console/person/erase", action(actions::erase_evidence))
        .route(documents::CONFIRMATION_PATH, action(documents::confirmation))
        .route(unlink::PATH, action(unlink::submit))
        .route(address::PATH, action(address::submit))
        .route(region::PATH, action(region::submit))
        .route(erasure::PATH, action(erasure::submit))
        .route(documents::DOSSIER_PATH, action(documents::dossier))
}

/// Returns the route of a form. Without a required namespace, it only shows the lookup page.
fn action<F>(submit: fn(Visitor, Fields) -> F) -> MethodRouter<WebState>
where
    F: Future<Output = Response> + Send + 'static,
{
    get(erased(show)).post(erased(move |visitor: Visitor, fields: Fields| async move {
        match namespaces::check_chosen(&visitor, &fields) {
            Ok(()) => submit(visitor, fields).await,
            Err(_) => show(visitor, fields).await,
        }
    }))
}

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    let mut person = PersonQuery::from_fields(&fields);
    let may_check = |name: &str| visitor.has_all_purposes(Check, name);
    if !fields.has("namespace") && !may_check(&person.namespace) {
        // Start in the user's own brand.
        let own = visitor.web.authority().with_local_state(|state| {
            state.namespaces().find(|name| may_check(name.as_str())).map(ToString::to_string)
        });
        person.namespace = own.unwrap_or(person.namespace);
    } else {
        person.namespace = namespaces::chosen_name(&visitor, &fields);
    }
    render_person(&visitor, &person, &fields, Notice::None).await
}

/// Renders the page for the person identified by `fields`, or only the search form if no identifier
/// was entered.
async fn render(visitor: &Visitor, fields: &Fields, notice: Notice) -> Response {
    render_person(visitor, &PersonQuery::from_fields(fields), fields, notice).await
}

async fn render_person(
    visitor: &Visitor,
    person: &PersonQuery,
    fields: &Fields,
    notice: Notice,
) -> Response {
    let search = search_form(visitor, person).await;
    let details = if person.value.is_empty() {
        let next_step = html! {
            "Enter an identifier to see the person's choices and history, record an opt-out for \
             them, or download a confirmation."
        };
        Ok(html! { section { (empty_state(Icon::PERSON, "Find a person", &next_step)) } })
    } else if person.namespace.is_empty() {
        Err(Input::NamespaceRequired.into())
    } else if person.kind.is_empty() {
        Ok(type_question(person))
    } else {
        // A form keeps the user's input until its action has succeeded.
        let cleared = Fields::default();
        let entered = if matches!(notice, Notice::Success(_)) { &cleared } else { fields };
        lookup_result(visitor, person, entered).await
    };
    // If the lookup fails, keep the search input and the notice from any preceding action.
    let (notice, details) = match (details, notice) {
        (Ok(details), notice) => (notice, details),
        (Err(failure), Notice::None) => (Notice::Failed(failure), html! {}),
        (Err(failure), previous) => (previous, error_notice(&failure)),
    };
    let content = html! {
        h1 {
            @if person.value.is_empty() { "Look up a person" } @else {
                (person.value) " " small { (kind_label(&person.kind)) }
            }
        }
        form hidden data-again method="post" action=(NAV_ITEM.path) {
            (person.hidden_inputs())
            input type="hidden" name="before" value=(fields.number("before"));
        }
        (search)
        (details)
    };
    visitor.page(&NAV_ITEM, &notice, Ok(content))
}

/// Renders all sections for one person.
async fn lookup_result(
    visitor: &Visitor,
    person: &PersonQuery,
    entered: &Fields,
) -> Result<Markup, Failure> {
    let (preferences, choices) = person.preferences(visitor).await?;
    let purposes = visitor.send(ListPurposesRequest {}).await?.purposes;
    // If one of the following sections fails to load, show the error in its place. The rest of the
    // page, including the opt-out form, remains usable.
    let or_error_notice = |lookup_result| {
        if_permitted(lookup_result)
            .map_or_else(|error| error_notice(&error), Option::unwrap_or_default)
    };
    let timeline = Timeline::page(visitor, person, entered.number("before")).await;
    let violations = timeline.as_ref().map_or(0, Timeline::violations);
    let has_reports = timeline.as_ref().is_ok_and(Timeline::has_reports);
    let linked = timeline.as_ref().map_or_default(Timeline::linked);
    let titles = Titles::new(visitor);
    let timeline =
        timeline.map(|timeline| timeline.render(visitor, person, &preferences, &titles, entered));
    let override_notices = or_error_notice(override_notices(visitor, person).await);
    let elsewhere = or_error_notice(other_namespaces::notice(visitor, person).await);
    let others = linked::load(visitor, person, &preferences).await;
    let others = others.unwrap_or_else(|failure| linked::Linked::failed(&failure));
    let rows =
        Rows { visitor, person, preferences: &preferences, linked: &others, titles: &titles };
    let rows = rows::load(visitor, person).await.map(|explained| rows.render(explained));
    let has_record = has_record(&preferences) || !linked.is_empty();
    let can_opt_out = visitor.may_in::<SetOptOutRequest>(&person.namespace);
    let can_opt_in = visitor.may_in::<SetOptInRequest>(&person.namespace);
    let can_link = !person.is_group(visitor) && visitor.has_all_purposes(OptOut, &person.namespace);
    let can_unlink = visitor.has_all_purposes(Registry, &person.namespace);
    let can_erase = visitor.has_all_purposes(Erase, &person.namespace);
    let can_erase_person = visitor.has_all_purposes(ErasePerson, &person.namespace);
    Ok(html! {
        (warnings(person, has_record))
        (warning_notices(&preferences.warnings))
        (elsewhere)
        (group_notice(visitor, person))
        section aria-labelledby="summary" {
            (summary(&preferences, &choices, violations, &linked, &others.denied))
            (others.notice)
            (override_notices)
            (or_error_notice(rows))
            (decisions::records(&preferences.preferences, &titles))
        }
        div.columns.person {
            (or_error_notice(timeline))
            @if can_opt_out { (opt_out_form(visitor, person, &purposes, entered)) }
        }
        @if can_link || can_unlink || can_opt_in || can_erase || can_erase_person {
            section aria-labelledby="more" {
                h2 #more { "Other actions" }
                @if can_opt_in {
                    (consent::form(visitor, person, &preferences, (&purposes, &others), entered))
                }
                @if can_link { (address::form(person, entered)) (region::form(person, entered)) }
                @if can_unlink { (unlink::form(visitor, person, entered)) }
                @if can_erase { (erase_form(person)) }
                @if can_erase_person { (erasure::form(person, entered)) }
            }
        }
        @if has_record || has_reports { (documents::buttons(visitor, person, &choices, entered)) }
    })
}

/// Explains whether the page's actions apply to a person or to a group.
fn group_notice(visitor: &Visitor, person: &PersonQuery) -> Markup {
    html! {
        @if person.is_group(visitor) {
            p.notice { "This is a group. Its opt-out denies every check that names it. Its opt-in \
                only revokes that opt-out, and gives no consent for its members." }
        } @else if let Some(group) = &person.group {
            form.notice method="post" action=(NAV_ITEM.path) {
                (group.hidden_inputs())
                p { "The decisions include the " (group.kind) " " strong { (group.value) }
                    ". Everything else on this page applies only to the person, and no action \
                     changes or erases the group." }
                button.quiet type="submit" { "View group" }
            }
        }
    }
}

/// Renders a notice for each active override that applies to this person. The notices are needed
/// because the decisions shown on the page ignore overrides.
async fn override_notices(visitor: &Visitor, person: &PersonQuery) -> Result<Markup, Failure> {
    let active = active_overrides(visitor, person).await?;
    let titles = Titles::new(visitor);
    Ok(html! {
        @for terms in &active {
            p.notice.warning {
                "An override allows " (names(&terms.services)) " to process data for "
                (titles.list(&terms.purposes)) " despite "
                @if terms.subject.is_some() {
                    "this person's earlier opt-outs"
                } @else {
                    "any opt-out"
                }
                " until " (time(Some(&responses::timestamp(terms.expires_at)))) "."
            }
        }
    })
}

async fn active_overrides(
    visitor: &Visitor,
    person: &PersonQuery,
) -> Result<Vec<OverrideTerms>, Failure> {
    let (web, call) = (&visitor.web, visitor.call(LOOK_UP)?);
    let namespace = convert::namespace(&person.namespace)?;
    let requirement = Requirement::over(Check, Some(&namespace));
    let details = web.read(&call, requirement, |state, at| {
        let tokens = web.tokens_at(state, &namespace, &person.identifiers())?;
        let belongs_to_person =
            |candidate: &SubjectToken| tokens.iter().any(|own| own.token == candidate.token);
        let active = state.overrides().filter(|entry| {
            entry.is_active(state.evaluation_time(at))
                && entry.terms.namespace == namespace
                && entry.terms.subject.as_ref().is_none_or(belongs_to_person)
        });
        Ok(active.map(|entry| entry.terms.clone()).collect::<Vec<_>>())
    });
    details.await
}

/// Renders warnings about an identifier that may not be the one that the user meant.
fn warnings(person: &PersonQuery, has_record: bool) -> Markup {
    let is_name = looks_like_name(&person.value);
    let suggestion = typos::suggestion(&person.value).filter(|_| person.kind == "email");
    html! {
        @if !has_record || is_name || suggestion.is_some() {
            div.notice.warning role="status" {
                @if !has_record {
                    p {
                        strong { "No record for this " (kind_noun(&person.kind)) ". " }
                        "It has no opt-out or opt-in in " (names([&person.namespace]))
                        ". Check the spelling before you record anything."
                    }
                }
                @if is_name {
                    p { "This looks like a name. An opt-out only works if your services check \
                        exactly this " (kind_noun(&person.kind)) "." }
                }
                @if let Some(suggestion) = suggestion {
                    form method="post" action=(NAV_ITEM.path) {
                        input type="hidden" name="namespace" value=(person.namespace);
                        "The domain may be mistyped. Did you mean "
                        button.link type="submit" name="who" value=(suggestion) {
                            (suggestion)
                        }
                        "?"
                    }
                }
            }
        }
    }
}

fn summary(
    preferences: &GetPreferencesResponse,
    choices: &[Choice],
    violations: usize,
    linked: &[String],
    still_denied: &[String],
) -> Markup {
    let is_bounce = |choice: &Choice| choice.record.as_ref().is_some_and(|record| record.bounce);
    let opted_out = topmost(choices, ChoiceKind::OptOut);
    let mut denials = choices.iter().filter(|choice| choice.kind == ChoiceKind::OptOut);
    let has_only_bounced = !opted_out.is_empty() && denials.all(is_bounce);
    let decisions = preferences.decisions.iter();
    let optional: Vec<_> = decisions.filter(|entry| entry.reason() != Reason::Essential).collect();
    let refused = choices.iter().filter(|choice| choice.kind == ChoiceKind::OptOut);
    let is_everything = !optional.is_empty() && refused.count() == optional.len();
    html! {
        h2 #summary {
            @if has_only_bounced { "Messages have bounced" }
            @else if is_everything { "Opted out of all non-essential purposes" }
            @else if opted_out.is_empty() && !still_denied.is_empty() { "A linked identifier is denied" }
            @else if opted_out.is_empty() { "No opt-outs" }
            @else { "Opted out of " (labels::pluralize(opted_out.len() as u64, "purpose")) }
        }
        dl {
            @if !linked.is_empty() {
                dt { "Other identifiers" } dd { (capitalize(&linked.join(", "))) }
            }
            @if !preferences.regions.is_empty() {
                dt { "Region" } dd { (preferences.regions.join(", ")) }
            }
            @let changes = preferences.preferences.iter();
            @if let Some(last) = changes.max_by_key(|record| record.revision) {
                dt { "Last change" } dd { (time(last.received_at.as_ref())) }
            }
            @if violations > 0 {
                dt { "Violations" }
                dd { a href="#timeline" { (labels::pluralize(violations as u64, "violation")) } }
            }
        }
    }
}
