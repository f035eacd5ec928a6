//! `refrain drop import`: imports the DROP deletion lists as opt-outs.

use std::{
    cell::RefCell,
    path::{Path, PathBuf},
};

use clap::Args;
use refrain_cli_bulk::import::report::RowReport;
use refrain_cli_client::{CommandResult, Session, exit, group_digits, pluralize};
use refrain_drop::{Import, ImportOptions, Imported, ImportedFile};
use serde_json::json;

const ABOUT: &str = "Import California's DROP deletion lists as opt-outs\n\nOpts everyone on the \
    deletion lists out of data sale and sharing. If no files are given, imports the lists that \
    were fetched by `download` and have not been imported yet. Imports are tracked separately for \
    each cluster, namespace and set of purposes.\n\nThe `Removed` list contains deletion requests \
    that consumers have canceled. Importing this list revokes the opt-outs for those requests. \
    However, an opt-out remains in effect if another request in the same deletion list has the \
    same identifier hash.";

#[derive(Debug, Args)]
#[command(about = "Import California's DROP deletion lists as opt-outs", long_about = ABOUT)]
pub struct ImportArgs {
    /// Files downloaded from the DROP portal, to be copied into --folder; they must keep their
    /// original names
    #[arg(value_name = "FILE.csv")]
    files: Vec<PathBuf>,

    /// Purpose to opt people out of; may be repeated
    #[arg(long, value_name = "PURPOSE", default_values = ["sale", "sharing"])]
    purpose: Vec<String>,

    /// Import all stored lists again, for example after restoring the cluster from a backup
    #[arg(long)]
    again: bool,

    /// Write all rejected rows to this CSV file, with the columns line, reason and message
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

impl ImportArgs {
    pub async fn run(self, path: &Path, session: &Session) -> CommandResult {
        let options = ImportOptions {
            files: self.files,
            purposes: self.purpose,
            again: self.again,
            endpoints: session.flags.endpoints().into_iter().map(str::to_owned).collect(),
            namespace: session.flags.namespace.clone(),
        };
        let mut import = Import::begin(path, options)?;
        let report = RefCell::new(RowReport::create(self.report.as_deref())?);
        let on_rejected = |rejected| report.borrow_mut().add(rejected);
        let note = |text: &str| session.output.note(text);
        let Imported { files, result } = import.run(&session.client, &on_rejected, &note).await?;
        let (mut lines, mut files_json) = (Vec::new(), Vec::new());
        for (file, imported) in files {
            match imported {
                ImportedFile::List { rows, changed, rejected } => {
                    lines.push(format!(
                        "imported {file}: {}, {} new",
                        pluralize(rows, "row"),
                        group_digits(changed)
                    ));
                    files_json.push(json!({
                        "file": file,
                        "rows": rows,
                        "changed": changed,
                        "refused": rejected
                    }));
                }
                ImportedFile::Removed { lifted } => {
                    lines.push(format!(
                        "imported {file}: revoked the opt-outs for {}",
                        pluralize(lifted, "identifier")
                    ));
                    files_json.push(json!({ "file": file, "lifted": lifted }));
                }
            }
        }
        let mut report = report.into_inner();
        report.finish()?;
        if report.count() > 0 {
            lines.push(format!("rejected {}", pluralize(report.count(), "row")));
            lines.push(report.text());
        }
        if lines.is_empty() && result.is_ok() {
            lines.push("all lists are already imported".to_owned());
        }
        if !lines.is_empty() {
            let json = json!({ "files": files_json, "refusals": report.json() });
            session.output.show(lines.join("\n"), json)?;
        }
        result?;
        import.finish()?;
        Ok(if report.count() == 0 { exit::OK } else { exit::DATA })
    }
}
