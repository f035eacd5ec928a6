//! Reporting of rejected and skipped rows. The terminal shows the first few, and the `--report`
//! file lists every rejected row and missed identifier.

use std::{fs::File, path::Path};

use refrain_cli_client::{CommandError, escape_formula, exit, pluralize};
use refrain_client::TaggedRow;
use refrain_lists::{Line, RejectedRow, Remark, prepare_bounce};
use serde_json::{Value, json};

const MAX_PRINTED_ROWS: usize = 20;

const MAX_RETAINED_ROWS: usize = 1_000;

/// Number of rejected rows to buffer and sort by line number before writing them. A report with
/// more rows than this is sorted only within each batch.
const SORT_BUFFER_ROWS: usize = 100_000;

/// Warnings of one type: the total count, plus the line number and reason for each of the first few
/// warnings.
#[derive(Default)]
struct LineWarnings {
    count: u64,
    samples: Vec<(u64, &'static str)>,
}

impl LineWarnings {
    fn add(&mut self, line: u64, reason: &'static str) {
        self.count += 1;
        if self.samples.len() < MAX_PRINTED_ROWS {
            self.samples.push((line, reason));
        }
    }

    fn lines(&self) -> impl Iterator<Item = String> + '_ {
        let samples = self.samples.iter().map(|(line, reason)| format!("  line {line}: {reason}"));
        let more = self.count - self.samples.len() as u64;
        samples.chain((more > 0).then(|| format!("  and {more} more")))
    }
}

#[derive(Default)]
pub struct RowReport {
    file: Option<csv::Writer<File>>,
    /// Rejected rows that have not been written to the file yet. They are buffered for sorting
    /// because rejections arrive out of order: the local parser runs ahead of the cluster's
    /// responses.
    pending: Vec<RejectedRow>,
    retained: Vec<RejectedRow>,
    count: u64,
    last_rejected_line: u64,
    rows: u64,
    /// Rows with an invalid timestamp. These rows are imported with the current time instead.
    untimed: LineWarnings,
    /// Invalid identifiers that were ignored because the same row also has a valid identifier.
    unusable: LineWarnings,
    new_ranges: LineWarnings,
    /// Opt-outs for which the file also has an opt-in.
    conflicts: LineWarnings,
    /// Whether one of the `unusable` identifiers requires a correction of the list.
    has_missed_identifier: bool,
    extra_channels: u64,
    /// Identifiers that were imported without a link because they may belong to someone else.
    unlinked: u64,
    bounces: u64,
    /// Whether the list's name mentions bounces.
    pub is_named_bounces: bool,
    subscribed: u64,
    /// Rows that depend on the answer to a question.
    held: u64,
    comments: u64,
    /// The first error encountered while writing the report file. After an error, nothing more is
    /// written, but rejected rows are still counted.
    write_error: Option<String>,
}

impl RowReport {
    pub fn create(path: Option<&Path>) -> Result<Self, CommandError> {
        let create = |path: &Path| {
            let file = File::create(path);
            file.map_err(|error| {
                CommandError::usage(format!("--report {}: {error}", path.display()))
            })
        };
        Self::with_file(path.map(create).transpose()?)
    }

    pub fn with_file(file: Option<File>) -> Result<Self, CommandError> {
        let mut report = Self::default();
        if let Some(file) = file {
            let mut file = csv::Writer::from_writer(file);
            file.write_record(["line", "reason", "message"]).map_err(|error| {
                CommandError::other(format!("cannot write the report: {error}"))
            })?;
            report.file = Some(file);
        }
        Ok(report)
    }

    pub fn add(&mut self, rejected: RejectedRow) {
        self.count += 1;
        self.add_to_file(&rejected);
        if self.retained.len() < MAX_RETAINED_ROWS {
            self.retained.push(rejected);
        }
    }

    fn add_to_file(&mut self, rejected: &RejectedRow) {
        if self.file.is_some() {
            self.pending.push(rejected.clone());
            if self.pending.len() >= SORT_BUFFER_ROWS {
                self.write();
            }
        }
    }

