//! List import. The file is read twice: once to validate and summarize it, and once to record the
//! opt-outs.

use std::collections::{BTreeMap, HashSet};

use axum::{extract::Request, response::Response};
use maud::{Markup, html};
use refrain_api::{middleware::access::CallPolicy, status::Failure};
use refrain_auth::{Permission, Requirements};
use refrain_base::limits;
use refrain_domain::PurposeName;
use refrain_formats::labels::{group_digits, pluralize};
use refrain_lists::{Line, Mapping, RejectedRow, Remark, Table, list_name};
use refrain_proto::v1::{ImportHeader, ImportRefusal, ImportRow, ImportRows, identifier::Form};

use super::{
    question,
    rejected::RejectedRows,
    upload::{self, BATCH_IDENTIFIERS, Upload, UploadError, invalid_file, unfinished_import},
};
use crate::console::{
    components::{capitalize, names, table, with_code_spans},
    visitor::Visitor,
};

pub const PATH: &str = "/console/lists/import";
pub const IMPORT: CallPolicy = CallPolicy::of("PreferenceService/ImportOptOuts");

/// Number of rows shown in the preview.
const PREVIEW_ROWS: usize = 5;

/// Maximum number of purposes in all rows of a batch.
const BATCH_PURPOSES: usize = 4_000;

/// Maximum size of the cells that are kept for the rejections of a batch, in bytes.
const BATCH_BYTES: usize = 4 << 20;

pub async fn handle(visitor: Visitor, request: Request) -> Response {
    upload::handle(visitor, (IMPORT, Permission::Import), request, process).await
}

/// The result of the validation pass over a file.
struct ImportSummary {
    mapping: Mapping,
    columns: Markup,
    usable: u64,
    preview: Vec<(u64, ImportRow)>,
    /// For each distinct warning, the first line on which it occurs and the total number of
    /// occurrences.
    remarks: BTreeMap<String, (u64, u64)>,
    rejections: RejectedRows,
}

async fn process(mut upload: Upload) -> Result<Markup, UploadError> {
    let (web, call) = (upload.visitor.web.clone(), upload.call.clone());
    let namespace = upload.namespace.clone();
    let authorize = move |purpose: &PurposeName| {
        let needs = Requirements::for_each(Permission::Import, &namespace, [purpose]);
        Ok(web.authority().authorize(call.caller(), &needs)?)
    };
    let summary = upload.blocking(|form| {
        let mapping = form.mapping()?;
        summarize(form.open(Table::open, &mapping)?, mapping, authorize)
    });
    let summary = summary.await?;
    if upload.form.requests_import() {
        let imported = import(&mut upload, summary).await;
        return imported
            .map_err(|UploadError(error)| UploadError(html! { (error) (unfinished_import()) }));
    }
    upload
        .blocking(move |_| Ok(render(&preview(&summary), &summary)))
        .await
}

fn preview(summary: &ImportSummary) -> Markup {
    let rows = summary.preview.iter().map(|(line, row)| {
        vec![
            html! { (line) },
            identifiers_cell(row),
            names(&row.purposes),
        ]
    });
    html! {
        div.notice { p { (pluralize(summary.usable, "row")) " will be opted out when you \
             import. Nothing has changed yet." } }
        @if summary.usable > 0 {
            (table("Row preview", &["Line", "Identifiers", "Purposes"], rows))
        }
        (question::answers(&summary.mapping))
    }
}

fn render(outcome: &Markup, summary: &ImportSummary) -> Markup {
    html! {
        (outcome)
        (summary.columns)
        @for (remark, (line, count)) in &summary.remarks {
            p {
                (pluralize(*count, "line")) ", starting at line " (line) ": "
                (with_code_spans(remark)) "."
            }
        }
        (summary.rejections.show("rejected rows are not imported as opt-outs"))
    }
}

