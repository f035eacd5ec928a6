//! Erasure of a person: the preview, and the erasure itself.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::rpcs::ApiRequest as _;
use refrain_formats::labels;
use refrain_proto::v1::{ErasePersonRequest, ErasePersonResponse};

use super::{PersonQuery, documents::language_selector, render};
use crate::{
    console::{components::Notice, visitor::Visitor},
    download::download,
    fields::Fields,
};

pub const PATH: &str = "/console/person/erasure";

/// The names and labels of the checkboxes that change the scope of an erasure.
const OPTIONS: [(&str, &str); 3] = [
    ("named", "Erase only this identifier, and only in this namespace"),
    ("linked", "Include linked identifiers that others use too"),
    ("accounts", "Include all accounts that share these identifiers"),
];

pub fn form(person: &PersonQuery, entered: &Fields) -> Markup {
    let is_open = entered.has("erasure");
    html! {
        details open[is_open] {
            summary { "Erase this person" }
            p { "Use this for a deletion request. It removes the person's consents, evidence, links \
                and history, and keeps only an opt-out of all purposes. It covers their linked \
                identifiers and all related namespaces. A preview comes first." }
            form method="post" action=(PATH) {
                (person.hidden_inputs())
                input type="hidden" name="erasure" value="yes";
                @for (name, label) in OPTIONS {
                    @let is_checked = is_open && entered.has(name);
                    label.tick { input type="checkbox" name=(name) value="yes" checked[is_checked]; (label) }
                }
                button.quiet type="submit" { "Preview erasure" }
            }
        }
    }
}

fn details(erasure: &ErasePersonResponse) -> Markup {
    html! { dl { @for (name, value) in labels::erasure(erasure) { dt { (name) } dd { (value) } } } }
}

fn preview(
    visitor: &Visitor,
    person: &PersonQuery,
    fields: &Fields,
    erasure: &ErasePersonResponse,
) -> Markup {
    let is_offered = [false, erasure.other_identifiers > 0, erasure.needs_several_accounts];
    let chosen = html! {
        (person.hidden_inputs())
        @for (name, _) in OPTIONS {
            @if fields.has(name) { input type="hidden" name=(name) value="yes"; }
        }
    };
    html! {
        p { strong { "Nothing has been erased yet." } " The erasure cannot be undone. It would cover:" }
        (details(erasure))
        @if visitor.web.parts().pages.current().brand(&person.namespace).name.is_empty() {
            p { "The confirmation will name no company until an administrator sets one in the pages file." }
        }
        @if erasure.needs_several_accounts {
            p { "To erase only one customer, name their account and all of their identifiers in one "
                code { "refrain erase" } " command." }
        }
        form method="post" action=(PATH) {
            (chosen)
            input type="hidden" name="request" value=(erasure.request_id);
            (language_selector(visitor, fields.get("language")))
            div.acts {
                @for ((name, label), is_offered) in OPTIONS.into_iter().zip(is_offered) {
                    @if is_offered && !fields.has(name) { button.quiet type="submit" name=(name) value="yes" { (label) } }
                }
                @if !erasure.needs_several_accounts {
                    button.stop type="submit" name="scope" value=(erasure.scope) { "Erase permanently" }
                }
            }
        }
    }
}

/// Previews the erasure, or performs it if the form contains the scope of a preview.
pub async fn submit(visitor: Visitor, fields: Fields) -> Response {
    let (person, is_preview) = (PersonQuery::from_fields(&fields), !fields.has("scope"));
    let request = ErasePersonRequest {
        // With the preview's ID, a reload shows the same confirmation.
        request_id: if is_preview { String::new() } else { fields.get("request").to_owned() },
        namespace: person.namespace.clone(),
        identifiers: person.identifiers(),
        linked: fields.has("linked"),
        related_namespaces: false,
        whole_person: !fields.has("named"),
        several_accounts: fields.has("accounts"),
        preview: is_preview,
        scope: fields.get("scope").to_owned(),
    };
    let erased = async {
        let call = visitor.call(ErasePersonRequest::POLICY)?;
        visitor.web.erase_person_in_language(call, request, fields.get("language")).await
    };
    let notice = match erased.await {
        Ok(erasure) if is_preview => Notice::Preview(preview(&visitor, &person, &fields, &erasure)),
        Ok(erasure) => Notice::Success(html! {
            p { strong { "The person was erased." } " Only an opt-out of all purposes remains." }
            (details(&erasure))
            @if erasure.other_identifiers > 0 {
                p { "The linked identifiers were not erased. They may be another customer's, so erase them only if they are this person's." }
            }
            @if erasure.other_namespaces > 0 {
                p { "The links are gone. To cover the related namespaces, erase each of the person's identifiers there." }
            }
            // A reload must repeat the request, because only its response has the confirmation.
            p data-resubmit {
                (download("erasure.html", erasure.confirmation.as_bytes(), "Download the signed confirmation"))
                " now. It is not stored."
            }
        }),
        Err(failure) => Notice::Failed(failure),
    };
    render(&visitor, &fields, notice).await
}
