//! Shared HTML for the console's pages: the enclosing document with its stylesheet, script and
//! security headers, and reusable components.

use std::{fmt::Display, sync::LazyLock};

use axum::{
    body::Body,
    http::{HeaderName, StatusCode, header},
    response::{IntoResponse, Response},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use maud::{DOCTYPE, Markup, PreEscaped, html};
use prost_types::Timestamp;
use refrain_api::status::{Failure, Input};
use refrain_auth::Permission;
use refrain_base::clock;
use refrain_formats::labels;
use refrain_proto::v1::IdentifierWarning;
use sha2::{Digest as _, Sha256};

use super::icons::Icon;
use crate::sanitize;

const STYLE: &str = include_str!("style.css");
pub const SCRIPT: &str = include_str!("script.js");

/// Content Security Policy. Blocks external resources, framing and every script except the
/// console's own, and restricts form submissions to the same origin.
static CSP: LazyLock<String> = LazyLock::new(|| {
    let hash = |text: &str| STANDARD.encode(Sha256::digest(text));
    format!(
        "default-src 'none'; style-src 'sha256-{}'; script-src 'sha256-{}'; connect-src 'self'; \
         img-src data:; form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
        hash(STYLE),
        hash(SCRIPT)
    )
});

/// An entry in the navigation menu.
pub struct NavItem {
    pub path: &'static str,
    pub name: &'static str,
    /// The entry is shown to users with at least one of these permissions.
    pub permissions: &'static [Permission],
    /// Equivalent CLI commands and API calls, listed in the page footer.
    pub equivalents: &'static [&'static str],
}

/// A banner displayed above the page content.
pub enum Notice {
    None,
    Success(Markup),
    /// A preview of an action that has not been performed.
    Preview(Markup),
    /// An action that did not have its intended effect.
    Warning(Markup),
    Failed(Failure),
}

impl Notice {
    /// Converts an action's result to a notice, using `render` for the success message.
    pub fn from_result<T>(result: Result<T, Failure>, render: impl FnOnce(T) -> Markup) -> Self {
        match result {
            Ok(result) => Self::Success(render(result)),
            Err(failure) => Self::Failed(failure),
        }
    }
}

/// Renders a page without navigation, for unauthenticated users.
pub fn standalone_page(status: StatusCode, title: &str, content: &Markup) -> Response {
    let body = html! {
        body.bare {
            main #main {
                p.brand { (Icon::LOGO) "Refrain" }
                h1 { (title) }
                (content)
            }
        }
    };
    respond(status, document(title, &body).into())
}

pub fn document(title: &str, body: &Markup) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Refrain" }
                link rel="icon" href=(ICON);
                style { (PreEscaped(STYLE)) }
            }
            (body)
        }
    };
    sanitize::html(page.into_string())
}

pub fn respond(status: StatusCode, page: Body) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, CSP.as_str()),
        (header::CACHE_CONTROL, "no-store"),
        // With `no-referrer`, browsers would send `Origin: null` for forms, which breaks the CSRF
        // check.
        (header::REFERRER_POLICY, "same-origin"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (HeaderName::from_static("x-robots-tag"), "noindex"),
        // Disable nginx response buffering, which would delay streamed pages.
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    (status, headers, page).into_response()
}

/// The favicon: a stop sign.
const ICON: &str = "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 \
     16'%3E%3Cpath fill='%23b42318' d='M5 1h6l4 4v6l-4 4H5l-4-4V5z'/%3E%3Cpath fill='%23fff' d='M4 \
     7h8v2H4z'/%3E%3C/svg%3E";

/// Appends URL-encoded query parameters to `url`.
pub fn with_query(url: &str, fields: &[(&str, &str)]) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let separator = if url.contains('?') { '&' } else { '?' };
    format!("{url}{separator}{query}")
}

/// Responds with a 303 redirect, so that reloading the page does not resubmit the form.
pub fn see_other(path: &str) -> Response {
    (StatusCode::SEE_OTHER, [(header::LOCATION, path.to_owned())]).into_response()
}

