//! `refrain imports`: lists recent imports, with the start time of each import and the principal
//! that ran it.

use refrain_cli_client::{Bold, CommandResult, Plain, Session, group_digits, json, rfc3339};
use refrain_proto::v1::ListImportsRequest;

pub async fn run(session: &Session) -> CommandResult {
    let response = session.client.imports(ListImportsRequest::default()).await?;
    let output = &session.output;
    if response.imports.is_empty() {
        return output.show("No lists have been imported.", json(&response));
    }
    let table = output.paint.table(
        &response.imports,
        [
            ("LIST", &|import| Bold.cell(&import.list)),
            ("STARTED", &|import| Plain.cell(rfc3339(import.began_at.as_ref()))),
            ("BY", &|import| Plain.cell(&import.principal)),
            ("ROWS", &|import| Plain.cell(group_digits(import.rows))),
            ("IMPORT", &|import| Plain.cell(&import.import_id)),
            ("UNDONE", &|import| Plain.cell(if import.undone { "yes" } else { "no" })),
        ],
    );
    output.show(table, json(&response))
}
