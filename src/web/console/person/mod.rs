//! A person: what her data may be used for and why, how that came about, and the changes that support makes for her.

mod acts;
mod history;
mod reported;
mod who;

use std::collections::HashMap;

use axum::{Router, response::Response, routing::get};
use maud::{Markup, html};

pub use self::who::Who;
use refrain_admission::{Need, Permission::Check};
use refrain_api::{convert::answers, middleware::access::Row, status::Failure};
use refrain_domain::{SubjectToken, plain};
use refrain_formats::words;
use refrain_proto::v1::{
    Change, Decision, GetPreferencesResponse, ListPurposesRequest, Preference, Purpose,
    PurposeDecision, Reason,
};

use self::{
    acts::{ERASE, OPT_IN, OPT_OUT, erase, opt_in},
    who::{named_kind, search},
};
use super::{
    frame::{Notice, Place, day, failed, known, names, sentence, table, time},
    visitor::Visitor,
};
use crate::{WebState, fields::Fields};

pub const PLACE: Place = Place {
    path: "/console/person",
    name: "Person",
    permissions: &[Check],
    elsewhere: &[
        "refrain preferences --email ada@example.com",
        "refrain history --email ada@example.com",
        "refrain processing --email ada@example.com",
        "refrain opt-out --email ada@example.com --all",
        "POST /v1/{namespace}/preferences:query",
        "POST /v1/{namespace}/processing:query",
        "PATCH /v1/{namespace}/preferences",
    ],
};

const LOOK_UP: Row = Row::of("PreferenceService/GetPreferences");
const PURPOSES: Row = Row::of("RegistryService/ListPurposes");

/// The address of an act, opened anew, shows the page.
pub fn routes() -> Router<WebState> {
    Router::new()
        .route(PLACE.path, get(show).post(show))
        .route("/console/person/opt-out", get(show).post(acts::stop))
        .route("/console/person/opt-in", get(show).post(acts::agree))
        .route("/console/person/evidence", get(show).post(acts::prove))
        .route("/console/person/erase", get(show).post(acts::forget))
}

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    answer(&visitor, &fields, Notice::None).await
}

/// The page about whom the fields name, or how to look somebody up.
async fn answer(visitor: &Visitor, fields: &Fields, notice: Notice) -> Response {
    let who = Who::of(fields);
    let search = search(visitor, &who).await;
    let found = if who.value.is_empty() {
        Ok(html! {})
    } else if who.kind.is_empty() {
        Ok(
            html! { p.notice role="status" { "Is that a telephone number or an account? Choose which, and look it up again." } },
        )
    } else {
        found(visitor, &who, fields.number("before")).await
    };
    // What was typed in isn't lost where it can't be looked up, nor what was done before.
    let (notice, found) = match (found, notice) {
        (Ok(found), notice) => (notice, found),
        (Err(failure), Notice::None) => (Notice::Failed(failure), html! {}),
        (Err(failure), done) => (done, failed(&failure)),
    };
    let content = html! {
        h1 {
            @if who.value.is_empty() { "Look somebody up" } @else {
                (plain(&who.value)) " " small { (named_kind(&who.kind)) }
            }
        }
        form hidden data-again method="post" action=(PLACE.path) { (who.hidden()) input type="hidden" name="before" value=(fields.number("before")); }
        (search)
        (found)
    };
    visitor.page(&PLACE, &notice, Ok(content))
}

/// What there is of a person.
async fn found(visitor: &Visitor, who: &Who, before: u64) -> Result<Markup, Failure> {
    let request = who.question(visitor);
    let standing = visitor.web.get_preferences(visitor.call(LOOK_UP)?, request);
    let standing = standing.await?;
    let purposes = visitor
        .web
        .list_purposes(visitor.call(PURPOSES)?, ListPurposesRequest {});
    let purposes = purposes.await?.purposes;
    // She can be opted out also if one of these can't be read.
    let part = |found| known(found).map_or_else(|it| failed(&it), Option::unwrap_or_default);
    let history = part(history::of(visitor, who, before).await);
    let reported = part(reported::of(visitor, who, &standing).await);
    let suspended = part(suspended(visitor, who).await);
    Ok(html! {
        (reported)
        section aria-labelledby="decisions" {
            h2 #decisions { (summary(&standing.decisions)) }
            (suspended)
            (decisions(visitor, who, &standing, &purposes))
            (records(&standing.preferences))
        }
        @if visitor.may(OPT_IN.permissions) { (opt_in(visitor, who, &standing, &purposes)) }
        (history)
        @if visitor.may(ERASE.permissions) { (erase(who)) }
    })
}

/// The overrides that can turn a no below into a yes: decisions are shown without them.
async fn suspended(visitor: &Visitor, who: &Who) -> Result<Markup, Failure> {
    let (web, call) = (&visitor.web, visitor.call(LOOK_UP)?);
    let subject = web.subject(&who.namespace, who.identifiers())?;
    let need = Need::over(Check, Some(&subject.namespace));
    let found = web.read(&call, need, |state, at| {
        let is_hers = |one: &SubjectToken| subject.tokens.iter().any(|it| it.token == one.token);
        let all = state.overrides().filter(|it| {
            it.is_active(state.judged_at(at))
                && it.terms.namespace == subject.namespace
                && it.terms.subject.as_ref().is_none_or(is_hers)
        });
        Ok(all.map(|it| it.terms.clone()).collect::<Vec<_>>())
    });
    let all = found.await?;
    Ok(html! {
        @for terms in &all {
            p.notice {
                "An override lets " (names(&terms.services)) " go on with " (names(&terms.purposes)) " in spite of "
                @if terms.subject.is_some() { "this person's earlier opt-outs" } @else { "any opt-out" }
                ", until " (time(Some(&answers::timestamp(terms.expires_at)))) "."
            }
        }
    })
}