    /// Adds the rows that the cluster rejected in one step. A line that was sent as several rows
    /// counts once.
    pub fn add_step(&mut self, rows: impl Iterator<Item = RejectedRow>) {
        for rejected in rows {
            if std::mem::replace(&mut self.last_rejected_line, rejected.line) != rejected.line {
                self.add(rejected);
            }
        }
    }

    /// Counts a parsed line and records its warnings. Returns the row to import, if any, and
    /// whether to send it as a bounce.
    pub fn record_line(&mut self, line: Line) -> Option<(TaggedRow, bool)> {
        let is_repeated = matches!(&line, Line::Row(_, _, remarks) if Remark::is_repeat(remarks));
        self.rows += u64::from(!is_repeated && !matches!(line, Line::Remark(_, Remark::Comment)));
        match line {
            Line::Row(line, mut row, remarks) => {
                let is_bounce = prepare_bounce(&mut row, &remarks);
                for remark in remarks {
                    self.remark(line, remark);
                }
                Some((TaggedRow { tag: line, row }, is_bounce))
            }
            Line::Rejected(rejected) => {
                self.add(rejected);
                None
            }
            Line::Remark(line, remark) => {
                self.remark(line, remark);
                None
            }
        }
    }

    /// Returns the number of input rows, including rejected and skipped rows but not comments.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    fn remark(&mut self, line: u64, remark: Remark) {
        match remark {
            Remark::Comment => self.comments += 1,
            Remark::Bounce => self.bounces += 1,
            Remark::ExtraChannel => self.extra_channels += 1,
            Remark::Unlinked => self.unlinked += 1,
            Remark::NotOptedOut => self.subscribed += 1,
            Remark::NewRange => self.new_ranges.add(line, "check that the country is right"),
            Remark::Superseded => {
                self.subscribed += 1;
                self.conflicts.add(line, "skipped, because a later row or time opts in again");
            }
            Remark::Contradicted => self.conflicts.add(
                line,
                "still an opt-out; if the opt-in is later, record it with `refrain opt-in`",
            ),
            Remark::Held => self.held += 1,
            Remark::UnusableTime(reason) => self.untimed.add(line, reason),
            Remark::UnusableIdentifier(reason) => self.unusable.add(line, reason),
            Remark::MissedIdentifier(reason) => {
                self.unusable.add(line, reason);
                self.has_missed_identifier = true;
                self.add_to_file(&RejectedRow {
                    line,
                    reason: "IDENTIFIER_INVALID".to_owned(),
                    message: format!("the row was imported only in part: {reason}"),
                });
            }
        }
    }

    /// Returns the number of rows that are not opt-outs or were held back.
    pub fn skipped(&self) -> u64 {
        self.subscribed + self.held
    }

    /// Returns whether a row, or an identifier that its purposes need, was rejected.
    pub fn has_rejections(&self) -> bool {
        self.count > 0 || self.has_missed_identifier
    }

    pub fn held(&self) -> u64 {
        self.held
    }

    /// Formats the skipped rows and warnings as lines of text. Categories with a count of zero are
    /// omitted.
    pub fn remarks(&self) -> Vec<String> {
        let counted = |count, noun| (count > 0).then(|| pluralize(count, noun));
        let subscribed = counted(self.subscribed, "row")
            .map(|rows| format!("skipped {rows} marked as subscribed or otherwise not opted out"));
        let held = counted(self.held, "row")
            .map(|rows| format!("held back {rows} until the questions are answered"));
        let comments =
            counted(self.comments, "comment").map(|comments| format!("skipped {comments}"));
        let untimed = counted(self.untimed.count, "row").map(|rows| {
            format!(
                "found {rows} with an invalid timestamp; used the current time instead, which \
                 overrides any newer consent"
            )
        });
        let unusable = counted(self.unusable.count, "identifier").map(|identifiers| {
            format!(
                "{identifiers} could not be read or may have been misread; the affected rows \
                were still processed"
            )
        });
        let untimed = untimed.into_iter().chain(self.untimed.lines());
        let unusable = unusable.into_iter().chain(self.unusable.lines());
        let unlinked = counted(self.unlinked, "identifier").map(|identifiers| {
            format!(
                "imported {identifiers} separately, because of a possible placeholder or an \
                 uncertain country or number format"
            )
        });
        let skipped = subscribed.into_iter().chain(held).chain(comments).chain(unlinked);
        let new_ranges = counted(self.new_ranges.count, "phone number").map(|numbers| {
            format!("accepted {numbers} in no known range, by the country's general pattern")
        });
        let new_ranges = new_ranges.into_iter().chain(self.new_ranges.lines());
        let conflicts = counted(self.conflicts.count, "opt-out")
            .map(|rows| format!("found {rows} in conflict with an opt-in in the same file"));
        let bounces = counted(self.bounces, "bounce")
            .map(|bounces| format!("found {bounces}; a bounce denies only its address"));
        let bounces = bounces.or_else(|| {
            let hint = "no row is marked as a bounce, so each also denies linked identifiers; if \
                        the list has only bounces, undo this import and repeat it with --bounces";
            self.is_named_bounces.then(|| hint.to_owned())
        });
        let partial = (self.extra_channels > 0 && self.count > 0).then(|| {
            "if a row is rejected for one channel, its other channels are still recorded".to_owned()
        });
        skipped
            .chain(bounces)
            .chain(conflicts)
            .chain(self.conflicts.lines())
            .chain(untimed)
            .chain(unusable)
            .chain(new_ranges)
            .chain(partial)
            .collect()
    }

    /// Returns the number of skipped rows and warnings in each category, paired with the category's
    /// JSON field name.
    pub fn remark_counts(&self) -> [(&'static str, u64); 8] {
        [
            ("untimed", self.untimed.count),
            ("unusable", self.unusable.count),
            ("subscribed", self.subscribed),
            ("new_ranges", self.new_ranges.count),
            ("held", self.held),
            ("conflicts", self.conflicts.count),
            ("comments", self.comments),
            ("bounces", self.bounces),
        ]
    }

    fn write(&mut self) {
        self.pending.sort_by_key(|row| row.line);
        let pending = std::mem::take(&mut self.pending);
        let (Some(file), None) = (&mut self.file, &self.write_error) else {
            return;
        };
        let written = pending.iter().try_for_each(|row| {
            let (reason, message) = (escape_formula(&row.reason), escape_formula(&row.message));
            file.write_record([&*row.line.to_string(), &reason, &message])
        });
        self.write_error = written.err().map(|error| error.to_string());
    }

    /// Returns the exit status of an import that ran to the end.
    pub fn exit_status(&self) -> u8 {
        if !self.has_rejections() && self.untimed.count == 0 { exit::OK } else { exit::DATA }
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// Flushes the report file. Also sorts the in-memory list of rejected rows by line number, so
    /// that they are displayed in order.
    pub fn finish(&mut self) -> Result<(), CommandError> {
        self.write();
        self.retained.sort_by_key(|row| row.line);
        if let Some(file) = &mut self.file
            && let Err(error) = file.flush()
        {
            self.write_error.get_or_insert(error.to_string());
        }
        match &self.write_error {
            Some(error) => Err(CommandError::other(format!("cannot write the report: {error}"))),
            None => Ok(()),
        }
    }

    pub fn text(&self) -> String {
        let printed = self
            .retained
            .iter()
            .take(MAX_PRINTED_ROWS)
            .map(|row| format!("  line {}: {} ({})", row.line, row.message, row.reason));
        let mut lines: Vec<String> = printed.collect();
        let more = self.count.saturating_sub(MAX_PRINTED_ROWS as u64);
        if more > 0 {
            let hint = match self.file {
                Some(_) => "see the report file for the full list",
                None => "use --report FILE to get the full list",
            };
            lines.push(format!("  and {more} more; {hint}"));
        }
        lines.join("\n")
    }

    pub fn json(&self) -> Vec<Value> {
        let row_json = |row: &RejectedRow| {
            json!({
                "line": row.line,
                "reason": row.reason,
                "message": row.message
            })
        };
        self.retained.iter().map(row_json).collect()
    }
}
