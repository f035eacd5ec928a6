//! Derives rules from a column's name and values.

use std::collections::HashSet;

use super::{
    RowEffect, Rule, Survey, Words,
    roles::{self, Role},
    scope,
    survey::ColumnSurvey,
    words::{Word, key},
};
use crate::columns::{has_word, is_phone_name, name_words, simplified};

/// The facts about a list that inference uses.
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Context<'a> {
    names: &'a [String],
    survey: &'a Survey,
    /// Whether people are identified by phone number and not by email address.
    has_only_phones: bool,
    /// The simplified column names.
    keys: HashSet<String>,
    /// Whether a column's name establishes that its values state the opt-out.
    has_opt_out_column: bool,
    /// Whether the list has a status column in which every row is `active`. Next to a `reason`
    /// column, that describes a suppression.
    has_only_active_status: bool,
    /// Whether some rows lack an opt-out time, as in an export of all contacts.
    has_blank_opt_out_time: bool,
}

/// The reliability of an inferred rule.
///
/// A rule that is not certain cannot tell a list of opt-outs from a list of everyone. It needs the
/// user's decision unless another column distinguishes the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Confidence {
    Certain,
    /// The values fit, but the name is not conclusive. The rule yields to the user's rules.
    Likely,
    /// The rule's opt-outs count, but it must not skip rows.
    Doubtful,
    /// The column may be unrelated or may mean the opposite, so none of its values count.
    Guess,
}

const FLAGS: &[Word] = &[Word::Yes, Word::No];
const OPT_OUTS: &[Word] = &[Word::OptOut, Word::Ended];

impl<'a> Context<'a> {
    pub fn new(names: &'a [String], survey: &'a Survey, has_only_phones: bool) -> Self {
        let (mut has_opt_out_column, mut has_only_active_status) = (false, false);
        for (name, column) in names.iter().zip(&survey.columns) {
            match roles::classify(name) {
                (Role::OptOutFlag | Role::Message, true) => {
                    has_opt_out_column |= !column.is_blank();
                }
                (Role::Status, _) => {
                    has_only_active_status |=
                        column.has(Word::Active) && column.has_only(&[Word::Active]);
                }
                _ => {}
            }
        }
        Self {
            names,
            survey,
            has_only_phones,
            keys: names.iter().map(|name| simplified(name)).collect(),
            has_opt_out_column,
            has_only_active_status: has_only_active_status && survey.is_complete,
            has_blank_opt_out_time: names
                .iter()
                .zip(&survey.columns)
                .any(|(name, column)| roles::is_opt_out_time(name) && column.has(Word::Blank)),
        }
    }

    /// Returns one rule for each purpose that the column at `index` is about.
    pub fn infer(&self, index: usize) -> Vec<(Rule, Confidence)> {
        let (name, column) = (&self.names[index], &self.survey.columns[index]);
        let (named_role, is_certain) = roles::classify(name);
        // Only in a list of opt-outs could `Newsletter: yes` name what the person left.
        let is_certain = is_certain
            || (self.has_blank_opt_out_time
                && simplified(name) == "newsletter"
                && column.has(Word::No)
                && column.has_only(FLAGS));
        let meaning = if is_certain { named_role } else { self.confirm(name, named_role, column) };
        let mut rule = Rule { column: name.clone(), ..Rule::default() };
        let is_vague = !is_certain
            && matches!(named_role, Role::OptOutFlag | Role::Detail)
            && meaning == named_role
            && !(named_role == Role::Detail && roles::is_plain_opt_out(name));
        let confidence = match self.fill(&mut rule, meaning, is_certain, column) {
            Some(Confidence::Certain) if is_vague => Confidence::Likely,
            Some(confidence) => confidence,
            None => return Vec::new(),
        };
        let with_purpose = |purpose: Option<&str>| {
            let purpose = purpose.map(str::to_owned);
            (Rule { purpose, ..rule.clone() }, confidence)
        };
        self.purposes(name, meaning, column).into_iter().map(with_purpose).collect()
    }

