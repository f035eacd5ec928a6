//! Changes of purposes, floors and namespaces: what one would do, in words, and proposing one to a second principal.

use maud::{Markup, html};
use refrain_admission::{Need, Permission, Touches};
use refrain_api::{
    convert::{self, answers},
    middleware::access::Row,
    status::Failure,
};
use refrain_domain::{Namespace, PurposeName, State};
use refrain_formats::words;
use refrain_proto::v1::{
    NamespaceChange, NamespaceSettings, PendingChange, ProposeChangeRequest, UndoImport,
    pending_change::Change,
};

use super::{
    frame::{Notice, names, sentence, time},
    visitor::Visitor,
};
use crate::fields::Fields;

pub const PROPOSE: Row = Row::of("RegistryService/ProposeChange");

/// The parent of a namespace that has none.
pub const NONE: &str = "-";

pub fn has_parent(settings: &NamespaceSettings) -> bool {
    !["", NONE].contains(&&*settings.parent)
}

/// What became of a form.
pub enum Outcome {
    Done(Markup),
    /// Nothing is changed: the form stays filled in.
    Shown(Markup),
    /// The same, and it takes a second principal.
    Widens(Markup),
}

/// Does with a change what the button says. `make` makes it, or with `true` tells more of what it would do.
pub async fn act<F>(
    visitor: &Visitor,
    fields: &Fields,
    change: Change,
    make: impl FnOnce(bool) -> F,
) -> Result<Outcome, Failure>
where
    F: Future<Output = Result<Markup, Failure>>,
{
    if fields.get("what") == "propose" {
        return propose(visitor, fields, change).await.map(Outcome::Done);
    }
    let effect = effect(visitor, &change).await?;
    if visitor.web.widens(visitor.call(PROPOSE)?, change).await? {
        return Ok(Outcome::Widens(html! {
            p { "Nothing is changed yet. This can turn a no into a yes, so somebody else has to approve it: " a href="#reason" { "say why, and propose it" } "." }
            p { (effect) }
        }));
    }
    if fields.get("what") == "save" {
        return make(false).await.map(Outcome::Done);
    }
    let more = make(true).await?;
    Ok(Outcome::Shown(
        html! { p { "Nothing is changed yet. You can save this alone." } p { (effect) } (more) },
    ))
}

/// What to say, what stays in the form, and whether the change is to be proposed.
pub fn told(outcome: Result<Outcome, Failure>, fields: Fields) -> (Notice, Fields, bool) {
    let proposes = fields.get("what") == "propose";
    match outcome {
        Ok(Outcome::Done(said)) => (Notice::Done(said), Fields::default(), false),
        Ok(Outcome::Shown(said)) => (Notice::Shown(said), fields, false),
        Ok(Outcome::Widens(said)) => (Notice::Shown(said), fields, true),
        Err(failure) => (Notice::Failed(failure), fields, proposes),
    }
}

/// The field for why something is proposed; earlier feature levels have no place for that.
pub fn reason(visitor: &Visitor, typed: &str) -> Markup {
    html! {
        @if visitor.web.authority().names_all() {
            label { "Why" small { "For whoever approves it, and for audits. No personal data." }
                input name="reason" required maxlength="1024" value=(typed);
            }
        }
    }
}

pub fn buttons(visitor: &Visitor, fields: &Fields, widens: bool) -> Markup {
    html! {
        @if widens { div #reason { (reason(visitor, fields.get("reason"))) } }
        div.acts {
            @if widens { button type="submit" name="what" value="propose" { "Propose it to somebody else" } }
            button.quiet type="submit" name="what" value="preview" formnovalidate[widens] { "Show what it would do" }
            @if !widens { button type="submit" name="what" value="save" { "Save" } }
        }
    }
}

pub async fn propose(
    visitor: &Visitor,
    fields: &Fields,
    change: Change,
) -> Result<Markup, Failure> {
    let request = ProposeChangeRequest {
        request_id: String::new(),
        change: Some(PendingChange {
            change: Some(change),
        }),
        reason: fields.get("reason").to_owned(),
    };
    visitor
        .web
        .propose_change(visitor.call(PROPOSE)?, request)
        .await?;
    Ok(html! { p { "Proposed. It is made once somebody else approves it." } })
}

/// What a change means for people and services.
pub async fn effect(visitor: &Visitor, change: &Change) -> Result<Markup, Failure> {
    let registry = visitor.web.authority().registry();
    Ok(html! {
        @match change {
            Change::Purpose(new) => {
                @if new.essential {
                    "Nobody could opt out of " (names([&new.name])) ", and no opt-out would count for it."
                } @else {
                    "For " (names([&new.name])) ", people who said nothing would be " (words::rule(new)) (words::others(new)) "."
                }
                @match PurposeName::parse(&new.name).ok().and_then(|it| registry.get(&it)).map(|it| answers::purpose(it, 0)) {
                    Some(old) => { " Today they are " (words::rule(&old)) (words::others(&old)) "." }
                    None => " The purpose is new.",
                }
            }
            Change::Floor(floor) => {
                @if floor.version == 0 { "Services would be answered whichever schema version they were built for" }
                @else { "Services would have to be built for schema version " (floor.version) " or a later one" }
                @if !floor.purpose.is_empty() { ", when they ask about " (names([&floor.purpose])) } "."
            }
            Change::Settings(it) => (of_settings(visitor, it).await?),
            Change::Unlink(_) => "These identifiers would lose the opt-outs that they have only through others of the same person.",
            Change::UndoImport(it) => {
                (import(visitor, it).await?)
                "People who are denied by this import alone would be allowed again. Nobody's own opt-out changes."
            }
        }
    })
}

/// Reads what a change in a namespace is about, for whoever may make it; none if that is gone.
async fn today<T>(
    visitor: &Visitor,
    namespace: &str,
    read: impl FnOnce(&State, &Namespace) -> Option<T>,
) -> Result<Option<T>, Failure> {
    let (namespace, call) = (convert::namespace(namespace)?, visitor.call(PROPOSE)?);
    let need = Need::within(Permission::Registry, &namespace, Touches::Any);
    let found = visitor
        .web
        .read(&call, need, |state, _| Ok(read(state, &namespace)));
    found.await
}

async fn of_settings(visitor: &Visitor, change: &NamespaceChange) -> Result<Markup, Failure> {
    let new = change.settings.clone().unwrap_or_default();
    let old = today(visitor, &change.namespace, |state, it| {
        state.namespace_settings(it).ok()
    });
    let old = old.await?.as_ref().map(answers::settings);
    Ok(html! {
        @if let Some(old) = old.as_ref().filter(|it| has_parent(it) && ![&*it.parent, ""].contains(&&*new.parent)) {
            strong { "The opt-outs of " (names([&old.parent])) " would stop holding here." } " "
        }
        (sentence(&words::settings(&new))) "."
        @if let Some(old) = &old { " Today, " (words::settings(old)) "." }
    })
}

async fn import(visitor: &Visitor, undo: &UndoImport) -> Result<Markup, Failure> {
    let found = today(visitor, &undo.namespace, |state, namespace| {
        let mut all = state.imports_into(namespace).ok()?.into_iter();
        all.find(|(id, ..)| id.to_string() == undo.import_id)
    });
    let found = found.await?;
    Ok(html! {
        @if let Some((id, import, _)) = found {
            (import.principal) " imported " (words::counted(import.next_row, "row"))
            @if let Some((list, _)) = &import.list { " of the list " (names([list])) }
            ", " (time(Some(&answers::timestamp(id.timestamp())))) ". "
        }
    })
}
