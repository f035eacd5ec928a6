//! Determines what each column must contain for its row to be a current consent.
//!
//! A load cannot be undone, and any column could hold a refusal or a brand. The user must therefore
//! explain each column whose name is not understood.

use super::{Export, millis};
use crate::{
    DateOrder, TableError,
    columns::{ColumnKind, has_word, name_words},
    mapping::{
        roles::{self, Role},
        scope,
        words::{Word, flag, key},
    },
    quoted_list, time,
};

/// The reason code of a consent that another row withdraws. A report lacks that other row.
pub const WITHDRAWN: &str = "ROW_WITHDRAWN";

/// Words in the names of columns that assign a row to one of several subscriptions.
const SCOPES: &str = "audience brand category channel list purpose purposes shop site store \
    tenant topic version";
/// Words in the names of dates that can be later than the consent.
const LATER: &str = "activity changed last login modified modstamp seen updated";
const TRANSFER: &str = "exported imported synced";
const CONSENT: &str = "consent consented opt opted optin subscribed";
const WITHDRAWAL: &str = "deleted revocation revoked widerruf widerrufen withdrawal withdrawn";
const EXPIRY: &str = "expiration expires expiry until";
const CONFIRMATION: &str = "bestatigt confirm confirmed doi double";
const REFUSALS: &str = "decline deny pending refuse reject rejected removed unconfirmed withdraw";
const TIME: &str = "at date on time timestamp";
/// Words in the names of columns that only describe the person.
const PROFILE: &str = "address agent birth birthday cc changed city code company country \
    created customer dstoff euid first firstname full gmtoff id ip language last lastname \
    latitude leid locale longitude modified nachname name number postal rating region street \
    surname timezone updated user uuid vorname zip";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// Nothing, `no`, or a date before the consent.
    NoWithdrawal,
    /// A value such as `yes` or `subscribed`, or a date.
    Yes,
    /// Anything other than `no` or an opt-out.
    NoRefusal,
    /// Anything other than an explicit opt-out.
    NoOptOut,
    /// Anything other than `no` or an explicit opt-out.
    Evidence,
    /// Anything other than [`WITHDRAWN`].
    NotReported,
    Expiry,
}

fn has_only(name: &str, lists: &[&str]) -> bool {
    let words = name_words(name);
    let known = lists.iter().flat_map(|list| list.split_whitespace());
    !words.is_empty() && words.iter().all(|word| known.clone().any(|one| one == word))
}

/// Returns whether a column selects one of several subscriptions, as opposed to its status.
pub fn is_scope(name: &str) -> bool {
    (has_word(name, SCOPES) || roles::classify(name).0 == Role::Channel)
        && !has_word(name, "action event optin state status subscribed")
}

impl Condition {
    fn by_name(name: &str) -> Option<Self> {
        Some(match roles::classify(name) {
            _ if has_word(name, EXPIRY) && has_only(name, &[EXPIRY, CONSENT, TIME, "valid"]) => {
                Self::Expiry
            }
            _ if has_word(name, WITHDRAWAL) => Self::NoWithdrawal,
            (Role::OptOutFlag | Role::Detail | Role::Cause, _) => Self::NoWithdrawal,
            _ if has_word(name, CONFIRMATION) && !has_word(name, "ip") => Self::Yes,
            (Role::ConsentFlag | Role::Status, true) if !has_word(name, "text") => Self::Yes,
            _ => return None,
        })
    }

    pub fn is_met(self, text: &str, given_at: &str, order: Option<DateOrder>) -> bool {
        match self {
            Self::NoWithdrawal if time::is_missing(text) => !time::is_end_of_time(text),
            Self::NoWithdrawal if flag(text) == Some(false) => true,
            Self::NoWithdrawal => matches!(
                (time::parse(text, order), time::parse_consent(given_at, order)),
                (Ok(withdrawn), Ok(given)) if millis(withdrawn) < millis(given)
            ),
            Self::Yes => {
                Word::of(text) == Word::Subscribed
                    || flag(text) == Some(true)
                    || text.eq_ignore_ascii_case("confirmed")
                    || time::parse(text, order).is_ok()
            }
            Self::NoRefusal => !Word::of(text).is_opt_out() && flag(text) != Some(false),
            Self::NoOptOut => Word::of(text) != Word::OptOut,
            Self::Evidence => {
                let key = key(text);
                !Word::exact(&key).is_some_and(|word| word.is_opt_out() || word == Word::No)
                    && !has_word(&key, REFUSALS)
            }
            Self::NotReported => text != WITHDRAWN,
            Self::Expiry => true,
        }
    }
}

/// Returns the condition of each column that has one.
pub fn conditions(
    export: &Export,
    time: usize,
    evidence: &[usize],
) -> Result<Vec<(usize, Condition)>, TableError> {
    let (names, mapping) = (&export.layout.names, &export.mapping);
    // In `consent_text`, the word does not stand for text messages.
    let is_other_purpose = |name: &str| {
        !has_word(name, "text") && !scope::concerns(&name_words(name), true, &mapping.purposes)
    };
    let name = &names[time];
    let is_later = has_word(name, LATER) && !has_word(name, CONSENT)
        || [TRANSFER, WITHDRAWAL, EXPIRY].iter().any(|words| has_word(name, words));
    if is_later || roles::names_opt_out(name) || is_other_purpose(name) {
        return Err(TableError::Invalid(format!(
            "`{name}` does not seem to be the time of consent to this purpose, so it could revoke \
             valid opt-outs; pass the right column to --time-column, or rename this one"
        )));
    }
    let (mut conditions, mut unknown) = (Vec::new(), Vec::new());
    for (index, name) in names.iter().enumerate().filter(|column| column.0 != time) {
        if name == "refrain_reason" {
            conditions.push((index, Condition::NotReported));
        }
        let kind = export.columns.iter().find(|column| column.0 == index);
        if let Some((_, kind)) = kind.filter(|column| column.1 != ColumnKind::Purposes) {
            let alike = export.columns.iter().filter(|other| other.1 == *kind);
            let is_chosen = export.is_among(index, mapping.columns.keys());
            if kind.is_identifier() && alike.count() > 1 && !is_chosen {
                return Err(TableError::Invalid(format!(
                    "several columns have the type {kind}; pass --column '{kind}={name}' if the \
                     consent covers `{name}`, or else --column 'ignore={name}'"
                )));
            }
            continue;
        }
        let is_filter = export.is_among(index, mapping.only_if.keys());
        let condition = match Condition::by_name(name) {
            _ if is_other_purpose(name) || export.country_column == Some(index) => continue,
            Some(Condition::Yes) if is_filter => Condition::NoRefusal,
            Some(condition) => condition,
            None if is_filter => Condition::NoOptOut,
            None if evidence.contains(&index) => Condition::Evidence,
            None if has_only(name, &[PROFILE, TIME]) || has_word(name, "ip rating") => continue,
            None if export.is_padding(index) => continue,
            None => {
                unknown.push(name.clone());
                continue;
            }
        };
        conditions.push((index, condition));
    }
    if unknown.is_empty() {
        return Ok(conditions);
    }
    Err(TableError::Invalid(format!(
        "nothing was loaded, because these columns could limit a consent: {}\n  \
         if one says whether or to what a person consented, pass --only-if 'NAME=VALUE'\n  \
         if it describes how they consented, pass --evidence-column NAME\n  \
         if it is unrelated, pass --column 'ignore=NAME' or leave it out of the export",
        quoted_list(&unknown)
    )))
}
