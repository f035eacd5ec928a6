//! Applies a mapping's conditions and rules to rows.

use std::collections::{HashMap, HashSet};

use refrain_base::purpose_tree::is_within;
use serde::Deserialize;

use super::{
    Mapping, RowEffect, markers,
    roles::{self, Role},
    rule::{ANY_VALUE, Matcher},
    scope,
    words::{Word, key},
};
use crate::{
    cell::cell,
    columns::{has_only, has_word, is_placeholder, position},
};

const EMAIL: &str = "marketing.email";

/// Maximum number of purposes whose applicable rules are cached.
const CACHED_PURPOSES_MAX: usize = 256;

/// Words for a scope that includes every list, as in `All Subscribers`.
const EVERY: &str = "all both everything";

/// Words that do so only on their own, unlike in `Global News`.
const GENERAL: &str = "account any global list master suppression wide";

/// The decision about a row. With neither purposes nor a doubt, the row is not an opt-out.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The purposes that the row certainly opts out of.
    pub purposes: Vec<String>,
    /// The reason that the row may opt out of further purposes.
    pub doubt: Option<Doubt>,
}

impl Verdict {
    fn opt_out(purpose: String) -> Self {
        Self { purposes: vec![purpose], doubt: None }
    }

    /// Adds the verdict about another purpose. An unknown value outranks other doubts.
    fn add(&mut self, other: Self) {
        if self.doubt.is_none() || matches!(other.doubt, Some(Doubt::UnknownValue(_))) {
            self.doubt = other.doubt;
        }
        for purpose in other.purposes {
            if !self.purposes.contains(&purpose) {
                self.purposes.push(purpose);
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// The rule at this index does not understand the row's value.
    UnknownValue(usize),
    /// No cell marks an opt-out, and being on the list may not be one.
    Unmarked,
    OtherChannels(ChannelConflict),
}

/// A row that opts out of one channel, and may or may not opt out of the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChannelConflict {
    /// The index of the rule that opts out.
    pub rule: usize,
    /// The channel that the rule's cell names.
    pub tagged: Option<&'static str>,
    /// The index of a rule that shows no opt-out. Without one, the list has no status for email.
    pub general: Option<usize>,
}

/// The effect of one channel's opt-out on the others, if the row does not opt out of them too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum OtherChannels {
    Keep,
    OptOut,
}

impl OtherChannels {
    pub fn name(self) -> &'static str {
        match self {
            Self::Keep => "keep",
            Self::OptOut => "opt-out",
        }
    }

    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let mut all = [Self::Keep, Self::OptOut].into_iter();
        all.find(|one| one.name() == text).ok_or("expected `keep` or `opt-out`")
    }
}

impl TryFrom<String> for OtherChannels {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text)
    }
}

#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Selection {
    /// The column and the accepted keys of each condition. `None` accepts any non-blank value.
    conditions: Vec<(usize, HashSet<Option<String>>)>,
    /// Whether every condition selects a list or a brand.
    has_only_scopes: bool,
    rules: Vec<BoundRule>,
    /// The indexes of the rules that apply to each purpose.
    applicable: HashMap<String, Vec<usize>>,
    /// Whether the list may include people who have not opted out, although no rule skips them.
    pub doubts_unmarked: bool,
    /// Whether the import covers email, but the rows have a status only for other channels.
    pub lacks_email_status: bool,
    /// Whether the format has only opt-outs, so that a blank cell raises no doubt.
    pub is_known_list: bool,
    /// Whether a row is an opt-out only if a rule selects it.
    skips_unmarked: bool,
    other_channels: Option<OtherChannels>,
}

struct BoundRule {
    column: usize,
    purpose: Option<String>,
    /// Whether the column has tags or notes.
    has_tags: bool,
    matcher: Matcher,
}

/// One rule's result for a row and a requested purpose.
struct Reading<'a> {
    rule: usize,
    effect: RowEffect,
    /// The rule's purpose, if it is narrower than the requested one.
    channel: Option<&'a str>,
    /// The one channel of marketing that the cell's tags opt out of.
    tagged: Option<&'static str>,
}

impl Selection {
    /// Prepares a resolved mapping, all of whose columns are in `names`.
    pub fn new(mapping: &Mapping, names: &[String]) -> Self {
        let index = |name: &str| position(names, name).unwrap_or(usize::MAX);
        let conditions = mapping.only_if.iter();
        let rules = mapping.rules.iter().map(|rule| BoundRule {
            column: index(&rule.column),
            purpose: rule.purpose.clone(),
            has_tags: roles::classify(&rule.column).0 == Role::Annotation,
            matcher: Matcher::new(rule),
        });
        Self {
            conditions: conditions
                .map(|(name, values)| (index(name), accepted_keys(values)))
                .collect(),
            has_only_scopes: mapping.status_filters().next().is_none(),
            rules: rules.collect(),
            applicable: HashMap::new(),
            doubts_unmarked: false,
            lacks_email_status: false,
            is_known_list: false,
            skips_unmarked: mapping.subscribers && !mapping.all_rows,
            other_channels: mapping.other_channels,
        }
    }

