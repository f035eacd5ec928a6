//! Compares each row of a log with its person's periods, and counts the results.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
};

use prost_types::Timestamp;
use refrain_base::clock::DAY_MS;
use refrain_formats::labels::{delay, group_digits, pluralize};
use refrain_proto::v1::{ListOptOutPeriodsResponse, OptOutPeriod, OptOutPeriodKind as Kind};

use super::{LogBatch, LogRow, Send};
use crate::{RawRow, RejectedRow, RowError, RowFormat, Warnings, quoted_list, time::millis};

/// The classes of lateness: a label, and the longest delay in days.
pub const LATENESS: [(&str, u64); 5] = [
    ("up to 1 day", 1),
    ("1 to 2 days", 2),
    ("2 to 14 days", 14),
    ("14 to 30 days", 30),
    ("over 30 days", u64::MAX),
];

/// Maximum number of groups that are counted separately.
const MAX_GROUPS: usize = 20_000;

/// Maximum number of characters by which groups are told apart.
const GROUP_CHARS: usize = 100;

/// Maximum number of different problems that are counted separately.
const MAX_PROBLEMS: usize = 20;

/// Maximum number of kinds of events that a remark names.
const MAX_KINDS: usize = 10;

const NEAR: RowError = (
    "TIME_UNCERTAIN",
    "the time is too close to an opt-out or a resubscription, given its precision and time zone",
);
const UNDATED: RowError = (
    "OPT_OUT_UNDATED",
    "the person's opt-out or consent was loaded without an exact time or a time zone, and could be \
     on either side of the row",
);
const ERASED: RowError = ("HISTORY_ERASED", "the person's earlier choices have been erased");
const MISSING: RowError = ("ANSWER_MISSING", "the cluster returned no usable answer for this row");

/// Rows for the two output files, each with two added cells.
#[derive(Default)]
pub struct AuditedRows {
    pub wrongful: Vec<u8>,
    pub unjudged: Vec<u8>,
}

/// The rows that have a readable time, and the wrongful ones among them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupCounts {
    pub rows: u64,
    pub wrongful: u64,
}

/// The counts of each day in the log's zone or UTC, by days since 1970.
pub type DayCounts = BTreeMap<i64, GroupCounts>;

enum Verdict<'a> {
    Clean,
    InGrace,
    Wrongful(&'a OptOutPeriod),
    Unjudged(&'a str, &'a str),
}

pub struct Findings {
    format: RowFormat,
    grace_ms: i64,
    pub clean: u64,
    /// The rows that followed an opt-out within the grace period.
    pub in_grace: u64,
    pub wrongful: u64,
    pub unjudged: u64,
    /// The rows that fail a condition. They are not counted in [`Self::rows`].
    pub skipped: u64,
    /// The wrongful rows in each class of [`LATENESS`].
    pub lateness: [u64; LATENESS.len()],
    pub longest_delay_ms: u64,
    pub days: DayCounts,
    /// The first row with each problem, and the number of such rows.
    pub problems: Vec<(RejectedRow, u64)>,
    pub warnings: Warnings,
    groups: HashMap<String, GroupCounts>,
    /// The first kinds of the skipped rows or, if there are no conditions, of the wrongful ones.
    kinds: Vec<String>,
    has_opt_outs: bool,
}

impl Findings {
    pub fn new(format: RowFormat, grace_ms: u64) -> Self {
        Self {
            format,
            grace_ms: i64::try_from(grace_ms).unwrap_or(i64::MAX),
            clean: 0,
            in_grace: 0,
            wrongful: 0,
            unjudged: 0,
            skipped: 0,
            lateness: Default::default(),
            longest_delay_ms: 0,
            days: DayCounts::new(),
            problems: Vec::new(),
            warnings: Warnings::default(),
            groups: HashMap::new(),
            kinds: Vec::new(),
            has_opt_outs: false,
        }
    }

