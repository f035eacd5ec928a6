//! Tells a bounce from a wish. In doubt, a row is a wish, which also covers the person's other
//! identifiers.

use refrain_proto::v1::ImportRow;
use serde_json::Value;

use super::{
    Remark,
    cell::cell,
    columns::{has_only, has_word},
    mapping::{
        Mapping, Selection, names_opt_out,
        scope::{applies, may_need},
        words::{Word, key},
    },
    time,
};

/// The words in the name of a column that is only about text messages.
const SMS_STATUS: &str =
    "consent marketing opt opted optout out sms status subscription unsubscribe unsubscribed";

/// Words that name a delivery failure, and the other words that can describe one.
const FAILURES: &str = "bounce bounced bounces mailbox quota undeliverable";
const FAILURE_DETAILS: &str = "account address disabled domain email exceeded full general hard \
    invalid over permanent recipient soft temporary transient unavailable user";

/// The cause of an opt-out, as given in one cell.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Bounce,
    Wish,
    Unstated,
}

pub struct Bounces {
    /// Whether the list consists of bounces.
    is_bounce_list: bool,
    /// The key of each column's name.
    names: Vec<String>,
    /// The columns that give the reason for a suppression.
    reasons: Vec<usize>,
    /// The columns that are named after a wish, whether or not a rule reads them.
    wishes: Vec<usize>,
    /// The columns that are only about text messages.
    about_texts: Vec<usize>,
}

impl Bounces {
    pub fn new(mapping: &Mapping, header: &[String]) -> Self {
        let names: Vec<String> = header.iter().map(|name| key(name)).collect();
        let is_reason = |at: &usize| names[*at].ends_with("reason");
        let is_wish = |at: &usize| {
            names_opt_out(&header[*at])
                && !is_reason(at)
                && !is_neutral(&names[*at])
                && !names[*at].contains("bounce")
        };
        let is_about_texts =
            |at: &usize| has_word(&header[*at], "sms") && has_only(&header[*at], &[SMS_STATUS]);
        Self {
            is_bounce_list: mapping.bounces,
            reasons: (0..names.len()).filter(is_reason).collect(),
            wishes: (0..names.len()).filter(is_wish).collect(),
            about_texts: (0..names.len()).filter(is_about_texts).collect(),
            names,
        }
    }

    /// Returns whether a row is selected only because its one address has bounced.
    pub fn is_bounce(&self, row: &ImportRow, fields: &[String], selection: &Selection) -> bool {
        let mut causes: Vec<Cause> =
            selection.opt_outs(fields, "*").map(|at| self.cause(at, cell(fields, at))).collect();
        if !causes.contains(&Cause::Bounce) && !self.is_bounce_list {
            let given = self.reasons.iter().map(|at| (*at, cell(fields, *at)));
            let given = given.filter(|(_, text)| Word::of(text) != Word::Blank);
            causes.extend(given.map(|(at, text)| self.cause(at, text)));
        }
        let is_set = |at: &usize| !matches!(Word::of(cell(fields, *at)), Word::Blank | Word::No);
        let states_wish =
            |text: &String| Word::of(text).is_opt_out() && value_cause(text) == Cause::Wish;
        // An opt-out of texts does not make the bounce of an email a wish.
        let concerns_row = |at: usize| {
            !self.about_texts.contains(&at)
                || row.purposes.iter().any(|purpose| applies(Some("marketing.sms"), purpose))
        };
        let kind = address_type(row);
        (self.is_bounce_list || causes.contains(&Cause::Bounce) && !causes.contains(&Cause::Wish))
            && row.identifiers.iter().filter(|one| one.r#type == kind).count() == 1
            && may_need(kind, &row.purposes)
            && !self.wishes.iter().any(|at| is_set(at) && concerns_row(*at))
            && !fields.iter().enumerate().any(|(at, text)| states_wish(text) && concerns_row(at))
    }

    fn cause(&self, column: usize, text: &str) -> Cause {
        let name = self.names.get(column).map_or("", String::as_str);
        match value_cause(text) {
            Cause::Wish if self.reasons.contains(&column) && !name.contains("bounce") => {
                Cause::Wish
            }
            Cause::Wish if name.contains("bounce") && !names_opt_out_too(name) => Cause::Bounce,
            Cause::Wish
                if is_neutral(name)
                    && (matches!(Word::of(text), Word::Yes | Word::No)
                        || time::parse_earliest(text, None).is_ok()) =>
            {
                Cause::Unstated
            }
            cause => cause,
        }
    }
}

fn names_opt_out_too(name: &str) -> bool {
    ["unsub", "optout", "optedout", "complain", "spam"].iter().any(|stem| name.contains(stem))
}

/// Returns whether a key says only that nothing is sent, and not why.
fn is_neutral(key: &str) -> bool {
    key.contains("suppress") || matches!(key, "blocked" | "blockedat") || key.contains("canreceive")
}

fn value_cause(text: &str) -> Cause {
    let key = key(text);
    // A permanent SMTP error starts with a code such as 550 or 5.1.1.
    let code = text.split_whitespace().next().unwrap_or_default();
    let is_code = (code.starts_with('5') && code.len() == 3 || code.starts_with("5."))
        && code.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
        && !names_opt_out_too(&key);
    match &*key {
        // SendGrid also drops mail to people who have unsubscribed.
        "dropped" | "suppressed" | "blocked" => Cause::Unstated,
        "bouncedaddress" | "cleaned" | "held" | "invalidaddress" | "invalidemail"
        | "nosuchuser" | "unknownuser" | "userunknown" => Cause::Bounce,
        _ if has_word(text, FAILURES) && has_only(text, &[FAILURES, FAILURE_DETAILS]) => {
            Cause::Bounce
        }
        _ if lists_only_bounces(text) => Cause::Bounce,
        _ if is_code || Word::exact(&key) == Some(Word::Bounce) => Cause::Bounce,
        _ => Cause::Wish,
    }
}

/// Returns whether `text` is a JSON array of suppressions, each with a bounce as its `reason`.
fn lists_only_bounces(text: &str) -> bool {
    let is_bounce = |entry: &Value| {
        entry["reason"].as_str().is_some_and(|reason| value_cause(reason) == Cause::Bounce)
    };
    text.starts_with('[')
        && serde_json::from_str::<Vec<Value>>(text)
            .is_ok_and(|entries| !entries.is_empty() && entries.iter().all(is_bounce))
}

/// Returns the type of the identifier that a row's messages were sent to.
pub fn address_type(row: &ImportRow) -> &'static str {
    let has_only_numbers = row.identifiers.iter().all(|one| one.r#type == "phone");
    if has_only_numbers || !may_need("email", &row.purposes) { "phone" } else { "email" }
}

/// Reduces a bounce to its address, and returns whether the row is to be sent as one.
pub fn prepare_bounce(row: &mut ImportRow, remarks: &[Remark]) -> bool {
    let is_bounce = remarks.contains(&Remark::Bounce);
    if is_bounce {
        let kind = address_type(row);
        row.identifiers.retain(|one| one.r#type == kind);
    }
    is_bounce
}
