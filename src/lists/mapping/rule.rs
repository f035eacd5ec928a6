//! Rules, which derive an opt-out from the value of one column.

use std::{borrow::Cow, collections::HashMap};

use serde::Deserialize;

use super::{
    markers,
    roles::{self, Role},
    scope,
    words::{Word, flag, key},
};
use crate::cell::is_printable;

/// The value that matches every non-blank value in a rule.
pub const ANY_VALUE: &str = "*";

/// Interprets the values of one column. Listed values take precedence over `words`, and `other`
/// applies to the rest. A blank cell decides nothing unless `""` is listed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    pub column: String,
    /// The purpose that the column is about. If `None`, the rule applies to every purpose.
    pub purpose: Option<String>,
    #[serde(default)]
    pub opted_out: Vec<String>,
    #[serde(default)]
    pub not_opted_out: Vec<String>,
    #[serde(default)]
    pub no_effect: Vec<String>,
    pub words: Option<Words>,
    #[serde(default)]
    pub other: RowEffect,
    /// Whether an unlisted value raises a question if it suggests an opt-out that would be lost.
    #[serde(default)]
    pub ask_about_new: bool,
    /// Whether the user has just given the rule, and so has seen the list's values.
    #[serde(skip)]
    pub is_answer: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RowEffect {
    OptedOut,
    NotOptedOut,
    NoEffect,
    /// The value is not understood, so the import stops unless another cell marks an opt-out.
    #[default]
    Stop,
}

/// A built-in interpretation of the vocabulary for one kind of column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Words {
    Status,
    /// A flag that is set if the person opted out.
    OptOutFlag,
    /// A flag that is set if the person consents.
    ConsentFlag,
    Event,
    /// The text of a message from the person.
    Message,
    /// Only explicit opt-outs count.
    Marker,
}

impl RowEffect {
    pub fn name(self) -> &'static str {
        match self {
            Self::OptedOut => "opted_out",
            Self::NotOptedOut => "not_opted_out",
            Self::NoEffect => "no_effect",
            Self::Stop => "stop",
        }
    }
}

impl Words {
    pub fn name(self) -> &'static str {
        match self {
            Self::Status => "status",
            Self::OptOutFlag => "opt_out_flag",
            Self::ConsentFlag => "consent_flag",
            Self::Event => "event",
            Self::Message => "message",
            Self::Marker => "marker",
        }
    }

    pub fn effect(self, word: Word) -> Option<RowEffect> {
        use Words::{ConsentFlag, Event, Marker, Message, OptOutFlag, Status};
        match (self, word) {
            (_, Word::Blank) | (Status | ConsentFlag, Word::Neutral) => Some(RowEffect::NoEffect),
            (_, Word::OptOut)
            | (Status | OptOutFlag | ConsentFlag | Event, Word::Ended)
            | (Status | OptOutFlag | ConsentFlag, Word::Bounce)
            | (OptOutFlag, Word::Yes | Word::Date | Word::List)
            | (ConsentFlag, Word::No) => Some(RowEffect::OptedOut),
            (Marker, _) => None,
            (_, Word::Subscribed)
            | (OptOutFlag, Word::No)
            | (ConsentFlag | Message, Word::Yes)
            | (ConsentFlag, Word::Active)
            | (Event, Word::Activity)
            | (Message, Word::Keyword) => Some(RowEffect::NotOptedOut),
            _ => None,
        }
    }
}

impl Rule {
    /// Parses `COLUMN=VALUE,VALUE` as a rule under which no other value is an opt-out.
    pub fn opted_out_if(text: &str) -> Result<Self, &'static str> {
        let (column, opted_out) = parse_condition(text)?;
        let has_blank = opted_out.iter().any(String::is_empty);
        Ok(Self {
            column,
            opted_out,
            not_opted_out: (!has_blank).then(String::new).into_iter().collect(),
            other: RowEffect::NotOptedOut,
            is_answer: true,
            ..Self::default()
        })
    }

    /// Adds the opt-out values of another rule from [`Self::opted_out_if`].
    pub(super) fn merge(&mut self, other: Self) {
        self.opted_out.extend(other.opted_out);
        self.not_opted_out.retain(|value| other.not_opted_out.contains(value));
    }

    /// Returns the value list for `effect`, which must not be [`RowEffect::Stop`].
    pub(super) fn values_mut(&mut self, effect: RowEffect) -> &mut Vec<String> {
        match effect {
            RowEffect::OptedOut => &mut self.opted_out,
            RowEffect::NotOptedOut => &mut self.not_opted_out,
            RowEffect::NoEffect | RowEffect::Stop => &mut self.no_effect,
        }
    }
}

/// Parses `COLUMN=VALUE,VALUE`.
pub fn parse_condition(text: &str) -> Result<(String, Vec<String>), &'static str> {
    match text.rsplit_once('=') {
        Some((column, values)) if !column.trim().is_empty() => {
            let values = values.split(',').map(|value| value.trim().to_owned());
            Ok((column.trim().to_owned(), values.collect()))
        }
        _ => Err("expected COLUMN=VALUE,VALUE, such as status=unsubscribed,cleaned"),
    }
}

/// A rule prepared for evaluating many cells.
pub struct Matcher {
    listed: HashMap<String, RowEffect>,
    words: Option<Words>,
    other: RowEffect,
    /// Whether a listed opt-out can also match a part of a cell.
    matches_tags: bool,
    /// Whether the column is named as the time of an opt-out.
    is_time: bool,
    /// Whether `0` and `false` are blank, because any other value would be an opt-out.
    is_no_blank: bool,
}

