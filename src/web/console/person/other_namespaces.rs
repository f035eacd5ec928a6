//! The search for an identifier in the other namespaces that the user may see.

use maud::{Markup, html};
use refrain_api::{convert, status::Failure};
use refrain_auth::{
    Permission::{Audit, Check},
    Requirement,
};
use refrain_domain::{Namespace, Token};
use refrain_formats::labels;

use super::{
    LOOK_UP, NAV_ITEM, PersonQuery,
    lookup::{is_token, kind_noun},
};
use crate::console::visitor::Visitor;

/// Maximum number of namespaces per search. The identifier is hashed again for each of them.
const MAX_SEARCHED: usize = 100;

/// Maximum number of events that are read to recognize copies of the parent's opt-outs.
const MAX_EVENTS: usize = 400;

/// An identifier's record in another namespace.
pub struct Found {
    pub name: String,
    pub is_child: bool,
    is_sibling: bool,
    /// Each token with the revision of its latest event.
    heads: Vec<(Token, u64)>,
}

impl Found {
    /// Returns whether the record is known to consist of copies from the parent namespace.
    async fn is_copy(&self, visitor: &Visitor, budget: &mut usize) -> bool {
        for (token, mut revision) in self.heads.iter().copied() {
            while revision > 0 {
                if *budget == 0 {
                    return false;
                }
                *budget -= 1;
                let events = visitor.web.parts().feed.events(vec![revision]).await;
                let copies = events.iter().flatten().filter(|event| event.from_parent);
                let mut tokens = copies.flat_map(|event| &event.tokens);
                let Some(entry) = tokens.find(|entry| entry.subject.token == token) else {
                    return false;
                };
                revision = entry.previous;
            }
        }
        true
    }
}

/// Returns the identifier's other records and the number of skipped namespaces. The result does
/// not depend on namespaces in which the user could not look up the person.
///
/// Omits the namespaces in which the identifier is visibly linked to `unless_linked_to`.
pub async fn search(
    visitor: &Visitor,
    person: &PersonQuery,
    unless_linked_to: Option<&PersonQuery>,
) -> Result<(Vec<Found>, u64), Failure> {
    let (web, call) = (&visitor.web, visitor.call(LOOK_UP)?);
    let (current, identifiers) = (convert::namespace(&person.namespace)?, person.identifiers());
    let is_national = person.kind == "phone" && !person.value.starts_with('+');
    let requirement = Requirement::over(Check, Some(&current));
    let search = web.read(&call, requirement, |state, _| {
        let visible = state.namespaces().filter(|namespace| {
            let requirement = Requirement::over(Check, Some(*namespace)).into();
            **namespace != current && visitor.caller().authorize(&requirement, None).is_ok()
        });
        let is_child_of = |child: &Namespace, parent: &Namespace| {
            state.parent(child).is_some_and(|(_, name)| name == *parent)
        };
        let (mut found, mut skipped) = (Vec::new(), 0);
        for (index, namespace) in visible.enumerate() {
            // A subject token is valid in one namespace, and a national number in one country.
            if index >= MAX_SEARCHED
                || is_token(&person.value)
                || is_national && state.phone_country(namespace) != state.phone_country(&current)
            {
                skipped += 1;
                continue;
            }
            // `last_revision_of` would include the parent, which the user may not be able to see.
            let tokens = web.tokens_at(state, namespace, &identifiers)?;
            let is_child = is_child_of(namespace, &current);
            let is_sibling =
                state.parent(&current).is_some_and(|(_, name)| is_child_of(namespace, &name));
            let is_related = is_child || is_sibling || is_child_of(&current, namespace);
            if let Some(other) = unless_linked_to
                && (is_related || visitor.has_all_purposes(Audit, namespace.as_str()))
                && let Ok(other) = web.tokens_at(state, namespace, &other.identifiers())
                && let Some(other) = other.first()
                && state
                    .identifiers(namespace, &tokens)?
                    .iter()
                    .flatten()
                    .any(|linked| linked.is_same_as(other))
            {
                continue;
            }
            let mut heads = state.local_revisions(namespace, &tokens);
            heads.retain(|(_, revision)| *revision > 0);
            if !heads.is_empty() {
                found.push(Found { name: namespace.to_string(), is_child, is_sibling, heads });
            }
        }
        Ok((found, skipped))
    });
    search.await
}

/// Renders a notice that leads to the identifier's other records, if it has any.
pub async fn notice(visitor: &Visitor, person: &PersonQuery) -> Result<Markup, Failure> {
    let (records, skipped) = search(visitor, person, None).await?;
    let (mut found, mut budget) = (Vec::new(), MAX_EVENTS);
    for record in records {
        if !(record.is_child || record.is_sibling) || !record.is_copy(visitor, &mut budget).await {
            found.push(record.name);
        }
    }
    Ok(html! {
        @if !found.is_empty() {
            form.notice method="post" action=(NAV_ITEM.path) {
                input type="hidden" name="type" value=(person.kind);
                input type="hidden" name="who" value=(person.value);
                p {
                    strong {
                        "This " (kind_noun(&person.kind)) " has a record in "
                        (labels::pluralize(found.len() as u64, "other namespace")) ". "
                    }
                    "Check whether the person's request applies there too."
                }
                div.acts {
                    @for name in &found {
                        button.quiet type="submit" name="namespace" value=(name) {
                            "View in " (name)
                        }
                    }
                }
            }
        }
        @if skipped > 0 {
            p { small {
                "This lookup did not search " (labels::pluralize(skipped, "other namespace"))
                ". To search one, select it above."
            } }
        }
    })
}