/// Maps a permission error to `None`, so that a page can omit sections that the user is not
/// permitted to see.
pub fn if_permitted<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(Failure::Denied(_)) => Ok(None),
        result => result.map(Some),
    }
}

pub fn error_notice(failure: &Failure) -> Markup {
    html! {
        div.notice.bad role="alert" { (error_message(failure)) }
    }
}

/// Renders an error message with a suggested next step.
pub fn error_message(failure: &Failure) -> Markup {
    // The replacement for a lost quorum says that nothing was changed.
    let reason = match (failure, failure.info().reason) {
        (Failure::Partial(..), "NO_QUORUM") => "OUTCOME_UNKNOWN",
        (_, reason) => reason,
    };
    if let Some(message) = console_message(reason) {
        return html! { p { (message) } };
    }
    let advice = failure.info().what_to_do;
    html! {
        p { (with_code_spans(&capitalize(&failure.to_string()))) "." }
        // The advice text is written for API clients, so replace retry instructions with a simpler
        // message. Omit the advice for an invalid request, because the error message already
        // describes the problem.
        @if failure.info().retry_advice { p { "Try again in a moment." } }
        @else if !matches!(failure, Failure::Rejected(_)) && !failure.info().generic_advice {
            p { (with_code_spans(&capitalize(advice))) "." }
        }
    }
}

/// Returns a replacement message for the error code `reason`, if the console needs one. Some API
/// messages mention fields, IDs or revisions that console users never see.
fn console_message(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "PURPOSES_REQUIRED" => "Select at least one purpose.",
        "EVIDENCE_REQUIRED" => {
            "Describe the consent text that was shown to the person and how \
            they gave consent."
        }
        "EVIDENCE_UNKNOWN" => "This evidence has been erased and can no longer be viewed.",
        "EXPRESSED_AT_REQUIRED" => {
            "This person previously opted out. Enter the time at which they gave consent. Any \
             opt-out made after that time will remain in effect."
        }
        "EXPRESSED_AT_INVALID" => {
            "The time cannot be in the future. Make sure that you entered \
            the time in UTC."
        }
        "OPTED_OUT_SINCE" => {
            "This person opted out after the consent time that you entered, so the opt-out \
             remains in effect."
        }
        "SUBJECT_CHANGED" => {
            "This person's preferences have changed since the page loaded, so nothing was saved. \
             Review the current preferences and try again."
        }
        "CONSENT_TEXT_DIFFERS" => {
            "The person must agree to the current consent text for this purpose. If they were \
             shown the current text, select that version in the Consent text version field."
        }
        "CHANGE_UNKNOWN" => {
            "This proposal is no longer pending. It has been approved or withdrawn, or has expired."
        }
        "CHANGE_WIDENS_NOTHING" => "This change does not need approval. Preview it, then save it.",
        "TIME_INVALID" => "The date is invalid or out of range. Correct it and try again.",
        "SPAN_EMPTY" => "The end of the period must not be before its start.",
        "IMPORT_UNKNOWN" => "This import was not found, was already undone, or cannot be undone.",
        "PRINCIPAL_CHANGED" => {
            "Your access has changed or expired, so the action was stopped. Reload the page."
        }
        "MESSAGE_TOO_LARGE" => "The request is too large. Shorten the text or split the file.",
        "OUTCOME_UNKNOWN" => {
            "The cluster did not respond in time, so the change may or may not have been saved. \
             Check the result and try again if needed."
        }
        "NO_QUORUM" => {
            "This node cannot reach a majority of the cluster, so nothing was changed. Try again \
             in a moment."
        }
        _ => return None,
    })
}

/// Capitalizes the first letter of `text`.
pub fn capitalize(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().map(char::to_uppercase);
    first.into_iter().flatten().chain(letters).collect()
}

