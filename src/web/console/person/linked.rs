//! Linked identifiers that still deny a purpose, and their inclusion in an opt-in.

use maud::{Markup, html};
use refrain_api::{convert, status::Failure};
use refrain_auth::{Permission, Requirement};
use refrain_domain::Rejection;
use refrain_proto::v1::{Decision, GetPreferencesResponse, SetOptInRequest};

use super::{LOOK_UP, PersonQuery, decisions::ChoiceKind, identifiers::Identifiers};
use crate::{
    console::{titles::Titles, visitor::Visitor},
    fields::Fields,
    linked::{denials, opt_in_skips_children},
};

#[derive(Default)]
pub struct Linked {
    /// The purposes that the entered identifier allows but a linked one denies.
    pub denied: Vec<String>,
    pub notice: Markup,
    /// The fields for the opt-in form. Empty without the `audit` permission.
    pub inputs: Markup,
}

pub async fn load(
    visitor: &Visitor,
    person: &PersonQuery,
    own: &GetPreferencesResponse,
) -> Result<Linked, Failure> {
    let call = visitor.call(LOOK_UP)?;
    let namespace = &person.namespace;
    let mut linked = denials(&visitor.web, &call, namespace, &person.identifiers()).await?;
    let allowed = own.decisions.iter().filter(|own| own.decision() == Decision::Allow);
    let mut denied: Vec<_> = allowed.map(|own| own.purpose.clone()).collect();
    denied.retain(|name| linked.iter().any(|(_, names)| names.contains(name)));
    linked.retain(|_| visitor.has_all_purposes(Permission::Audit, namespace));
    let known = Identifiers::load(visitor, person).await?;
    let titles = Titles::new(visitor);
    let is_parent = opt_in_skips_children(&visitor.web, &convert::namespace(namespace)?);
    let has_opt_in = own.decisions.iter().any(|own| ChoiceKind::of(own) == Some(ChoiceKind::OptIn));
    let notice = html! {
        @if is_parent && has_opt_in {
            p.notice { "An opt-in here does not apply in child namespaces, where earlier opt-outs \
                still deny. Record it in each one that the consent covers." }
        }
        @if !denied.is_empty() { div.notice.warning {
            p { "Checks that include a linked identifier can still be denied for "
                (titles.list(&denied)) ". An opt-in covers only the identifiers that it names." }
            @for (one, names) in &linked {
                @let names: Vec<_> = names.iter().filter(|name| denied.contains(name)).collect();
                @if !names.is_empty() {
                    p { "Denied for " (known.linked_label(one)) ": " (titles.list(names)) }
                }
            }
        } }
    };
    let inputs = html! {
        input type="hidden" name="seen" value=(own.revision);
        @for (one, _) in &linked {
            @let name = format!("linked:{}", one.identifier_type);
            // An opt-in in a child needs the parent's token, which an unshared identifier lacks.
            @if known.has_parent() && one.parent_token.is_none() {
                label { "To include " (known.linked_label(one)) ", enter it"
                    input name=(name) maxlength="512" autocomplete="off"; }
            } @else {
                label.tick { input type="checkbox" name=(name) value=(one.format());
                    "Include " (known.linked_label(one)) }
            }
        }
    };
    Ok(Linked { denied, notice, inputs })
}

/// Adds the selected identifiers. Rejects any that is not linked, because the opt-in would link it.
pub async fn include(
    visitor: &Visitor,
    fields: &Fields,
    request: &mut SetOptInRequest,
) -> Result<(), Failure> {
    let mut other = PersonQuery::from_fields(fields);
    for (name, value) in fields.pairs().filter(|(_, value)| !value.trim().is_empty()) {
        if let Some(kind) = name.strip_prefix("linked:") {
            (other.kind, other.value) = (kind.to_owned(), value.trim().to_owned());
            request.identifiers.extend(other.identifiers());
        }
    }
    if request.identifiers.len() == 1 {
        return Ok(());
    }
    let (web, call) = (&visitor.web, visitor.call(LOOK_UP)?);
    let namespace = &convert::namespace(&request.namespace)?;
    let requirement = Requirement::over(Permission::Audit, Some(namespace));
    let last = web.read(&call, requirement, |state, _| {
        let tokens = web.tokens_at(state, namespace, &request.identifiers)?;
        if state.identifiers(namespace, &tokens)?.len() > 1 {
            let why = "an included identifier is not linked to this person; check its spelling";
            return Err(Rejection::IdentifierInvalid { why });
        }
        Ok(state.last_revision_of(namespace, &tokens))
    });
    // The precondition fails if any identifier has an event that is newer than the form.
    request.if_last_revision = Some(last.await?.min(fields.number("seen")));
    Ok(())
}
