//! Filter controls that the audit log and the reports share.

use maud::{Markup, html};
use refrain_auth::Permission::{Audit, Check};
use refrain_formats::labels;
use refrain_proto::v1::{Channel, Signal};

use super::{titles::Titles, visitor::Visitor};
use crate::fields::Fields;

const SOURCES: [Signal; 5] =
    [Signal::User, Signal::ListUnsubscribe, Signal::Gpc, Signal::Operator, Signal::Import];

fn source_name(source: Signal) -> &'static str {
    labels::short_enum_name(source.as_str_name(), "SIGNAL_")
}

/// Returns the source that is selected in [`source_select`].
pub fn source(fields: &Fields) -> Option<Signal> {
    let mut sources = SOURCES.into_iter();
    sources.find(|source| source_name(*source) == fields.get("source"))
}

pub fn source_select(fields: &Fields) -> Markup {
    html! {
        label { "Source"
            select name="source" {
                option value="" { "All sources" }
                @for option in SOURCES {
                    option value=(source_name(option)) selected[source(fields) == Some(option)] {
                        (labels::source(option, Channel::Unspecified))
                    }
                }
            }
        }
    }
}

/// Renders a choice of the non-essential purposes, and of the current value if it is another one.
pub fn purpose_select(visitor: &Visitor, fields: &Fields) -> Markup {
    let (registry, current) = (visitor.web.authority().registry(), fields.get("purpose"));
    let titles = Titles::new(visitor);
    let mut names = Vec::new();
    if visitor.has_permission(&[Audit, Check]) {
        let purposes = registry.purposes().filter(|purpose| !purpose.essential);
        names.extend(purposes.map(|purpose| purpose.name.as_str()));
    }
    if !current.is_empty() && !names.contains(&current) {
        names.push(current);
    }
    html! {
        label { "Purpose"
            select name="purpose" {
                option value="" { "All purposes" }
                @for name in names {
                    option value=(name) selected[name == current] { (titles.text(name)) }
                }
            }
        }
    }
}