impl Matcher {
    pub fn new(rule: &Rule) -> Self {
        // A value that is listed twice is an opt-out, because later entries win.
        let lists = [
            (&rule.no_effect, RowEffect::NoEffect),
            (&rule.not_opted_out, RowEffect::NotOptedOut),
            (&rule.opted_out, RowEffect::OptedOut),
        ];
        let (mut listed, mut other) = (HashMap::new(), rule.other);
        for (values, effect) in lists {
            for value in values {
                if value == ANY_VALUE {
                    other = effect;
                } else {
                    listed.insert(key(value), effect);
                }
            }
        }
        let kind = roles::classify(&rule.column).0;
        let lists_opt_outs = listed.values().any(|effect| *effect == RowEffect::OptedOut);
        Self {
            listed,
            matches_tags: lists_opt_outs && rule.words.is_none(),
            words: rule.words,
            is_time: kind == Role::Detail && !key(&rule.column).contains("reason"),
            is_no_blank: other == RowEffect::OptedOut
                && rule.words.is_none()
                && matches!(kind, Role::Detail | Role::OptOutFlag | Role::Cause),
            other,
        }
    }

    /// Returns whether some value could mean that a row is not an opt-out.
    pub fn can_skip(&self) -> bool {
        let skips = |effect: &RowEffect| matches!(effect, RowEffect::NotOptedOut | RowEffect::Stop);
        skips(&self.other) || self.listed.values().any(skips)
    }

    /// Returns whether `text`, which has no effect, is a blank in a column that decides rows.
    pub fn is_undecided(&self, text: &str) -> bool {
        !self.listed.contains_key("")
            && (self.is_time
                || (crate::time::is_missing(text) || Word::of(text) == Word::Blank)
                    && self.can_skip())
    }

    /// Returns the unlisted parts of a cell that suggest an opt-out, unless the rule already
    /// selects the cell.
    pub fn new_opt_outs<'a>(&self, text: &'a str, purposes: &[String]) -> Vec<Cow<'a, str>> {
        let key = key(text);
        if self.listed.contains_key(&key) || self.effect(text) == RowEffect::OptedOut {
            return Vec::new();
        }
        if self.resembles_opt_out(text, &key) {
            return vec![Cow::Borrowed(text)];
        }
        let tags = markers::find_all(text, purposes).filter(|tag| !self.lists(tag));
        tags.map(markers::label).filter(|label| !self.lists(label)).collect()
    }

    pub fn lists(&self, value: &str) -> bool {
        self.listed.contains_key(&key(value))
    }

    /// Returns whether a value is a known opt-out, or another spelling of a listed flag or count.
    fn resembles_opt_out(&self, text: &str, key: &str) -> bool {
        let listed = self.listed.iter().filter(|entry| *entry.1 == RowEffect::OptedOut);
        let mut listed = listed.map(|entry| &**entry.0);
        let is_count = |key: &str| key.parse().is_ok_and(|count: u32| count > 0);
        let is_alike = |other: &str| {
            (is_count(key) && is_count(other))
                || flag(key).is_some_and(|meaning| flag(other) == Some(meaning))
        };
        matches!(Word::exact(key), Some(Word::OptOut | Word::Ended | Word::Bounce))
            || Word::is_stop_keyword(key)
            || text == crate::cell::UNCALCULATED
            || listed.any(is_alike)
    }

    /// Returns the channel that all opt-outs in a cell of tags name, if there is one.
    pub fn tagged_channel(&self, text: &str) -> Option<&'static str> {
        // In `do not call, text or email`, the second tag continues the first.
        let is_opt_out = |tag: &&str| {
            self.listed.get(&key(tag)) == Some(&RowEffect::OptedOut)
                || markers::find(tag, &[]).is_some()
                || scope::has_topic(tag)
        };
        let mut channels = markers::tags(text).filter(is_opt_out).map(markers::channel);
        // If any value is an opt-out, the cell gives its reason and not its scope.
        let first = channels.next().filter(|_| self.other != RowEffect::OptedOut)??;
        channels.all(|other| other == Some(first)).then_some(first)
    }

    pub fn effect(&self, text: &str) -> RowEffect {
        let key = key(text);
        if let Some(effect) = self.listed.get(&key) {
            return *effect;
        }
        let is_listed = |tag: &str| self.listed.get(&self::key(tag)) == Some(&RowEffect::OptedOut);
        if self.matches_tags
            && (text.contains([',', ';', '|', '\n']) || !is_printable(text))
            && (markers::tags(text).filter(|tag| !tag.is_empty()).any(is_listed)
                || markers::find_all(text, &[]).any(|clause| is_listed(&markers::label(clause))))
        {
            return RowEffect::OptedOut;
        }
        let word = match self.words {
            Some(Words::Message) if Word::is_stop_keyword(&key) => Word::OptOut,
            // Dynamics writes `Allow` and `Do Not Allow`.
            Some(Words::OptOutFlag) if key == "allow" => Word::No,
            Some(Words::OptOutFlag) | None => Word::classify_with_dates(text, &key, self.is_time),
            Some(_) => Word::classify(text, &key),
        };
        if word == Word::Blank || (word == Word::No && self.is_no_blank) {
            return self.listed.get("").copied().unwrap_or(RowEffect::NoEffect);
        }
        let effect = self.words.and_then(|words| words.effect(word));
        effect.unwrap_or(self.other)
    }
}