    /// Judges a batch, given the response for its subjects, and appends to `output`.
    pub fn add(
        &mut self,
        batch: LogBatch,
        response: ListOptOutPeriodsResponse,
        output: &mut AuditedRows,
    ) {
        self.warnings.add(&response.warnings);
        for (answer, result) in batch.answers.iter().zip(response.results) {
            self.has_opt_outs |= !result.periods.is_empty();
            answer.get_or_init(|| result);
        }
        for row in batch.rows {
            match row {
                LogRow::Skipped(kind) => {
                    self.skipped += 1;
                    self.note_kind(&kind);
                }
                LogRow::Send(send) => self.add_send(&send, output),
                LogRow::Unreadable(rejected, raw) => self.add_unjudged(rejected, &raw, output),
            }
        }
    }

    fn add_send(&mut self, send: &Send, output: &mut AuditedRows) {
        let verdict = self.judge(send);
        let is_wrongful = matches!(verdict, Verdict::Wrongful(_));
        self.days.entry(send.day).or_default().add(is_wrongful);
        self.group(&send.group).add(is_wrongful);
        match verdict {
            Verdict::Clean => self.clean += 1,
            Verdict::InGrace => self.in_grace += 1,
            Verdict::Unjudged(reason, message) => {
                let (reason, message) = (reason.to_owned(), message.to_owned());
                let rejected = RejectedRow { line: send.line, reason, message };
                self.add_unjudged(rejected, &send.raw, output);
            }
            Verdict::Wrongful(period) => {
                let start = period.start.unwrap_or_default();
                let late_ms = send.time.earliest.abs_diff(millis(start));
                let classes = LATENESS.iter();
                let class = classes.filter(|(_, days)| late_ms > days.saturating_mul(DAY_MS));
                self.lateness[class.count()] += 1;
                self.longest_delay_ms = self.longest_delay_ms.max(late_ms);
                self.wrongful += 1;
                self.note_kind(&send.kind);
                let since = match &*period.event_id {
                    "" => format!("on {start} under a linked identifier or another brand"),
                    id => format!("on {start} by event {id}"),
                };
                output.wrongful.extend(self.format.denied(&send.raw, "OPTED_OUT", &since));
            }
        }
    }

