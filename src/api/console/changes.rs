//! Changes of purposes, floors and namespaces: what one would do, in words, and proposing one to a second principal.

use maud::{Markup, html};

use super::{
    frame::{Notice, names, sentence},
    visitor::Visitor,
};
use crate::{
    api::{convert::answers, fields::Fields, middleware::access::Row, status::Failure},
    domain::PurposeName,
    proto::v1::{PendingChange, ProposeChangeRequest, pending_change::Change},
    words,
};

pub const PROPOSE: Row = Row::of("RegistryService/ProposeChange");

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
    let effect = effect(visitor, &change);
    if visitor.api.widens(visitor.call(PROPOSE)?, change).await? {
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
        @if visitor.api.authority().names_all() {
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
        .api
        .propose_change(visitor.call(PROPOSE)?, request)
        .await?;
    Ok(html! { p { "Proposed. It is made once somebody else approves it." } })
}

/// What a change means for people and services.
pub fn effect(visitor: &Visitor, change: &Change) -> Markup {
    let registry = visitor.api.authority().registry();
    html! {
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
            Change::Settings(it) => { (sentence(&words::settings(&it.settings.clone().unwrap_or_default()))) "." }
            Change::Unlink(_) => "These identifiers would lose the opt-outs that they have only through others of the same person.",
            Change::UndoImport(_) => "People who are denied by this import alone would be allowed again. Nobody's own opt-out changes.",
        }
    }
}
