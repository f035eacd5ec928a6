//! The summary that `refrain import` prints when it finishes.

use refrain_cli_client::{Bad, CommandResult, Good, Session, group_digits, pluralize};
use refrain_client::Import;
use refrain_lists::Tally;
use serde_json::json;

use super::{report::RowReport, resume::StepRecord, undo};

/// The results of all runs of an import.
#[derive(Default)]
pub struct ImportTotals {
    changed: u64,
    unchanged: u64,
    rejected: u64,
    /// Number of rows that this run sent again because a response was lost.
    pub retried: u64,
    pub tally: Tally,
    /// Whether the import has undated rows and lacks `--complete`.
    pub may_miss_returns: bool,
}

impl ImportTotals {
    pub fn add(&mut self, record: &StepRecord) {
        self.changed += record.changed;
        self.unchanged += record.unchanged;
        self.rejected += record.refused.len() as u64;
        self.tally.clone_from(&record.tally);
    }

    /// Returns whether the results of some rows were lost with a response.
    pub fn has_lost_results(&self, import: &Import) -> bool {
        self.tally.results + self.rejected < import.next_row
    }

    /// Prints the summary of a completed import. `has_import_id` is whether `--import-id` was
    /// passed.
    pub fn show(
        &self,
        import: &Import,
        report: &RowReport,
        has_import_id: bool,
        session: &Session,
    ) -> CommandResult {
        // The cluster may have committed a batch that is not recorded in the resume file, for
        // example if the response was lost. Its rows were imported exactly once, but the totals do
        // not include them.
        let recorded = self.changed + self.unchanged + self.rejected;
        let unrecorded = import.next_row.saturating_sub(recorded);
        // Without a resume file, there is no hash to prove that the skipped rows were sent earlier.
        let (unverified, imported_earlier) = if has_import_id {
            (import.skipped.saturating_sub(self.retried), self.retried)
        } else {
            (0, unrecorded)
        };
        let rejected = report.count();
        let imported = report.rows().saturating_sub(rejected + report.skipped() + unverified);
        let tally = self.tally.clone().completed(self.changed, self.unchanged, imported);
        let mut json = json!({
            "import_id": import.import_id,
            "rows": report.rows(),
            "changed": tally.changed,
            "unchanged": tally.unchanged,
            "kept_consent": tally.kept_consent.count,
            "revoked_consent": tally.revoked_consent.count,
            "joined_accounts": tally.joined_accounts.count,
            "taken_before": imported_earlier,
            "unverified": unverified,
            "refused": rejected,
            "refusals": report.json(),
            "revision": import.revision,
        });
        for (name, count) in report.remark_counts() {
            json[name] = count.into();
        }
        let mut details = tally.remarks();
        if self.may_miss_returns && tally.kept_consent.count > 0 {
            details.push(
                "a row without a date cannot show a second unsubscribe; if the file is a full \
                 export, always import it with --complete"
                    .to_owned(),
            );
        }
        if unverified > 0 {
            details.push(format!(
                "{} skipped because of --import-id, and not compared with the earlier input; if \
                 the input, the flags or the phone country differ, import the list again without \
                 --import-id",
                group_digits(unverified)
            ));
        }
        if imported_earlier > 0 {
            details.push(format!(
                "{} imported by an earlier run or attempt; any consents that these rows revoked \
                 are not counted",
                group_digits(imported_earlier)
            ));
        }
        if self.changed > 0 {
            details.push(format!(
                "to undo this import: {}",
                undo::command(&import.import_id, session)
            ));
        } else if imported > 0 {
            // A repeated import keeps the opt-outs in effect if the earlier one is undone.
            details.push(format!("import ID {}", import.import_id));
        }
        let paint = session.output.paint;
        let mut lines = vec![format!(
            "{} {} of {}: {} new",
            paint.text(Good, "imported"),
            group_digits(imported),
            pluralize(report.rows(), "row"),
            group_digits(tally.new),
        )];
        lines.extend(details.iter().map(|line| format!("  {line}")));
        lines.extend(report.remarks());
        if rejected > 0 {
            let count = format!("rejected {}", pluralize(rejected, "row"));
            lines.extend([paint.text(Bad, count), report.text()]);
        }
        session.output.show(lines.join("\n"), json)
    }
}
