//! The person lookup form and its parsed input.

use std::collections::BTreeSet;

use maud::{Markup, html};
use refrain_api::{convert, status::Failure};
use refrain_domain::TypeRules;
pub use refrain_formats::labels::identifier_noun as kind_noun;
use refrain_proto::v1::{
    GetPreferencesRequest, GetPreferencesResponse, Identifier, identifier::Form,
};

use super::{
    LOOK_UP, NAV_ITEM,
    decisions::{Choice, choices},
};
use crate::{
    console::{
        components::if_permitted,
        namespaces,
        visitor::{SERVICE, Visitor},
    },
    fields::Fields,
};

/// The identifier entered in the lookup form. The console sends it only in request bodies, never in
/// URLs.
pub struct PersonQuery {
    pub namespace: String,
    pub kind: String,
    pub value: String,
    /// A group to include in the decisions. No action on the page names it.
    pub group: Option<Box<Self>>,
}

impl PersonQuery {
    pub fn from_fields(fields: &Fields) -> Self {
        let who = fields.get("who");
        let (kind, value) = match fields.get("type") {
            "" => split_kind(who).unwrap_or_else(|| (infer_kind(who), who)),
            kind => (kind, who),
        };
        let query = |kind: &str, value: &str, group| Self {
            namespace: namespaces::selected_name(fields),
            kind: kind.to_owned(),
            value: value.to_owned(),
            group,
        };
        let group = query(fields.get("group_type"), fields.get("group"), None);
        query(kind, value, fields.has("group").then(|| Box::new(group)))
    }

    pub fn is_group(&self, visitor: &Visitor) -> bool {
        type_rules(visitor, &self.namespace).is_group(&self.kind)
    }

