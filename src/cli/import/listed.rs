//! `refrain imports`: which lists were imported when, and by whom.

use refrain::proto::v1::ListImportsRequest;

use crate::cli::program::{Bold, Ended, Plain, Session, grouped, json, moment};

pub async fn run(session: &Session) -> Ended {
    let found = session
        .client
        .imports(ListImportsRequest::default())
        .await?;
    let output = &session.output;
    if found.imports.is_empty() {
        return output.show("No list was imported.", json(&found));
    }
    let table = output.paint.table(
        &found.imports,
        [
            ("LIST", &|it| Bold.cell(&it.list)),
            ("BEGAN", &|it| Plain.cell(moment(it.began_at.as_ref()))),
            ("BY", &|it| Plain.cell(&it.principal)),
            ("ROWS", &|it| Plain.cell(grouped(it.rows))),
            ("IMPORT", &|it| Plain.cell(&it.import_id)),
            ("TAKEN BACK", &|it| {
                Plain.cell(if it.undone { "yes" } else { "no" })
            }),
        ],
    );
    output.show(table, json(&found))
}
