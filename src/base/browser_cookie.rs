//! Reads the cookie in which `refrain.js` stores a visitor's choices. The format is described in
//! `docs/reference/browser-script.md`.

use std::collections::HashSet;

use crate::purpose_tree;

const NAME: &str = "refrain_choices";
const MAX_BYTES: usize = 4_096;

/// The reason for a denial that comes from the cookie.
pub const REASON: &str = "BROWSER_OPT_OUT";

/// An opt-out or an opt-in.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The purpose, which may be `*`.
    pub purpose: String,
    pub is_opt_in: bool,
    /// Whether the opt-out comes from Global Privacy Control.
    pub is_signal: bool,
    /// The time of the choice on the visitor's device, in milliseconds.
    pub time: u64,
}

/// The entries of one cookie.
#[derive(Debug, Clone)]
pub struct Choices(pub Vec<Entry>);

/// Returns the choices in each of the cookies in the given `Cookie` headers. A cookie that cannot
/// be parsed counts as an opt-out of all purposes.
///
/// An account's consents are omitted unless the visitor is `signed_in`.
pub fn read<'a>(headers: impl IntoIterator<Item = &'a [u8]>, signed_in: bool) -> Vec<Choices> {
    let headers = headers.into_iter();
    let pairs = headers.flat_map(|header| header.split(|byte| b";,".contains(byte)));
    let values = pairs.filter_map(|pair| {
        let rest = pair.trim_ascii().strip_prefix(NAME.as_bytes())?;
        rest.strip_prefix(b"=")
    });
    let unreadable = || {
        Choices(vec![Entry {
            purpose: "*".to_owned(),
            is_opt_in: false,
            is_signal: false,
            time: u64::MAX,
        }])
    };
    values.map(|value| parse(value, signed_in).unwrap_or_else(unreadable)).collect()
}

fn parse(value: &[u8], signed_in: bool) -> Option<Choices> {
    let value = str::from_utf8(value).ok()?;
    let unquoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let mut parts = unquoted.unwrap_or(value).split('~');
    if value.len() > MAX_BYTES || parts.next() != Some("1") {
        return None;
    }
    let is_number = |text: &&str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let mut entries = Vec::new();
    for part in parts {
        let mut fields = part.splitn(4, '-');
        let purpose = fields.next().filter(|name| is_purpose(name))?;
        let (origin, time) = (fields.next()?, fields.next().filter(is_number)?);
        if !fields.all(|revision| is_number(&revision)) {
            return None;
        }
        let is_opt_in = match origin {
            "b" | "g" | "a" | "x" => false,
            "c" if !signed_in => continue,
            "i" | "c" => true,
            _ => return None,
        };
        entries.push(Entry {
            purpose: purpose.to_owned(),
            is_opt_in,
            is_signal: origin == "g",
            time: time.parse().unwrap_or(u64::MAX),
        });
    }
    Some(Choices(entries))
}

fn is_purpose(name: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'.');
    name == "*"
        || name.starts_with(|first: char| first.is_ascii_lowercase())
            && name.bytes().all(is_allowed)
}

fn is_within(purpose: &str, other: &str) -> bool {
    other == "*" || purpose_tree::is_within(purpose, other)
}

impl Choices {
    /// Returns whether the visitor opted out of the purpose, an ancestor or a descendant. The
    /// caller must exempt essential purposes.
    pub fn deny(&self, purpose: &str) -> bool {
        let parts = |is_opt_in| {
            let entries = self.0.iter().filter(move |entry| entry.is_opt_in == is_opt_in);
            let names = entries.map(|entry| entry.purpose.as_str());
            names.filter(|name| is_within(name, purpose))
        };
        let opted_in: HashSet<_> = parts(true).collect();
        self.opt_outs(purpose).next().is_some() || parts(false).any(|name| !opted_in.contains(name))
    }

    /// Returns the opt-outs of the purpose and its ancestors that no opt-in revokes. The script
    /// removes opt-ins that a newer opt-out includes, so times need no comparison.
    pub fn opt_outs<'a>(&'a self, purpose: &'a str) -> impl Iterator<Item = &'a Entry> {
        let on_path = self.0.iter().filter(|entry| is_within(purpose, &entry.purpose));
        let depth = |entry: &Entry| entry.purpose.trim_start_matches('*').len();
        let opt_ins = on_path.clone().filter(|entry| entry.is_opt_in);
        let deepest_opt_in = opt_ins.map(depth).max();
        on_path.filter(move |entry| Some(depth(entry)) > deepest_opt_in)
    }
}