    /// Returns the index of the column that a rule reads.
    pub fn column(&self, rule: usize) -> usize {
        self.rules[rule].column
    }

    pub fn meets_conditions(&self, fields: &[String]) -> bool {
        self.conditions
            .iter()
            .all(|(column, accepted)| is_accepted(cell(fields, *column), accepted))
    }

    /// Like [`Self::meets_conditions`], but also accepts a row that is about every list or brand.
    pub fn may_concern(&self, fields: &[String]) -> bool {
        self.conditions
            .iter()
            .all(|(column, accepted)| is_in_scope(cell(fields, *column), accepted))
    }

    /// Decides for which of `purposes` a row is an opt-out.
    ///
    /// For each purpose, an opt-out in any cell wins, followed by "not opted out". A row about
    /// which no rule says anything is an opt-out, because it is on the list, unless a deciding
    /// cell is blank.
    pub fn decide(&mut self, fields: &[String], purposes: Vec<String>) -> Verdict {
        let is_general_opt_out =
            || self.may_concern(fields) && (self.has_only_scopes || self.is_marked(fields));
        if !self.meets_conditions(fields) && !is_general_opt_out() {
            return Verdict::default();
        }
        if self.rules.is_empty() && !self.doubts_unmarked && !self.skips_unmarked {
            let doubt = None;
            return Verdict { purposes, doubt };
        }
        let mut verdict = Verdict::default();
        for purpose in purposes {
            self.cache(&purpose);
            let readings = self.read(fields, &purpose);
            let part = if readings.iter().any(|one| one.effect == RowEffect::OptedOut) {
                self.decide_marked(&readings, purpose)
            } else {
                self.decide_unmarked(fields, &readings, purpose)
            };
            verdict.add(part);
        }
        verdict
    }

