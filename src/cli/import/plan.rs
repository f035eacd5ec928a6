//! Whether an import is new, or continues one that was interrupted.

use std::fs::File;

use refrain_table::{Line, Table};

use super::{
    ImportArgs,
    sidecar::{self, Earlier, Mark, Opening, Sidecar},
};
use crate::cli::program::{Failure, Session, grouped};

/// What to do about a sidecar and a file that don't belong together.
const PUT_BACK: &str = "restore the file to finish that import, or start over with --restart";

/// A new import, or one that continues an earlier run.
pub struct Plan {
    pub import_id: String,
    pub sidecar: Option<Sidecar>,
    pub earlier: Vec<Mark>,
}

impl ImportArgs {
    /// Decides whether this import is new or continues an earlier run. Standard input has no opening, and so no sidecar.
    pub async fn plan(&self, opening: Option<Opening>, session: &Session) -> Result<Plan, Failure> {
        let Session { client, output, .. } = session;
        let new = |import_id| Plan {
            import_id,
            sidecar: None,
            earlier: Vec::new(),
        };
        if let Some(import_id) = self.import_id.clone() {
            return Ok(new(import_id));
        }
        let Some(mut opening) = opening else {
            return Ok(new(client.new_request_id()));
        };
        let path = sidecar::path_for(self.file());
        let found = if self.restart {
            Earlier::None
        } else {
            Sidecar::find(&path, &opening).unwrap_or(Earlier::None)
        };
        match found {
            Earlier::None => {}
            Earlier::Other => {
                let message = format!(
                    "{} belongs to an import of another file, or with other flags",
                    path.display()
                );
                return Err(Failure::data(message).advise(PUT_BACK));
            }
            Earlier::Same(sidecar, import_id, earlier) => {
                let told = earlier.last().map_or(0, |mark| mark.next_row);
                let known = client.import_position(&import_id, "").await?;
                if known >= told {
                    if let Some(mark) = earlier.last() {
                        self.begins_with(mark)?;
                    }
                    if known > 0 {
                        let row = grouped(known);
                        output.note(format_args!(
                            "continuing the interrupted import after row {row}"
                        ));
                    }
                    return Ok(Plan {
                        import_id,
                        sidecar: Some(sidecar),
                        earlier,
                    });
                }
                output.note("the cluster does not know the interrupted import: starting over");
            }
        }
        opening.import_id = client.new_request_id();
        let sidecar = Sidecar::create(&path, &opening);
        let sidecar = sidecar.inspect_err(|error| {
            output.note(format_args!(
                "cannot write {} ({error}): if this import is interrupted, continue with --import-id {}",
                path.display(),
                opening.import_id
            ));
        });
        Ok(Plan {
            sidecar: sidecar.ok(),
            ..new(opening.import_id)
        })
    }

    /// Refuses a file that no longer begins with the rows that an earlier run had taken.
    fn begins_with(&self, mark: &Mark) -> Result<(), Failure> {
        let unreadable = |error| self.unreadable(&error);
        let file = File::open(self.file()).map_err(unreadable)?;
        let mut table = Table::open(file, self.asked()).map_err(|it| self.unusable(&it))?;
        let mut rows = 0;
        while rows < mark.next_row
            && let Some(line) = table.next().map_err(unreadable)?
        {
            rows += u64::from(matches!(line, Line::Row(..)));
        }
        if rows == mark.next_row && hex::encode(table.sha256()) == mark.sha256 {
            return Ok(());
        }
        let message = format!(
            "the file has changed since the import was interrupted, or an earlier version read it otherwise: its first {} rows, which were \
             imported, are different",
            grouped(mark.next_row)
        );
        Err(Failure::data(message).advise(PUT_BACK))
    }
}
