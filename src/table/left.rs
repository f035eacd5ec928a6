//! Tells from the cells of a row whether the person left or is subscribed: where that is not certain, she left.

use super::columns::{Holds, is_nothing, plain};

/// What purposes may end with: `marketing.sms`.
const CHANNELS: &[&str] = &[
    "call",
    "calls",
    "email",
    "phone",
    "post",
    "push",
    "sms",
    "telephone",
    "whatsapp",
];

/// What the name of a column has that tells how things are.
const PRESENT: &[&str] = &[
    "consent",
    "marketing",
    "optin",
    "state",
    "status",
    "subscri",
];

/// What it has if they were so before, or elsewhere.
const PAST: &[&str] = &[
    "before", "event", "first", "former", "initial", "last", "old", "original", "previous",
    "prior", "reason", "source", "tag",
];

const YES: &[&str] = &[
    "1",
    "da",
    "ja",
    "on",
    "oui",
    "si",
    "sim",
    "t",
    "true",
    "vero",
    "verdadero",
    "vrai",
    "wahr",
    "y",
    "yes",
    "да",
    "истина",
];

const NO: &[&str] = &[
    "0", "f", "false", "falsch", "falso", "faux", "n", "nao", "nee", "nein", "no", "non", "off",
    "ложь", "нет",
];

/// A cell with what is known of its column.
pub struct Cell<'a> {
    /// None where the table has no names.
    pub name: Option<&'a str>,
    pub holds: Option<&'a Holds>,
    pub text: &'a str,
}

impl Cell<'_> {
    /// Whether it says that the person left; none where it says nothing about that, or about other purposes.
    pub fn says_left(&self, purposes: &[String], is_active_subscribed: bool) -> Option<bool> {
        let name = self.name.map(plain).unwrap_or_default();
        if is_of_others(&name, purposes) {
            return None;
        }
        let word = plain(self.text);
        let (yes, no) = (YES.contains(&&*word), NO.contains(&&*word));
        match self.holds {
            Some(Holds::LeftIfSaid) => Some(!word.is_empty() && !no),
            _ if word.is_empty() => None,
            Some(Holds::Status) if word == "active" => Some(!is_active_subscribed),
            Some(Holds::Status) => Some(!matches!(&*word, "subscribed" | "optedin" | "optin")),
            // It may be the time at which she did.
            Some(Holds::Left) => Some(!no),
            Some(Holds::Stayed) if yes => Some(false),
            Some(Holds::Stayed) if no => Some(true),
            _ if tells_leaving(&name) && !is_nothing(self.text) && !no => Some(true),
            _ => says_left(self.text)
                .filter(|left| *left || self.name.is_none() || is_present(&name)),
        }
    }
}

/// Whether a column is about one channel, and every purpose about another.
fn is_of_others(name: &str, purposes: &[String]) -> bool {
    let channel = match name {
        _ if name.contains("sms") => "sms",
        _ if name.contains("mail") => "email",
        _ => return false,
    };
    let is_other = |purpose: &String| {
        let end = purpose.rsplit('.').next().unwrap_or_default();
        end != channel && CHANNELS.contains(&end)
    };
    !purposes.is_empty() && purposes.iter().all(is_other)
}

/// Whether whoever has anything in a column of this name left: the time at which she did, or why.
fn tells_leaving(name: &str) -> bool {
    let leaving = ["bounce", "optout", "suppress", "unsub"];
    let is_reason = name.contains("reason") && leaving.iter().any(|it| name.contains(it));
    is_reason || Holds::by_name(name) == Some(Holds::Time)
}

fn is_present(name: &str) -> bool {
    let has = |words: &[&str]| words.iter().any(|it| name.contains(it));
    has(PRESENT) && !has(PAST)
}

/// Whether a cell under any name says that the person left: only where it is the usual word.
pub fn says_left(text: &str) -> Option<bool> {
    match &*plain(text) {
        "subscribed" => Some(false),
        "unsubscribed" | "optedout" | "optout" | "suppressed" | "cleaned" | "complained" => {
            Some(true)
        }
        _ => None,
    }
}

/// Whether `Active` means subscribed, as in the lists of Salesforce: in others, it is the opt-out that is active.
pub fn is_active_subscribed(
    names: &[String],
    columns: &[(usize, Holds)],
    rows: &[Vec<String>],
) -> bool {
    let of_subscribers = |name: &String| matches!(&*plain(name), "subscriberid" | "subscriberkey");
    let status = columns.iter().filter(|it| it.1 == Holds::Status);
    let mut cells = status.flat_map(|(at, _)| rows.iter().filter_map(|it| it.get(*at)));
    names.iter().any(of_subscribers) || cells.any(|it| plain(it) == "unsubscribed")
}
