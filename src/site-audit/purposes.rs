//! The purposes that an inventory assigns to trackers.

use refrain_base::purpose_tree::is_within;

pub const ADVERTISING: &[&str] = &["advertising.targeted", "sale", "sharing"];
pub const ANALYTICS: &[&str] = &["analytics"];
/// The purpose of hosts and cookies that no opt-out needs to stop.
pub const ESSENTIAL: &str = "essential";

/// The built-in purposes that concern websites, with their descriptions for readers of a report.
/// `marketing` is absent, because banners use that word for advertising and Refrain for messages.
pub const TITLES: [(&str, &str); 10] = [
    (ESSENTIAL, "running the site"),
    ("analytics", "analytics"),
    ("personalization", "personalization"),
    ("advertising", "advertising"),
    ("advertising.targeted", "targeted advertising"),
    ("advertising.contextual", "contextual advertising"),
    ("sale", "sale of data"),
    ("sharing", "sharing of data"),
    ("profiling", "profiling"),
    ("ai_training", "AI training"),
];

fn title(purpose: &str) -> Option<&'static str> {
    let found = TITLES.iter().find(|(name, _)| *name == purpose);
    found.map(|(_, title)| *title)
}

pub fn is_built_in(purpose: &str) -> bool {
    title(purpose).is_some()
}

/// Lists purposes for readers of a report.
pub fn describe(purposes: &[String]) -> String {
    let titles = purposes.iter().map(|name| title(name).unwrap_or(name));
    titles.collect::<Vec<_>>().join(", ")
}

/// Returns whether opting out of `opted_out` denies `purpose`. As in a check, an opt-out also
/// denies the parents of its purposes.
pub fn is_denied(purpose: &str, opted_out: &[String]) -> bool {
    opted_out.iter().any(|other| is_within(purpose, other) || is_within(other, purpose))
}

pub fn to_owned(purposes: &[&str]) -> Vec<String> {
    purposes.iter().map(ToString::to_string).collect()
}
