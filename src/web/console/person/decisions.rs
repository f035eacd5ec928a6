//! A person's decision for each purpose, and the records behind those decisions.

use std::collections::HashMap;

use maud::{Markup, html};
use refrain_formats::labels;
use refrain_proto::v1::{
    Change, Decision, GetPreferencesResponse, Preference, Purpose, PurposeDecision, Reason,
};

use crate::console::{
    components::{capitalize, names, table, time},
    titles::Titles,
};

/// Renders the collapsed purpose tree. Its checkboxes belong to the opt-out form.
pub fn render(
    preferences: &GetPreferencesResponse,
    purposes: &[Purpose],
    can_opt_out: bool,
    titles: &Titles,
) -> Markup {
    let by_name: HashMap<&str, &Purpose> =
        purposes.iter().map(|purpose| (purpose.name.as_str(), purpose)).collect();
    let rows = preferences.decisions.iter().map(|decision| {
        let purpose = by_name.get(decision.purpose.as_str());
        let record = deciding_record(preferences, decision);
        let allowed = decision.decision() == Decision::Allow;
        let essential = purpose.is_some_and(|purpose| purpose.essential);
        let depth = decision.purpose.matches('.').count();
        let name = html! {
            div class={ "depth-" (depth) } {
                @if can_opt_out && !essential {
                    label.tick {
                        input type="checkbox" name="purpose" value=(decision.purpose)
                            form="opt-out";
                        (purpose_label(&titles.text(&decision.purpose), purpose))
                    }
                } @else {
                    (purpose_label(&titles.text(&decision.purpose), purpose))
                }
            }
        };
        let verdict = html! {
            @if allowed { span.yes { "Yes" } } @else { span.no { "No" } }
        };
        let regional = purpose.filter(|purpose| {
            decision.reason() == Reason::DefaultDeny && !purpose.regions.is_empty()
        });
        let reason = html! {
            (explanation(decision, record, titles))
            @if let Some(purpose) = regional { small.more { "The result may change to Yes if the \
                service specifies the person's region. Defaults for this purpose: "
                (labels::describe_default(purpose)) "." } }
        };
        vec![name, verdict, reason]
    });
    let table = table("Decisions", &["Purpose", "Allowed", "Reason"], rows);
    html! {
        section aria-labelledby="purposes" {
            h2 #purposes { "Purposes" }
            details {
                summary {
                    @if can_opt_out { "View or choose individual purposes" }
                    @else { "View all purposes" }
                }
                div #decisions { (table) }
                @if can_opt_out {
                    div.acts {
                        button type="submit" form="opt-out" name="what" value="ticked" {
                            "Opt out of selected"
                        }
                    }
                }
            }
            (records(&preferences.preferences, titles))
        }
    }
}

