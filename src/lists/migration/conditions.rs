//! Determines what each column must contain for its row to be a current consent.
//!
//! A load cannot be undone, and any column could hold a refusal or a brand. The user must therefore
//! explain each column whose name is not understood.

use refrain_base::purpose_tree::is_within;

use super::Export;
use crate::{
    TableError,
    columns::{ColumnKind, has_only, has_word, name_words, position, simplified},
    layout::column_name,
    mapping::{
        ColumnSurvey, Resolved,
        roles::{self, Role, TIMES},
        scope::{self, specific_topics},
        words::{Word, flag, key},
    },
    opt_ins::CONFIRMATIONS,
    quoted_list,
    time::{self, Span},
};

/// The reason code of a consent that another row withdraws. A report lacks that other row.
pub const WITHDRAWN: &str = "ROW_WITHDRAWN";

pub const CONSENT: &str = "consent consented opt opted optin subscribed valid";
const REFUSALS: &str = "decline deny pending refuse reject rejected removed unconfirmed withdraw";
/// Words in the names of columns that only describe the person.
const PROFILE: &str = "address agent birth birthday cc changed city code company country \
    created customer default dstoff euid first firstname full gmtoff id ip language last lastname \
    latitude leid locale longitude modified nachname name number postal province rating region \
    street surname timezone updated user uuid vorname zip";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// Nothing or `no`.
    NoWithdrawal,
    /// A value such as `yes` or `subscribed`, or a date.
    Yes,
    /// Anything other than `no` or an opt-out.
    NoRefusal,
    /// Anything other than an explicit opt-out.
    NoOptOut,
    /// Anything other than `no` or an explicit opt-out.
    Evidence,
    /// Like [`Self::Evidence`], but not blank.
    Proof,
    /// Anything other than [`WITHDRAWN`].
    NotReported,
}

impl Condition {
    pub fn by_name(name: &str) -> Option<Self> {
        Some(match roles::classify(name) {
            _ if name == "refrain_reason" => Self::NotReported,
            (Role::Unrelated, _) if roles::names_opt_out(name) => return None,
            _ if roles::is_withdrawal_time(name) || has_word(name, "deleted") => Self::NoWithdrawal,
            (Role::OptOutFlag | Role::Detail | Role::Cause, _) => Self::NoWithdrawal,
            _ if has_word(name, CONFIRMATIONS) && !has_word(name, "ip") => Self::Yes,
            (Role::ConsentFlag | Role::Status, true) if !has_word(name, "text") => Self::Yes,
            _ => return None,
        })
    }

    pub fn is_status(self) -> bool {
        matches!(self, Self::Yes | Self::NoRefusal)
    }

    pub fn is_met(self, text: &str, time: impl FnOnce() -> Span) -> bool {
        match self {
            Self::NoWithdrawal if time::is_missing(text) => !time::is_end_of_time(text),
            Self::NoWithdrawal => flag(text) == Some(false),
            Self::Yes => {
                Word::of(text) == Word::Subscribed
                    || flag(text) == Some(true)
                    || text.eq_ignore_ascii_case("confirmed")
                    || time() != Span::UNKNOWN
            }
            Self::NoRefusal => !Word::of(text).is_opt_out() && flag(text) != Some(false),
            Self::NoOptOut => Word::of(text) != Word::OptOut,
            Self::Evidence => !is_refusal(text),
            Self::Proof => !time::is_missing(text) && !is_refusal(text),
            Self::NotReported => text != WITHDRAWN,
        }
    }
}

pub fn is_refusal(text: &str) -> bool {
    let key = key(text);
    Word::exact(&key).is_some_and(|word| word.is_opt_out() || word == Word::No)
        || has_word(&key, REFUSALS)
}

impl Export {
    pub(super) fn is_other_purpose(&self, name: &str) -> bool {
        // In `consent_text`, the word does not stand for text messages.
        !has_word(name, "text")
            && !scope::concerns(&name_words(name), true, &self.table.mapping().purposes)
    }

