//! Proposes unlinking an identifier from a person.

use axum::response::Response;
use maud::{Markup, html};
use refrain_proto::v1::{UnlinkWithOptions, pending_change::Change};

use super::{PersonQuery, lookup::KINDS, render_person};
use crate::{
    console::{changes, components::Notice, visitor::Visitor},
    fields::Fields,
};

pub const PATH: &str = "/console/person/unlink";

pub fn form(visitor: &Visitor, person: &PersonQuery, entered: &Fields) -> Markup {
    let is_open = entered.has("unlink");
    html! {
        details open[is_open] {
            summary { "Unlink this identifier" }
            form method="post" action=(PATH) {
                (person.hidden_inputs())
                input type="hidden" name="unlink" value="yes";
                label.tick {
                    input type="checkbox" name="wrong" value="yes" checked[entered.has("wrong")];
                    "The link was a mistake, so end the opt-outs inherited through it"
                }
                p { "To separate two people, enter the identifiers that stay with this one." }
                @for (kind, caption) in KINDS {
                    label { (caption) " to keep with it"
                        @let name = format!("with_{kind}");
                        input name=(name) value=(entered.get(&name)) maxlength="512" autocomplete="off";
                    }
                }
                (changes::reason_input(if is_open { entered.get("reason") } else { "" }))
                (changes::submit_button(visitor, "Unlink now"))
            }
        }
    }
}

pub async fn submit(visitor: Visitor, fields: Fields) -> Response {
    let person = PersonQuery::from_fields(&fields);
    let others = KINDS.map(|(kind, _)| PersonQuery {
        namespace: person.namespace.clone(),
        kind: kind.to_owned(),
        value: fields.get(&format!("with_{kind}")).to_owned(),
        group: None,
    });
    let others = others.iter().filter(|other| !other.value.is_empty());
    let others: Vec<_> = others.flat_map(PersonQuery::identifiers).collect();
    let change = Change::UnlinkWithOptions(UnlinkWithOptions {
        namespace: person.namespace.clone(),
        keep_opt_outs: !fields.has("wrong"),
        together: !others.is_empty(),
        identifiers: [person.identifiers(), others].concat(),
    });
    let result = changes::propose(&visitor, &fields, change).await;
    let notice = result.map_or_else(Notice::Failed, Notice::Success);
    render_person(&visitor, &person, &fields, notice).await
}