fn identifiers_cell(row: &ImportRow) -> Markup {
    names(
        row.identifiers
            .iter()
            .map(|identifier| match &identifier.form {
                Some(Form::Value(value)) => value.clone(),
                _ => format!("hashed {}", identifier.r#type),
            }),
    )
}

/// Validates every row. `authorize` is called for each purpose that the rows name.
fn summarize(
    mut table: Table,
    mapping: Mapping,
    authorize: impl Fn(&PurposeName) -> Result<(), Failure>,
) -> Result<ImportSummary, UploadError> {
    let columns = html! {
        @for note in table.notes() { p { (with_code_spans(&capitalize(&note))) "." } }
        details { summary { "Mapping" } pre { (table.mapping().to_string()) } }
    };
    let mut summary = ImportSummary {
        mapping,
        columns,
        usable: 0,
        preview: Vec::new(),
        remarks: BTreeMap::new(),
        rejections: RejectedRows::new(table.names()),
    };
    let mut authorized = HashSet::new();
    while let Some(line) = table.next().map_err(invalid_file)? {
        let (line, remarks) = match line {
            Line::Rejected(rejected) => {
                summary.rejections.add(rejected, table.cells());
                continue;
            }
            Line::Remark(line, remark) => (line, vec![remark]),
            Line::Row(line, row, remarks) => {
                for name in &row.purposes {
                    // The cluster rejects only the row if a name is invalid.
                    if !authorized.contains(name)
                        && let Ok(purpose) = PurposeName::parse(name)
                    {
                        authorize(&purpose)?;
                        if authorized.len() < limits::MAX_PURPOSES {
                            authorized.insert(name.clone());
                        }
                    }
                }
                summary.usable += 1;
                if summary.preview.len() < PREVIEW_ROWS {
                    summary.preview.push((line, row));
                }
                (line, remarks)
            }
        };
        for remark in remarks {
            let message = match remark {
                Remark::Comment => "skipped because the line is a comment".to_owned(),
                Remark::Unlinked => "an identifier may belong to someone else, so it is imported separately from the rest of the row".to_owned(),
                Remark::NotOptedOut => "skipped because the row is not an opt-out".to_owned(),
                Remark::UnusableTime(reason) => {
                    format!(
                        "the timestamp is invalid ({reason}), so the time of the import is used \
                         instead, which overrides any newer consent"
                    )
                }
                Remark::UnusableIdentifier(reason) | Remark::MissedIdentifier(reason) => {
                    format!("some of the row's identifiers might not be opted out ({reason})")
                }
            };
            summary.remarks.entry(message).or_insert((line, 0)).1 += 1;
        }
    }
    Ok(summary)
}

/// The second pass over a file.
struct Batches {
    table: Table,
    summary: ImportSummary,
    /// The rows to write next.
    rows: Vec<ImportRow>,
    /// The line number and the cells of each of these rows.
    lines: Vec<(u64, Vec<String>)>,
    /// Number of rows before the current batch.
    sent: u64,
    accepted: u64,
}

impl Batches {
    /// Records the cluster's rejections for the current batch, and reads the next one.
    fn advance(mut self, rejections: Vec<ImportRefusal>) -> Result<Self, UploadError> {
        let mut rejections = rejections.into_iter().peekable();
        for (line, cells) in self.lines.drain(..) {
            match rejections.next_if(|rejection| rejection.row == self.sent) {
                Some(rejection) => self.summary.rejections.add(
                    RejectedRow {
                        line,
                        reason: rejection.reason,
                        message: rejection.message,
                    },
                    &cells,
                ),
                None => self.accepted += 1,
            }
            self.sent += 1;
        }
        let (mut identifiers, mut purposes, mut bytes) = (0, 0, 0);
        while self.rows.len() < limits::MAX_IMPORT_CHUNK_ROWS
            && identifiers < BATCH_IDENTIFIERS
            && purposes < BATCH_PURPOSES
            && bytes < BATCH_BYTES
            && let Some(line) = self.table.next().map_err(invalid_file)?
        {
            if let Line::Row(line, row, _) = line {
                let cells = self.table.cells();
                identifiers += row.identifiers.len();
                purposes += row.purposes.len();
                bytes += size_of_val(cells) + cells.iter().map(String::len).sum::<usize>();
                self.rows.push(row);
                self.lines.push((line, cells.to_vec()));
            }
        }
        Ok(self)
    }
}

async fn import(upload: &mut Upload, summary: ImportSummary) -> Result<Markup, UploadError> {
    let (web, form) = (upload.visitor.web.clone(), &upload.form);
    let header = ImportHeader {
        import_id: web.request_id("")?.to_string(),
        namespace: upload.namespace.to_string(),
        schema_version: upload.visitor.schema_version().await?,
        list: match form.fields.get("list") {
            "" => list_name("", form.file.stem()),
            named => named.to_owned(),
        },
    };
    form.begin_writing();
    let batches = upload.blocking(|form| {
        let batches = Batches {
            table: form.open(Table::open, &summary.mapping)?,
            summary,
            rows: Vec::new(),
            lines: Vec::new(),
            sent: 0,
            accepted: 0,
        };
        batches.advance(Vec::new())
    });
    let mut batches = batches.await?;
    let (mut new, mut gates_pending) = (0, false);
    while !batches.rows.is_empty() {
        upload.progress(batches.sent, Some(batches.summary.usable));
        let rows = ImportRows {
            first_row: batches.sent,
            rows: std::mem::take(&mut batches.rows),
        };
        let response = web.import_rows(&upload.call, &header, rows).await?;
        (new, gates_pending) = (new + response.changed, response.gates_pending);
        batches = upload
            .blocking(|_| batches.advance(response.refusals))
            .await?;
    }
    if gates_pending {
        web.await_imported(&upload.call).await?;
    }
    let accepted = batches.accepted;
    let outcome = html! {
        div.notice.good[accepted > 0] { p {
            "Imported " (pluralize(accepted, "row")) ": " (group_digits(new)) " new."
            @if accepted > new { " The other rows changed nothing because the person was already \
                on this list or opted in after the date of their list entry." }
        } }
    };
    let page = upload.blocking(move |_| {
        drop(batches.table);
        Ok(render(&outcome, &batches.summary))
    });
    page.await
}