    /// A row is wrongful only if every instant that its time can denote is.
    fn judge<'a>(&self, send: &'a Send) -> Verdict<'a> {
        let unjudged = |(reason, message): RowError| Verdict::Unjudged(reason, message);
        let Some(answer) = send.answer.get() else {
            return unjudged(MISSING);
        };
        if let Some(error) = &answer.error {
            return Verdict::Unjudged(&error.reason, &error.message);
        }
        let (earliest, latest) = (send.time.earliest, send.time.latest);
        let mut doubt = send.identifier_error.map(|message| ("IDENTIFIER_INVALID", message));
        let mut is_in_grace = false;
        for period in &answer.periods {
            let start = period.start.map_or(i64::MIN, millis);
            let end = period.end.map_or(i64::MAX, millis);
            let due = start.saturating_add(self.grace_ms);
            match period.kind() {
                Kind::OptedOut if earliest > due && latest < end => {
                    return Verdict::Wrongful(period);
                }
                Kind::OptedOut if latest > due && earliest < end && due < end => {
                    doubt = doubt.or(Some(NEAR));
                }
                Kind::OptedOut => is_in_grace |= latest > start && earliest < end,
                // The grace period of the unknown opt-out may have ended long before.
                _ if latest <= due || earliest > end.saturating_add(self.grace_ms) => {}
                Kind::Undated => doubt = doubt.or(Some(UNDATED)),
                Kind::Erased => doubt = Some(ERASED),
                Kind::Unspecified => doubt = Some(MISSING),
            }
        }
        doubt.map_or(if is_in_grace { Verdict::InGrace } else { Verdict::Clean }, unjudged)
    }

    fn add_unjudged(&mut self, row: RejectedRow, raw: &RawRow, output: &mut AuditedRows) {
        self.unjudged += 1;
        output.unjudged.extend(self.format.rejected(raw, &row.message, row.line));
        let is_full = self.problems.len() >= MAX_PROBLEMS;
        let mut known = self.problems.iter_mut();
        match known
            .find(|(one, _)| one.reason == row.reason && (is_full || one.message == row.message))
        {
            Some((_, count)) => *count += 1,
            None => self.problems.push((row, 1)),
        }
    }

    fn note_kind(&mut self, kind: &str) {
        if self.kinds.len() < MAX_KINDS
            && !kind.is_empty()
            && self.kinds.iter().all(|one| one != kind)
        {
            self.kinds.push(kind.to_owned());
        }
    }

    fn group(&mut self, name: &str) -> &mut GroupCounts {
        let end = name.char_indices().nth(GROUP_CHARS).map_or(name.len(), |(at, _)| at);
        let name = match &name[..end] {
            "" => "(blank)",
            name if self.groups.len() < MAX_GROUPS || self.groups.contains_key(name) => name,
            _ => "(further values)",
        };
        self.groups.entry(name.to_owned()).or_default()
    }

    pub fn rows(&self) -> u64 {
        self.clean + self.in_grace + self.wrongful + self.unjudged
    }

    /// Returns the `limit` groups that have the most wrongful rows.
    pub fn worst_groups(&self, limit: usize) -> Vec<(&str, GroupCounts)> {
        let all = self.groups.iter().map(|(name, counts)| (name.as_str(), *counts));
        let mut worst: Vec<_> = all.filter(|(_, counts)| counts.wrongful > 0).collect();
        worst.sort_unstable_by_key(|(name, counts)| (Reverse(counts.wrongful), *name));
        worst.truncate(limit);
        worst
    }

    /// Returns the start of the first and of the last day that has a row.
    pub fn period(&self) -> Option<[Timestamp; 2]> {
        let (first, last) = (self.days.first_key_value()?.0, self.days.last_key_value()?.0);
        Some([first, last].map(|day| Timestamp { seconds: day * 86_400, nanos: 0 }))
    }

    /// Returns the main result as a sentence without a period.
    pub fn headline(&self) -> String {
        let counts = GroupCounts { rows: self.rows(), wrongful: self.wrongful };
        let mut text = format!("{} followed an opt-out", counts.share());
        if self.wrongful > 0 {
            text = format!("{text}, by up to {}", delay(self.longest_delay_ms.max(1_000)));
        }
        text
    }

    /// Returns the remarks that qualify the result, except for [`Self::problems`].
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.in_grace > 0 {
            remarks.push(format!("{} within the grace period", pluralize(self.in_grace, "row")));
        }
        let kinds = quoted_list(&self.kinds);
        if self.skipped > 0 {
            remarks.push(format!(
                "{} skipped by a condition: {kinds}",
                pluralize(self.skipped, "row")
            ));
        } else if !self.kinds.is_empty() {
            remarks.push(format!(
                "the wrongful rows have {kinds}; if some are not sends, select the sends with --only-if"
            ));
        }
        if self.clean > 0 && !self.has_opt_outs {
            let remark = "nobody in this log has ever opted out of the purpose; check the \
                          namespace and the identifier columns, and that the opt-outs are imported";
            remarks.push(remark.to_owned());
        }
        remarks
    }
}

impl GroupCounts {
    fn add(&mut self, is_wrongful: bool) {
        self.rows += 1;
        self.wrongful += u64::from(is_wrongful);
    }

    /// Formats the counts as `3 of 200 rows (1.50%)`. The share is rounded up.
    pub fn share(self) -> String {
        let share = (self.wrongful * 10_000).div_ceil(self.rows.max(1));
        let (wrongful, rows) = (group_digits(self.wrongful), pluralize(self.rows, "row"));
        format!("{wrongful} of {rows} ({}.{:02}%)", share / 100, share % 100)
    }
}
