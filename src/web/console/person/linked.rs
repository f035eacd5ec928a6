//! Linked identifiers that still deny a purpose, and their inclusion in an opt-in.

use std::collections::BTreeSet;

use maud::{Markup, html};
use refrain_api::{convert, status::Failure};
use refrain_auth::{Permission, Requirement};
use refrain_domain::{IdentifierType, PurposeName, Rejection, SubjectToken};
use refrain_proto::v1::{Decision, GetPreferencesResponse, SetOptInRequest};

use super::{
    LOOK_UP, PersonQuery, decisions::ChoiceKind, identifiers::Identifiers, lookup::is_token,
};
use crate::{
    console::{components::error_notice, events::view_person, visitor::Visitor},
    fields::Fields,
    linked::{allowed_together, denials, opt_in_skips_children},
};

#[derive(Default)]
pub struct Linked {
    /// The purposes that the entered identifier allows but a linked one denies.
    pub denied: Vec<String>,
    /// The purposes that a check allows if it also has a linked identifier.
    allowed_together: BTreeSet<PurposeName>,
    pub notice: Markup,
    /// Empty without the `audit` permission.
    identifiers: Vec<LinkedIdentifier>,
}

struct LinkedIdentifier {
    subject: SubjectToken,
    label: String,
    /// The purposes that it denies.
    denied: Vec<String>,
    /// Whether its token can be used in a request. In a child, that needs the parent's token, which
    /// an unshared identifier lacks.
    is_usable: bool,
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
    let is_parent = opt_in_skips_children(&visitor.web, &convert::namespace(namespace)?);
    let has_opt_in = own.decisions.iter().any(|own| ChoiceKind::of(own) == Some(ChoiceKind::OptIn));
    let notice = html! {
        @if is_parent && has_opt_in {
            p.notice { "An opt-in here gives no consent in child namespaces, and does not revoke \
                the opt-outs that were made there. Record it in each one that the consent covers." }
        }
    };
    let identifiers = linked.into_iter().map(|(subject, denied)| LinkedIdentifier {
        label: known.linked_label(&subject),
        is_usable: !known.has_parent() || subject.parent_token.is_some(),
        subject,
        denied,
    });
    let mut together =
        allowed_together(&visitor.web, &call, namespace, &person.identifiers()).await?;
    together.retain(|name| {
        own.decisions
            .iter()
            .any(|own| own.purpose == name.as_str() && own.decision() != Decision::Allow)
    });
    Ok(Linked { denied, allowed_together: together, notice, identifiers: identifiers.collect() })
}

impl Linked {
    pub fn failed(failure: &Failure) -> Self {
        Self { notice: error_notice(failure), ..Self::default() }
    }

    /// Renders a notice if a check that also has a linked identifier gets the opposite answer.
    pub fn difference(&self, purpose: &str, person: &PersonQuery) -> Markup {
        let names_purpose = |names: &[String]| names.iter().any(|name| name == purpose);
        html! {
            @if self.allowed_together.iter().any(|name| name.as_str() == purpose) {
                div.notice.warning {
                    "Checks that include the linked address or number that receives the message are \
                     allowed, because it has a newer consent."
                }
            }
            @if names_purpose(&self.denied) {
                div.notice.warning {
                    "Checks that include a linked identifier can still be denied."
                    @for one in self.identifiers.iter().filter(|one| names_purpose(&one.denied)) {
                        div {
                            "Denied for " (one.label) ". "
                            @if one.is_usable {
                                @let kind = one.subject.identifier_type.as_str();
                                (view_person(&person.namespace, kind, &one.subject.format()))
                            }
                        }
                    }
                }
            }
        }
    }

    /// Renders the fields with which an opt-in includes linked identifiers.
    ///
    /// A row's button selects the person's only account, if that denies the purpose too. It selects
    /// no other address or number, which could be a partner's.
    pub fn inputs(&self, person: &PersonQuery, entered: &Fields) -> Markup {
        let is_account =
            |one: &LinkedIdentifier| one.subject.identifier_type == IdentifierType::ACCOUNT;
        let accounts = self.identifiers.iter().filter(|one| is_account(one)).count();
        let selected = entered.split_list("select");
        let is_needed = |one: &LinkedIdentifier| {
            is_account(one)
                && accounts == 1
                && person.kind != "account"
                && selected.iter().any(|name| one.denied.contains(name))
        };
        html! {
            @for one in &self.identifiers {
                @let name = format!("linked:{}", one.subject.identifier_type);
                @let values = entered.all(&name);
                @if one.is_usable {
                    @let token = one.subject.format();
                    label.tick {
                        input type="checkbox" name=(name) value=(token)
                            checked[values.contains(&token) || is_needed(one)];
                        "Include " (one.label)
                    }
                } @else {
                    label { "To include " (one.label) ", enter it"
                        input name=(name) value=[values.iter().find(|value| !is_token(value))]
                            maxlength="512" autocomplete="off";
                    }
                }
            }
        }
    }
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