fn summary(decisions: &[PurposeDecision]) -> String {
    let denied = decisions
        .iter()
        .filter(|it| it.decision() != Decision::Allow);
    match (denied.count(), decisions.len()) {
        (0, _) => "This person's data may be used for every purpose.".to_owned(),
        (denied, all) if denied == all => {
            "This person's data may not be used for any purpose.".to_owned()
        }
        (denied, all) => {
            format!("This person's data may not be used for {denied} of {all} purposes.")
        }
    }
}

fn decisions(
    visitor: &Visitor,
    who: &Who,
    standing: &GetPreferencesResponse,
    purposes: &[Purpose],
) -> Markup {
    let may_stop = visitor.may(OPT_OUT.permissions);
    let described: HashMap<&str, &Purpose> =
        purposes.iter().map(|it| (it.name.as_str(), it)).collect();
    let rows = standing.decisions.iter().map(|decided| {
        let purpose = described.get(decided.purpose.as_str());
        let record = deciding(standing, decided);
        let allowed = decided.decision() == Decision::Allow;
        let essential = purpose.is_some_and(|it| it.essential);
        let depth = decided.purpose.matches('.').count();
        let name = html! {
            div class={ "depth-" (depth) } {
                @if may_stop && !essential {
                    label.tick {
                        input type="checkbox" name="purpose" value=(decided.purpose);
                        (named(&decided.purpose, purpose))
                    }
                } @else {
                    (named(&decided.purpose, purpose))
                }
            }
        };
        let verdict = html! {
            @if allowed { span.yes { "Yes" } } @else { span.no { "No" } }
        };
        let regional = purpose.filter(|it| decided.reason() == Reason::DefaultDeny && !it.regions.is_empty());
let why = html! {
            (why(decided, record))
            @if let Some(it) = regional { small.more { "A service that knows where they live may be told yes: " (words::rule(it)) "." } }
        };
vec![name, verdict, why]
    });
    let table = table("Decisions", &["Purpose", "May we?", "Why"], rows);
    html! {
        @if may_stop {
            form method="post" action="/console/person/opt-out" {
                (who.hidden())
                div.acts {
                    button.quiet type="submit" name="what" value="ticked" { "Opt out of what is ticked" }
                    button type="submit" name="what" value="all" { "Opt out of everything" }
                }
                (table)
            }
        } @else {
            (table)
        }
    }
}

/// The record that decides: of those that one event has set, the one that covers the purpose.
fn deciding<'a>(
    standing: &'a GetPreferencesResponse,
    decided: &PurposeDecision,
) -> Option<&'a Preference> {
    let set = standing
        .preferences
        .iter()
        .filter(|it| it.event_id == decided.event_id);
    set.max_by_key(|it| {
        (
            decided.purpose.starts_with(&it.purpose),
            it.purpose.starts_with(&decided.purpose),
        )
    })
}

/// All that stands for her, also what decides nothing at the moment.
fn records(all: &[Preference]) -> Markup {
    let rows = all.iter().map(|it| {
        let says = match it.change() {
            _ if it.unconfirmed => "Yes, not confirmed yet",
            Change::OptIn => "Yes",
            Change::OptOut | Change::Unspecified => "No",
        };
        vec![
            names([&it.purpose]),
            html! { (says) @if it.valid_until.is_some() { ", until " (time(it.valid_until.as_ref())) } },
            html! {
                @if !it.list.is_empty() { "The list " (names([&it.list])) } @else if it.signalled { "Their browser" } @else { "The person" }
            },
            time(it.received_at.as_ref()),
        ]
    });
    html! {
        @if !all.is_empty() {
            details { summary { "Record by record" } (table("Records", &["Purpose", "Says", "From", "Since"], rows)) }
        }
    }
}

fn named(name: &str, purpose: Option<&&Purpose>) -> Markup {
    let description = purpose
        .map(|it| it.description.as_str())
        .unwrap_or_default();
    html! {
        (name)
        @if !description.is_empty() { small.more { (plain(description)) } }
    }
}

fn why(decided: &PurposeDecision, record: Option<&Preference>) -> Markup {
    let why = words::why(decided.reason());
    html! {
        (sentence(why))
        @if let Some(record) = record {
            @if !record.list.is_empty() {
                ", by the list " code { (plain(&record.list)) }
            } @else if record.signalled {
                ", by a signal of their browser"
            }
            ", " (time(record.received_at.as_ref()))
            @if record.purpose == "*" { ", for everything" }
            @else if record.purpose != decided.purpose { ", for " code { (record.purpose) } }
        }
        @if let Some(at) = &decided.ask_again_at {
            small.more { "Don't ask them again before " (day(at)) "." }
        }
    }
}