    /// Returns whether one of `names` refers to the column at `index`.
    pub(super) fn is_among<'a>(
        &self,
        index: usize,
        names: impl IntoIterator<Item = &'a String>,
    ) -> bool {
        names.into_iter().any(|name| position(self.header(), name) == Some(index))
    }

    /// Returns whether the user has excluded a column. A known format may ignore one that matters
    /// only to a consent, such as a double opt-in, and a saved mapping repeats that entry.
    pub(super) fn is_ignored(&self, index: usize) -> bool {
        let Resolved { columns, export, user, .. } = &self.table.resolved;
        let mut defaults = export.iter().flat_map(|export| export.mapping.columns.keys());
        columns.contains(&(index, ColumnKind::Ignored))
            && (self.is_among(index, &user.consent.named_columns)
                || !defaults.any(|name| simplified(name) == simplified(&self.header()[index])))
    }

    /// Returns whether a column's name or values show that it is a status.
    pub(super) fn is_status(&self, name: &str) -> bool {
        let column =
            position(self.header(), name).map(|at| &self.table.resolved.survey.columns[at]);
        let values = column.map_or_default(ColumnSurvey::values);
        Condition::by_name(name).is_some()
            || roles::classify(name).0 == Role::Event
            || values.iter().any(|value| is_refusal(value.0))
    }

    /// Returns the condition of each column that has one, except those in `dates`.
    pub(super) fn conditions(
        &self,
        dates: &[usize],
    ) -> Result<Vec<(usize, Condition)>, TableError> {
        let resolved = &self.table.resolved;
        let user = &resolved.user;
        let time = user.consent.time_column.as_deref().unwrap_or_default();
        let is_confirmed = has_word(time, CONFIRMATIONS);
        let (mut conditions, mut unknown, mut foreign) = (Vec::new(), Vec::new(), Vec::new());
        for (index, name) in self.header().iter().enumerate() {
            let cells = &resolved.survey.columns[index];
            let kind = resolved.columns.iter().find(|one| one.0 == index).map(|one| &one.1);
            let has_role = kind.is_some_and(ColumnKind::is_identifier)
                || self.is_ignored(index)
                || resolved.country_column == Some(index)
                || dates.contains(&index);
            let is_filter =
                self.is_among(index, user.only_if.keys().chain(user.consent.only_if.keys()));
            let is_evidence = self.is_among(index, &user.consent.evidence_columns);
            // `confirmation_url` has text, unlike `confirmed_at`.
            let is_proof = has_word(name, CONFIRMATIONS)
                && !cells.has_any(&[Word::Yes, Word::No, Word::Date, Word::Active]);
            let has_states = has_word(name, "status") && cells.has(Word::Subscribed);
            let rules = user.rules.iter().filter(|rule| rule.words.is_none());
            let is_padding = *name == column_name(&[], index)
                && (cells.filled == 0 || (index == 0 && self.table.layout.has_header));
            // The fields of the objects in a JSON array have columns of their own.
            let is_array = cells.filled == 0
                && self.header().iter().any(|other| is_within(other, name) && other != name);
            let is_known = kind == Some(&ColumnKind::Ignored)
                || self.is_among(index, &user.time_column)
                || (is_confirmed && roles::is_opt_in_time(name) && cells.has_only(&[Word::Date]))
                || (resolved.export.is_some() && roles::classify(name).0 == Role::Annotation);
            let condition = match Condition::by_name(name) {
                Some(Condition::NotReported) => Condition::NotReported,
                _ if has_role || is_array => continue,
                _ if self.is_other_purpose(name) => {
                    let is_status = match roles::classify(name).0 {
                        // A consent that names no channel is usually about email.
                        Role::OptOutFlag => !scope::is_sent_to("email", self.purpose()),
                        role => matches!(role, Role::ConsentFlag | Role::Status),
                    };
                    foreign.extend(is_status.then(|| name.clone()));
                    continue;
                }
                Some(Condition::Yes) if is_filter => Condition::NoRefusal,
                Some(Condition::Yes) if is_evidence && is_proof => Condition::Proof,
                Some(condition) => condition,
                None if is_filter => Condition::NoOptOut,
                None if has_states => Condition::Yes,
                None if is_evidence => Condition::Evidence,
                None if self.is_among(index, rules.map(|rule| &rule.column)) => Condition::NoOptOut,
                None if has_only(name, &[PROFILE, TIMES]) || has_word(name, "ip rating") => {
                    continue;
                }
                None if is_padding || is_known => continue,
                None => {
                    unknown.push(name.clone());
                    continue;
                }
            };
            conditions.push((index, condition));
        }
        let mut own = conditions.iter().map(|one| &one.0).chain(dates);
        let names_purpose = own.any(|index| {
            self.is_among(*index, user.consent.only_if.keys())
                || !specific_topics(&self.header()[*index]).is_empty()
        });
        let is_email = |column: &(usize, ColumnKind)| column.1.identifier_type() == Some("email");
        if let Some(export) = resolved.export.filter(|_| resolved.columns.iter().any(is_email))
            && scope::needs_phone(self.purpose())
            && !names_purpose
        {
            return Err(TableError::Invalid(format!(
                "nothing was loaded, because this format ({}) records consent to email; if a \
                 column records consent to {}, pass --only-if 'NAME=VALUE'",
                export.name,
                self.purpose()
            )));
        }
        // If only `newsletter` states a choice, the file is probably not about texts.
        let is_about_purpose = names_purpose || conditions.iter().any(|one| one.1.is_status());
        if !is_about_purpose {
            unknown.extend(foreign);
        }
        if unknown.is_empty() {
            return Ok(conditions);
        }
        Err(TableError::Invalid(format!(
            "nothing was loaded, because these columns could limit a consent: {}\n  \
             if one says whether a person consented, pass --only-if 'NAME=VALUE'\n  \
             if it says to which list or brand, pass --scope 'NAME=VALUE'\n  \
             if it has the date on which a consent ends, pass --expiry-column NAME\n  \
             if it describes how they consented, pass --evidence-column NAME\n  \
             if it identifies the person, pass --column 'TYPE=NAME'\n  \
             if it is unrelated, pass --column 'ignore=NAME' or leave it out of the export",
            quoted_list(&unknown)
        )))
    }
}
