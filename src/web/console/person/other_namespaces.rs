//! The search for an identifier in the other namespaces that the user may see.

use maud::{Markup, html};
use refrain_api::{convert, status::Failure};
use refrain_auth::{Permission::Check, Requirement};
use refrain_formats::labels;

use super::{
    LOOK_UP, NAV_ITEM, PersonQuery,
    lookup::{is_token, kind_noun},
};
use crate::console::visitor::Visitor;

/// Maximum number of namespaces per search. The identifier is hashed again for each of them.
const MAX_SEARCHED: usize = 100;

/// Renders a notice that leads to the identifier's other records, if it has any. The result does
/// not depend on namespaces in which the user could not look up the person.
pub async fn notice(visitor: &Visitor, person: &PersonQuery) -> Result<Markup, Failure> {
    let (web, call) = (&visitor.web, visitor.call(LOOK_UP)?);
    let (current, identifiers) = (convert::namespace(&person.namespace)?, person.identifiers());
    let is_national = person.kind == "phone" && !person.value.starts_with('+');
    let need = Requirement::over(Check, Some(&current));
    let search = web.read(&call, need, |state, _| {
        let visible = state.namespaces().filter(|namespace| {
            let need = Requirement::over(Check, Some(*namespace)).into();
            **namespace != current && visitor.caller().authorize(&need, None).is_ok()
        });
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
            if (tokens.iter()).any(|subject| state.last_revision(namespace, &subject.token) > 0) {
                found.push(namespace.to_string());
            }
        }
        Ok((found, skipped))
    });
    let (found, skipped) = search.await?;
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
