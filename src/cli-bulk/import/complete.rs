//! `refrain import --complete`: each full export is the baseline for the next one.

use refrain_base::{limits::MAX_PURPOSES_PER_REQUEST, purpose_tree::is_within};
use refrain_cli_client::{CommandError, Format, Session, warn};
use refrain_client::{Error, Import};
use refrain_domain::ListName;
use refrain_lists::Mapping;
use refrain_proto::v1::CompleteImport;

use super::{ImportArgs, report::RowReport, rows::ImportOutcome, undo};

impl ImportArgs {
    /// Rejects `--complete` if the list has no name.
    pub(super) fn check_complete(&self) -> Result<(), CommandError> {
        if !self.complete {
            return Ok(());
        }
        let list = self.list();
        if list.is_empty() || list == ListName::unnamed().to_string() {
            return Err(CommandError::usage("--complete requires a named list")
                .advise("pass --list with the same name for every export"));
        }
        Ok(())
    }

    /// Makes a finished import the baseline of its list, or reports why it cannot be.
    pub(super) async fn set_baseline(
        &self,
        import: &Import,
        outcome: &ImportOutcome,
        report: &RowReport,
        mapping: &Mapping,
        session: &Session,
    ) -> Result<(), CommandError> {
        let Session { client, output, .. } = session;
        let obstacle = if report.has_rejections() {
            Some("rows or identifiers were rejected")
        } else if report.held() > 0 || !outcome.questions.is_empty() {
            Some("it has open questions")
        } else {
            None
        };
        if let Some(obstacle) = obstacle {
            let message = format!(
                "this import is not the list's new baseline, because {obstacle}; until an import \
                 succeeds, a person who leaves the list and returns can be missed"
            );
            warn(output.format, &message);
            return Ok(());
        }
        let mut purposes = outcome.purposes.clone();
        purposes.extend(mapping.purposes.iter().cloned());
        let purposes: Vec<String> = purposes.into_iter().collect();
        if purposes.is_empty() {
            return Err(CommandError::data("the export has no opt-outs, so it may have failed")
                .advise("if the list is really empty, import it with --purpose for each purpose"));
        }
        let mut is_first = false;
        for part in purposes.chunks(MAX_PURPOSES_PER_REQUEST) {
            let header = self.header(&import.import_id);
            let complete = CompleteImport {
                baseline_purposes: part.to_vec(),
                covers_earlier_purposes: has_purposes_per_row(mapping),
                allow_shrink: self.allow_shrink,
            };
            let set = client.set_import_baseline(header, import.rows, complete);
            is_first |= Box::pin(set).await.map_err(baseline_failure)?;
        }
        if is_first {
            let message = "the first complete import for a purpose only sets the baseline; from \
                 the next one on, a row that returns to the list is a new opt-out";
            match output.format {
                Format::Table => output.note(message),
                Format::Json => warn(Format::Json, message),
            }
        } else if import.rows == 0 {
            let message = format!(
                "the export has no opt-outs, so every row of the next one will be a new opt-out; \
                 if the export has failed, run `{}`",
                undo::command(&import.import_id, session)
            );
            warn(output.format, &message);
        }
        Ok(())
    }
}

/// Returns whether a row can name its purposes, or opt out of only some channels of one.
fn has_purposes_per_row(mapping: &Mapping) -> bool {
    let is_channel = |scope: &String| {
        let mut purposes = mapping.purposes.iter();
        purposes.any(|purpose| scope != purpose && is_within(scope, purpose))
    };
    mapping.columns.values().any(|kind| kind == "purposes")
        || mapping.rules.iter().any(|rule| rule.purpose.as_ref().is_some_and(is_channel))
}

fn baseline_failure(error: Error) -> CommandError {
    let advice = if error.reason() == "IMPORT_SHRUNK" {
        "the rows were imported; export the list again, or pass --allow-shrink if the missing \
         people have left it"
    } else {
        "the rows were imported, but may not be the list's new baseline; import the list again \
         without --import-id"
    };
    CommandError::from(error).advise(advice)
}