pub fn warning_notices(warnings: &[IdentifierWarning]) -> Markup {
    html! {
        @for warning in warnings {
            p.notice.warning role="status" {
                (with_code_spans(&capitalize(&warning.message)))
                @if !warning.message.ends_with('?') { "." }
            }
        }
    }
}

/// Renders a message, turning spans in backticks into `<code>` elements.
pub fn with_code_spans(text: &str) -> Markup {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// Renders a timestamp in UTC. `script.js` converts it to the browser's time zone.
pub fn time(at: Option<&Timestamp>) -> Markup {
    html! {
        @if let Some(at) = at { time datetime=(at) { (labels::utc_minute(at)) } }
    }
}

/// Seconds per day.
pub const DAY: i64 = 24 * 60 * 60;

/// Converts seconds since the Unix epoch to a `Timestamp`.
pub fn unix_timestamp(seconds: i64) -> Timestamp {
    Timestamp { seconds, nanos: 0 }
}

/// Formats a timestamp relative to `now`, such as "5 minutes ago".
pub fn age(at: Option<&Timestamp>, now: i64) -> String {
    let minutes = u64::try_from((now - at.map_or(now, |timestamp| timestamp.seconds)) / 60)
        .unwrap_or_default();
    match minutes {
        0 => "just now".to_owned(),
        1..120 => labels::pluralize(minutes, "minute") + " ago",
        120..2_880 => labels::pluralize(minutes / 60, "hour") + " ago",
        _ => labels::pluralize(minutes / 1_440, "day") + " ago",
    }
}

/// Parses the value of a date input as midnight UTC. Returns `None` if the value is empty.
pub fn parse_day(text: &str) -> Result<Option<Timestamp>, Input> {
    let midnight = || clock::moment(&format!("{text}T00:00:00Z")).ok_or(Input::TimeInvalid);
    (!text.is_empty()).then(midnight).transpose()
}

/// Renders the placeholder for an empty list: what is missing, and the next step.
pub fn empty_state(icon: Icon, title: &str, next_step: &Markup) -> Markup {
    html! { div.empty { (icon) p { strong { (title) } } p { (next_step) } } }
}

/// Renders a headline figure, as an entry of a `dl.figures` list.
pub fn figure(label: &str, value: &str, note: &str) -> Markup {
    html! { div { dt { (label) } dd { strong { (value) } small { (note) } } } }
}

/// Renders a number for a table cell. Zeros are dimmed.
pub fn number(value: u64) -> Markup {
    html! { span.number.zero[value == 0] { (labels::group_digits(value)) } }
}

/// Responds with a file download.
pub fn attachment(name: &str, content_type: &str, body: impl Into<Body>) -> Response {
    let disposition = format!("attachment; filename=\"{name}\"");
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_DISPOSITION, &disposition),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (headers, body.into()).into_response()
}

/// Renders a responsive table whose cells stack on narrow screens.
pub fn table(
    aria_label: &str,
    columns: &[&str],
    rows: impl IntoIterator<Item = Vec<Markup>>,
) -> Markup {
    html! {
        table aria-label=(aria_label) {
            thead { tr { @for column in columns { th scope="col" { (column) } } } }
            tbody {
                @for row in rows {
                    tr {
                        // If a row has too few cells, its last cell spans the remaining columns.
                        @let (last, rest) = (row.len(), columns.len().saturating_sub(row.len()));
                        @for (index, (column, cell)) in (1..).zip(columns.iter().zip(row)) {
                            td data-label=(column)
                                colspan=[(index == last && rest > 0).then_some(rest + 1)] {
                                (cell)
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Renders each name as a `<code>` element, and `*` as "all purposes".
pub fn names<T: Display>(names: impl IntoIterator<Item = T>) -> Markup {
    html! {
        @for (index, name) in names.into_iter().enumerate() {
            @if index > 0 { " " }
            @let name = name.to_string();
            @if name == "*" { "all purposes" } @else { code { (name) } }
        }
    }
}