    pub fn identifiers(&self) -> Vec<Identifier> {
        let value = self.value.clone();
        let form = if is_token(&value) { Form::Token(value) } else { Form::Value(value) };
        vec![Identifier { r#type: self.kind.clone(), form: Some(form) }]
    }

    /// Returns the subject tokens linked to this person, or an empty list if the visitor is not
    /// permitted to see them.
    pub async fn linked(&self, visitor: &Visitor) -> Result<Vec<Identifier>, Failure> {
        let request =
            GetPreferencesRequest { linked: true, ..self.preferences_request(visitor).await? };
        let persons = if_permitted(visitor.send(request).await)?.unwrap_or_default().linked;
        let tokens = persons.into_iter().flat_map(|person| person.tokens);
        Ok(tokens
            .map(|linked| Identifier {
                r#type: linked.r#type,
                form: Some(Form::Token(linked.token)),
            })
            .collect())
    }

    /// Returns the person's preferences, and the choices that they amount to.
    pub async fn preferences(
        &self,
        visitor: &Visitor,
    ) -> Result<(GetPreferencesResponse, Vec<Choice>), Failure> {
        let (call, request) = (visitor.call(LOOK_UP)?, self.preferences_request(visitor).await?);
        let (preferences, by_descendant) = visitor.web.explain_preferences(call, request).await?;
        let choices = choices(&preferences, &by_descendant);
        Ok((preferences, choices))
    }

    async fn preferences_request(
        &self,
        visitor: &Visitor,
    ) -> Result<GetPreferencesRequest, Failure> {
        Ok(GetPreferencesRequest {
            namespace: self.namespace.clone(),
            identifiers: self.identifiers(),
            schema_version: visitor.schema_version().await?,
            service: SERVICE.to_owned(),
            ..Default::default()
        })
    }

    /// Renders hidden inputs that carry the identifier into the other forms on the page.
    pub fn hidden_inputs(&self) -> Markup {
        html! {
            input type="hidden" name="namespace" value=(self.namespace);
            input type="hidden" name="type" value=(self.kind);
            input type="hidden" name="who" value=(self.value);
            (self.group_inputs())
        }
    }

    fn group_inputs(&self) -> Markup {
        html! {
            @if let Some(group) = &self.group {
                input type="hidden" name="group_type" value=(group.kind);
                input type="hidden" name="group" value=(group.value);
            }
        }
    }
}

/// Returns a namespace's type settings, or none if the visitor cannot look up people in it.
fn type_rules(visitor: &Visitor, namespace: &str) -> TypeRules {
    match convert::namespace(namespace) {
        Ok(name) if visitor.may_in::<GetPreferencesRequest>(namespace) => {
            visitor.web.authority().token_settings(&name).types
        }
        _ => TypeRules::default(),
    }
}

/// Splits `TYPE:VALUE` if the type is built in.
fn split_kind(text: &str) -> Option<(&str, &str)> {
    let (kind, value) = text.split_once(':')?;
    let is_built_in = KINDS.iter().any(|(known, _)| *known == kind);
    (is_built_in && !value.is_empty()).then_some((kind, value))
}

/// Returns the identifier type if the syntax of `value` leaves no doubt, and otherwise an empty
/// string. Any text could be an account ID, so that type is never inferred.
pub fn infer_kind(value: &str) -> &'static str {
    if value.contains('@') {
        "email"
    } else if looks_like_phone(value) && value.starts_with('+') {
        "phone"
    } else {
        ""
    }
}

/// Returns whether `value` has at least six digits and otherwise only phone number punctuation.
fn looks_like_phone(value: &str) -> bool {
    let digits = value.bytes().filter(u8::is_ascii_digit).count();
    digits >= 6
        && value
            .chars()
            .all(|character| character.is_ascii_digit() || "+ ()-./".contains(character))
}

/// Returns whether `value` looks like a subject token rather than a raw identifier.
pub fn is_token(value: &str) -> bool {
    let digits = value.split_once(':').map(|(_, digits)| digits);
    digits.is_some_and(|digits| {
        digits.len() >= 32 && digits.is_char_boundary(32) && hex::decode(&digits[..32]).is_ok()
    })
}

/// The identifier types offered in the form, with their labels.
pub const KINDS: [(&str, &str); 5] = [
    ("email", "Email address"),
    ("phone", "Phone number"),
    ("account", "Account ID"),
    ("device", "Device ID"),
    ("ctv", "Connected TV ID"),
];

pub fn kind_label(kind: &str) -> &str {
    let mut known = KINDS.iter();
    let known = known.find(|(known, _)| *known == kind);
    known.map_or(kind, |(_, caption)| caption)
}

/// Renders the lookup form.
pub async fn search_form(visitor: &Visitor, person: &PersonQuery) -> Markup {
    let (namespace, mut custom) = tokio::join!(
        namespaces::selector(visitor, &person.namespace),
        namespaces::declared_types(visitor, &person.namespace)
    );
    let rules = type_rules(visitor, &person.namespace);
    let groups: BTreeSet<_> = rules.groups().map(ToString::to_string).collect();
    custom.retain(|name| !groups.contains(name));
    custom.extend(groups.clone());
    let group = person.group.as_deref();
    // If the identifier type is the one that would be inferred from the value, leave the selector
    // on "Automatic". The next search then infers the type from the newly entered value.
    let chosen = if person.kind == infer_kind(&person.value) { "" } else { &person.kind };
    if !chosen.is_empty() && !custom.contains(&person.kind) {
        custom.push(person.kind.clone());
    }
    custom.retain(|name| KINDS.iter().all(|(kind, _)| kind != name));
    html! {
        div.search {
            form.row method="post" action=(NAV_ITEM.path) {
                label.wide { "Email, phone number or account ID"
                    input name="who" value=(person.value) required maxlength="512"
                        autocomplete="off" spellcheck="false" autofocus[person.value.is_empty()];
                }
                label { "Identifier type"
                    select name="type" {
                        option value="" { "Automatic" }
                        @for (kind, caption) in KINDS {
                            option value=(kind) selected[kind == chosen] { (caption) }
                        }
                        @for kind in &custom {
                            option value=(kind) selected[kind == chosen] { (kind) }
                        }
                    }
                }
                @if !groups.is_empty() {
                    label { "Member of (optional)"
                        input name="group" value=[group.map(|group| &group.value)] maxlength="512"
                            autocomplete="off" spellcheck="false";
                    }
                    label { "Group type"
                        select name="group_type" {
                            @for kind in &groups {
                                option selected[group.is_some_and(|group| group.kind == *kind)] {
                                    (kind)
                                }
                            }
                        }
                    }
                }
                (namespace)
                button type="submit" { "Look up" }
            }
        }
    }
}

/// Returns whether `value` consists of several words without digits, like a person's name.
pub fn looks_like_name(value: &str) -> bool {
    value.contains(char::is_whitespace) && !value.contains(|c: char| c.is_numeric() || c == '@')
}

/// Asks for the type of an identifier whose syntax does not reveal it.
pub fn type_question(person: &PersonQuery) -> Markup {
    html! {
        section role="status" {
            h2 { "Which type of identifier is this?" }
            p {
                @if looks_like_name(&person.value) {
                    strong { "This looks like a name. " }
                    "Refrain does not know people by name, so an opt-out under a name would not \
                     stop anything. Ask the person for their email address, phone number or \
                     account ID."
                } @else {
                    "An opt-out only works if it has the same type that your services use in \
                     checks."
                }
            }
            form.acts method="post" action=(NAV_ITEM.path) {
                input type="hidden" name="namespace" value=(person.namespace);
                input type="hidden" name="who" value=(person.value);
                (person.group_inputs())
                @for (kind, caption) in KINDS {
                    @let fits = match kind {
                        "email" => is_token(&person.value),
                        "phone" => is_token(&person.value) || looks_like_phone(&person.value),
                        _ => true,
                    };
                    @if fits { button.quiet type="submit" name="type" value=(kind) { (caption) } }
                }
            }
        }
    }
}