    /// Returns the role of a column whose name is not conclusive.
    fn confirm(&self, name: &str, role: Role, column: &ColumnSurvey) -> Role {
        let has_opt_out = column.has_any(OPT_OUTS);
        let is_understood = has_opt_out || column.has_any(FLAGS) || column.has(Word::Subscribed);
        let says_opt_out = column.has(Word::OptOut);
        let is_partial = !self.survey.is_complete;
        match role {
            Role::OptOutFlag if !column.is_blank() => role,
            Role::Cause if column.has_any(&[Word::Yes, Word::Date]) || is_partial => role,
            Role::Cause if counts(column).next().is_some() => role,
            Role::OptOutFlag | Role::Detail if is_partial && column.is_blank() => role,
            Role::Detail if column.has(Word::Date) => role,
            Role::ConsentFlag | Role::Status if column.has_any(FLAGS) => Role::ConsentFlag,
            Role::ConsentFlag | Role::Status
                if is_understood && !simplified(name).contains("subscription") =>
            {
                Role::Status
            }
            Role::Event
                if column.has(Word::Activity) || (says_opt_out && column.has(Word::Keyword)) =>
            {
                role
            }
            Role::Message
                if has_opt_out
                    && column.values().iter().any(|value| Word::is_stop_keyword(&key(value.0))) =>
            {
                role
            }
            Role::Message
                if self.has_only_phones
                    && column.has(Word::Unknown)
                    && matches!(&*simplified(name), "message" | "text") =>
            {
                role
            }
            Role::Annotation if simplified(name) == "reason" && self.has_only_active_status => {
                Role::Detail
            }
            // Words such as `cancelled` and `active` also describe orders and accounts, so only an
            // explicit opt-out or subscription makes a column a status.
            _ if says_opt_out && column.has(Word::Subscribed) => Role::Status,
            Role::Unknown if has_word(name, "status") && column.has(Word::Subscribed) => {
                Role::Status
            }
            Role::Annotation if says_opt_out || is_partial => role,
            Role::Annotation => Role::Unrelated,
            _ if says_opt_out && column.has(Word::Activity) => Role::Event,
            _ if says_opt_out && column.has(Word::Active) => Role::Status,
            _ if column.has(Word::Subscribed)
                && column.has_only(&[Word::Subscribed, Word::Neutral]) =>
            {
                Role::Status
            }
            _ if is_partial && simplified(name) == "state" && column.has(Word::Active) => {
                Role::Status
            }
            _ if says_opt_out => Role::Annotation,
            _ => Role::Unrelated,
        }
    }

    /// Completes `rule` for a column with the given meaning. Returns `None` if it needs no rule.
    fn fill(
        &self,
        rule: &mut Rule,
        meaning: Role,
        is_certain: bool,
        column: &ColumnSurvey,
    ) -> Option<Confidence> {
        let doubtful_if = |is_doubtful| {
            Some(if is_doubtful { Confidence::Doubtful } else { Confidence::Certain })
        };
        let has_opt_out = column.has_any(OPT_OUTS);
        let name = simplified(&rule.column);
        match meaning {
            Role::Unrelated | Role::Unknown | Role::Channel => None,
            Role::Annotation => {
                (rule.words, rule.other) = (Some(Words::Marker), RowEffect::NoEffect);
                doubtful_if(false)
            }
            Role::Cause => {
                (rule.words, rule.other) = (Some(Words::OptOutFlag), RowEffect::NoEffect);
                assign(rule, column, Word::No, RowEffect::NoEffect);
                rule.opted_out.extend(counts(column).map(str::to_owned));
                doubtful_if(false)
            }
            Role::Detail => {
                rule.other = RowEffect::OptedOut;
                assign(rule, column, Word::No, RowEffect::NoEffect);
                // A person who subscribes again may keep the time of the earlier opt-out.
                let is_partial = column.has(Word::Date) && column.has(Word::Blank);
                Some(if is_partial { Confidence::Likely } else { Confidence::Certain })
            }
            Role::OptOutFlag => {
                rule.words = Some(Words::OptOutFlag);
                if column.is_blank() {
                    // Later rows may show that a blank means "not set".
                    return doubtful_if(!self.survey.is_complete);
                }
                rule.not_opted_out.push(String::new());
                doubtful_if(
                    !is_certain
                        && (column.has(Word::Blank) || !column.has_only(&[Word::Yes, Word::Date])),
                )
            }
            // A time of subscription says nothing about the present.
            Role::ConsentFlag if column.has(Word::Date) && column.has_only(&[Word::Date]) => None,
            Role::ConsentFlag if !is_certain => Some(Confidence::Guess),
            Role::ConsentFlag => {
                rule.words = Some(Words::ConsentFlag);
                // A list of opt-outs may still record that everyone once opted in.
                let is_current = name.contains("accepts") || name.contains("subscribed");
                doubtful_if(!is_current && column.has(Word::Yes) && column.has_only(&[Word::Yes]))
            }
            Role::Status | Role::Event if self.is_foreign(&name, column) => None,
            Role::Status => {
                rule.words = Some(Words::Status);
                // `active` means "not opted out" only in contrast to an opt-out. Next to a reason,
                // `active` and `cancelled` could also describe a suppression.
                let is_weak =
                    column.has_any(&[Word::Ended, Word::Bounce]) && !self.keys.contains("reason");
                if is_weak || column.has_any(&[Word::OptOut, Word::Subscribed]) {
                    assign(rule, column, Word::Active, RowEffect::NotOptedOut);
                    assign(rule, column, Word::Activity, RowEffect::NotOptedOut);
                }
                doubtful_if(false)
            }
            // Without an opt-out, values such as `click` could describe how people opted out.
            Role::Event if !has_opt_out && column.has(Word::Activity) => Some(Confidence::Guess),
            Role::Event => {
                rule.words = Some(Words::Event);
                // A bounce is an opt-out in a suppression list, but not among ordinary events.
                if column.has(Word::Activity) {
                    assign(rule, column, Word::Bounce, RowEffect::NotOptedOut);
                } else if self.survey.is_complete {
                    assign(rule, column, Word::Bounce, RowEffect::OptedOut);
                }
                doubtful_if(false)
            }
            Role::Message => {
                rule.words = Some(Words::Message);
                if is_certain && !column.is_blank() {
                    rule.not_opted_out.push(String::new());
                }
                doubtful_if(false)
            }
        }
    }