    /// Evaluates the rules for a cached `purpose`.
    fn read(&self, fields: &[String], purpose: &str) -> Vec<Reading<'_>> {
        let is_narrower = |scope: &&str| *scope != purpose && is_within(scope, purpose);
        let read = |index: &usize| {
            let rule = &self.rules[*index];
            let text = cell(fields, rule.column);
            let effect = rule.matcher.effect(text);
            let may_narrow = effect == RowEffect::OptedOut && purpose == scope::MARKETING;
            let tagged = may_narrow.then(|| rule.matcher.tagged_channel(text)).flatten();
            let channel = rule.purpose.as_deref().filter(is_narrower);
            Reading { rule: *index, effect, channel, tagged }
        };
        self.applicable[purpose].iter().map(read).collect()
    }

    /// Decides about a row in which no cell marks an opt-out of `purpose`.
    fn decide_unmarked(&self, fields: &[String], readings: &[Reading], purpose: String) -> Verdict {
        let with = |effect: RowEffect| readings.iter().filter(move |one| one.effect == effect);
        let is_blank = |one: &&Reading| {
            let rule = &self.rules[one.rule];
            !self.is_known_list && rule.matcher.is_undecided(cell(fields, rule.column))
        };
        let doubt = if let Some(unknown) = with(RowEffect::Stop).next() {
            Some(Doubt::UnknownValue(unknown.rule))
        } else if self.skips_unmarked || with(RowEffect::NotOptedOut).next().is_some() {
            None
        } else if self.doubts_unmarked {
            Some(Doubt::Unmarked)
        } else if let Some(blank) = with(RowEffect::NoEffect).find(is_blank) {
            Some(Doubt::UnknownValue(blank.rule))
        } else {
            return Verdict::opt_out(purpose);
        };
        Verdict { purposes: Vec::new(), doubt }
    }

    /// Decides whether a marked row opts out of all of `purpose`, or only of the channels that the
    /// person left, because they stayed or may have stayed in others.
    fn decide_marked(&self, readings: &[Reading], purpose: String) -> Verdict {
        let with = |effect: RowEffect| readings.iter().filter(move |one| one.effect == effect);
        let leaves_email =
            with(RowEffect::OptedOut).any(|one| one.channel.or(one.tagged) == Some(EMAIL));
        let is_limited = |own: &&str| {
            let mut stayed = with(RowEffect::NotOptedOut).filter_map(|one| one.channel);
            !leaves_email || stayed.any(|other| other != *own)
        };
        let left =
            with(RowEffect::OptedOut).map(|one| one.channel.or(one.tagged.filter(is_limited)));
        let Some(left) = left.collect::<Option<Vec<&str>>>() else {
            return Verdict::opt_out(purpose);
        };
        let is_other = |one: &&Reading| one.channel.is_none_or(|scope| !left.contains(&scope));
        let kept = || with(RowEffect::NotOptedOut).filter(is_other);
        let keeps_channel = kept().any(|one| one.channel.is_some());
        // The lack of a tag limits an opt-out of email only with `other_channels = "keep"`.
        let needs_status = leaves_email && self.other_channels != Some(OtherChannels::Keep);
        let general =
            kept().map(|one| one.rule).find(|rule| !(needs_status && self.rules[*rule].has_tags));
        let is_tagged = with(RowEffect::OptedOut).any(|one| one.channel.is_none());
        let is_rest_unclear =
            !keeps_channel && (general.is_some() || is_tagged || self.lacks_email_status);
        let unknown = with(RowEffect::Stop).find(is_other).map(|one| Doubt::UnknownValue(one.rule));
        let keeps_rest = (is_rest_unclear || unknown.is_some() || self.doubts_unmarked)
            && self.other_channels != Some(OtherChannels::OptOut);
        if !keeps_channel && !keeps_rest {
            return Verdict::opt_out(purpose);
        }
        let rest = with(RowEffect::OptedOut)
            .next()
            .filter(|_| is_rest_unclear && self.other_channels.is_none())
            .map(|one| {
                Doubt::OtherChannels(ChannelConflict {
                    rule: one.rule,
                    tagged: one.tagged,
                    general,
                })
            });
        Verdict { purposes: left.into_iter().map(str::to_owned).collect(), doubt: unknown.or(rest) }
    }

    /// Returns the columns in which a row explicitly opts in, unlike a delivery or a blank.
    pub fn opt_ins(&self, fields: &[String]) -> impl Iterator<Item = usize> {
        let rules = self.rules.iter().filter(|rule| {
            let text = cell(fields, rule.column);
            let key = key(text);
            let is_explicit =
                matches!(Word::exact(&key), Some(Word::Subscribed | Word::Yes | Word::No))
                    || matches!(
                        &*key,
                        "active" | "given" | "grant" | "granted" | "start" | "unstop"
                    )
                    || key.ends_with("resubscribe");
            is_explicit && rule.matcher.effect(text) == RowEffect::NotOptedOut
        });
        rules.map(|rule| rule.column)
    }

    /// Returns the columns in which a row opts out of `purpose`, which may be `*`.
    pub fn opt_outs(&self, fields: &[String], purpose: &str) -> impl Iterator<Item = usize> {
        let rules = self.rules.iter().filter(move |rule| {
            rule.matcher.effect(cell(fields, rule.column)) == RowEffect::OptedOut
                && scope::applies(rule.purpose.as_deref(), purpose)
        });
        rules.map(|rule| rule.column)
    }

    /// Returns whether a rule marks a row as an opt-out of any purpose.
    pub fn is_marked(&self, fields: &[String]) -> bool {
        self.has_effect(fields, RowEffect::OptedOut)
    }

    /// Returns whether some rule has this effect on a row.
    pub fn has_effect(&self, fields: &[String], effect: RowEffect) -> bool {
        self.rules.iter().any(|rule| rule.matcher.effect(cell(fields, rule.column)) == effect)
    }

    pub fn can_skip(&self) -> bool {
        self.rules.iter().any(|rule| rule.matcher.can_skip())
    }

    fn cache(&mut self, purpose: &str) {
        if self.applicable.contains_key(purpose) {
            return;
        }
        if self.applicable.len() == CACHED_PURPOSES_MAX {
            self.applicable.clear();
        }
        let applies =
            |index: &usize| scope::applies(self.rules[*index].purpose.as_deref(), purpose);
        let indexes = (0..self.rules.len()).filter(applies).collect();
        self.applicable.insert(purpose.to_owned(), indexes);
    }

    /// Returns whether a row is an opt-out even though its cells may be in the wrong columns.
    pub fn accepts_misaligned(&self, fields: &[String]) -> bool {
        let can_skip = self.doubts_unmarked || self.skips_unmarked || self.can_skip();
        self.conditions.is_empty()
            && (!can_skip || fields.iter().any(|field| Word::of(field).is_opt_out()))
    }
}

pub fn accepted_keys(values: &[String]) -> HashSet<Option<String>> {
    values.iter().map(|value| (value != ANY_VALUE).then(|| key(value))).collect()
}

/// Returns whether a cell is blank or general, or may name an accepted list among others.
pub fn is_in_scope(text: &str, accepted: &HashSet<Option<String>>) -> bool {
    let lowercase = text.to_lowercase();
    let mut parts = lowercase.split(['&', '+']).flat_map(|part| part.split(" and "));
    is_accepted(text, accepted)
        || parts.any(|part| is_accepted(part, accepted))
        || is_placeholder(text)
        || text == "\\N"
        || has_word(text, EVERY)
        || has_only(text, &[GENERAL])
        || markers::find(text, &[]).is_some()
}

/// Returns whether a cell, or one tag in it, has an accepted key.
pub fn is_accepted(text: &str, accepted: &HashSet<Option<String>>) -> bool {
    let is_listed = |text: &str| accepted.contains(&Some(key(text)));
    is_listed(text)
        || (accepted.contains(&None) && !key(text).is_empty())
        || markers::tags(text)
            .flat_map(|tag| tag.split(" / "))
            .any(|tag| !tag.is_empty() && is_listed(tag))
}
