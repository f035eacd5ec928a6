//! A person's choices, and the records behind them.

use maud::{Markup, html};
use refrain_proto::v1::{Change, GetPreferencesResponse, Preference, PurposeDecision, Reason};

use crate::console::{
    components::{names, table, time},
    titles::Titles,
};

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
            Reason::OptedOut | Reason::Bounced => Some(Self::OptOut),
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
pub fn records(preferences: &[Preference], titles: &Titles) -> Markup {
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
