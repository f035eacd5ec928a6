//! Shared handling of the preview, save and propose actions in the forms for purposes, schema
//! floors (minimum schema versions) and namespaces.

use maud::{Markup, html};
use refrain_api::{
    convert::{self, responses},
    rpcs::ApiRequest as _,
    status::Failure,
};
use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_domain::{Namespace, PurposeName, State};
use refrain_formats::labels::{self, PurposeWarnings};
use refrain_proto::v1::{
    Mark, NamespaceChange, NamespaceSettings, PendingChange, ProposeChangeRequest, Purpose,
    UndoImport, pending_change::Change,
};

use super::{
    components::{Notice, capitalize, names, time},
    events::principal,
    identifier_types::omitted_types,
    titles::Titles,
    visitor::Visitor,
};
use crate::fields::Fields;

/// The `parent` value that means "no parent".
pub const NO_PARENT: &str = "-";

pub fn has_parent(settings: &NamespaceSettings) -> bool {
    !["", NO_PARENT].contains(&&*settings.parent)
}

/// The result of submitting a change form.
pub enum FormOutcome {
    Submitted(Markup),
    /// The change was previewed but not saved. The form keeps its values.
    Previewed(Markup),
    /// The change was not saved because it needs a second approver. A preview is shown, and the
    /// form keeps its values.
    NeedsApproval(Markup),
}

/// Previews, saves or proposes a change, depending on the button that was pressed.
///
/// `apply(false)` saves the change. `apply(true)` performs a dry run and returns extra details for
/// the preview.
pub async fn submit<F>(
    visitor: &Visitor,
    fields: &Fields,
    change: Change,
    apply: impl FnOnce(bool) -> F,
) -> Result<FormOutcome, Failure>
where
    F: Future<Output = Result<Markup, Failure>>,
{
    if fields.get("what") == "propose" {
        return propose(visitor, fields, change).await.map(FormOutcome::Submitted);
    }
    let effect = effect(visitor, &change, &Titles::new(visitor)).await?;
    if visitor.web.needs_approval(visitor.call(ProposeChangeRequest::POLICY)?, change).await? {
        return Ok(FormOutcome::NeedsApproval(html! {
            p { "Nothing has changed yet. This change permits additional use of personal data, so \
                a second person must approve it. To continue, "
                a href="#reason" { "enter a reason and request approval" } "." }
            p { (effect) }
        }));
    }
    if fields.get("what") == "save" {
        return apply(false).await.map(FormOutcome::Submitted);
    }
    let details = apply(true).await?;
    Ok(FormOutcome::Previewed(html! {
        p { "Preview only. You can save this change without approval." }
        p { (effect) } (details)
    }))
}

/// Returns the notice to display, the values to keep in the form, and whether to offer the propose
/// button.
pub fn form_state(outcome: Result<FormOutcome, Failure>, fields: Fields) -> (Notice, Fields, bool) {
    let proposes = fields.get("what") == "propose";
    match outcome {
        Ok(FormOutcome::Submitted(message)) => (Notice::Success(message), Fields::default(), false),
        Ok(FormOutcome::Previewed(message)) => (Notice::Preview(message), fields, false),
        Ok(FormOutcome::NeedsApproval(message)) => (Notice::Preview(message), fields, true),
        Err(failure) => (Notice::Failed(failure), fields, proposes),
    }
}

/// Renders the input field for the reason behind a proposal.
pub fn reason_input(entered: &str) -> Markup {
    html! {
        label { "Reason" small { "Shown to the approver and in the audit log. Do not include \
             personal data." }
            input name="reason" required maxlength="1024" value=(entered);
        }
    }
}

/// Renders the button of a change that a node without principals applies at once.
pub fn submit_button(visitor: &Visitor, action: &str) -> Markup {
    let is_alone = visitor.caller().principal().is_sole_operator();
    html! { button.quiet type="submit" { (if is_alone { action } else { "Request approval" }) } }
}