/// A purpose on which the person has a preference in effect.
pub struct Choice {
    pub purpose: String,
    pub kind: ChoiceKind,
    /// `None` if the record belongs to the parent namespace.
    pub record: Option<Preference>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ChoiceKind {
    OptOut,
    OptIn,
    ConsentEnded,
}

impl ChoiceKind {
    /// Returns the kind of choice that led to a decision, or `None` if no choice is in effect.
    pub fn of(decision: &PurposeDecision) -> Option<Self> {
        match decision.reason() {
            Reason::OptedOut => Some(Self::OptOut),
            Reason::OptedIn => Some(Self::OptIn),
            Reason::ConsentEnded => Some(Self::ConsentEnded),
            Reason::Unspecified
            | Reason::DefaultDeny
            | Reason::DefaultAllow
            | Reason::Essential
            | Reason::Overridden
            | Reason::Unconfirmed => None,
        }
    }
}

/// Returns whether the purpose is denied because of an opt-out.
pub fn is_opted_out(decision: &PurposeDecision) -> bool {
    ChoiceKind::of(decision) == Some(ChoiceKind::OptOut)
}

/// Returns whether `name` is a descendant of the purpose `ancestor`.
pub fn is_below(name: &str, ancestor: &str) -> bool {
    name.strip_prefix(ancestor).is_some_and(|rest| rest.starts_with('.'))
}

pub fn has_record(preferences: &GetPreferencesResponse) -> bool {
    preferences.last_revision > 0 || !preferences.preferences.is_empty()
}

/// Returns the purposes of the choices of this kind, without their descendants.
pub fn topmost(choices: &[Choice], kind: ChoiceKind) -> Vec<&str> {
    let chosen = || choices.iter().filter(|choice| choice.kind == kind);
    chosen()
        .map(|choice| choice.purpose.as_str())
        .filter(|name| !chosen().any(|other| is_below(name, &other.purpose)))
        .collect()
}

/// Returns the person's choices. The purposes in `by_descendant` are left out: an opt-out of a
/// child also denies a check for its parent, but is not a choice about the parent.
pub fn choices(preferences: &GetPreferencesResponse, by_descendant: &[String]) -> Vec<Choice> {
    preferences
        .decisions
        .iter()
        .filter(|decision| !by_descendant.contains(&decision.purpose))
        .filter_map(|decision| {
            Some(Choice {
                kind: ChoiceKind::of(decision)?,
                purpose: decision.purpose.clone(),
                record: deciding_record(preferences, decision).cloned(),
            })
        })
        .collect()
}

/// Returns the preference record that determined `decision`. One event can create records for
/// several purposes, in which case the record that covers `decision.purpose` is preferred.
pub fn deciding_record<'a>(
    preferences: &'a GetPreferencesResponse,
    decision: &PurposeDecision,
) -> Option<&'a Preference> {
    let candidates =
        preferences.preferences.iter().filter(|record| record.event_id == decision.event_id);
    candidates.max_by_key(|record| {
        (
            decision.purpose.starts_with(&record.purpose),
            record.purpose.starts_with(&decision.purpose),
        )
    })
}

/// Renders all of the person's preference records, including those that do not currently affect a
/// decision.
fn records(preferences: &[Preference], titles: &Titles) -> Markup {
    let rows = preferences.iter().map(|record| {
        let status = match record.change() {
            _ if record.unconfirmed => "Opted in (unconfirmed)",
            _ if record.bounce => "Bounced",
            Change::OptIn => "Opted in",
            Change::OptOut | Change::Unspecified => "Opted out",
        };
        vec![
            titles.list([&record.purpose]),
            html! {
                (status)
                @if record.valid_until.is_some() { " until " (time(record.valid_until.as_ref())) }
            },
            html! {
                @if !record.list.is_empty() {
                    "List " (names([&record.list]))
                } @else if record.signalled {
                    "Browser signal"
                } @else {
                    "Direct request"
                }
            },
            time(record.received_at.as_ref()),
        ]
    });
    html! {
        @if !preferences.is_empty() {
            details {
                summary { "Preference records" }
                (table("Records", &["Purpose", "Preference", "Source", "Recorded"], rows))
            }
        }
    }
}

fn purpose_label(title: &str, purpose: Option<&&Purpose>) -> Markup {
    let description = purpose.map(|purpose| purpose.description.as_str()).unwrap_or_default();
    html! {
        (title)
        @if !description.is_empty() { small.more { (description) } }
    }
}

fn explanation(decision: &PurposeDecision, record: Option<&Preference>, titles: &Titles) -> Markup {
    let explanation = labels::describe_reason(decision.reason());
    html! {
        (capitalize(explanation))
        @if let Some(record) = record {
            @if !record.list.is_empty() {
                " via the list " code { (record.list) }
            } @else if record.signalled {
                " via a browser signal"
            }
            ", " (time(record.received_at.as_ref()))
            @if record.purpose != decision.purpose { ", for " (titles.list([&record.purpose])) }
        }
        @if let Some(at) = &decision.ask_again_at {
            small.more { "Do not ask for consent again before " (labels::day(at)) "." }
        }
    }
}
