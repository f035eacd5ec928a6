//! Counts the results of an import by the rows of the user's file.

use refrain_formats::labels::{group_digits, pluralize};
use refrain_proto::v1::ImportRowResult;
use serde::{Deserialize, Serialize};

/// Maximum number of line numbers that are kept for each kind of result.
const LINES_MAX: usize = 5;

/// The results of an import. A line can be sent as several rows, but it counts once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// Number of results, which is the number of applied rows if the cluster reported them all.
    pub results: u64,
    /// Number of lines that produced an event, and of those that did not.
    pub changed: u64,
    pub unchanged: u64,
    /// Number of lines that are new opt-outs, and of those that the list already had. A line that
    /// only kept a consent is in neither.
    pub new: u64,
    pub repeated: u64,
    pub kept_consent: Lines,
    pub revoked_consent: Lines,
    pub joined_accounts: Lines,
    last_line: u64,
}

/// A number of lines, and the first of their line numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lines {
    pub count: u64,
    first: Vec<u64>,
    last: u64,
}

impl Tally {
    /// Adds a row of `line`. Lines must be added in ascending order.
    pub fn add(&mut self, line: u64, result: &ImportRowResult) {
        self.results += 1;
        if std::mem::replace(&mut self.last_line, line) != line {
            let is_opted_out = result.revoked_consent || !result.kept_consent;
            self.changed += u64::from(result.changed);
            self.unchanged += u64::from(!result.changed);
            self.new += u64::from(is_opted_out && result.changed);
            self.repeated += u64::from(is_opted_out && !result.changed);
        }
        for (lines, applies) in [
            (&mut self.kept_consent, result.kept_consent),
            (&mut self.revoked_consent, result.revoked_consent),
            (&mut self.joined_accounts, result.joined_accounts),
        ] {
            if applies && std::mem::replace(&mut lines.last, line) != line {
                lines.count += 1;
                if lines.first.len() < LINES_MAX {
                    lines.first.push(line);
                }
            }
        }
    }

    /// Adds the rows for which an earlier version's resume file has only totals. `changed` and
    /// `unchanged` are those totals, and `lines` is the number of imported lines.
    #[must_use]
    pub fn completed(mut self, changed: u64, unchanged: u64, lines: u64) -> Self {
        if self.results < changed + unchanged {
            self.changed = changed.min(lines);
            self.unchanged = unchanged.min(lines - self.changed);
            (self.new, self.repeated) = (self.changed, self.unchanged);
        }
        self
    }

    /// Returns whether a row's time decided between its opt-out and a consent.
    pub fn has_met_consent(&self) -> bool {
        self.kept_consent.count + self.revoked_consent.count > 0
    }

    /// Describes each kind of result other than a new opt-out.
    pub fn remarks(&self) -> Vec<String> {
        let repeated = (self.repeated > 0)
            .then(|| format!("{} unchanged: already opted out", group_digits(self.repeated)));
        let others = [
            (&self.kept_consent, "kept a newer consent"),
            (&self.revoked_consent, "revoked a consent"),
            (
                &self.joined_accounts,
                "linked two accounts that share an email address, so an opt-out by either now \
                 applies to both",
            ),
        ];
        let others = others.into_iter().filter(|(lines, _)| lines.count > 0);
        let others = others.map(|(lines, result)| lines.describe(result));
        repeated.into_iter().chain(others).collect()
    }
}

impl Lines {
    fn describe(&self, result: &str) -> String {
        let numbers: Vec<String> = self.first.iter().map(u64::to_string).collect();
        let noun = if self.count == 1 { "line" } else { "lines" };
        let more = if self.count > numbers.len() as u64 { " and more" } else { "" };
        let (rows, numbers) = (pluralize(self.count, "row"), numbers.join(", "));
        format!("{rows} {result} ({noun} {numbers}{more})")
    }
}