pub fn buttons(fields: &Fields, needs_approval: bool) -> Markup {
    html! {
        @if needs_approval { div #reason { (reason_input(fields.get("reason"))) } }
        div.acts {
            @if needs_approval {
                button type="submit" name="what" value="propose" { "Request approval" }
            }
            button.quiet type="submit" name="what" value="preview" formnovalidate[needs_approval] {
                "Preview"
            }
            @if !needs_approval { button type="submit" name="what" value="save" { "Save" } }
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
        change: Some(PendingChange { change: Some(change.clone()) }),
        reason: fields.get("reason").to_owned(),
    };
    let response = visitor.send(request).await?;
    Ok(html! {
        @if response.applied { p { "The change was applied." } }
        @else { p { "Approval requested. The change takes effect once someone else approves it." } }
        @for line in labels::change_effect(&change, response.unlink_effect.as_ref()) {
            p { (if response.applied { labels::as_applied(&line) } else { line }) }
        }
    })
}

/// Describes how a change would affect people and services.
pub async fn effect(
    visitor: &Visitor,
    change: &Change,
    titles: &Titles,
) -> Result<Markup, Failure> {
    Ok(html! {
        @match change {
            Change::Purpose(new) => (purpose_effect(visitor, new, titles)),
            Change::Floor(floor) => {
                @if floor.version == 0 { "Services could use any version" }
                @else { "Services would need version " (floor.version) " or later" }
                " of the purpose list"
                @if !floor.purpose.is_empty() { " to check " (titles.list([&floor.purpose])) } "."
            }
            Change::Settings(settings) => (settings_effect(visitor, settings, titles).await?),
            Change::Unlink(_) | Change::UnlinkWithOptions(_) => "These identifiers would no longer \
                 inherit opt-outs from the person's other identifiers.",
            Change::Mark(marked) => {
                @if marked.mark() == Mark::Personal {
                    "These identifiers would be marked as personal."
                } @else if marked.mark() == Mark::Shared {
                    "These identifiers would keep their links, but pass no opt-out to their users."
                } @else {
                    "These identifiers would be unlinked, and not linked again while marked."
                }
            }
            Change::UndoImport(undo) => {
                (import(visitor, undo).await?)
                "The opt-outs added by this import would be removed. Opt-outs that people \
                 submitted themselves would remain in effect."
            }
        }
    })
}

/// Returns a definition with the current defaults of its parent, if it follows them. The API
/// reports an invalid definition, which is returned unchanged.
pub fn with_parent_defaults(visitor: &Visitor, requested: &Purpose) -> Purpose {
    if let Ok(mut purpose) = convert::purpose(requested.clone())
        && visitor.web.authority().registry().complete_defaults(&mut purpose).is_ok()
    {
        return responses::purpose(&purpose, 0);
    }
    requested.clone()
}

/// Returns the warnings for replacing a registered purpose with `new`.
pub fn purpose_warnings(
    visitor: &Visitor,
    new: &Purpose,
    label: impl Fn(&str) -> String,
) -> PurposeWarnings {
    let registry = visitor.web.authority().registry();
    // The API reports an invalid definition.
    if let Ok(new) = convert::purpose(new.clone())
        && let Some(old) = registry.get(&new.name)
    {
        return labels::purpose_warnings(old, &new, registry.purposes(), label);
    }
    PurposeWarnings::default()
}

/// Renders a warning as an emphasized sentence.
pub fn emphasize(warning: Option<&str>) -> Markup {
    html! { @if let Some(warning) = warning { strong { (capitalize(warning)) "." } " " } }
}

fn purpose_effect(visitor: &Visitor, new: &Purpose, titles: &Titles) -> Markup {
    let new = &with_parent_defaults(visitor, new);
    let registry = visitor.web.authority().registry();
    let old = PurposeName::parse(&new.name)
        .ok()
        .and_then(|name| registry.get(&name))
        .map(|purpose| responses::purpose(purpose, 0));
    let title = titles.list([&new.name]);
    let warnings = purpose_warnings(visitor, new, |name| titles.text(name));
    html! {
        (emphasize(warnings.consent.as_deref()))
        @if new.essential {
            "People would not be able to opt out of " (title)
            ", and existing opt-outs would not apply to this purpose."
        } @else {
            "For " (title) ", people with no recorded preference would be "
            (labels::describe_default(new)) (titles.annotations(new)) "."
        }
        @if let Some(old) = &old {
            " Currently they are " (labels::describe_default(old)) (titles.annotations(old)) "."
            @if old.consent_text.is_empty() && !new.consent_text.is_empty() {
                " Earlier consents to this purpose stay valid, but new ones must name the consent \
                 text. Where the purpose is denied by default, consent to a parent purpose no \
                 longer covers it."
            }
        } @else { " This is a new purpose." }
        @if !["", "none"].contains(&&*new.deciding_type)
            && old.as_ref().is_none_or(|old| old.deciding_type != new.deciding_type)
        {
            " A consent for an identifier of the type " (new.deciding_type) " would outrank the \
             older opt-outs of the other identifiers in a check."
        }
        " " (emphasize(warnings.descendants.as_deref()))
    }
}

/// Calls `read` on the current state, to fetch the values that a proposed change to `namespace`
/// would replace. Requires the `registry` permission in that namespace. Returns `None` if the item
/// being changed no longer exists.
pub async fn read_current<T>(
    visitor: &Visitor,
    namespace: &str,
    read: impl FnOnce(&State, &Namespace) -> Option<T>,
) -> Result<Option<T>, Failure> {
    let namespace = convert::namespace(namespace)?;
    let call = visitor.call(ProposeChangeRequest::POLICY)?;
    let requirement = Requirement::within(Permission::Registry, &namespace, AccessScope::Any);
    visitor.web.read(&call, requirement, |state, _| Ok(read(state, &namespace))).await
}

async fn settings_effect(
    visitor: &Visitor,
    change: &NamespaceChange,
    titles: &Titles,
) -> Result<Markup, Failure> {
    let new = change.settings.clone().unwrap_or_default();
    let old = read_current(visitor, &change.namespace, |state, namespace| {
        state.namespace_settings(namespace).ok()
    });
    let old = old.await?.as_ref().map(responses::settings);
    let omitted = omitted_types(visitor, &change.namespace, Some(&new)).await;
    Ok(html! {
        @if let Some(old) = old.as_ref().filter(
            |current| has_parent(current) && ![&*current.parent, ""].contains(&&*new.parent)
        ) {
            strong {
                "Opt-outs in " (names([&old.parent])) " would no longer apply to this namespace."
            }
            " "
        }
        (omitted)
        (capitalize(&titles.settings(&new))) "."
        @if let Some(old) = &old { " Currently, " (titles.settings(old)) "." }
    })
}

/// Returns the heading of a proposal to undo an import, or `None` if its list is unknown.
pub async fn undo_heading(visitor: &Visitor, undo: &UndoImport) -> Result<Option<Markup>, Failure> {
    let heading = read_current(visitor, &undo.namespace, |state, namespace| {
        let mut imports = state.imports_into(namespace).ok()?.into_iter();
        let (_, import, _) = imports.find(|(id, ..)| id.to_string() == undo.import_id)?;
        let (list, _) = import.list?;
        Some(html! { "Undo import into " (names([list])) " (namespace " (namespace.as_str()) ")" })
    });
    heading.await
}

async fn import(visitor: &Visitor, undo: &UndoImport) -> Result<Markup, Failure> {
    let result = read_current(visitor, &undo.namespace, |state, namespace| {
        let mut imports = state.imports_into(namespace).ok()?.into_iter();
        imports.find(|(id, ..)| id.to_string() == undo.import_id)
    });
    let result = result.await?;
    Ok(html! {
        @if let Some((id, import, _)) = result {
            "Imported by " (principal(import.principal.as_str())) ": "
            (labels::pluralize(import.next_row, "row"))
            @if let Some((list, _)) = &import.list { " into the list " (names([list])) }
            ", " (time(Some(&responses::timestamp(id.timestamp())))) ". "
        }
    })
}
