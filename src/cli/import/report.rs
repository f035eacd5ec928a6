//! The report of refused rows: a few for people, all of them for a file.

use std::{fs::File, path::Path};

use refrain::proto::v1::ImportRow;
use refrain_table::{Line, Refused, Remark};
use serde_json::{Value, json};

use crate::cli::program::{Failure, counted, harmless};

const SHOWN: usize = 20;

const LISTED: usize = 1_000;

/// How many refusals are sorted by line before they are written; a longer report is only sorted in parts.
const SORTED: usize = 100_000;

/// What was remarked of some lines; of the first, the line and why.
#[derive(Default)]
struct Noted {
    count: u64,
    kept: Vec<(u64, &'static str)>,
}

impl Noted {
    fn add(&mut self, line: u64, why: &'static str) {
        self.count += 1;
        if self.kept.len() < SHOWN {
            self.kept.push((line, why));
        }
    }

    fn lines(&self) -> impl Iterator<Item = String> + '_ {
        let kept = self.kept.iter();
        let kept = kept.map(|(line, why)| format!("  line {line}: {why}"));
        let more = self.count - self.kept.len() as u64;
        kept.chain((more > 0).then(|| format!("  and {more} more")))
    }
}

#[derive(Default)]
pub struct Report {
    file: Option<csv::Writer<File>>,
    /// Not in the file yet: the cluster's refusals arrive later than those of lines that were read meanwhile.
    waiting: Vec<Refused>,
    kept: Vec<Refused>,
    count: u64,
    rows: u64,
    /// Rows that count from now, since their time can't be used.
    untimed: Noted,
    /// Identifiers that can't be used, of rows with others.
    unusable: Noted,
    subscribed: u64,
    comments: u64,
    /// The first failure to write. Later refusals are only counted.
    broken: Option<String>,
}

impl Report {
    pub fn begin(path: Option<&Path>) -> Result<Self, Failure> {
        let create = |path: &Path| {
            let file = File::create(path);
            file.map_err(|error| Failure::usage(format!("--report {}: {error}", path.display())))
        };
        Self::to(path.map(create).transpose()?)
    }

    pub fn to(file: Option<File>) -> Result<Self, Failure> {
        let mut report = Self::default();
        if let Some(file) = file {
            let mut file = csv::Writer::from_writer(file);
            file.write_record(["line", "reason", "message"])
                .map_err(|error| Failure::other(format!("cannot write the report: {error}")))?;
            report.file = Some(file);
        }
        Ok(report)
    }

    pub fn add(&mut self, refused: Refused) {
        self.count += 1;
        if self.file.is_some() {
            self.waiting.push(refused.clone());
            if self.waiting.len() >= SORTED {
                self.write();
            }
        }
        if self.kept.len() < LISTED {
            self.kept.push(refused);
        }
    }

    /// Counts a line and what is remarked of it. Returns the row, if it is one to be sent.
    pub fn see(&mut self, line: Line) -> Option<(u64, ImportRow)> {
        self.rows += u64::from(!matches!(line, Line::Remark(_, Remark::Comment)));
        match line {
            Line::Row(line, row, remarks) => {
                for remark in remarks {
                    self.remark(line, remark);
                }
                Some((line, row))
            }
            Line::Refused(refused) => {
                self.add(refused);
                None
            }
            Line::Remark(line, remark) => {
                self.remark(line, remark);
                None
            }
        }
    }

    /// How many rows the table has, whatever becomes of them.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    fn remark(&mut self, line: u64, remark: Remark) {
        match remark {
            Remark::Comment => self.comments += 1,
            Remark::Subscribed => self.subscribed += 1,
            Remark::Untimed(why) => self.untimed.add(line, why),
            Remark::Unusable(why) => self.unusable.add(line, why),
        }
    }

    /// Rows that opt nobody out, and were not refused.
    pub fn skipped(&self) -> u64 {
        self.subscribed
    }

    /// What was remarked, in words; no lines where nothing was.
    pub fn remarks(&self) -> Vec<String> {
        let counted = |count, what| (count > 0).then(|| counted(count, what));
        let subscribed = counted(self.subscribed, "row").map(|it| {
            format!("skipped {it}: the table says that they are subscribed (--all-rows opts them out too)")
        });
        let comments = counted(self.comments, "comment").map(|it| format!("passed over {it}"));
        let untimed = counted(self.untimed.count, "row")
            .map(|it| format!("opted out as of now {it}, whose time can't be used"));
        let unusable = counted(self.unusable.count, "identifier")
            .map(|it| format!("left out {it} of rows that have another"));
        let untimed = untimed.into_iter().chain(self.untimed.lines());
        let unusable = unusable.into_iter().chain(self.unusable.lines());
        let whole = subscribed.into_iter().chain(comments);
        whole.chain(untimed).chain(unusable).collect()
    }

    /// The same for programs.
    pub fn remarked(&self) -> [(&'static str, u64); 4] {
        [
            ("untimed", self.untimed.count),
            ("unusable", self.unusable.count),
            ("subscribed", self.subscribed),
            ("comments", self.comments),
        ]
    }

    fn write(&mut self) {
        self.waiting.sort_by_key(|it| it.line);
        let waiting = std::mem::take(&mut self.waiting);
        let (Some(file), None) = (&mut self.file, &self.broken) else {
            return;
        };
        let written = waiting.iter().try_for_each(|it| {
            let (reason, message) = (harmless(&it.reason), harmless(&it.message));
            file.write_record([&*it.line.to_string(), &reason, &message])
        });
        self.broken = written.err().map(|error| error.to_string());
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// Writes what is left, and sorts what is shown.
    pub fn finish(&mut self) -> Result<(), Failure> {
        self.write();
        self.kept.sort_by_key(|it| it.line);
        if let Some(file) = &mut self.file
            && let Err(error) = file.flush()
        {
            self.broken.get_or_insert(error.to_string());
        }
        match &self.broken {
            Some(error) => Err(Failure::other(format!("cannot write the report: {error}"))),
            None => Ok(()),
        }
    }

    pub fn text(&self) -> String {
        let shown = self
            .kept
            .iter()
            .take(SHOWN)
            .map(|it| format!("  line {}: {} ({})", it.line, it.message, it.reason));
        let mut lines: Vec<String> = shown.collect();
        let more = self.count.saturating_sub(SHOWN as u64);
        if more > 0 {
            let where_all = match self.file {
                Some(_) => "the report has all of them",
                None => "--report FILE writes all of them",
            };
            lines.push(format!("  and {more} more; {where_all}"));
        }
        lines.join("\n")
    }

    pub fn json(&self) -> Vec<Value> {
        let one =
            |it: &Refused| json!({ "line": it.line, "reason": it.reason, "message": it.message });
        self.kept.iter().map(one).collect()
    }
}