    /// Returns the purposes that a column is about. `None` stands for every purpose.
    fn purposes(&self, name: &str, role: Role, column: &ColumnSurvey) -> Vec<Option<&'static str>> {
        let words = name_words(name);
        let mut topics = if role == Role::Message { Vec::new() } else { scope::topics(&words) };
        // Next to `Do Not Email`, `Do Not Mail` is about postal mail.
        let sibling = simplified(name).replace("mail", "email");
        if sibling != simplified(name) && self.keys.contains(&sibling) {
            topics = vec!["marketing.post"];
        }
        let says_opt_out =
            |text: &str| ["optout", "optedout"].iter().any(|stem| simplified(text).contains(stem));
        // `Phone Blacklisted` is about the number, so it covers texts. `Do Not Phone` is about
        // calls, and so is `Phone Opt Out` next to a choice about texts.
        let is_about_number =
            matches!(topics[..], ["marketing.phone"] | ["marketing.whatsapp", "marketing.phone"])
                && roles::names_opt_out(name)
                && is_phone_name(name)
                && !simplified(name).contains("donot");
        let is_about_texts = |other: &String| {
            roles::is_choice(other) && scope::topics(&name_words(other)) == ["marketing.sms"]
        };
        if is_about_number && !(says_opt_out(name) && self.names.iter().any(is_about_texts)) {
            topics.push("marketing.sms");
        }
        let is_general = match role {
            Role::Status => column.values().iter().any(|value| says_opt_out(value.0)),
            Role::Annotation => true,
            _ => says_opt_out(name),
        };
        match &topics[..] {
            [] if is_general => vec![None],
            [] => vec![Some(scope::MARKETING)],
            _ => topics.into_iter().map(Some).collect(),
        }
    }

    /// Returns whether a column named just `status` or `event` is about something else, because it
    /// has no word about subscriptions while another column states the opt-out.
    fn is_foreign(&self, name: &str, column: &ColumnSurvey) -> bool {
        matches!(name, "status" | "event")
            && self.survey.is_complete
            && !column.has_any(&[Word::OptOut, Word::Ended, Word::Bounce, Word::Subscribed])
            && self.has_opt_out_column
    }

    /// If the column at `index` assigns each row to a channel or a purpose, and one of them is
    /// unrelated to `purposes`, returns those that are related.
    pub fn related_channels(&self, index: usize, purposes: &[String]) -> Option<Vec<String>> {
        if roles::classify(&self.names[index]).0 != Role::Channel {
            return None;
        }
        let values = self.survey.columns[index].values();
        let is_related =
            |value: &&(&str, u64)| scope::concerns(&name_words(value.0), true, purposes);
        let mut related: Vec<String> = values
            .iter()
            .filter(is_related)
            .map(|value| value.0.replace([',', '='], " "))
            .collect();
        let is_complete = !self.survey.columns[index].is_truncated;
        // A channel says nothing about a purpose such as `sale`.
        let is_purpose =
            |value: &(&str, u64)| scope::has_topic(value.0) && !scope::is_marketing(value.0);
        let is_relevant = purposes.iter().all(|purpose| scope::is_marketing(purpose))
            || values.iter().any(is_purpose);
        let has_others = related.len() < values.len();
        related.extend(self.survey.columns[index].has(Word::Blank).then(String::new));
        (is_complete && is_relevant && has_others).then_some(related)
    }
}

/// Lists the column's values of the class `word` in `rule`.
fn assign(rule: &mut Rule, column: &ColumnSurvey, word: Word, effect: RowEffect) {
    let values = column.values().into_iter().map(|value| value.0);
    let values = values.filter(|value| Word::exact(&key(value)) == Some(word));
    rule.values_mut(effect).extend(values.map(str::to_owned));
}

/// Returns the values above 1 of a column of counts that are often 0, such as `Complaints`.
fn counts(column: &ColumnSurvey) -> impl Iterator<Item = &str> {
    let is_counter = column.has_any(&[Word::No, Word::Blank]) && !column.is_truncated;
    let values = column.values().into_iter().map(|value| value.0);
    values.filter(move |value| is_counter && value.parse().is_ok_and(|count: u8| count > 1))
}
